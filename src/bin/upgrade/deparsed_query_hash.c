/*
 * deparsed_query_hash.c
 *	  Compute a hash of a deparsed query that is the same in all major versions.
 *
 * Versions of PostgreSQL differ in how they qualify columns, in generated aliases, in casts and
 * parentheses, and in which identifiers they quote.  They agree on constants, operators, keywords,
 * the names of columns, functions and tables, and on their order.  Only the latter are hashed.
 *
 * Queries with different digests are therefore different, but queries that differ only in the
 * ignored parts have the same digest.  dump_normalize.c uses this to compare schemas before a
 * cutover.
 */
#include "dump_normalize.h"

#include <ctype.h>

#include "common/hashfn.h"

typedef enum SqlTokenKind
{
	TOKEN_END,
	TOKEN_IDENTIFIER,			/* token text excludes the quotes */
	TOKEN_KEYWORD,				/* recognized by its initial capital letter */
	TOKEN_CAST,
	TOKEN_VALUE,				/* a constant, or one character of an operator */
	TOKEN_CLOSE_PAREN,
	TOKEN_PUNCTUATION			/* one of ( , . ; [ ] */
} SqlTokenKind;

typedef struct SqlToken
{
	SqlTokenKind kind;
	const char *text;
	int			length;
} SqlToken;

static bool
is_identifier_char(char letter)
{
	return isalnum((unsigned char) letter) || letter == '_' || letter == '$' ||
		IS_HIGHBIT_SET(letter);
}

/* Return the position after the closing quote.  A doubled quote character is an escape. */
static const char *
skip_quoted(const char *text)
{
	char		quote = *text++;

	while (*text != '\0' && (*text != quote || *++text == quote))
		text++;
	return text;
}

static SqlToken
read_token(const char **cursor)
{
	const char *begin = *cursor + strspn(*cursor, " \t\n");
	const char *end = begin + 1;
	SqlTokenKind kind = strchr("(,.;[]", *begin) != NULL ? TOKEN_PUNCTUATION :
		*begin == ')' ? TOKEN_CLOSE_PAREN : TOKEN_VALUE;

	if (*begin == '\0')
		return (SqlToken) {TOKEN_END, begin, 0};
	if (*begin == '"')
	{
		*cursor = skip_quoted(begin);
		return (SqlToken) {TOKEN_IDENTIFIER, begin + 1, Max((int) (*cursor - begin) - 2, 0)};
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
		kind = is_number ? TOKEN_VALUE :
			isupper((unsigned char) *begin) ? TOKEN_KEYWORD : TOKEN_IDENTIFIER;
	}
	*cursor = end;
	return (SqlToken) {kind, begin, (int) (end - begin)};
}

/* Read the next token, skipping any schema or table qualifier before a name. */
static SqlToken
read_unqualified_token(const char **cursor)
{
	SqlToken	token = read_token(cursor);

	while (token.kind == TOKEN_IDENTIFIER && **cursor == '.')
	{
		(*cursor)++;
		token = read_token(cursor);
	}
	return token;
}

static bool
token_equals(SqlToken token, const char *text)
{
	return (size_t) token.length == strlen(text) && strncmp(token.text, text, token.length) == 0;
}

/* Skip the type of a cast, such as "public.t" or "timestamp(3) with time zone". */
static void
skip_type_name(const char **cursor)
{
	for (;;)
	{
		const char *lookahead = *cursor + strspn(*cursor, "(0123456789,");

		if (**cursor == '(' && *lookahead == ')')
			*cursor = lookahead + 1;
		lookahead = *cursor;
		if (read_unqualified_token(&lookahead).kind != TOKEN_IDENTIFIER)
			return;
		*cursor = lookahead;
	}
}

/*
 * Return true if the token is a table or column alias.  Aliases are not hashed, because PostgreSQL
 * generates some of them, such as "?column?".
 */
static bool
is_alias(SqlToken before, SqlToken token)
{
	return token.kind == TOKEN_IDENTIFIER &&
		(before.kind == TOKEN_IDENTIFIER || before.kind == TOKEN_CLOSE_PAREN ||
		 token_equals(before, "AS") || token_equals(before, "ORDINALITY"));
}

/*
 * Skip a parenthesized list of column names after an alias.  PostgreSQL lists all result columns of
 * a function in FROM, and a newer version of the function may have more.
 */
static void
skip_column_alias_list(const char **cursor)
{
	const char *lookahead = *cursor;
	SqlToken	token;

	if (*lookahead++ != '(')
		return;
	do
		token = read_unqualified_token(&lookahead);
	while (token.kind == TOKEN_IDENTIFIER || token_equals(token, ","));
	if (token.kind == TOKEN_CLOSE_PAREN)
		*cursor = lookahead;
}

/*
 * Return true if the token is to be hashed.  Besides AS, we ignore NO INDENT, which XMLSERIALIZE
 * prints from PostgreSQL 16 on, and ROW, because nested rows can collapse when they are parsed
 * again.
 */
static bool
token_affects_digest(SqlToken token)
{
	if (token.kind == TOKEN_KEYWORD)
		return !token_equals(token, "AS") && !token_equals(token, "NO") && !token_equals(token, "INDENT") &&
			!token_equals(token, "ROW");
	return token.kind == TOKEN_VALUE || token.kind == TOKEN_IDENTIFIER;
}

/*
 * Return a version-independent hash of a view definition, rule or SQL-standard function body, as
 * printed by pg_dump.
 */
uint64
hash_dumped_query_text(const char *query)
{
	SqlToken	before = {TOKEN_END, "", 0};
	uint64		digest = 0;

	for (SqlToken token; (token = read_unqualified_token(&query)).kind != TOKEN_END; before = token)
	{
		if (token.kind == TOKEN_CAST)
			skip_type_name(&query);
		else if (is_alias(before, token))
			skip_column_alias_list(&query);
		else if (token_affects_digest(token))
			digest = hash_bytes_extended((const unsigned char *) token.text, token.length, digest);
	}
	return digest;
}
