/*
 * conninfo.c
 *	  Reads and makes connection strings of libpq's keyword form, such as quorum.conninfo.
 *
 * The server has no parser of its own for them.  URIs are refused: hosts, ports and more
 * are put behind what the user wrote, where the last of two equal keywords counts.
 *
 * Rules: H71 (no timeouts of the source).
 */
#include "postgres.h"

#include <ctype.h>

#include "miscadmin.h"

#include "compat.h"
#include "conninfo.h"
#include "guc.h"

/*
 * What a server, a database or a role sets (ALTER ROLE ... SET) is meant for other sessions: none
 * of it may end one of this library, or let it wait.  Not here: search_path.  Whoever sends SQL
 * empties it then, as PostgreSQL's own programs do; a trigger on logins may need it before.
 */
#define SESSION_SETTINGS \
	"-c statement_timeout=0 -c lock_timeout=0 -c idle_in_transaction_session_timeout=0" \
	" -c idle_session_timeout=0" PGQ_NO_TRANSACTION_TIMEOUT_OPTION \
	" -c default_transaction_deferrable=off"

/* libpq reads lines into 1024 bytes, and refuses one that fills them. */
#define SERVICE_LINE_MAX	1022

#define SYNTAX_HINT \
	"Write keywords and values, such as user=replicator sslmode=verify-full; hosts and ports are those of the members."

static const char *skip_whitespace(const char *text);
static bool is_secret_keyword(const char *keyword);
static void add_service_file_secret(PgqConninfo *builder, PgqConninfoSecrets *secrets, const char *keyword,
					   const char *value);

bool
pgq_conninfo_is_valid(const char *text, const char **error, const char **hint)
{
	char		keyword[PGQ_CONNINFO_KEYWORD_SIZE];
	char		value[PGQ_CONNINFO_VALUE_SIZE] = "";

	*hint = SYNTAX_HINT;
	*error = "It is a URI.";
	if (strncmp(text, "postgres://", 11) == 0 || strncmp(text, "postgresql://", 13) == 0)
		return false;
	*error = "It has more than " CppAsString2(PGQ_CONNINFO_SETTING_MAX) " bytes.";
	if (strlen(text) > PGQ_CONNINFO_SETTING_MAX)
		return false;
	*error = "It is not a list of keywords and values.";
	text = skip_whitespace(text);
	while (*text != '\0')
	{
		if (pgq_conninfo_parse_next_pair(&text, keyword, value))
			continue;
		if (strlen(value) == PGQ_CONNINFO_VALUE_MAX)
			*error = "A value in it has more than " CppAsString2(PGQ_CONNINFO_VALUE_MAX) " bytes.";
		return false;
	}
	return true;
}

void
pgq_conninfo_get_value(const char *text, const char *keyword, char *value, size_t size)
{
	char		cur_keyword[PGQ_CONNINFO_KEYWORD_SIZE];
	char		cur_value[PGQ_CONNINFO_VALUE_SIZE];

	value[0] = '\0';
	text = skip_whitespace(text);
	while (*text != '\0' && pgq_conninfo_parse_next_pair(&text, cur_keyword, cur_value))
	{
		if (strcmp(cur_keyword, keyword) == 0)
			strlcpy(value, cur_value, size);
	}
}

/* At the start nothing is refused here: the server starts, and takes no part (guc.c). */
bool
pgq_conninfo_check_hook(char **value, void **extra, GucSource source)
{
	const char *error;
	const char *hint;

	(void) extra;
	(void) source;
	if (process_shared_preload_libraries_in_progress || *value == NULL ||
		pgq_conninfo_is_valid(*value, &error, &hint))
		return true;
	/* the usual message shows the value, which may hold a password */
	GUC_check_errmsg("invalid value for parameter \"quorum.conninfo\"");
	GUC_check_errdetail("%s", error);
	GUC_check_errhint("%s", hint);
	return false;
}

bool
pgq_conninfo_parse_next_pair(const char **text, char *keyword, char *value)
{
	const char *c = *text;
	size_t		length = 0;
	bool		quoted;

	value[0] = '\0';
	while (*c != '\0' && *c != '=' && !isspace((unsigned char) *c) && length + 1 < PGQ_CONNINFO_KEYWORD_SIZE)
		keyword[length++] = *c++;
	keyword[length] = '\0';
	c = skip_whitespace(c);
	if (length == 0 || *c++ != '=')
		return false;
	c = skip_whitespace(c);

	quoted = *c == '\'';
	if (quoted)
		c++;
	for (length = 0; *c != '\0' && length + 1 < PGQ_CONNINFO_VALUE_SIZE; c++)
	{
		if (quoted ? *c == '\'' : isspace((unsigned char) *c))
			break;
		if (*c == '\\' && *++c == '\0')
			break;				/* one that escapes nothing is dropped */
		value[length++] = *c;
	}
	value[length] = '\0';

	/* its end, or the room for it; what is left would be taken for a keyword */
	if (quoted ? *c++ != '\'' : *c != '\0' && !isspace((unsigned char) *c))
		return false;
	*text = skip_whitespace(c);
	return true;
}

static const char *
skip_whitespace(const char *text)
{
	while (isspace((unsigned char) *text))
		text++;
	return text;
}

/* ---- made here ---------------------------------------------------------------- */

void
pgq_conninfo_build_start(PgqConninfo *builder, PgqConninfoSecrets *secrets)
{
	const char *text = pgq_conninfo ? pgq_conninfo : "";
	const char *hint;
	char		keyword[PGQ_CONNINFO_KEYWORD_SIZE];
	char		value[PGQ_CONNINFO_VALUE_SIZE];

	memset(builder, 0, sizeof(*builder));
	if (secrets != NULL)
		memset(secrets, 0, sizeof(*secrets));
	if (!pgq_conninfo_is_valid(text, &builder->error, &hint))
		return;
	builder->error = NULL;
	pgq_conninfo_add(builder, "connect_timeout", "10");
	pgq_conninfo_add(builder, "keepalives_idle", "5");
	pgq_conninfo_add(builder, "keepalives_interval", "2");
	pgq_conninfo_add(builder, "keepalives_count", "3");
	pgq_conninfo_add(builder, "tcp_user_timeout", "10000");
	text = skip_whitespace(text);
	while (*text != '\0' && pgq_conninfo_parse_next_pair(&text, keyword, value))
	{
		if (strcmp(keyword, "options") == 0)
			strlcpy(builder->options, value, sizeof(builder->options));
		else if (secrets == NULL || !is_secret_keyword(keyword))
			pgq_conninfo_add(builder, keyword, value);
		else if (strcmp(keyword, "password") == 0)
			strlcpy(secrets->password, value, sizeof(secrets->password));
		else
			add_service_file_secret(builder, secrets, keyword, value);
	}
}

/* Those that libpq hides, and what a later one will call so: password, oauth_client_secret ... */
static bool
is_secret_keyword(const char *keyword)
{
	size_t		length = strlen(keyword);

	return strstr(keyword, "password") != NULL || strstr(keyword, "secret") != NULL ||
		(length > 4 && strcmp(keyword + length - 4, "_key") == 0);
}

/* In a service file the first of two equal keywords counts, and nothing can be quoted. */
static void
add_service_file_secret(PgqConninfo *builder, PgqConninfoSecrets *secrets, const char *keyword, const char *value)
{
	char		line[PGQ_CONNINFO_KEYWORD_SIZE + PGQ_CONNINFO_VALUE_SIZE + 2];
	size_t		length = snprintf(line, sizeof(line), "%s=%s\n", keyword, value);
	size_t		used = strlen(secrets->service);

	if (length > SERVICE_LINE_MAX || strchr(value, '\n') != NULL ||
		isspace((unsigned char) line[length - 2]))
		builder->error = "A secret in it is too long, or has a line break, or ends with a blank.";
	else if (used + length < sizeof(secrets->service))
	{
		memmove(secrets->service + length, secrets->service, used + 1);
		memcpy(secrets->service, line, length);
	}
	else
		builder->error = "It has too many secrets.";
}

void
pgq_conninfo_add(PgqConninfo *builder, const char *keyword, const char *value)
{
	size_t		length = strlen(builder->text);

	/* no char of a value takes more than two, nor keyword and quotes more than this */
	if (length + strlen(keyword) + 2 * strlen(value) + 5 > sizeof(builder->text))
	{
		builder->error = "It is too long.";
		return;
	}
	length += sprintf(builder->text + length, "%s%s='", length > 0 ? " " : "", keyword);
	for (; *value != '\0'; value++)
	{
		if (*value == '\'' || *value == '\\')
			builder->text[length++] = '\\';
		builder->text[length++] = *value;
	}
	builder->text[length++] = '\'';
	builder->text[length] = '\0';
}

/*
 * The server takes the options apart at blanks, but for those behind a backslash.  One that
 * stands at the end of the user's escapes nothing, and would take ours for a part of them.
 */
bool
pgq_conninfo_build_finish(PgqConninfo *builder, const char *settings)
{
	char		options[PGQ_CONNINFO_VALUE_SIZE + 1024];
	size_t		length = strlen(builder->options);
	size_t		escapes = 0;

	while (escapes < length && builder->options[length - 1 - escapes] == '\\')
		escapes++;
	if (escapes % 2 == 1)
		builder->options[length - 1] = '\0';
	if (snprintf(options, sizeof(options), "%s%s" SESSION_SETTINGS "%s", builder->options,
				 builder->options[0] != '\0' ? " " : "", settings) >= (int) sizeof(options))
		builder->error = "Its options are too long.";
	pgq_conninfo_add(builder, "options", options);
	return builder->error == NULL;
}
