/*
 * redo_prepared_locks.c
 *	  Estimate how many locks the prepared transactions will acquire at the end of recovery.
 *
 * PostgreSQL has no function that reads their state.  We derive an upper bound from its size, which
 * is that of the PREPARE record, or of the file in pg_twophase if recovery began after that record.
 *
 * Runs in the startup process.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "access/xact.h"
#include "utils/memutils.h"

#include "redo.h"
#include "shared/directory_scan.h"
#include "wal/walread.h"

#define TWOPHASE_DIR	"pg_twophase"

/* The state has a record header, a lock tag and a lock mode for each lock, padded to this size. */
#define BYTES_PER_LOCK	(2 * sizeof(LOCKTAG))

typedef struct PreparedState
{
	TransactionId xid;
	uint32		size;
} PreparedState;

/* The replayed PREPARE records whose transactions have not ended. */
static List *prepared = NIL;

static void
forget_transaction(TransactionId xid)
{
	ListCell   *cell;

	foreach(cell, prepared)
	{
		PreparedState *state = lfirst(cell);

		if (state->xid != xid)
			continue;
		prepared = foreach_delete_current(prepared, cell);
		pfree(state);
	}
}

/* Track the prepared transactions.  Called after the redo of each RM_XACT_ID record. */
void
pgq_redo_prepared_track(XLogReaderState *record)
{
	uint8		operation = XLogRecGetInfo(record) & XLOG_XACT_OPMASK;
	PgqXactRecord xact;

	if (operation == XLOG_XACT_PREPARE)
	{
		MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
		PreparedState *state = palloc(sizeof(*state));

		state->xid = ((const xl_xact_prepare *) XLogRecGetData(record))->xid;
		state->size = XLogRecGetDataLen(record);
		prepared = lappend(prepared, state);
		MemoryContextSwitchTo(caller);
	}
	else if ((operation == XLOG_XACT_COMMIT_PREPARED || operation == XLOG_XACT_ABORT_PREPARED) &&
			 pgq_wal_parse_xact_record(record, &xact))
		forget_transaction(xact.xid);
}

/* Return an upper bound on the locks of all prepared transactions; 0 if there are none. */
int
pgq_redo_prepared_max_locks(void)
{
	int64		bytes = 0;
	ListCell   *cell;

	/* A restartpoint moves the state into a file, whose name ends with the XID. */
	foreach_readable_dir_entry(entry, TWOPHASE_DIR)
	{
		struct stat status;

		if (stat(psprintf(TWOPHASE_DIR "/%s", entry->d_name), &status) != 0 ||
			!S_ISREG(status.st_mode))
			continue;
		bytes += status.st_size;
		forget_transaction((TransactionId) strtou64(entry->d_name, NULL, 16));
	}
	foreach(cell, prepared)
		bytes += ((const PreparedState *) lfirst(cell))->size;
	return (int) Min(bytes / (int64) BYTES_PER_LOCK, PG_INT32_MAX / 2);
}
