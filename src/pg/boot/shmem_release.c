/*
 * shmem_release.c
 *	  Lets the kernel free the shared memory of one life while the next one begins.
 *
 * It takes a quarter of a second and more for each gigabyte of shared_buffers that was in use, and
 * whoever unmaps the memory last has to wait for it.  During a restart in place that would be the
 * postmaster, and a new leader may hang on this node: its lease does not wait for 8 GB.  So a
 * process is left behind that has nothing but this memory, and ends as soon as the next life has
 * begun.
 *
 * Of PostgreSQL's System V segment, by which a starting server sees whether another one is still
 * there, it lets go before the postmaster goes on.  It has no parent, no file and no directory
 * of the server, so nobody waits for it.  Huge pages are freed fast, and the next life needs the
 * same ones: then there is no such process.
 *
 * Rules: H122.
 */
#include "postgres.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/shm.h>
#include <sys/wait.h>
#include <unistd.h>

#include "storage/pg_shmem.h"

#include "base/compat.h"
#include "base/files.h"
#include "boot.h"

#define DETACH_TIMEOUT_MS	10000		/* a server that starts earlier would take it for another one */

static bool has_huge_pages(void);
pg_noreturn static void hold_shmem_until_exec(int ready_pipe, int exec_pipe);
static bool detach_sysv_segments(void);

void
pgq_shmem_release_async(void)
{
	int			ready_pipe[2];
	int			exec_pipe[2];
	pid_t		pid;
	struct pollfd answer;

	if (shared_memory_type != SHMEM_TYPE_MMAP || has_huge_pages() || pipe2(ready_pipe, O_CLOEXEC) != 0)
		return;
	if (pipe2(exec_pipe, O_CLOEXEC) != 0)
	{
		close(ready_pipe[0]);
		close(ready_pipe[1]);
		return;
	}
	pid = fork();
	if (pid == 0)
		hold_shmem_until_exec(ready_pipe[1], exec_pipe[0]);
	close(ready_pipe[1]);
	close(exec_pipe[0]);
	while (pid > 0 && waitpid(pid, NULL, 0) < 0 && errno == EINTR)
		;

	/* the other end is closed when it has let go of the segment, or has ended */
	answer = (struct pollfd) {.fd = ready_pipe[0], .events = POLLIN};
	if (pid < 0 || poll(&answer, 1, DETACH_TIMEOUT_MS) <= 0)
		close(exec_pipe[1]);		/* else the exec does it */
	close(ready_pipe[0]);
}

/* What this process has mapped of them; the postmaster uses its memory from the first instant. */
static bool
has_huge_pages(void)
{
	static char text[8192];
	const char *line = pgq_file_read("/proc/self/status", text, sizeof(text)) > 0 ?
		strstr(text, "\nHugetlbPages:") : NULL;

	return line == NULL || strtoul(line + strlen("\nHugetlbPages:"), NULL, 10) > 0;
}

/*
 * Between fork and end: the memory is that of a server which may go on, and stays as it is.  The
 * first process ends at once, so that the second one is no child of the postmaster.
 */
static void
hold_shmem_until_exec(int ready_pipe, int exec_pipe)
{
	char		byte;
	sigset_t	all;

	if (fork() != 0)
		_exit(0);

	/* who looks for processes that hold the next life up passes over one that ignores it */
	(void) signal(SIGQUIT, SIG_IGN);
	sigfillset(&all);
	(void) sigprocmask(SIG_SETMASK, &all, NULL);
	(void) setsid();
	if (chdir("/") != 0 || !detach_sysv_segments())
		_exit(0);
	for (int fd = 0; fd < 1024; fd++)
	{
		if (fd != ready_pipe && fd != exec_pipe)
			(void) close(fd);
	}
	if (write(ready_pipe, "", 1) != 1)
		_exit(0);
	(void) close(ready_pipe);
	while (read(exec_pipe, &byte, 1) < 0 && errno == EINTR)
		;
	_exit(0);
}

/* "7f95bfe00000-7f95bfe01000 rw-s 00000000 00:01 32769    /SYSV0052e2c1 (deleted)" */
static bool
detach_sysv_segments(void)
{
	static char text[256 * 1024];
	bool		released = false;

	ssize_t		length = pgq_file_read("/proc/self/maps", text, sizeof(text));

	if (length <= 0 || length == sizeof(text) - 1)
		return false;			/* there may be more */
	for (char *line = text; line != NULL; line = strchr(line, '\n'))
	{
		size_t		length;

		line += *line == '\n';
		length = strcspn(line, "\n");
		if (memmem(line, length, " /SYSV", 6) != NULL)
			released = shmdt((void *) strtoul(line, NULL, 16)) == 0;
	}
	return released;
}
