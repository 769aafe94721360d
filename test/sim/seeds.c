/*
 * seeds.c
 *	  Running many seeds in parallel.
 */
#include "seeds.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sim.h"

/* Shared between the jobs. */
typedef struct Progress
{
	atomic_long next;			/* index of the next seed to run */
	atomic_long done;
	atomic_long first_failed;	/* lowest index; LONG_MAX = none */
	atomic_long running[JOBS_MAX];	/* index of each job's current seed; -1 = none */
} Progress;

void *
seeds_share(size_t size)
{
	void	   *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (memory == MAP_FAILED)
	{
		perror("mmap");
		exit(SIM_USAGE);
	}
	return memory;
}

static void
remember_failure(Progress *progress, long index)
{
	long		first = atomic_load(&progress->first_failed);

	while (index < first &&
		   !atomic_compare_exchange_weak(&progress->first_failed, &first, index))
		;
}

SeedsResult
seeds_run(long count, int jobs, bool keep_going, bool (*run) (long index, void *arg), void *arg)
{
	Progress   *progress = seeds_share(sizeof(Progress));
	long		crashed = 0;

	atomic_store(&progress->first_failed, LONG_MAX);
	fflush(stdout);
	for (int job = 0; job < jobs; job++)
	{
		atomic_store(&progress->running[job], -1);
		if (fork() != 0)
			continue;
		for (long index; (index = atomic_fetch_add(&progress->next, 1)) < count;)
		{
			atomic_store(&progress->running[job], index);
			if (!run(index, arg))
			{
				remember_failure(progress, index);
				if (!keep_going)
					atomic_store(&progress->next, count);
				fflush(stdout);
			}
			atomic_fetch_add(&progress->done, 1);
		}
		atomic_store(&progress->running[job], -1);
		_exit(0);
	}
	for (int job = 0; job < jobs; job++)
		(void) wait(NULL);
	for (int job = 0; job < jobs; job++)
	{
		/* A job that died in the middle of a seed: the seed is to blame. */
		if (atomic_load(&progress->running[job]) >= 0)
		{
			crashed++;
			remember_failure(progress, atomic_load(&progress->running[job]));
		}
	}
	return (SeedsResult) {atomic_load(&progress->done), crashed, atomic_load(&progress->first_failed)};
}
