/*
 * confirmed_wal.c
 *	  How much of this server's WAL no failover can discard.
 *
 * Consumers outside the cluster receive only WAL that a quorum has flushed (rule T10).  The leader
 * learns that position from its walsenders, and a standby from the leader's heartbeats.  The
 * processes that serve a consumer poll, so commits and the members' walsenders do no additional
 * work.
 *
 * A position stays confirmed when the leader is lost.  The quorum worker therefore keeps the last
 * one in shared memory, and the postmaster carries it over a restart in a file.  An older position
 * is as safe as the latest, so that file needs no fsync, and a failure to write it does no harm.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/wait_event.h"

#include "base/files.h"
#include "confirmed_wal.h"
#include "core/quorum_members.h"
#include "ledger.h"
#include "net/replace_file.h"
#include "redo/early_replay.h"

/* Base backups and pg_rewind skip this name. */
#define POSITION_FILE		"pg_quorum/pgsql_tmp.confirmed"
#define POSITION_FORMAT		"%u %X/%X\n"

/* The polling interval is this fraction of the time waited so far, up to the limit. */
#define POLL_FRACTION		8
#define POLL_MAX_MS			100

/*
 * Timeout while the quorum worker is not running, which normally means that the server is shutting
 * down.  A shutdown waits for walsenders, and the quorum may never return.
 */
#define SHUTDOWN_TIMEOUT_US	UINT64CONST(1000000)

typedef struct ConfirmedWal
{
	slock_t		mutex;
	QuorumWalPos position;		/* zeros if none is known */
} ConfirmedWal;

static void load_position(void);

static ConfirmedWal *shared;

const PgqBlock pgq_confirmed_wal_block = {"pg_quorum confirmed WAL", &shared, sizeof(*shared), 0, load_position};

/* Exit callback of the postmaster, also before a crash restart.  No child process is left. */
static void
save_position(int code, Datum arg)
{
	char		text[64];

	if (MyProcPid != PostmasterPid || !pgq_is_member() || shared->position.tli == 0)
		return;
	snprintf(text, sizeof(text), POSITION_FORMAT, shared->position.tli,
			 LSN_FORMAT_ARGS((XLogRecPtr) shared->position.lsn));
	(void) pgq_file_replace_via_temp_file(POSITION_FILE ".tmp", POSITION_FILE, text,
											  strlen(text), false);
}

static void
load_position(void)
{
	char		text[64];
	TimeLineID	tli;
	uint32		high;
	uint32		low;

	SpinLockInit(&shared->mutex);
	if (pgq_file_read(POSITION_FILE, text, sizeof(text)) > 0 &&
		sscanf(text, POSITION_FORMAT, &tli, &high, &low) == 3)
		shared->position = (QuorumWalPos) {.tli = tli,.lsn = (uint64) high << 32 | low};
	on_shmem_exit(save_position, (Datum) 0);
}

static void
remember_position(QuorumWalPos position)
{
	SpinLockAcquire(&shared->mutex);
	if (position.lsn != InvalidXLogRecPtr &&
		(position.tli != shared->position.tli || position.lsn > shared->position.lsn))
		shared->position = position;
	SpinLockRelease(&shared->mutex);
}

/*
 * Remember the position that the view confirms, if any, and how far its leader has flushed the WAL.
 * Called by the quorum worker.
 */
void
pgq_confirmed_wal_publish(const QuorumView *view)
{
	XLogRecPtr	lsn = view->gate_open ? view->quorum_lsn : view->held_lsn;
	const QuorumMemberView *leader = quorum_view_find(view, view->leader);

	remember_position((QuorumWalPos) {view->term, lsn});
	if (view->leader != QUORUM_NO_NODE)
		pgq_early_replay_note_leader(view->term,
									 leader != NULL && leader->position.tli == view->term ?
									 leader->position.lsn : InvalidXLogRecPtr);
}

/*
 * On a primary, remember the position that the walsenders confirm now.  Commits are acknowledged by
 * that position, which is ahead of the quorum worker's.  Call before it becomes unavailable.
 */
void
pgq_confirmed_wal_remember_current(void)
{
	if (!RecoveryInProgress())
		remember_position((QuorumWalPos) {GetWALInsertionTimeLine(),
						  pgq_confirmed_wal_current_lsn()});
}

/*
 * Return the LSN up to which a quorum has the WAL of the current leader, or InvalidXLogRecPtr if
 * none is known at the moment.
 */
XLogRecPtr
pgq_confirmed_wal_current_lsn(void)
{
	XLogRecPtr	flushed;
	XLogRecPtr	lsn;

	if (RecoveryInProgress())
		return pg_atomic_read_u64(&pgq_shared->quorum_lsn);

	/* WAL of earlier terms can be lost until a quorum has a record of this term (rule S6). */
	if (pg_atomic_read_u32(&pgq_shared->gate_has_opened) == 0)
		return InvalidXLogRecPtr;

	/* As for a commit, the LSN must be flushed locally before the sync rule is read (rule M3). */
	flushed = GetFlushRecPtr(NULL);
	pg_memory_barrier();

	/* A leader that has resigned counts for the quorum only until it may have voted (rule S2). */
	if (pg_atomic_read_u64(&pgq_shared->fence_term) > GetWALInsertionTimeLine())
		return InvalidXLogRecPtr;
	lsn = pgq_ledger_held();
	return Min(lsn, flushed);
}

/*
 * Return the last position that is known to be in the history of every later leader, or zeros.  Its
 * timeline can be older or newer than the one that this server is on.
 */
QuorumWalPos
pgq_confirmed_wal_position(void)
{
	XLogRecPtr	current = RecoveryInProgress() ? InvalidXLogRecPtr :
		pgq_confirmed_wal_current_lsn();
	QuorumWalPos position;

	SpinLockAcquire(&shared->mutex);
	position = shared->position;
	SpinLockRelease(&shared->mutex);
	if (current != InvalidXLogRecPtr &&
		(position.tli != GetWALInsertionTimeLine() || position.lsn < current))
		position = (QuorumWalPos) {.tli = GetWALInsertionTimeLine(),.lsn = current};
	return position;
}

/*
 * Sleep for one polling interval of a wait for the quorum that began at "since" (pgq_now_mono()),
 * and process interrupts.  Returns false, without sleeping, if the wait has timed out.
 */
bool
pgq_confirmed_wal_sleep(uint64 since, uint64 timeout_us, long min_sleep_ms)
{
	uint64		waited_us = pgq_now_mono() - since;
	long		sleep_ms = (long) (waited_us / 1000 / POLL_FRACTION);

	if (waited_us > (pgq_shared->worker_pid != 0 ? timeout_us : SHUTDOWN_TIMEOUT_US))
		return false;

	/* A standby learns of the quorum's position from heartbeats, so request one. */
	if (RecoveryInProgress() && pg_atomic_exchange_u32(&pgq_shared->confirm_wanted, 1) == 0)
		pgq_shmem_wake_worker();

	/* The latch is not waited for: before version 16, every WAL flush sets it. */
	(void) WaitLatch(NULL, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
					 Min(Max(sleep_ms, min_sleep_ms), POLL_MAX_MS), PG_WAIT_EXTENSION);
	CHECK_FOR_INTERRUPTS();
	return true;
}
