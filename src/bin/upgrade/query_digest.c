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

typedef enum SqlTokenKind
{
	TOKEN_END,
	TOKEN_IDENTIFIER,						/* without its quotes */
	TOKEN_KEYWORD,					/* PostgreSQL prints it in capitals */
	TOKEN_CAST,
	TOKEN_VALUE,						/* a constant, or a character of an operator */
	TOKEN_CLOSE_PAREN,					/* parenthesis */
	TOKEN_PUNCTUATION						/* punctuation */
} SqlTokenKind;

typedef struct SqlToken
{
	SqlTokenKind		kind;
	const char *text;
	int			length;
} SqlToken;

static bool
is_identifier_char(char letter)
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

static SqlToken
read_token(const char **place)
{
	const char *begin = *place + strspn(*place, " \t\n");
	const char *end = begin + 1;
	SqlTokenKind		kind = strchr("(,.;[]", *begin) != NULL ? TOKEN_PUNCTUATION : *begin == ')' ? TOKEN_CLOSE_PAREN : TOKEN_VALUE;

	if (*begin == '\0')
		return (SqlToken) {TOKEN_END, begin, 0};
	if (*begin == '"')
	{
		*place = skip_quoted(begin);
		return (SqlToken) {TOKEN_IDENTIFIER, begin + 1, Max((int) (*place - begin) - 2, 0)};
	}
	if (*begin == '\'')
		end = skip_quoted(begin);
	else if (strncmp(begin, "::", 2) == 0)
	{
		kind = TOKEN_CAST;
		end++;
	}
	else if (is_identifier_char(*begin))
	{
		bool		is_number = isdigit((unsigned char) *begin);

		while (is_identifier_char(*end) || (is_number && *end == '.'))
			end++;
		kind = is_number ? TOKEN_VALUE : isupper((unsigned char) *begin) ? TOKEN_KEYWORD : TOKEN_IDENTIFIER;
	}
	*place = end;
	return (SqlToken) {kind, begin, (int) (end - begin)};
}

/* Without the schema or table before a name. */
static SqlToken
read_unqualified_token(const char **place)
{
	SqlToken		word = read_token(place);

	while (word.kind == TOKEN_IDENTIFIER && **place == '.')
	{
		(*place)++;
		word = read_token(place);
	}
	return word;
}

static bool
token_equals(SqlToken word, const char *text)
{
	return (size_t) word.length == strlen(text) && strncmp(word.text, text, word.length) == 0;
}

/* "public.t", "character varying(10)", "timestamp(3) with time zone" */
static void
skip_type_name(const char **place)
{
	for (;;)
	{
		const char *behind = *place + strspn(*place, "(0123456789,");

		if (**place == '(' && *behind == ')')
			*place = behind + 1;
		behind = *place;
		if (read_unqualified_token(&behind).kind != TOKEN_IDENTIFIER)
			return;
		*place = behind;
	}
}

/* Of a table, or of a column: PostgreSQL makes some of them up, as "?column?". */
static bool
is_alias(SqlToken before, SqlToken word)
{
	return word.kind == TOKEN_IDENTIFIER && (before.kind == TOKEN_IDENTIFIER || before.kind == TOKEN_CLOSE_PAREN ||
								 token_equals(before, "AS") || token_equals(before, "ORDINALITY"));
}

/* Behind the alias of a function stand all of its columns, and a newer release may have more. */
static void
skip_column_alias_list(const char **place)
{
	const char *behind = *place;
	SqlToken		word;

	if (*behind++ != '(')
		return;
	do
		word = read_unqualified_token(&behind);
	while (word.kind == TOKEN_IDENTIFIER || token_equals(word, ","));
	if (word.kind == TOKEN_CLOSE_PAREN)
		*place = behind;
}

/* From 16 on XMLSERIALIZE prints NO INDENT.  A row in a row is one row when it is read again. */
static bool
token_affects_digest(SqlToken word)
{
	if (word.kind == TOKEN_KEYWORD)
		return !token_equals(word, "AS") && !token_equals(word, "NO") && !token_equals(word, "INDENT") && !token_equals(word, "ROW");
	return word.kind == TOKEN_VALUE || word.kind == TOKEN_IDENTIFIER;
}

uint64
query_digest(const char *query)
{
	SqlToken		before = {TOKEN_END, "", 0};
	uint64		digest = 0;

	for (SqlToken word; (word = read_unqualified_token(&query)).kind != TOKEN_END; before = word)
	{
		if (word.kind == TOKEN_CAST)
			skip_type_name(&query);
		else if (is_alias(before, word))
			skip_column_alias_list(&query);
		else if (token_affects_digest(word))
			digest = hash_bytes_extended((const unsigned char *) word.text, word.length, digest);
	}
	return digest;
}
