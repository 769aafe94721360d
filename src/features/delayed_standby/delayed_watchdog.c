/*
 * delayed_watchdog.c
 *	  Watch the replay of a delayed standby: the age of its data, and whether it has stalled.
 *
 * Such a standby is behind on purpose, so its replay position alone does not reveal a fault.  The
 * startup process records its progress in shared memory, and the quorum worker reads it here.
 */
#include "postgres.h"

#include "storage/standby.h"
#include "utils/timestamp.h"

#include "base/guc.h"
#include "commit/replay_staleness.h"
#include "delayed.h"
#include "features/consistency/consistency.h"

#define REPLAY_STALL_S		30	/* time allowed for one record on a slow disk */

/* Return the cluster time if it is known, because the local clock may be behind. */
static TimestampTz
cluster_timestamp(void)
{
	uint64		offset = pgq_clock_get_offset();

	return GetCurrentTimestamp() +
		(offset != 0 ? (int64) (pgq_now_boot() + offset - pgq_now_wall()) : 0);
}

/*
 * Return an upper bound for the age of the oldest commit that this delayed standby does not show,
 * in microseconds (rule Q10).
 *
 * Normally this is the age of the last replayed commit.  That is too high if the leader was idle
 * afterwards, which the samples of the leader's WAL position can prove.  They lower the result only
 * as far as quorum.replay_delay, so that an idle standby is not mistaken for one without a delay.
 */
int64
pgq_delayed_data_age_us(void)
{
	TimestampTz commit = (TimestampTz) pg_atomic_read_u64(&pgq_delayed->last_commit_time);
	TimestampTz checkpoint = (TimestampTz) pg_atomic_read_u64(&pgq_delayed->boot_checkpoint_time);
	uint64		data_time =
		pgq_replay_staleness_data_time(pg_atomic_read_u64(&pgq_delayed->no_commit_until));
	int64		age = cluster_timestamp() - Max(commit, checkpoint);

	if (data_time == 0)
		return age;
	return Min(age, Max((int64) (pgq_now_boot() - data_time), pgq_replay_delay * USECS_PER_SEC));
}

/*
 * Return how many seconds the startup process has been inactive, or 0 if that is too short to count
 * as a stall.  The threshold is REPLAY_STALL_S plus max_standby_archive_delay, since queries may
 * legitimately block replay for that long.
 */
int
pgq_delayed_replay_stalled_seconds(void)
{
	uint64		alive_at = pg_atomic_read_u64(&pgq_delayed->replay_alive_at);
	uint64		now = pgq_now_mono();
	int			limit = REPLAY_STALL_S + Max(max_standby_archive_delay, 0) / 1000;
	int			seconds = 0;

	if (alive_at != 0 && now > alive_at)
		seconds = (int) ((now - alive_at) / 1000000);
	return seconds >= limit ? seconds : 0;
}
