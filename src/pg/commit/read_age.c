/*
 * read_age.c
 *	  How old is what a standby shows?
 *
 * The leader says where its log ended at which moment of this host's clock
 * (src/core/quorum_clock.c).  When replay has come there, a read sees all that was acknowledged by
 * that moment.  While no word of the leader arrives, nothing gets younger here, whatever the
 * walreceiver knows.
 *
 * This is the only answer to "how far behind": quorum.lag_interval(), /replica?lag= and
 * quorum.read_max_age use it.
 *
 * Rules: Q6.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "utils/wait_event.h"

#include "base/shmem.h"
#include "core/quorum_walage.h"
#include "read_age.h"
#include "replay_deadlock.h"

/* How long a read that waits sleeps before it asks the leader again. */
#define ASK_AGAIN_MS	20
#define NAP_MS_MAX		5

static struct
{
	slock_t		mutex;			/* for all but `moved` */
	TimeLineID	tli;			/* whose log the marks are of; 0 = nothing is known */
	QuorumWalAge marks;		/* times of CLOCK_BOOTTIME */
	ConditionVariable moved;
}		   *shared = NULL;

static void
fill(void)
{
	SpinLockInit(&shared->mutex);
	ConditionVariableInit(&shared->moved);
}

void
pgq_read_age_init(void)
{
	static const PgqBlock block = {"pg_quorum read age", &shared, sizeof(*shared), 0, fill};

	pgq_shmem_register_block(&block);
}

/* The moment of which the data at this place of the log are; 0 = not known.  With the lock. */
static uint64
shown_at(TimeLineID tli, XLogRecPtr lsn)
{
	return (uint64) (tli == shared->tli ? quorum_walage_time_at_lsn(&shared->marks, lsn) :
					 shared->marks.since);
}

/* A leader of release 1.2 does not say: what is known is of another one. */
static void
forget(const QuorumView *view)
{
	if (view->leader == QUORUM_NO_NODE || view->term == shared->tli)
		return;
	SpinLockAcquire(&shared->mutex);
	quorum_walage_init(&shared->marks, 0);
	shared->tli = 0;
	SpinLockRelease(&shared->mutex);
}

void
pgq_read_age_publish(const QuorumView *view)
{
	TimeLineID	tli = 0;
	XLogRecPtr	replayed;
	int			last;
	bool		moved;

	if (view->shown_at == 0)
	{
		forget(view);
		return;
	}
	replayed = GetXLogReplayRecPtr(&tli);
	SpinLockAcquire(&shared->mutex);
	if (shared->tli != view->term)
	{
		quorum_walage_init(&shared->marks, (QuorumTime) shown_at(tli, replayed));
		shared->tli = view->term;
	}
	last = shared->marks.count - 1;
	moved = last < 0 || (shared->marks.samples[last].at < view->shown_at &&
						 shared->marks.samples[last].end <= view->shown_lsn);
	if (moved)
	{
		quorum_walage_add_sample(&shared->marks, view->shown_at, view->shown_lsn);
		if (tli == shared->tli)
			quorum_walage_discard_before(&shared->marks, replayed);
	}
	SpinLockRelease(&shared->mutex);
	if (moved)
		ConditionVariableBroadcast(&shared->moved);
}

/* The moment of which the data are that a read shows from now on; 0 = not known. */
static uint64
look(void)
{
	TimeLineID	tli;
	XLogRecPtr	replayed = GetXLogReplayRecPtr(&tli);
	uint64		at;

	SpinLockAcquire(&shared->mutex);
	at = shown_at(tli, replayed);
	SpinLockRelease(&shared->mutex);
	return at;
}

bool
pgq_read_age(uint64 *age_us)
{
	uint64		at = shared == NULL ? 0 : look();

	*age_us = pgq_now_boot() - at;
	return at != 0;
}

/* The leader is asked where its log ends now, as the next heartbeat may come too late. */
uint64
pgq_read_age_wait(uint64 wanted, uint64 deadline)
{
	uint64		ask_at = 0;
	long		nap_ms = 1;
	uint64		shown = look();

	if (shown >= wanted)
		return shown;
	ConditionVariablePrepareToSleep(&shared->moved);
	while ((shown = look()) < wanted)
	{
		uint64		now = pgq_now_mono();

		if (now >= deadline || pgq_is_in_the_way())
			break;
		if (now >= ask_at)
		{
			pg_atomic_write_u32(&pgq_shared->confirm_wanted, 1);
			pgq_shmem_wake_worker();
			ask_at = now + ASK_AGAIN_MS * 1000;
		}
		(void) ConditionVariableTimedSleep(&shared->moved, nap_ms, PG_WAIT_EXTENSION);
		nap_ms = Min(nap_ms + 1, NAP_MS_MAX);
	}
	ConditionVariableCancelSleep();
	return shown;
}
