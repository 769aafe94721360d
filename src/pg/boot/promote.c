/*
 * promote.c
 *	  Turns this standby into the primary of the timeline it was elected for.
 *
 * It does not decide who is elected (src/core) and does not open the gate (worker).
 * The startup process picks the timeline by itself, "newest history file + 1"; the
 * placeholders make that the elected term, the guard stops it when it is not.
 *
 * Rules: S4, R13 (logend.c), R15 (placeholders right before the signal), R17, R20 / V8
 * (guard), V18 (bounded gap), H34 (a paused replay goes on).
 */
#include "postgres.h"

#include <signal.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/condition_variable.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/pmsignal.h"
#include "utils/elog.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/log_event_watch.h"
#include "base/try_catch.h"
#include "boot.h"
#include "feature_hooks.h"
#include "preflight/preflight.h"
#include "redo/redo.h"
#include "wal/logend.h"
#include "wal/recycled_segments.h"
#include "wal/short_timeline_segment.h"
#include "wal/timeline.h"
#include "wal/walcopy.h"
#include "wal/walfiles.h"
#include "walarchive/walarchive.h"

/* The signal is sent again when the promotion has not happened by then. */
#define SIGNAL_AGAIN_US 1000000

static PgqLogLevelHook prev_log_level_check = NULL;

/* How long what a new primary starts waits for the gate: most open within some 10 ms. */
#define CALM_US_MAX		500000
#define CALM_LOOK_MS	20

/* Can a promotion read the end of the log? */
typedef enum LogReadiness
{
	LOG_READY,
	LOG_BEING_WRITTEN,			/* by a walreceiver that is about to end */
	LOG_NOT_READABLE
} LogReadiness;

static bool log_level_check(PgqLogLevel *newval, void **extra, GucSource source);
static void on_promotion(const char *message);
static void guard_check(TimeLineID tli);
static void let_clients_in(int code, Datum arg);
static LogReadiness prepare_log(void);
static bool prepare_timeline(QuorumTerm term, char *why);
static bool signal_promotion(char *why);

void
pgq_promote_init(void)
{
	pgq_log_watch_register(PGQ_LOG_EVENT_PROMOTION, on_promotion);
}

/* For every process of this boot: children inherit value and hook, reloads pass the hook. */
void
pgq_promote_keep_log_level(void)
{
	static bool installed = false;
	struct config_generic *setting;

	if (!installed)
	{
		setting = pgq_find_setting("log_min_messages");
		if (setting == NULL)
			elog(FATAL, "setting \"log_min_messages\" not found");
		prev_log_level_check = pgq_log_level_hook(setting);
		pgq_log_level_hook(setting) = log_level_check;
		installed = true;
	}
	if (pgq_watched_log_level() >= FATAL)
		SetConfigOption("log_min_messages", "log", PGC_POSTMASTER, PGC_S_OVERRIDE);
}

bool
pgq_promote(QuorumTerm term, char *why)
{
	static QuorumTerm signalled_term = 0;
	static uint64 signalled_at = 0;

	why[0] = '\0';
	pg_atomic_write_u64(&pgq_shared->elected_term, term);
	if (!RecoveryInProgress())
		return true;
	if (signalled_term == term && pgq_now_mono() < signalled_at + SIGNAL_AGAIN_US)
		return true;

	/* once promotion is under way the history file of our own term may be there */
	if (signalled_term != term)
	{
		LogReadiness readiness = prepare_log();

		if (readiness == LOG_BEING_WRITTEN)
			return true;		/* the core asks again */
		if (readiness == LOG_NOT_READABLE)
			return pgq_because(why, "the first segment of a timeline could not be completed");
		if (!prepare_timeline(term, why))
			return false;
	}
	SetRecoveryPause(false);
	if (!signal_promotion(why))
		return false;

	signalled_term = term;
	signalled_at = pgq_now_mono();
	return true;
}

/*
 * Withdraw the promotion request of a term that this member has lost, together with its placeholder
 * history files.  Does nothing if there is no request.  Called by the quorum worker whenever it is
 * not the leader.
 *
 * The startup process acts on the request only at the end of replay, which may be much later.  The
 * guard would then have to restart the server, and the WAL would be replayed again.  If the startup
 * process has already taken the request, the promotion may have passed the guard and still needs
 * the placeholders.  The file does not tell, because pgq_promote() creates it again every second.
 */
void
pgq_promote_withdraw(void)
{
	TimeLineID	tli = 0;

	if (pg_atomic_exchange_u64(&pgq_shared->elected_term, 0) == 0 || !RecoveryInProgress() ||
		unlink(PROMOTE_SIGNAL_FILE) != 0 || PromoteIsTriggered())
		return;
	ereport(LOG, (errmsg("quorum: canceled the promotion because this member is no longer the elected leader")));
	(void) GetXLogReplayRecPtr(&tli);
	pgq_walfiles_remove_unused_placeholders(tli);
}

/*
 * The new history names the newest timeline on disk as its parent, whether or not a
 * byte of it is here.  A parent that begins after the end of our log would make a
 * timeline that ends before it begins (V6 iii).
 */
bool
pgq_promote_possible(QuorumWalPos log_end, char *why)
{
	PgqTimelines history = {0};
	TimeLineID	newest = pgq_walfiles_newest(true);
	XLogRecPtr	begin;
	bool		possible = false;

	/* a base backup brings no history file of its own timeline when no WAL of a switch is in it */
	newest = Max(newest, log_end.tli);
	if (log_end.tli == newest)
		return true;

	if (!pgq_timeline_load(&history, newest))
		snprintf(why, QUORUM_REASON_SIZE, "the history file of timeline %u is damaged", newest);
	else
	{
		begin = history.parts[history.count - 1].begin;
		possible = pgq_timeline_contains_ours(&history, log_end.tli, log_end.lsn) &&
			begin <= log_end.lsn;
		if (!possible)
			snprintf(why, QUORUM_REASON_SIZE,
					 "the WAL ends at %X/%X of timeline %u, but the newest history file is of timeline %u, which begins at %X/%X",
					 LSN_FORMAT_ARGS(log_end.lsn), log_end.tli, newest, LSN_FORMAT_ARGS(begin));
	}
	free(history.parts);
	return possible;
}

/*
 * A promotion reads the last record again, from the newest timeline that has its segment: that
 * may be no more than the begin of a copy.  And the newest timeline becomes a part of the next
 * one's history, with or without bytes (P6).
 *
 * That reads up to two segments, twice, which may take longer than a lease.  Then the term is lost,
 * and the next one must not be lost like it.
 */
static LogReadiness
prepare_log(void)
{
	static QuorumWalPos seen;	/* newest timeline and end of the log that was made ready */
	QuorumWalPos now;
	TimeLineID	tli = 0;
	TimeLineID	redo_tli;
	XLogRecPtr	redo;

	now.lsn = GetXLogReplayRecPtr(&tli);
	now.tli = pgq_walfiles_newest(true);
	if (tli == now.tli)
		return LOG_READY;

	if (pgq_shmem_get_stream().connected)
		return LOG_BEING_WRITTEN;
	if (seen.tli == now.tli && seen.lsn == now.lsn)
		return LOG_READY;

	GetOldestRestartPoint(&redo, &redo_tli);
	if (!pgq_walcopy_finish(redo))
		return LOG_NOT_READABLE;
	seen = now;
	return LOG_READY;
}

static bool
prepare_timeline(QuorumTerm term, char *why)
{
	TimeLineID	newest = pgq_walfiles_newest(false);

	if (term <= newest)
		return pgq_because(why, "a history file for timeline %u already exists, but this member "
								"was elected for term %u",
						   newest, term);
	if (term - newest > 2 * QUORUM_TERM_GAP_MAX)	/* that of a forced leader, at most */
		return pgq_because(why, "term %u is too far ahead of timeline %u, the newest timeline on this server", term,
						   newest);
	if (!pgq_walfiles_fill(term - 1))
		return pgq_because(why, "could not write the history files of the skipped terms");
	return true;
}

/* As pg_promote() does it: works while recovery runs, hot standby open or not. */
static bool
signal_promotion(char *why)
{
	int			fd = BasicOpenFile(PROMOTE_SIGNAL_FILE, O_WRONLY | O_CREAT | PG_BINARY);

	if (fd < 0)
		return pgq_because(why, "could not create file \"%s\": %s", PROMOTE_SIGNAL_FILE,
						   strerror(errno));
	close(fd);
	if (kill(PostmasterPid, SIGUSR1) != 0)
	{
		snprintf(why, QUORUM_REASON_SIZE, "could not signal the postmaster: %s", strerror(errno));
		(void) unlink(PROMOTE_SIGNAL_FILE);
		return false;
	}
	return true;
}

static bool
log_level_check(PgqLogLevel *newval, void **extra, GucSource source)
{
	if (prev_log_level_check && !prev_log_level_check(newval, extra, source))
		return false;
	if (pgq_watched_level_of(*newval, *extra) < FATAL)
		return true;
	return pgq_log_level_set_to_log(newval, extra, source, prev_log_level_check);
}

/*
 * The startup process says which timeline it has chosen before it writes any file of
 * it: the last moment at which a promotion leaves no trace.
 */
static void
on_promotion(const char *message)
{
	const char *number = message != NULL ? message + strcspn(message, "0123456789") : "";

	/* The message may be translated.  Its only number is the timeline; without one, we get 0. */
	guard_check((TimeLineID) strtoul(number, NULL, 10));
}

/* Set *(bool *) is_complete, and if the WAL is complete, prepare the files for a new timeline. */
static void
prepare_wal_files(void *is_complete)
{
	*(bool *) is_complete = pgq_logend_reached();
	if (!*(bool *) is_complete)
		return;
	pgq_short_timeline_ensure_segments();
	pgq_archive_rebuild_status_files();
	pgq_unlogged_restore();
}

/* Returns only when the promotion may go on. */
static void
guard_check(TimeLineID tli)
{
	bool		elected;
	bool		to_target = recoveryTarget != RECOVERY_TARGET_UNSET;
	bool		again;
	bool		is_complete = false;
	const ErrorData *error;

	if (pgq_shared == NULL ||
		(pgq_shared->boot_membership == PGQ_NO_MEMBER && !pgq_is_member()))
		return;
	elected = pgq_is_member() && tli != 0 &&
		pg_atomic_read_u64(&pgq_shared->elected_term) == tli &&
		pg_atomic_read_u64(&pgq_shared->fence_term) == tli;
	error = elected ? pgq_try_catch(prepare_wal_files, &is_complete) : NULL;
	if (error != NULL)
	{
		pgq_request_restart(PGQ_RESTART_IMMEDIATE, psprintf("its promotion failed: %s", error->message));
		_exit(2);
	}
	if (is_complete)
	{
		pgq_restart_mark_standby();	/* PostgreSQL exits if it cannot remove standby.signal */
		pgq_redo_locks_make_room_at_promotion();
		pgq_features_before_promote();
		if (pgq_optimize_recovery)
			pgq_recycled_segments_move_to_timeline(tli);
		pgq_timeline_tag_after_creation(tli);
		before_shmem_exit(let_clients_in, (Datum) 0);
		return;
	}

	/*
	 * A recovery that ends in a promotion by itself would only do it again; and a boot that
	 * does not know of the damage would take the log for whole.
	 */
	again = access(STANDBY_SIGNAL_FILE, F_OK) != 0 || (elected && !pgq_logend_keep());
	again |= to_target;
	if (!again)
	{
		/* A copy may never be able to start as a member. */
		if (pgq_shared->boot_membership == PGQ_MEMBER)
			pgq_wait_until_restart_possible("it must be a standby");
		pg_atomic_write_u32(&pgq_shared->restart_mode, PGQ_RESTART_IMMEDIATE);
	}
	ereport(LOG,
			(elected ?
			 errmsg("quorum: promotion to timeline %u canceled: the WAL of this member is "
					"damaged", tli) :
			 errmsg("quorum: promotion to timeline %u canceled: this member was not elected in "
					"term %u",
					tli, tli),
			 again ? errdetail("The server is shutting down.") :
			 errdetail("The server will restart automatically as a standby."),
			 to_target ?
			 errhint("A member of a cluster must not have a recovery target, because only an "
					 "election may promote a member. Remove the recovery_target settings from the "
					 "configuration of this server.") :
			 pgq_is_member() ?
			 errhint("Only an election can promote a member. If there is no leader, see the column "
					 "\"reason\" of quorum.members.") :
			 errhint(PGQ_INDEPENDENT_HINT)));

	/* the postmaster takes it for a failed startup, exits, and comes back as a standby */
	_exit(2);
}

/*
 * The postmaster starts autovacuum and background workers when the startup process ends.  Clients
 * and followers, for whom it makes processes at that moment, need none of these.  Without hot
 * standby nobody would be let in before that end.
 */
static void
let_clients_in(int code, Datum arg pg_attribute_unused())
{
	uint64		until = pgq_now_mono() + CALM_US_MAX;

	if (code != 0 || RecoveryInProgress() || !HotStandbyActive())
		return;
	ConditionVariablePrepareToSleep(&pgq_shared->taking_over_cv);
	while ((pg_atomic_read_u32(&pgq_shared->taking_over) != 0 || pgq_gate_just_opened()) &&
		   PostmasterIsAlive() && pgq_now_mono() < until)
		(void) ConditionVariableTimedSleep(&pgq_shared->taking_over_cv, CALM_LOOK_MS,
										   PG_WAIT_EXTENSION);
	ConditionVariableCancelSleep();
}
