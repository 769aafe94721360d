/*
 * server_startup.c
 *	  Prepare the start of a server that was killed, and explain a start that has failed.
 *
 * Process 1 of many containers reaps no orphans, so a killed postmaster remains a zombie.
 * PostgreSQL takes that zombie for a running server, and refuses to start.
 */
#include "bin/base/config_syntax.h"
#include "bin/base/file_io.h"
#include "server_startup.h"

#include <signal.h>
#include <sys/shm.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "utils/pidfile.h"

#define QUOTED_LINES	12
#define QUOTED_BYTES	8192

/* Return the ID of the System V shared memory segment that postmaster.pid names, or -1. */
int
startup_old_segment(const char *directory)
{
	const char *line = pid_file_line(directory, LOCK_FILE_LINE_SHMEM_KEY);
	int			segment;

	return line != NULL && sscanf(line, "%*u %d", &segment) == 1 ? segment : -1;
}

/* Return true unless it is certain that all processes of a server have left its segment. */
bool
startup_segment_is_in_use(int segment)
{
	struct shmid_ds status;

	if (shmctl(segment, IPC_STAT, &status) == 0)
		return status.shm_nattch > 0;
	return errno != EINVAL && errno != EIDRM;
}

static void
remove_lock_of_process(const char *path, int pid)
{
	const char *text = file_read_if_possible(path);

	if (text != NULL && atoi(text) == pid)
		(void) unlink(path);
}

/*
 * If the server's postmaster is a zombie and its other processes have exited, remove the lock files
 * of its sockets and its data directory.  All other cases are left to PostgreSQL.
 */
void
startup_remove_locks_of_zombie(const LocalServer *server)
{
	const char *line = pid_file_line(server->directory, LOCK_FILE_LINE_PID);
	const char *port = pid_file_line(server->directory, LOCK_FILE_LINE_PORT);
	const char *first = pid_file_line(server->directory, LOCK_FILE_LINE_SOCKET_DIR);
	const char *others;
	int			pid = line != NULL ? atoi(line) : 0;

	if (pid <= 0 || port == NULL || process_is_alive(pid) || kill(pid, 0) != 0 ||
		startup_segment_is_in_use(startup_old_segment(server->directory)))
		return;
	others = server_setting(server, "unix_socket_directories");
	for (const char *at = first; at != NULL; at = others != NULL ? next_name(&others) : NULL)
		remove_lock_of_process(psprintf("%s/.s.PGSQL.%s.lock",
										resolve_in_directory(server->directory, at), port), pid);
	remove_lock_of_process(psprintf("%s/postmaster.pid", server->directory), pid);
}

/* Note where the messages of the next start will begin.  The file need not exist. */
StartupLog
startup_log_mark(const char *path)
{
	struct stat status;

	return (StartupLog) {path, stat(path, &status) == 0 ? status.st_size : 0, time(NULL)};
}

/*
 * Print the last lines after the mark.  They are not selected by severity, which may be
 * translated: the cause often precedes the FATAL message as a LOG line.
 */
static void
quote_last_lines(const StartupLog *log)
{
	char		text[QUOTED_BYTES + 1] = "";
	char	   *start;
	struct stat status;
	FILE	   *file;
	int			lines = 0;

	if (stat(log->path, &status) != 0 || !S_ISREG(status.st_mode) || status.st_mtime < log->since ||
		(file = fopen(log->path, "r")) == NULL)
		return;
	(void) fseeko(file, Max(log->offset, status.st_size - QUOTED_BYTES), SEEK_SET);
	start = text + fread(text, 1, QUOTED_BYTES, file);
	fclose(file);
	if (start == text)
		return;
	while (start > text && (start[-1] != '\n' || ++lines <= QUOTED_LINES))
		start--;
	pg_log_error_detail("The server log \"%s\" ends with:", log->path);
	while (start != NULL && *start != '\0')
		fprintf(stderr, "  %s\n", strsep(&start, "\n"));
}

/*
 * Add to an error what the server in "directory" has logged since the mark, also through its
 * logging collector.
 */
void
startup_log_quote(const StartupLog *log, const char *directory)
{
	char	   *files = file_read_if_possible(psprintf("%s/current_logfiles", directory));
	const char *collected = files != NULL ? strchr(strsep(&files, "\n"), ' ') : NULL;

	quote_last_lines(log);
	if (collected != NULL)
		quote_last_lines(&(StartupLog) {.path = resolve_in_directory(directory, collected + 1),
						 .since = log->since});
}
