/*
 * restored_config.c
 *	  Adjust the configuration that a restored server inherits from the original cluster.
 *
 * The backup contains the original's cluster-wide settings, both in tables and in BROADCAST_FILE.
 * Recovery brings both to the state of the target.  The server applies that file when we restart
 * it, but only a leader can correct the tables (see isolate_from_original.c).  We therefore remove
 * overridden settings from the file first.  Otherwise this server could, for example, write into
 * the original's archive.
 *
 * We also correct listen_addresses, since this host may not have the addresses of the original one.
 */
#include "restore.h"

#include <sys/stat.h>

#include "bin/base/config_syntax.h"
#include "shared/local_address.h"

/*
 * File in which a member keeps the cluster-wide settings last distributed through WAL (see
 * src/pg/broadcast/broadcast_record.c).  It has two header lines, then one line per item, in the
 * format of src/pg/broadcast/payload.c.
 */
#define BROADCAST_FILE	"pg_logical/quorum_settings"
#define EMPTY_BROADCAST	"\n0/0\n"
#define DATABASE_ENTRY	"\t(database)\t"

/*
 * Return true if this line of BROADCAST_FILE gives one of the "overrides" a different value.  The
 * fields of a line are member, name, version and value, separated by tabs.
 */
static bool
is_overridden_entry(const char *line, const Settings *overrides)
{
	const char *name = strchr(line, '\t');
	const char *version = name != NULL ? strchr(name + 1, '\t') : NULL;
	const char *value = version != NULL ? strchr(version + 1, '\t') : NULL;

	for (int i = 0; value != NULL && i < overrides->count; i++)
	{
		size_t		length = strlen(overrides->names[i]);

		if (length == (size_t) (version - name - 1) &&
			pg_strncasecmp(name + 1, overrides->names[i], length) == 0)
			return overrides->values[i] == NULL || strcmp(value + 1, overrides->values[i]) != 0;
	}
	return false;
}

/*
 * Have the server apply the cluster-wide configuration of the recovery target at its next start,
 * except for the entries that conflict with "overrides".
 *
 * If the cluster had no such configuration yet, an empty one is applied.  A pg_hba.conf outside the
 * data directory may have rules that were added after the target.
 */
void
restore_release_target_config(const Restore *restore, const Settings *overrides)
{
	char	   *payload = file_read_text_if_exists(restore_path(restore, BROADCAST_FILE));
	PQExpBuffer kept = createPQExpBuffer();
	char	   *line;

	while (payload != NULL && (line = strsep(&payload, "\n")) != NULL)
	{
		if (!is_overridden_entry(line, overrides))
			appendPQExpBuffer(kept, "%s%s", line, payload != NULL ? "\n" : "");
	}
	file_write_durably_or_exit(restore_path(restore, BROADCAST_FILE),
							   kept->len > 0 ? kept->data : EMPTY_BROADCAST);
	destroyPQExpBuffer(kept);
	(void) mkdir(restore_path(restore, "pg_quorum"), S_IRWXU);
	file_write_durably_or_exit(restore_path(restore, PGQ_RECOVERED_MARKER_FILE), "");
}

/*
 * Determine the database in which the original cluster had the extension's tables, and use it as
 * the default for -d.  Logs an error and returns false on failure or if -d names a different
 * database.
 *
 * In a different database, the new cluster would get a second set of these tables.  The first set
 * would keep the original cluster's settings, and we would never correct them.
 */
bool
restore_find_extension_database(Restore *restore)
{
	static const char sql[] =
		"SELECT datname FROM pg_catalog.pg_database WHERE datallowconn AND (oid = $1::pg_catalog.oid OR $2 = '')"
		" ORDER BY oid = $1::pg_catalog.oid DESC, datname = 'postgres' DESC, datistemplate, oid LIMIT 1";
	char	   *payload = file_read_text_if_exists(restore_path(restore, BROADCAST_FILE));
	char	   *entry = payload != NULL ? strstr(payload, DATABASE_ENTRY) : NULL;
	const char *given = restore->common.dbname;
	unsigned long oid = entry != NULL ? strtoul(entry + strlen(DATABASE_ENTRY), NULL, 10) : 0;
	const char *values[] = {psprintf("%lu", oid), given != NULL ? given : ""};
	PGconn	   *conn = restore_connect(restore, "Use -d to specify the database that contains the extension.");
	char	   *name = conn != NULL ?
		query_value(conn, sql, 2, values, STATEMENT_TIMEOUT_MS) : NULL;
	bool		fits = given == NULL ? name != NULL :
		conn != NULL && (name == NULL || strcmp(name, PQdb(conn)) == 0);

	if (given != NULL && name != NULL && !fits)
		(void) refuse("-d must name database \"%s\", which contains the tables of pg_quorum in this backup",
					  psprintf("Run the same command again with -d %s.", shell_quote_word(name)), name);
	if (given == NULL)
		restore->common.dbname = name;
	PQfinish(conn);
	return fits;
}

static void
append_to_list(PQExpBuffer list, const char *name)
{
	appendPQExpBuffer(list, "%s%s", list->len > 0 ? "," : "", name);
}

/*
 * Return a corrected listen_addresses value, or NULL if this host has all the configured addresses.
 * Addresses that it lacks are replaced by "host" (from --address; may be NULL), or by "*" if none
 * would remain.
 */
char *
restore_get_corrected_listen_addresses(const char *configured, const char *host)
{
	PQExpBuffer kept = createPQExpBuffer();
	bool		missing = false;
	bool		has_host = false;
	char	   *name;

	while ((name = next_name(&configured)) != NULL)
	{
		if (!pgq_is_local_address(name, true))
			missing = true;
		else
			append_to_list(kept, name);
		has_host |= host != NULL && strcmp(name, host) == 0;
	}
	if (!missing)
		return NULL;
	if (host != NULL && !has_host && pgq_is_local_address(host, true))
		append_to_list(kept, host);
	else if (kept->len == 0)
		append_to_list(kept, "*");
	return kept->data;
}
