/*
 * publication.c
 *	  What the old cluster publishes for a copy on another release, and the slots that keep it.
 *
 * Not here: how a row is found that has no key (replica_identity.c).
 */
#include "cutover.h"

#define SLOT_MS			(12 * 3600 * 1000)	/* it waits for every transaction that writes now */

/* ---- databases -------------------------------------------------------------------------- */

/*
 * A session in a template is in the way of CREATE DATABASE, and a subscription has one all the
 * time.  Nobody works there, so it is as it was when it was copied.  A limit of -2 has one whose
 * DROP DATABASE was cut short.
 */
bool
publish_read_databases(Prepare *prepare)
{
	PGresult   *rows = sql_get_rows(prepare->major.leader, "SELECT datname, oid, NOT datallowconn AS closed"
									" FROM pg_catalog.pg_database WHERE NOT datistemplate AND datconnlimit <> -2 ORDER BY oid");

	if (rows == NULL)
		return false;
	prepare->database_count = PQntuples(rows);
	prepare->databases = pg_malloc0((prepare->database_count + 1) * sizeof(Database));
	for (int i = 0; i < prepare->database_count; i++)
		prepare->databases[i] = (Database)
	{
		.name = pg_strdup(result_field(rows, i, "datname")),.oid = pg_strdup(result_field(rows, i, "oid")),
		.closed = is_true(result_field(rows, i, "closed"))
	};
	PQclear(rows);
	return true;
}

/* ---- publication ------------------------------------------------------------------------ */

/* One step after the other, in each database that takes connections. */
static bool
in_each(const Prepare *prepare, bool (*step) (PGconn *conn))
{
	bool		done = true;

	for (int i = 0; done && i < prepare->database_count; i++)
	{
		const Database *database = &prepare->databases[i];
		PGconn	   *conn = database->closed ? NULL : prepare_session(prepare, database->name);

		done = database->closed || (conn != NULL && step(conn));
		PQfinish(conn);
	}
	return done;
}

static bool
publish(PGconn *conn)
{
	return identity_give(conn) && commands_watch(conn) &&
		(sql_get_value(conn, "SELECT 1 FROM pg_catalog.pg_publication WHERE pubname = '"
					   UPGRADE_NAME "'") != NULL ||
		 sql_exec(conn, "CREATE PUBLICATION " UPGRADE_NAME " FOR ALL TABLES"));
}

bool
publish_make(const Prepare *prepare)
{
	return in_each(prepare, publish);
}

/* ---- slots ------------------------------------------------------------------------------ */

/* By number: a name may have any character, and can be changed. */
char *
publish_slot(const Prepare *prepare, const Database *database)
{
	return psprintf("quorum_to_%d_%s", prepare->major.release, database->oid);
}

/* Is there one for each database?  position, if not NULL: and none begins behind it. */
bool
publish_has_slots(const Prepare *prepare, const char *position)
{
	char	   *count = sql_get_value(prepare->major.leader,
									  psprintf("SELECT pg_catalog.count(*) FROM pg_catalog.pg_replication_slots"
											   " WHERE slot_name ~ '^quorum_to_%d_[0-9]+$'"
											   " AND wal_status IS DISTINCT FROM 'lost' AND confirmed_flush_lsn <= '%s'",
											   prepare->major.release, position != NULL ? position :
											   "FFFFFFFF/FFFFFFFF"));
	int			wanted = 0;

	for (int i = 0; i < prepare->database_count; i++)
		wanted += !prepare->databases[i].closed;
	return count != NULL && atoi(count) == wanted;
}

/* reader: its release, as a regular expression. */
static bool
drop_slots(const Prepare *prepare, const char *reader)
{
	/* A walsender notices only after a moment that its subscriber has gone. */
	static const char question[] =
		"SELECT pg_catalog.count(pg_catalog.pg_terminate_backend(active_pid, 10000))"
		" FROM pg_catalog.pg_replication_slots WHERE active AND slot_name ~ '^quorum_to_%s_[0-9]+$'";
	static const char drop[] =
		"SELECT pg_catalog.pg_drop_replication_slot(slot_name) FROM pg_catalog.pg_replication_slots"
		" WHERE slot_name ~ '^quorum_to_%s_[0-9]+$'";
	PGconn	   *leader = prepare->major.leader;

	return sql_exec(leader, psprintf(question, reader)) &&
		sql_exec(leader, psprintf(drop, reader));
}

/*
 * P is where the last slot begins.  Each slot sends whole transactions whose commit record begins
 * at P or behind it.  Recovery ends before the first record from there on, so there has to be one.
 */
bool
publish_make_slots(Prepare *prepare)
{
	int			release = PQserverVersion(prepare->major.leader) / 10000;

	if (!drop_slots(prepare, psprintf("%d", prepare->major.release)))
		return false;
	printf("making a slot for each database: it begins when every transaction that writes now has ended\n");
	for (int i = 0; i < prepare->database_count; i++)
	{
		const Database *database = &prepare->databases[i];
		PGconn	   *conn;

		if (database->closed)
			continue;
		conn = prepare_session(prepare, database->name);
		if (conn == NULL)
			return false;
		prepare->position = query_value(conn, psprintf("SELECT lsn FROM pg_catalog."
													   "pg_create_logical_replication_slot('%s', '%s'%s)",
													   publish_slot(prepare, database),
													   SLOT_PLUGIN(release),
													   release >= 17 ? ", failover => true" : ""),
										0, NULL, SLOT_MS);
		PQfinish(conn);
		if (prepare->position == NULL)
			return false;
	}
	return prepare->position != NULL &&
		sql_get_value(prepare->major.leader, "SELECT pg_catalog.pg_logical_emit_message(true, '"
					  UPGRADE_NAME "', 'behind the copy')") != NULL;
}

/* ---- away with it ----------------------------------------------------------------------- */

/* What physical_copy.c has set where a subscription works, and what roles had as a name. */
static const char role_question[] =
"SELECT pg_catalog.format('ALTER ROLE %I IN DATABASE %I RESET role', r.rolname, d.datname)"
" FROM pg_catalog.pg_db_role_setting s JOIN pg_catalog.pg_database d ON d.oid = s.setdatabase"
" JOIN pg_catalog.pg_roles r ON r.oid = s.setrole WHERE r.rolname = CURRENT_USER"
" AND d.datname = pg_catalog.current_database() AND 'role=none' = ANY (s.setconfig)"
" UNION ALL SELECT pg_catalog.format('ALTER ROLE %I RESET " FORMER_NAME "', r.rolname)"
" FROM pg_catalog.pg_db_role_setting s JOIN pg_catalog.pg_roles r ON r.oid = s.setrole"
" WHERE s.setdatabase = 0 AND EXISTS (SELECT FROM pg_catalog.unnest(s.setconfig) AS one"
"  WHERE pg_catalog.starts_with(one, '" FORMER_NAME "='))";

/* The owner of a database that was made later may have such a schema: nothing there is ours. */
static const char strange_question[] =
"SELECT pg_catalog.count(*) FROM pg_catalog.pg_namespace n JOIN pg_catalog.pg_roles o ON o.oid = n.nspowner"
" WHERE n.nspname = '" UPGRADE_NAME "' AND NOT o.rolsuper";

/* The publication first: without it a table needs no identity. */
static bool
publish_no_more(PGconn *conn)
{
	char	   *strange = sql_get_value(conn, strange_question);

	if (strange == NULL || strcmp(strange, "0") != 0)
		return strange != NULL;
	return change_unsubscribe(conn) &&
		sql_exec(conn, "DROP PUBLICATION IF EXISTS " UPGRADE_NAME) && commands_forget(conn) &&
		identity_take_back(conn) &&
		sql_exec_generated(conn, role_question, 0, NULL, conn);
}

bool
publish_remove(const Prepare *prepare)
{
	/* A change that was cut short has left some in the other direction. */
	if (!drop_slots(prepare, "[0-9]+"))
		return false;
	slots_forget(prepare->survey, prepare->major.release);
	return in_each(prepare, publish_no_more);
}
