/*
 * compat.h
 *	  What differs between the PostgreSQL releases we build on.
 *
 * Only this and prewarm/compat_prewarm.h look at PG_VERSION_NUM.
 */
#ifndef PGQ_COMPAT_H
#define PGQ_COMPAT_H

#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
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
#include "postmaster/pgarch.h"	/* XLogArchiveLibrary */
#endif
#if PG_VERSION_NUM >= 190000
#include "storage/standby.h"
#endif
#include "utils/guc_tables.h"
#include "utils/memutils.h"

/* 17: a wait event set belongs to a resource owner instead of a memory context. */
#if PG_VERSION_NUM >= 170000
#define pgq_create_wait_event_set(nevents) CreateWaitEventSet(NULL, (nevents))
#else
#define pgq_create_wait_event_set(nevents) CreateWaitEventSet(TopMemoryContext, (nevents))
#endif

/* The oldest safe ones: empty synchronous_standby_names at the start, WAL removed too early. */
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
#else
#define PGQ_OLDEST_VERSION_NUM	190000
#define PGQ_OLDEST_VERSION		"19.0"
#endif
#if PG_VERSION_NUM < PGQ_OLDEST_VERSION_NUM
#error "the headers of this PostgreSQL are older than the oldest minor release that pg_quorum accepts"
#endif

/*
 * Zeroed shared memory holds atomics that are 0 (shmem.h).  Where the processor has none of 64 bits
 * PostgreSQL makes them with a spinlock, of which 0 means that it is free; but not with those made
 * of semaphores, which went away in 18.
 */
#if PG_VERSION_NUM < 180000 && !defined(HAVE_SPINLOCKS)
#error "pg_quorum needs a PostgreSQL that was built with spinlocks"
#endif

/* 18: goes before a declaration, where pg_attribute_noreturn() stood behind it. */
#ifndef pg_noreturn
#define pg_noreturn pg_attribute_noreturn()
#endif

/*
 * How many replication origins there may be: 18 gave them a setting of their own.  It also has
 * idle_replication_slot_timeout, which invalidates slots that nobody uses.
 */
#if PG_VERSION_NUM >= 180000
#define PGQ_HAVE_IDLE_SLOT_TIMEOUT 1
#define PGQ_ORIGINS_SETTING	"max_active_replication_origins"
#else
#define PGQ_ORIGINS_SETTING	"max_replication_slots"
#endif

/* promote_trigger_file went away in 16 */
#if PG_VERSION_NUM < 160000
#define PGQ_HAVE_PROMOTE_TRIGGER_FILE 1
#endif

/* Before 16 pg_rewind believes that a log is on the timeline of its last checkpoint. */
#define PGQ_REWIND_KNOWS_REPLAYED_TIMELINE (PG_VERSION_NUM >= 160000)

/*
 * From here on this process may take a connection that is reserved, but for the last ones.  16
 * added reserved_connections, and named the variable of superuser_reserved_connections anew.
 * Are so many connections free?  16 also tells how many there are, up to that number.
 */
#if PG_VERSION_NUM >= 160000
#define pgq_allow_reserved_connections(but) \
	(ReservedConnections = 0, \
	 SuperuserReservedConnections = Min(SuperuserReservedConnections, (but)))
#define pgq_have_free_procs(n)	HaveNFreeProcs((n), &(int) {0})
#else
#define pgq_allow_reserved_connections(but) (ReservedBackends = Min(ReservedBackends, (but)))
#define pgq_have_free_procs(n)	HaveNFreeProcs(n)
#endif

/* The lines of pg_hba.conf, until it is closed.  16 lets it include other files. */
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

/* 17 added this timeout.  It also runs while a session starts. */
#if PG_VERSION_NUM >= 170000
#define PGQ_NO_TRANSACTION_TIMEOUT_OPTION " -c transaction_timeout=0"
#define pgq_disable_transaction_timeout() disable_timeout(TRANSACTION_TIMEOUT, false)
#else
#define PGQ_NO_TRANSACTION_TIMEOUT_OPTION ""
#define pgq_disable_transaction_timeout() ((void) 0)
#endif

/* Entry i (1 .. pgstat_fetch_stat_numbackends()) of the backend status: renamed in 16 */
#if PG_VERSION_NUM < 160000
#define pgq_backend_status(i)	pgstat_fetch_stat_local_beentry(i)
#else
#define pgq_backend_status(i)	pgstat_get_local_beentry_by_index(i)
#endif

/* 18 took execute_once out of ExecutorRun. */
#if PG_VERSION_NUM >= 180000
#define PGQ_EXECUTOR_RUN_PARAMS \
	QueryDesc *query, ScanDirection direction, uint64 count
#define PGQ_EXECUTOR_RUN_ARGS	query, direction, count
#else
#define PGQ_EXECUTOR_RUN_PARAMS \
	QueryDesc *query, ScanDirection direction, uint64 count, bool execute_once
#define PGQ_EXECUTOR_RUN_ARGS	query, direction, count, execute_once
#endif

/* What post_parse_analyze_hook is given: 19 made the last one const. */
#if PG_VERSION_NUM >= 190000
#define PGQ_POST_PARSE_ANALYZE_PARAMS	ParseState *pstate, Query *query, const JumbleState *jumbled
#else
#define PGQ_POST_PARSE_ANALYZE_PARAMS	ParseState *pstate, Query *query, JumbleState *jumbled
#endif

/* 17 added failover and synced to ReplicationSlotCreate, 19 repack. */
#if PG_VERSION_NUM >= 190000
#define pgq_slot_create_physical(name) \
	ReplicationSlotCreate((name), false, RS_PERSISTENT, false, false, false, false)
#elif PG_VERSION_NUM >= 170000
#define pgq_slot_create_physical(name) \
	ReplicationSlotCreate((name), false, RS_PERSISTENT, false, false, false)
#else
#define pgq_slot_create_physical(name) \
	ReplicationSlotCreate((name), false, RS_PERSISTENT, false)
#endif

/* Who streams from a slot, 0 when nobody does.  19 notes the place among the processes instead. */
static inline pid_t
pgq_slot_active_pid(const ReplicationSlot *slot)
{
#if PG_VERSION_NUM >= 190000
	return slot->active_proc == INVALID_PROC_NUMBER ? 0 : GetPGProcByNumber(slot->active_proc)->startup_pid;
#else
	return slot->active_pid;
#endif
}

/* 17 copies logical slots to standbys, if they are made for it. */
#if PG_VERSION_NUM >= 170000
#define pgq_slot_has_failover(slot)	((slot)->data.failover)
#define pgq_slot_is_unsynced_failover(slot) ((slot)->data.failover && !(slot)->data.synced)
#define pgq_slot_is_synced(slot)	((slot)->data.synced)
#define PGQ_HAVE_SLOT_SYNC 1
#define PGQ_SLOTS_HINT \
	"Set quorum.keep_logical_slots = on, or make it with failover = true."
#else
#define pgq_slot_has_failover(slot)	((void) (slot), false)
#define pgq_slot_is_synced(slot)	((void) (slot), false)
#define PGQ_SLOTS_HINT \
	"PostgreSQL 17 or later can keep it; here, create it again on the next leader, and copy the tables again."
#endif

/* 17 cannot copy a slot that sends prepared transactions: 18 notes since when it does. */
#if PG_VERSION_NUM >= 180000
#define pgq_slot_can_fail_over(slot)	((void) (slot), true)
#elif PG_VERSION_NUM >= 170000
#define pgq_slot_can_fail_over(slot)	(!(slot)->data.two_phase)
#endif

/* A slot that PostgreSQL's copying takes for one of its own, until this process ends. */
#if PG_VERSION_NUM >= 190000
#define pgq_slot_create_synced(name, two_phase) \
	ReplicationSlotCreate((name), true, RS_TEMPORARY, (two_phase), false, true, true)
#define pgq_slot_drop_acquired()	ReplicationSlotDropAcquired(false)	/* its leader ends decoding */
#elif PG_VERSION_NUM >= 170000
#define pgq_slot_create_synced(name, two_phase) \
	ReplicationSlotCreate((name), true, RS_TEMPORARY, (two_phase), true, true)
#define pgq_slot_drop_acquired()	ReplicationSlotDropAcquired()
#endif

/*
 * From this wal_level on there may be logical slots.  In 19 the first of them raises what is
 * written (effective_wal_level), and its subscriber may be served at once.  Up to 18 each session
 * needs the locale of datcollate, also one that does not sort by it.
 */
#if PG_VERSION_NUM >= 190000
#define PGQ_LOGICAL_WAL_LEVEL	WAL_LEVEL_REPLICA
#define PGQ_NEEDS_COLLATE		false
#else
#define PGQ_LOGICAL_WAL_LEVEL	WAL_LEVEL_LOGICAL
#define PGQ_NEEDS_COLLATE		true
#endif

/* A table whose rows a subscription takes from now on: 17 added what becomes of the lock. */
#if PG_VERSION_NUM >= 170000
#define pgq_add_subscription_table(subscription, table) \
	AddSubscriptionRelState((subscription), (table), SUBREL_STATE_READY, InvalidXLogRecPtr, false)
#else
#define pgq_add_subscription_table(subscription, table) \
	AddSubscriptionRelState((subscription), (table), SUBREL_STATE_READY, InvalidXLogRecPtr)
#endif

/* 18 added error_if_invalid to ReplicationSlotAcquire. */
#if PG_VERSION_NUM >= 180000
#define pgq_slot_acquire_nowait(name)	ReplicationSlotAcquire((name), true, true)
#else
#define pgq_slot_acquire_nowait(name)	ReplicationSlotAcquire((name), true)
#endif

/* 16 notes that a slot was invalidated; 18 keeps restart_lsn of one that was idle for too long. */
#if PG_VERSION_NUM >= 160000
#define pgq_slot_is_invalidated(slot)	((slot)->data.invalidated != RS_INVAL_NONE)
#else
#define pgq_slot_is_invalidated(slot)	XLogRecPtrIsInvalid((slot)->data.restart_lsn)
#endif

/* As PostgreSQL does it when max_slot_wal_keep_size is exceeded; with the mutex of the slot. */
static inline void
pgq_slot_invalidate(ReplicationSlot *slot)
{
#if PG_VERSION_NUM >= 160000
	slot->data.invalidated = RS_INVAL_WAL_REMOVED;
#else
	slot->data.invalidated_at = slot->data.restart_lsn;
#endif
	slot->data.restart_lsn = InvalidXLogRecPtr;
}

/*
 * 16 and 17 let a walsender take an invalidated slot and move it on, but go on leaving it
 * out of what WAL is kept for.  What it needs is there: that is why it streams.  15 knows
 * no such note, 18 lets nobody take the slot.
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
	(void) name;
#endif
}

/* What the server knows of its WAL.  19 takes the size of it from nobody. */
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

/* The setting wal_sync_method: 17 gave it its name. */
#if PG_VERSION_NUM >= 170000
#define pgq_wal_sync_method	wal_sync_method
#else
#define pgq_wal_sync_method	sync_method
#endif

/*
 * The place of this process in ProcGlobal->allProcs, the transaction block that a process is in,
 * and the locks of this one: 17 moved the former two, and can look for stronger locks, too.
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

/* Does this process work for a client?  15 to 17 only note who does not, 19 notes all kinds. */
#if PG_VERSION_NUM >= 190000
#define pgq_proc_is_client_backend(proc)	((proc)->backendType == B_BACKEND)
#elif PG_VERSION_NUM >= 180000
#define pgq_proc_is_client_backend(proc)	((proc)->isRegularBackend)
#else
#define pgq_proc_is_client_backend(proc) \
	(!(proc)->isBackgroundWorker && \
	 ((proc)->statusFlags & (PROC_IS_AUTOVACUUM | PROC_IN_LOGICAL_DECODING)) == 0)
#endif

/* Is this a wait for the pins of a buffer?  17 renamed their class, 19 added locks to it. */
#if PG_VERSION_NUM >= 190000
#define pgq_is_buffer_pin_wait(event)	((event) == WAIT_EVENT_BUFFER_CLEANUP)
#elif PG_VERSION_NUM >= 170000
#define pgq_is_buffer_pin_wait(event)	(((event) & 0xFF000000U) == PG_WAIT_BUFFERPIN)
#else
#define pgq_is_buffer_pin_wait(event)	(((event) & 0xFF000000U) == PG_WAIT_BUFFER_PIN)
#endif

/* Cancel every query that has a snapshot: 19 made the reason a type.  It says fast, as SQL did. */
#if PG_VERSION_NUM >= 190000
#define pgq_cancel_standby_queries() \
	SignalRecoveryConflictWithDatabase(InvalidOid, RECOVERY_CONFLICT_SNAPSHOT)
#else
#define pgq_cancel_standby_queries() \
	CancelDBBackends(InvalidOid, PROCSIG_RECOVERY_CONFLICT_SNAPSHOT, true)
#define CHECKPOINT_FAST		CHECKPOINT_IMMEDIATE
#endif

/* 18 renamed it. */
#if PG_VERSION_NUM < 180000
#define ProcessStartupProcInterrupts	HandleStartupProcInterrupts
#endif

/* 16 moved assign_synchronous_commit. */
#if PG_VERSION_NUM >= 160000
#include "utils/guc_hooks.h"
#else
#include "replication/syncrep.h"
#endif

/*
 * The connect member of WalReceiverFunctions: 16 added must_use_password, 17 added
 * replication.  ARGS(text) passes everything on with another connection string.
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
 * The identify_system member: 19 added server_lsn.  ARGS() passes everything on.
 *
 * With the end of its source's WAL a walreceiver decides whether to ask for a stream or to wait
 * until the source has got there.  pgq_walrcv_set_source_lsn_max() makes it ask.  Before 19 that end is in
 * a variable (18.6, 15.20) or is not looked at (older minor releases): hence the weak symbol.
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

/* 19 says why there is none. */
#if PG_VERSION_NUM >= 190000
#define pgq_find_next_record(reader, lsn, error)	XLogFindNextRecord((reader), (lsn), (error))
#else
#define pgq_find_next_record(reader, lsn, error) \
	((void) (error), XLogFindNextRecord((reader), (lsn)))
#endif

/* The files of a relation, and where the WAL names them: 16 renamed all of it. */
#if PG_VERSION_NUM >= 160000
#include "storage/relfilelocator.h"
typedef RelFileLocator PgqRelFileLocator;
#define pgq_mapped_relfilenumber(path, catalog) RelationMapOidToFilenumberForDatabase(path, catalog)
#define pgq_locator_tablespace(files) ((files)->spcOid)
#define pgq_locator_database(files)	((files)->dbOid)
#define pgq_locator_relnumber(files)	((files)->relNumber)
#define pgq_commit_dropped_locators(commit)	((commit)->xlocators)
#define pgq_smgr_created_locator(record)	((record)->rlocator)
#else
#include "storage/relfilenode.h"
typedef RelFileNode PgqRelFileLocator;
#define pgq_mapped_relfilenumber(path, catalog) RelationMapOidToFilenodeForDatabase(path, catalog)
#define pgq_locator_tablespace(files) ((files)->spcNode)
#define pgq_locator_database(files)	((files)->dbNode)
#define pgq_locator_relnumber(files)	((files)->relNode)
#define pgq_commit_dropped_locators(commit)	((commit)->xnodes)
#define pgq_smgr_created_locator(record)	((record)->rnode)
#endif

/* Who the client has proved to be; NULL = nobody asked.  16 put it into a structure of its own. */
#if PG_VERSION_NUM >= 160000
#define pgq_get_authn_id(port)			((void) (port), MyClientConnectionInfo.authn_id)
#define pgq_set_authn_id(port, id, method) \
	((void) (port), MyClientConnectionInfo.authn_id = (id), \
	 MyClientConnectionInfo.auth_method = (UserAuth) (method))
#else
#define pgq_get_authn_id(port)			((port)->authn_id)
#define pgq_set_authn_id(port, id, method) ((void) (method), (port)->authn_id = (id))
#endif

/* The key that cancels statements of this process, as clients get it; its size.  18: longer. */
#if PG_VERSION_NUM >= 180000
#define PGQ_CANCEL_KEY_MAX	32	/* MAX_CANCEL_KEY_LENGTH */
#define pgq_copy_cancel_key(bytes) (memcpy((bytes), MyCancelKey, MyCancelKeyLength), MyCancelKeyLength)
#define pgq_clear_scram_keys(port) ((port)->has_scram_keys = false) /* for foreign servers */
#else
#define PGQ_CANCEL_KEY_MAX	4
#define pgq_copy_cancel_key(bytes) (memcpy((bytes), &(uint32) {pg_hton32((uint32) MyCancelKey)}, 4), 4)
#define pgq_clear_scram_keys(port) ((void) (port))
#endif

/* 18: the row of pg_stat_activity is there before the login. */
#if PG_VERSION_NUM >= 180000
#define pgq_reinit_backend_status()		pgstat_bestart_initial()
#else
#define pgq_reinit_backend_status()		((void) 0)
#endif

/* Has the client sent something that is not read yet?  17 tells how much. */
#if PG_VERSION_NUM >= 170000
#define pgq_client_has_buffered_data()	(pq_buffer_remaining_data() > 0)
#else
#define pgq_client_has_buffered_data()	pq_buffer_has_data()
#endif

/* 16: a function looks one setting up, and the array of all is made for each caller. */
#if PG_VERSION_NUM >= 160000
#define pgq_find_setting(name)	find_option((name), false, true, DEBUG1)
#define pgq_all_settings(count)	get_guc_variables(count)
#else
#define pgq_all_settings(count)	(*(count) = GetNumConfigOptions(), get_guc_variables())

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

/* What a setting has as one of its type.  19: that is a member of the generic one. */
#if PG_VERSION_NUM >= 190000
#define pgq_setting_as(type, setting)	(&(setting)->_##type)
#else
#define pgq_setting_as(type, setting)	((struct config_##type *) (setting))
#endif

/* Shared memory of a session that may hold n locks.  19: at most, as its tables grow in leaps. */
#define PGQ_SHMEM_BYTES_PER_SESSION(n) (PG_VERSION_NUM < 190000 ? 26000 + 420.0 * (n) : 50000 + 360.0 * (n))

/*
 * log_min_messages.  19: a string with a level for each kind of process, of which the check hook
 * makes an array.  The highest level counts of processes whose messages log_watch.c listens to.
 */
#if PG_VERSION_NUM >= 190000
typedef char *PgqLogLevel;
typedef GucStringCheckHook PgqLogLevelHook;
#define pgq_log_level_hook(setting)	(pgq_setting_as(string, setting)->check_hook)
#define pgq_watched_log_level()		pgq_watched_level(log_min_messages)
#define pgq_watched_level_of(value, extra)	pgq_watched_level(extra)

/* The postmaster is the process without a type. */
static inline int
pgq_watched_level(const int *levels)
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

/* Make a checked value, and its extra, that of "log"; false when there is no memory. */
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
	(void) extra;
	(void) source;
	(void) check;
	*value = LOG;
	return true;
#endif
}

/* 16 took the type out of what a failed assertion reports. */
#if PG_VERSION_NUM >= 160000
#define PGQ_EXCEPTIONAL_CONDITION_PARAMS	const char *condition, const char *file, int line
#else
#define PGQ_EXCEPTIONAL_CONDITION_PARAMS \
	const char *condition, const char *type pg_attribute_unused(), const char *file, int line
#endif

#endif							/* PGQ_COMPAT_H */
