/*
 * conninfo.c
 *	  Parse quorum.conninfo, and build connection strings from it with conninfo_builder.c.
 *
 * libpq does the parsing.  Its error messages are never reported, because they quote parts of the
 * string, which may belong to a password.  URIs are rejected: the server and the command add
 * keywords by appending them to the user's string, where the last occurrence of a keyword wins.
 *
 * The strings built here disable the remote server's timeouts, which could abort a rewind (hazard
 * H71).
 */
#include "postgres.h"

#include <ctype.h>
#include <unistd.h>

#include "libpq-fe.h"
#include "miscadmin.h"

#include "compat.h"
#include "conninfo.h"
#include "guc.h"
#include "shared/key_directory.h"

/*
 * Session options that keep the remote server's defaults, including those of the database and role,
 * from terminating or delaying our sessions.  search_path is not set here because a login trigger
 * may need it in a forwarded session.  Code that sends SQL clears it first, as PostgreSQL's client
 * programs do.
 */
#define SESSION_SETTINGS \
	"-c statement_timeout=0 -c lock_timeout=0 -c idle_in_transaction_session_timeout=0" \
	" -c idle_session_timeout=0" PGQ_NO_TRANSACTION_TIMEOUT_OPTION \
	" -c default_transaction_deferrable=off"

#define SYNTAX_HINT \
	"Use keywords and values, such as user=replicator sslmode=verify-full. The host and port come " \
	"from the member list."

static bool
is_uri(const char *text)
{
	return strncmp(text, "postgres://", 11) == 0 || strncmp(text, "postgresql://", 13) == 0;
}

/*
 * Return true if a value exceeds PGQ_CONNINFO_VALUE_MAX.  libpq returns only the last value of a
 * repeated keyword, so parse each prefix that is long enough and may end with a value.
 */
static bool
has_long_value(const char *text)
{
	char		prefix[PGQ_CONNINFO_SETTING_MAX + 1];
	size_t		length = strlen(text);
	bool		found = false;

	for (size_t end = PGQ_CONNINFO_VALUE_MAX; end <= length && !found; end++)
	{
		PQconninfoOption *options;

		if (end < length && !isspace((unsigned char) text[end]) && text[end - 1] != '\'')
			continue;
		strlcpy(prefix, text, end + 1);
		options = PQconninfoParse(prefix, NULL);
		for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
			found |= o->val != NULL && strlen(o->val) > PGQ_CONNINFO_VALUE_MAX;
		PQconninfoFree(options);
	}
	return found;
}

/*
 * Return true if the text is a usable keyword/value connection string.  If it is not, *error and
 * *hint are set to constant strings that explain the problem.
 */
bool
pgq_conninfo_is_valid(const char *text, const char **error, const char **hint)
{
	PQconninfoOption *options = PQconninfoParse(text, NULL);

	*hint = SYNTAX_HINT;
	*error = NULL;
	if (is_uri(text))
		*error = "The value is a URI.";
	else if (strlen(text) > PGQ_CONNINFO_SETTING_MAX)
		*error = "The value is longer than " CppAsString2(PGQ_CONNINFO_SETTING_MAX) " bytes.";
	else if (options == NULL)
		*error = "The value is not a list of keywords and values, or libpq does not know one of its keywords.";
	else if (has_long_value(text))
		*error = "The value of a keyword is longer than " CppAsString2(PGQ_CONNINFO_VALUE_MAX) " bytes.";
	PQconninfoFree(options);
	return *error == NULL;
}

/*
 * Return the value to use for an option.  passfile=pg_quorum.pgpass still names the member's own
 * password file if that is in the key directory.
 */
static const char *
effective_value(const PQconninfoOption *option)
{
	if (strcmp(option->keyword, "passfile") == 0 && strcmp(option->val, PGQ_PLAIN_PASSFILE) == 0 &&
		access(PGQ_PLAIN_PASSFILE, F_OK) != 0 && access(PGQ_KEY_DIR_PASSFILE, F_OK) == 0)
		return PGQ_KEY_DIR_PASSFILE;
	return option->val;
}

/*
 * Copy the last value of a keyword into "value".  Returns false, with an empty string, if the
 * keyword is absent or the text is not a keyword/value connection string.
 */
bool
pgq_conninfo_get_value(const char *text, const char *keyword, char *value, size_t size)
{
	PQconninfoOption *options = is_uri(text) ? NULL : PQconninfoParse(text, NULL);
	bool		found = false;

	value[0] = '\0';
	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL && !found; o++)
	{
		found = o->val != NULL && strcmp(o->keyword, keyword) == 0;
		if (found)
			strlcpy(value, effective_value(o), size);
	}
	PQconninfoFree(options);
	return found;
}

/*
 * GUC check hook for quorum.conninfo: reject an unusable value in a running server.
 *
 * At server start every value is accepted.  The server then starts, but does not take part in the
 * cluster (see guc_cluster_requirements.c).
 */
bool
pgq_conninfo_check_hook(char **value, void **extra, GucSource source)
{
	const char *error;
	const char *hint;

	if (process_shared_preload_libraries_in_progress || *value == NULL ||
		pgq_conninfo_is_valid(*value, &error, &hint))
		return true;
	/* The default message would show the value, which may contain a password. */
	GUC_check_errmsg("invalid value for parameter \"quorum.conninfo\"");
	GUC_check_errdetail("%s", error);
	GUC_check_errhint("%s", hint);
	return false;
}

/* ---- building connection strings ---- */

/*
 * Start a connection string from quorum.conninfo; see pgq_conninfo_init().
 *
 * Next, call pgq_conninfo_add() for the keywords that the user must not override, and then
 * pgq_conninfo_build_finish(), which also reports any error.
 */
void
pgq_conninfo_build_start(PgqConninfo *builder, PgqConninfoSecrets *secrets)
{
	static const char *const omitted[] = {"options", "passfile", NULL};
	const char *text = pgq_conninfo;
	char		passfile[PGQ_CONNINFO_VALUE_SIZE];
	const char *error;
	const char *hint;

	pgq_conninfo_init(builder, text, omitted, secrets);
	if (!pgq_conninfo_is_valid(text, &error, &hint))
		builder->error = error;
	else if (pgq_conninfo_get_value(text, "passfile", passfile, sizeof(passfile)))
		pgq_conninfo_add(builder, "passfile", passfile);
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
	char		own[PGQ_CONNINFO_VALUE_SIZE];
	size_t		length;
	size_t		escapes = 0;

	if (builder->error != NULL)
		return false;
	pgq_conninfo_get_value(pgq_conninfo, "options", own, sizeof(own));
	length = strlen(own);
	while (escapes < length && own[length - 1 - escapes] == '\\')
		escapes++;
	if (escapes % 2 == 1)
		own[length - 1] = '\0';
	if (snprintf(options, sizeof(options), "%s%s" SESSION_SETTINGS "%s", own,
				 own[0] != '\0' ? " " : "", settings) >= (int) sizeof(options))
		builder->error = "The value of the keyword \"options\" is too long.";
	pgq_conninfo_add(builder, "options", options);
	return builder->error == NULL;
}
