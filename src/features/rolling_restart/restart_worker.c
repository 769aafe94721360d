/*
 * restart_worker.c
 *	  Background worker that executes a rolling restart on the leader.
 *
 * The worker connects to the database that holds the plan and processes the rows of
 * quorum.restart_steps in order.  All persistent state is in that table, so after a failover or
 * switchover the next leader's worker continues the plan.  A step is done when its member is
 * healthy with a new boot nonce, no matter whether the plan, an operator or a failover caused the
 * restart.  If a member fails with its new settings, the plan stops and the cluster-wide settings
 * are reverted.
 *
 * The quorum worker starts this worker from pgq_rolling_check_fallback_and_launch_worker().  Even
 * without a plan, it is started once after this server becomes the leader, to repeat the last
 * broadcast record for members that missed it (broadcast/broadcast_record.c).
 *
 * See restart_plan_funcs.c for how a plan is built, and settings/rolling_restart_step.c for how a
 * standby executes its step.  The plan summary in shared memory is protected by pgq_shared->lock.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "executor/spi.h"
#include "postmaster/bgworker.h"
#include "postmaster/bgwriter.h"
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
#include "maintenance/blocking_tasks_and_probes.h"
#include "preflight/preflight.h"
#include "rolling_restart.h"
#include "sql/sql.h"
#include "commit/switchover_target_connectable.h"

#define POLL_MS				100
#define REPORT_DELAY_US		(15 * UINT64CONST(1000000))	/* wait this long before recording why a
														 * step is delayed */
#define PROGRESS_INTERVAL_US	(5 * UINT64CONST(1000000))	/* between reports of a backlog */
#define MEMBER_DOWN_US		(30 * UINT64CONST(1000000))	/* skip a member that is unreachable for
														 * this long */
#define RETRY_INTERVAL_US	(2 * UINT64CONST(1000000))	/* between switchover attempts, and between
														 * other costly retries */

/*
 * How long a new leader serves clients before it writes the last broadcast record (the WAL record
 * that distributes cluster-wide settings and the restart plan) again, for members that missed it.
 */
#define REBROADCAST_DELAY_US	(5 * UINT64CONST(1000000))

/* The current row of quorum.restart_steps, and the worker's in-memory state for it. */
typedef struct Step
{
	int64		number;
	char		member[QUORUM_NAME_SIZE];
	char		successor[QUORUM_NAME_SIZE];	/* member to hand over to; empty to pick the best */
	bool		lowers_limits;	/* restart with lower max_connections etc.; see
								 * restart_plan_funcs.c */
	int			timeout_s;
	bool		started;
	uint64		boot_nonce;		/* random ID of the member's server run before its restart */
	uint64		since;			/* monotonic time when we first saw the step in this state */
	uint64		progress_at;	/* monotonic time when the member's replay last advanced */
	uint64		replayed;		/* the member's replay LSN at the last check */
	uint64		least_backlog;	/* smallest replay backlog that the step has waited for; 0 = none */
	uint64		report_at;		/* monotonic time at which to record that backlog again */
	XLogRecPtr	checkpoint_lsn; /* a checkpoint was requested at this position; 0 = not yet */
	uint64		repeat_at;		/* monotonic time at which to broadcast the step again */
	bool		reason_recorded;	/* the reason for a delay has been written to the table */
	bool		accepted_clients;	/* the member accepted clients before its restart */
} Step;

/*
 * The column quorum.restart_steps.life stores the member's boot nonce from before its restart.  We
 * append this mark if the member accepted client connections then (Step.accepted_clients), so that
 * a worker on the next leader knows it too.
 */
#define ACCEPTED_CLIENTS_MARK			"+"

/* ---- access to quorum.restart_steps ---- */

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

/*
 * Return a column (numbered from 1) of the first row of the last SPI result, or "" if it is null.
 */
static const char *
get_spi_column(int number)
{
	char	   *value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, number);

	return value != NULL ? value : "";
}

/*
 * Load the first unfinished step into *step, resetting the timers if it is a different step or has
 * changed state.  Returns false if the plan has ended.
 */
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
			step->least_backlog = 0;
			step->report_at = 0;
			step->checkpoint_lsn = InvalidXLogRecPtr;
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

/*
 * Set the state of a step in a transaction of its own, and broadcast it to all members.  A NULL
 * boot_nonce leaves that column unchanged; a NULL reason clears the reason.  The state "failed"
 * also cancels all waiting steps.
 */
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
	char		nulls[] =
		{' ', ' ', boot_nonce != NULL ? ' ' : 'n', reason != NULL ? ' ' : 'n', '\0'};

	begin_spi_transaction();
	values[1] = CStringGetTextDatum(state);
	values[2] = boot_nonce != NULL ? CStringGetTextDatum(boot_nonce) : (Datum) 0;
	values[3] = reason != NULL ? pgq_valid_text_datum(reason) : (Datum) 0;
	if (SPI_execute_with_args(update, 4, types, values, nulls, false, 0) != SPI_OK_UPDATE ||
		(strcmp(state, "failed") == 0 && SPI_execute(cancel, false, 0) != SPI_OK_UPDATE))
		elog(ERROR, "could not change quorum.restart_steps");
	pgq_broadcast_mark_xact_changes_config();
	commit_spi_transaction();
	if (strcmp(state, "failed") == 0)
		ereport(WARNING,
				(errmsg("quorum: the rolling restart stopped at member \"%s\"", step->member),
				 errdetail("%s.", reason),
				 errhint("The remaining steps were canceled. Correct the cause, then use "
						 "\"pg_quorum restart\" for the remaining members.")));
}

/* ---- reverting settings after a failed restart ---- */

/*
 * Return true if the parameter's running value came from postgresql.auto.conf but is no longer in
 * that file.  This is the case after a cluster-wide setting was reset, which also deletes its row.
 */
static bool
was_removed_from_auto_conf(const ConfigVariable *written, const struct config_generic *guc)
{
	const char *file = guc != NULL ? guc->sourcefile : NULL;
	const char *name = file != NULL ? strrchr(file, '/') : NULL;

	return name != NULL && strcmp(name + 1, PG_AUTOCONF_FILENAME) == 0 &&
		pgq_config_find_value(written, guc->name) == NULL;
}

/*
 * Revert the cluster-wide settings that are pending a restart on this leader to their running
 * values.  Returns the number of settings reverted.
 *
 * The leader has not restarted yet, so its running values are the ones that all members had before
 * the change.  Reverting them everywhere prevents a later, unattended restart from picking up the
 * bad values.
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
	pgq_broadcast_mark_xact_changes_config();
	for (const ConfigVariable *setting = pgq_config_list_pending_restart(); setting != NULL;
		 setting = setting->next)
	{
		const struct config_generic *guc = pgq_find_setting(setting->name);
		bool		is_default = guc != NULL && guc->source == PGC_S_DEFAULT;
		Datum		values[] = {CStringGetTextDatum(setting->name),
		CStringGetTextDatum(setting->value)};

		if (SPI_execute_with_args(is_default ? delete : update, is_default ? 1 : 2, types, values,
								  NULL, false, 0) < 0 ||
			(SPI_processed == 0 && was_removed_from_auto_conf(written, guc) &&
			 SPI_execute_with_args(insert, 2, types, values, NULL, false, 0) < 0))
			elog(ERROR, "could not change quorum.setting_values");
		if (SPI_processed == 0)
			continue;
		count++;
		ereport(WARNING,
				(errmsg("quorum: cluster-wide setting \"%s\" was reverted and is now %s", setting->name,
						is_default ? "unset" : setting->value),
				 errdetail("A member did not start with the new value, or did not accept clients with it.")));
	}
	commit_spi_transaction();
	return count;
}

/* Append a step that restarts the same member again, so that it picks up the reverted settings. */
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
	pgq_broadcast_mark_xact_changes_config();
	commit_spi_transaction();
}

/* ---- members that were down when their step was due ---- */

/*
 * Set the step that was skipped because the member was down back to "waiting", unless the plan was
 * stopped or has failed.  The caller must be connected to SPI.
 */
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
	pgq_broadcast_mark_xact_changes_config();
}

/*
 * Queue a restart again for each member that was skipped because it was down, has since come back,
 * and still has settings pending a restart.  Such a member runs with its old settings and could
 * become the next leader.
 *
 * We call this before marking each step done, because the rolling restart ends with its last step.
 * If a member comes back too late for that, the "reason" column of its row tells the operator what
 * to run.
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

/* ---- executing a step ---- */

/* Return true if the step's timeout has elapsed since its last state change or replay progress. */
static bool
has_step_timed_out(const Step *step)
{
	return pgq_now_mono() -
		Max(step->since, step->progress_at) > (uint64) step->timeout_s * 1000000;
}

/*
 * Restart the step's timeout if the member's replay has advanced.  After a restart, a busy server
 * may need a long time to replay the WAL since its last checkpoint.  That delay must not be blamed
 * on its new settings.
 */
static void
track_replay_progress(Step *step, const QuorumMemberView *member)
{
	if (member->replay_lsn > step->replayed)
		step->progress_at = pgq_now_mono();
	step->replayed = member->replay_lsn;
}

/* Record why a step is delayed, once, after REPORT_DELAY_US. */
static void
record_delay(Step *step, const char *reason)
{
	if (step->reason_recorded || pgq_now_mono() - step->since <= REPORT_DELAY_US)
		return;
	step->reason_recorded = true;
	update_step_state(step, step->started ? "restarting" : "waiting", NULL, reason);
}

/*
 * Handle a step that cannot proceed yet.  Records the reason, and fails the step, and with it the
 * plan, when the step times out.
 */
static void
wait_or_fail(Step *step, const char *reason)
{
	if (has_step_timed_out(step))
		update_step_state(step, "failed", NULL, psprintf("%s for %d s", reason, step->timeout_s));
	else
		record_delay(step, reason);
}

/*
 * Handle a step that waits for the replay of a member, and keep "reason" current in the table.  The
 * step times out only if the backlog does not shrink (rule T14).
 */
static void
wait_for_replay(Step *step, const QuorumMemberView *member, const char *reason)
{
	uint64		now = pgq_now_mono();

	if (step->least_backlog == 0 || member->replay.bytes < step->least_backlog)
	{
		step->least_backlog = member->replay.bytes;
		step->progress_at = now;
	}
	if (has_step_timed_out(step))
		update_step_state(step, "failed", NULL, psprintf("%s; the backlog has not shrunk for %d s",
														 reason, step->timeout_s));
	else if (now >= step->report_at)
	{
		step->report_at = now + PROGRESS_INTERVAL_US;
		step->reason_recorded = false;
		update_step_state(step, step->started ? "restarting" : "waiting", NULL, reason);
	}
}

/*
 * Return true if the standby will have little WAL to replay after its restart.  Otherwise work
 * toward that (rule T15).
 *
 * A clean shutdown makes a restartpoint, but only at the last checkpoint record.  We therefore
 * write a checkpoint just before the request to restart, which the standby also gets by replay.
 */
static bool
prepare_standby_restart(Step *step, const QuorumMemberView *member)
{
	char		replay[QUORUM_REASON_SIZE];

	if (step->checkpoint_lsn == InvalidXLogRecPtr)
	{
		if (member->member.kind == QUORUM_VOTER && member->replay.must_wait &&
			pgq_switchover_is_checked())
		{
			wait_for_replay(step, member, psprintf("it %s", pgq_reason_for_replay(member, replay)));
			return false;
		}
		step->checkpoint_lsn = GetXLogInsertRecPtr();
		RequestCheckpoint(CHECKPOINT_FAST | CHECKPOINT_FORCE);
	}

	/* The restart is safe without the checkpoint, so a slow one does not fail the step. */
	if (pgq_last_checkpoint_redo() >= step->checkpoint_lsn || has_step_timed_out(step))
		return true;
	record_delay(step, "the leader performs a checkpoint first");
	return false;
}

/*
 * Test a client connection to the member, in a transaction of its own.  On failure the error is
 * stored in reason.
 */
static bool
member_accepts_clients(const QuorumMemberView *member, char *reason)
{
	bool		accepted;

	begin_spi_transaction();
	accepted = pgq_canary_member_accepts_clients(&member->member, reason);
	commit_spi_transaction();
	return accepted;
}

/*
 * Return a description of work that a restart of the member would abort, or NULL.  Each check opens
 * a connection, so a non-NULL result is cached for RETRY_INTERVAL_US.
 */
static const char *
get_restart_blocker(const QuorumMemberView *member)
{
	static uint64 checked_at = 0;
	static const char *reason = NULL;

	if (reason != NULL && pgq_now_mono() - checked_at < RETRY_INTERVAL_US)
		return reason;
	begin_spi_transaction();
	reason = pgq_member_describe_running_backup_or_undo(&member->member, member->report.late);
	commit_spi_transaction();
	checked_at = pgq_now_mono();
	return reason;
}

/*
 * Move a waiting step to "restarting" if the cluster can do without the member and no long-running
 * work would be aborted.  The step is skipped if the member stays unreachable for MEMBER_DOWN_US.
 */
static void
start_step_if_safe(Step *step, const QuorumView *view, const QuorumMemberView *member)
{
	const char *blocker = NULL;
	char		reason[QUORUM_REASON_SIZE];
	uint64		nonce = pgq_member_boot_nonce(member->member.id);
	char		boot_nonce[32];

	snprintf(boot_nonce, sizeof(boot_nonce), "%08x%08x", (uint32) (nonce >> 32), (uint32) nonce);
	if (!member->is_self && !member->heard)
	{
		/*
		 * The member is down, so skip it after MEMBER_DOWN_US.  When it starts, it will load any
		 * updated binaries.  It may still need a restart for changed settings, because it receives
		 * those through the WAL only after it has started.
		 */
		if (pgq_now_mono() - step->since > MEMBER_DOWN_US)
			update_step_state(step, "done", NULL, REASON_NOT_RUNNING ": when it is back, "
																	 "\"pg_quorum restart "
																	 "--pending\" restarts it if a "
																	 "setting requires a restart");
	}
	else if (!pgq_rolling_member_can_restart(view, member, reason))
	{
		blocker = reason;
		step->checkpoint_lsn = InvalidXLogRecPtr;	/* it will be too old */
	}
	else if ((member->is_self || member->report.late || prepare_standby_restart(step, member)) &&
			 (blocker = get_restart_blocker(member)) == NULL)
	{
		/*
		 * Remember whether the member accepts client connections, so that we can check after its
		 * restart that it still does.  Skip this for a delayed standby: if a password is changed in
		 * the meantime, the standby will not have replayed that, and the second check would fail.
		 */
		if (!member->is_self && !member->report.late && !step->lowers_limits &&
			member_accepts_clients(member, reason))
			strlcat(boot_nonce, ACCEPTED_CLIENTS_MARK, sizeof(boot_nonce));
		update_step_state(step, "restarting", boot_nonce, NULL);
	}
	if (blocker != NULL)
		wait_or_fail(step, blocker);
}

/*
 * Call quorum.switchover(); an empty successor lets that function choose.  An error must not
 * terminate the worker, so it is caught: we return false and store its message in reason.
 */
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

/*
 * Execute the leader's own step.  The leader hands over to another voter, which makes it restart in
 * place as a standby.  If it is the only voter, it restarts directly.  Attempts are at least
 * RETRY_INTERVAL_US apart.
 */
static void
restart_leader(Step *step, const QuorumView *view, const QuorumMemberView *self)
{
	static uint64 tried_at = 0;
	bool		only_voter = pgq_rolling_is_only_voter(view);
	PgqRestartStep restart = {.step_id = (uint64) step->number, .timeout_s = step->timeout_s,
	.lowers_limits = step->lowers_limits && only_voter};
	char		reason[QUORUM_REASON_SIZE] = "no other member has taken over";

	if (tried_at != 0 && pgq_now_mono() - tried_at < RETRY_INTERVAL_US)
		return;
	tried_at = pgq_now_mono();
	if (!pgq_local_probe_can_restart(reason) || !pgq_rolling_member_can_restart(view, self, reason))
	{
		wait_or_fail(step, reason);
		return;
	}
	if (!pgq_fallback_save_settings_for_restart_step(&restart))
		return;
	if (only_voter)
	{
		while (!pgq_listener_drain_advance_and_check_done())
			;
		pgq_request_restart(PGQ_RESTART_FAST, "a rolling restart is restarting this member");
	}
	else if (!call_switchover(step->successor, reason))
	{
		const QuorumMemberView *successor = step->successor[0] != '\0' ?
			quorum_view_find_name(view, step->successor) :
			quorum_view_find(view, view->outlook.heir);

		(void) pgq_fallback_record_step_skipped(&restart);
		if (pgq_switchover_find_target_if_all_lack_slots(view, step->successor) != NULL)
			strlcat(reason, " (quorum.switchover_check = off accepts the loss)", sizeof(reason));
		if (successor != NULL && successor->replay.must_wait)
			wait_for_replay(step, successor, reason);
		else
			wait_or_fail(step, reason);
	}
	tried_at = pgq_now_mono();
}

/*
 * Write the broadcast WAL record that tells a standby to restart again, at doubling intervals.
 * This is needed because the standby ignores the request if it knows no leader at the moment it
 * replays the record (settings/rolling_restart_step.c).
 */
static void
rebroadcast_step(Step *step)
{
	uint64		now = pgq_now_mono();

	if (now < step->repeat_at)
		return;
	step->repeat_at = now + (now - step->since);
	begin_spi_transaction();
	pgq_broadcast_mark_xact_changes_config();
	commit_spi_transaction();
}

/*
 * Take the next action for the current step of a rolling restart: start the step, wait until the
 * member has restarted (its boot nonce changes), then wait until it is healthy and accepts clients.
 * If the member fails with its new settings, revert them and end the rolling restart.
 */
static void
advance_step(Step *step, const QuorumView *view)
{
	const QuorumMemberView *member = quorum_view_find_name(view, step->member);
	char		reason[QUORUM_REASON_SIZE];

	if (member == NULL)
		update_step_state(step, "done", NULL, "it was removed");
	else if (!step->started)
		start_step_if_safe(step, view, member);
	else if (pgq_member_boot_nonce(member->member.id) == step->boot_nonce && member->is_self)
		restart_leader(step, view, member);
	else if (pgq_member_boot_nonce(member->member.id) == step->boot_nonce)
	{
		rebroadcast_step(step);
		if (member->heard && member->replay.must_wait)
			wait_for_replay(step, member, psprintf("it %s", pgq_reason_for_replay(member, reason)));
		else if (pgq_lag_of_member(view, member).cause == QUORUM_LAG_RECEIVING)
		{
			track_replay_progress(step, member);
			wait_or_fail(step, "it has not received the request to restart");
		}
		else
			wait_or_fail(step, "it did not restart: see its server log");
	}
	else if (PGQ_NONCE_SHOWS_FALLBACK(pgq_member_boot_nonce(member->member.id)))
	{
		revert_pending_settings();
		update_step_state(step, "failed", NULL, "it was not healthy with the new settings and "
												"reverted to the old ones: see its server log");
	}
	else if (!pgq_rolling_member_is_healthy(view, member, reason))
	{
		track_replay_progress(step, member);
		if (has_step_timed_out(step) && member->heard && member->stream_term != view->term)
			revert_pending_settings();	/* the member falls back to its old settings at about the
										 * same time */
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

		update_step_state(step, "failed", NULL, psprintf("it rejects all clients: %s", reason));
		if (reverted)
			append_restart_step(step);
	}
}

/*
 * Entry point of the rolling restart background worker.
 *
 * It first writes the last broadcast WAL record again, for members that missed it.  It then
 * executes the rows of quorum.restart_steps until none are left or this server no longer accepts
 * writes as the leader.  arg is the OID of the database that holds that table, or InvalidOid to
 * only repeat the record.
 */
void
pgq_rolling_restart_main(Datum arg)
{
	static QuorumView view;
	static Step step;
	MemoryContext context;
	bool		adapted = false;

	pgq_bgworker_handle_signals(die);
	pgq_bgworker_connect_db_as_superuser(NULL, DatumGetObjectId(arg));
	pgq_broadcast_wal_log_last_payload_again();
	if (!OidIsValid(DatumGetObjectId(arg)))
		proc_exit(0);
	context = AllocSetContextCreate(TopMemoryContext, "rolling restart", ALLOCSET_DEFAULT_SIZES);
	while (pgq_shmem_copy_view(&view) && view.role == QUORUM_ROLE_LEADER && view.gate_open)
	{
		uint64		generation = pgq_rolling_restart_status_generation();

		MemoryContextSwitchTo(context);
		if (!read_current_step(&step))
		{
			pgq_rolling_restart_clear_status(generation);
			break;
		}
		MemoryContextSwitchTo(context);
		if (!adapted)
		{
			adapted = true;
			begin_spi_transaction();
			pgq_rolling_replan_if_lowering_limits(&view);
			commit_spi_transaction();
			continue;
		}
		advance_step(&step, &view);
		MemoryContextReset(context);
		pgq_latch_sleep(POLL_MS);

		/* A waiting step may depend on quorum.switchover_check. */
		pgq_reload_config_if_pending();
	}
	proc_exit(0);
}

/*
 * Return true if this server is a leader that accepts writes, or a standby that acknowledges WAL to
 * the leader of the current term.  While the cluster has no leader, the result is false on every
 * member and does not indicate bad settings.
 */
static bool
is_local_server_healthy(const QuorumView *view)
{
	PgqStreamReport stream = pgq_shmem_get_stream();

	if (view->role == QUORUM_ROLE_LEADER)
		return view->gate_open;
	return stream.connected && stream.acking_term == view->term;
}

/*
 * Return true if this leader should now write the last broadcast WAL record again, for members that
 * missed it.  This is true at most once per quorum worker process, REBROADCAST_DELAY_US after the
 * leader began to serve clients, and only if such a record was ever written.
 */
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

/*
 * Do the periodic work for rolling restarts.  Called by the quorum worker once a second, on every
 * member.
 *
 * - Report this server's health to preflight/fallback_settings.c, which restores the old
 *   settings if a restart with new ones fails.
 * - If this standby was started with hot_standby off in order to become the next leader, but the
 *   rolling restart ended before that happened, restart it normally.
 * - On the leader, start the rolling restart worker if there are steps to execute or the last
 *   broadcast WAL record must be repeated.
 */
void
pgq_rolling_check_fallback_and_launch_worker(const QuorumView *view)
{
	static BackgroundWorkerHandle *runner = NULL;
	PgqBgworkerSpec job = {"pg_quorum restarts", "pgq_rolling_restart_main", BgWorkerStart_RecoveryFinished, true, 0};
	PgqRestartPlanStatus plan;
	uint32		database;
	char		problem[QUORUM_REASON_SIZE];

	pgq_fallback_disarm_or_revert_and_restart(is_local_server_healthy(view),
											  view->leader != QUORUM_NO_NODE);
	pgq_rolling_restart_copy_status(&plan);
	database = plan.database;
	if (database == 0 && pgq_fallback_is_lowering_limits() && view->role == QUORUM_ROLE_FOLLOWER &&
		view->leader != QUORUM_NO_NODE && pgq_preflight_can_start(problem))
		pgq_request_restart(PGQ_RESTART_FAST, "it does not answer queries, and did not become the leader");
	if (view->role != QUORUM_ROLE_LEADER || !view->gate_open || pgq_bgworker_is_running(&runner) ||
		(database == 0 && !is_rebroadcast_due()))
		return;
	job.arg = UInt32GetDatum(database);
	(void) pgq_bgworker_start(&job, &runner);
}
