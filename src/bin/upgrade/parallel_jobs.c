/*
 * parallel_jobs.c
 *	  Run a per-database job in several processes.
 *
 * Writes are blocked during a cutover, and nearly all of that time is spent waiting for the
 * servers, one database after another.  Processing databases in parallel shortens the downtime.
 */
#include "connect_both_clusters.h"

#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

#define PARALLEL_PROCESSES_MAX		8

/*
 * Distribute "databases" databases over up to PARALLEL_PROCESSES_MAX processes, including the
 * calling one, and call "run" once in each.  If a fork fails, the caller does that part of the work
 * itself.  Waits for all children, and returns true if every call succeeded.
 */
bool
split_databases_across_processes(int databases, ParallelJobFunc run, const void *job)
{
	pid_t		parent = getpid();
	pid_t		children[PARALLEL_PROCESSES_MAX];
	int			count = Max(1, Min(databases, PARALLEL_PROCESSES_MAX));
	bool		done;

	(void) fflush(NULL);
	for (int i = 1; i < count; i++)
	{
		children[i] = fork();
		if (children[i] != 0)
			continue;
		/* Die with the parent: an orphaned child would interfere with the next run. */
		(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
		done = getppid() == parent && run(i, count, job);
		(void) fflush(NULL);
		_exit(done ? 0 : 1);
	}
	done = run(0, count, job);
	for (int i = 1; i < count; i++)
		done &= children[i] > 0 ? pgq_wait_for_child(children[i]) == 0 : run(i, count, job);
	return done;
}
