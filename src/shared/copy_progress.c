/*
 * copy_progress.c
 *	  Decide whether pg_rewind or pg_basebackup has stopped making progress.
 *
 * Both programs wait for their session without a timeout, and one session can hang on a server that
 * otherwise works.  Their output is no measure, because they print nothing during long phases.  But
 * every packet of the session wakes the program, however slow the link or low the rate limit is.
 *
 * A session that lists millions of files sends nothing either, and SQL cannot tell it from one that
 * hangs.  The limit therefore grows with each attempt.
 *
 * Runs in the postmaster during a rewind or clone, and in "pg_quorum join".
 */
#include "c.h"

#include "copy_progress.h"
#include "directory_scan.h"
#include "net/clock.h"
#include "processes.h"

#define SAMPLE_INTERVAL_US		UINT64CONST(1000000)
#define FIRST_LIMIT_SECONDS		45	/* each retry multiplies it by four */

/*
 * True while a base backup waits for its checkpoint.  A session that hangs during that wait keeps
 * its wait event, so the checkpoint must also be unfinished.
 */
#define AWAITS_CHECKPOINT_SQL \
	"SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_activity, pg_catalog.pg_control_checkpoint()" \
	" WHERE backend_type = 'walsender' AND checkpoint_time < pg_catalog.date_trunc('second', backend_start)" \
	" AND (wait_event = 'CheckpointStart' OR wait_event = 'CheckpointDone' AND NOT EXISTS" \
	" (SELECT FROM pg_catalog.pg_stat_activity WHERE wait_event = 'CheckpointerMain')))"

/*
 * Return a number that changes while pg_basebackup completes the WAL of a backup.  Its child
 * streams WAL all the time, which is progress only after the manifest, the last file, has arrived.
 */
static uint64
final_wal_activity(const char *directory)
{
	char		path[MAXPGPATH];
	struct stat file;
	uint64		activity = 0;

	snprintf(path, sizeof(path), "%s/backup_manifest.tmp", directory);
	if (stat(path, &file) != 0)
		return 0;
	snprintf(path, sizeof(path), "%s/pg_wal", directory);
	foreach_readable_dir_entry(entry, path)
	{
		if (fstatat(dirfd(entry_dir), entry->d_name, &file, 0) == 0)
			activity += (uint64) file.st_mtime;
	}
	return activity;
}

/*
 * Return for how many seconds the program has made no progress, if it should be terminated, and
 * otherwise 0.  Call this repeatedly while the program prints nothing.  Can query the source.
 */
int
pgq_copy_progress_stalled_seconds(PgqCopyProgress *progress, pid_t pid)
{
	char		state;
	uint64		activity;
	uint64		now = pgq_now_mono();
	int			limit = FIRST_LIMIT_SECONDS << 2 * Min(progress->failures, PGQ_COPY_RETRIES_MAX);

	if (now - progress->sampled_at < SAMPLE_INTERVAL_US)
		return 0;
	progress->sampled_at = now;
	activity = pgq_process_context_switches(pid, &state);
	if (activity == 0)
		return 0;				/* the kernel does not count them, as in gVisor */
	activity += final_wal_activity(progress->directory);

	/* A program that is runnable or waits for the local disk does not wait for its source. */
	if (progress->active_at != 0 && activity == progress->activity && state != 'R' && state != 'D')
	{
		if ((now - progress->active_at) / 1000000 < (uint64) limit)
			return 0;
		if (!progress->is_true_on_source(progress->source, AWAITS_CHECKPOINT_SQL))
		{
			progress->failures++;
			return limit;
		}
	}
	progress->activity = activity;
	progress->active_at = now;
	return 0;
}
