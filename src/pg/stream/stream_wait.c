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

#define ROOM_STEP	(1024 * 1024)	/* between two looks at the disk */

static TimeoutId limit;
static volatile sig_atomic_t limit_hit = false;

static void on_limit(void);

void
pgq_stream_wait_init(void)
{
	InitializeTimeouts();
	limit = RegisterTimeout(USER_TIMEOUT, on_limit);
}

void
pgq_stream_pause(long timeout_ms)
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
pgq_stream_has_room(XLogRecPtr written)
{
	static XLogRecPtr looked_at = InvalidXLogRecPtr;

	if (written - looked_at < ROOM_STEP)
		return true;
	looked_at = written;
	return !pgq_room_is_full();
}

/*
 * O4: the node votes meanwhile, by what it has.  It has looked before whether its data fit the
 * leader's: those that do not may have to give way, and make room.
 */
void
pgq_stream_wait_for_room(QuorumTerm term)
{
	static const char why[] = "the disk is nearly full: receives no WAL until there is room";
	bool		said = false;

	for (; pgq_room_is_full() && pgq_follow_over(term) == NULL; pgq_stream_pause(1000))
	{
		if (said)
			continue;
		said = true;
		SpinLockAcquire(&pgq_shared->stream_mutex);
		strlcpy(pgq_shared->stream.reason, why, QUORUM_REASON_SIZE);
		SpinLockRelease(&pgq_shared->stream_mutex);
		ereport(WARNING,
				(errmsg("quorum: %s", why),
				 errhint("Make room. This member keeps its vote, and continues by itself.")));
	}
	if (!said)
		return;
	SpinLockAcquire(&pgq_shared->stream_mutex);
	pgq_shared->stream.reason[0] = '\0';
	SpinLockRelease(&pgq_shared->stream_mutex);
	ereport(LOG, (errmsg("quorum: there is room for WAL again")));
}

void
pgq_stream_limit(int limit_ms)
{
	if (limit_ms > 0)
		enable_timeout_after(limit, limit_ms);
	else
		disable_timeout(limit, false);
}

bool
pgq_stream_limit_hit(void)
{
	return limit_hit;
}

static void
on_limit(void)
{
	limit_hit = true;
	(void) kill(MyProcPid, SIGTERM);
}

pgsocket
pgq_stream_always_readable(void)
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
