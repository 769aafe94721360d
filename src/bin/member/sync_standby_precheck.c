/*
 * sync_standby_precheck.c
 *	  Refuse to go on if the user's synchronous_standby_names would stop all commits.
 *
 * That value stays in effect until a second voter has joined.  "init", "join" and "restore" call
 * these functions before they change anything.
 */
#include "sync_standby_precheck.h"

#include "bin/base/query.h"
#include "bin/base/timing.h"

#define NAMES_SETTING		"synchronous_standby_names"

/* A standby reconnects every five seconds by default, such as after its primary's restart. */
#define RECONNECT_WAIT_MS	12000
#define POLL_MS				200

/*
 * The server tells which standbys match its present value.  For a new value, $1, any standby may.
 * The number of standbys that it requires precedes the parenthesis.  A joining member, $2, matches
 * only an asterisk.
 */
static const char missing_sql[] =
"SELECT names FROM pg_catalog.current_setting('" NAMES_SETTING "') AS present, COALESCE($1, present) AS names"
" WHERE names <> '' AND pg_catalog.current_setting('synchronous_commit') NOT IN ('off', 'local')"
" AND COALESCE(pg_catalog.substring(names, '(?i)^[[:space:]]*(?:any|first)?[[:space:]]*([0-9]+)[[:space:]]*[(]')::pg_catalog.numeric, 1)"
" > ($2::pg_catalog.bool AND pg_catalog.strpos(names, '*') > 0)::pg_catalog.int4"
" + (SELECT pg_catalog.count(*) FROM pg_catalog.pg_stat_replication WHERE sync_state IS DISTINCT FROM 'async' OR names <> present)";

/* Return false after an error if the --set options require standbys of a server that has none. */
bool
sync_standby_precheck_new_server(const Settings *given)
{
	const char *names = settings_get(given, NAMES_SETTING);

	return names == NULL || names[0] == '\0' ||
		refuse("cannot set " NAMES_SETTING " for a new server, because no commit would return",
			   "Omit the setting. Commits wait for a majority as soon as other voters have joined.");
}

/*
 * Return false after an error if the primary lacks a standby that commits must wait for.  "given"
 * are the settings that it is about to get, or NULL if a learner is about to join it.
 */
bool
sync_standby_precheck_server(PGconn *primary, const Settings *given, const char *hint)
{
	const char *values[] = {given != NULL ? settings_get(given, NAMES_SETTING) : NULL,
	given != NULL ? "false" : "true"};
	Retry		retry = retry_for(RECONNECT_WAIT_MS, POLL_MS);
	PGresult   *missing = NULL;

	do
	{
		PQclear(missing);
		missing = query_checked(primary, missing_sql, lengthof(values), values, 10000);
		if (missing == NULL || PQntuples(missing) == 0)
			return missing != NULL;
	} while (retry_next(&retry));
	return refuse("commits wait for " NAMES_SETTING " = '%s', which the connected standbys do not satisfy",
				  hint, PQgetvalue(missing, 0, 0));
}
