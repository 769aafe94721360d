/*
 * record.c
 *	  The record in the WAL that tells all members something: when it is written, read and kept.
 *
 * Settings, access rules and the rest stand in tables. Reading these takes a session in a
 * database, which a standby would have to find and may refuse. So a transaction that changes them
 * writes all of them into the WAL right before its commit, and each member takes them while it
 * replays that.
 *
 * What the WAL has said last is in a file below pg_logical.  That is part of the data as the tables
 * are: base backups, rewinds and clones copy it.  A member that missed the record finds it there
 * when it boots.  Recovery may replay records that are older than the file: these are left out, as
 * they would bring back values that somebody has changed by hand since.
 *
 * A commit that fails after that record leaves members with settings that the tables do not have:
 * the next change writes them there.  Only a crash or a change of the leader between the two does
 * that: whoever waits for another site can cancel that before the record, and nothing behind it.
 *
 * A late member hears it when the WAL comes, and again hours later, when it replays that
 * (delayed_standby/delayed_broadcast.c).
 *
 * Releases before 1.2 take the record for an empty one.  So each leader repeats what was said
 * last, and a member that has a newer library since finds it.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xloginsert.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_control.h"
#include "executor/spi.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "base/files.h"
#include "base/shmem.h"
#include "base/try_catch.h"
#include "boot/boot.h"
#include "broadcast.h"
#include "commit/fence.h"
#include "feature_hooks.h"
#include "net/state.h"
#include "preflight/preflight.h"

/* two lines before them: the member in whose data it was written, and where that record ends */
#define LAST_PAYLOAD_FILE		"pg_logical/quorum_settings"
/* what a server came with that is no member yet, and has heard more since */
#define INITIAL_PAYLOAD_FILE		"pg_logical/quorum_given"
#define RECORD_MAGIC	PGQ_BROADCAST_MAGIC "1"
#define REPEATED_MAGIC	PGQ_BROADCAST_MAGIC "0" /* said before: for members that have missed it */
#define MAGIC_SIZE		8
#define LOCK_NAME		"pg_quorum broadcast"

/* The table of kinds: where the items of each one stand. */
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

/* A late member has two processes that may take something; the lock has the name of the block. */
static uint64 *shmem_placeholder;
static bool tables_changed = false;	/* by this transaction */
static char *pending_payload = NULL;		/* in the WAL, right before the commit */
static XLogRecPtr pending_end_lsn;

static char *build_payload_from_tables(void);
static XLogRecPtr insert_broadcast_record(const char *magic, const char *payload);
static const char *parse_payload_file_header(char **contents, XLogRecPtr *end);
static bool server_is_member(void);
static void apply_payload(const char *payload, const char *previous_payload, const char *source);
static void store_and_apply_payload(const char *payload, XLogRecPtr end);

List *
pgq_broadcast_last_items(void)
{
	char	   *contents = pgq_text_file_read(LAST_PAYLOAD_FILE);
	XLogRecPtr	end;

	if (contents != NULL)
		(void) parse_payload_file_header(&contents, &end);
	return contents != NULL ? pgq_broadcast_parse_items(contents) : NIL;
}

void
pgq_broadcast_shmem_startup(void)
{
	pgq_shared->boot_nonce = pgq_fallback_tag_boot_nonce(pgq_shared->boot_nonce);
	pgq_features_apply_broadcast(NULL, NULL, NULL);
	pgq_features_load_broadcast(pgq_broadcast_last_items());
}

void
pgq_broadcast_init(void)
{
	static const PgqBlock block = {LOCK_NAME, &shmem_placeholder, sizeof(*shmem_placeholder), 0, NULL};
	char	   *contents;
	const char *source;
	XLogRecPtr	end;

	pgq_shmem_register_block(&block);
	contents = pgq_text_file_read(LAST_PAYLOAD_FILE);
	if (contents == NULL)
		return;
	source = parse_payload_file_header(&contents, &end);
	if (contents != NULL && server_is_member())
		apply_payload(contents, contents, source);
}

void
pgq_broadcast_begin_change(void)
{
	pgq_broadcast_require_home_database();
	if (tables_changed)
		return;
	tables_changed = true;
	pgq_broadcast_restore_missing_rows();
}

bool
pgq_broadcast_has_pending_change(void)
{
	return tables_changed;
}

void
pgq_broadcast_on_xact(XactEvent event)
{
	if (!tables_changed)
		return;
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			pgq_broadcast_lock();
			pending_payload = build_payload_from_tables();
			pgq_features_validate_broadcast(pending_payload);
			pgq_fence_wait_early();
			HOLD_INTERRUPTS();
			pending_end_lsn = insert_broadcast_record(RECORD_MAGIC, pending_payload);
			break;
		case XACT_EVENT_COMMIT:
			RESUME_INTERRUPTS();
			tables_changed = false;
			store_and_apply_payload(pending_payload, pending_end_lsn);
			pfree(pending_payload);
			break;
		case XACT_EVENT_PRE_PREPARE:
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot PREPARE a transaction that has changed common settings")));
			break;
		case XACT_EVENT_ABORT:
			tables_changed = false;
			break;
		default:
			break;
	}
}

static bool
is_empty_or_member_name(const QuorumView *members, const char *name)
{
	for (int i = 0; i < members->member_count; i++)
	{
		if (strcmp(members->members[i].member.name, name) == 0)
			return true;
	}
	return name[0] == '\0';
}

/* members: whose rows count; NULL = all. */
static void
append_query_rows(StringInfo payload, const char *query, const QuorumView *members)
{
	if (SPI_execute(query, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read common settings");
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	row = SPI_tuptable->vals[i];
		TupleDesc	columns = SPI_tuptable->tupdesc;
		PgqBroadcastItem	item = {SPI_getvalue(row, columns, 1), SPI_getvalue(row, columns, 2),
		SPI_getvalue(row, columns, 3), SPI_getvalue(row, columns, 4)};

		if (members == NULL || is_empty_or_member_name(members, item.member))
			pgq_broadcast_append_item(payload, &item);
	}
}

/*
 * Who has left keeps its own settings in the table, as "pg_quorum replace" gives its name to another
 * server a moment later.  When there is no room for all they are not told.
 *
 * The transaction may commit as another role than the one that has made the change, as behind a
 * function with SECURITY DEFINER.  Row level security shows that role an empty table, and every
 * member would lose what is common.  So the tables are read as a superuser, and have to be ours
 * still.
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
				 errmsg("common settings take more than %d bytes", PGQ_BROADCAST_PAYLOAD_SIZE)));
	return payload.data;
}

static XLogRecPtr
insert_broadcast_record(const char *magic, const char *payload)
{
	XLogBeginInsert();
	XLogRegisterData((char *) magic, MAGIC_SIZE);
	XLogRegisterData((char *) payload, strlen(payload) + 1);
	return XLogInsert(RM_XLOG_ID, XLOG_NOOP);
}

/* What is left of the text are the settings; NULL when it is no such file. */
static const char *
parse_payload_file_header(char **contents, XLogRecPtr *end)
{
	const char *source = strsep(contents, "\n");
	const char *position = *contents != NULL ? strsep(contents, "\n") : "";
	uint32		high;
	uint32		low;

	*end = sscanf(position, "%X/%X", &high, &low) == 2 ? (uint64) high << 32 | low : 0;
	return source;
}

/*
 * A server that is restored, or not yet added, keeps what it was given when it was made.
 * The worker of a member replaces its state at any time, and who reads the file just then takes it
 * for a copy.
 */
static bool
server_is_member(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];

	return pgq_is_member() || pgq_state_read(&hard, reason) == PGQ_MEMBER;
}

/* The files of a new member have what it was given, whatever has ended while it was copied. */
static void
apply_payload(const char *payload, const char *previous_payload, const char *source)
{
	const char *initial_payload = pgq_text_file_read(INITIAL_PAYLOAD_FILE);

	pgq_features_apply_broadcast(payload, initial_payload != NULL ? initial_payload : previous_payload, source);
	(void) unlink(INITIAL_PAYLOAD_FILE);
}

typedef struct ReceivedPayload
{
	const char *payload;
	XLogRecPtr	end;
} ReceivedPayload;

/* The file first: who is interrupted applies them when it boots. */
static void
store_and_apply_callback(void *argument)
{
	const ReceivedPayload *received = argument;
	const char *local_name = GetConfigOption("quorum.node_name", false, false);
	bool		applies = server_is_member();
	XLogRecPtr	previous_end = 0;
	char	   *previous;
	const char *source;
	char	   *contents;

	LWLockAcquire(&GetNamedLWLockTranche(LOCK_NAME)->lock, LW_EXCLUSIVE);
	previous = pgq_text_file_read(LAST_PAYLOAD_FILE);
	source = previous != NULL ? parse_payload_file_header(&previous, &previous_end) : local_name;
	contents = psprintf("%s\n%X/%X\n%s", applies ? local_name : source, LSN_FORMAT_ARGS(received->end), received->payload);
	if (!applies && previous != NULL && access(INITIAL_PAYLOAD_FILE, F_OK) != 0)
		(void) pgq_file_replace(INITIAL_PAYLOAD_FILE, previous, strlen(previous));
	if (received->end > previous_end && pgq_file_replace(LAST_PAYLOAD_FILE, contents, strlen(contents)) && applies)
		apply_payload(received->payload, previous, source);
	LWLockRelease(&GetNamedLWLockTranche(LOCK_NAME)->lock);
}

/* Neither the startup process nor a session behind its commit holds another lock. */
static void
store_and_apply_payload(const char *payload, XLogRecPtr end)
{
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "common settings in the WAL",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	const ErrorData *error = pgq_try_catch(store_and_apply_callback, &(ReceivedPayload) {payload, end});

	if (error != NULL)
	{
		LWLockReleaseAll();
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("quorum: this server could not take what all members have in common"),
				 errdetail("%s.", error->message),
				 errhint("It takes that when it starts again.")));
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

void
pgq_broadcast_lower_saved_lsn(XLogRecPtr end)
{
	char	   *text = pgq_text_file_read(LAST_PAYLOAD_FILE);
	XLogRecPtr	saved_end = 0;
	const char *source = text != NULL ? parse_payload_file_header(&text, &saved_end) : NULL;

	if (text == NULL || saved_end <= end)
		return;
	text = psprintf("%s\n%X/%X\n%s", source, LSN_FORMAT_ARGS(end), text);
	(void) pgq_file_replace(LAST_PAYLOAD_FILE, text, strlen(text));
}

/* What the WAL has said last, as a text; NULL = nothing. */
static char *
read_last_payload(void)
{
	char	   *contents = pgq_text_file_read(LAST_PAYLOAD_FILE);
	XLogRecPtr	end;

	if (contents != NULL)
		(void) parse_payload_file_header(&contents, &end);
	return contents;
}

/* Not between the record of a change and its commit: that one would be taken back on standbys. */
void
pgq_broadcast_resend_last_payload(void)
{
	const char *contents;

	StartTransactionCommand();
	pgq_broadcast_lock();
	contents = read_last_payload();
	if (contents != NULL)
		XLogFlush(insert_broadcast_record(REPEATED_MAGIC, contents));
	CommitTransactionCommand();
}

/* Then nothing is written: what somebody has changed by hand since stays as it is. */
static bool
equals_last_payload(const char *payload)
{
	char	   *contents = read_last_payload();

	return contents != NULL && strcmp(contents, payload) == 0;
}

void
pgq_broadcast_redo(XLogReaderState *record)
{
	const char *data = XLogRecGetData(record);
	uint32		length = XLogRecGetDataLen(record);

	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_NOOP || length <= MAGIC_SIZE ||
		length > MAGIC_SIZE + PGQ_BROADCAST_PAYLOAD_SIZE || data[length - 1] != '\0' ||
		memcmp(data, RECORD_MAGIC, MAGIC_SIZE - 1) != 0 ||
		(data[MAGIC_SIZE - 1] == REPEATED_MAGIC[MAGIC_SIZE - 1] && equals_last_payload(data + MAGIC_SIZE)))
		return;
	store_and_apply_payload(data + MAGIC_SIZE, record->EndRecPtr);
}
