/*
 * drop_objects.c
 *	  Drop the replication slots, the extension and the roles of a former member.
 *
 * Nothing of the user's is dropped: there is no CASCADE, and a role that owns an object is kept.
 */
#include "uninstall.h"

#include <unistd.h>

#include "bin/base/config_syntax.h"

#define DROP_EXTENSION_SQL	"DROP EXTENSION IF EXISTS pg_quorum"

/* Return true if the role exists and owns no object.  Sets *failed if the query fails. */
static bool
role_exists_without_objects(PGconn *conn, const char *role, bool *failed)
{
	PGresult   *row = query_checked(conn, "SELECT EXISTS (SELECT FROM pg_shdepend WHERE deptype = 'o'"
									" AND refclassid = 'pg_authid'::regclass AND refobjid = r.oid)"
									" FROM pg_roles r WHERE rolname = $1", 1, &role, STATEMENT_TIMEOUT_MS);
	bool		owns = PQntuples(row) > 0 && is_true(PQgetvalue(row, 0, 0));

	*failed = row == NULL;
	if (owns)
	{
		pg_log_warning("role \"%s\" was not dropped and keeps its privileges, because it owns objects", role);
		pg_log_warning_hint("If you no longer need the role, run REASSIGN OWNED and DROP OWNED for it in "
							"each database, then DROP ROLE.");
	}
	return PQntuples(row) > 0 && !owns;
}

/*
 * Check on the primary that the extension can be dropped, decide whether the replication role must
 * stay, and print these steps.  Logs an error and returns false if an object depends on the
 * extension.
 */
bool
drop_objects_plan(Uninstall *uninstall)
{
	/*
	 * Standbys replay the locks of this trial.  A commit replicates their release at once.  After a
	 * plain ROLLBACK, a standby that we remove next could keep them for good.
	 *
	 * The server's warning that members need the extension does not apply to an uninstall.
	 */
	static const char *const trial[] = {
		"BEGIN", "SET LOCAL client_min_messages = error", "SET LOCAL log_min_messages = error",
		"SAVEPOINT trial", DROP_EXTENSION_SQL, "ROLLBACK TO trial", "COMMIT"
	};
	const char *in_use;

	for (SimpleStringListCell *cell = uninstall->databases.head; cell; cell = cell->next)
	{
		PGconn	   *conn = uninstall_connect_database(uninstall, cell->val);
		bool		can_drop = conn != NULL && sql_exec_list(conn, trial, lengthof(trial));

		PQfinish(conn);
		if (!can_drop)
			return refuse("the extension cannot be dropped in database \"%s\"",
						  "First drop or change the objects that depend on the extension.", cell->val);
		printf("  drop the extension in database \"%s\", including its application locks and the "
			   "table quorum.config\n",
			   cell->val);
	}
	in_use = sql_get_value(uninstall->local, "SELECT EXISTS (SELECT FROM pg_replication_slots"
						   " WHERE starts_with(slot_name, '" STANDBY_SLOT_PREFIX "')) OR EXISTS (SELECT"
						   " FROM pg_stat_replication WHERE usename = '" REPLICATION_ROLE "'"
						   " AND application_name !~ '^(pg_)?quorum_')");
	uninstall->keep_role |= is_true(in_use);
	printf(uninstall->keep_role ? "  keep role " REPLICATION_ROLE ", which the standbys still "
																  "need, with only the right to "
																  "replicate\n" :
		   "  drop role " REPLICATION_ROLE "\n");
	return in_use != NULL;
}

/* Return true if a standby has this slot only as a copy of one on the leader. */
static bool
is_copy_of_leader_slot(const char *name, const char *keep_slots)
{
	char	   *kept;

	while ((kept = next_name(&keep_slots)) != NULL)
	{
		if (strcmp(kept, name) == 0)
			return true;
	}
	return file_exists(psprintf("pg_replslot/%s/pg_quorum.leader", name));
}

/*
 * Drop the slots that pg_quorum has created on this server, and which nothing advances any more.
 * The library must not be loaded.  Logs an error and returns false on failure.
 *
 * From PostgreSQL 17 on, a standby refuses to drop a slot that is marked as synced.  We give its
 * directory the suffix of a dropped slot, which the server removes at startup, and set
 * *needs_restart.
 */
bool
drop_member_slots(const Uninstall *uninstall, bool *needs_restart)
{
	const char *keep_slots = uninstall_current_setting(uninstall, "quorum.keep_slots");
	PGresult   *slots = sql_get_rows(uninstall->local, "SELECT slot_name, slot_name ~ '^quorum_[0-9]+$'"
									 " OR slot_name = 'pg_quorum_catalog_xmin' AS ours,"
									 " to_jsonb(s)->'synced' = 'true' AS synced FROM pg_replication_slots s");

	for (int i = 0; i < PQntuples(slots); i++)
	{
		const char *name = result_field(slots, i, "slot_name");

		if (!uninstall->is_primary && is_true(result_field(slots, i, "synced")))
		{
			char	   *path = psprintf("pg_replslot/%s", name);

			if (rename(path, psprintf("%s.tmp", path)) != 0 && errno != ENOENT)
				return refuse("could not rename directory \"%s\": %m", NULL, path);
			*needs_restart = true;
			continue;
		}
		if (is_true(result_field(slots, i, "ours")) ||
			(!uninstall->is_primary && is_copy_of_leader_slot(name, keep_slots)))
		{
			if (!query_command(uninstall->local, "SELECT pg_drop_replication_slot($1)", 1, &name,
							   STATEMENT_TIMEOUT_MS))
				return false;
			continue;
		}
		(void) unlink(psprintf("pg_replslot/%s/pg_quorum.leader", name));
		(void) unlink(psprintf("pg_replslot/%s/pg_quorum.standby", name));
	}
	return slots != NULL;
}

static bool
execute_in_database(const Uninstall *uninstall, const char *database, const char *sql)
{
	PGconn	   *conn = uninstall_connect_database(uninstall, database);
	bool		done = conn != NULL && sql_exec(conn, sql);

	PQfinish(conn);
	return done;
}

/* Revoke the privileges of a role in all databases.  Its name must need no quoting. */
static bool
revoke_privileges(const Uninstall *uninstall, const char *role)
{
	PGresult   *databases = query_checked(uninstall->local, "SELECT datname FROM pg_database d"
										  " WHERE datname = current_database() OR (datallowconn AND EXISTS (SELECT"
										  " FROM pg_shdepend WHERE dbid = d.oid AND refobjid = $1::regrole))",
										  1, &role, STATEMENT_TIMEOUT_MS);

	for (int i = 0; i < PQntuples(databases); i++)
	{
		if (!execute_in_database(uninstall, PQgetvalue(databases, i, 0), psprintf("DROP OWNED BY %s", role)))
			return false;
	}
	return databases != NULL;
}

/*
 * Drop the extension in all databases of the primary, and the roles.  If plain standbys need the
 * replication role, only revoke its privileges.  Logs an error and returns false on failure.
 */
bool
drop_extension_and_roles(const Uninstall *uninstall)
{
	static const char *const roles[] = {PROXY_ROLE, REPLICATION_ROLE};

	for (SimpleStringListCell *cell = uninstall->databases.head; cell; cell = cell->next)
	{
		if (!execute_in_database(uninstall, cell->val, DROP_EXTENSION_SQL))
			return false;
	}
	for (size_t i = 0; i < lengthof(roles); i++)
	{
		bool		keep = uninstall->keep_role && strcmp(roles[i], REPLICATION_ROLE) == 0;
		bool		failed;

		if (role_exists_without_objects(uninstall->local, roles[i], &failed))
			failed = !revoke_privileges(uninstall, roles[i]) ||
				!sql_exec(uninstall->local, psprintf(keep ? "REVOKE pg_monitor FROM %s" : "DROP ROLE %s", roles[i]));
		if (failed)
			return false;
	}
	return true;
}
