/*
 * prewarm_record.c
 *	  What the leader tells the next one in its WAL, as records without a meaning for PostgreSQL.
 *
 * They are empty ones (XLOG_NOOP) with a magic word.  PostgreSQL alone, and releases before 1.3,
 * pass over them; so does a restore.  Nothing depends on them but speed, so no error here ends
 * recovery.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogdefs.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "storage/lwlock.h"

#include "base/try_catch.h"
#include "prewarm.h"

/* A new layout gets a new word. */
#define MAGIC_SIZE		8

static const char *const magic[] = {
	[PGQ_WARM_COUNTERS] = "pgqcount",
	[PGQ_WARM_PAGES] = "pgqpages"
};

/*
 * An idle server makes no checkpoint for such a record, and archives no segment.  Without a flush
 * the WAL writer takes care of it.
 */
XLogRecPtr
pgq_warm_record(PgqWarmRecord kind, const char *data, int length, bool flush)
{
	XLogRecPtr	end;

	XLogBeginInsert();
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	XLogRegisterData(unconstify(char *, magic[kind]), MAGIC_SIZE);
	XLogRegisterData(unconstify(char *, data), length);
	end = XLogInsert(RM_XLOG_ID, XLOG_NOOP);
	if (flush)
		XLogFlush(end);
	else
		XLogSetAsyncXactLSN(end);
	return end;
}

typedef struct Told
{
	PgqWarmRecord kind;
	const char *data;
	uint32		length;
} Told;

static void
take(void *argument)
{
	const Told *told = argument;

	switch (told->kind)
	{
		case PGQ_WARM_COUNTERS:
			pgq_counters_take(told->data, told->length);
			break;
		case PGQ_WARM_PAGES:
			pgq_pages_take(told->data, told->length);
			break;
	}
}

/* Between two records the startup process has no lock. */
static void
take_safely(Told told)
{
	static bool failed = false;
	const ErrorData *error = pgq_try_catch(take, &told);

	if (error != NULL)
		LWLockReleaseAll();
	if (error != NULL && !failed)
		ereport(LOG,
				(errmsg("quorum: could not take over what the leader tells: %s", error->message),
				 errdetail("Replication continues.  If this server leads next, autovacuum may come late, and reads may be slow at first.")));
	failed = error != NULL;
}

void
pgq_warm_after_xlog(XLogReaderState *record)
{
	const char *data = XLogRecGetData(record);
	uint32		length = XLogRecGetDataLen(record);

	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_NOOP || length <= MAGIC_SIZE)
		return;
	for (int kind = 0; kind < (int) lengthof(magic); kind++)
	{
		if (memcmp(data, magic[kind], MAGIC_SIZE) == 0)
			take_safely((Told) {kind, data + MAGIC_SIZE, length - MAGIC_SIZE});
	}
}
