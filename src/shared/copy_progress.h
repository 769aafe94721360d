/*
 * copy_progress.h
 *	  Decide whether pg_rewind or pg_basebackup has stopped making progress.
 */
#ifndef PGQ_COPY_PROGRESS_H
#define PGQ_COPY_PROGRESS_H

/* How often a copy from the last possible source is repeated after it has stalled. */
#define PGQ_COPY_RETRIES_MAX	3

#define PGQ_COPY_STALLED_TEXT	"the copy has made no progress"

/* What is known about one run of a program.  The caller sets the first four fields. */
typedef struct PgqCopyProgress
{
	const char *directory;		/* the data directory that it writes */
	int			failures;		/* earlier attempts; incremented if this one stalls */

	/* Run a query on the source, and return true if its result is "t". */
	bool		(*is_true_on_source) (const void *source, const char *sql);
	const void *source;

	uint64		activity;		/* changes whenever the program does something */
	uint64		active_at;		/* monotonic time of the last change */
	uint64		sampled_at;
} PgqCopyProgress;

extern int	pgq_copy_progress_stalled_seconds(PgqCopyProgress *progress, pid_t pid);

#endif							/* PGQ_COPY_PROGRESS_H */
