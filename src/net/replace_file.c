/*
 * replace_file.c
 *	  Replace a small file atomically, but not durably.
 *
 * This is for files whose latest version may be lost in a power failure, in the server and in the
 * witness.  The server's durable variant is pgq_file_replace().
 */
#include "replace_file.h"

#include <fcntl.h>
#include <unistd.h>

/*
 * Write the data to "temp", which no other process may use, and rename it to "path".  On failure,
 * removes "temp" and returns false with errno set; nothing is logged.
 *
 * With sync_contents, a power failure leaves the old or the new contents.  Without it, there is no
 * fsync at all, and the file may be left empty.
 */
bool
pgq_file_replace_via_temp_file(const char *temp, const char *path, const void *data, size_t length,
							   bool sync_contents)
{
	int			fd = pgq_host_open(temp, O_WRONLY | O_CREAT | O_TRUNC);
	bool		written;
	int			saved_errno;

	if (fd < 0)
		return false;
	errno = ENOSPC;				/* a short write sets no errno; assume the disk is full */
	written = write(fd, data, length) == (ssize_t) length && (!sync_contents || fsync(fd) == 0);
	if (close(fd) == 0 && written && rename(temp, path) == 0)
		return true;
	saved_errno = errno;
	(void) unlink(temp);
	errno = saved_errno;
	return false;
}
