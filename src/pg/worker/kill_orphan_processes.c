/*
 * kill_orphan_processes.c
 *	  Terminate the processes that outlive the postmaster.
 *
 * A process notices the postmaster's death only when it waits, and a long-running statement may
 * never wait.  As long as any process is attached to the old shared memory, the server cannot be
 * started again.  The quorum worker therefore terminates them before it exits (hazard H84).  It
 * uses SIGQUIT, as the postmaster would, so that a commit waiting for the quorum is never
 * acknowledged (rule R23).
 *
 * A process belongs to this server if it maps the same shared memory at the same address, which
 * only children of one postmaster do.  The PIDs in shared memory are not sufficient: PIDs are
 * reused, and backends that are still waiting for the startup packet are not listed.
 *
 * Scanning /proc takes milliseconds, and another server on this host may be in the middle of a
 * promotion.  We therefore count the remaining processes using the attach count of PostgreSQL's
 * System V segment, and scan only to send signals.
 */
#include "postgres.h"

#include <signal.h>
#include <sys/shm.h>
#include <unistd.h>

#include "miscadmin.h"
#include "storage/pmsignal.h"
#include "utils/pidfile.h"

#include "base/program.h"
#include "base/shmem.h"
#include "worker.h"

#define POLL_INTERVAL_MS	10
#define DIRECTORY_LOCK_FILE	"postmaster.pid"

/* The signals to send to the remaining processes, in order, and how long to wait after each. */
static const struct
{
	int			signal;			/* 0 only waits: most processes exit unaided, and walsenders may
								 * have WAL to send */
	int			limit_ms;
}			escalation_steps[] = {{0, 100}, {SIGQUIT, 2000}, {SIGKILL, 2000}};

static int	count_orphans(void);
static bool is_orphan(pid_t pid);
static bool read_shmem_mapping(pid_t pid, char *line, int size);

/*
 * Terminate all other processes of this server after the postmaster has died.  Returns when they
 * have exited, or after a few seconds.  Called in the quorum worker.
 */
void
pgq_terminate_orphans(void)
{
	int			remaining = 0;

	/* This determines the message that backends send to their clients on SIGQUIT. */
	SetQuitSignalReason(PMQUIT_FOR_STOP);
	for (int i = 0; i < (int) lengthof(escalation_steps); i++)
	{
		remaining = escalation_steps[i].signal == 0 ? count_orphans() :
			pgq_program_signal(is_orphan, escalation_steps[i].signal);
		if (remaining > 0 && escalation_steps[i].signal != 0)
			ereport(LOG,
					(errmsg("quorum: terminating %d orphaned processes of the postmaster", remaining),
					 errdetail("The postmaster has died, and the server cannot start again "
							   "while these processes are running.")));
		for (int ms = 0; remaining > 0 && ms < escalation_steps[i].limit_ms; ms += POLL_INTERVAL_MS)
		{
			pg_usleep(POLL_INTERVAL_MS * 1000);
			remaining = count_orphans();
		}
		if (remaining == 0)
			return;
	}
	ereport(LOG,
			(errmsg("quorum: %d processes of this server have not exited", remaining),
			 errhint("The server cannot be started until these processes have exited.")));
}

/*
 * Return the number of other processes attached to the System V segment, whose key and ID are in
 * postmaster.pid.  Falls back to scanning /proc if the segment cannot be queried.
 */
static int
count_orphans(void)
{
	FILE	   *file = fopen(DIRECTORY_LOCK_FILE, "r");
	char		line[MAXPGPATH] = "";
	int			number = 0;
	int			id;
	struct shmid_ds segment;

	while (file != NULL && number < LOCK_FILE_LINE_SHMEM_KEY &&
		   fgets(line, sizeof(line), file) != NULL)
		number++;
	if (file != NULL)
		fclose(file);
	if (number < LOCK_FILE_LINE_SHMEM_KEY || sscanf(line, "%*u %d", &id) != 1 ||
		shmctl(id, IPC_STAT, &segment) != 0 || segment.shm_nattch == 0)
		return pgq_program_signal(is_orphan, 0);
	return (int) segment.shm_nattch - 1;
}

/* Return true if the PID is another process that maps this server's shared memory. */
static bool
is_orphan(pid_t pid)
{
	static char local_mapping[MAXPGPATH];
	char		other_mapping[MAXPGPATH];

	return pid != MyProcPid &&
		(local_mapping[0] != '\0' ||
		 read_shmem_mapping(MyProcPid, local_mapping, sizeof(local_mapping))) &&
		read_shmem_mapping(pid, other_mapping, sizeof(other_mapping)) &&
		strcmp(other_mapping, local_mapping) == 0;
}

/*
 * Copy into "line" the entry of /proc/<pid>/maps that covers the address of pgq_shared.  The entry
 * includes the address range, device and inode.  Returns false if there is none.
 */
static bool
read_shmem_mapping(pid_t pid, char *line, int size)
{
	char		path[64];
	FILE	   *maps;
	unsigned long from;
	unsigned long to;
	bool		found = false;

	snprintf(path, sizeof(path), "/proc/%d/maps", (int) pid);
	maps = fopen(path, "r");
	while (maps != NULL && !found && fgets(line, size, maps) != NULL)
		found = sscanf(line, "%lx-%lx", &from, &to) == 2 &&
			from <= (unsigned long) pgq_shared && (unsigned long) pgq_shared < to;
	if (maps != NULL)
		fclose(maps);
	return found;
}
