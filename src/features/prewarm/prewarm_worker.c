/*
 * prewarm_worker.c
 *	  Background worker that performs the requested prewarm tasks and exits.
 *
 * The check whether WAL has been written since the last record is made here and not in the quorum
 * worker.  It takes the WAL insertion locks and may therefore wait for the disk.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"

#include "base/background_worker.h"
#include "prewarm.h"

/*
 * Return true if WAL has been written at or after *end, ignoring unimportant records such as our
 * own.
 */
static bool
has_important_wal_since(pg_atomic_uint64 *end)
{
	return GetLastImportantRecPtr() >= pg_atomic_read_u64(end);
}

/*
 * Entry point of the prewarm background worker.  The argument is a mask of task flags from
 * prewarm.h: either load the saved page list or, on a primary, apply the saved counters and write
 * the counters and the page list to the WAL.
 */
void
pgq_prewarm_main(Datum arg)
{
	int			tasks = DatumGetInt32(arg);
	uint64		bytes;

	pgq_bgworker_handle_signals(SignalHandlerForShutdownRequest);
	if ((tasks & PGQ_PREWARM_LOAD_PAGES) != 0)
		pgq_prewarm_load_pages();
	else if (!RecoveryInProgress())
	{
		if ((tasks & PGQ_PREWARM_APPLY_COUNTERS) != 0)
			pgq_vacuum_stats_apply_saved();

		/*
		 * Write the counters even on an idle server if the last record precedes the checkpoint's
		 * redo LSN, since recovery from that checkpoint would miss it.
		 */
		if ((tasks & PGQ_PREWARM_LOG_COUNTERS) != 0 &&
			(pg_atomic_read_u64(&pgq_prewarm->counters_end) <= GetRedoRecPtr() ||
			 has_important_wal_since(&pgq_prewarm->counters_end)))
			pgq_vacuum_stats_wal_log(false);
		if ((tasks & PGQ_PREWARM_LOG_PAGES) != 0 &&
			((tasks & PGQ_PREWARM_ONLY_IF_WRITTEN) == 0 ||
			 has_important_wal_since(&pgq_prewarm->pages_end)))
			(void) pgq_prewarm_wal_log_cached_page_list(0, PG_UINT64_MAX, &bytes);
	}
	proc_exit(0);
}
