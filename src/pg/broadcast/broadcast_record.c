/*
 * broadcast_record.c
 *	  Write, replay and store broadcast records.
 *
 * Cluster-wide settings, pg_hba.conf rules and similar state are stored in tables.  To read them, a
 * standby would have to find the right database and open a session, which it may be unable to do.
 * Instead, a transaction that changes the tables writes their entire contents to an XLOG_NOOP
 * record just before it commits.  The leader applies the record in that backend after the commit,
 * and a standby applies it in the startup process during replay.
 *
 * The last payload is also stored in a file under pg_logical, which base backups, rewinds and
 * clones copy along with the tables.  A member that missed the record applies that file at boot.
 * Recovery may replay records that are older than the file.  We skip those, because they would
 * restore values that the administrator has since changed by hand.
 *
 * If the commit fails after the record is written, members have settings that the tables lack, and
 * the next change restores those rows.  Only a crash or a failover can cause this: the cancellable
 * wait for a remote site happens before the record is written, and interrupts are held off
 * afterwards.
 *
 * A delayed standby processes each record twice: when it receives the WAL, and hours later when it
 * replays it (see delayed_standby/apply_broadcast_on_receipt.c).  Each leader repeats the last
 * payload once, for members that have lost it, or that replayed it with a release before 1.2.
 *
 * A payload stays in shared memory until it is in the file.  After any failure, a background worker
 * saves and applies it again.  Replay passes no checkpoint while a payload is unsaved, because a
 * restart would then lose it.  A leader's checkpoints cannot wait, so a leader first writes the
 * payload to PENDING_PAYLOAD_FILE, where the next start finds it.  The postmaster also makes a last
 * attempt before it discards shared memory, because a delayed standby receives a record only once.
 *
 * An LWLock protects the payload file.  Changes are serialized by pgq_broadcast_lock().
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_control.h"
#include "executor/spi.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"

#include "base/background_worker.h"
#include "base/files.h"
#include "base/shmem.h"
#include "base/try_catch.h"
#include "broadcast.h"
#include "commit/fence.h"
#include "core/quorum_members.h"
#include "feature_hooks.h"
#include "net/forming_marker.h"
#include "net/state.h"
#include "preflight/preflight.h"
#include "redo/redo.h"
#include "wal/controlfile.h"
#include "wal/noop_record.h"

/*
 * File with the cluster-wide configuration that was current when this server's data directory was
 * copied from another member.  It is written only if a newer configuration arrives before this
 * server has become a member.
 */
#define INITIAL_PAYLOAD_FILE	"pg_logical/quorum_given"

/*
 * File with a payload that PGQ_BROADCAST_FILE may still lack, in the same format.  Its LSN is at
 * most the end of the record, and a replay that begins before that LSN reads the record.
 */
#define PENDING_PAYLOAD_FILE	"pg_quorum/pgsql_tmp.broadcast"
#define RECORD_MAGIC			PGQ_BROADCAST_MAGIC "1"
#define REPEATED_MAGIC			PGQ_BROADCAST_MAGIC "0"	/* repeats the last payload, for members
														 * that missed it */
#define FILE_FORMAT				"%s\n%X/%X\n%s" /* member name, end LSN, payload */
#define LOCK_NAME				"pg_quorum broadcast"

/*
 * The queries that read the cluster-wide configuration for a broadcast record, one for each kind of
 * item.
 */
static const char *const item_queries[] = {
	"SELECT member, name, version, value FROM quorum.setting_values",
	"SELECT '', '" PGQ_ITEM_HBA_RULE "', pg_catalog.concat(place, '.', extract(epoch FROM added_at)), rule"
	" FROM quorum.hba_rules ORDER BY place",
	"SELECT member, '" PGQ_ITEM_RESTART_STEP "', step, turn FROM quorum.get_restart_turns()",
	"SELECT '', '" PGQ_ITEM_RESTART_PLAN "', database, state FROM quorum.get_restart_plan()",
	"SELECT '', '" PGQ_ITEM_SECRETS "', '', value FROM quorum.rotation",
	"SELECT '', '" PGQ_ITEM_DATABASE "', oid, '' FROM pg_catalog.pg_database"
	" WHERE datname OPERATOR(pg_catalog.=) pg_catalog.current_database()",
};

/* The LWLock of this block protects the unsaved payload and PGQ_BROADCAST_FILE. */
typedef struct BroadcastShared
{
	pg_atomic_uint64 unsaved_end;	/* end LSN of the record with "unsaved", or 0 */
	bool		unsaved_is_repeated;	/* that record has REPEATED_MAGIC */
	char		unsaved[PGQ_BROADCAST_PAYLOAD_SIZE];
} BroadcastShared;

static BroadcastShared *shared = NULL;
static bool tables_changed = false;	/* the current transaction has changed the tables */
static char *pending_payload = NULL;	/* written to WAL at pre-commit, applied at commit */
static XLogRecPtr pending_end_lsn;
static TransactionId awaited_xid = InvalidTransactionId;	/* in recovery to a target, the writer
															 * of pending_payload */

static char *build_payload_from_tables(void);
static XLogRecPtr insert_broadcast_record(const char *magic, const char *payload);
static bool server_is_member(void);
static void apply_payload(const char *payload, const char *previous_payload, const char *source);
static void store_and_apply_payload(const char *payload, XLogRecPtr end, bool is_repeated);
static void require_pending_file(const char *payload);
static void init_shared(void);

/*
 * Initialize the state that depends on the cluster-wide configuration.  Called in the postmaster
 * after shared memory is created.
 *
 * Reverts any change that was still being tried out on this member (a canary change), and loads the
 * stored configuration into the features' shared state.  If the server has fallen back to its
 * previous settings, that fact is encoded in the boot nonce, the value that identifies this run of
 * the server.
 */
void
pgq_broadcast_revert_canary_and_load_payload(void)
{
	pgq_shared->boot_nonce = pgq_fallback_boot_nonce_with_revert_tag(pgq_shared->boot_nonce);
	pgq_features_apply_broadcast(NULL, NULL, NULL);
	pgq_features_init_shmem_from_broadcast(pgq_broadcast_last_items());
}

/*
 * Request the LWLock and apply the stored configuration.  Called from _PG_init() in the postmaster,
 * after any rewind or clone.
 */
void
pgq_broadcast_init_and_apply_saved_payload(void)
{
	static const PgqBlock block =
		{LOCK_NAME, &shared, sizeof(*shared), 0, init_shared};

	pgq_shmem_register_block(&block);
	pgq_shmem_register_block(&pgq_broadcast_retry_block);
	pgq_broadcast_apply_saved_payload();
}

/* Return true if "pg_quorum restore" has recovered this server, and is about to make it a member. */
static bool
is_recovered_by_command(void)
{
	return pgq_file_exists(PGQ_RECOVERED_MARKER_FILE) && !pgq_file_exists(STANDBY_SIGNAL_FILE);
}

/*
 * Apply the cluster-wide configuration stored in PGQ_BROADCAST_FILE, if this server is a member or
 * is being restored as one.  The caller must be the postmaster, or hold pgq_broadcast_lock().
 */
void
pgq_broadcast_apply_saved_payload(void)
{
	char	   *contents = pgq_text_file_read(PGQ_BROADCAST_FILE);
	const char *source;
	XLogRecPtr	end;

	if (contents == NULL)
		return;
	source = pgq_broadcast_parse_header(&contents, &end);
	if (contents != NULL && (server_is_member() || is_recovered_by_command()))
		apply_payload(contents, contents, source);
}

/*
 * Declare that the current transaction is about to change the tables that hold the cluster-wide
 * configuration.  Its commit will then write a broadcast record, which carries the change to all
 * members.
 *
 * Raises an error if the configuration is kept in another database.  The first call in a
 * transaction also restores rows that are missing from the tables (see config_tables_database.c).
 */
void
pgq_broadcast_mark_xact_changes_config(void)
{
	pgq_broadcast_require_home_database();
	if (tables_changed)
		return;
	pgq_broadcast_require_saved_payload();
	tables_changed = true;
	pgq_broadcast_restore_missing_rows();
}

/*
 * Return true if the current transaction has called pgq_broadcast_mark_xact_changes_config().
 */
bool
pgq_broadcast_xact_changes_config(void)
{
	return tables_changed;
}

/*
 * Transaction callback.  If the transaction has changed the cluster-wide configuration tables,
 * validate the new configuration and write it to WAL at pre-commit, and apply it locally at commit.
 * PREPARE TRANSACTION is rejected for such a transaction.
 */
void
pgq_broadcast_wal_log_and_apply_at_commit(XactEvent event)
{
	if (!tables_changed)
		return;
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			pgq_broadcast_lock();
			pgq_broadcast_require_saved_payload();
			pending_payload = build_payload_from_tables();
			pgq_features_validate_broadcast(pending_payload);
			pgq_fence_wait_early();
			HOLD_INTERRUPTS();
			require_pending_file(pending_payload);
			pending_end_lsn = insert_broadcast_record(RECORD_MAGIC, pending_payload);
			break;
		case XACT_EVENT_COMMIT:
			RESUME_INTERRUPTS();
			tables_changed = false;
			store_and_apply_payload(pending_payload, pending_end_lsn, false);
			pfree(pending_payload);
			break;
		case XACT_EVENT_PRE_PREPARE:
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot PREPARE a transaction that has changed cluster-wide settings")));
			break;
		case XACT_EVENT_ABORT:
			tables_changed = false;
			break;
		default:
			break;
	}
}

/*
 * Append each row of a query to "payload" as one configuration item.  If "members" is not NULL,
 * skip the rows for servers that it does not list as members.
 */
static void
append_query_rows(StringInfo payload, const char *query, const QuorumView *members)
{
	if (SPI_execute(query, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read cluster-wide settings");
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	row = SPI_tuptable->vals[i];
		TupleDesc	columns = SPI_tuptable->tupdesc;
		PgqBroadcastItem item = {SPI_getvalue(row, columns, 1), SPI_getvalue(row, columns, 2),
		SPI_getvalue(row, columns, 3), SPI_getvalue(row, columns, 4)};

		if (members == NULL || item.member[0] == '\0' ||
			quorum_view_find_name(members, item.member) != NULL)
			pgq_broadcast_append_item(payload, &item);
	}
}

/*
 * Serialize the cluster-wide configuration tables into the payload of a broadcast record, allocated
 * in TopMemoryContext.  Raises an error if it is too large.
 *
 * The settings of a removed member stay in the table, because "pg_quorum replace" gives its name to
 * another server shortly afterwards.  They are omitted only if the payload would not fit otherwise.
 *
 * We read the tables as a superuser, after checking again that a superuser owns them.  The current
 * role is not suitable: it may differ from the role that made the change, for example in a SECURITY
 * DEFINER function.  Row-level security would show it empty tables, and every member would lose its
 * cluster-wide settings.
 */
static char *
build_payload_from_tables(void)
{
	QuorumView *members = palloc(sizeof(QuorumView));
	StringInfoData payload;
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
	Oid			user;
	int			context;

	initStringInfo(&payload);
	MemoryContextSwitchTo(caller);
	CommandCounterIncrement();
	pgq_broadcast_require_home_database();
	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, context | SECURITY_LOCAL_USERID_CHANGE);
	(void) SPI_connect();
	PushActiveSnapshot(GetLatestSnapshot());
	for (int i = 0; i < (int) lengthof(item_queries); i++)
		append_query_rows(&payload, item_queries[i], NULL);
	if (payload.len >= PGQ_BROADCAST_PAYLOAD_SIZE && pgq_shmem_copy_view(members))
	{
		resetStringInfo(&payload);
		for (int i = 0; i < (int) lengthof(item_queries); i++)
			append_query_rows(&payload, item_queries[i], members);
	}
	PopActiveSnapshot();
	(void) SPI_finish();
	SetUserIdAndSecContext(user, context);
	if (payload.len >= PGQ_BROADCAST_PAYLOAD_SIZE)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("cluster-wide settings exceed the limit of %d bytes", PGQ_BROADCAST_PAYLOAD_SIZE),
				 errdetail("The limit applies to all cluster-wide settings and access rules "
						   "together."),
				 errhint("Remove unneeded settings or rules, or set long values on each member "
						 "with ALTER SYSTEM.")));
	return payload.data;
}

/* Insert an XLOG_NOOP record with the magic string and the payload.  Returns its end LSN. */
static XLogRecPtr
insert_broadcast_record(const char *magic, const char *payload)
{
	return pgq_noop_insert(magic, PGQ_MAGIC_SIZE, payload, strlen(payload) + 1, 0);
}

/*
 * Return true if this server is a member.  Other servers, such as a restored backup or a copy that
 * has not joined yet, keep the configuration that they were created with.
 *
 * We check shared memory first.  The quorum worker may replace the state file at any time, and a
 * concurrent reader could mistake the file for a foreign copy.
 */
static bool
server_is_member(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];

	return pgq_is_member() || pgq_state_read(&hard, reason) == PGQ_MEMBER;
}

/*
 * Have the features apply a new cluster-wide configuration ("payload").
 *
 * If INITIAL_PAYLOAD_FILE exists, this is a new member, and its configuration files reflect that
 * file regardless of the changes that committed while it was being copied.  The file's contents
 * then take the place of previous_payload, and the file is removed unless a retry needs it.
 */
static void
apply_payload(const char *payload, const char *previous_payload, const char *source)
{
	const char *initial_payload = pgq_text_file_read(INITIAL_PAYLOAD_FILE);

	pgq_features_apply_broadcast(payload, initial_payload != NULL ? initial_payload :
								 previous_payload, source);
	if (!pgq_broadcast_retry_is_requested())
		(void) unlink(INITIAL_PAYLOAD_FILE);
}

/*
 * Move the unsaved payload to PGQ_BROADCAST_FILE and, on a member, apply it.  The file is written
 * first, so that the next server start applies the configuration if we are interrupted.
 *
 * An outdated payload is dropped.  So is a mere repetition, which would undo changes that the
 * administrator has since made by hand.  The retry worker then applies the saved one.
 */
static void
store_and_apply_callback(void *argument)
{
	const char *local_name = GetConfigOption("quorum.node_name", false, false);
	bool		applies = server_is_member();
	XLogRecPtr	end = pg_atomic_read_u64(&shared->unsaved_end);
	XLogRecPtr	previous_end = 0;
	char	   *previous = pgq_text_file_read(PGQ_BROADCAST_FILE);
	const char *source = previous != NULL ? pgq_broadcast_parse_header(&previous, &previous_end) :
		local_name;
	char	   *contents = psprintf(FILE_FORMAT, applies ? local_name : source,
									LSN_FORMAT_ARGS(end), shared->unsaved);
	bool		is_new = end > previous_end &&
		!(shared->unsaved_is_repeated && previous && strcmp(previous, shared->unsaved) == 0);

	if (!applies && previous != NULL && !pgq_file_exists(INITIAL_PAYLOAD_FILE) &&
		!pgq_file_try_replace(INITIAL_PAYLOAD_FILE, previous, strlen(previous)))
		pgq_file_fail("write file", INITIAL_PAYLOAD_FILE);

	/* If only the final fsync fails, the next attempt finds the file, and the retry applies it. */
	if (is_new && !pgq_file_try_replace(PGQ_BROADCAST_FILE, contents, strlen(contents)))
		pgq_file_fail("write file", PGQ_BROADCAST_FILE);
	if (end != InvalidXLogRecPtr)
		(void) unlink(PENDING_PAYLOAD_FILE);
	pg_atomic_write_u64(&shared->unsaved_end, 0);
	if (applies && (is_new || pgq_am_broadcast_retry_worker))
	{
		pgq_broadcast_cancel_retry();
		apply_payload(is_new ? shared->unsaved : previous, previous, source);
	}
}

/*
 * Exit callback of the postmaster: save an unsaved payload, which the next start applies.  No child
 * process is left, so we need no lock.  An error would be fatal here.
 */
static void
save_at_exit(int code, Datum arg)
{
	XLogRecPtr	end = pg_atomic_read_u64(&shared->unsaved_end);
	XLogRecPtr	saved_end = 0;
	char	   *text;

	if (MyProcPid != PostmasterPid || end == 0 || !pgq_is_member())
		return;
	if ((text = pgq_text_file_read_extended(PGQ_BROADCAST_FILE, LOG)) != NULL)
		(void) pgq_broadcast_parse_header(&text, &saved_end);
	else if (pgq_file_is_visible(PGQ_BROADCAST_FILE) || errno != ENOENT)
		return;
	text = psprintf(FILE_FORMAT, GetConfigOption("quorum.node_name", false, false),
					LSN_FORMAT_ARGS(end), shared->unsaved);
	if (end > saved_end)
		(void) pgq_file_replace(PGQ_BROADCAST_FILE, text, strlen(text));
}

/*
 * Make the contents of PENDING_PAYLOAD_FILE the unsaved payload, if replay begins after its record
 * and the data were not replaced.  Otherwise the WAL decides, because a crash may have kept the
 * record from being written.
 */
static void
init_shared(void)
{
	char	   *text = pgq_text_file_read(PENDING_PAYLOAD_FILE);
	XLogRecPtr	end;
	ControlFileData control;

	on_shmem_exit(save_at_exit, (Datum) 0);
	if (text == NULL)
		return;
	(void) pgq_broadcast_parse_header(&text, &end);
	if (text == NULL || pgq_file_exists(BACKUP_LABEL_FILE) ||
		(pgq_controlfile_read(DataDir, &control) && control.checkPointCopy.redo < end))
	{
		(void) durable_unlink(PENDING_PAYLOAD_FILE, FATAL);
		return;
	}
	strlcpy(shared->unsaved, text, sizeof(shared->unsaved));
	pg_atomic_write_u64(&shared->unsaved_end, end);
	pgq_broadcast_request_retry();
}

/* Write PENDING_PAYLOAD_FILE.  On failure, describe the problem and return false. */
static bool
write_pending_file(const char *payload, XLogRecPtr end, char *problem)
{
	char	   *text = psprintf(FILE_FORMAT, "", LSN_FORMAT_ARGS(end), payload);
	bool		written = pgq_file_try_replace(PENDING_PAYLOAD_FILE, text, strlen(text)) ||
		pgq_because(problem, "could not write file \"%s\": %s", PENDING_PAYLOAD_FILE, strerror(errno));

	pfree(text);
	return written;
}

/* On the leader, store a payload before its record is written, or else reject the change. */
static void
require_pending_file(const char *payload)
{
	char		problem[QUORUM_REASON_SIZE];

	if (!pgq_is_member() || write_pending_file(payload, GetXLogInsertRecPtr() + 1, problem))
		return;
	(void) unlink(PENDING_PAYLOAD_FILE);	/* only the last fsync may have failed */
	ereport(ERROR,
			(errcode(ERRCODE_IO_ERROR),
			 errmsg("could not save the change of the cluster-wide configuration"),
			 errdetail("%s.", problem),
			 errhint("Correct the problem on the leader, or switch over. Then repeat the change.")));
}

/*
 * Run store_and_apply_callback() and return its error, or NULL.  The caller holds our LWLock, which
 * we release.
 *
 * After an error we release all LWLocks.  That is safe because the caller holds no other: it is the
 * startup process, a background worker, or a backend that has just committed.
 */
static const ErrorData *
try_store_and_apply(void)
{
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "common settings in the WAL",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	const ErrorData *error = pgq_try_catch(store_and_apply_callback, NULL);

	if (error != NULL)
		pgq_broadcast_request_retry();

	/* Only the lock that was taken before the error still holds off interrupts. */
	LWLockRelease(&GetNamedLWLockTranche(LOCK_NAME)->lock);
	if (error != NULL)
		LWLockReleaseAll();
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	return error;
}

/*
 * Save and apply the cluster-wide configuration from the broadcast record that ends at "end",
 * turning any error into a WARNING.  A retry has no record, and passes InvalidXLogRecPtr.
 */
static void
store_and_apply_payload(const char *payload, XLogRecPtr end, bool is_repeated)
{
	const ErrorData *error;

	LWLockAcquire(&GetNamedLWLockTranche(LOCK_NAME)->lock, LW_EXCLUSIVE);
	if (end > pg_atomic_read_u64(&shared->unsaved_end))
	{
		/* After a crash, save_at_exit() must not find a partial copy. */
		(void) pg_atomic_exchange_u64(&shared->unsaved_end, 0);
		strlcpy(shared->unsaved, payload, sizeof(shared->unsaved));
		shared->unsaved_is_repeated = is_repeated;
		(void) pg_atomic_exchange_u64(&shared->unsaved_end, end);
	}
	if ((error = try_store_and_apply()) != NULL)
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("quorum: this server could not apply the cluster-wide configuration"),
				 errdetail("%s.", error->message),
				 errhint("The server will try again automatically.")));
}

/* Return true if PGQ_BROADCAST_FILE is current, or now is.  Otherwise describe the problem. */
static bool
save_unsaved_payload(const void *arg, char *problem)
{
	const ErrorData *error;

	if (shared == NULL || pg_atomic_read_u64(&shared->unsaved_end) == 0)
		return true;
	LWLockAcquire(&GetNamedLWLockTranche(LOCK_NAME)->lock, LW_EXCLUSIVE);
	error = try_store_and_apply();
	return error == NULL || pgq_because(problem, "%s", error->message);
}

/*
 * Save an unsaved payload, or raise an error.  A leader that builds on an outdated file would undo
 * the last change on all members.
 */
void
pgq_broadcast_require_saved_payload(void)
{
	char		problem[QUORUM_REASON_SIZE];

	if (!save_unsaved_payload(NULL, problem))
		ereport(ERROR,
				(errcode(ERRCODE_IO_ERROR),
				 errmsg("could not save the previous change of the cluster-wide configuration"),
				 errdetail("%s.", problem)));
}

/* Save the payload that pgq_broadcast_redo() has held back, if there is one. */
static void
store_held_payload(void)
{
	if (!TransactionIdIsValid(awaited_xid))
		return;
	awaited_xid = InvalidTransactionId;
	store_and_apply_payload(pending_payload, pending_end_lsn, false);
	pfree(pending_payload);
}

/* Save a held payload if its transaction has ended.  Called after each RM_XACT_ID record. */
void
pgq_broadcast_after_xact_redo(XLogReaderState *record)
{
	if (XLogRecGetXid(record) == awaited_xid)
		store_held_payload();
}

/* Before a checkpoint record is replayed, wait until the last payload is saved. */
void
pgq_broadcast_save_before_checkpoint_redo(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	if (info != XLOG_CHECKPOINT_ONLINE && info != XLOG_CHECKPOINT_SHUTDOWN)
		return;
	store_held_payload();
	pgq_redo_wait_until_done(save_unsaved_payload, NULL);
}

/* Return true if the last payload is in one of the two files.  Otherwise describe the problem. */
static bool
write_unsaved_to_pending_file(const void *arg, char *problem)
{
	bool		written;

	LWLockAcquire(&GetNamedLWLockTranche(LOCK_NAME)->lock, LW_EXCLUSIVE);
	written = pg_atomic_read_u64(&shared->unsaved_end) == 0 ||
		write_pending_file(shared->unsaved, pg_atomic_read_u64(&shared->unsaved_end), problem);
	LWLockRelease(&GetNamedLWLockTranche(LOCK_NAME)->lock);
	return written;
}

/* Before a promotion, wait until the last payload would survive a checkpoint and a crash. */
void
pgq_broadcast_save_before_promotion(void)
{
	if (pg_atomic_read_u64(&shared->unsaved_end) != 0)
		pgq_redo_wait_until_done(write_unsaved_to_pending_file, NULL);
}

/* Main function of the retry worker, which makes one attempt. */
void
pgq_broadcast_retry_main(Datum arg)
{
	pgq_bgworker_handle_signals(die);
	CreateAuxProcessResourceOwner();	/* for the hash functions of a secret rotation */
	pgq_am_broadcast_retry_worker = true;
	store_and_apply_payload("", InvalidXLogRecPtr, false);
}

/*
 * Lower the LSN recorded in PGQ_BROADCAST_FILE to "end" if it is higher.
 *
 * Broadcast records up to the recorded LSN are skipped as outdated.  A delayed standby calls this
 * after it has discarded the WAL after "end", which the leader does not have.  Otherwise it would
 * skip the leader's own broadcast records in that range.
 */
void
pgq_broadcast_clamp_saved_payload_lsn(XLogRecPtr end)
{
	char	   *text = pgq_text_file_read(PGQ_BROADCAST_FILE);
	XLogRecPtr	saved_end = 0;
	const char *source = text != NULL ? pgq_broadcast_parse_header(&text, &saved_end) : NULL;

	if (text == NULL || saved_end <= end)
		return;
	text = psprintf(FILE_FORMAT, source, LSN_FORMAT_ARGS(end), text);
	if (!pgq_file_try_replace(PGQ_BROADCAST_FILE, text, strlen(text)))
		pgq_file_fail("write file", PGQ_BROADCAST_FILE);
}

/*
 * Write the current cluster-wide configuration to WAL again and flush it, for members that missed
 * it.  Called on the leader, outside a transaction.
 *
 * We take the broadcast lock so that our record cannot fall between the broadcast record of a
 * concurrent change and the commit of that change.  Standbys would then overwrite the change with
 * the old configuration.
 */
void
pgq_broadcast_wal_log_last_payload_again(void)
{
	const char *contents;

	StartTransactionCommand();
	pgq_broadcast_lock();
	pgq_broadcast_require_saved_payload();
	contents = pgq_broadcast_last_payload();
	if (contents != NULL)
		XLogFlush(insert_broadcast_record(REPEATED_MAGIC, contents));
	CommitTransactionCommand();
}

/*
 * If this RM_XLOG_ID record is a broadcast record, save and apply the cluster-wide configuration
 * that it carries.  Called when the record is replayed, and on a delayed standby also when it is
 * received.  A failure to apply the configuration is only a WARNING.
 *
 * A recovery to a target usually stops just before a commit, which may be the one of this record.
 * It therefore holds the payload back until that commit.
 */
void
pgq_broadcast_redo(XLogReaderState *record)
{
	const char *data = XLogRecGetData(record);
	uint32		length = XLogRecGetDataLen(record);

	if (!pgq_noop_match(record, PGQ_BROADCAST_MAGIC, PGQ_MAGIC_SIZE + 1) ||
		length > PGQ_MAGIC_SIZE + PGQ_BROADCAST_PAYLOAD_SIZE || data[length - 1] != '\0')
		return;
	store_held_payload();
	if (recoveryTarget != RECOVERY_TARGET_UNSET && !pgq_is_member() &&
		TransactionIdIsValid(XLogRecGetXid(record)))
	{
		pending_payload = MemoryContextStrdup(TopMemoryContext, data + PGQ_MAGIC_SIZE);
		pending_end_lsn = record->EndRecPtr;
		awaited_xid = XLogRecGetXid(record);
	}
	else
		store_and_apply_payload(data + PGQ_MAGIC_SIZE, record->EndRecPtr,
								data[PGQ_MAGIC_SIZE - 1] == REPEATED_MAGIC[PGQ_MAGIC_SIZE - 1]);
}
