/*
 * auto_conf_writer.c
 *	  Set one value in postgresql.auto.conf from the quorum worker.
 *
 * This does the work of ALTER SYSTEM in a process that has no transaction and must not block.  It
 * uses AutoFileLock, as ALTER SYSTEM does.
 */
#include "postgres.h"

#include "storage/lwlock.h"
#include "utils/memutils.h"

#include "base/config_file.h"
#include "wal/block_wal_writes.h"
#include "worker.h"

#define ERROR_LOG_INTERVAL_US	(60 * UINT64CONST(1000000))

/*
 * Write a setting to postgresql.auto.conf, unless the file already has that value.  Returns true if
 * the file has the value afterwards; the caller must then trigger a reload.
 *
 * Never raises an error or waits for a lock.  If the result is false, the caller should retry
 * later.  Errors are logged, with a rate limit.
 */
bool
pgq_autoconf_set_value(const char *name, const char *value)
{
	static uint64 next_log_at = 0;
	MemoryContext caller = CurrentMemoryContext;
	MemoryContext scratch;
	volatile bool done = false;

	/*
	 * Do nothing while we hold WALWriteLock for a handover.  If the write below failed, our error
	 * cleanup would release all LWLocks, including that one.
	 */
	if (pgq_wal_writes_are_blocked())
		return false;

	/* If an ALTER SYSTEM is in progress, retry later rather than block the quorum worker. */
	if (!LWLockConditionalAcquire(AutoFileLock, LW_EXCLUSIVE))
		return false;

	scratch = AllocSetContextCreate(caller, "pg_quorum configuration", ALLOCSET_DEFAULT_SIZES);
	MemoryContextSwitchTo(scratch);
	PG_TRY();
	{
		const char *current = pgq_config_find_value(pgq_config_read_auto_file(), name);

		if (current == NULL || strcmp(current, value) != 0)
			pgq_config_update_auto_file(pgq_config_prepend(name, value, NULL));
		LWLockRelease(AutoFileLock);
		done = true;
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(scratch);
		error = CopyErrorData();
		FlushErrorState();
		LWLockReleaseAll();
		if (pgq_now_mono() >= next_log_at)
			ereport(LOG,
					(errcode(error->sqlerrcode),
					 errmsg("could not set %s in postgresql.auto.conf: %s", name, error->message)));
		next_log_at = pgq_now_mono() + ERROR_LOG_INTERVAL_US;
	}
	PG_END_TRY();
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	return done;
}
