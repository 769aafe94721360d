/*
 * redo_dropdb.c
 *	  A standby that replays DROP DATABASE takes the slots of that database from who copies them.
 *
 * PostgreSQL drops these slots, too.  If one has an owner just then, that is an error, which ends
 * the server.  The process that copies logical slots from the leader (17) owns each copy until it
 * is ready.  While a standby catches up that takes long, and the copy may be in a database that was
 * dropped and made again under the same name since.
 *
 * So that process ends first.  PostgreSQL starts it again, and it begins the copy anew.
 *
 * Rules: H294.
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

#define TERMINATE_TIMEOUT_US	UINT64CONST(10000000)	/* who takes longer is stopped by a debugger */
#define POLL_US 1000

/* 0 = nobody has one. */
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

/* As PostgreSQL does it.  Were it done behind the loop, another copy could begin meanwhile. */
static void
terminate_database_sessions(Oid database)
{
	if (!InHotStandby)
		return;
	LockSharedObjectForSession(DatabaseRelationId, database, 0, AccessExclusiveLock);
	ResolveRecoveryConflictWithDatabase(database);
	UnlockSharedObjectForSession(DatabaseRelationId, database, 0, AccessExclusiveLock);
}

void
pgq_redo_dropdb_release_synced_slots(XLogReaderState *record)
{
	uint64		until = pgq_now_mono() + TERMINATE_TIMEOUT_US;
	pid_t		signaled_pid = 0;
	pid_t		owner;
	Oid			database;

	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_DBASE_DROP)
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
