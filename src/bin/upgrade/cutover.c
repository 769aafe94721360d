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

#define LEVEL_MS		60000	/* the other one has the last change by then, or clients had better
								 * write where they did */
#define LOOK_US			5000
#define COMPARE_TRIES	10

/* One change of direction. */
typedef struct Change
{
	const Sides *sides;
	Side	   *from;			/* accepts writes until now */
	Side	   *to;
	int64		turn;
} Change;

/* The slot on `source` that the other cluster reads, in the database of this session. */
static char *
slot_name(PGconn *source, int reader)
{
	return psprintf("quorum_to_%d_%s", reader,
					sql_get_value(source, "SELECT oid FROM pg_catalog.pg_database"
								  " WHERE datname = pg_catalog.current_database()"));
}

typedef bool (*Step) (const Change *change, PGconn *from, PGconn *to);

typedef struct Job
{
	const Change *change;
	Step		step;
} Job;

static bool
run_job(int first, int step, const void *arg)
{
	const Job  *job = arg;
	const Prepare *prepare = job->change->sides->prepare;

	for (int i = first; i < prepare->database_count; i += step)
	{
		const char *name = prepare->databases[i].name;
		PGconn	   *from;
		PGconn	   *to;
		bool		done;

		if (prepare->databases[i].closed)
			continue;
		from = side_session(job->change->from, name);
		to = from != NULL ? side_session(job->change->to, name) : NULL;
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
in_each(const Change *change, Step step)
{
	return run_job(0, 1, &(Job) {change, step});
}

/* The same while clients wait. */
static bool
in_each_at_once(const Change *change, Step step)
{
	return shares_run(change->sides->prepare->database_count, run_job, &(Job) {change, step});
}

/*
 * A run that was killed may have enabled it, in a commit that still waits for its quorum: then this
 * waits, too.  Else changes would go round between both clusters.
 */
static bool
is_enabled(PGconn *conn)
{
	return is_true(sql_get_value(conn, "SELECT s.subenabled " MY_SUBSCRIPTION " FOR SHARE OF s"));
}

bool
change_unsubscribe(PGconn *conn)
{
	return sql_get_value(conn, "SELECT 1 " MY_SUBSCRIPTION) == NULL ||
		(sql_exec(conn, "ALTER SUBSCRIPTION " UPGRADE_NAME " DISABLE") &&
		 sql_exec(conn, "ALTER SUBSCRIPTION " UPGRADE_NAME " SET (slot_name = NONE)") &&
		 sql_exec(conn, "DROP SUBSCRIPTION " UPGRADE_NAME));
}

/* ---- ahead of the change ------------------------------------------------------------------ */

static bool
has_slot(PGconn *source, const char *slot)
{
	return sql_get_value(source, psprintf("SELECT 1 FROM pg_catalog.pg_replication_slots"
										  " WHERE slot_name = '%s' AND wal_status IS DISTINCT FROM 'lost'", slot)) != NULL;
}

/* The subscription that will bring what clients write in `to`; it does nothing yet. */
static bool
make_way_back(const Change *change, PGconn *from, PGconn *to)
{
	char	   *slot = slot_name(to, change->from->release);
	char	   *conninfo = side_conninfo(change->sides, change->to, PQdb(to));
	const char *failover17 = change->to->release >= 17 ? ", failover => true" : "";

	if (!has_slot(to, slot) &&
		sql_get_value(to, psprintf("SELECT lsn FROM pg_catalog.pg_create_logical_replication_slot("
								   "'%s', '%s'%s)", slot, SLOT_PLUGIN(change->to->release), failover17)) == NULL)
		return false;
	return copy_keep_own_tables(from) &&
		sql_exec(from, psprintf("CREATE SUBSCRIPTION " UPGRADE_NAME " CONNECTION %s PUBLICATION "
								   UPGRADE_NAME " WITH (create_slot = false, slot_name = '%s',"
								   " copy_data = false, enabled = false%s)",
								   PQescapeLiteral(from, conninfo, strlen(conninfo)), slot,
								   change->from->release >= 17 ? ", failover = true" : "")) &&
		copy_keep_rights(from, true);
}

/* A transaction that is prepared is in no other cluster, and nobody could end it there. */
static bool
nothing_is_prepared(const Side *from)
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
nothing_else_is_followed(const Side *from)
{
	char	   *name = sql_get_value(from->leader, "SELECT pg_catalog.format('\"%s\" in database \"%s\"', subname, datname)"
									 " FROM pg_catalog.pg_subscription JOIN pg_catalog.pg_database d ON d.oid = subdbid"
									 " WHERE subenabled AND subname <> '" UPGRADE_NAME "' ORDER BY 1 LIMIT 1");

	if (name == NULL)
		return true;
	pg_log_error("PostgreSQL %d has the subscription %s", from->release, name);
	pg_log_error_detail("It would go on there, and clients of the other release would not see what it brings.");
	pg_log_error_hint("Disable it, and lead it over: docs/upgrade.md, \"Your own subscriptions\".");
	return false;
}

/* The slot on `source` that nobody reads any more: it would keep all WAL there. */
static bool
drop_slot(PGconn *source, int reader)
{
	return sql_exec(source, psprintf("SELECT pg_catalog.pg_drop_replication_slot(slot_name)"
										" FROM pg_catalog.pg_replication_slots WHERE slot_name = '%s'"
										" AND NOT active", slot_name(source, reader)));
}

/*
 * As long as clients write in `from` its changes go to `to`, and none comes back.  A way back that
 * an earlier run has made knows no table that is new since.
 */
static bool
go_forth(const Change *change, PGconn *from, PGconn *to)
{
	return triggers_move(to, from) && change_unsubscribe(from) &&
		drop_slot(to, change->from->release) && copy_keep_role(to) && copy_keep_rights(to, false) &&
		sql_exec(to, "ALTER SUBSCRIPTION " UPGRADE_NAME " ENABLE");
}

static bool
begin(const Change *change, PGconn *from, PGconn *to)
{
	return go_forth(change, from, to) && tables_empty(from, to);
}

/* A commit that changes nothing; NULL = it was not possible. */
static char *
end_mark(PGconn *conn)
{
	return sql_get_value(conn, "SELECT pg_catalog.pg_logical_emit_message(true, '" UPGRADE_NAME "', 'end')");
}

/* All that clients were told is before the mark, which the other one has to reach. */
static bool
reach_end(const Change *change, PGconn *from, PGconn *to)
{
	int64		until = monotonic_ms() + LEVEL_MS;
	char	   *slot = slot_name(from, change->to->release);
	char	   *end = end_mark(from);

	while (end != NULL && monotonic_ms() < until && !interrupted())
	{
		char	   *there = sql_get_value(from, psprintf("SELECT confirmed_flush_lsn >= '%s'"
														 " FROM pg_catalog.pg_replication_slots"
														 " WHERE slot_name = '%s'", end, slot));

		if (there == NULL)
		{
			pg_log_error("database \"%s\": PostgreSQL %d has lost its slot on the leader", PQdb(from),
						 change->to->release);
			return false;
		}
		if (is_true(there))
			return true;
		pg_usleep(LOOK_US);
	}
	if (interrupted())
		return false;
	pg_log_error("database \"%s\": PostgreSQL %d does not have the last change after %d s", PQdb(from),
				 change->to->release, LEVEL_MS / 1000);
	stuck_show(to);
	return false;
}

/* How many commands have changed the schema there, as far as they travel. */
static char *
count_commands(PGconn *from)
{
	return sql_get_value(from, "SELECT 1 FROM pg_catalog.pg_event_trigger WHERE evtname = 'quorum_note_drop'") == NULL ?
		pg_strdup("") : sql_get_value(from, "SELECT pg_catalog.count(*) FROM " UPGRADE_NAME ".commands");
}

/*
 * Clients may change the schema while it is compared: one cluster is read after the other.  So a
 * difference counts when it was there each time, and the last time without such a command.
 */
static bool
schema_is_alike(const Change *change, PGconn *from, PGconn *to)
{
	Objects		found = {0};

	for (int i = 0; i < COMPARE_TRIES; i++)
	{
		char	   *before = count_commands(from);
		char	   *after;

		if (before == NULL || !reach_end(change, from, to) ||
			!alike_compare(change->sides, PQdb(from), &found))
			return false;
		if (found.count == 0)
			return true;
		after = count_commands(from);
		if (after == NULL)
			return false;
		if (strcmp(before, after) == 0)
			break;
	}
	alike_report(PQdb(from), &found);
	return false;
}

/* Tables that are new since the check (database_check.c). */
static bool
keys_can_be_sent(const Change *change, PGconn *from)
{
	char	   *column = sql_get_value(from, GENERATED_KEYS " LIMIT 1");

	if (column == NULL && Max(change->from->release, change->to->release) >= GENERATED_WANTED_SINCE)
		column = sql_get_value(from, GENERATED_WITHOUT_KEY " LIMIT 1");
	if (column == NULL)
		return true;
	pg_log_error("database \"%s\": UPDATE and DELETE of a table could not be replicated", PQdb(from));
	pg_log_error_detail("Its rows are known by column %s, which is generated.", column);
	pg_log_error_hint("Give the table a primary key of other columns.");
	return false;
}

/* What `to` would lack although it has every change. */
static bool
make_alike(const Change *change, PGconn *from, PGconn *to)
{
	return keys_can_be_sent(change, from) && schema_is_alike(change, from, to) &&
		clustered_take(from, to) && triggers_take(from, to) && tables_take(from, to) &&
		tables_wait(to, LEVEL_MS) && large_objects_take(from, to);
}

/* ---- the change --------------------------------------------------------------------------- */

/*
 * Broken off, --lost has ended what brings the rows of the source, and that has returned.  Both at
 * once: a note that stayed would begin it again when everything is there.
 */
static bool
resume(PGconn *follower, PGconn *source)
{
	return sql_get_value(follower, "SELECT 1 " MY_SUBSCRIPTION
						 " AND pg_catalog.obj_description(s.oid, 'pg_subscription') = '" BY_LOST "'") == NULL ||
		(triggers_move(follower, source) && sql_exec(follower, "BEGIN") &&
		 sql_exec(follower, "ALTER SUBSCRIPTION " UPGRADE_NAME " ENABLE") &&
		 sql_exec(follower, "COMMENT ON SUBSCRIPTION " UPGRADE_NAME " IS NULL") &&
		 sql_exec(follower, "COMMIT"));
}

/* Disabled by an earlier run means that this one had found everything there. */
static bool
end_forth(const Change *change, PGconn *from, PGconn *to)
{
	if (!resume(to, from))
		return false;
	return !is_enabled(to) ||
		(reach_end(change, from, to) && tables_are_all_there(from, to) &&
		 sql_exec(to, "ALTER SUBSCRIPTION " UPGRADE_NAME " DISABLE"));
}

/*
 * What clients write from now on comes back.  The position is durable there before they can write:
 * nothing that came from `from` is behind it, and nothing of theirs before it.
 */
static bool
turn_round(const Change *change, PGconn *from, PGconn *to)
{
	const char *position = NULL;

	/* A run that was killed may have made it when another one had dropped its slot. */
	if (!has_slot(to, slot_name(to, change->from->release)) && !change_unsubscribe(from))
		return false;
	/* A run that was going back has dropped it. */
	if (sql_get_value(from, "SELECT 1 " MY_SUBSCRIPTION) == NULL &&
		!make_way_back(change, from, to))
		return false;
	if (!resume(from, to))
		return false;
	if (is_enabled(from))
		return true;
	if (!sequences_take(from, to, !change->from->standby) || !large_objects_take(from, to) ||
		!triggers_move(from, to))
		return false;
	/* The worker of the subscription may still have to end. */
	for (int i = 0; position == NULL && i < 1000 && !interrupted(); i++)
	{
		if (i > 0)
			pg_usleep(LOOK_US);
		position = sql_get_value(to, "SELECT pg_catalog.pg_current_wal_insert_lsn()"
								 " WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_stat_subscription"
								 " WHERE subname = '" UPGRADE_NAME "' AND pid IS NOT NULL)");
	}
	/* A commit behind it is held by a quorum, and so is the position: each later leader has it. */
	return position != NULL && end_mark(to) != NULL && sql_exec(from, "BEGIN") &&
		sql_get_value(from, psprintf("SELECT pg_catalog.pg_replication_origin_advance('pg_' || s.oid, '%s') "
									 MY_SUBSCRIPTION, position)) != NULL &&
		sql_exec(from, "ALTER SUBSCRIPTION " UPGRADE_NAME " ENABLE") &&
		sql_exec(from, "COMMIT");
}

static bool
ask_cluster(const Side *side, const char *function, int64 turn)
{
	return sql_exec(side->leader, psprintf("SELECT quorum.%s(" INT64_FORMAT ")", function, turn));
}

/* ---- afterwards --------------------------------------------------------------------------- */

/* What brought the changes until now.  The cluster that gave writes up keeps no WAL for it. */
static bool
end_old_way(const Change *change, PGconn *from, PGconn *to)
{
	return change_unsubscribe(to) && commands_drop_old(to) &&
		drop_slot(from, change->to->release);
}

/* To refresh them here would keep their readers waiting. */
static bool
name_views(const Change *change, PGconn *from, PGconn *to)
{
	/* One that was filled since the copy was made has no rows in `to`, and cannot even be read. */
	char	   *names = sql_get_value(from, "SELECT pg_catalog.string_agg(oid::pg_catalog.regclass::text, ', ')"
									  " FROM pg_catalog.pg_class WHERE relkind = 'm' AND relispopulated");

	(void) change;
	if (names != NULL)
		printf("%s: these materialized views are older, refresh them: %s\n", PQdb(to), names);
	return true;
}

static bool
follow_again(const Change *change, PGconn *from, PGconn *to)
{
	(void) change;
	return resume(from, to);
}

/* It accepts writes already: what is left of that change. */
static bool
complete(const Change *change)
{
	/* New sessions have waited there until now.  It may have declined a later turn meanwhile. */
	return ask_cluster(change->from, "decline_turn", Max(change->from->turn, change->to->turn)) &&
		in_each(change, end_old_way) && in_each(change, follow_again);
}

/*
 * The other one has to decline first: so it never opens, whoever may have asked it to.  If clients
 * wrote in neither when this run began, an earlier one has ended between two steps: they may have
 * written in the other one last, and this one may lack that.
 */
static void
go_back(const Change *change)
{
	forget_interrupt();
	if (!change->from->standby && in_each(change, go_forth) &&
		ask_cluster(change->to, "decline_turn", change->turn + 1) &&
		side_take_back(change->from->leader, change->turn))
		pg_log_info("PostgreSQL %d accepts writes again", change->from->release);
	else
		pg_log_error_hint("No cluster accepts writes now. Run the command again as soon as both have a leader, "
						  "with --back or without it.");
}

/* As long as clients write in `from`: then nothing but the last rows is left for later. */
static bool
get_ready(const Change *change)
{
	return in_each(change, make_way_back) && in_each(change, reach_end) &&
		alike_cluster(change->from, change->to, true);
}

static bool
change_direction(Change *change)
{
	int64		begun;

	if (!change->from->standby && (!nothing_is_prepared(change->from) ||
								   !nothing_else_is_followed(change->from) ||
								   !alike_cluster(change->from, change->to, false) ||
								   !in_each(change, begin) || !in_each(change, reach_end) ||
								   !in_each(change, make_alike)))
		return false;
	if ((!change->from->standby && !get_ready(change)) ||
		!sql_exec(change->to->leader, "SELECT quorum.expect_clients()"))
	{
		/* Slots of a way back that nobody reads would keep all WAL of the other cluster. */
		forget_interrupt();
		if (!change->from->standby)
			(void) in_each(change, go_forth);
		return false;
	}
	change->turn = Max(change->from->turn, change->to->turn) + 1;
	begun = monotonic_ms();
	/* prepared since the first look: now none can be any more */
	if (!ask_cluster(change->from, "demote_cluster", change->turn) ||
		!nothing_is_prepared(change->from) || !in_each_at_once(change, end_forth) ||
		/* a role may have lost its rights a moment ago */
		(!change->from->standby && !alike_cluster(change->from, change->to, false)) ||
		!in_each_at_once(change, turn_round))
	{
		go_back(change);
		return false;
	}
	if (!ask_cluster(change->to, "promote_cluster", change->turn))
	{
		pg_log_error_hint("No cluster may accept writes now. Run the same command again.");
		return false;
	}
	printf("PostgreSQL %d accepts writes after %.1f s\n", change->to->release,
		   (monotonic_ms() - begun) / 1000.0);
	change->to->turn = change->turn;
	return complete(change) && in_each(change, name_views);
}

bool
change_to(Sides *sides, bool new)
{
	Change		change = {.sides = sides,.from = new ? &sides->old : &sides->new,
	.to = new ? &sides->new : &sides->old};

	if (change.to->standby)
		return change_direction(&change);
	printf("PostgreSQL %d accepts writes already\n", change.to->release);
	return change.to->turn == 0 || complete(&change);
}

/* ---- the end ------------------------------------------------------------------------------ */

/* What brought the clients' changes back. */
static bool
end_way_back(const Change *change, PGconn *from, PGconn *to)
{
	Change		other = {.sides = change->sides,.from = change->to,.to = change->from};

	return end_old_way(&other, to, from);
}

static bool
name_extensions(const Change *change, PGconn *from, PGconn *to)
{
	(void) change;
	(void) from;
	extensions_tell(to);
	return true;
}

static bool
clean(const Sides *sides, const Side *side, int reader)
{
	Prepare		prepare = *sides->prepare;

	prepare.major.conninfo = side->conninfo;
	prepare.major.leader = side->leader;
	prepare.survey = side->survey;
	prepare.major.release = reader;
	prepare.may_write = true;
	return publish_remove(&prepare) && access_remove(&prepare);
}

bool
change_finish(Sides *sides)
{
	Change		change = {.sides = sides,.from = &sides->old,.to = &sides->new};

	if (sides->new.standby)
	{
		pg_log_error("PostgreSQL %d accepts writes", sides->old.release);
		pg_log_error_hint("Change to PostgreSQL %d first, or remove the copy with --remove.",
						  sides->new.release);
		return false;
	}
	if (!readers_are_gone(&sides->old, sides->new.release))
		return false;
	if (!complete(&change) || !in_each(&change, end_way_back) ||
		!clean(sides, &sides->new, sides->old.release) ||
		!clean(sides, &sides->old, sides->new.release))
		return false;
	printf("the way back has ended: stop the members of PostgreSQL %d, and remove their data\n",
		   sides->old.release);
	place_name_rest(sides->old.leader, sides->old.release);
	return in_each(&change, name_extensions);
}
