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
#define SAID_FILE		"pg_logical/quorum_settings"
/* what a server came with that is no member yet, and has heard more since */
#define GIVEN_FILE		"pg_logical/quorum_given"
#define RECORD_MAGIC	PGQ_BROADCAST_MAGIC "1"
#define REPEATED_MAGIC	PGQ_BROADCAST_MAGIC "0" /* said before: for members that have missed it */
#define MAGIC_SIZE		8
#define LOCK_NAME		"pg_quorum broadcast"

/* The table of kinds: where the items of each one stand. */
static const char *const kinds[] = {
	"SELECT member, name, version, value FROM quorum.setting_values",
	"SELECT '', '" PGQ_ITEM_RULE "', pg_catalog.concat(place, '.', extract(epoch FROM added_at)), rule"
	" FROM quorum.hba_rules ORDER BY place",
	"SELECT member, '" PGQ_ITEM_TURN "', step, turn FROM quorum.get_restart_turns()",
	"SELECT '', '" PGQ_ITEM_PLAN "', database, state FROM quorum.get_restart_plan()",
	"SELECT '', '" PGQ_ITEM_SECRETS "', '', value FROM quorum.rotation",
	"SELECT '', '" PGQ_ITEM_DATABASE "', oid, '' FROM pg_catalog.pg_database"
	" WHERE datname OPERATOR(pg_catalog.=) pg_catalog.current_database()",
};

/* A late member has two processes that may take something; the lock has the name of the block. */
static uint64 *takers;
static bool changed = false;	/* by this transaction */
static char *told = NULL;		/* in the WAL, right before the commit */
static XLogRecPtr told_end;

static char *read_tables(void);
static XLogRecPtr tell(const char *magic, const char *text);
static const char *split(char **said, XLogRecPtr *end);
static bool is_member(void);
static void hear(const char *text, const char *before, const char *source);
static void take(const char *text, XLogRecPtr end);

List *
pgq_broadcast_said(void)
{
	char	   *said = pgq_text_file_read(SAID_FILE);
	XLogRecPtr	end;

	if (said != NULL)
		(void) split(&said, &end);
	return said != NULL ? pgq_items_parse(said) : NIL;
}

void
pgq_broadcast_boot(void)
{
	pgq_shared->boot_nonce = pgq_fallback_tag_boot_nonce(pgq_shared->boot_nonce);
	pgq_guests_hear(NULL, NULL, NULL);
	pgq_guests_remember(pgq_broadcast_said());
}

void
pgq_broadcast_init(void)
{
	static const PgqBlock block = {LOCK_NAME, &takers, sizeof(*takers), 0, NULL};
	char	   *said;
	const char *source;
	XLogRecPtr	end;

	pgq_shmem_register_block(&block);
	said = pgq_text_file_read(SAID_FILE);
	if (said == NULL)
		return;
	source = split(&said, &end);
	if (said != NULL && is_member())
		hear(said, said, source);
}

void
pgq_broadcast_changed(void)
{
	pgq_broadcast_require_database();
	if (changed)
		return;
	changed = true;
	pgq_broadcast_complete();
}

bool
pgq_broadcast_is_changed(void)
{
	return changed;
}

void
pgq_broadcast_on_xact(XactEvent event)
{
	if (!changed)
		return;
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			pgq_broadcast_lock();
			told = read_tables();
			pgq_guests_try(told);
			pgq_fence_wait_early();
			HOLD_INTERRUPTS();
			told_end = tell(RECORD_MAGIC, told);
			break;
		case XACT_EVENT_COMMIT:
			RESUME_INTERRUPTS();
			changed = false;
			take(told, told_end);
			pfree(told);
			break;
		case XACT_EVENT_PRE_PREPARE:
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot PREPARE a transaction that has changed common settings")));
			break;
		case XACT_EVENT_ABORT:
			changed = false;
			break;
		default:
			break;
	}
}

static bool
is_of_member(const QuorumView *members, const char *name)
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
append_rows(StringInfo text, const char *question, const QuorumView *members)
{
	if (SPI_execute(question, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read common settings");
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	row = SPI_tuptable->vals[i];
		TupleDesc	columns = SPI_tuptable->tupdesc;
		PgqItem	setting = {SPI_getvalue(row, columns, 1), SPI_getvalue(row, columns, 2),
		SPI_getvalue(row, columns, 3), SPI_getvalue(row, columns, 4)};

		if (members == NULL || is_of_member(members, setting.member))
			pgq_items_append(text, &setting);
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
read_tables(void)
{
	QuorumView *members = palloc(sizeof(QuorumView));
	StringInfoData text;
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
	Oid			user;
	int			context;

	initStringInfo(&text);
	MemoryContextSwitchTo(caller);
	CommandCounterIncrement();
	pgq_broadcast_require_database();
	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, context | SECURITY_LOCAL_USERID_CHANGE);
	(void) SPI_connect();
	PushActiveSnapshot(GetLatestSnapshot());
	for (int i = 0; i < (int) lengthof(kinds); i++)
		append_rows(&text, kinds[i], NULL);
	if (text.len >= PGQ_BROADCAST_SIZE && pgq_shmem_copy_view(members))
	{
		resetStringInfo(&text);
		for (int i = 0; i < (int) lengthof(kinds); i++)
			append_rows(&text, kinds[i], members);
	}
	PopActiveSnapshot();
	(void) SPI_finish();
	SetUserIdAndSecContext(user, context);
	if (text.len >= PGQ_BROADCAST_SIZE)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("common settings take more than %d bytes", PGQ_BROADCAST_SIZE)));
	return text.data;
}

static XLogRecPtr
tell(const char *magic, const char *text)
{
	XLogBeginInsert();
	XLogRegisterData((char *) magic, MAGIC_SIZE);
	XLogRegisterData((char *) text, strlen(text) + 1);
	return XLogInsert(RM_XLOG_ID, XLOG_NOOP);
}

/* What is left of the text are the settings; NULL when it is no such file. */
static const char *
split(char **said, XLogRecPtr *end)
{
	const char *source = strsep(said, "\n");
	const char *position = *said != NULL ? strsep(said, "\n") : "";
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
is_member(void)
{
	static QuorumHardState hard;
	char		why[QUORUM_REASON_SIZE];

	return pgq_is_member() || pgq_state_read(&hard, why) == PGQ_MEMBER;
}

/* The files of a new member have what it was given, whatever has ended while it was copied. */
static void
hear(const char *text, const char *before, const char *source)
{
	const char *given = pgq_text_file_read(GIVEN_FILE);

	pgq_guests_hear(text, given != NULL ? given : before, source);
	(void) unlink(GIVEN_FILE);
}

typedef struct Told
{
	const char *text;
	XLogRecPtr	end;
} Told;

/* The file first: who is interrupted applies them when it boots. */
static void
take_told(void *argument)
{
	const Told *now = argument;
	const char *own = GetConfigOption("quorum.node_name", false, false);
	bool		applies = is_member();
	XLogRecPtr	before_end = 0;
	char	   *before;
	const char *source;
	char	   *said;

	LWLockAcquire(&GetNamedLWLockTranche(LOCK_NAME)->lock, LW_EXCLUSIVE);
	before = pgq_text_file_read(SAID_FILE);
	source = before != NULL ? split(&before, &before_end) : own;
	said = psprintf("%s\n%X/%X\n%s", applies ? own : source, LSN_FORMAT_ARGS(now->end), now->text);
	if (!applies && before != NULL && access(GIVEN_FILE, F_OK) != 0)
		(void) pgq_file_replace(GIVEN_FILE, before, strlen(before));
	if (now->end > before_end && pgq_file_replace(SAID_FILE, said, strlen(said)) && applies)
		hear(now->text, before, source);
	LWLockRelease(&GetNamedLWLockTranche(LOCK_NAME)->lock);
}

/* Neither the startup process nor a session behind its commit holds another lock. */
static void
take(const char *text, XLogRecPtr end)
{
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "common settings in the WAL",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	const ErrorData *error = pgq_try_catch(take_told, &(Told) {text, end});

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
pgq_broadcast_leave(XLogRecPtr end)
{
	char	   *text = pgq_text_file_read(SAID_FILE);
	XLogRecPtr	said_end = 0;
	const char *source = text != NULL ? split(&text, &said_end) : NULL;

	if (text == NULL || said_end <= end)
		return;
	text = psprintf("%s\n%X/%X\n%s", source, LSN_FORMAT_ARGS(end), text);
	(void) pgq_file_replace(SAID_FILE, text, strlen(text));
}

/* What the WAL has said last, as a text; NULL = nothing. */
static char *
read_said(void)
{
	char	   *said = pgq_text_file_read(SAID_FILE);
	XLogRecPtr	end;

	if (said != NULL)
		(void) split(&said, &end);
	return said;
}

/* Not between the record of a change and its commit: that one would be taken back on standbys. */
void
pgq_broadcast_repeat(void)
{
	const char *said;

	StartTransactionCommand();
	pgq_broadcast_lock();
	said = read_said();
	if (said != NULL)
		XLogFlush(tell(REPEATED_MAGIC, said));
	CommitTransactionCommand();
}

/* Then nothing is written: what somebody has changed by hand since stays as it is. */
static bool
is_known(const char *text)
{
	char	   *said = read_said();

	return said != NULL && strcmp(said, text) == 0;
}

void
pgq_broadcast_after_xlog(XLogReaderState *record)
{
	const char *data = XLogRecGetData(record);
	uint32		length = XLogRecGetDataLen(record);

	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_NOOP || length <= MAGIC_SIZE ||
		length > MAGIC_SIZE + PGQ_BROADCAST_SIZE || data[length - 1] != '\0' ||
		memcmp(data, RECORD_MAGIC, MAGIC_SIZE - 1) != 0 ||
		(data[MAGIC_SIZE - 1] == REPEATED_MAGIC[MAGIC_SIZE - 1] && is_known(data + MAGIC_SIZE)))
		return;
	take(data + MAGIC_SIZE, record->EndRecPtr);
}
