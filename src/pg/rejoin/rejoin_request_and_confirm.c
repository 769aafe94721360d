/*
 * rejoin_request_and_confirm.c
 *	  Request a rewind or clone, and confirm its result.
 *
 * The quorum worker writes the rejoin journal and restarts the server in place; rejoin.c does the
 * work at the next start.  The member is durably marked as recovering before that (rule R14).  The
 * journal is removed only when the data is consistent and the member streams again, because
 * pg_rewind can report success for unusable data (rule R11, hazard H65).
 *
 * A failed rewind is retried with increasing delays.  A clone is requested instead after too many
 * failures in one term, or if a rewind cannot help, for example because old WAL is gone (hazard
 * H68).  If cloning is not possible, the server stays up as it is.  It then retries only once an
 * hour, because every attempt is a restart.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "storage/ipc.h"
#include "utils/timestamp.h"

#include "base/files.h"
#include "base/history.h"
#include "base/program.h"
#include "core/quorum_walpos.h"
#include "datadir/rejoin_data_files.h"
#include "preflight/preflight.h"
#include "rejoin.h"
#include "state/damage_marker_files.h"
#include "wal/ack_floor.h"
#include "wal/consistent.h"
#include "wal/timeline.h"

#define ATTEMPTS_MAX			3	/* failed rewinds in one term before we clone instead */
#define RETRY_MS				2000	/* delay after the first failed rewind; doubled each time */
#define UNREACHABLE_RETRY_MS	60000	/* delay while the leader to rewind from is unreachable */
#define PROBE_WINDOW_US			UINT64CONST(5000000)	/* probing stops unless the rewind is
														 * requested again within this time */
#define PROBE_INTERVAL_US		UINT64CONST(1000000)	/* delay between probes of the source;
														 * doubled each time */
#define PROBE_INTERVAL_MAX_US	UINT64CONST(16000000)
#define CLONE_RETRY_MS			20000	/* delay before a clone; doubled after each failure */
#define MAX_RETRY_MS			3600000	/* longest delay, used if no clone is possible */
#define CLAIM_WAIT_MS			5000
#define CLAIM_POLL_MS			10
#define LIST_WAIT_US			UINT64CONST(60000000)

static bool requested = false;
static uint64 probe_until = 0;	/* monotonic time until which the source is probed */
static bool knew_quorum_position = false;	/* rule W15 had a position on the last discarded
											 * timeline, and has thus tested the discarded WAL */

/* A completed rewind or clone that has not been written to quorum.history yet. */
static struct
{
	PgqJournal	journal;
	QuorumTerm	term;			/* term in which it completed; 0 if nothing is pending */
	double		ms;				/* duration from the request to completion */
	uint64		until;			/* monotonic deadline for the list of lost transactions */
}			pending_history;

static bool leader_removed_needed_wal(void);
static bool plan_clone_for_missing_wal(PgqJournal *journal, const PgqJournal *last, QuorumTerm term,
									   char *reason);
static bool plan_retry_or_clone(PgqJournal *journal, const PgqJournal *last, char *reason);
static const char *history_event_name(const PgqJournal *journal);
static void write_history_at_exit(int code, Datum arg);
static void write_history_entry(void);

/*
 * Set or clear the flag that says that the next start may rewind and so discard WAL.
 *
 * While the flag is set, this member acknowledges no WAL.  It must be set before the member can
 * start to follow another leader.  Otherwise the rewind could discard WAL that was acknowledged to
 * that leader.
 */
static void
set_rewind_flag(bool value)
{
	pg_atomic_write_u32(&pgq_shared->rewind_begun, value);
}

/*
 * Return true if the next start might find this journal although writing it failed.  A failed write
 * can still have reached the disk.
 */
static bool
journal_may_be_on_disk(const PgqJournal *journal)
{
	PgqJournal	found;

	return !pgq_journal_read(&found) || found.requested_at == journal->requested_at;
}

/* Return the end of the replayed WAL, or of the diverged WAL whose replay is skipped (rule W17). */
static QuorumWalPos
end_of_local_wal(void)
{
	QuorumWalPos replayed = {0, InvalidXLogRecPtr};
	QuorumWalPos diverged;

	replayed.lsn = GetXLogReplayRecPtr(&replayed.tli);
	diverged = pgq_shmem_get_stream().diverged_end;
	return diverged.lsn > replayed.lsn ? diverged : replayed;
}

/*
 * Request a rewind or clone from "source", the leader of "term": write the rejoin journal and
 * restart in place.  Called by the quorum worker after the member's "recovering" flag is durable.
 *
 * Returns false, with "reason" (QUORUM_REASON_SIZE bytes) set, if no attempt can be made now, for
 * example because the retry delay has not elapsed.  The caller should simply call again later; that
 * is cheap.
 */
bool
pgq_rejoin_restart_for_rewind_or_clone(const QuorumMember *source, QuorumTerm term, char *reason)
{
	PgqJournal	journal;
	PgqJournal	last = {0};

	if (requested)
		return true;
	reason[0] = '\0';
	if (!RecoveryInProgress())
		strlcpy(reason, "it is not a standby yet", QUORUM_REASON_SIZE);
	else if (source->id == pgq_shared->boot_node_id || source->pg_port == 0)
		strlcpy(reason, "no leader to rewind from is known", QUORUM_REASON_SIZE);
	else if (term < pg_atomic_read_u64(&pgq_shared->fence_term))
		strlcpy(reason, "this member has voted in a later term than the leader's", QUORUM_REASON_SIZE);
	else if (!pgq_journal_read(&last))
		strlcpy(reason, "the progress file of the last rewind cannot be read", QUORUM_REASON_SIZE);
	if (reason[0] != '\0' || !pgq_rejoin_meets_rewind_requirements(reason))
		return false;

	memset(&journal, 0, sizeof(journal));
	journal.phase = PGQ_REJOIN_REQUESTED;
	journal.attempts = 1;
	journal.requested_at = GetCurrentTimestamp();
	if (pgq_clone_is_requested_by_operator() &&
		pg_atomic_read_u32(&pgq_shared->clone_requested) != 0)
	{
		journal.phase = PGQ_REJOIN_WANTS_CLONE;
		strlcpy(journal.reason, PGQ_CLONE_OPERATOR_REASON, sizeof(journal.reason));
	}
	else if (leader_removed_needed_wal() || pg_atomic_read_u32(&pgq_shared->clone_requested) != 0)
	{
		if (!plan_clone_for_missing_wal(&journal, &last, term, reason))
			return false;
	}
	else if (last.phase != PGQ_REJOIN_NONE && last.term == term)
	{
		if (!plan_retry_or_clone(&journal, &last, reason))
			return false;
	}

	/* This runs a program, so it must not be repeated while the retry delay lasts. */
	if (!pgq_preflight_can_start(reason))
		return false;
	journal.term = term;
	journal.source = source->id;
	strlcpy(journal.source_name, source->name, sizeof(journal.source_name));
	strlcpy(journal.source_host, source->host, sizeof(journal.source_host));
	journal.source_port = source->pg_port;
	journal.end = end_of_local_wal();
	set_rewind_flag(true);
	if (!pgq_journal_write(&journal) && !journal_may_be_on_disk(&journal))
	{
		set_rewind_flag(false);
		return pgq_because(reason, "the progress file of the rewind could not be written");
	}
	requested = true;
	pgq_request_restart(PGQ_RESTART_FAST, pg_atomic_read_u32(&pgq_shared->clone_requested) != 0 ?
						"it has to be cloned" :
						"it has WAL that the leader does not have, and must be rewound");
	return true;
}

/*
 * Return true if this member meets the local requirements for a rewind.  Otherwise "reason"
 * (QUORUM_REASON_SIZE bytes) names what is missing.  Can be called in any child of the postmaster.
 */
bool
pgq_rejoin_meets_rewind_requirements(char *reason)
{
	char		path[MAXPGPATH];

	if (!XLogHintBitIsNeeded())
		strlcpy(reason, "neither wal_log_hints nor data checksums are on", QUORUM_REASON_SIZE);
	else if (!pgq_program_find("pg_rewind", path) || !pgq_program_find("psql", path))
		snprintf(reason, QUORUM_REASON_SIZE, "program \"%.100s\" was not found", path);
	else
		return pgq_parking_possible(reason);
	return false;
}

/* Like pgq_rejoin_meets_rewind_requirements(), but also test the restart (hazard H242). */
bool
pgq_rejoin_can_rewind(char *reason)
{
	return pgq_rejoin_meets_rewind_requirements(reason) && pgq_preflight_can_start(reason);
}

/*
 * Stop acknowledging, and wait a limited time until the quorum worker has stored the end of the WAL
 * as this member's claim (rule W16).  Called in the startup process, if copied data are unusable.
 */
void
pgq_rejoin_store_claim(void)
{
	set_rewind_flag(true);
	pg_memory_barrier();
	for (int ms = 0; ms < CLAIM_WAIT_MS && pg_atomic_read_u32(&pgq_shared->local_wal_read) != 0 &&
		 pg_atomic_read_u32(&pgq_shared->has_no_claim) != 0; ms += CLAIM_POLL_MS)
	{
		pgq_shmem_wake_worker();
		pg_usleep(CLAIM_POLL_MS * 1000L);
	}
}

/*
 * Return true if the walreceiver has found that the leader no longer has the next WAL that this
 * member needs (hazard H57).
 */
static bool
leader_removed_needed_wal(void)
{
	return pgq_shmem_get_stream().wal_missing_term != 0;
}

/*
 * Return true if wait_ms have passed between the last request and the new one.  Also returns true
 * if the clock was set back in between, which could otherwise extend the wait by hours.
 */
static bool
has_retry_delay_elapsed(const PgqJournal *last, const PgqJournal *journal, int wait_ms)
{
	return journal->requested_at < last->requested_at ||
		TimestampDifferenceExceeds(last->requested_at, journal->requested_at, wait_ms);
}

/*
 * Return the retry delay after a rewind or clone that could not connect to the leader, and let the
 * maintenance worker test the connection meanwhile.
 *
 * We prefer such tests to real attempts, because every attempt is a restart that disconnects local
 * readers.  The delay is:
 * - short, once a test has succeeded;
 * - the longest, if the leader rejected us, since that may last until its privileges or pg_hba.conf
 *   change.  This relies on the tests, so it applies only if hot standby lets the maintenance
 *   worker run;
 * - UNREACHABLE_RETRY_MS otherwise, as the leader may be out of connections or temporarily
 *   unreachable.
 */
static int
unreachable_retry_delay_ms(const PgqJournal *last)
{
	/* A message from the server starts with a severity and a colon, in any language. */
	bool		refused = strstr(last->reason, ":  ") != NULL;

	probe_until = pgq_now_mono() + PROBE_WINDOW_US;
	if (pg_atomic_read_u32(&pgq_shared->rewind_source_term) == last->term)
		return RETRY_MS;
	return refused && EnableHotStandby ? MAX_RETRY_MS : UNREACHABLE_RETRY_MS;
}

/*
 * Return true if the maintenance worker should now test whether the leader accepts a connection for
 * a rewind.  Called by the quorum worker.  The interval grows, because each failed probe adds a
 * line to the leader's server log.
 */
bool
pgq_rejoin_should_probe_leader(void)
{
	static uint64 next = 0;
	static uint64 pause = 0;
	uint64		now = pgq_now_mono();

	if (now >= probe_until)
		next = pause = 0;
	if (now >= probe_until || now < next)
		return false;
	pause = Min(Max(2 * pause, PROBE_INTERVAL_US), PROBE_INTERVAL_MAX_US);
	next = now + pause;
	return true;
}

/*
 * Return the delay before the next clone attempt.  It grows with each failure, because a failed
 * clone does no harm but costs a restart.
 */
static int
clone_retry_delay_ms(const PgqJournal *last)
{
	if (last->unreachable_count > 0)
		return unreachable_retry_delay_ms(last);
	return Min(CLONE_RETRY_MS << Min(Max(last->attempts - ATTEMPTS_MAX, 0), 8), MAX_RETRY_MS);
}

/*
 * Turn *journal into a clone request because WAL that this member needs has been removed or is
 * damaged; the local WAL has not diverged, so a rewind would not help.  Returns false, with "reason"
 * set, if cloning is not possible or the retry delay has not elapsed.
 */
static bool
plan_clone_for_missing_wal(PgqJournal *journal, const PgqJournal *last, QuorumTerm term,
						   char *reason)
{
	if (!pgq_clone_possible(reason))
		return false;
	if (last->phase != PGQ_REJOIN_NONE && last->term == term)
	{
		if (!has_retry_delay_elapsed(last, journal, clone_retry_delay_ms(last)))
			return pgq_because(reason, "%s", last->reason);
		journal->attempts = last->attempts + 1;
		journal->unreachable_count = last->unreachable_count;
	}
	journal->phase = PGQ_REJOIN_WANTS_CLONE;
	if (leader_removed_needed_wal() ||
		!pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_WAL, journal->reason))
		strlcpy(journal->reason, "its leader has removed the next WAL segment",
				sizeof(journal->reason));
	return true;
}

/*
 * After a failed attempt in the same term, set up *journal for another rewind, or for a clone if
 * rewinding has failed too often or cannot work.  Returns false, with "reason" set, if the retry
 * delay has not elapsed.
 */
static bool
plan_retry_or_clone(PgqJournal *journal, const PgqJournal *last, char *reason)
{
	bool		hopeless = last->phase == PGQ_REJOIN_HOPELESS;
	bool		clone = hopeless || last->attempts >= ATTEMPTS_MAX;
	char		no_clone[QUORUM_REASON_SIZE] = "";
	int			wait_ms = RETRY_MS << Min(Max(last->attempts - 1, 0), ATTEMPTS_MAX);

	if (clone && !pgq_clone_possible(no_clone))
		wait_ms = MAX_RETRY_MS;
	else if (last->unreachable_count > 0)
		wait_ms = unreachable_retry_delay_ms(last);
	else if (clone)
		wait_ms = hopeless ? 0 : clone_retry_delay_ms(last);
	if (wait_ms > 0 && !has_retry_delay_elapsed(last, journal, wait_ms))
	{
		const char *last_reason = last->phase == PGQ_REJOIN_FAILED || hopeless ? last->reason :
			"the last rewind did not help";

		if (no_clone[0] != '\0')
			snprintf(reason, QUORUM_REASON_SIZE, "needs a clone: %.110s; %.60s", last_reason, no_clone);
		else
			strlcpy(reason, last_reason, QUORUM_REASON_SIZE);
		return false;
	}
	journal->attempts = last->attempts + 1;
	journal->unreachable_count = last->unreachable_count;
	if (clone && no_clone[0] == '\0')
	{
		journal->phase = PGQ_REJOIN_WANTS_CLONE;
		snprintf(journal->reason, sizeof(journal->reason), "%d rewind%s failed: %.100s",
				 last->attempts, last->attempts == 1 ? "" : "s", last->reason);
	}
	return true;
}

/*
 * Return true if a rewind or clone is in place, but pgq_rejoin_mark_success_and_clean_up() has not
 * confirmed it yet.  Cheap once the result is false.
 */
bool
pgq_rejoin_awaits_verification(void)
{
	static int	known = -1;
	PgqJournal	journal;

	/*
	 * A false result can be cached: the journal enters PGQ_REJOIN_PLACED only during server
	 * startup.
	 */
	if (known != 0 && pgq_journal_read(&journal))
		known = journal.phase == PGQ_REJOIN_PLACED;
	return known > 0;
}

/*
 * After a rewind or clone, compare the saved position of the quorum (rule W15) with the fork point,
 * and forget it if it lies in the discarded WAL.  Called by the quorum worker at its start.
 */
void
pgq_rejoin_review_confirmed_position(void)
{
	QuorumWalPos confirmed = pgq_ack_floor_confirmed();
	PgqJournal	journal;

	if (!pgq_journal_read(&journal) || journal.phase != PGQ_REJOIN_PLACED)
		return;
	knew_quorum_position = confirmed.tli == journal.end.tli;
	if (quorum_walpos_compare(confirmed, journal.fork) > 0 &&
		(confirmed.tli <= journal.end.tli || journal.end.tli == 0))
		pgq_ack_floor_forget_confirmed();
}

/*
 * Declare a rewind or clone successful: remove the journal and working files, log the success, and
 * queue an entry for quorum.history.
 *
 * The quorum worker calls this when the member acknowledges WAL of the current term, or has started
 * to accept commits as the leader.  Does nothing until recovery is consistent (rule W16).
 */
void
pgq_rejoin_mark_success_and_clean_up(QuorumTerm term)
{
	PgqJournal	journal;
	long		seconds;
	int			microseconds;

	if (!pgq_rejoin_awaits_verification() || (RecoveryInProgress() && !pgq_data_consistent()) ||
		!pgq_journal_read(&journal))
		return;
	TimestampDifference(journal.requested_at, GetCurrentTimestamp(), &seconds, &microseconds);
	pgq_parking_clean();
	(void) unlink(PGQ_REJOIN_LOCK);
	pgq_journal_remove();
	pending_history.journal = journal;
	pending_history.term = term;
	pending_history.ms = seconds * 1000.0 + microseconds / 1000.0;
	pending_history.until = pgq_now_mono() + LIST_WAIT_US;
	ereport(LOG,
			(errmsg("quorum: this member was %s and is %s in term %u, after %.0f ms", history_event_name(&journal),
					RecoveryInProgress() ? "following" : "leading", term, pending_history.ms)));
	before_shmem_exit(write_history_at_exit, (Datum) 0);
	pgq_rejoin_write_pending_history_entry();
}

static const char *
history_event_name(const PgqJournal *journal)
{
	return journal->cloned ? "cloned" : "rewound";
}

/*
 * Write the pending quorum.history entry for a completed rewind or clone.  Called periodically by
 * the quorum worker.  The entry includes the number of lost commits, so it is delayed by up to
 * LIST_WAIT_US until the list of lost transactions is built.
 */
void
pgq_rejoin_write_pending_history_entry(void)
{
	char		id[PGQ_ROLLBACK_ID_SIZE];

	if (pending_history.term == 0)
		return;
	pgq_rollback_id(&pending_history.journal, id);
	if (pgq_rollback_is_listed(id) || pgq_now_mono() >= pending_history.until)
		write_history_entry();
}

static void
write_history_at_exit(int code, Datum arg)
{
	if (pending_history.term != 0)
		write_history_entry();
}

/* Return true if no operator has decided that the diverged WAL was to be discarded (rule W15). */
static bool
was_discarded_automatically(const PgqJournal *journal)
{
	static PgqTimelines history;

	return strcmp(journal->reason, PGQ_CLONE_OPERATOR_REASON) != 0 &&
		journal->end.tli - journal->fork.tli < QUORUM_FORCE_TERM_GAP &&
		pgq_timeline_load(&history, pending_history.term) &&
		!pgq_timeline_was_forced_after(&history, journal->fork.tli);
}

/*
 * Report the completed rewind or clone in the server log and in quorum.history, including how much
 * local WAL after the fork point was lost.
 */
static void
write_history_entry(void)
{
	static PgqRollback rollback;
	const PgqJournal *journal = &pending_history.journal;
	bool		automatic = was_discarded_automatically(journal);
	bool		unconfirmed = automatic && knew_quorum_position;
	const char *verb = automatic ? "discarded" : "lost";
	char		lost[PGQ_HISTORY_DETAIL_SIZE];
	char		id[PGQ_ROLLBACK_ID_SIZE];

	pgq_rollback_id(journal, id);
	if (journal->fork.tli == 0)
		strlcpy(lost, "the point where its WAL diverged from the leader's is unknown", sizeof(lost));
	else if (journal->fork.tli == journal->end.tli && journal->end.lsn <= journal->fork.lsn)
		strlcpy(lost, "none of its WAL was lost", sizeof(lost));
	else if (pgq_rollback_read(id, &rollback) && rollback.commits >= 0)
		snprintf(lost, sizeof(lost),
				 "%s " INT64_FORMAT " %scommit%s, " UINT64_FORMAT " bytes from %X/%X to %X/%X, kept as %s",
				 verb, rollback.commits, unconfirmed ? "unconfirmed " : "", rollback.commits == 1 ? "" : "s",
				 journal->end.lsn - journal->fork.lsn,
				 LSN_FORMAT_ARGS(journal->fork.lsn), LSN_FORMAT_ARGS(journal->end.lsn), id);
	else
		snprintf(lost, sizeof(lost), "%s " UINT64_FORMAT " bytes from %X/%X to %X/%X, %s%s",
				 verb, journal->end.lsn - journal->fork.lsn,
				 LSN_FORMAT_ARGS(journal->fork.lsn), LSN_FORMAT_ARGS(journal->end.lsn),
				 rollback.end.tli != 0 ? "kept as " : "not kept", rollback.end.tli != 0 ? id : "");
	ereport(LOG,
			(errmsg("quorum: this member was %s from %s (member ID %u): %s",
					history_event_name(journal), journal->source_name, journal->source, lost)));
	pgq_history_tell(history_event_name(journal), pending_history.term, journal->source_name, lost,
					 pending_history.ms);
	pending_history.term = 0;
}
