/*
 * stream_wait.c
 *	  In the walreceiver: waits that end.
 *
 * libpq's own limit does not apply to polled connections, and a leader may stand still at any
 * moment: whoever asks it something ends with this process when no answer comes.
 */
#include "postgres.h"

#include <signal.h>
#include <unistd.h>

#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/timeout.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "follow.h"
#include "stream_wait.h"
#include "wal/wal_space.h"

#define DISK_CHECK_INTERVAL_BYTES	(1024 * 1024)	/* between two looks at the disk */

static TimeoutId timeout_id;
static volatile sig_atomic_t timed_out = false;

static void on_timeout(void);

void
pgq_stream_wait_init(void)
{
	InitializeTimeouts();
	timeout_id = RegisterTimeout(USER_TIMEOUT, on_timeout);
}

void
pgq_stream_sleep(long timeout_ms)
{
	(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
					 timeout_ms, PG_WAIT_EXTENSION);
	ResetLatch(MyLatch);
	CHECK_FOR_INTERRUPTS();
	if (ShutdownRequestPending) /* up to 16; from 17 on the line above sees to it */
		proc_exit(0);

	if (ConfigReloadPending)
	{
		ConfigReloadPending = false;
		ProcessConfigFile(PGC_SIGHUP);
	}
}

bool
pgq_stream_has_disk_space(XLogRecPtr written)
{
	static XLogRecPtr checked_lsn = InvalidXLogRecPtr;

	if (written - checked_lsn < DISK_CHECK_INTERVAL_BYTES)
		return true;
	checked_lsn = written;
	return !pgq_wal_disk_is_full();
}

/*
 * O4: the node votes meanwhile, by what it has.  It has looked before whether its data fit the
 * leader's: those that do not may have to give way, and make room.
 */
void
pgq_stream_wait_for_disk_space(QuorumTerm term)
{
	static const char reason[] = "the disk is nearly full: receives no WAL until there is room";
	bool		reported = false;

	for (; pgq_wal_disk_is_full() && pgq_follow_stop_reason(term) == NULL; pgq_stream_sleep(1000))
	{
		if (reported)
			continue;
		reported = true;
		SpinLockAcquire(&pgq_shared->stream_mutex);
		strlcpy(pgq_shared->stream.reason, reason, QUORUM_REASON_SIZE);
		SpinLockRelease(&pgq_shared->stream_mutex);
		ereport(WARNING,
				(errmsg("quorum: %s", reason),
				 errhint("Make room. This member keeps its vote, and continues by itself.")));
	}
	if (!reported)
		return;
	SpinLockAcquire(&pgq_shared->stream_mutex);
	pgq_shared->stream.reason[0] = '\0';
	SpinLockRelease(&pgq_shared->stream_mutex);
	ereport(LOG, (errmsg("quorum: there is room for WAL again")));
}

void
pgq_stream_set_timeout(int timeout_ms)
{
	if (timeout_ms > 0)
		enable_timeout_after(timeout_id, timeout_ms);
	else
		disable_timeout(timeout_id, false);
}

bool
pgq_stream_timed_out(void)
{
	return timed_out;
}

static void
on_timeout(void)
{
	timed_out = true;
	(void) kill(MyProcPid, SIGTERM);
}

pgsocket
pgq_stream_always_readable_fd(void)
{
	static int	ends[2] = {-1, -1};

	if (ends[0] < 0)
	{
		if (pipe(ends) != 0)
			ereport(ERROR, (errmsg("could not make a pipe: %m")));
		close(ends[1]);
	}
	return ends[0];
}
