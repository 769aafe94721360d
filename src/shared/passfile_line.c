/*
 * passfile_line.c
 *	  Parse a line of a libpq password file.  libpq does not export its parser.
 *
 * The same object file is linked into the library and the command.
 */
#include "passfile_line.h"

#include "common/fe_memutils.h"

/* libpq removes carriage returns only from the end of a line. */
static bool
is_end_of_line(const char *text)
{
	text += strspn(text, "\r");
	return *text == '\0' || *text == '\n';
}

/*
 * Copy one field, removing backslash escapes.  Returns the start of the next field, or NULL if
 * none.
 */
static const char *
parse_next_field(const char *text, char *field)
{
	for (; *text != ':' && !is_end_of_line(text); text++)
	{
		if (*text == '\\' && !is_end_of_line(text + 1))
			text++;
		*field++ = *text;
	}
	*field = '\0';
	return *text == ':' ? text + 1 : NULL;
}

/*
 * Parse a host:port:database:user:password line as libpq does, and return how it matches the role.
 * The port and database are ignored.  "password" must be as large as the line, and its contents are
 * undefined without a match.
 */
PgqPassfileMatch
pgq_passfile_parse_line(const char *line, const char *role, char *password)
{
	bool		anywhere = strncmp(line, "*:", 2) == 0;
	char	   *field = password;
	bool		names_role;

	if (line[0] == '#')
		return MATCH_NONE;
	for (int i = 0; i < 4 && line != NULL; i++)
		line = parse_next_field(line, field);
	names_role = strcmp(field, role) == 0;
	if (line == NULL || (!names_role && strcmp(field, "*") != 0))
		return MATCH_NONE;
	(void) parse_next_field(line, password);
	if (names_role)
		return MATCH_ROLE;
	return anywhere ? MATCH_ANY_ROLE_ANY_HOST : MATCH_ANY_ROLE_ONE_HOST;
}

/*
 * Return the allocated password that a password file has for this role on all hosts, or NULL.  The
 * text may be NULL, and is modified.
 */
char *
pgq_passfile_find_password(char *text, const char *role)
{
	for (char *line; (line = strsep(&text, "\n")) != NULL;)
	{
		char	   *password = palloc(strlen(line) + 1);

		if (strncmp(line, "*:*:*:", 6) == 0 &&
			pgq_passfile_parse_line(line, role, password) == MATCH_ROLE)
			return password;
	}
	return NULL;
}
