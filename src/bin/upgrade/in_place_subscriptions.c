/*
 * in_place_subscriptions.c
 *	  Move users' subscriptions to the new cluster in an in-place upgrade.
 *
 * Both clusters have the same subscriptions, with the same slots on the publishers.  If the old
 * standbys elected a leader, it would consume changes that the new cluster needs.  We therefore
 * disable the subscriptions in the old cluster, and enable them in the new one, or in the old one
 * again if the upgrade is rolled back.
 *
 * When upgrading from a version before 17, pg_upgrade also loses a subscription's table list and
 * its replication origin's LSN.  We save the tables before the old server stops; pg_upgrade
 * preserves the OIDs of databases and tables.  The LSN is read from
 * pg_logical/replorigin_checkpoint, which the old server writes at shutdown.
 */
#include "upgrade.h"

#include <unistd.h>

#include "shared/directory_scan.h"

#define SAVED_SUBSCRIPTIONS_FILE	"pg_quorum.subscriptions"
#define REPLORIGIN_CHECKPOINT_FILE	"pg_logical/replorigin_checkpoint"
#define REPLORIGIN_MAGIC			0x1257DADE

/*
 * An entry of replorigin_checkpoint; must match ReplicationStateOnDisk in PostgreSQL's origin.c.
 * The file consists of a magic number, these entries, and a CRC.
 */
typedef struct OriginStateOnDisk
{
	uint16		origin;
	uint64		lsn;
} OriginStateOnDisk;

/* A line of the saved file. */
typedef struct SavedSubscription
{
	unsigned int database;
	int			origin;			/* 0 if pg_upgrade preserves the LSN */
	char		enabled;		/* 't' or 'f' */
	char	   *hex_name;
	char	   *tables;			/* array of the OIDs that pg_upgrade does not preserve */
} SavedSubscription;

#define FROM_USER_SUBSCRIPTIONS \
" FROM pg_subscription s WHERE s.subdbid =" \
" (SELECT oid FROM pg_database WHERE datname = current_database())"

/*
 * Query for one line of text per subscription: database OID, origin ID, enabled flag, hex-encoded
 * name, and table OIDs.  "unready" names a table whose initial copy is unfinished.
 */
static const char subscription_state_sql[] =
"SELECT concat_ws(' ', s.subdbid, o.roident, s.subenabled, encode(s.subname::text::bytea, 'hex'),"
"  coalesce((SELECT array_agg(srrelid) FROM pg_subscription_rel WHERE srsubid = s.oid), '{}')) AS line,"
" (SELECT srrelid::regclass FROM pg_subscription_rel WHERE srsubid = s.oid AND srsubstate <> 'r' LIMIT 1) AS unready"
" FROM pg_replication_origin o, LATERAL (SELECT *" FROM_USER_SUBSCRIPTIONS ") AS s WHERE o.roname = 'pg_' || s.oid";

/* Replaces subscription_state_sql from PostgreSQL 17 on, where only the enabled flag is needed. */
static const char enabled_state_sql[] =
"SELECT concat_ws(' ', s.subdbid, 0, s.subenabled, encode(s.subname::text::bytea, 'hex'), '{}') AS line,"
" NULL AS unready" FROM_USER_SUBSCRIPTIONS;

static bool
append_subscription_states(PGconn *conn, PQExpBuffer text)
{
	PGresult   *rows = sql_get_rows(conn, PQserverVersion(conn) >= 170000 ? enabled_state_sql :
									subscription_state_sql);
	const char *unready = NULL;

	for (int i = 0; rows != NULL && i < PQntuples(rows); i++)
	{
		appendPQExpBuffer(text, "%s\n", result_field(rows, i, "line"));
		if (result_field(rows, i, "unready") != NULL)
			unready = pg_strdup(result_field(rows, i, "unready"));
	}
	PQclear(rows);
	return rows != NULL &&
		(unready == NULL || refuse("database \"%s\": a subscription is still copying table %s",
								   "Run the command again when the table has been copied.", PQdb(conn), unready));
}

/*
 * Save the state of users' subscriptions to a file in "directory", while the old server is still
 * running.  Returns false on error, or if a subscription is still copying a table in a version
 * before 17.
 */
bool
user_subscriptions_save(const UpgradeState *upgrade, const char *directory)
{
	PQExpBuffer text = createPQExpBuffer();
	PGresult   *databases = sql_get_rows(upgrade->env.leader, "SELECT datname FROM pg_database"
										 " WHERE datconnlimit <> -2 AND oid IN (SELECT subdbid FROM pg_subscription)");
	bool		saved = databases != NULL;

	for (int i = 0; saved && i < PQntuples(databases); i++)
	{
		PGconn	   *conn = old_cluster_connect(&upgrade->env, PQgetvalue(databases, i, 0));

		saved = conn != NULL && append_subscription_states(conn, text);
		PQfinish(conn);
	}
	PQclear(databases);
	if (saved && text->len > 0)
		file_write_durably_or_exit(path_join(directory, SAVED_SUBSCRIPTIONS_FILE), text->data);
	return saved;
}

/*
 * Return the remote LSN of a replication origin from the data directory "old", or 0 if none is
 * recorded.  The file's trailing CRC is shorter than an entry, so the loop ends there.
 */
static uint64
read_origin_lsn(const char *old, int origin)
{
	FILE	   *file = fopen(path_join(old, REPLORIGIN_CHECKPOINT_FILE), "rb");
	uint32		magic = 0;
	OriginStateOnDisk position;
	uint64		found = 0;

	if (file == NULL && errno != ENOENT)
		pgq_file_fail("open", REPLORIGIN_CHECKPOINT_FILE);
	if (file == NULL)
		return 0;
	if (fread(&magic, sizeof(magic), 1, file) == 1 && magic == REPLORIGIN_MAGIC)
	{
		while (fread(&position, sizeof(position), 1, file) == 1)
		{
			if (position.origin == origin)
				found = position.lsn;
		}
	}
	if (ferror(file))
		pgq_file_fail("read", REPLORIGIN_CHECKPOINT_FILE);
	fclose(file);
	return found;
}

/* Parse a line of the saved file.  Returns false if it is incomplete. */
static bool
parse_saved_subscription(const char *line, SavedSubscription *saved)
{
	saved->hex_name = pg_malloc(strlen(line) + 1);
	saved->tables = pg_malloc(strlen(line) + 1);
	return sscanf(line, "%u %d %c %s %s", &saved->database, &saved->origin, &saved->enabled,
				  saved->hex_name, saved->tables) == 5;
}

/* ---- disabling and enabling subscriptions in the old cluster ---- */

#define HAS_SAVED_NAME	" AND encode(s.subname::text::bytea, 'hex') = $1"

/* Run ALTER SUBSCRIPTION with the given action.  A subscription that was dropped is skipped. */
static bool
alter_old_subscription(PGconn *leader, const char *conninfo, const SavedSubscription *saved,
					   const char *action)
{
	const char *values[] = {saved->hex_name, action};
	char	   *database;
	PGconn	   *conn;
	bool		done;

	if (!sql_get_optional_value(leader, psprintf("SELECT datname FROM pg_database WHERE oid = %u", saved->database),
								&database))
		return false;
	if (database == NULL)
		return true;
	conn = connect_superuser_by_conninfo(conninfo, database, PQserverVersion(leader) / 10000);
	done = conn != NULL &&
		sql_exec_statements_from_query(conn, "SELECT format('ALTER SUBSCRIPTION %I %s', s.subname, $2::text)"
									   FROM_USER_SUBSCRIPTIONS HAS_SAVED_NAME, 2, values, conn);
	PQfinish(conn);
	return done;
}

/*
 * Disable, or enable again, the old cluster's subscriptions that were enabled when
 * user_subscriptions_save() wrote its file to "directory".  "leader" is a superuser session on the
 * server that conninfo names.  Returns false on failure; the call can be repeated.
 */
bool
user_subscriptions_set_enabled(PGconn *leader, const char *conninfo, const char *directory,
							   bool enabled)
{
	char	   *rest = file_read_text_if_exists(path_join(directory, SAVED_SUBSCRIPTIONS_FILE));
	SavedSubscription saved;

	for (char *line; rest != NULL && (line = strsep(&rest, "\n")) != NULL;)
	{
		if (parse_saved_subscription(line, &saved) && saved.enabled == 't' &&
			!alter_old_subscription(leader, conninfo, &saved, enabled ? "ENABLE" : "DISABLE"))
			return false;
	}
	return true;
}

/* ---- restoring subscriptions in the new server ---- */

#define FROM_NAMED_SUBSCRIPTION	FROM_USER_SUBSCRIPTIONS " AND NOT s.subenabled" HAS_SAVED_NAME

/* Adds the saved tables to the subscription in state "ready", so that they are not copied again. */
static const char restore_tables_sql[] =
"INSERT INTO pg_subscription_rel (srsubid, srrelid, srsubstate)"
" SELECT s.oid, c.oid, 'r' FROM pg_class c, LATERAL (SELECT *" FROM_NAMED_SUBSCRIPTION ") AS s WHERE c.oid = ANY ($2::oid[])"
"  AND NOT EXISTS (SELECT FROM pg_subscription_rel r WHERE r.srsubid = s.oid AND r.srrelid = c.oid)";

static const char restore_origin_sql[] =
"SELECT pg_replication_origin_advance('pg_' || s.oid, $2::pg_lsn)" FROM_NAMED_SUBSCRIPTION " AND $2::pg_lsn > '0/0'";

static const char enable_command_sql[] = "SELECT format('ALTER SUBSCRIPTION %I ENABLE', s.subname)" FROM_NAMED_SUBSCRIPTION;

/* Restore the tables, origin LSN and enabled state of one subscription from its saved line. */
static bool
restore_subscription(const UpgradeState *upgrade, const char *line)
{
	SavedSubscription saved;
	const char *given[2];
	char	   *name;
	uint64		lsn;
	PGconn	   *conn = new_cluster_connect(upgrade, upgrade->database);
	bool		done;

	if (conn == NULL || !parse_saved_subscription(line, &saved))
		return false;
	given[0] = saved.hex_name;
	given[1] = saved.tables;
	name = sql_get_value(conn, psprintf("SELECT datname FROM pg_catalog.pg_database WHERE oid = %u", saved.database));
	PQfinish(conn);
	conn = name != NULL ? new_cluster_connect(upgrade, name) : NULL;
	lsn = saved.origin != 0 ? read_origin_lsn(upgrade->env.old_server.directory, saved.origin) : 0;
	done = conn != NULL && sql_exec(conn, "BEGIN") &&
		query_command(conn, restore_tables_sql, 2, given, STATEMENT_TIMEOUT_MS);
	given[1] = psprintf("%X/%X", (uint32) (lsn >> 32), (uint32) lsn);
	done = done && query_command(conn, restore_origin_sql, 2, given, STATEMENT_TIMEOUT_MS) &&
		(saved.enabled != 't' ||
		 sql_exec_statements_from_query(conn, enable_command_sql, 1, given, conn)) &&
		sql_exec(conn, "COMMIT");
	PQfinish(conn);
	return done;
}

/*
 * Restore the subscriptions saved by user_subscriptions_save(), and remove the file.  The new
 * server must accept writes.  Returns false on failure; the call can be repeated.
 */
bool
user_subscriptions_restore(const UpgradeState *upgrade)
{
	char	   *path = path_join(upgrade->new_server.directory, SAVED_SUBSCRIPTIONS_FILE);
	char	   *rest = file_read_text_if_exists(path);

	for (char *line; rest != NULL && (line = strsep(&rest, "\n")) != NULL;)
	{
		if (line[0] != '\0' && !restore_subscription(upgrade, line))
		{
			pg_log_error_hint("One of the server's subscriptions has not resumed after the "
							  "upgrade. Run the command again to continue.");
			return false;
		}
	}
	(void) unlink(path);
	return true;
}
