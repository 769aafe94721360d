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
was_written(pg_atomic_uint64 *end)
{
	return GetLastImportantRecPtr() >= pg_atomic_read_u64(end);
}

void
pgq_warm_main(Datum arg)
{
	int			what = DatumGetInt32(arg);
	uint64		bytes;

	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	BackgroundWorkerUnblockSignals();
	if ((what & PGQ_WARM_KEEP) != 0)
		pgq_pages_keep();
	else if (!RecoveryInProgress())
	{
		/* recovery may begin at the last checkpoint: then it would not read them */
		if ((what & PGQ_WARM_TELL_COUNTERS) != 0 &&
			(pg_atomic_read_u64(&pgq_warm->counters_end) <= GetRedoRecPtr() ||
			 was_written(&pgq_warm->counters_end)))
			pgq_counters_tell(false);
		if ((what & PGQ_WARM_TELL_PAGES) != 0 &&
			((what & PGQ_WARM_IF_WRITTEN) == 0 || was_written(&pgq_warm->pages_end)))
			(void) pgq_pages_tell(0, PG_UINT64_MAX, &bytes);
	}
	proc_exit(0);
}
