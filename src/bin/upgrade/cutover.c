/*
 * cutover.c
 *	  Clients go from one of two clusters to the other: to a new release, and back.
 *
 * Whoever runs this may be killed anywhere: the next run finds what there is, and goes on.  Which
 * of the two accepts writes is their own business (src/core/quorum_cutover.c).
 *
 * In each database a subscription brings the changes from the cluster that accepts writes.  One in
 * the other direction is made ahead, and begins where the change has ended: what came from the
 * other side is not sent back.
 */
#include "cutover.h"
#include "schema_diff.h"

#define CATCHUP_TIMEOUT_MS		60000	/* the other one has the last change by then, or clients had better
								 * write where they did */
#define POLL_INTERVAL_US			5000
#define SCHEMA_COMPARE_ATTEMPTS	10

/* One change of direction. */
typedef struct Cutover
{
	const ClusterPair *pair;
	Cluster	   *from;			/* accepts writes until now */
	Cluster	   *to;
	int64		turn;
} Cutover;

/* The slot on `source` that the other cluster reads, in the database of this session. */
static char *
upgrade_slot_name(PGconn *source, int subscriber_version)
{
	return psprintf("quorum_to_%d_%s", subscriber_version,
					sql_get_value(source, "SELECT oid FROM pg_catalog.pg_database"
								  " WHERE datname = pg_catalog.current_database()"));
}

typedef bool (*DatabaseStep) (const Cutover *change, PGconn *from, PGconn *to);

typedef struct DatabaseJob
{
	const Cutover *change;
	DatabaseStep		step;
} DatabaseJob;

static bool
run_step_in_databases(int first, int step, const void *arg)
{
	const DatabaseJob  *job = arg;
	const UpgradeState *upgrade = job->change->pair->upgrade;

	for (int i = first; i < upgrade->database_count; i += step)
	{
		const char *name = upgrade->databases[i].name;
		PGconn	   *from;
		PGconn	   *to;
		bool		done;

		if (upgrade->databases[i].disallows_connections)
			continue;
		from = cluster_connect_database(job->change->from, name);
		to = from != NULL ? cluster_connect_database(job->change->to, name) : NULL;
		done = to != NULL && !interrupted() && job->step(job->change, from, to);
		PQfinish(from);
		PQfinish(to);
		if (!done)
			return false;
	}
	return true;
}

/* For every database that has changes; false as soon as one fails. */
static bool
for_each_database(const Cutover *cutover, DatabaseStep step)
{
	return run_step_in_databases(0, 1, &(DatabaseJob) {cutover, step});
}

/* The same while clients wait. */
static bool
for_each_database_parallel(const Cutover *cutover, DatabaseStep step)
{
	return run_job_in_parallel(cutover->pair->upgrade->database_count, run_step_in_databases, &(DatabaseJob) {cutover, step});
}

/*
 * A run that was killed may have enabled it, in a commit that still waits for its quorum: then this
 * waits, too.  Else changes would go round between both clusters.
 */
static bool
subscription_is_enabled(PGconn *conn)
{
	return is_true(sql_get_value(conn, "SELECT s.subenabled " FROM_CURRENT_DB_SUBSCRIPTION " FOR SHARE OF s"));
}

bool
drop_upgrade_subscription(PGconn *conn)
{
	return sql_get_value(conn, "SELECT 1 " FROM_CURRENT_DB_SUBSCRIPTION) == NULL ||
		(sql_exec(conn, "ALTER SUBSCRIPTION " UPGRADE_NAME " DISABLE") &&
		 sql_exec(conn, "ALTER SUBSCRIPTION " UPGRADE_NAME " SET (slot_name = NONE)") &&
		 sql_exec(conn, "DROP SUBSCRIPTION " UPGRADE_NAME));
}

/* ---- ahead of the change ------------------------------------------------------------------ */

static bool
has_usable_slot(PGconn *source, const char *slot)
{
	return sql_get_value(source, psprintf("SELECT 1 FROM pg_catalog.pg_replication_slots"
										  " WHERE slot_name = '%s' AND wal_status IS DISTINCT FROM 'lost'", slot)) != NULL;
}

/* The subscription that will bring what clients write in `to`; it does nothing yet. */
static bool
create_reverse_subscription(const Cutover *cutover, PGconn *from, PGconn *to)
{
	char	   *slot = upgrade_slot_name(to, cutover->from->version);
	char	   *conninfo = cluster_subscription_conninfo(cutover->pair, cutover->to, PQdb(to));
	const char *failover17 = cutover->to->version >= 17 ? ", failover => true" : "";

	if (!has_usable_slot(to, slot) &&
		sql_get_value(to, psprintf("SELECT lsn FROM pg_catalog.pg_create_logical_replication_slot("
								   "'%s', '%s'%s)", slot, SLOT_PLUGIN(cutover->to->version), failover17)) == NULL)
		return false;
	return subscriber_protect_extension_tables(from) &&
		sql_exec(from, psprintf("CREATE SUBSCRIPTION " UPGRADE_NAME " CONNECTION %s PUBLICATION "
								   UPGRADE_NAME " WITH (create_slot = false, slot_name = '%s',"
								   " copy_data = false, enabled = false%s)",
								   PQescapeLiteral(from, conninfo, strlen(conninfo)), slot,
								   cutover->from->version >= 17 ? ", failover = true" : "")) &&
		subscriber_set_apply_options(from, true);
}

/* A transaction that is prepared is in no other cluster, and nobody could end it there. */
static bool
check_no_prepared_xacts(const Cluster *from)
{
	char	   *gid = sql_get_value(from->leader, "SELECT gid FROM pg_catalog.pg_prepared_xacts"
									" ORDER BY prepared LIMIT 1");

	if (gid == NULL)
		return true;
	pg_log_error("transaction \"%s\" is prepared", gid);
	pg_log_error_hint("End it with COMMIT PREPARED or ROLLBACK PREPARED first.");
	return false;
}

/*
 * A subscription of users' would go on in the cluster that clients leave, and what it brings there
 * would reach nobody.  Its worker may be at any transaction, so users lead it over themselves.
 */
static bool
check_no_user_subscriptions(const Cluster *from)
{
	char	   *name = sql_get_value(from->leader, "SELECT pg_catalog.format('\"%s\" in database \"%s\"', subname, datname)"
									 " FROM pg_catalog.pg_subscription JOIN pg_catalog.pg_database d ON d.oid = subdbid"
									 " WHERE subenabled AND subname <> '" UPGRADE_NAME "' ORDER BY 1 LIMIT 1");

	if (name == NULL)
		return true;
	pg_log_error("PostgreSQL %d has the subscription %s", from->version, name);
	pg_log_error_detail("It would go on there, and clients of the other release would not see what it brings.");
	pg_log_error_hint("Disable it, and lead it over: docs/upgrade.md, \"Your own subscriptions\".");
	return false;
}

/* The slot on `source` that nobody reads any more: it would keep all WAL there. */
static bool
drop_inactive_slot(PGconn *source, int subscriber_version)
{
	return sql_exec(source, psprintf("SELECT pg_catalog.pg_drop_replication_slot(slot_name)"
										" FROM pg_catalog.pg_replication_slots WHERE slot_name = '%s'"
										" AND NOT active", upgrade_slot_name(source, subscriber_version)));
}

/*
 * As long as clients write in `from` its changes go to `to`, and none comes back.  A way back that
 * an earlier run has made knows no table that is new since.
 */
static bool
reset_to_forward_replication(const Cutover *cutover, PGconn *from, PGconn *to)
{
	return triggers_transfer_enabled(to, from) && drop_upgrade_subscription(from) &&
		drop_inactive_slot(to, cutover->from->version) && subscriber_pin_worker_role(to) && subscriber_set_apply_options(to, false) &&
		sql_exec(to, "ALTER SUBSCRIPTION " UPGRADE_NAME " ENABLE");
}

static bool
reset_replication_and_empty_unsynced(const Cutover *cutover, PGconn *from, PGconn *to)
{
	return reset_to_forward_replication(cutover, from, to) && table_sync_empty_unsynced(from, to);
}

/* A commit that changes nothing; NULL = it was not possible. */
static char *
emit_end_marker(PGconn *conn)
{
	return sql_get_value(conn, "SELECT pg_catalog.pg_logical_emit_message(true, '" UPGRADE_NAME "', 'end')");
}

/* All that clients were told is before the mark, which the other one has to reach. */
static bool
wait_for_catchup(const Cutover *cutover, PGconn *from, PGconn *to)
{
	int64		deadline = monotonic_ms() + CATCHUP_TIMEOUT_MS;
	char	   *slot = upgrade_slot_name(from, cutover->to->version);
	char	   *end = emit_end_marker(from);

	while (end != NULL && monotonic_ms() < deadline && !interrupted())
	{
		char	   *caught_up = sql_get_value(from, psprintf("SELECT confirmed_flush_lsn >= '%s'"
														 " FROM pg_catalog.pg_replication_slots"
														 " WHERE slot_name = '%s'", end, slot));

		if (caught_up == NULL)
		{
			pg_log_error("database \"%s\": PostgreSQL %d has lost its slot on the leader", PQdb(from),
						 cutover->to->version);
			return false;
		}
		if (is_true(caught_up))
			return true;
		pg_usleep(POLL_INTERVAL_US);
	}
	if (interrupted())
		return false;
	pg_log_error("database \"%s\": PostgreSQL %d does not have the last change after %d s", PQdb(from),
				 cutover->to->version, CATCHUP_TIMEOUT_MS / 1000);
	report_last_apply_error(to);
	return false;
}

/* How many commands have changed the schema there, as far as they travel. */
static char *
count_captured_ddl_commands(PGconn *from)
{
	return sql_get_value(from, "SELECT 1 FROM pg_catalog.pg_event_trigger WHERE evtname = 'quorum_note_drop'") == NULL ?
		pg_strdup("") : sql_get_value(from, "SELECT pg_catalog.count(*) FROM " UPGRADE_NAME ".commands");
}

/*
 * Clients may change the schema while it is compared: one cluster is read after the other.  So a
 * difference counts when it was there each time, and the last time without such a command.
 */
static bool
check_schemas_match(const Cutover *cutover, PGconn *from, PGconn *to)
{
	SchemaObjects		found = {0};

	for (int i = 0; i < SCHEMA_COMPARE_ATTEMPTS; i++)
	{
		char	   *before = count_captured_ddl_commands(from);
		char	   *after;

		if (before == NULL || !wait_for_catchup(cutover, from, to) ||
			!schema_diff_compute(cutover->pair, PQdb(from), &found))
			return false;
		if (found.count == 0)
			return true;
		after = count_captured_ddl_commands(from);
		if (after == NULL)
			return false;
		if (strcmp(before, after) == 0)
			break;
	}
	schema_diff_report(PQdb(from), &found);
	return false;
}

/* Tables that are new since the check (database_check.c). */
static bool
check_no_generated_keys(const Cutover *cutover, PGconn *from)
{
	char	   *column = sql_get_value(from, GENERATED_KEY_COLUMNS_SQL " LIMIT 1");

	if (column == NULL && Max(cutover->from->version, cutover->to->version) >= GENERATED_IDENTITY_CHECK_VERSION)
		column = sql_get_value(from, GENERATED_KEYLESS_COLUMNS_SQL " LIMIT 1");
	if (column == NULL)
		return true;
	pg_log_error("database \"%s\": UPDATE and DELETE of a table could not be replicated", PQdb(from));
	pg_log_error_detail("Its rows are known by column %s, which is generated.", column);
	pg_log_error_hint("Give the table a primary key of other columns.");
	return false;
}

/* What `to` would lack although it has every change. */
static bool
verify_and_sync_database(const Cutover *cutover, PGconn *from, PGconn *to)
{
	return check_no_generated_keys(cutover, from) && check_schemas_match(cutover, from, to) &&
		sync_clustered_indexes(from, to) && sync_trigger_states(from, to) && table_sync_start(from, to) &&
		table_sync_wait(to, CATCHUP_TIMEOUT_MS) && sync_large_objects(from, to);
}

/* ---- the change --------------------------------------------------------------------------- */

/*
 * Broken off, --lost has ended what brings the rows of the source, and that has returned.  Both at
 * once: a note that stayed would begin it again when everything is there.
 */
static bool
reenable_subscription_after_lost(PGconn *follower, PGconn *source)
{
	return sql_get_value(follower, "SELECT 1 " FROM_CURRENT_DB_SUBSCRIPTION
						 " AND pg_catalog.obj_description(s.oid, 'pg_subscription') = '" DISABLED_BY_LOST_COMMENT "'") == NULL ||
		(triggers_transfer_enabled(follower, source) && sql_exec(follower, "BEGIN") &&
		 sql_exec(follower, "ALTER SUBSCRIPTION " UPGRADE_NAME " ENABLE") &&
		 sql_exec(follower, "COMMENT ON SUBSCRIPTION " UPGRADE_NAME " IS NULL") &&
		 sql_exec(follower, "COMMIT"));
}

/* Disabled by an earlier run means that this one had found everything there. */
static bool
catch_up_and_disable_subscription(const Cutover *cutover, PGconn *from, PGconn *to)
{
	if (!reenable_subscription_after_lost(to, from))
		return false;
	return !subscription_is_enabled(to) ||
		(wait_for_catchup(cutover, from, to) && table_sync_check_all_subscribed(from, to) &&
		 sql_exec(to, "ALTER SUBSCRIPTION " UPGRADE_NAME " DISABLE"));
}

/*
 * What clients write from now on comes back.  The position is durable there before they can write:
 * nothing that came from `from` is behind it, and nothing of theirs before it.
 */
static bool
start_reverse_replication(const Cutover *cutover, PGconn *from, PGconn *to)
{
	const char *position = NULL;

	/* A run that was killed may have made it when another one had dropped its slot. */
	if (!has_usable_slot(to, upgrade_slot_name(to, cutover->from->version)) && !drop_upgrade_subscription(from))
		return false;
	/* A run that was going back has dropped it. */
	if (sql_get_value(from, "SELECT 1 " FROM_CURRENT_DB_SUBSCRIPTION) == NULL &&
		!create_reverse_subscription(cutover, from, to))
		return false;
	if (!reenable_subscription_after_lost(from, to))
		return false;
	if (subscription_is_enabled(from))
		return true;
	if (!sync_sequences(from, to, !cutover->from->is_standby_cluster) || !sync_large_objects(from, to) ||
		!triggers_transfer_enabled(from, to))
		return false;
	/* The worker of the subscription may still have to end. */
	for (int i = 0; position == NULL && i < 1000 && !interrupted(); i++)
	{
		if (i > 0)
			pg_usleep(POLL_INTERVAL_US);
		position = sql_get_value(to, "SELECT pg_catalog.pg_current_wal_insert_lsn()"
								 " WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_stat_subscription"
								 " WHERE subname = '" UPGRADE_NAME "' AND pid IS NOT NULL)");
	}
	/* A commit behind it is held by a quorum, and so is the position: each later leader has it. */
	return position != NULL && emit_end_marker(to) != NULL && sql_exec(from, "BEGIN") &&
		sql_get_value(from, psprintf("SELECT pg_catalog.pg_replication_origin_advance('pg_' || s.oid, '%s') "
									 FROM_CURRENT_DB_SUBSCRIPTION, position)) != NULL &&
		sql_exec(from, "ALTER SUBSCRIPTION " UPGRADE_NAME " ENABLE") &&
		sql_exec(from, "COMMIT");
}

static bool
call_cutover_function(const Cluster *cluster, const char *function, int64 turn)
{
	return sql_exec(cluster->leader, psprintf("SELECT quorum.%s(" INT64_FORMAT ")", function, turn));
}

/* ---- afterwards --------------------------------------------------------------------------- */

/* What brought the changes until now.  The cluster that gave writes up keeps no WAL for it. */
static bool
drop_forward_replication(const Cutover *cutover, PGconn *from, PGconn *to)
{
	return drop_upgrade_subscription(to) && ddl_replication_truncate_queue(to) &&
		drop_inactive_slot(from, cutover->to->version);
}

/* To refresh them here would keep their readers waiting. */
static bool
report_stale_matviews(const Cutover *cutover, PGconn *from, PGconn *to)
{
	/* One that was filled since the copy was made has no rows in `to`, and cannot even be read. */
	char	   *names = sql_get_value(from, "SELECT pg_catalog.string_agg(oid::pg_catalog.regclass::text, ', ')"
									  " FROM pg_catalog.pg_class WHERE relkind = 'm' AND relispopulated");

	(void) cutover;
	if (names != NULL)
		printf("%s: these materialized views are older, refresh them: %s\n", PQdb(to), names);
	return true;
}

static bool
reenable_reverse_subscription(const Cutover *cutover, PGconn *from, PGconn *to)
{
	(void) cutover;
	return reenable_subscription_after_lost(from, to);
}

/* It accepts writes already: what is left of that change. */
static bool
clean_up_after_cutover(const Cutover *cutover)
{
	/* New sessions have waited there until now.  It may have declined a later turn meanwhile. */
	return call_cutover_function(cutover->from, "decline_turn", Max(cutover->from->turn, cutover->to->turn)) &&
		for_each_database(cutover, drop_forward_replication) && for_each_database(cutover, reenable_reverse_subscription);
}

/*
 * The other one has to decline first: so it never opens, whoever may have asked it to.  If clients
 * wrote in neither when this run began, an earlier one has ended between two steps: they may have
 * written in the other one last, and this one may lack that.
 */
static void
abort_cutover(const Cutover *cutover)
{
	forget_interrupt();
	if (!cutover->from->is_standby_cluster && for_each_database(cutover, reset_to_forward_replication) &&
		call_cutover_function(cutover->to, "decline_turn", cutover->turn + 1) &&
		cluster_revert_demotion(cutover->from->leader, cutover->turn))
		pg_log_info("PostgreSQL %d accepts writes again", cutover->from->version);
	else
		pg_log_error_hint("No cluster accepts writes now. Run the command again as soon as both have a leader, "
						  "with --back or without it.");
}

/* As long as clients write in `from`: then nothing but the last rows is left for later. */
static bool
prepare_reverse_replication(const Cutover *cutover)
{
	return for_each_database(cutover, create_reverse_subscription) && for_each_database(cutover, wait_for_catchup) &&
		sync_global_objects(cutover->from, cutover->to, true);
}

static bool
perform_cutover(Cutover *cutover)
{
	int64		started_ms;

	if (!cutover->from->is_standby_cluster && (!check_no_prepared_xacts(cutover->from) ||
								   !check_no_user_subscriptions(cutover->from) ||
								   !sync_global_objects(cutover->from, cutover->to, false) ||
								   !for_each_database(cutover, reset_replication_and_empty_unsynced) || !for_each_database(cutover, wait_for_catchup) ||
								   !for_each_database(cutover, verify_and_sync_database)))
		return false;
	if ((!cutover->from->is_standby_cluster && !prepare_reverse_replication(cutover)) ||
		!sql_exec(cutover->to->leader, "SELECT quorum.expect_clients()"))
	{
		/* Slots of a way back that nobody reads would keep all WAL of the other cluster. */
		forget_interrupt();
		if (!cutover->from->is_standby_cluster)
			(void) for_each_database(cutover, reset_to_forward_replication);
		return false;
	}
	cutover->turn = Max(cutover->from->turn, cutover->to->turn) + 1;
	started_ms = monotonic_ms();
	/* prepared since the first look: now none can be any more */
	if (!call_cutover_function(cutover->from, "demote_cluster", cutover->turn) ||
		!check_no_prepared_xacts(cutover->from) || !for_each_database_parallel(cutover, catch_up_and_disable_subscription) ||
		/* a role may have lost its rights a moment ago */
		(!cutover->from->is_standby_cluster && !sync_global_objects(cutover->from, cutover->to, false)) ||
		!for_each_database_parallel(cutover, start_reverse_replication))
	{
		abort_cutover(cutover);
		return false;
	}
	if (!call_cutover_function(cutover->to, "promote_cluster", cutover->turn))
	{
		pg_log_error_hint("No cluster may accept writes now. Run the same command again.");
		return false;
	}
	printf("PostgreSQL %d accepts writes after %.1f s\n", cutover->to->version,
		   (monotonic_ms() - started_ms) / 1000.0);
	cutover->to->turn = cutover->turn;
	return clean_up_after_cutover(cutover) && for_each_database(cutover, report_stale_matviews);
}

bool
cutover_run(ClusterPair *pair, bool to_new_cluster)
{
	Cutover		cutover = {.pair = pair,.from = to_new_cluster ? &pair->old : &pair->new,
	.to = to_new_cluster ? &pair->new : &pair->old};

	if (cutover.to->is_standby_cluster)
		return perform_cutover(&cutover);
	printf("PostgreSQL %d accepts writes already\n", cutover.to->version);
	return cutover.to->turn == 0 || clean_up_after_cutover(&cutover);
}

/* ---- the end ------------------------------------------------------------------------------ */

/* What brought the clients' changes back. */
static bool
drop_reverse_replication(const Cutover *cutover, PGconn *from, PGconn *to)
{
	Cutover		other = {.pair = cutover->pair,.from = cutover->to,.to = cutover->from};

	return drop_forward_replication(&other, to, from);
}

static bool
report_outdated_extensions_step(const Cutover *cutover, PGconn *from, PGconn *to)
{
	(void) cutover;
	(void) from;
	report_outdated_extensions(to);
	return true;
}

static bool
remove_upgrade_objects(const ClusterPair *pair, const Cluster *cluster, int subscriber_version)
{
	UpgradeState		upgrade = *pair->upgrade;

	upgrade.env.conninfo = cluster->conninfo;
	upgrade.env.leader = cluster->leader;
	upgrade.survey = cluster->survey;
	upgrade.env.new_version = subscriber_version;
	upgrade.write_in_standby = true;
	return publisher_drop_upgrade_objects(&upgrade) && upgrade_role_drop(&upgrade);
}

bool
cutover_finalize_upgrade(ClusterPair *pair)
{
	Cutover		cutover = {.pair = pair,.from = &pair->old,.to = &pair->new};

	if (pair->new.is_standby_cluster)
	{
		pg_log_error("PostgreSQL %d accepts writes", pair->old.version);
		pg_log_error_hint("Change to PostgreSQL %d first, or remove the copy with --remove.",
						  pair->new.version);
		return false;
	}
	if (!check_no_user_logical_slots(&pair->old, pair->new.version))
		return false;
	if (!clean_up_after_cutover(&cutover) || !for_each_database(&cutover, drop_reverse_replication) ||
		!remove_upgrade_objects(pair, &pair->new, pair->old.version) ||
		!remove_upgrade_objects(pair, &pair->old, pair->new.version))
		return false;
	printf("the way back has ended: stop the members of PostgreSQL %d, and remove their data\n",
		   pair->old.version);
	report_old_tablespace_dirs(pair->old.leader, pair->old.version);
	return for_each_database(&cutover, report_outdated_extensions_step);
}
