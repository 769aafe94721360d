/*
 * seeds.h
 *	  Running many seeds in parallel.
 */
#ifndef SEEDS_H
#define SEEDS_H

#include <stdbool.h>
#include <stddef.h>

#define JOBS_MAX	64

typedef struct SeedsResult
{
	long		done;			/* seeds that ran to their end */
	long		crashed;		/* seeds during which a job died */
	long		first_failed;	/* lowest index of a failed seed; LONG_MAX = none */
} SeedsResult;

/* Return zeroed memory that the jobs of a later seeds_run() share with the caller. */
extern void *seeds_share(size_t size);

/*
 * Call run() for each index below count, in so many processes.  It returns false if the seed has
 * failed, after which no further seed begins unless keep_going is set.
 */
extern SeedsResult seeds_run(long count, int jobs, bool keep_going,
							 bool (*run) (long index, void *arg), void *arg);

#endif							/* SEEDS_H */
