/*
 * config_syntax.c
 *	  Parse user input in the syntax of postgresql.conf and pg_hba.conf.
 *
 * PostgreSQL's parsers for these files exist only in the server.  The functions here only split and
 * unquote; the servers validate names, values and rules.
 */
#include "config_syntax.h"

#define WHITESPACE	" \t\r\n"
#define NAME_CHARS	"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_."

static const char *
skip_whitespace(const char *text)
{
	return text + strspn(text, WHITESPACE);
}

/*
 * Return true if the line contains only whitespace and possibly a comment.
 */
bool
config_line_is_empty(const char *line)
{
	line = skip_whitespace(line);
	return *line == '\0' || (*line == '#' && strchr(line, '\n') == NULL);
}

/*
 * Return a copy of the text without leading and trailing whitespace.
 */
char *
config_trim(const char *text)
{
	const char *start = skip_whitespace(text);
	size_t		length = strlen(start);

	while (length > 0 && strchr(WHITESPACE, start[length - 1]) != NULL)
		length--;
	return pnstrdup(start, length);
}

/* ---- postgresql.conf ---- */

/*
 * Append the character that a backslash escape stands for, as DeescapeQuotedString() does.  "text"
 * points after the backslash.  Returns a pointer to the character after the escape.
 */
static const char *
append_escape(PQExpBuffer value, const char *text)
{
	static const char letters[] = "bfnrt";
	const char *letter = strchr(letters, *text);
	size_t		digits = Min(strspn(text, "01234567"), 3);
	int			code = 0;

	if (digits == 0)
	{
		appendPQExpBufferChar(value, letter != NULL ? "\b\f\n\r\t"[letter - letters] : *text);
		return text + 1;
	}
	for (size_t i = 0; i < digits; i++)
		code = code * 8 + (text[i] - '0');
	appendPQExpBufferChar(value, (char) code);
	return text + digits;
}

/*
 * Unquote the single-quoted string at the start of "text" into *value.  Returns a pointer to the
 * character after the closing quote, or NULL if there is no closing quote.
 */
static const char *
parse_quoted_value(const char *text, char **value)
{
	PQExpBufferData result;

	initPQExpBuffer(&result);
	for (text++; *text != '\0' && (text[0] != '\'' || text[1] == '\'');)
	{
		if (text[0] == '\\' && text[1] != '\0')
			text = append_escape(&result, text + 1);
		else
		{
			appendPQExpBufferChar(&result, *text);
			text += *text == '\'' ? 2 : 1;
		}
	}
	*value = result.data;
	return *text == '\'' ? text + 1 : NULL;
}

/* Return the length of the word or number at the start of "text" that needs no quotes. */
static size_t
unquoted_value_length(const char *text)
{
	size_t		length = 0;

	while (IS_HIGHBIT_SET(text[length]) ||
		   (text[length] != '\0' && strchr(NAME_CHARS "+-:/", text[length]) != NULL))
		length++;
	return length;
}

/* Return true if the text starts with a typographic quotation mark, U+2018 to U+201F in UTF-8. */
static bool
starts_with_typographic_quote(const char *text)
{
	return strncmp(text, "\xe2\x80", 2) == 0 && ((unsigned char) text[2] & 0xf8) == 0x98;
}

/* Return true if the parameter holds a shell command, which can start with a quoted word. */
static bool
is_command_setting(const char *name)
{
	const char *suffix = strrchr(name, '_');

	return suffix != NULL && pg_strcasecmp(suffix, "_command") == 0;
}

/*
 * Split a line of postgresql.conf, or a command-line argument, into *name and *value.  Returns NULL
 * on success, otherwise a hint that says how to correct the line.
 *
 * The shell has already removed the quotes from an argument such as search_path='a, b'.  Unless
 * in_file is true, an unquoted value after "=" may therefore contain any character.  If there is no
 * whitespace around the "=", such a value keeps its trailing spaces too, as log_line_prefix needs.
 */
const char *
config_parse_setting(const char *line, bool in_file, char **name, char **value)
{
	const char *start = skip_whitespace(line);
	const char *name_end = start + strspn(start, NAME_CHARS);
	const char *separator = skip_whitespace(name_end);
	const char *text = skip_whitespace(separator + (*separator == '='));
	bool		free_form = !in_file && *separator == '=';
	bool		verbatim = free_form && text == name_end + 1;
	size_t		length = unquoted_value_length(text);

	*name = pnstrdup(start, name_end - start);
	if (name_end == start || (text == name_end && *text != '\''))
		return "Write NAME=VALUE.";
	if (starts_with_typographic_quote(text))
		return "Replace the typographic quotation marks with single quotes (').";
	if (*text == '\'')
	{
		const char *rest = parse_quoted_value(text, value);

		if (rest == NULL)
			return "The closing quote is missing.";
		if (config_line_is_empty(rest))
			return NULL;
		if (!verbatim || !is_command_setting(*name))
			return "Put the whole value in one pair of single quotes, and double each quote inside it.";
	}
	else if (length > 0 && config_line_is_empty(text + length) &&
			 (!verbatim || (text[length] != '#' && *skip_whitespace(text + length) == '#')))
	{
		*value = pnstrdup(text, length);
		return NULL;
	}
	else if (!free_form || (!verbatim && strchr(text, '#') != NULL))
		return "Use the form NAME = 'VALUE', with the value in single quotes.";

	length = strlen(text);
	if (length > 0 && text[length - 1] == '\r')
		length--;
	*value = verbatim ? pnstrdup(text, length) : config_trim(text);
	return NULL;
}

/* ---- pg_hba.conf ---- */

/*
 * Return a copy of the text in which each line that ends with a backslash is joined with the next.
 */
char *
config_join_continued_lines(const char *text)
{
	char	   *joined = pg_strdup(text);

	for (char *at = joined; (at = strstr(at, "\\\r\n")) != NULL;)
		memmove(at, at + 3, strlen(at + 3) + 1);
	for (char *at = strstr(joined, "\\\n"); at != NULL; at = strstr(at, "\\\n"))
		memmove(at, at + 2, strlen(at + 2) + 1);
	return joined;
}

/*
 * Return true if a field of the rule starts with a typographic quotation mark, which PostgreSQL
 * would take for a part of the name.
 */
bool
config_hba_rule_has_typographic_quote(const char *rule)
{
	bool		quoted = false;

	for (const char *c = rule; *c != '\0' && (quoted || *c != '#'); c++)
	{
		quoted ^= *c == '"';
		if (!quoted && strchr(" \t,=+", *c) != NULL && starts_with_typographic_quote(c + 1))
			return true;
	}
	return false;
}

/* Return the rule without its comment, with one space between fields and none after a comma. */
char *
config_hba_canonical_rule(const char *rule)
{
	char	   *result = pg_malloc0(strlen(rule) + 1);
	size_t		length = 0;
	bool		quoted = false;

	for (const char *c = skip_whitespace(rule); quoted ? *c != '\0' : !config_line_is_empty(c); c++)
	{
		quoted ^= *c == '"';
		if (quoted || (*c != ' ' && *c != '\t'))
			result[length++] = *c;
		else if (strchr(" ,", result[length - 1]) == NULL)
			result[length++] = ' ';
	}
	return result;
}

/*
 * Return true if two lines of pg_hba.conf differ at most in whitespace and comments.
 */
bool
config_hba_rules_equal(const char *one, const char *other)
{
	char	   *first = config_hba_canonical_rule(one);
	char	   *second = config_hba_canonical_rule(other);
	bool		equal = strcmp(first, second) == 0;

	pg_free(first);
	pg_free(second);
	return equal;
}

/* ---- quoting ---- */

/* Return a copy of the text with "escape" before each character that occurs in "special". */
char *
config_escape(const char *text, const char *special, char escape)
{
	char	   *result = pg_malloc0(2 * strlen(text) + 1);

	for (char *to = result; *text != '\0'; text++)
	{
		if (strchr(special, *text) != NULL)
			*to++ = escape;
		*to++ = *text;
	}
	return result;
}

/* The next name of a list as the server reads it: blanks around it do not count, nor do quotes. */
char *
next_name(const char **list)
{
	PQExpBuffer name = createPQExpBuffer();
	bool		quoted = false;
	const char *c = *list + strspn(*list, " \t\n\r,");

	if (*c == '\0')
		return NULL;
	for (; *c != '\0' && (quoted || *c != ','); c++)
	{
		if (*c != '"')
			appendPQExpBufferChar(name, *c);
		else if (quoted && c[1] == '"')
			appendPQExpBufferChar(name, *++c);
		else
			quoted = !quoted;
	}
	/* a quoted name that ends with a blank is none of a library */
	while (name->len > 0 && isspace((unsigned char) name->data[name->len - 1]))
		name->data[--name->len] = '\0';
	*list = c;
	return name->data;
}
