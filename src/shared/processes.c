/*
 * processes.c
 *	  Wait for, inspect and notify other processes.
 */
#include "c.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "directory_scan.h"
#include "processes.h"

#define FILES_MAX	4096		/* exceeds any file descriptor of the command or the witness */

/* Wait until a child has exited, and return its wait status, or -1 if there is no such child. */
int
pgq_wait_for_child(pid_t pid)
{
	int			status = -1;

	while (pid > 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	return status;
}

/* Read a file of /proc/PID into "text", which is empty if the process is not visible. */
static void
read_process_file(pid_t pid, const char *name, char *text, size_t size)
{
	FILE	   *file;

	snprintf(text, size, "/proc/%d/%s", (int) pid, name);
	file = fopen(text, "re");
	text[file != NULL ? fread(text, 1, size - 1, file) : 0] = '\0';
	if (file != NULL)
		fclose(file);
}

/* Fill *stat.  Returns false, with *stat zeroed, if the process is not visible. */
bool
pgq_process_stat(pid_t pid, PgqProcessStat *stat)
{
	char		text[1024];
	const char *rest;

	*stat = (PgqProcessStat) {0};
	read_process_file(pid, "stat", text, sizeof(text));
	rest = strrchr(text, ')');	/* skip the command name, which may contain any character */
	return rest != NULL &&
		sscanf(rest, ") %c %d %*d %*d %*d %*d %*u %*u %*u %*u %*u %*u %*u %*d %*d %*d %*d %*d %*d %llu",
			   &stat->state, &stat->parent, &stat->started) == 3;
}

/*
 * Return the number of context switches of a process, and set *state to its state in /proc, such as
 * 'R' for runnable.  A process that does not exist has no switches and the state 'S'.
 */
uint64
pgq_process_context_switches(pid_t pid, char *state)
{
	static const char count_label[] = "voluntary_ctxt_switches:";	/* also ends "nonvoluntary" */
	static const char state_label[] = "\nState:\t";
	char		text[16384];
	const char *at;
	uint64		switches = 0;

	read_process_file(pid, "status", text, sizeof(text));
	for (at = strstr(text, count_label); at != NULL; at = strstr(at + 1, count_label))
		switches += strtoull(at + strlen(count_label), NULL, 10);
	at = strstr(text, state_label);
	*state = at != NULL ? at[strlen(state_label)] : 'S';
	return switches;
}

/* Return true if "pid" is another process that has the file open. */
bool
pgq_process_has_file_open(pid_t pid, const struct stat *file)
{
	char		path[64];
	struct stat status;

	snprintf(path, sizeof(path), "/proc/%d/fd", (int) pid);
	foreach_readable_dir_entry(entry, path)
	{
		if (pid != getpid() && fstatat(dirfd(entry_dir), entry->d_name, &status, 0) == 0 &&
			status.st_dev == file->st_dev && status.st_ino == file->st_ino)
			return true;
	}
	return false;
}

/* Close all file descriptors except the standard streams and "kept", which may be -1. */
void
pgq_close_inherited_files(int kept)
{
	for (int fd = STDERR_FILENO + 1; fd < FILES_MAX; fd++)
	{
		if (fd != kept)
			(void) close(fd);
	}
}

/* Send a message to systemd, if NOTIFY_SOCKET is set.  Never waits, and ignores failures. */
void
pgq_notify_service_manager(const char *text)
{
	const char *name = getenv("NOTIFY_SOCKET");
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	size_t		length = name != NULL ? strlen(name) : 0;
	int			fd;

	if (length < 2 || length >= sizeof(address.sun_path) || (name[0] != '/' && name[0] != '@'))
		return;
	memcpy(address.sun_path, name, length);
	if (name[0] == '@')
		address.sun_path[0] = '\0';
	fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return;
	(void) sendto(fd, text, strlen(text), MSG_NOSIGNAL, (struct sockaddr *) &address,
				  offsetof(struct sockaddr_un, sun_path) + length);
	close(fd);
}
