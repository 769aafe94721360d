/*
 * redo_dropdb_release_slots.c
 *	  Release synchronized slots before DROP DATABASE is replayed.
 *
 * Replay of DROP DATABASE also drops the logical slots of that database.  If one is in use, it
 * raises an error that shuts down the standby (hazard H294).  The slot sync worker of PostgreSQL 17
 * holds each slot that it copies until the slot is ready.  That takes long while a standby catches
 * up, and the slot may really belong to a newer database of the same name.
 *
 * The startup process therefore terminates the slot's owner first.  PostgreSQL restarts the worker,
 * which then copies the slot again.
 */
#include "postgres.h"

#include <signal.h>

#include "access/xlogutils.h"
#include "catalog/pg_database.h"
#include "commands/dbcommands_xlog.h"
#include "postmaster/startup.h"
#include "replication/slot.h"
#include "storage/lmgr.h"
#include "storage/lwlock.h"
#include "storage/standby.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "redo.h"

#define TERMINATE_TIMEOUT_US	UINT64CONST(10000000)	/* only a stopped process takes longer to
														 * exit */
#define POLL_US					1000

/*
 * Return the PID of a process that holds a synchronized slot of the database, or 0 if there is
 * none.
 */
static pid_t
find_synced_slot_owner(Oid database)
{
	pid_t		owner = 0;

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots && owner == 0; i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];

		if (slot->in_use && pgq_slot_is_synced(slot) && slot->data.database == database)
			owner = pgq_slot_active_pid(slot);
	}
	LWLockRelease(ReplicationSlotControlLock);
	return owner;
}

/*
 * Terminate the sessions in the database, as dbase_redo() does.  We do this before releasing the
 * slots, because a new slot synchronization could otherwise start while dbase_redo() waits for the
 * sessions.
 */
static void
terminate_database_sessions(Oid database)
{
	if (!InHotStandby)
		return;
	LockSharedObjectForSession(DatabaseRelationId, database, 0, AccessExclusiveLock);
	ResolveRecoveryConflictWithDatabase(database);
	UnlockSharedObjectForSession(DatabaseRelationId, database, 0, AccessExclusiveLock);
}

/*
 * If the record drops a database, terminate the processes that hold its synchronized slots, and
 * wait up to TERMINATE_TIMEOUT_US for them.  Called in the startup process before every database
 * record.
 */
void
pgq_redo_dropdb_kill_synced_slot_holders(XLogReaderState *record)
{
	uint64		until = pgq_now_mono() + TERMINATE_TIMEOUT_US;
	pid_t		signaled_pid = 0;
	pid_t		owner;
	Oid			database;

	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_DBASE_DROP || !pgq_is_member())
		return;
	database = ((const xl_dbase_drop_rec *) XLogRecGetData(record))->db_id;
	terminate_database_sessions(database);
	while ((owner = find_synced_slot_owner(database)) != 0 && pgq_now_mono() < until)
	{
		if (owner != signaled_pid)
			(void) kill(owner, SIGTERM);
		signaled_pid = owner;
		pg_usleep(POLL_US);
		ProcessStartupProcInterrupts();
	}
}
