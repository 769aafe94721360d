/*
 * query_digest.c
 *	  A number for a query as PostgreSQL prints it, which is the same in every release.
 *
 * Releases differ in whether they name the table before a column, in the names that they make up
 * for tables and columns, in casts and parentheses, and in which words need quotes.  They agree in
 * constants, operators, key words, and the names of columns, functions and tables, and in the order
 * of these.  So two queries with different numbers are different.  Two that differ only in what is
 * left out have the same number.
 */
#include "dump_normalize.h"

#include <ctype.h>

#include "common/hashfn.h"

typedef enum Kind
{
	END,
	NAME,						/* without its quotes */
	KEY_WORD,					/* PostgreSQL prints it in capitals */
	CAST,
	VALUE,						/* a constant, or a character of an operator */
	CLOSING,					/* parenthesis */
	OTHER						/* punctuation */
} Kind;

typedef struct Word
{
	Kind		kind;
	const char *text;
	int			length;
} Word;

static bool
is_of_name(char letter)
{
	return isalnum((unsigned char) letter) || letter == '_' || letter == '$' ||
		IS_HIGHBIT_SET(letter);
}

/* Behind the closing quote; one that stands twice closes nothing. */
static const char *
skip_quoted(const char *text)
{
	char		quote = *text++;

	while (*text != '\0' && (*text != quote || *++text == quote))
		text++;
	return text;
}

static Word
read_word(const char **place)
{
	const char *begin = *place + strspn(*place, " \t\n");
	const char *end = begin + 1;
	Kind		kind = strchr("(,.;[]", *begin) != NULL ? OTHER : *begin == ')' ? CLOSING : VALUE;

	if (*begin == '\0')
		return (Word) {END, begin, 0};
	if (*begin == '"')
	{
		*place = skip_quoted(begin);
		return (Word) {NAME, begin + 1, Max((int) (*place - begin) - 2, 0)};
	}
	if (*begin == '\'')
		end = skip_quoted(begin);
	else if (strncmp(begin, "::", 2) == 0)
	{
		kind = CAST;
		end++;
	}
	else if (is_of_name(*begin))
	{
		bool		is_number = isdigit((unsigned char) *begin);

		while (is_of_name(*end) || (is_number && *end == '.'))
			end++;
		kind = is_number ? VALUE : isupper((unsigned char) *begin) ? KEY_WORD : NAME;
	}
	*place = end;
	return (Word) {kind, begin, (int) (end - begin)};
}

/* Without the schema or table before a name. */
static Word
next_word(const char **place)
{
	Word		word = read_word(place);

	while (word.kind == NAME && **place == '.')
	{
		(*place)++;
		word = read_word(place);
	}
	return word;
}

static bool
is(Word word, const char *text)
{
	return (size_t) word.length == strlen(text) && strncmp(word.text, text, word.length) == 0;
}

/* "public.t", "character varying(10)", "timestamp(3) with time zone" */
static void
skip_type(const char **place)
{
	for (;;)
	{
		const char *behind = *place + strspn(*place, "(0123456789,");

		if (**place == '(' && *behind == ')')
			*place = behind + 1;
		behind = *place;
		if (next_word(&behind).kind != NAME)
			return;
		*place = behind;
	}
}

/* Of a table, or of a column: PostgreSQL makes some of them up, as "?column?". */
static bool
is_alias(Word before, Word word)
{
	return word.kind == NAME && (before.kind == NAME || before.kind == CLOSING ||
								 is(before, "AS") || is(before, "ORDINALITY"));
}

/* Behind the alias of a function stand all of its columns, and a newer release may have more. */
static void
skip_columns(const char **place)
{
	const char *behind = *place;
	Word		word;

	if (*behind++ != '(')
		return;
	do
		word = next_word(&behind);
	while (word.kind == NAME || is(word, ","));
	if (word.kind == CLOSING)
		*place = behind;
}

/* From 16 on XMLSERIALIZE prints NO INDENT.  A row in a row is one row when it is read again. */
static bool
counts(Word word)
{
	if (word.kind == KEY_WORD)
		return !is(word, "AS") && !is(word, "NO") && !is(word, "INDENT") && !is(word, "ROW");
	return word.kind == VALUE || word.kind == NAME;
}

uint64
query_digest(const char *query)
{
	Word		before = {END, "", 0};
	uint64		digest = 0;

	for (Word word; (word = next_word(&query)).kind != END; before = word)
	{
		if (word.kind == CAST)
			skip_type(&query);
		else if (is_alias(before, word))
			skip_columns(&query);
		else if (counts(word))
			digest = hash_bytes_extended((const unsigned char *) word.text, word.length, digest);
	}
	return digest;
}
