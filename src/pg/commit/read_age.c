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
#define REQUEST_INTERVAL_MS	20
#define POLL_MAX_MS		5

static struct
{
	slock_t		mutex;			/* for all but `moved` */
	TimeLineID	tli;			/* whose log the marks are of; 0 = nothing is known */
	QuorumWalAge marks;		/* times of CLOCK_BOOTTIME */
	ConditionVariable sample_added;
}		   *shared = NULL;

static void
init_shared_state(void)
{
	SpinLockInit(&shared->mutex);
	ConditionVariableInit(&shared->sample_added);
}

void
pgq_read_age_init(void)
{
	static const PgqBlock block = {"pg_quorum read age", &shared, sizeof(*shared), 0, init_shared_state};

	pgq_shmem_register_block(&block);
}

/* The moment of which the data at this place of the log are; 0 = not known.  With the lock. */
static uint64
data_time_at_lsn(TimeLineID tli, XLogRecPtr lsn)
{
	return (uint64) (tli == shared->tli ? quorum_walage_time_at_lsn(&shared->marks, lsn) :
					 shared->marks.since);
}

/* A leader of release 1.2 does not say: what is known is of another one. */
static void
discard_old_term_samples(const QuorumView *view)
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
	bool		added;

	if (view->shown_at == 0)
	{
		discard_old_term_samples(view);
		return;
	}
	replayed = GetXLogReplayRecPtr(&tli);
	SpinLockAcquire(&shared->mutex);
	if (shared->tli != view->term)
	{
		quorum_walage_init(&shared->marks, (QuorumTime) data_time_at_lsn(tli, replayed));
		shared->tli = view->term;
	}
	last = shared->marks.count - 1;
	added = last < 0 || (shared->marks.samples[last].at < view->shown_at &&
						 shared->marks.samples[last].end <= view->shown_lsn);
	if (added)
	{
		quorum_walage_add_sample(&shared->marks, view->shown_at, view->shown_lsn);
		if (tli == shared->tli)
			quorum_walage_discard_before(&shared->marks, replayed);
	}
	SpinLockRelease(&shared->mutex);
	if (added)
		ConditionVariableBroadcast(&shared->sample_added);
}

/* The moment of which the data are that a read shows from now on; 0 = not known. */
static uint64
current_data_time(void)
{
	TimeLineID	tli;
	XLogRecPtr	replayed = GetXLogReplayRecPtr(&tli);
	uint64		at;

	SpinLockAcquire(&shared->mutex);
	at = data_time_at_lsn(tli, replayed);
	SpinLockRelease(&shared->mutex);
	return at;
}

bool
pgq_read_age_get(uint64 *age_us)
{
	uint64		at = shared == NULL ? 0 : current_data_time();

	*age_us = pgq_now_boot() - at;
	return at != 0;
}

/* The leader is asked where its log ends now, as the next heartbeat may come too late. */
uint64
pgq_read_age_wait(uint64 min_data_time, uint64 deadline)
{
	uint64		next_request_at = 0;
	long		sleep_ms = 1;
	uint64		data_time = current_data_time();

	if (data_time >= min_data_time)
		return data_time;
	ConditionVariablePrepareToSleep(&shared->sample_added);
	while ((data_time = current_data_time()) < min_data_time)
	{
		uint64		now = pgq_now_mono();

		if (now >= deadline || pgq_session_blocks_replay())
			break;
		if (now >= next_request_at)
		{
			pg_atomic_write_u32(&pgq_shared->confirm_wanted, 1);
			pgq_shmem_wake_worker();
			next_request_at = now + REQUEST_INTERVAL_MS * 1000;
		}
		(void) ConditionVariableTimedSleep(&shared->sample_added, sleep_ms, PG_WAIT_EXTENSION);
		sleep_ms = Min(sleep_ms + 1, POLL_MAX_MS);
	}
	ConditionVariableCancelSleep();
	return data_time;
}
