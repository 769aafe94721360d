/*
 * plan_run.c
 *	  On the leader: carries a rolling restart out, one step after the other.
 *
 * It is a background worker with a session in the database of the plan.  Everything that it knows
 * stands in the table, so the next leader carries on where the last one was.  A step has been done
 * when another life of the member is healthy, whoever has restarted it: a person, or a failover.
 *
 * Not here: how a plan is made (restart_plan.c), how a standby hears of its turn (restart_step.c).
 *
 * On the leader: starts the background worker that carries a rolling restart on.
 *
 * The same worker repeats what members have in common, once for each leader (broadcast/record.c).
 * It also tells the trial of new settings whether this server is healthy (preflight/restart_fallback.c).
 * Not here: what comes next in a plan (plan_run.c).
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/config_file.h"
#include "base/shmem.h"
#include "boot/boot.h"
#include "core/quorum_members.h"
#include "features/settings/settings.h"
#include "preflight/preflight.h"
#include "rolling.h"
#include "sql/sql.h"

#define POLL_MS			100
#define TELL_US			(15 * UINT64CONST(1000000)) /* until the reason of a delay is written */
#define AWAY_US			(30 * UINT64CONST(1000000)) /* who is not heard for so long is down */
#define AGAIN_US		(2 * UINT64CONST(1000000))	/* between two tries to hand over */

#define REPEAT_US	(5 * UINT64CONST(1000000))

typedef struct Step
{
	int64		number;
	char		member[QUORUM_NAME_SIZE];
	char		successor[QUORUM_NAME_SIZE];	/* empty = the best one */
	bool		smaller;
	int			seconds;
	bool		begun;
	uint64		life;			/* that has to end */
	uint64		since;			/* mono: when this process saw it first as it is */
	uint64		got_on;			/* mono: when its member had last replayed some of what it lacks */
	uint64		replayed;		/* by then */
	uint64		repeat_at;		/* mono: its turn is told once more then */
	bool		told;			/* what it waits for */
	bool		served;			/* clients got in before its restart */
} Step;

/* Behind the number of that life, for the next process of the plan; 1.2 does not look there. */
#define SERVED			"+"

/* ---- the table ------------------------------------------------------------------------------ */

static void
begin(void)
{
	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();
	(void) SPI_connect();
	PushActiveSnapshot(GetTransactionSnapshot());
}

static void
end(void)
{
	(void) SPI_finish();
	PopActiveSnapshot();
	CommitTransactionCommand();
}

static const char *
column(int number)
{
	char	   *value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, number);

	return value != NULL ? value : "";
}

/* False when the plan has ended. */
static bool
read_step(Step *step)
{
	static const char question[] =
		"SELECT step, member, successor, smaller, seconds, state = 'restarting', life"
		" FROM quorum.restart_steps WHERE state IN ('waiting', 'restarting') ORDER BY step LIMIT 1";
	int64		number;
	bool		begun;
	bool		found;

	begin();
	found = pgq_broadcast_owns("restart_steps") && SPI_execute(question, true, 1) == SPI_OK_SELECT &&
		SPI_processed == 1;
	if (found)
	{
		number = (int64) strtoll(column(1), NULL, 10);
		begun = column(6)[0] == 't';
		if (number != step->number || begun != step->begun)
		{
			step->since = pgq_now_mono();
			step->got_on = 0;
			step->replayed = 0;
			step->repeat_at = step->since + AGAIN_US;
			step->told = false;
		}
		step->number = number;
		step->begun = begun;
		strlcpy(step->member, column(2), sizeof(step->member));
		strlcpy(step->successor, column(3), sizeof(step->successor));
		step->smaller = column(4)[0] == 't';
		step->seconds = atoi(column(5));
		step->life = strtoull(column(7), NULL, 16);
		step->served = strstr(column(7), SERVED) != NULL;
	}
	end();
	return found;
}

/* And lets every member know.  life, reason: NULL = none. */
static void
write_step(const Step *step, const char *state, const char *life, const char *reason)
{
	static const char update[] =
		"UPDATE quorum.restart_steps SET state = $2, life = coalesce($3, life), reason = $4,"
		" begun_at = CASE WHEN $2 = 'restarting' THEN coalesce(begun_at, clock_timestamp())"
		" ELSE begun_at END,"
		" ended_at = CASE WHEN $2 NOT IN ('waiting', 'restarting') THEN clock_timestamp() END"
		" WHERE step = $1";
	static const char cancel[] =
		"UPDATE quorum.restart_steps SET state = 'canceled', ended_at = clock_timestamp()"
		" WHERE state = 'waiting'";
	Oid			types[] = {INT8OID, TEXTOID, TEXTOID, TEXTOID};
	Datum		values[] = {Int64GetDatum(step->number), 0, 0, 0};
	char		nulls[] = {' ', ' ', life != NULL ? ' ' : 'n', reason != NULL ? ' ' : 'n', '\0'};

	begin();
	values[1] = CStringGetTextDatum(state);
	values[2] = life != NULL ? CStringGetTextDatum(life) : (Datum) 0;
	values[3] = reason != NULL ? CStringGetTextDatum(reason) : (Datum) 0;
	if (SPI_execute_with_args(update, 4, types, values, nulls, false, 0) != SPI_OK_UPDATE ||
		(strcmp(state, "failed") == 0 && SPI_execute(cancel, false, 0) != SPI_OK_UPDATE))
		elog(ERROR, "could not change quorum.restart_steps");
	pgq_broadcast_changed();
	end();
	if (strcmp(state, "failed") == 0)
		ereport(WARNING,
				(errmsg("quorum: the rolling restart ends at member \"%s\"", step->member),
				 errdetail("%s.", reason)));
}

/* ---- settings that a member could not live with ---------------------------------------------- */

/* A common value that has ended has no row any more, and no line where members write them. */
static bool
has_ended(const ConfigVariable *written, const struct config_generic *known)
{
	const char *file = known != NULL ? known->sourcefile : NULL;
	const char *name = file != NULL ? strrchr(file, '/') : NULL;

	return name != NULL && strcmp(name + 1, PG_AUTOCONF_FILENAME) == 0 &&
		pgq_config_find_value(written, known->name) == NULL;
}

/*
 * This leader has not restarted yet, so what is in force here is what all had before.  Members take
 * it from the WAL, and nobody restarts with the new values later, when no one looks.
 */
static int
take_settings_back(void)
{
	static const char insert[] =
		"INSERT INTO quorum.setting_values (name, version, value, changed_at, changed_by)"
		" VALUES ($1, 1, $2, clock_timestamp(), session_user)";
	static const char update[] =
		"UPDATE quorum.setting_values SET value = $2, version = version + 1,"
		" changed_at = clock_timestamp(), changed_by = session_user WHERE lower(name) = lower($1) AND member = ''";
	static const char delete[] =
		"DELETE FROM quorum.setting_values WHERE lower(name) = lower($1) AND member = ''";
	Oid			types[] = {TEXTOID, TEXTOID};
	const ConfigVariable *written = pgq_config_read_auto_file();
	int			count = 0;

	begin();
	pgq_broadcast_changed();
	for (const ConfigVariable *setting = pgq_config_list_pending_restart(); setting != NULL;
		 setting = setting->next)
	{
		const struct config_generic *known = pgq_find_setting(setting->name);
		bool		usual = known != NULL && known->source == PGC_S_DEFAULT;
		Datum		values[] = {CStringGetTextDatum(setting->name),
		CStringGetTextDatum(setting->value)};

		if (SPI_execute_with_args(usual ? delete : update, usual ? 1 : 2, types, values, NULL,
								  false, 0) < 0 ||
			(SPI_processed == 0 && has_ended(written, known) &&
			 SPI_execute_with_args(insert, 2, types, values, NULL, false, 0) < 0))
			elog(ERROR, "could not change quorum.setting_values");
		if (SPI_processed == 0)
			continue;
		count++;
		ereport(WARNING,
				(errmsg("quorum: the common setting \"%s\" is %s again", setting->name,
						usual ? "unset" : setting->value),
				 errdetail("A member did not start with the new value, or did not serve with it.")));
	}
	end();
	return count;
}

/* With the values from before, if there are such. */
static void
restart_again(const Step *step)
{
	static const char insert[] =
		"INSERT INTO quorum.restart_steps (step, member, smaller, seconds)"
		" SELECT max(step) + 1, $1, false, $2 FROM quorum.restart_steps";
	Oid			types[] = {TEXTOID, INT4OID};
	Datum		values[2];

	begin();
	values[0] = CStringGetTextDatum(step->member);
	values[1] = Int32GetDatum(step->seconds);
	if (SPI_execute_with_args(insert, 2, types, values, NULL, false, 0) != SPI_OK_INSERT)
		elog(ERROR, "could not change quorum.restart_steps");
	pgq_broadcast_changed();
	end();
}

/* ---- who was away when its turn came --------------------------------------------------------- */

/* A plan that was stopped, or has failed, begins nothing more. */
static void
give_back_turn(const char *member)
{
	static const char update[] =
		"UPDATE quorum.restart_steps SET state = 'waiting', reason = NULL, ended_at = NULL"
		" WHERE state = 'done' AND member = $1 AND starts_with(reason, '" WAS_AWAY "')"
		" AND NOT EXISTS (SELECT FROM quorum.restart_steps WHERE state IN ('canceled', 'failed'))";
	Oid			types[] = {TEXTOID};
	Datum		values[] = {CStringGetTextDatum(member)};

	if (SPI_execute_with_args(update, 1, types, values, NULL, false, 0) != SPI_OK_UPDATE)
		elog(ERROR, "could not change quorum.restart_steps");
	pgq_broadcast_changed();
}

/*
 * It has started with the settings that it knew, and may lead next.  So this is looked at before a
 * step ends, and with the last one the plan.  Who has not caught up by then keeps a row that says
 * what to type.
 */
static void
look_who_is_back(const QuorumView *view)
{
	static const char question[] =
		"SELECT member FROM quorum.restart_steps WHERE state = 'done'"
		" AND starts_with(reason, '" WAS_AWAY "') ORDER BY step";
	SPITupleTable *rows;
	uint64		count;

	begin();
	if (SPI_execute(question, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read quorum.restart_steps");
	rows = SPI_tuptable;
	count = SPI_processed;
	for (uint64 i = 0; i < count; i++)
	{
		const char *name = SPI_getvalue(rows->vals[i], rows->tupdesc, 1);
		const QuorumMemberView *member = quorum_view_find_name(view, name);

		if (member != NULL &&
			(member->is_self || (member->heard && member->stream_term == view->term)) &&
			pgq_first_waits(&member->member))
			give_back_turn(name);
	}
	end();
}

/* ---- what comes next ------------------------------------------------------------------------- */

static bool
is_late(const Step *step)
{
	return pgq_now_mono() - Max(step->since, step->got_on) > (uint64) step->seconds * 1000000;
}

/* A busy server has much to replay behind its last checkpoint, whatever its settings are. */
static void
look_at_replay(Step *step, const QuorumMemberView *member)
{
	if (member->replay_lsn > step->replayed)
		step->got_on = pgq_now_mono();
	step->replayed = member->replay_lsn;
}

/* It waits: after a while people are told for what, and when it takes too long the plan ends. */
static void
wait_or_fail(Step *step, const char *reason)
{
	if (is_late(step))
		write_step(step, "failed", NULL, psprintf("%s for %d s", reason, step->seconds));
	else if (!step->told && pgq_now_mono() - step->since > TELL_US)
	{
		step->told = true;
		write_step(step, step->begun ? "restarting" : "waiting", NULL, reason);
	}
}

static bool
serves(const QuorumMemberView *member, char *reason)
{
	bool		in;

	begin();
	in = pgq_first_serves(&member->member, reason);
	end();
	return in;
}

/* Each question is a connection. */
static const char *
is_needed(const QuorumMemberView *member)
{
	static uint64 asked_at = 0;
	static const char *reason = NULL;

	if (reason != NULL && pgq_now_mono() - asked_at < AGAIN_US)
		return reason;
	begin();
	reason = pgq_first_needed(&member->member, member->late);
	end();
	asked_at = pgq_now_mono();
	return reason;
}

static void
give_turn(Step *step, const QuorumView *view, const QuorumMemberView *member)
{
	const char *needed = NULL;
	char		reason[QUORUM_REASON_SIZE];
	char		life[32];

	snprintf(life, sizeof(life), "%08x%08x", (uint32) (pgq_plan_life(member) >> 32),
			 (uint32) pgq_plan_life(member));
	if (!member->is_self && !member->heard)
	{
		/* packages are new when it comes back; settings come with the WAL, behind its start */
		if (pgq_now_mono() - step->since > AWAY_US)
			write_step(step, "done", NULL, WAS_AWAY ": when it is back, \"pg_quorum restart --pending\" restarts it if a setting waits for that");
	}
	else if (pgq_plan_spares(view, member, reason) && (needed = is_needed(member)) == NULL)
	{
		/* A late member knows no password that is changed from now on. */
		if (!member->is_self && !member->late && !step->smaller && serves(member, reason))
			strlcat(life, SERVED, sizeof(life));
		write_step(step, "restarting", life, NULL);
	}
	else
		wait_or_fail(step, needed != NULL ? needed : reason);
}

/* An error is no end of this process: it is the reason why the leader stays. */
static bool
call_switchover(const char *successor, char *reason)
{
	MemoryContext caller = CurrentMemoryContext;
	volatile bool done = false;

	PG_TRY();
	{
		Oid			types[] = {TEXTOID};
		Datum		values[1];

		begin();
		values[0] = CStringGetTextDatum(successor);
		done = SPI_execute_with_args("SELECT quorum.switchover(nullif($1, ''))", 1, types, values,
									 NULL, false, 0) == SPI_OK_SELECT;
		end();
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(caller);
		error = CopyErrorData();
		FlushErrorState();
		AbortCurrentTransaction();
		MemoryContextSwitchTo(caller);
		snprintf(reason, QUORUM_REASON_SIZE, "%s", error->message);
		FreeErrorData(error);
	}
	PG_END_TRY();
	return done;
}

/* It leads: its restart is that of a leader that has handed its term over. */
static void
leave(Step *step, const QuorumView *view, const QuorumMemberView *self)
{
	static uint64 tried_at = 0;
	bool		alone = pgq_plan_is_alone(view);
	PgqTurn		turn = {.number = (uint64) step->number, .seconds = step->seconds,
	.smaller = step->smaller && alone};
	char		reason[QUORUM_REASON_SIZE] = "no other member has taken over";

	if (tried_at != 0 && pgq_now_mono() - tried_at < AGAIN_US)
		return;
	tried_at = pgq_now_mono();
	if (!pgq_start_possible(reason) || !pgq_plan_spares(view, self, reason))
	{
		wait_or_fail(step, reason);
		return;
	}
	if (!pgq_trial_boot_prepare(&turn))
		return;
	if (alone)
	{
		while (!pgq_last_call())
			;
		pgq_request_restart(PGQ_RESTART_FAST, "its turn in a rolling restart has come");
	}
	else if (!call_switchover(step->successor, reason))
	{
		(void) pgq_trial_boot_stay(&turn);
		wait_or_fail(step, reason);
	}
	tried_at = pgq_now_mono();
}

/* A standby that had no leader when its turn came has not obeyed (settings/restart_step.c). */
static void
repeat_turn(Step *step)
{
	uint64		now = pgq_now_mono();

	if (now < step->repeat_at)
		return;
	step->repeat_at = now + (now - step->since);
	begin();
	pgq_broadcast_changed();
	end();
}

static void
take_step(Step *step, const QuorumView *view)
{
	const QuorumMemberView *member = quorum_view_find_name(view, step->member);
	char		reason[QUORUM_REASON_SIZE];

	if (member == NULL)
		write_step(step, "done", NULL, "it was removed");
	else if (!step->begun)
		give_turn(step, view, member);
	else if (pgq_plan_life(member) == step->life && member->is_self)
		leave(step, view, member);
	else if (pgq_plan_life(member) == step->life)
	{
		repeat_turn(step);
		wait_or_fail(step, "it has not restarted: the server log there says why; a member with an older release of pg_quorum has to be restarted by hand");
	}
	else if (PGQ_LIFE_BACK(pgq_plan_life(member)))
	{
		take_settings_back();
		write_step(step, "failed", NULL, "it was not healthy with its new settings, and has the old ones again: the server log there says why");
	}
	else if (!pgq_plan_is_healthy(view, member, reason))
	{
		look_at_replay(step, member);
		if (is_late(step) && member->heard && member->stream_term != view->term)
			take_settings_back();	/* it goes back by itself at about the same time */
		wait_or_fail(step, reason);
	}
	else if (!step->served || serves(member, reason))
	{
		look_who_is_back(view);
		write_step(step, "done", NULL, NULL);
	}
	else if (!is_late(step))
		wait_or_fail(step, reason);
	else
	{
		bool		back = take_settings_back() > 0;

		write_step(step, "failed", NULL, psprintf("it lets no client in: %s", reason));
		if (back)
			restart_again(step);
	}
}

void
pgq_plan_main(Datum arg)
{
	static QuorumView view;
	static Step step;
	MemoryContext context;
	bool		adapted = false;

	pqsignal(SIGTERM, die);
	BackgroundWorkerUnblockSignals();
	pgq_bgworker_connect(NULL, DatumGetObjectId(arg));
	pgq_broadcast_repeat();
	if (!OidIsValid(DatumGetObjectId(arg)))
		proc_exit(0);
	context = AllocSetContextCreate(TopMemoryContext, "rolling restart", ALLOCSET_DEFAULT_SIZES);
	while (pgq_shmem_copy_view(&view) && view.role == QUORUM_ROLE_LEADER && view.gate_open)
	{
		MemoryContextSwitchTo(context);
		if (!read_step(&step))
		{
			LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
			memset(&pgq_shared->restart_plan, 0, sizeof(pgq_shared->restart_plan));
			LWLockRelease(pgq_shared->lock);
			break;
		}
		MemoryContextSwitchTo(context);
		if (!adapted)
		{
			adapted = true;
			begin();
			pgq_plan_adapt(&view);
			end();
			continue;
		}
		take_step(&step, &view);
		MemoryContextReset(context);
		pgq_latch_sleep(POLL_MS);
	}
	proc_exit(0);
}

/* Without a leader nobody is healthy, whatever the settings are. */
static bool
is_healthy(const QuorumView *view)
{
	bool		follows;

	if (view->role == QUORUM_ROLE_LEADER)
		return view->gate_open;
	SpinLockAcquire(&pgq_shared->stream_mutex);
	follows = pgq_shared->stream.connected && pgq_shared->stream.acking_term == view->term;
	SpinLockRelease(&pgq_shared->stream_mutex);
	return follows;
}

/* Once for each term that this node leads, when clients have come back. */
static bool
repeat_is_due(void)
{
	static bool told = false;
	uint64		since = pg_atomic_read_u64(&pgq_shared->gate_first_opened_at);

	if (told || since == 0 || pgq_now_mono() < since + REPEAT_US)
		return false;
	told = true;
	return access("pg_logical/quorum_settings", F_OK) == 0;
}

void
pgq_plan_step(const QuorumView *view)
{
	static BackgroundWorkerHandle *runner = NULL;
	PgqBgworkerSpec		job = {"pg_quorum restarts", "pgq_plan_main", BgWorkerStart_RecoveryFinished, true, 0};
	uint32		database;
	char		problem[QUORUM_REASON_SIZE];

	pgq_trial_boot_step(is_healthy(view), view->leader != QUORUM_NO_NODE);
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	database = pgq_shared->restart_plan.database;
	LWLockRelease(pgq_shared->lock);
	if (database == 0 && pgq_trial_boot_is_smaller() && view->role == QUORUM_ROLE_FOLLOWER &&
		view->leader != QUORUM_NO_NODE && pgq_start_possible(problem))
		pgq_request_restart(PGQ_RESTART_FAST, "it answers no queries, and is not the next leader after all");
	if (view->role != QUORUM_ROLE_LEADER || !view->gate_open || pgq_bgworker_is_running(&runner) ||
		(database == 0 && !repeat_is_due()))
		return;
	job.arg = UInt32GetDatum(database);
	(void) pgq_bgworker_start(&job, &runner);
}
