/*
 * orphan_cleanup.c
 *	  Ends what is left of this server after its postmaster has died.
 *
 * A process sees that its postmaster is gone when it waits for something, and a long statement
 * waits for nothing.  As long as one of them works on, the server cannot be started again: it
 * holds the old shared memory.  So the worker ends them before it leaves (H84), at once, as
 * the postmaster would: a commit that waits for the quorum is never acknowledged (R23).
 *
 * A process belongs to this server when it has the very same shared memory at the same address:
 * only children of one postmaster do.  The numbers of processes in shared memory would not
 * tell that, as a number comes back, nor do they name those that still wait for a user name.
 *
 * To look at every process of the machine takes milliseconds, and on the same one somebody may
 * be promoted now.  How many are left the kernel tells: all of them hold PostgreSQL's System V
 * segment.  They are looked for only when somebody has to be told to end.
 */
#include "postgres.h"

#include <signal.h>
#include <sys/shm.h>
#include <sys/stat.h>
#include <unistd.h>

#include "miscadmin.h"
#include "storage/pmsignal.h"
#include "utils/pidfile.h"

#include "base/program.h"
#include "base/shmem.h"
#include "worker.h"

#define POLL_INTERVAL_MS	10
#define DIRECTORY_LOCK_FILE	"postmaster.pid"

/* What is sent to those that are left, and how long they have to end then. */
static const struct
{
	int			signal;			/* 0: most end by themselves, and a walsender has WAL to send */
	int			limit_ms;
}			escalation_steps[] = {{0, 100}, {SIGQUIT, 2000}, {SIGKILL, 2000}};

static int	count_orphans(void);
static bool is_orphan(pid_t pid);
static bool read_shmem_mapping(pid_t pid, char *line, int size);

void
pgq_terminate_orphans(void)
{
	int			remaining = 0;

	/* what their clients are told */
	SetQuitSignalReason(PMQUIT_FOR_STOP);
	for (int i = 0; i < (int) lengthof(escalation_steps); i++)
	{
		remaining = escalation_steps[i].signal == 0 ? count_orphans() :
			pgq_program_signal(is_orphan, escalation_steps[i].signal);
		if (remaining > 0 && escalation_steps[i].signal != 0)
			ereport(LOG,
					(errmsg("quorum: ending %d processes that the postmaster has left behind", remaining)));
		for (int ms = 0; remaining > 0 && ms < escalation_steps[i].limit_ms; ms += POLL_INTERVAL_MS)
		{
			pg_usleep(POLL_INTERVAL_MS * 1000);
			remaining = count_orphans();
		}
		if (remaining == 0)
			return;
	}
	ereport(LOG,
			(errmsg("quorum: %d processes of this server do not end", remaining),
			 errhint("It cannot be started before they have.")));
}

/* The lock file names the segment: key and id. */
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

static bool
is_orphan(pid_t pid)
{
	static char local_mapping[MAXPGPATH];
	char		other_mapping[MAXPGPATH];

	return pid != MyProcPid &&
		(local_mapping[0] != '\0' || read_shmem_mapping(MyProcPid, local_mapping, sizeof(local_mapping))) &&
		read_shmem_mapping(pid, other_mapping, sizeof(other_mapping)) && strcmp(other_mapping, local_mapping) == 0;
}

/* What a process has where our shared memory is: addresses, device and inode, as a line. */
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
