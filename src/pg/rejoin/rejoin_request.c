/*
 * rejoin_request.c
 *	  In the worker: how a rewind is asked for, and how it is known to have helped.
 *
 * It does not carry it out: the next boot does (rejoin.c).  A rewind that failed is tried
 * again, later and later; when it has failed too often in one term, or cannot help, a clone
 * is asked for.  Where none may be made the server stays up as it is: every attempt is a
 * restart, so there is no more than one an hour then.
 *
 * Rules: R11, R14, H65 (streaming and consistent data prove it, not pg_rewind's word), H68.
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
#include "datadir/datadir.h"
#include "preflight/preflight.h"
#include "rejoin.h"

#define ATTEMPTS_MAX	3		/* rewinds in a term; then a clone */
#define RETRY_MS		2000	/* after the first attempt that failed; doubled each time */
#define UNASKED_MS		60000	/* while nobody has seen that the source can be asked */
#define LOOK_US			UINT64CONST(5000000)	/* the core asks for a rewind more often */
#define LOOK_PAUSE_US	UINT64CONST(1000000)	/* between two looks; doubled each time */
#define LOOK_PAUSE_US_MAX	UINT64CONST(16000000)
#define CLONE_MS		20000	/* before a clone; doubled after each that failed */
#define HOPELESS_MS		3600000 /* between two attempts where no clone may be made */
#define LIST_WAIT_US	UINT64CONST(60000000)

static bool begun = false;
static bool requested = false;
static uint64 look_until = 0;	/* mono: for a source that can be asked */

/* A return that worked, for quorum.history. */
static struct
{
	PgqJournal	journal;
	QuorumTerm	term;			/* 0 = none */
	double		ms;				/* since it was asked for */
	uint64		until;			/* mono: do not wait longer for the list of what was lost */
}			untold;

static bool wal_is_missing(void);
static bool clone_instead(PgqJournal *journal, const PgqJournal *last, QuorumTerm term,
						  char *why);
static bool attempt_again(PgqJournal *journal, const PgqJournal *last, char *why);
static const char *event_of(const PgqJournal *journal);
static void tell_at_exit(int code, Datum arg);
static void tell(void);

/* Before another leader can be accepted: whatever is acknowledged to that one has to stay. */
static void
say_begun(bool now)
{
	begun = now;
	pg_atomic_write_u32(&pgq_shared->rewind_begun, now);
}

/* Some of a write that failed can have reached the disk. */
static bool
may_be_found(const PgqJournal *journal)
{
	PgqJournal	found;

	return !pgq_journal_read(&found) || found.requested_at == journal->requested_at;
}

bool
pgq_request_rejoin(const QuorumMember *source, QuorumTerm term, char *why)
{
	PgqJournal	journal;
	PgqJournal	last = {0};

	if (requested)
		return true;
	why[0] = '\0';
	if (!RecoveryInProgress())
		strlcpy(why, "it is no standby yet", QUORUM_REASON_SIZE);
	else if (source->id == pgq_shared->boot_node_id || source->pg_port == 0)
		strlcpy(why, "no leader to rewind from is known", QUORUM_REASON_SIZE);
	else if (term < pg_atomic_read_u64(&pgq_shared->fence_term))
		strlcpy(why, "a newer term than that of the leader was promised", QUORUM_REASON_SIZE);
	else if (!pgq_journal_read(&last))
		strlcpy(why, "the journal of the last rewind cannot be read", QUORUM_REASON_SIZE);
	if (why[0] != '\0' || !pgq_request_possible(why))
		return false;

	memset(&journal, 0, sizeof(journal));
	journal.phase = PGQ_REJOIN_REQUESTED;
	journal.attempts = 1;
	journal.requested_at = GetCurrentTimestamp();
	if (wal_is_missing())
	{
		if (!clone_instead(&journal, &last, term, why))
			return false;
	}
	else if (last.phase != PGQ_REJOIN_NONE && last.term == term)
	{
		if (!attempt_again(&journal, &last, why))
			return false;
	}
	journal.term = term;
	journal.source = source->id;
	strlcpy(journal.source_name, source->name, sizeof(journal.source_name));
	strlcpy(journal.source_host, source->host, sizeof(journal.source_host));
	journal.source_port = source->pg_port;
	journal.end.lsn = GetXLogReplayRecPtr(&journal.end.tli);
	say_begun(true);
	if (!pgq_journal_write(&journal) && !may_be_found(&journal))
	{
		say_begun(false);
		return pgq_because(why, "its journal could not be written");
	}
	requested = true;
	pgq_request_restart(PGQ_RESTART_FAST, "the leader does not have all of its WAL, it has to be rewound");
	return true;
}

bool
pgq_request_possible(char *why)
{
	char		path[MAXPGPATH];

	if (!XLogHintBitIsNeeded())
		strlcpy(why, "neither wal_log_hints nor data checksums are on", QUORUM_REASON_SIZE);
	else if (!pgq_program_find("pg_rewind", path) || !pgq_program_find("psql", path))
		snprintf(why, QUORUM_REASON_SIZE, "there is no program \"%.100s\"", path);
	else
		return pgq_parking_possible(why) && pgq_preflight_can_start(why);	/* H242 */
	return false;
}

bool
pgq_request_begun(void)
{
	return begun;
}

/* H57: has the walreceiver been told that what comes next is gone? */
static bool
wal_is_missing(void)
{
	bool		missing;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	missing = pgq_shared->stream.wal_missing_term != 0;
	SpinLockRelease(&pgq_shared->stream_mutex);
	return missing;
}

/* A clock that was set back meanwhile says nothing, and must not make the wait hours longer. */
static bool
is_over(const PgqJournal *last, const PgqJournal *journal, int wait_ms)
{
	return journal->requested_at < last->requested_at ||
		TimestampDifferenceExceeds(last->requested_at, journal->requested_at, wait_ms);
}

/*
 * The leader may have no connection to spare, or be out of reach for a while.  Every try is a
 * restart, which cuts off whoever reads here, so an errand looks first.  A leader that answers and
 * refuses may do so until somebody changes a right or a rule there: then nothing but a look that
 * succeeds leads to a restart, where this server can send errands.
 */
static int
unasked_wait_ms(const PgqJournal *last)
{
	/* a severity, in any language */
	bool		refused = strstr(last->reason, ":  ") != NULL;

	look_until = pgq_now_mono() + LOOK_US;
	if (pg_atomic_read_u32(&pgq_shared->rewind_source_term) == last->term)
		return RETRY_MS;
	return refused && EnableHotStandby ? HOPELESS_MS : UNASKED_MS;
}

/* Each look that fails is a line in the log of the leader. */
bool
pgq_request_looks(void)
{
	static uint64 next = 0;
	static uint64 pause = 0;
	uint64		now = pgq_now_mono();

	if (now >= look_until)
		next = pause = 0;
	if (now >= look_until || now < next)
		return false;
	pause = Min(Max(2 * pause, LOOK_PAUSE_US), LOOK_PAUSE_US_MAX);
	next = now + pause;
	return true;
}

/* A clone that cannot be made does no harm, but costs a restart. */
static int
clone_wait_ms(const PgqJournal *last)
{
	if (last->unreachable_count > 0)
		return unasked_wait_ms(last);
	return Min(CLONE_MS << Min(Max(last->attempts - ATTEMPTS_MAX, 0), 8), HOPELESS_MS);
}

/* Its log is right, only too short for this leader: no rewind would help. */
static bool
clone_instead(PgqJournal *journal, const PgqJournal *last, QuorumTerm term, char *why)
{
	if (!pgq_clone_possible(why))
		return false;
	if (last->phase != PGQ_REJOIN_NONE && last->term == term)
	{
		if (!is_over(last, journal, clone_wait_ms(last)))
		{
			strlcpy(why, last->reason, QUORUM_REASON_SIZE);
			return false;
		}
		journal->attempts = last->attempts + 1;
		journal->unreachable_count = last->unreachable_count;
	}
	journal->phase = PGQ_REJOIN_WANTS_CLONE;
	strlcpy(journal->reason, "its leader has removed the WAL that comes next",
			sizeof(journal->reason));
	return true;
}

/* After one that failed in this term: is it time for another one, or for a clone? */
static bool
attempt_again(PgqJournal *journal, const PgqJournal *last, char *why)
{
	bool		hopeless = last->phase == PGQ_REJOIN_HOPELESS;
	bool		clone = hopeless || last->attempts >= ATTEMPTS_MAX;
	char		no_clone[QUORUM_REASON_SIZE] = "";
	int			wait_ms = RETRY_MS << Min(Max(last->attempts - 1, 0), ATTEMPTS_MAX);

	if (clone && !pgq_clone_possible(no_clone))
		wait_ms = HOPELESS_MS;
	else if (last->unreachable_count > 0)
		wait_ms = unasked_wait_ms(last);
	else if (clone)
		wait_ms = hopeless ? 0 : clone_wait_ms(last);
	if (wait_ms > 0 && !is_over(last, journal, wait_ms))
	{
		const char *reason = last->phase == PGQ_REJOIN_FAILED || hopeless ? last->reason :
			"the last rewind did not help";

		if (no_clone[0] != '\0')
			snprintf(why, QUORUM_REASON_SIZE, "needs a clone: %.110s; %.60s", reason, no_clone);
		else
			strlcpy(why, reason, QUORUM_REASON_SIZE);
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

bool
pgq_request_unverified(void)
{
	static int	known = -1;
	PgqJournal	journal;

	/* only the worker of the same boot changes it */
	if (known < 0)
		known = pgq_journal_read(&journal) && journal.phase == PGQ_REJOIN_PLACED;
	if (known > 0 && !pgq_journal_read(&journal))
		known = 0;
	if (known > 0 && journal.phase != PGQ_REJOIN_PLACED)
		known = 0;
	return known > 0;
}

void
pgq_request_verified(QuorumTerm term)
{
	PgqJournal	journal;
	long		seconds;
	int			microseconds;

	if (!pgq_request_unverified() || !pgq_journal_read(&journal))
		return;
	TimestampDifference(journal.requested_at, GetCurrentTimestamp(), &seconds, &microseconds);
	pgq_parking_clean();
	(void) unlink(PGQ_REJOIN_LOCK);
	pgq_journal_remove();
	untold.journal = journal;
	untold.term = term;
	untold.ms = seconds * 1000.0 + microseconds / 1000.0;
	untold.until = pgq_now_mono() + LIST_WAIT_US;
	ereport(LOG,
			(errmsg("quorum: %s and %s in term %u, %.0f ms", event_of(&journal),
					RecoveryInProgress() ? "following" : "leading", term, untold.ms)));
	before_shmem_exit(tell_at_exit, (Datum) 0);
	pgq_request_tell();
}

static const char *
event_of(const PgqJournal *journal)
{
	return journal->cloned ? "cloned" : "rewound";
}

/* The history has one row for it, so that waits until it is known what was lost. */
void
pgq_request_tell(void)
{
	char		id[PGQ_ROLLBACK_ID_SIZE];

	if (untold.term == 0)
		return;
	pgq_rollback_id(&untold.journal, id);
	if (pgq_rollback_is_listed(id) || pgq_now_mono() >= untold.until)
		tell();
}

static void
tell_at_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	if (untold.term != 0)
		tell();
}

/* What it cost: the log of this node between the fork and its end. */
static void
tell(void)
{
	static PgqRollback rollback;
	const PgqJournal *journal = &untold.journal;
	char		lost[PGQ_HISTORY_DETAIL_SIZE];
	char		id[PGQ_ROLLBACK_ID_SIZE];

	pgq_rollback_id(journal, id);
	if (journal->fork.tli == 0)
		strlcpy(lost, "where its WAL had left the leader's is not known", sizeof(lost));
	else if (journal->fork.tli == journal->end.tli && journal->end.lsn <= journal->fork.lsn)
		strlcpy(lost, "nothing of its WAL was lost", sizeof(lost));
	else if (pgq_rollback_read(id, &rollback) && rollback.commits >= 0)
		snprintf(lost, sizeof(lost),
				 "lost " INT64_FORMAT " commits, " UINT64_FORMAT " bytes from %X/%X to %X/%X, kept as %s",
				 rollback.commits, journal->end.lsn - journal->fork.lsn,
				 LSN_FORMAT_ARGS(journal->fork.lsn), LSN_FORMAT_ARGS(journal->end.lsn), id);
	else
		snprintf(lost, sizeof(lost), "lost " UINT64_FORMAT " bytes from %X/%X to %X/%X, %s%s",
				 journal->end.lsn - journal->fork.lsn,
				 LSN_FORMAT_ARGS(journal->fork.lsn), LSN_FORMAT_ARGS(journal->end.lsn),
				 rollback.end.tli != 0 ? "kept as " : "not kept", rollback.end.tli != 0 ? id : "");
	ereport(LOG,
			(errmsg("quorum: %s against %s (%u): %s", event_of(journal), journal->source_name,
					journal->source, lost)));
	pgq_history_tell(event_of(journal), untold.term, journal->source_name, lost, untold.ms);
	untold.term = 0;
}
