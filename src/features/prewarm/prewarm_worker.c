/*
 * prewarm_worker.c
 *	  The background worker of this folder: it does what prewarm.c asks for, and ends.
 *
 * Whether something was written cannot be asked without waiting for those who write WAL, and so for
 * the disk.  This process may.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"

#include "prewarm.h"

/* Since a record that ends there: but for what is told here, and the like. */
static bool
has_important_wal_since(pg_atomic_uint64 *end)
{
	return GetLastImportantRecPtr() >= pg_atomic_read_u64(end);
}

void
pgq_warm_main(Datum arg)
{
	int			tasks = DatumGetInt32(arg);
	uint64		bytes;

	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	BackgroundWorkerUnblockSignals();
	if ((tasks & PGQ_PREWARM_LOAD_PAGES) != 0)
		pgq_prewarm_load_pages();
	else if (!RecoveryInProgress())
	{
		/* recovery may begin at the last checkpoint: then it would not read them */
		if ((tasks & PGQ_PREWARM_LOG_COUNTERS) != 0 &&
			(pg_atomic_read_u64(&pgq_prewarm->counters_end) <= GetRedoRecPtr() ||
			 has_important_wal_since(&pgq_prewarm->counters_end)))
			pgq_vacuum_stats_log(false);
		if ((tasks & PGQ_PREWARM_LOG_PAGES) != 0 &&
			((tasks & PGQ_PREWARM_ONLY_IF_WRITTEN) == 0 || has_important_wal_since(&pgq_prewarm->pages_end)))
			(void) pgq_prewarm_log_pages(0, PG_UINT64_MAX, &bytes);
	}
	proc_exit(0);
}
