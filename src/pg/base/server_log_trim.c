/*
 * server_log_trim.c
 *	  Limit the size of server.log in the data directory.
 *
 * For a server created by the pg_quorum command, pg_ctl redirects stderr to this file.  Every
 * process has it open, so it cannot be rotated by renaming; we copy and truncate it instead.  Logs
 * in other places belong to the logging collector, systemd or the administrator, and are left
 * alone.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "files.h"
#include "server_log_trim.h"

#define LOG_FILE		"server.log"
#define LOG_BYTES_MAX	(64 * 1024 * 1024)

/*
 * Return true if stderr is server.log and exceeds LOG_BYTES_MAX.  The file must be open with
 * O_APPEND, so that writers continue at its start after the truncation.
 */
static bool
log_needs_rotation(void)
{
	struct stat written;
	struct stat named;
	int			flags = fcntl(STDERR_FILENO, F_GETFL);

	return flags >= 0 && (flags & O_APPEND) != 0 &&
		fstat(STDERR_FILENO, &written) == 0 && written.st_size > LOG_BYTES_MAX &&
		lstat(LOG_FILE, &named) == 0 && S_ISREG(named.st_mode) &&
		named.st_dev == written.st_dev && named.st_ino == written.st_ino;
}

/* Copy a file to its end, including data appended during the copy.  Returns false on failure. */
static bool
copy_until_eof(int from, int to)
{
	char		bytes[65536];
	ssize_t		size;

	while ((size = read(from, bytes, sizeof(bytes))) > 0)
		if (write(to, bytes, size) != size)
			return false;
	return size == 0;
}

/*
 * If server.log is too large, copy it to server.log.1 and truncate it.  Failures are logged.  This
 * can be slow, so the maintenance worker calls it.
 */
void
pgq_server_log_rotate_if_too_large(void)
{
	int			from;
	int			to;

	if (!log_needs_rotation())
		return;
	from = open(LOG_FILE, O_RDWR | O_CLOEXEC);
	to = open(LOG_FILE ".1", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, S_IRUSR | S_IWUSR);
	if (from < 0 || to < 0 || !copy_until_eof(from, to) || ftruncate(from, 0) != 0)
		(void) pgq_file_complain("shorten", LOG_FILE);
	if (from >= 0)
		close(from);
	if (to >= 0)
		close(to);
}
