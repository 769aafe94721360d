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
#define REPORT_DELAY_US			(15 * UINT64CONST(1000000)) /* until the reason of a delay is written */
#define MEMBER_DOWN_US			(30 * UINT64CONST(1000000)) /* who is not heard for so long is down */
#define RETRY_INTERVAL_US		(2 * UINT64CONST(1000000))	/* between two tries to hand over */

#define REBROADCAST_DELAY_US	(5 * UINT64CONST(1000000))

typedef struct Step
{
	int64		number;
	char		member[QUORUM_NAME_SIZE];
	char		successor[QUORUM_NAME_SIZE];	/* empty = the best one */
	bool		lowers_limits;
	int			timeout_s;
	bool		started;
	uint64		boot_nonce;			/* that has to end */
	uint64		since;			/* mono: when this process saw it first as it is */
	uint64		progress_at;			/* mono: when its member had last replayed some of what it lacks */
	uint64		replayed;		/* by then */
	uint64		repeat_at;		/* mono: its turn is told once more then */
	bool		reason_recorded;			/* what it waits for */
	bool		accepted_clients;			/* clients got in before its restart */
} Step;

/* Behind the number of that life, for the next process of the plan; 1.2 does not look there. */
#define ACCEPTED_CLIENTS_MARK			"+"

/* ---- the table ------------------------------------------------------------------------------ */

static void
begin_spi_transaction(void)
{
	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();
	(void) SPI_connect();
	PushActiveSnapshot(GetTransactionSnapshot());
}

static void
commit_spi_transaction(void)
{
	(void) SPI_finish();
	PopActiveSnapshot();
	CommitTransactionCommand();
}

static const char *
get_spi_column(int number)
{
	char	   *value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, number);

	return value != NULL ? value : "";
}

/* False when the plan has ended. */
static bool
read_current_step(Step *step)
{
	static const char sql[] =
		"SELECT step, member, successor, smaller, seconds, state = 'restarting', life"
		" FROM quorum.restart_steps WHERE state IN ('waiting', 'restarting') ORDER BY step LIMIT 1";
	int64		number;
	bool		begun;
	bool		found;

	begin_spi_transaction();
	found = pgq_broadcast_table_is_trusted("restart_steps") && SPI_execute(sql, true, 1) == SPI_OK_SELECT &&
		SPI_processed == 1;
	if (found)
	{
		number = (int64) strtoll(get_spi_column(1), NULL, 10);
		begun = get_spi_column(6)[0] == 't';
		if (number != step->number || begun != step->started)
		{
			step->since = pgq_now_mono();
			step->progress_at = 0;
			step->replayed = 0;
			step->repeat_at = step->since + RETRY_INTERVAL_US;
			step->reason_recorded = false;
		}
		step->number = number;
		step->started = begun;
		strlcpy(step->member, get_spi_column(2), sizeof(step->member));
		strlcpy(step->successor, get_spi_column(3), sizeof(step->successor));
		step->lowers_limits = get_spi_column(4)[0] == 't';
		step->timeout_s = atoi(get_spi_column(5));
		step->boot_nonce = strtoull(get_spi_column(7), NULL, 16);
		step->accepted_clients = strstr(get_spi_column(7), ACCEPTED_CLIENTS_MARK) != NULL;
	}
	commit_spi_transaction();
	return found;
}

/* And lets every member know.  life, reason: NULL = none. */
static void
update_step_state(const Step *step, const char *state, const char *boot_nonce, const char *reason)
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
	char		nulls[] = {' ', ' ', boot_nonce != NULL ? ' ' : 'n', reason != NULL ? ' ' : 'n', '\0'};

	begin_spi_transaction();
	values[1] = CStringGetTextDatum(state);
	values[2] = boot_nonce != NULL ? CStringGetTextDatum(boot_nonce) : (Datum) 0;
	values[3] = reason != NULL ? CStringGetTextDatum(reason) : (Datum) 0;
	if (SPI_execute_with_args(update, 4, types, values, nulls, false, 0) != SPI_OK_UPDATE ||
		(strcmp(state, "failed") == 0 && SPI_execute(cancel, false, 0) != SPI_OK_UPDATE))
		elog(ERROR, "could not change quorum.restart_steps");
	pgq_broadcast_begin_change();
	commit_spi_transaction();
	if (strcmp(state, "failed") == 0)
		ereport(WARNING,
				(errmsg("quorum: the rolling restart ends at member \"%s\"", step->member),
				 errdetail("%s.", reason)));
}

/* ---- settings that a member could not live with ---------------------------------------------- */

/* A common value that has ended has no row any more, and no line where members write them. */
static bool
was_removed_from_auto_conf(const ConfigVariable *written, const struct config_generic *guc)
{
	const char *file = guc != NULL ? guc->sourcefile : NULL;
	const char *name = file != NULL ? strrchr(file, '/') : NULL;

	return name != NULL && strcmp(name + 1, PG_AUTOCONF_FILENAME) == 0 &&
		pgq_config_find_value(written, guc->name) == NULL;
}

/*
 * This leader has not restarted yet, so what is in force here is what all had before.  Members take
 * it from the WAL, and nobody restarts with the new values later, when no one looks.
 */
static int
revert_pending_settings(void)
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

	begin_spi_transaction();
	pgq_broadcast_begin_change();
	for (const ConfigVariable *setting = pgq_config_list_pending_restart(); setting != NULL;
		 setting = setting->next)
	{
		const struct config_generic *guc = pgq_find_setting(setting->name);
		bool		is_default = guc != NULL && guc->source == PGC_S_DEFAULT;
		Datum		values[] = {CStringGetTextDatum(setting->name),
		CStringGetTextDatum(setting->value)};

		if (SPI_execute_with_args(is_default ? delete : update, is_default ? 1 : 2, types, values, NULL,
								  false, 0) < 0 ||
			(SPI_processed == 0 && was_removed_from_auto_conf(written, guc) &&
			 SPI_execute_with_args(insert, 2, types, values, NULL, false, 0) < 0))
			elog(ERROR, "could not change quorum.setting_values");
		if (SPI_processed == 0)
			continue;
		count++;
		ereport(WARNING,
				(errmsg("quorum: the common setting \"%s\" is %s again", setting->name,
						is_default ? "unset" : setting->value),
				 errdetail("A member did not start with the new value, or did not serve with it.")));
	}
	commit_spi_transaction();
	return count;
}

/* With the values from before, if there are such. */
static void
append_restart_step(const Step *step)
{
	static const char insert[] =
		"INSERT INTO quorum.restart_steps (step, member, smaller, seconds)"
		" SELECT max(step) + 1, $1, false, $2 FROM quorum.restart_steps";
	Oid			types[] = {TEXTOID, INT4OID};
	Datum		values[2];

	begin_spi_transaction();
	values[0] = CStringGetTextDatum(step->member);
	values[1] = Int32GetDatum(step->timeout_s);
	if (SPI_execute_with_args(insert, 2, types, values, NULL, false, 0) != SPI_OK_INSERT)
		elog(ERROR, "could not change quorum.restart_steps");
	pgq_broadcast_begin_change();
	commit_spi_transaction();
}

/* ---- who was away when its turn came --------------------------------------------------------- */

/* A plan that was stopped, or has failed, begins nothing more. */
static void
requeue_skipped_step(const char *member)
{
	static const char update[] =
		"UPDATE quorum.restart_steps SET state = 'waiting', reason = NULL, ended_at = NULL"
		" WHERE state = 'done' AND member = $1 AND starts_with(reason, '" REASON_NOT_RUNNING "')"
		" AND NOT EXISTS (SELECT FROM quorum.restart_steps WHERE state IN ('canceled', 'failed'))";
	Oid			types[] = {TEXTOID};
	Datum		values[] = {CStringGetTextDatum(member)};

	if (SPI_execute_with_args(update, 1, types, values, NULL, false, 0) != SPI_OK_UPDATE)
		elog(ERROR, "could not change quorum.restart_steps");
	pgq_broadcast_begin_change();
}

/*
 * It has started with the settings that it knew, and may lead next.  So this is looked at before a
 * step ends, and with the last one the plan.  Who has not caught up by then keeps a row that says
 * what to type.
 */
static void
requeue_rejoined_members(const QuorumView *view)
{
	static const char sql[] =
		"SELECT member FROM quorum.restart_steps WHERE state = 'done'"
		" AND starts_with(reason, '" REASON_NOT_RUNNING "') ORDER BY step";
	SPITupleTable *rows;
	uint64		count;

	begin_spi_transaction();
	if (SPI_execute(sql, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read quorum.restart_steps");
	rows = SPI_tuptable;
	count = SPI_processed;
	for (uint64 i = 0; i < count; i++)
	{
		const char *name = SPI_getvalue(rows->vals[i], rows->tupdesc, 1);
		const QuorumMemberView *member = quorum_view_find_name(view, name);

		if (member != NULL &&
			(member->is_self || (member->heard && member->stream_term == view->term)) &&
			pgq_member_has_pending_restart(&member->member))
			requeue_skipped_step(name);
	}
	commit_spi_transaction();
}

/* ---- what comes next ------------------------------------------------------------------------- */

static bool
has_step_timed_out(const Step *step)
{
	return pgq_now_mono() - Max(step->since, step->progress_at) > (uint64) step->timeout_s * 1000000;
}

/* A busy server has much to replay behind its last checkpoint, whatever its settings are. */
static void
track_replay_progress(Step *step, const QuorumMemberView *member)
{
	if (member->replay_lsn > step->replayed)
		step->progress_at = pgq_now_mono();
	step->replayed = member->replay_lsn;
}

/* It waits: after a while people are told for what, and when it takes too long the plan ends. */
static void
wait_or_fail(Step *step, const char *reason)
{
	if (has_step_timed_out(step))
		update_step_state(step, "failed", NULL, psprintf("%s for %d s", reason, step->timeout_s));
	else if (!step->reason_recorded && pgq_now_mono() - step->since > REPORT_DELAY_US)
	{
		step->reason_recorded = true;
		update_step_state(step, step->started ? "restarting" : "waiting", NULL, reason);
	}
}

static bool
member_accepts_clients(const QuorumMemberView *member, char *reason)
{
	bool		accepted;

	begin_spi_transaction();
	accepted = pgq_canary_member_accepts_clients(&member->member, reason);
	commit_spi_transaction();
	return accepted;
}

/* Each question is a connection. */
static const char *
get_restart_blocker(const QuorumMemberView *member)
{
	static uint64 checked_at = 0;
	static const char *reason = NULL;

	if (reason != NULL && pgq_now_mono() - checked_at < RETRY_INTERVAL_US)
		return reason;
	begin_spi_transaction();
	reason = pgq_member_restart_blocker(&member->member, member->late);
	commit_spi_transaction();
	checked_at = pgq_now_mono();
	return reason;
}

static void
start_step_if_safe(Step *step, const QuorumView *view, const QuorumMemberView *member)
{
	const char *blocker = NULL;
	char		reason[QUORUM_REASON_SIZE];
	char		boot_nonce[32];

	snprintf(boot_nonce, sizeof(boot_nonce), "%08x%08x", (uint32) (pgq_member_boot_nonce(member) >> 32),
			 (uint32) pgq_member_boot_nonce(member));
	if (!member->is_self && !member->heard)
	{
		/* packages are new when it comes back; settings come with the WAL, behind its start */
		if (pgq_now_mono() - step->since > MEMBER_DOWN_US)
			update_step_state(step, "done", NULL, REASON_NOT_RUNNING ": when it is back, \"pg_quorum restart --pending\" restarts it if a setting waits for that");
	}
	else if (pgq_rolling_member_can_restart(view, member, reason) && (blocker = get_restart_blocker(member)) == NULL)
	{
		/* A late member knows no password that is changed from now on. */
		if (!member->is_self && !member->late && !step->lowers_limits && member_accepts_clients(member, reason))
			strlcat(boot_nonce, ACCEPTED_CLIENTS_MARK, sizeof(boot_nonce));
		update_step_state(step, "restarting", boot_nonce, NULL);
	}
	else
		wait_or_fail(step, blocker != NULL ? blocker : reason);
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

		begin_spi_transaction();
		values[0] = CStringGetTextDatum(successor);
		done = SPI_execute_with_args("SELECT quorum.switchover(nullif($1, ''))", 1, types, values,
									 NULL, false, 0) == SPI_OK_SELECT;
		commit_spi_transaction();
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
restart_leader(Step *step, const QuorumView *view, const QuorumMemberView *self)
{
	static uint64 tried_at = 0;
	bool		only_voter = pgq_rolling_is_only_voter(view);
	PgqRestartStep		restart = {.step_id = (uint64) step->number, .timeout_s = step->timeout_s,
	.lowers_limits = step->lowers_limits && only_voter};
	char		reason[QUORUM_REASON_SIZE] = "no other member has taken over";

	if (tried_at != 0 && pgq_now_mono() - tried_at < RETRY_INTERVAL_US)
		return;
	tried_at = pgq_now_mono();
	if (!pgq_preflight_can_start(reason) || !pgq_rolling_member_can_restart(view, self, reason))
	{
		wait_or_fail(step, reason);
		return;
	}
	if (!pgq_fallback_arm_for_step(&restart))
		return;
	if (only_voter)
	{
		while (!pgq_listener_drain_poll())
			;
		pgq_request_restart(PGQ_RESTART_FAST, "its turn in a rolling restart has come");
	}
	else if (!call_switchover(step->successor, reason))
	{
		(void) pgq_fallback_record_step_skipped(&restart);
		wait_or_fail(step, reason);
	}
	tried_at = pgq_now_mono();
}

/* A standby that had no leader when its turn came has not obeyed (settings/restart_step.c). */
static void
rebroadcast_step(Step *step)
{
	uint64		now = pgq_now_mono();

	if (now < step->repeat_at)
		return;
	step->repeat_at = now + (now - step->since);
	begin_spi_transaction();
	pgq_broadcast_begin_change();
	commit_spi_transaction();
}

static void
advance_step(Step *step, const QuorumView *view)
{
	const QuorumMemberView *member = quorum_view_find_name(view, step->member);
	char		reason[QUORUM_REASON_SIZE];

	if (member == NULL)
		update_step_state(step, "done", NULL, "it was removed");
	else if (!step->started)
		start_step_if_safe(step, view, member);
	else if (pgq_member_boot_nonce(member) == step->boot_nonce && member->is_self)
		restart_leader(step, view, member);
	else if (pgq_member_boot_nonce(member) == step->boot_nonce)
	{
		rebroadcast_step(step);
		wait_or_fail(step, "it has not restarted: the server log there says why; a member with an older release of pg_quorum has to be restarted by hand");
	}
	else if (PGQ_NONCE_SHOWS_FALLBACK(pgq_member_boot_nonce(member)))
	{
		revert_pending_settings();
		update_step_state(step, "failed", NULL, "it was not healthy with its new settings, and has the old ones again: the server log there says why");
	}
	else if (!pgq_rolling_member_is_healthy(view, member, reason))
	{
		track_replay_progress(step, member);
		if (has_step_timed_out(step) && member->heard && member->stream_term != view->term)
			revert_pending_settings();	/* it goes back by itself at about the same time */
		wait_or_fail(step, reason);
	}
	else if (!step->accepted_clients || member_accepts_clients(member, reason))
	{
		requeue_rejoined_members(view);
		update_step_state(step, "done", NULL, NULL);
	}
	else if (!has_step_timed_out(step))
		wait_or_fail(step, reason);
	else
	{
		bool		reverted = revert_pending_settings() > 0;

		update_step_state(step, "failed", NULL, psprintf("it lets no client in: %s", reason));
		if (reverted)
			append_restart_step(step);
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
	pgq_broadcast_resend_last_payload();
	if (!OidIsValid(DatumGetObjectId(arg)))
		proc_exit(0);
	context = AllocSetContextCreate(TopMemoryContext, "rolling restart", ALLOCSET_DEFAULT_SIZES);
	while (pgq_shmem_copy_view(&view) && view.role == QUORUM_ROLE_LEADER && view.gate_open)
	{
		MemoryContextSwitchTo(context);
		if (!read_current_step(&step))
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
			begin_spi_transaction();
			pgq_rolling_replan_for_new_leader(&view);
			commit_spi_transaction();
			continue;
		}
		advance_step(&step, &view);
		MemoryContextReset(context);
		pgq_latch_sleep(POLL_MS);
	}
	proc_exit(0);
}

/* Without a leader nobody is healthy, whatever the settings are. */
static bool
is_local_server_healthy(const QuorumView *view)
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
is_rebroadcast_due(void)
{
	static bool done = false;
	uint64		since = pg_atomic_read_u64(&pgq_shared->gate_first_opened_at);

	if (done || since == 0 || pgq_now_mono() < since + REBROADCAST_DELAY_US)
		return false;
	done = true;
	return access("pg_logical/quorum_settings", F_OK) == 0;
}

void
pgq_rolling_restart_tick(const QuorumView *view)
{
	static BackgroundWorkerHandle *runner = NULL;
	PgqBgworkerSpec		job = {"pg_quorum restarts", "pgq_plan_main", BgWorkerStart_RecoveryFinished, true, 0};
	uint32		database;
	char		problem[QUORUM_REASON_SIZE];

	pgq_fallback_tick(is_local_server_healthy(view), view->leader != QUORUM_NO_NODE);
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	database = pgq_shared->restart_plan.database;
	LWLockRelease(pgq_shared->lock);
	if (database == 0 && pgq_fallback_is_lowering_limits() && view->role == QUORUM_ROLE_FOLLOWER &&
		view->leader != QUORUM_NO_NODE && pgq_preflight_can_start(problem))
		pgq_request_restart(PGQ_RESTART_FAST, "it answers no queries, and is not the next leader after all");
	if (view->role != QUORUM_ROLE_LEADER || !view->gate_open || pgq_bgworker_is_running(&runner) ||
		(database == 0 && !is_rebroadcast_due()))
		return;
	job.arg = UInt32GetDatum(database);
	(void) pgq_bgworker_start(&job, &runner);
}
