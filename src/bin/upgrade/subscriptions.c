/*
 * subscriptions.c
 *	  Users' own subscriptions go on after an upgrade in place from PostgreSQL 15 or 16.
 *
 * Before 17 pg_upgrade leaves out which tables a subscription has, how far it has come, and that it
 * was enabled.  The first and the last are noted before the stop.  The position is in a file that
 * the old server writes at its end (ReplicationStateOnDisk in PostgreSQL).  pg_upgrade keeps the
 * numbers of databases and tables.
 */
#include "prepare.h"

#include <unistd.h>

#define NOTES			"pg_quorum.subscriptions"
#define POSITIONS		"pg_logical/replorigin_checkpoint"
#define MAGIC			0x1257DADE

/* As that file has them, behind the magic number and before a checksum. */
typedef struct Position
{
	uint16		origin;
	uint64		lsn;
} Position;

#define OF_THIS_DATABASE \
" FROM pg_subscription s WHERE s.subname <> '" UPGRADE_NAME "' AND s.subdbid =" \
" (SELECT oid FROM pg_database WHERE datname = current_database())"

/* A line for each. */
static const char question[] =
"SELECT concat_ws(' ', s.subdbid, o.roident, s.subenabled, encode(s.subname::text::bytea, 'hex'),"
"  coalesce((SELECT array_agg(srrelid) FROM pg_subscription_rel WHERE srsubid = s.oid), '{}')) AS line,"
" (SELECT srrelid::regclass FROM pg_subscription_rel WHERE srsubid = s.oid AND srsubstate <> 'r' LIMIT 1) AS unready"
" FROM pg_replication_origin o, LATERAL (SELECT *" OF_THIS_DATABASE ") AS s WHERE o.roname = 'pg_' || s.oid";

static bool
note_database(PGconn *conn, PQExpBuffer text)
{
	PGresult   *rows = sql_get_rows(conn, question);
	const char *unready = NULL;

	for (int i = 0; rows != NULL && i < PQntuples(rows); i++)
	{
		appendPQExpBuffer(text, "%s\n", result_field(rows, i, "line"));
		if (result_field(rows, i, "unready") != NULL)
			unready = pg_strdup(result_field(rows, i, "unready"));
	}
	PQclear(rows);
	return rows != NULL &&
		(unready == NULL || refuse("database \"%s\": a subscription still copies table %s",
								   "Run this again when the table is there.", PQdb(conn), unready));
}

bool
subscriptions_note(const Prepare *prepare, const char *directory)
{
	PQExpBuffer text = createPQExpBuffer();
	bool		noted = true;

	if (PQserverVersion(prepare->major.leader) >= 170000)
		return true;
	for (int i = 0; noted && i < prepare->database_count; i++)
	{
		PGconn	   *conn = prepare->databases[i].closed ? NULL :
			prepare_session(prepare, prepare->databases[i].name);

		noted = prepare->databases[i].closed || (conn != NULL && note_database(conn, text));
		PQfinish(conn);
	}
	if (noted && text->len > 0)
		file_write(prepare_path(directory, NOTES), text->data);
	destroyPQExpBuffer(text);
	return noted;
}

/* Its end is a checksum, shorter than an entry.  0 = nothing has come from there yet. */
static uint64
position_of(const char *old, int origin)
{
	FILE	   *file = fopen(prepare_path(old, POSITIONS), "rb");
	uint32		magic = 0;
	Position	position;
	uint64		found = 0;

	if (file == NULL)
		return 0;
	if (fread(&magic, sizeof(magic), 1, file) == 1 && magic == MAGIC)
	{
		while (fread(&position, sizeof(position), 1, file) == 1)
		{
			if (position.origin == origin)
				found = position.lsn;
		}
	}
	fclose(file);
	return found;
}

/* ---- in the new server -------------------------------------------------------------------- */

#define THIS_ONE \
OF_THIS_DATABASE " AND NOT s.subenabled AND encode(s.subname::text::bytea, 'hex') = $1"

/* Its tables are complete, so no row is copied again. */
static const char give_tables[] =
"INSERT INTO pg_subscription_rel (srsubid, srrelid, srsubstate)"
" SELECT s.oid, c.oid, 'r' FROM pg_class c, LATERAL (SELECT *" THIS_ONE ") AS s WHERE c.oid = ANY ($2::oid[])"
"  AND NOT EXISTS (SELECT FROM pg_subscription_rel r WHERE r.srsubid = s.oid AND r.srrelid = c.oid)";

static const char give_position[] =
"SELECT pg_replication_origin_advance('pg_' || s.oid, $2::pg_lsn)" THIS_ONE " AND $2::pg_lsn > '0/0'";

static const char enable[] = "SELECT format('ALTER SUBSCRIPTION %I ENABLE', s.subname)" THIS_ONE;

static bool
resume(const Prepare *prepare, const char *line)
{
	unsigned int database;
	int			origin;
	char		enabled;
	char	   *values[2] = {pg_malloc(strlen(line) + 1), pg_malloc(strlen(line) + 1)};
	const char *given[2] = {values[0], values[1]};
	char	   *name;
	uint64		lsn;
	PGconn	   *conn = follow_session(prepare, prepare->database);
	bool		done;

	if (conn == NULL || sscanf(line, "%u %d %c %s %s", &database, &origin, &enabled, values[0], values[1]) != 5)
		return false;
	name = sql_get_value(conn, psprintf("SELECT datname FROM pg_catalog.pg_database WHERE oid = %u", database));
	PQfinish(conn);
	conn = name != NULL ? follow_session(prepare, name) : NULL;
	lsn = position_of(prepare->major.server.directory, origin);
	done = conn != NULL && sql_exec(conn, "BEGIN") &&
		query_command(conn, give_tables, 2, given, STATEMENT_TIMEOUT_MS);
	given[1] = psprintf("%X/%X", (uint32) (lsn >> 32), (uint32) lsn);
	done = done && query_command(conn, give_position, 2, given, STATEMENT_TIMEOUT_MS) &&
		(enabled != 't' || sql_exec_generated(conn, enable, 1, given, conn)) && sql_exec(conn, "COMMIT");
	PQfinish(conn);
	return done;
}

bool
subscriptions_resume(const Prepare *prepare)
{
	char	   *path = prepare_path(prepare->server.directory, NOTES);
	char	   *rest = file_read_if_possible(path);

	for (char *line; rest != NULL && (line = strsep(&rest, "\n")) != NULL;)
	{
		if (line[0] != '\0' && !resume(prepare, line))
		{
			pg_log_error_hint("A subscription does not continue yet. Run the command again to go on.");
			return false;
		}
	}
	(void) unlink(path);
	return true;
}
