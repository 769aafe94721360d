/*
 * early_replay.c
 *	  Hide commits from the sessions of a standby until their leader has flushed them.
 *
 * A voter flushes and acknowledges WAL that early_send.c has sent before the leader's own flush.
 * If both servers then fail, that WAL is lost although no disk has lost a byte.  Replay therefore
 * waits before a commit record until the leader reports its flush, or another leader is elected
 * (rule U6).  Other records do not wait: they show no row, and nothing makes the leader flush them.
 *
 * After an election or a restart, the member has to replay all its WAL before it can lead, follow
 * or be rewound.  If that includes an early commit, queries wait instead (rule U7).
 *
 * A file tells the next start which WAL is early.  It is synced only when it is created, so after
 * a reboot all WAL counts as early unless a quorum is known to have flushed it.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "postmaster/startup.h"
#include "storage/ipc.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/replication_message.h"
#include "core/quorum_walpos.h"
#include "early_replay.h"
#include "redo.h"
#include "wal/ack_floor.h"

/* Base backups and pg_rewind skip this name. */
#define RANGE_FILE			"pg_quorum/pgsql_tmp.early"
#define BOOT_ID_FILE		"/proc/sys/kernel/random/boot_id"

/* Neither a signal to the startup process nor a promotion is broadcast. */
#define POLL_MS				10

#define UNKNOWN_TLI			PG_UINT32_MAX

/* WAL is early if it ends after "flushed", and not after "end".  The contents of RANGE_FILE. */
typedef struct EarlyRange
{
	QuorumWalPos flushed;		/* a leader has flushed the local WAL up to here */
	QuorumWalPos end;			/* UNKNOWN_TLI from a reboot until the first stream */
	char		boot_id[40];
} EarlyRange;

typedef struct EarlyShared
{
	slock_t		mutex;			/* protects all plain fields */
	EarlyRange	range;
	bool		has_received;	/* early WAL has arrived since the server started */
	QuorumTerm	leader_term;	/* the last term in which this member knew of a leader */
	QuorumWalPos last_commit;	/* the last early commit that replay has reached */
	QuorumWalPos replayed;		/* the last one that was still early when it was replayed */
	pg_atomic_uint32 hides_rows;	/* 0 if "replayed" is known not to be early anymore */
	ConditionVariable changed;
} EarlyShared;

static void init_shared(void);

static EarlyShared *shared;

const PgqBlock pgq_early_replay_block = {"pg_quorum early replay", &shared, sizeof(*shared), 0, init_shared};

static void
init_shared(void)
{
	SpinLockInit(&shared->mutex);
	pg_atomic_init_u32(&shared->hides_rows, 0);
	ConditionVariableInit(&shared->changed);
}

static QuorumWalPos
later_position(QuorumWalPos a, QuorumWalPos b)
{
	return quorum_walpos_compare(a, b) > 0 ? a : b;
}

static bool
is_in_range(const EarlyRange *range, QuorumWalPos position)
{
	return quorum_walpos_compare(position, range->flushed) > 0 &&
		quorum_walpos_compare(position, range->end) <= 0;
}

static bool
range_is_empty(const EarlyRange *range)
{
	return !is_in_range(range, range->end);
}

/* ---- The file ---- */

/* Exit callback of the postmaster, also before a crash restart.  No child process is left. */
static void
remove_file_if_unneeded(int code, Datum arg)
{
	if (MyProcPid == PostmasterPid && range_is_empty(&shared->range))
		(void) unlink(RANGE_FILE);
}

/*
 * Find out which local WAL is early.  A former primary has none.  Called in the postmaster, at
 * startup and after a crash.
 */
void
pgq_early_replay_load(bool was_primary)
{
	EarlyRange *range = &shared->range;
	EarlyRange	saved;
	char		bytes[sizeof(saved) + 2];
	ssize_t		length;

	if (was_primary)
		(void) unlink(RANGE_FILE);
	on_shmem_exit(remove_file_if_unneeded, (Datum) 0);
	(void) pgq_file_read(BOOT_ID_FILE, range->boot_id, sizeof(range->boot_id));
	length = pgq_file_read(RANGE_FILE, bytes, sizeof(bytes));
	if (length < 0 && (errno == ENOENT || errno == ENOTDIR))
		return;
	range->end.tli = UNKNOWN_TLI;
	if (length != sizeof(saved))
		return;
	memcpy(&saved, bytes, sizeof(saved));
	range->flushed = saved.flushed;
	if (range->boot_id[0] != '\0' &&
		strncmp(saved.boot_id, range->boot_id, sizeof(saved.boot_id)) == 0)
		range->end = saved.end;
}

/* Write the file.  Commits wait for this process, so it continues after a failure. */
static void
save_range(const EarlyRange *range)
{
	static int	fd = -1;
	static bool failed = false;

	if (failed)
		return;
	if (fd < 0)
		fd = open(RANGE_FILE, O_WRONLY | O_CLOEXEC);
	if (fd < 0 ? pgq_file_try_replace(RANGE_FILE, (const char *) range, sizeof(*range)) :
		pwrite(fd, range, sizeof(*range), 0) == sizeof(*range))
		return;
	failed = true;
	ereport(LOG,
			(errcode_for_file_access(),
			 errmsg("quorum: could not write file \"%s\": %m", RANGE_FILE)));
}

/* ---- What the leader has flushed ---- */

/*
 * Note a message of a stream of timeline tli.  Called in the WAL receiver before it writes the
 * message.  The local WAL of earlier timelines must be in the history of this one.
 */
void
pgq_early_replay_note_message(TimeLineID tli, const char *message, int length)
{
	static bool unsaved = true; /* the file may have a range that is not empty */
	QuorumWalPos flushed = {tli, InvalidXLogRecPtr};
	QuorumWalPos end = {tli, InvalidXLogRecPtr};
	QuorumWalPos local = {0, InvalidXLogRecPtr};
	EarlyRange	range;

	if (length >= PGQ_XLOGDATA_HEADER_SIZE && message[0] == 'w')
	{
		end.lsn = pgq_message_uint64(message + 1) + (length - PGQ_XLOGDATA_HEADER_SIZE);
		flushed.lsn = pgq_message_uint64(message + 1 + sizeof(uint64));
	}
	else if (length == PGQ_KEEPALIVE_SIZE && message[0] == 'k')
		flushed.lsn = pgq_message_uint64(message + 1);
	else
		return;

	/* Only this process changes the end.  A stream begins when all local WAL has been read. */
	if (shared->range.end.tli == UNKNOWN_TLI)
	{
		local.lsn = GetCurrentReplayRecPtr(&local.tli);
		local = later_position(local, pgq_shmem_get_stream().written);
	}

	SpinLockAcquire(&shared->mutex);
	if (shared->range.end.tli == UNKNOWN_TLI)
		shared->range.end = local;
	shared->range.flushed = later_position(shared->range.flushed, flushed);
	if (end.lsn > flushed.lsn)
	{
		shared->range.end = later_position(shared->range.end, end);
		shared->has_received = true;
	}
	range = shared->range;
	SpinLockRelease(&shared->mutex);

	if (range.end.tli != 0 && (unsaved || !range_is_empty(&range)))
	{
		ConditionVariableBroadcast(&shared->changed);
		save_range(&range);
	}
	unsaved = !range_is_empty(&range);
}

/*
 * Note that "term" has a leader, which has flushed its own timeline up to "flushed".  That LSN is
 * invalid if unknown.
 */
void
pgq_early_replay_note_leader(QuorumTerm term, XLogRecPtr flushed)
{
	bool		had_early_wal;

	SpinLockAcquire(&shared->mutex);
	had_early_wal = !range_is_empty(&shared->range);
	shared->leader_term = Max(shared->leader_term, term);
	if (shared->range.flushed.tli == term)
		shared->range.flushed.lsn = Max(shared->range.flushed.lsn, flushed);
	SpinLockRelease(&shared->mutex);
	if (had_early_wal)
		ConditionVariableBroadcast(&shared->changed);
}

/* Return true if no leader is known to have flushed the local WAL up to this position. */
bool
pgq_early_replay_is_early(QuorumWalPos position)
{
	bool		is_early;

	SpinLockAcquire(&shared->mutex);
	is_early = is_in_range(&shared->range, position);
	SpinLockRelease(&shared->mutex);
	return is_early;
}

/* ---- Replay ---- */

/* Return true if replay has reached an early commit, and cannot continue yet. */
bool
pgq_early_replay_is_waiting(void)
{
	bool		waits;

	SpinLockAcquire(&shared->mutex);
	waits = shared->has_received && is_in_range(&shared->range, shared->last_commit) &&
		shared->leader_term <= shared->last_commit.tli &&
		quorum_walpos_compare(shared->replayed, shared->last_commit) != 0;
	SpinLockRelease(&shared->mutex);
	return waits;
}

/*
 * If this is an early commit or PREPARE, wait until its leader has flushed it or has a successor.
 * Called in the startup process before the redo of each RM_XACT_ID record.
 */
void
pgq_early_replay_wait_before_xact_redo(XLogReaderState *record)
{
	uint8		type = XLogRecGetInfo(record) & XLOG_XACT_OPMASK;
	QuorumWalPos commit;

	if (type != XLOG_XACT_COMMIT && type != XLOG_XACT_COMMIT_PREPARED && type != XLOG_XACT_PREPARE)
		return;
	commit.lsn = GetCurrentReplayRecPtr(&commit.tli);
	if (!pgq_early_replay_is_early(commit))
		return;
	SpinLockAcquire(&shared->mutex);
	shared->last_commit = commit;
	SpinLockRelease(&shared->mutex);

	/* A member that accepts no sessions yet is no candidate either (rule P14). */
	while (HotStandbyActive() && pgq_is_member() && pgq_early_replay_is_waiting())
	{
		(void) ConditionVariableTimedSleep(&shared->changed, POLL_MS, PG_WAIT_EXTENSION);
		ProcessStartupProcInterrupts();
	}
	ConditionVariableCancelSleep();

	SpinLockAcquire(&shared->mutex);
	if (is_in_range(&shared->range, commit))
	{
		shared->replayed = commit;
		pg_atomic_write_u32(&shared->hides_rows, 1);
	}
	SpinLockRelease(&shared->mutex);
}

/* ---- Queries ---- */

/* Return true if this standby has replayed a commit that may be on no disk but its own. */
static bool
has_replayed_early_commit(void)
{
	QuorumWalPos final = {0, InvalidXLogRecPtr};
	bool		is_early;

	if (!RecoveryInProgress() || !pgq_is_member())
		final.tli = UNKNOWN_TLI;
	else
		(void) GetXLogReplayRecPtr(&final.tli); /* its leader had the earlier timelines */
	final = later_position(final, pgq_ack_floor_confirmed());

	SpinLockAcquire(&shared->mutex);
	is_early = is_in_range(&shared->range, shared->replayed) &&
		quorum_walpos_compare(shared->replayed, final) > 0;
	pg_atomic_write_u32(&shared->hides_rows, is_early);
	SpinLockRelease(&shared->mutex);
	return is_early;
}

/*
 * If the snapshot of a query with this range table could show an early commit, wait until it is
 * final.  Raises an error after timeout_ms.  Called in a backend that has its snapshot.
 */
void
pgq_early_replay_wait_before_query(List *range_table, int timeout_ms)
{
	uint64		deadline;

	if (likely(pg_atomic_read_u32(&shared->hides_rows) == 0) ||
		!pgq_redo_reads_user_table(range_table))
		return;
	deadline = pgq_now_mono() + (uint64) timeout_ms * 1000;
	while (has_replayed_early_commit())
	{
		if (pgq_now_mono() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot read tables until a leader confirms the last commits of this standby"),
					 errdetail("This standby has replayed commits that their leader may never have written to disk."),
					 errhint("Retry when this standby follows a leader. To read its data regardless, set "
							 "quorum.read_consistency to local.")));
		(void) ConditionVariableTimedSleep(&shared->changed, POLL_MS, PG_WAIT_EXTENSION);
	}
	ConditionVariableCancelSleep();
}
