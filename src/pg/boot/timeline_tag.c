/*
 * timeline_tag.c
 *	  Give each timeline that a member begins a random tag in its history file.
 *
 * Members that were reset to a snapshot reach the same term again, and may begin its timeline at
 * the same position.  Only the tag then tells another member that its WAL has diverged (rule W15).
 *
 * The tag replaces the explanation in the last line, which PostgreSQL only copies to later history
 * files.  Both have the same length, so a power failure leaves a valid file, at worst without a
 * tag.  Runs in the startup process, before another process can know of the timeline.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog_internal.h"

#include "base/log_event_watch.h"
#include "boot.h"
#include "net/thread.h"
#include "wal/timeline.h"

#define EXPLANATION		"no recovery target specified\n"
#define LENGTH			((ssize_t) sizeof(EXPLANATION) - 1)

static char path[MAXPGPATH];
static int	fd;

/* The promotion does not wait for this, but has several slower writes left. */
static void *
sync_and_close(void *arg)
{
	(void) fdatasync(fd);
	(void) close(fd);
	return arg;
}

/* Without a tag, the members compare only the ID and the start of the timeline. */
static void
write_tag(const char *message)
{
	char		text[sizeof(EXPLANATION)] = "";
	unsigned long long tag;
	off_t		offset;

	fd = open(path, O_RDWR | O_CLOEXEC);
	offset = fd >= 0 ? lseek(fd, -LENGTH, SEEK_END) : -1;
	if (offset < 0 || pread(fd, text, LENGTH, offset) != LENGTH || strcmp(text, EXPLANATION) != 0 ||
		!pg_strong_random(&tag, sizeof(tag)) ||
		snprintf(text, sizeof(text), PGQ_TIMELINE_TAG_PREFIX "%016llx)\n", tag) != LENGTH ||
		pwrite(fd, text, LENGTH, offset) != LENGTH)
		ereport(LOG, (errmsg("quorum: could not add a tag to file \"%s\"", path)));
	if (fd >= 0 && !pgq_start_thread(sync_and_close, NULL, PGQ_THREAD_STACK_SIZE))
		(void) sync_and_close(NULL);
}

/*
 * Tag the history file of this timeline as soon as PostgreSQL has written it.  Called in the
 * startup process when a promotion has passed the guard.
 */
void
pgq_timeline_tag_after_creation(TimeLineID tli)
{
	TLHistoryFilePath(path, tli);
	pgq_log_watch_register(PGQ_LOG_EVENT_TIMELINE_CREATED, write_tag);
}
