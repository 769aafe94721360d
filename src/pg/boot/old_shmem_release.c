/*
 * old_shmem_release.c
 *	  Release old shared memory asynchronously during an in-place restart.
 *
 * The kernel needs a quarter of a second or more to free each gigabyte of shared_buffers that was
 * in use, and the last process to unmap the memory waits for that.  In an in-place restart this
 * would be the postmaster, while a new leader may need this member to renew its lease (hazard
 * H122).  The postmaster therefore forks a helper that keeps the memory mapped and exits once the
 * postmaster has re-executed itself.
 *
 * Before the postmaster continues, the helper detaches from the System V segment by which a
 * starting server detects processes of an old one.  The helper is not a child of the postmaster and
 * holds no file or directory of the server, so nothing waits for it.
 *
 * No helper is used with huge pages: they are freed quickly, and the restarted server needs the
 * same pages.
 */
#include "postgres.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/shm.h>
#include <unistd.h>

#include "storage/pg_shmem.h"

#include "base/compat.h"
#include "base/files.h"
#include "boot.h"
#include "shared/processes.h"

#define DETACH_TIMEOUT_MS	10000	/* while the helper is attached, a new server would refuse to
									 * start */

static bool has_huge_pages(void);
pg_noreturn static void hold_shmem_until_exec(int ready_pipe, int exec_pipe);
static bool detach_sysv_segments(void);

/*
 * Fork a helper process that takes over the cost of freeing shared memory.  Called in a postmaster
 * that is about to restart in place, with shared memory still attached.  If anything fails, the
 * postmaster simply frees the memory itself.
 */
void
pgq_fork_helper_to_free_shmem(void)
{
	int			ready_pipe[2];
	int			exec_pipe[2];
	pid_t		pid;
	struct pollfd answer;

	if (shared_memory_type != SHMEM_TYPE_MMAP || has_huge_pages() ||
		pipe2(ready_pipe, O_CLOEXEC) != 0)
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
	(void) pgq_wait_for_child(pid);

	/*
	 * The pipe becomes readable when the helper has detached from the System V segment or has
	 * exited.
	 */
	answer = (struct pollfd) {.fd = ready_pipe[0], .events = POLLIN};
	if (pid < 0 || poll(&answer, 1, DETACH_TIMEOUT_MS) <= 0)
		close(exec_pipe[1]);	/* makes the helper exit now; normally exec closes this pipe */
	close(ready_pipe[0]);
}

/*
 * Return true if this process has huge pages mapped, or if that cannot be determined.  The
 * postmaster touches shared memory when it initializes it, so any huge pages show up in its
 * counter.
 */
static bool
has_huge_pages(void)
{
	static char text[8192];
	const char *line = pgq_file_read("/proc/self/status", text, sizeof(text)) > 0 ?
		strstr(text, "\nHugetlbPages:") : NULL;

	return line == NULL || strtoul(line + strlen("\nHugetlbPages:"), NULL, 10) > 0;
}

/*
 * Main function of the helper.  Detach from the System V segment, report that on ready_pipe, and
 * exit when the postmaster's exec closes exec_pipe.
 *
 * We fork a second time so that the helper is not a child of the postmaster.  It must not modify
 * shared memory, which the server may still be using.
 */
static void
hold_shmem_until_exec(int ready_pipe, int exec_pipe)
{
	char		byte;
	sigset_t	all;

	if (fork() != 0)
		_exit(0);

	/*
	 * pgq_relaunch_is_child() skips processes that ignore SIGQUIT, so the restart neither kills nor
	 * waits for the helper.
	 */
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

/*
 * Detach from all System V shared memory segments.  Returns false on failure.  They are found in
 * /proc/self/maps, in lines such as:
 *
 * 7f95bfe00000-7f95bfe01000 rw-s 00000000 00:01 32769 /SYSV0052e2c1 (deleted)
 */
static bool
detach_sysv_segments(void)
{
	char		text[256 * 1024];
	bool		released = false;

	ssize_t		length = pgq_file_read("/proc/self/maps", text, sizeof(text));

	if (length <= 0 || length == sizeof(text) - 1)
		return false;			/* unreadable or truncated, so a segment could be missed */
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
