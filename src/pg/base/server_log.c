/*
 * server_log.c
 *	  Keeps the log in the data directory from growing without end.
 *
 * It is the file to which pg_ctl has led the standard error of a server that the command has made.
 * Every process writes there, so it cannot be exchanged: it is copied and emptied.  A log anywhere
 * else is that of PostgreSQL's collector, of systemd or of an administrator, and is left alone.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "files.h"
#include "server_log.h"

#define LOG_FILE		"server.log"
#define LOG_BYTES_MAX	(64 * 1024 * 1024)

/* Is it ours, and do writers find its end by themselves when it is emptied? */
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

/* Up to its end, however much is written meanwhile. */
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

void
pgq_server_log_rotate(void)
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
