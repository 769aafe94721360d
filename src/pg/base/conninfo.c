/*
 * conninfo.c
 *	  Parse and build libpq keyword/value connection strings, such as quorum.conninfo.
 *
 * The backend has no parser for connection strings.  We add the host, the port and other keywords
 * by appending them to the user's string, since the last occurrence of a keyword wins.  That does
 * not work with URIs, so they are rejected.
 *
 * The strings built here disable the remote server's timeouts, which could abort a rewind (hazard
 * H71).
 */
#include "postgres.h"

#include <ctype.h>

#include "miscadmin.h"

#include "compat.h"
#include "conninfo.h"
#include "guc.h"

/*
 * Session options that keep the remote server's defaults, including those of the database and role,
 * from terminating or delaying our sessions.  search_path is not set here because a login trigger
 * may need it; code that sends SQL clears it first, as PostgreSQL's client programs do.
 */
#define SESSION_SETTINGS \
	"-c statement_timeout=0 -c lock_timeout=0 -c idle_in_transaction_session_timeout=0" \
	" -c idle_session_timeout=0" PGQ_NO_TRANSACTION_TIMEOUT_OPTION \
	" -c default_transaction_deferrable=off"

/* libpq reads service file lines into a 1024-byte buffer, and rejects a line that fills it. */
#define SERVICE_LINE_MAX	1022

#define SYNTAX_HINT \
	"Write keywords and values, such as user=replicator sslmode=verify-full; hosts and ports are those of the members."

static const char *skip_whitespace(const char *text);
static bool is_secret_keyword(const char *keyword);
static void add_service_file_secret(PgqConninfo *builder, PgqConninfoSecrets *secrets,
									const char *keyword, const char *value);

/*
 * Return true if the text is a usable keyword/value connection string.  If it is not, *error and
 * *hint are set to constant strings that explain the problem.
 */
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

/*
 * Copy the value of a keyword into "value", or an empty string if the keyword is absent.  If the
 * keyword occurs more than once, the last occurrence wins.
 */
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

/*
 * GUC check hook for quorum.conninfo: reject an unusable value in a running server.
 *
 * At server start every value is accepted.  The server then starts, but does not take part in the
 * cluster (see guc_check.c).
 */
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
	/* The default message would show the value, which may contain a password. */
	GUC_check_errmsg("invalid value for parameter \"quorum.conninfo\"");
	GUC_check_errdetail("%s", error);
	GUC_check_errhint("%s", hint);
	return false;
}

/*
 * Parse one keyword=value pair as libpq does, and advance *text past it and any whitespace that
 * follows.  *text must not start with whitespace.
 *
 * The output buffers have PGQ_CONNINFO_KEYWORD_SIZE and PGQ_CONNINFO_VALUE_SIZE bytes.  Returns
 * false if the pair is malformed or too long.
 */
bool
pgq_conninfo_parse_next_pair(const char **text, char *keyword, char *value)
{
	const char *c = *text;
	size_t		length = 0;
	bool		quoted;

	value[0] = '\0';
	while (*c != '\0' && *c != '=' && !isspace((unsigned char) *c) &&
		   length + 1 < PGQ_CONNINFO_KEYWORD_SIZE)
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
			break;				/* a trailing backslash is dropped */
		value[length++] = *c;
	}
	value[length] = '\0';

	/*
	 * Fail if the buffer filled up or a quote is unclosed.  The rest would be misread as a keyword.
	 */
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

/* ---- building connection strings ---- */

/*
 * Start a connection string with our default timeouts, followed by the contents of quorum.conninfo.
 *
 * Next, call pgq_conninfo_add() for the keywords that the user must not override, and then
 * pgq_conninfo_build_finish(), which also reports any error.  If "secrets" is not NULL, passwords
 * and keys are stored there instead of in the string.
 */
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

/*
 * Return true if the keyword holds a secret, such as password or oauth_client_secret.  We match by
 * pattern to cover keywords that future libpq versions may add.
 */
static bool
is_secret_keyword(const char *keyword)
{
	size_t		length = strlen(keyword);

	return strstr(keyword, "password") != NULL || strstr(keyword, "secret") != NULL ||
		(length > 4 && strcmp(keyword + length - 4, "_key") == 0);
}

/*
 * Add a secret to the service file contents, or set builder->error if it cannot be represented:
 * service files have no quoting.  The line is prepended, because in a service file the first
 * occurrence of a keyword wins.
 */
static void
add_service_file_secret(PgqConninfo *builder, PgqConninfoSecrets *secrets, const char *keyword,
						const char *value)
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

/*
 * Append a keyword and its quoted value.  Sets builder->error if the string would be too long.
 */
void
pgq_conninfo_add(PgqConninfo *builder, const char *keyword, const char *value)
{
	size_t		length = strlen(builder->text);

	/*
	 * Escaping at most doubles the value; the separator, '=', quotes and terminator need 5 bytes.
	 */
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
 * Finish the connection string by appending "options": the user's options, SESSION_SETTINGS, and
 * then "settings", such as " -c jit=off".  Returns false, with builder->error set, if the string is
 * unusable.
 *
 * The server splits the options at spaces that are not escaped by a backslash.  We drop a dangling
 * backslash at the end of the user's options, because it would join our first option to them.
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
