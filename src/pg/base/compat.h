/*
 * compat.h
 *	  Compatibility layer for the supported major versions of PostgreSQL.
 *
 * All tests of PG_VERSION_NUM in the server library are here or in prewarm/compat_prewarm.h.
 */
#ifndef PGQ_COMPAT_H
#define PGQ_COMPAT_H

#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "replication/slot.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/shmem.h"
#if PG_VERSION_NUM >= 180000
#include "storage/waiteventset.h"
#endif
#if PG_VERSION_NUM >= 160000
#include "archive/archive_module.h"
#else
#include "postmaster/pgarch.h"	/* for XLogArchiveLibrary */
#endif
#if PG_VERSION_NUM >= 190000
#include "storage/standby.h"
#endif
#include "utils/guc_tables.h"
#include "utils/memutils.h"

/*
 * Create a wait event set that lasts as long as the process.  Since PostgreSQL 17 a set belongs to
 * a resource owner instead of a memory context.
 */
#if PG_VERSION_NUM >= 170000
#define pgq_create_wait_event_set(nevents) CreateWaitEventSet(NULL, (nevents))
#else
#define pgq_create_wait_event_set(nevents) CreateWaitEventSet(TopMemoryContext, (nevents))
#endif

/* Declare "type *var", and set it to each element of a list.  PostgreSQL has this since 17. */
#ifndef foreach_ptr
#define foreach_ptr(type, var, list) \
	for (type *var = NULL, **var##__once = &var; var##__once != NULL; var##__once = NULL) \
		for (ForEachState var##__state = {(list), 0}; \
			 var##__state.i < list_length(var##__state.l) && \
			 (var = list_nth(var##__state.l, var##__state.i), true); var##__state.i++)
#endif

/*
 * PostgreSQL 15 declares the callback of a tree walker with an empty parameter list, which in C23
 * means that it has no parameters.  Later versions have such macros themselves.
 */
#if PG_VERSION_NUM < 160000
#define PGQ_WALKER(function) ((bool (*) ()) (pg_funcptr_t) (function))
#define expression_tree_walker(node, walker, context) \
	expression_tree_walker(node, PGQ_WALKER(walker), context)
#define raw_expression_tree_walker(node, walker, context) \
	raw_expression_tree_walker(node, PGQ_WALKER(walker), context)
#define query_tree_walker(query, walker, context, flags) \
	query_tree_walker(query, PGQ_WALKER(walker), context, flags)
#endif

/*
 * The oldest minor version that is safe to use, for each major version.  Older ones treat
 * synchronous_standby_names as empty right after startup, or remove WAL too early.
 */
#if PG_VERSION_NUM < 150000
#error "pg_quorum needs PostgreSQL 15 or later"
#elif PG_VERSION_NUM < 160000
#define PGQ_OLDEST_VERSION_NUM	150014
#define PGQ_OLDEST_VERSION		"15.14"
#elif PG_VERSION_NUM < 170000
#define PGQ_OLDEST_VERSION_NUM	160010
#define PGQ_OLDEST_VERSION		"16.10"
#elif PG_VERSION_NUM < 180000
#define PGQ_OLDEST_VERSION_NUM	170006
#define PGQ_OLDEST_VERSION		"17.6"
#elif PG_VERSION_NUM < 190000
#define PGQ_OLDEST_VERSION_NUM	180000
#define PGQ_OLDEST_VERSION		"18.0"
#elif PG_VERSION_NUM < 200000
#define PGQ_OLDEST_VERSION_NUM	190000
#define PGQ_OLDEST_VERSION		"19.0"
#else
#error "this release of pg_quorum supports PostgreSQL 15 to 19; see docs/internals/postgres-internals.md to add a version"
#endif
#if PG_VERSION_NUM < PGQ_OLDEST_VERSION_NUM
#error "the headers of this PostgreSQL are older than the oldest minor release that pg_quorum accepts"
#endif

/*
 * We rely on zeroed shared memory being valid atomics with the value 0 (see PgqBlock in shmem.h).
 * Without native 64-bit atomics, PostgreSQL emulates them with a spinlock, for which 0 means
 * unlocked.  That is not true of spinlocks emulated with semaphores, which exist before PostgreSQL
 * 18.
 */
#if PG_VERSION_NUM < 180000 && !defined(HAVE_SPINLOCKS)
#error "pg_quorum needs a PostgreSQL that was built with spinlocks"
#endif

/* The locks that a backend holds, as seen in its PGPROC and its local lock table. */
#if PG_VERSION_NUM >= 180000
#define PGQ_FAST_PATH_LOCK_SLOTS	FastPathLockSlotsPerBackend()
#else
#define PGQ_FAST_PATH_LOCK_SLOTS	FP_LOCK_SLOTS_PER_BACKEND
#endif
#if PG_VERSION_NUM >= 170000
#define pgq_lock_held_by_me(tag, mode)	LockHeldByMe((tag), (mode), false)
#else
#define pgq_lock_held_by_me(tag, mode)	LockHeldByMe((tag), (mode))
#endif
#if PG_VERSION_NUM >= 160000
#define pgq_proc_lock_list_is_empty(list)	dlist_is_empty(list)
#define pgq_foreach_proc_lock(lock, list) \
	for (const PROCLOCK *lock = dlist_container(PROCLOCK, procLink, (list)->head.next); \
		 &lock->procLink != &(list)->head; \
		 lock = dlist_container(PROCLOCK, procLink, lock->procLink.next))
#else
#define pgq_proc_lock_list_is_empty(list)	SHMQueueEmpty(list)
#define pgq_foreach_proc_lock(lock, list) \
	for (PROCLOCK *lock = (PROCLOCK *) SHMQueueNext(list, list, offsetof(PROCLOCK, procLink)); \
		 lock != NULL; \
		 lock = (PROCLOCK *) SHMQueueNext(list, &lock->procLink, offsetof(PROCLOCK, procLink)))
#endif

/* The version of the headers, for comparison with that of the running server. */
#define PGQ_BUILD_VERSION_NUM	PG_VERSION_NUM

/* Length of ReplicationSlotCtl->replication_slots.  PostgreSQL 19 appends slots for REPACK. */
#if PG_VERSION_NUM >= 190000
#define PGQ_ALLOCATED_SLOTS	(max_replication_slots + max_repack_replication_slots)
#else
#define PGQ_ALLOCATED_SLOTS	max_replication_slots
#endif

/*
 * PostgreSQL 18 replaced pg_attribute_noreturn() with pg_noreturn, which precedes the declaration.
 */
#ifndef pg_noreturn
#define pg_noreturn pg_attribute_noreturn()
#endif

/*
 * PGQ_ORIGINS_SETTING names the setting that limits the number of replication origins; PostgreSQL
 * 18 gave them a setting of their own.  Version 18 also added idle_replication_slot_timeout, which
 * invalidates unused slots.
 */
#if PG_VERSION_NUM >= 180000
#define PGQ_HAVE_IDLE_SLOT_TIMEOUT	1
#define PGQ_ORIGINS_SETTING			"max_active_replication_origins"
#else
#define PGQ_ORIGINS_SETTING	"max_replication_slots"
#endif

/* PostgreSQL 16 merged the privilege checks of all object types. */
#if PG_VERSION_NUM >= 160000
#define pgq_function_aclcheck(oid, role, mode) \
	object_aclcheck(ProcedureRelationId, oid, role, mode)
#else
#define pgq_function_aclcheck(oid, role, mode)	pg_proc_aclcheck(oid, role, mode)
#endif

/* promote_trigger_file was removed in PostgreSQL 16. */
#if PG_VERSION_NUM < 160000
#define PGQ_HAVE_PROMOTE_TRIGGER_FILE 1
#endif

/*
 * True if pg_rewind can tell which timeline a server is really on.  Before PostgreSQL 16 it assumes
 * the timeline of the last checkpoint.
 */
#define PGQ_REWIND_KNOWS_REPLAYED_TIMELINE (PG_VERSION_NUM >= 160000)

/*
 * pgq_allow_reserved_connections(but) lets this process use the reserved connection slots, except
 * for the last "but" of them.  PostgreSQL 16 added reserved_connections and renamed the variable
 * behind superuser_reserved_connections.
 *
 * pgq_have_free_procs(n) returns true if at least n connection slots are free.  PostgreSQL 16 added
 * an output parameter to HaveNFreeProcs(), which we ignore.
 *
 * pgq_reserved_connections() is the number of slots that an ordinary role cannot use, and
 * pgq_superuser_reserved_connections() the number that only superusers can use.
 */
#if PG_VERSION_NUM >= 160000
#define pgq_allow_reserved_connections(but) \
	(ReservedConnections = 0, \
	 SuperuserReservedConnections = Min(SuperuserReservedConnections, (but)))
#define pgq_have_free_procs(n)	HaveNFreeProcs((n), &(int) {0})
#define pgq_reserved_connections()	(SuperuserReservedConnections + ReservedConnections)
#define pgq_superuser_reserved_connections()	SuperuserReservedConnections
#else
#define pgq_allow_reserved_connections(but) (ReservedBackends = Min(ReservedBackends, (but)))
#define pgq_have_free_procs(n)	HaveNFreeProcs(n)
#define pgq_reserved_connections()	ReservedBackends
#define pgq_superuser_reserved_connections()	ReservedBackends
#endif

/* Is each of max_wal_senders in use?  Reads without the lock.  PostgreSQL 16 changed the list. */
#if PG_VERSION_NUM >= 160000
#define pgq_walsenders_exhausted()	dlist_is_empty(&ProcGlobal->walsenderFreeProcs)
#else
#define pgq_walsenders_exhausted()	(ProcGlobal->walsenderFreeProcs == NULL)
#endif

/* Before 16, each WAL flush wakes every walsender that has published a latch, even an idle one. */
#if PG_VERSION_NUM >= 160000
#define pgq_walsender_publish_latch(published)	((void) 0)
#else
#define pgq_walsender_publish_latch(published) \
	do { \
		SpinLockAcquire(&MyWalSnd->mutex); \
		MyWalSnd->latch = (published); \
		SpinLockRelease(&MyWalSnd->mutex); \
	} while (0)
#endif

/* Since PostgreSQL 18, walrcv_disconnect() releases a descriptor that the login has counted. */
#if PG_VERSION_NUM >= 180000
#define pgq_walrcv_count_connection()	ReserveExternalFD()
#else
#define pgq_walrcv_count_connection()	((void) 0)
#endif

/* The shared transaction ID counters and limits.  PostgreSQL 17 renamed the variable. */
#if PG_VERSION_NUM >= 170000
#define pgq_transam_variables	TransamVariables
#else
#define pgq_transam_variables	ShmemVariableCache
#endif

/*
 * Open, tokenize and close pg_hba.conf.  The tokenized lines are valid until the file is closed.
 * Since PostgreSQL 16 the file can include other files (PGQ_HBA_INCLUDES).
 */
#define PGQ_HBA_INCLUDES	(PG_VERSION_NUM >= 160000)
#if PG_VERSION_NUM >= 160000
#define pgq_hba_open(path)	open_auth_file((path), LOG, 0, NULL)
#define pgq_hba_read(path, file, lines) tokenize_auth_file((path), (file), (lines), LOG, 0)
#define pgq_hba_close(file) free_auth_file((file), 0)
#else
#define pgq_hba_open(path)	AllocateFile((path), "r")
#define pgq_hba_read(path, file, lines) ((void) tokenize_auth_file((path), (file), (lines), LOG))
#define pgq_hba_close(file) ((void) FreeFile(file))
#endif

/*
 * Disable transaction_timeout, with a connection option or in the current process.  The timeout was
 * added in PostgreSQL 17, and also runs during session startup.
 */
#if PG_VERSION_NUM >= 170000
#define PGQ_NO_TRANSACTION_TIMEOUT_OPTION " -c transaction_timeout=0"
#define pgq_disable_transaction_timeout() disable_timeout(TRANSACTION_TIMEOUT, false)
#else
#define PGQ_NO_TRANSACTION_TIMEOUT_OPTION ""
#define pgq_disable_transaction_timeout() ((void) 0)
#endif

/* Keep the login triggers of this session's database from firing.  They were added in 17. */
#if PG_VERSION_NUM >= 170000
#define pgq_forget_login_triggers()	(MyDatabaseHasLoginEventTriggers = false)
#else
#define pgq_forget_login_triggers()	((void) 0)
#endif

/*
 * Fetch backend status entry i, from 1 to pgstat_fetch_stat_numbackends().  The function was
 * renamed in PostgreSQL 16.
 */
#if PG_VERSION_NUM < 160000
#define pgq_backend_status(i)	pgstat_fetch_stat_local_beentry(i)
#else
#define pgq_backend_status(i)	pgstat_get_local_beentry_by_index(i)
#endif

/* Parameters and arguments of ExecutorRun_hook.  PostgreSQL 18 removed execute_once. */
#if PG_VERSION_NUM >= 180000
#define PGQ_EXECUTOR_RUN_PARAMS \
	QueryDesc *query, ScanDirection direction, uint64 count
#define PGQ_EXECUTOR_RUN_ARGS	query, direction, count
#else
#define PGQ_EXECUTOR_RUN_PARAMS \
	QueryDesc *query, ScanDirection direction, uint64 count, bool execute_once
#define PGQ_EXECUTOR_RUN_ARGS	query, direction, count, execute_once
#endif

/* Parameters of post_parse_analyze_hook.  PostgreSQL 19 made the last one const. */
#if PG_VERSION_NUM >= 190000
#define PGQ_POST_PARSE_ANALYZE_PARAMS	ParseState *pstate, Query *query, const JumbleState *jumbled
#else
#define PGQ_POST_PARSE_ANALYZE_PARAMS	ParseState *pstate, Query *query, JumbleState *jumbled
#endif

/*
 * Create and acquire a physical replication slot.  ReplicationSlotCreate() gained the parameters
 * failover and synced in PostgreSQL 17, and repack in 19.
 */
#if PG_VERSION_NUM >= 190000
#define pgq_slot_create(name, persistency) \
	ReplicationSlotCreate((name), false, (persistency), false, false, false, false)
#elif PG_VERSION_NUM >= 170000
#define pgq_slot_create(name, persistency) \
	ReplicationSlotCreate((name), false, (persistency), false, false, false)
#else
#define pgq_slot_create(name, persistency) \
	ReplicationSlotCreate((name), false, (persistency), false)
#endif
#define pgq_slot_create_physical(name)	pgq_slot_create((name), RS_PERSISTENT)

/*
 * Return the PID of the process that has acquired the slot, or 0 if the slot is inactive.
 * PostgreSQL 19 stores a proc number instead of a PID.
 */
static inline pid_t
pgq_slot_active_pid(const ReplicationSlot *slot)
{
#if PG_VERSION_NUM >= 190000
	return slot->active_proc == INVALID_PROC_NUMBER ? 0 : GetPGProcByNumber(slot->active_proc)->pid;
#else
	return slot->active_pid;
#endif
}

/* Change the persistency of MyReplicationSlot, without saving it. */
static inline void
pgq_slot_set_persistency(ReplicationSlotPersistency persistency)
{
	SpinLockAcquire(&MyReplicationSlot->mutex);
	MyReplicationSlot->data.persistency = persistency;
	SpinLockRelease(&MyReplicationSlot->mutex);
}

/*
 * Accessors for failover slots.  PostgreSQL 17 and later can synchronize logical slots that have
 * the failover flag to standbys, and refuse to use or drop a synced slot during recovery.  Earlier
 * versions have neither flag.
 */
#if PG_VERSION_NUM >= 170000
#define pgq_slot_has_failover(slot)	((slot)->data.failover)
#define pgq_slot_is_synced(slot)	((slot)->data.synced)
#define pgq_slot_set_synced(slot, has_failover) \
	((slot)->data.synced = true, (slot)->data.failover = (has_failover))
#define PGQ_HAVE_SLOT_SYNC 1
#define PGQ_SLOTS_HINT \
	"Set quorum.keep_logical_slots = on, or create the slot with failover = true."
#else
#define pgq_slot_has_failover(slot)	((void) (slot), false)
#define pgq_slot_is_synced(slot)	((void) (slot), false)
#define pgq_slot_set_synced(slot, has_failover)	((void) 0)
#define PGQ_SLOTS_HINT	"Set quorum.keep_logical_slots = on."
#endif

/* PostgreSQL 16 added logical decoding on standbys, and recovery conflicts for logical slots. */
#define PGQ_STANDBY_CAN_DECODE	(PG_VERSION_NUM >= 160000)

/* Write all modified slots to disk, without acquiring them. */
#if PG_VERSION_NUM >= 170000
#define pgq_slots_save_dirty()	CheckPointReplicationSlots(false)
#else
#define pgq_slots_save_dirty()	CheckPointReplicationSlots()
#endif

/*
 * Return true if PostgreSQL can synchronize this logical slot to standbys.  Version 17 cannot if
 * the slot has two_phase enabled; version 18 also copies the LSN at which two_phase was enabled.
 */
#if PG_VERSION_NUM >= 180000
#define pgq_slot_can_fail_over(slot)	((void) (slot), true)
#elif PG_VERSION_NUM >= 170000
#define pgq_slot_can_fail_over(slot)	(!(slot)->data.two_phase)
#endif

/*
 * Drop a slot that is not in use, even if it is synced.  PostgreSQL 19 added a parameter that
 * disables logical decoding if no logical slot is left, which only the leader may do.
 */
#if PG_VERSION_NUM >= 190000
#define pgq_slot_drop_even_if_synced(name) \
	(ReplicationSlotAcquire((name), true, false), \
	 ReplicationSlotDropAcquired(!RecoveryInProgress()))
#elif PG_VERSION_NUM >= 180000
#define pgq_slot_drop_even_if_synced(name) \
	(ReplicationSlotAcquire((name), true, false), ReplicationSlotDropAcquired())
#elif PG_VERSION_NUM >= 170000
#define pgq_slot_drop_even_if_synced(name) \
	(ReplicationSlotAcquire((name), true), ReplicationSlotDropAcquired())
#else
#define pgq_slot_drop_even_if_synced(name)	ReplicationSlotDrop((name), true)
#endif

/*
 * PGQ_LOGICAL_WAL_LEVEL is the lowest wal_level that permits logical slots.  In PostgreSQL 19,
 * creating the first logical slot raises effective_wal_level, and its subscriber can be served at
 * once.
 *
 * PGQ_NEEDS_COLLATE is true if every session needs the locale named in datcollate, even if the
 * database uses another locale provider.  That is the case up to PostgreSQL 18.
 */
#if PG_VERSION_NUM >= 190000
#define PGQ_LOGICAL_WAL_LEVEL	WAL_LEVEL_REPLICA
#define PGQ_NEEDS_COLLATE		false
#else
#define PGQ_LOGICAL_WAL_LEVEL	WAL_LEVEL_LOGICAL
#define PGQ_NEEDS_COLLATE		true
#endif

/* From PostgreSQL 19 on, pg_hosts.conf can select the server's certificate by host name. */
#if PG_VERSION_NUM >= 190000
#define PGQ_HAVE_SNI
#endif

/* Acquire a slot; raises an error if it is in use.  PostgreSQL 18 added error_if_invalid. */
#if PG_VERSION_NUM >= 180000
#define pgq_slot_acquire_nowait(name)	ReplicationSlotAcquire((name), true, true)
#else
#define pgq_slot_acquire_nowait(name)	ReplicationSlotAcquire((name), true)
#endif

/*
 * Return true if the slot has been invalidated.  PostgreSQL 16 added a field for this.  Testing
 * restart_lsn is not enough in 18, which keeps it for a slot that was idle for too long.
 */
#if PG_VERSION_NUM >= 160000
#define pgq_slot_is_invalidated(slot)	((slot)->data.invalidated != RS_INVAL_NONE)
#else
#define pgq_slot_is_invalidated(slot)	XLogRecPtrIsInvalid((slot)->data.restart_lsn)
#endif

/*
 * Invalidate the slot as PostgreSQL does when max_slot_wal_keep_size is exceeded.  The caller must
 * hold the slot's mutex.
 */
static inline void
pgq_slot_invalidate(ReplicationSlot *slot)
{
	Assert(LWLockHeldByMe(ReplicationSlotControlLock));
#if PG_VERSION_NUM >= 160000
	slot->data.invalidated = RS_INVAL_WAL_REMOVED;
#else
	slot->data.invalidated_at = slot->data.restart_lsn;
#endif
	slot->data.restart_lsn = InvalidXLogRecPtr;
}

/*
 * Clear the "WAL removed" invalidation of a slot that a walsender is streaming from.
 *
 * PostgreSQL 16 and 17 let a walsender acquire and advance an invalidated slot, but still ignore
 * that slot when deciding how much WAL to retain.  Since the slot is streaming, the WAL that it
 * needs evidently exists.  This is a no-op in version 15, which has no invalidation flag, and in 18
 * and later, where an invalidated slot cannot be acquired.
 */
static inline void
pgq_slot_revalidate(const char *name)
{
#if PG_VERSION_NUM >= 160000 && PG_VERSION_NUM < 180000
	ReplicationSlot *slot;
	bool		changed = false;

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	slot = SearchNamedReplicationSlot(name, false);
	if (slot != NULL)
	{
		SpinLockAcquire(&slot->mutex);
		if (pgq_slot_active_pid(slot) != 0 && slot->data.invalidated == RS_INVAL_WAL_REMOVED &&
			!XLogRecPtrIsInvalid(slot->data.restart_lsn))
		{
			slot->data.invalidated = RS_INVAL_NONE;
			slot->just_dirtied = true;
			slot->dirty = true;
			changed = true;
		}
		SpinLockRelease(&slot->mutex);
	}
	LWLockRelease(ReplicationSlotControlLock);
	if (changed)
		ReplicationSlotsComputeRequiredLSN();
#else
#endif
}

/*
 * Return a pointer to XLogCtl, the shared WAL state that is private to xlog.c.  PostgreSQL 19 has
 * no function that returns its size, but lets us attach without knowing the size.
 */
static inline const char *
pgq_get_xlog_ctl(void)
{
	bool		found;

#if PG_VERSION_NUM >= 190000
	return ShmemInitStruct("XLOG Ctl", (Size) SHMEM_ATTACH_UNKNOWN_SIZE, &found);
#else
	return ShmemInitStruct("XLOG Ctl", XLOGShmemSize(), &found);
#endif
}

/* The variable behind wal_sync_method, which was named sync_method before PostgreSQL 17. */
#if PG_VERSION_NUM >= 170000
#define pgq_wal_sync_method	wal_sync_method
#else
#define pgq_wal_sync_method	sync_method
#endif

/*
 * Return this process's index in ProcGlobal->allProcs, return the local transaction ID of a
 * process, and test whether this process holds a lock.  PostgreSQL 17 moved the two PGPROC fields.
 * From 17 on, pgq_has_lock() also accepts a stronger lock mode.
 */
#if PG_VERSION_NUM >= 170000
#define pgq_my_proc_number()	MyProcNumber
#define pgq_proc_lxid(proc)		((proc)->vxid.lxid)
#define pgq_has_lock(tag, mode)	LockHeldByMe((tag), (mode), true)
#else
#define pgq_my_proc_number()	(MyProc->pgprocno)
#define pgq_proc_lxid(proc)		((proc)->lxid)
#define pgq_has_lock(tag, mode)	LockHeldByMe((tag), (mode))
#endif

/* Return the number that the file names of a process's temporary relations contain. */
#if PG_VERSION_NUM >= 170000
#define pgq_proc_temp_relation_owner(proc)	((proc)->vxid.procNumber)
#else
#define pgq_proc_temp_relation_owner(proc)	((proc)->backendId)
#endif

/*
 * Acquire a session-level lock, waiting for conflicting holders.  Returns LOCKACQUIRE_NOT_AVAIL if
 * the lock table is full.  PostgreSQL 18 added the logLockFailure parameter.
 */
#if PG_VERSION_NUM >= 180000
#define pgq_lock_acquire_unless_full(tag, mode) \
	LockAcquireExtended((tag), (mode), true, false, false, NULL, false)
#else
#define pgq_lock_acquire_unless_full(tag, mode) \
	LockAcquireExtended((tag), (mode), true, false, false, NULL)
#endif

/* Parameters and arguments of ExecutorCheckPerms_hook.  PostgreSQL 16 added the permission list. */
#if PG_VERSION_NUM >= 160000
#define PGQ_CHECK_PERMS_PARAMS	List *range_table, List *permissions, bool report
#define PGQ_CHECK_PERMS_ARGS	range_table, permissions, report
#else
#define PGQ_CHECK_PERMS_PARAMS	List *range_table, bool report
#define PGQ_CHECK_PERMS_ARGS	range_table, report
#endif

/*
 * Return true if the process is a client backend.  PostgreSQL 15 to 17 only flag the processes that
 * are not, 18 has isRegularBackend, and 19 records the backend type.
 */
#if PG_VERSION_NUM >= 190000
#define pgq_proc_is_client_backend(proc)	((proc)->backendType == B_BACKEND)
#elif PG_VERSION_NUM >= 180000
#define pgq_proc_is_client_backend(proc)	((proc)->isRegularBackend)
#else
#define pgq_proc_is_client_backend(proc) \
	(!(proc)->isBackgroundWorker && \
	 ((proc)->statusFlags & (PROC_IS_AUTOVACUUM | PROC_IN_LOGICAL_DECODING)) == 0)
#endif

/*
 * Return true if the wait event is a wait for a buffer pin.  PostgreSQL 17 renamed the wait event
 * class, and 19 added buffer locks to that class.
 */
#if PG_VERSION_NUM >= 190000
#define pgq_is_buffer_pin_wait(event)	((event) == WAIT_EVENT_BUFFER_CLEANUP)
#elif PG_VERSION_NUM >= 170000
#define pgq_is_buffer_pin_wait(event)	(((event) & 0xFF000000U) == PG_WAIT_BUFFERPIN)
#else
#define pgq_is_buffer_pin_wait(event)	(((event) & 0xFF000000U) == PG_WAIT_BUFFER_PIN)
#endif

/* PostgreSQL 19 renamed CHECKPOINT_IMMEDIATE to CHECKPOINT_FAST; we use the new name. */
#if PG_VERSION_NUM < 190000
#define CHECKPOINT_FAST		CHECKPOINT_IMMEDIATE
#endif

/* PostgreSQL 18 renamed HandleStartupProcInterrupts(); we use the new name. */
#if PG_VERSION_NUM < 180000
#define ProcessStartupProcInterrupts	HandleStartupProcInterrupts
#endif

/* PostgreSQL 16 moved the declaration of assign_synchronous_commit() to another header. */
#if PG_VERSION_NUM >= 160000
#include "utils/guc_hooks.h"
#else
#include "replication/syncrep.h"
#endif

/*
 * Parameters of the walrcv_connect callback.  PostgreSQL 16 added must_use_password, and 17 added
 * replication.  PGQ_WALRCV_CONNECT_ARGS(text) passes all parameters on, but with "text" as the
 * connection string.
 */
#if PG_VERSION_NUM >= 170000
#define PGQ_WALRCV_CONNECT_PARAMS \
	const char *conninfo, bool replication, bool logical, bool must_use_password, \
	const char *appname, char **err
#define PGQ_WALRCV_CONNECT_ARGS(text) \
	(text), replication, logical, must_use_password, appname, err
#elif PG_VERSION_NUM >= 160000
#define PGQ_WALRCV_CONNECT_PARAMS \
	const char *conninfo, bool logical, bool must_use_password, const char *appname, char **err
#define PGQ_WALRCV_CONNECT_ARGS(text) (text), logical, must_use_password, appname, err
#else
#define PGQ_WALRCV_CONNECT_PARAMS \
	const char *conninfo, bool logical, const char *appname, char **err
#define PGQ_WALRCV_CONNECT_ARGS(text) (text), logical, appname, err
#endif

/*
 * Parameters and arguments of the walrcv_identify_system callback.  PostgreSQL 19 added server_lsn.
 *
 * The walreceiver waits before streaming if the upstream server's WAL ends before the requested
 * start position.  pgq_walrcv_set_source_lsn_max() reports the highest possible LSN as that end, so
 * that the walreceiver never waits.  Before version 19, the LSN is in a global variable that was
 * added in minor versions such as 18.6 and 15.20.  We declare it as a weak symbol because older
 * minor versions lack it.
 */
#if PG_VERSION_NUM >= 190000
#define PGQ_WALRCV_IDENTIFY_PARAMS \
	WalReceiverConn *conn, TimeLineID *primary_tli, XLogRecPtr *server_lsn
#define PGQ_WALRCV_IDENTIFY_ARGS()	conn, primary_tli, server_lsn
#define pgq_walrcv_set_source_lsn_max()	(*server_lsn = PG_UINT64_MAX)
#else
#define PGQ_WALRCV_IDENTIFY_PARAMS	WalReceiverConn *conn, TimeLineID *primary_tli
#define PGQ_WALRCV_IDENTIFY_ARGS()	conn, primary_tli
extern PGDLLIMPORT XLogRecPtr WalRcvIdentifySystemLsn __attribute__((weak));
#define pgq_walrcv_set_source_lsn_max() \
	((void) (&WalRcvIdentifySystemLsn != NULL && (WalRcvIdentifySystemLsn = PG_UINT64_MAX)))
#endif

/* Call XLogFindNextRecord().  Only PostgreSQL 19 and later return an error message in *error. */
#if PG_VERSION_NUM >= 190000
#define pgq_find_next_record(reader, lsn, error)	XLogFindNextRecord((reader), (lsn), (error))
#else
#define pgq_find_next_record(reader, lsn, error) \
	((void) (error), XLogFindNextRecord((reader), (lsn)))
#endif

/*
 * Accessors for the physical identity of a relation, also where it appears in commit and smgr
 * create records.  PostgreSQL 16 renamed RelFileNode to RelFileLocator, along with all related
 * fields.
 */
#if PG_VERSION_NUM >= 160000
#include "storage/relfilelocator.h"
typedef RelFileLocator PgqRelFileLocator;
#define pgq_mapped_relfilenumber(path, catalog) RelationMapOidToFilenumberForDatabase(path, catalog)
#define pgq_shared_catalog_relfilenumber(catalog) RelationMapOidToFilenumber(catalog, true)
#define pgq_locator_tablespace(files) ((files)->spcOid)
#define pgq_locator_database(files)	((files)->dbOid)
#define pgq_locator_relnumber(files)	((files)->relNumber)
#define pgq_commit_dropped_locators(commit)	((commit)->xlocators)
#define pgq_smgr_created_locator(record)	((record)->rlocator)
#else
#include "storage/relfilenode.h"
typedef RelFileNode PgqRelFileLocator;
#define pgq_mapped_relfilenumber(path, catalog) RelationMapOidToFilenodeForDatabase(path, catalog)
#define pgq_shared_catalog_relfilenumber(catalog) RelationMapOidToFilenode(catalog, true)
#define pgq_locator_tablespace(files) ((files)->spcNode)
#define pgq_locator_database(files)	((files)->dbNode)
#define pgq_locator_relnumber(files)	((files)->relNode)
#define pgq_commit_dropped_locators(commit)	((commit)->xnodes)
#define pgq_smgr_created_locator(record)	((record)->rnode)
#define DropRelationsAllBuffers	DropRelFileNodesAllBuffers
#endif

/*
 * Get and set the client's authenticated identity, which is NULL if no authentication took place.
 * PostgreSQL 16 moved it from Port to MyClientConnectionInfo.
 */
#if PG_VERSION_NUM >= 160000
#define pgq_get_authn_id(port)			((void) (port), MyClientConnectionInfo.authn_id)
#define pgq_set_authn_id(port, id, method) \
	((void) (port), MyClientConnectionInfo.authn_id = (id), \
	 MyClientConnectionInfo.auth_method = (UserAuth) (method))
#else
#define pgq_get_authn_id(port)			((port)->authn_id)
#define pgq_set_authn_id(port, id, method) ((void) (method), (port)->authn_id = (id))
#endif

/*
 * pgq_copy_cancel_key() copies this backend's cancel key, in wire format, into a buffer of
 * PGQ_CANCEL_KEY_MAX bytes and returns its length.  PostgreSQL 18 made the key longer.
 */
#if PG_VERSION_NUM >= 180000
#define PGQ_CANCEL_KEY_MAX	32	/* same as MAX_CANCEL_KEY_LENGTH */
#define pgq_copy_cancel_key(bytes) (memcpy((bytes), MyCancelKey, MyCancelKeyLength), \
									MyCancelKeyLength)
#define pgq_clear_scram_keys(port) ((port)->has_scram_keys = false)	/* disables SCRAM pass-through
																	 * to foreign servers */
#else
#define PGQ_CANCEL_KEY_MAX	4
#define pgq_copy_cancel_key(bytes) (memcpy((bytes), &(uint32) {pg_hton32((uint32) MyCancelKey)}, \
										   4), 4)
#define pgq_clear_scram_keys(port) ((void) (port))
#endif

/* Open the files of a relation that is not temporary.  PostgreSQL 17 replaced backend IDs. */
#if PG_VERSION_NUM >= 170000
#define pgq_smgropen_permanent(locator)	smgropen((locator), INVALID_PROC_NUMBER)
#else
#define pgq_smgropen_permanent(locator)	smgropen((locator), InvalidBackendId)
#endif

/* Return a palloc'd copy of a string without control or non-ASCII characters. */
#if PG_VERSION_NUM >= 160000
#define pgq_clean_ascii_copy(text)	pg_clean_ascii((text), 0)
#else
#include "common/string.h"
static inline char *
pgq_clean_ascii_copy(const char *text)
{
	char	   *copy = pstrdup(text);

	pg_clean_ascii(copy);
	return copy;
}
#endif

/* Run a SCRAM exchange with the client.  PostgreSQL 19 added an output parameter for OAuth. */
#if PG_VERSION_NUM >= 190000
#define pgq_check_scram_auth(port, verifier, detail) \
	CheckSASLAuth(&pg_be_scram_mech, (port), (verifier), (detail), NULL)
#else
#define pgq_check_scram_auth(port, verifier, detail) \
	CheckSASLAuth(&pg_be_scram_mech, (port), (verifier), (detail))
#endif

/*
 * The string options of an HbaLine that only some releases have: PostgreSQL 18 added OAuth, and 19
 * removed RADIUS.  pgq_hba_maps_oauth_identity() is true if the line applies a user name map to the
 * identity that the OAuth validator returns.
 */
#if PG_VERSION_NUM >= 190000
#define PGQ_HBA_RELEASE_OPTIONS(line) \
	(line)->oauth_issuer, (line)->oauth_scope, (line)->oauth_validator
#elif PG_VERSION_NUM >= 180000
#define PGQ_HBA_RELEASE_OPTIONS(line) \
	(line)->radiusservers_s, (line)->oauth_issuer, (line)->oauth_scope, (line)->oauth_validator
#else
#define PGQ_HBA_RELEASE_OPTIONS(line) (line)->radiusservers_s
#endif
#if PG_VERSION_NUM >= 180000
#define pgq_hba_maps_oauth_identity(line) \
	((line)->auth_method == uaOAuth && !(line)->oauth_skip_usermap)
#else
#define pgq_hba_maps_oauth_identity(line) false
#endif

/*
 * Initialize this backend's pg_stat_activity entry again.  Only needed since PostgreSQL 18, which
 * creates the entry before authentication.  pgq_complete_backend_status() fills in the rest of the
 * entry after authentication.
 */
#if PG_VERSION_NUM >= 180000
#define pgq_reinit_backend_status()		pgstat_bestart_initial()
#define pgq_complete_backend_status()	(pgstat_bestart_security(), pgstat_bestart_final())
#else
#define pgq_reinit_backend_status()		((void) 0)
#define pgq_complete_backend_status()	pgstat_bestart()
#endif

/*
 * Return true if the receive buffer holds unread data from the client.  The function that
 * PostgreSQL 17 and later provide returns the number of bytes.
 */
#if PG_VERSION_NUM >= 170000
#define pgq_client_has_buffered_data()	(pq_buffer_remaining_data() > 0)
#else
#define pgq_client_has_buffered_data()	pq_buffer_has_data()
#endif

/*
 * Look up one setting by name (NULL if it does not exist), or get the array of all settings.  Since
 * PostgreSQL 16, find_option() is exported and the array is allocated for each caller.
 */
#if PG_VERSION_NUM >= 160000
#define pgq_find_setting(name)	find_option((name), false, true, DEBUG1)
#define pgq_all_settings(count)	get_guc_variables(count)
#else
#define pgq_all_settings(count)	(*(count) = GetNumConfigOptions(), get_guc_variables())

/* Look up a setting by linear search, for PostgreSQL 15.  Returns NULL if it does not exist. */
static inline struct config_generic *
pgq_find_setting(const char *name)
{
	struct config_generic **settings = get_guc_variables();

	for (int i = 0; i < GetNumConfigOptions(); i++)
	{
		if (strcmp(settings[i]->name, name) == 0)
			return settings[i];
	}
	return NULL;
}
#endif

/*
 * Return the type-specific part of a setting, such as struct config_int.  In PostgreSQL 19 that
 * part is a member of struct config_generic.
 */
#if PG_VERSION_NUM >= 190000
#define pgq_setting_as(type, setting)	(&(setting)->_##type)
#else
#define pgq_setting_as(type, setting)	((struct config_##type *) (setting))
#endif

/*
 * Estimate the shared memory needed per session if max_locks_per_transaction is n.  For PostgreSQL
 * 19 this is an upper bound, because its hash tables grow in steps.
 */
#define PGQ_SHMEM_BYTES_PER_SESSION(n) (PG_VERSION_NUM < 190000 ? 26000 + 420.0 * (n) : \
										50000 + 360.0 * (n))

/*
 * Accessors for log_min_messages.  In PostgreSQL 19 the setting is a string with one level per
 * process type, which the check hook turns into an array.
 *
 * The "watched" level is the one that applies to the processes whose messages log_event_watch.c
 * must see: the postmaster, the startup process and the walreceiver.  In version 19 it is the
 * highest of their levels.
 */
#if PG_VERSION_NUM >= 190000
typedef char *PgqLogLevel;
typedef GucStringCheckHook PgqLogLevelHook;
#define pgq_log_level_hook(setting)	(pgq_setting_as(string, setting)->check_hook)
#define pgq_watched_log_level()		pgq_max_watched_log_level(log_min_messages)
#define pgq_watched_level_of(value, extra)	pgq_max_watched_log_level(extra)

/* Return the highest log level of the postmaster (B_INVALID), startup process and walreceiver. */
static inline int
pgq_max_watched_log_level(const int *levels)
{
	return Max(levels[B_INVALID], Max(levels[B_STARTUP], levels[B_WAL_RECEIVER]));
}
#else
typedef int PgqLogLevel;
typedef GucEnumCheckHook PgqLogLevelHook;
#define pgq_log_level_hook(setting)	(pgq_setting_as(enum, setting)->check_hook)
#define pgq_watched_log_level()		log_min_messages
#define pgq_watched_level_of(value, extra)	((void) (extra), (value))
#endif

/*
 * In a check hook for log_min_messages, replace the new value and its "extra" data with those for
 * the level "log".  Returns false if out of memory.
 */
static inline bool
pgq_log_level_set_to_log(PgqLogLevel *value, void **extra, GucSource source, PgqLogLevelHook check)
{
#if PG_VERSION_NUM >= 190000
	guc_free(*value);
	guc_free(*extra);
	*extra = NULL;
	*value = guc_strdup(LOG, "log");
	return *value != NULL && check(value, extra, source);
#else
	*value = LOG;
	return true;
#endif
}

/* PostgreSQL 16 renamed relfilenodes, and turned the macros for buffer tags into functions. */
#if PG_VERSION_NUM >= 160000
#include "utils/relfilenumbermap.h"
#define pgq_relid_by_file_number(tablespace, number)	RelidByRelfilenumber(tablespace, number)
#define pgq_init_buffer_tag(tag, files, block)	InitBufferTag(&(tag), &(files), MAIN_FORKNUM, block)
#else
#include "utils/relfilenodemap.h"
#define pgq_relid_by_file_number(tablespace, number)	RelidByRelfilenode(tablespace, number)
#define pgq_init_buffer_tag(tag, files, block)	INIT_BUFFERTAG(tag, files, MAIN_FORKNUM, block)
#endif

/* BufferIsDirty() needs more than a share lock.  PostgreSQL 19 widened the state word. */
#if PG_VERSION_NUM >= 190000
#define pgq_buffer_is_dirty(buffer) \
	((pg_atomic_read_u64(&GetBufferDescriptor((buffer) - 1)->state) & BM_DIRTY) != 0)
#else
#define pgq_buffer_is_dirty(buffer) \
	((pg_atomic_read_u32(&GetBufferDescriptor((buffer) - 1)->state) & BM_DIRTY) != 0)
#endif

/* Verify a page without logging or counting a failure.  PostgreSQL 18 renamed the function. */
#if PG_VERSION_NUM >= 180000
#define pgq_page_is_verified(page, block)	PageIsVerified(page, block, 0, NULL)
#else
#define pgq_page_is_verified(page, block)	PageIsVerifiedExtended(page, block, 0)
#endif

/* Test for the USAGE privilege on a schema.  PostgreSQL 16 merged the ACL check functions. */
#if PG_VERSION_NUM >= 160000
#define pgq_has_schema_usage(schema, role) \
	(object_aclcheck(NamespaceRelationId, schema, role, ACL_USAGE) == ACLCHECK_OK)
#else
#define pgq_has_schema_usage(schema, role) \
	(pg_namespace_aclcheck(schema, role, ACL_USAGE) == ACLCHECK_OK)
#endif

/* Type of the cache ID that a syscache callback receives. */
#if PG_VERSION_NUM >= 190000
#define PgqSysCacheId	SysCacheIdentifier
#else
#define PgqSysCacheId	int
#endif

/* Parameters of ExceptionalCondition().  PostgreSQL 16 removed the error type. */
#if PG_VERSION_NUM >= 160000
#define PGQ_EXCEPTIONAL_CONDITION_PARAMS	const char *condition, const char *file, int line
#else
#define PGQ_EXCEPTIONAL_CONDITION_PARAMS \
	const char *condition, const char *type pg_attribute_unused(), const char *file, int line
#endif

/* From version 16 on, an apply worker waits for a parallel worker's transaction through a lock. */
#if PG_VERSION_NUM >= 160000
#define pgq_is_wait_for_parallel_apply(event) \
	((event) == (PG_WAIT_LOCK | LOCKTAG_APPLY_TRANSACTION))
#else
#define pgq_is_wait_for_parallel_apply(event)	false
#endif

#endif							/* PGQ_COMPAT_H */
