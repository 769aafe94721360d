/*
 * logend.c
 *	  At a promotion: is the log as long as this node has said?
 *
 * Recovery takes a record that it cannot read for the end of the log, whatever comes behind
 * it.  A node that was elected for WAL which it acknowledged and has not replayed, and of
 * which the disk has damaged a byte since, would begin its timeline before that WAL, and
 * whoever has it whole would be rewound.
 *
 * It runs in the startup process, right before the new timeline exists (promote.c).
 * The quorum worker uses the same test for an incomplete record before it votes (E19).
 *
 * Rules: P7 (R13, H88).
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "access/xlogrecovery.h"
#include "storage/pmsignal.h"

#include "base/shmem.h"
#include "logend.h"
#include "timeline.h"
#include "walread.h"

#define KEEP_STEP_US	10000
#define KEEP_STEPS		6000	/* 60 s */

/* The WAL behind the end of recovery, up to what was acknowledged. */
typedef struct Tail
{
	PgqWalPages pages;
	XLogRecPtr	end;
	bool		beyond;			/* the reader asked for bytes that never came */
	bool		read_failed;
} Tail;

static XLogRecPtr find_incomplete_record(Tail *tail, XLogRecPtr from);
static bool has_record_behind(XLogReaderState *reader, XLogRecPtr from, XLogRecPtr end);
static int	read_page(XLogReaderState *reader, XLogRecPtr page, int wanted, XLogRecPtr record,
					  char *buffer);

bool
pgq_logend_reached(void)
{
	PgqTimelines history = {0};
	TimeLineID	tli = 0;
	XLogRecPtr	replayed = GetXLogReplayRecPtr(&tli);
	QuorumWalPos said = pgq_shmem_get_stream().acked_end;
	bool		reached;

	if (said.tli < tli || (said.tli == tli && said.lsn <= replayed))
		return true;

	/* a timeline of which a byte was acknowledged begins where recovery has been */
	reached = pgq_timeline_load(&history, said.tli) &&
		pgq_timeline_contains_ours(&history, tli, replayed);
	if (reached && said.lsn > replayed)
		reached = pgq_logend_find_incomplete(said.tli, replayed, said.lsn) == replayed;
	free(history.parts);
	if (!reached)
		ereport(LOG,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("quorum: recovery ended at %X/%X, but this member acknowledged WAL up to "
						"%X/%X of timeline %u",
						LSN_FORMAT_ARGS(replayed), LSN_FORMAT_ARGS(said.lsn), said.tli),
				 errdetail("A WAL record between these positions cannot be read, possibly because "
						   "of a storage fault."),
				 errhint("No data are lost if another member has this WAL. This member will vote "
						 "again after it has received the WAL from a leader.")));
	return reached;
}

XLogRecPtr
pgq_logend_find_incomplete(TimeLineID tli, XLogRecPtr from, XLogRecPtr end)
{
	PgqTimelines history = {0};
	XLogRecPtr	found = InvalidXLogRecPtr;

	if (pgq_timeline_load(&history, tli))
	{
		Tail		tail = {{&history, history.count - 1, -1, 0, NULL}, end, false, false};

		found = find_incomplete_record(&tail, from);
		pgq_walread_close(&tail.pages);
	}
	free(history.parts);
	return found;
}

bool
pgq_logend_keep(void)
{
	pg_atomic_write_u32(&pgq_shared->wal_damaged, 1);
	for (int i = 0; i < KEEP_STEPS && PostmasterIsAlive(); i++)
	{
		if (pg_atomic_read_u32(&pgq_shared->wal_damage_persisted) != 0)
			return true;
		pgq_shmem_wake_worker();
		pg_usleep(KEEP_STEP_US);
	}
	return false;
}

/* A record is incomplete if its beginning is here, and reading it takes bytes that never came. */
static XLogRecPtr
find_incomplete_record(Tail *tail, XLogRecPtr from)
{
	XLogReaderState *reader = pgq_walread_allocate(read_page, tail);
	char	   *error;
	bool		incomplete;

	XLogBeginRead(reader, pgq_wal_skip_page_header(from));
	while (from < tail->end && XLogReadRecord(reader, &error) != NULL)
		from = reader->EndRecPtr;
	incomplete = from < tail->end && tail->beyond &&
		!has_record_behind(reader, pgq_wal_skip_page_header(from), tail->end);
	XLogReaderFree(reader);
	return incomplete && !tail->read_failed ? from : InvalidXLogRecPtr;
}

/*
 * A damaged length may claim more than was ever written.  On another page that shows; on the
 * one where it begins, what shows is a whole record behind it.
 */
static bool
has_record_behind(XLogReaderState *reader, XLogRecPtr from, XLogRecPtr end)
{
	XLogRecPtr	next_page = from - from % XLOG_BLCKSZ + XLOG_BLCKSZ;
	char	   *error;

	for (XLogRecPtr at = MAXALIGN64(from + 1); at < Min(end, next_page); at += MAXIMUM_ALIGNOF)
	{
		XLogRecord *record;

		XLogBeginRead(reader, at);
		record = XLogReadRecord(reader, &error);
		if (record != NULL && record->xl_prev >= from)
			return true;
	}
	return false;
}

static int
read_page(XLogReaderState *reader, XLogRecPtr page, int wanted, XLogRecPtr record, char *buffer)
{
	Tail	   *tail = reader->private_data;
	int			length;

	(void) record;
	if (page + wanted > tail->end)
	{
		tail->beyond = true;
		return XLREAD_FAIL;
	}
	length = (int) Min(tail->end - page, XLOG_BLCKSZ);
	tail->read_failed |= !pgq_walread_try_page(&tail->pages, page, buffer, length);
	return tail->read_failed ? XLREAD_FAIL : length;
}
