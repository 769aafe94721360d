/*
 * accidents.c
 *	  quorum.accidents(): what was dropped, truncated, deleted or updated in bulk, read from WAL
 *	  that this late member has not replayed yet.
 *
 * Relations are told by their files, as the WAL knows no names; the catalogs of this server are
 * still those of before, so they know them.  A table that is dropped loses its row in pg_type.
 * (One that ALTER TABLE rewrites may lose a row in pg_class, that of its TOAST table.)  One that is
 * truncated keeps it and gets new files.  One that is rewritten (VACUUM FULL) has a second row in
 * pg_class for a moment, with files.  A script may make other tables in the same transaction.
 *
 * Files that were made since are not known there, but to pending_relnames.c, or else the table that the
 * transaction has locked first is a good guess.
 *
 * Memory is bounded: by FILES_MAX relations of one transaction, and TALLIES_MAX of all that run.
 */
#include "postgres.h"

#include "access/heapam_xlog.h"
#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_class.h"
#include "catalog/pg_namespace_d.h"
#include "catalog/pg_tablespace_d.h"
#include "catalog/pg_type_d.h"
#include "catalog/storage_xlog.h"
#include "commands/dbcommands_xlog.h"
#include "miscadmin.h"
#include "storage/itemptr.h"
#include "storage/standbydefs.h"
#include "utils/hsearch.h"
#include "utils/relmapper.h"

#include "base/compat.h"
#include "delayed.h"
#include "sql/sql.h"
#include "accidents.h"

PG_FUNCTION_INFO_V1(pgq_accidents);

#define FILES_MAX	256
#define TALLIES_MAX 100000
#define SPACES_MAX	8
#define BORN_MAX	32			/* a table that is rewritten has three rows for a moment */

/* What a transaction did to one relation. */
typedef struct Tally
{
	struct Tally *next;
	PgqRelFileLocator	files;
	int64		updated;
	int64		deleted;
} Tally;

/* A row of a catalog that the transaction has made. */
typedef struct Born
{
	ItemPointerData at;
	bool		has_files;		/* which a temporary table has not, as far as the WAL knows */
} Born;

typedef struct Rows
{
	int			count;
	Born		born[BORN_MAX]; /* the last ones, in a ring */
} Rows;

/* A transaction, or a part of one, that has not ended yet. */
typedef struct Running
{
	TransactionId xid;			/* the key */
	XLogRecPtr	stop_at;		/* where it drops a database; 0 = nothing goes before it commits */
	Oid			locked;			/* the first table that it has locked */
	Oid			locked_last;
	int			locks;			/* since it has made files last */
	Oid			made_for;		/* they are for this relation; 0 = not known */
	Oid			database;		/* that it dropped; 0 = none */
	Oid			created_in[SPACES_MAX]; /* tablespaces of the files that it made */
	int			space_count;
	bool		made_files;		/* the next row of pg_class is theirs */
	bool		drops;			/* removed a row of pg_type that was there before */
	bool		rewrites;		/* removed one of pg_class with files that it had made itself */
	Rows		tables;			/* of pg_class */
	Rows		types;			/* of pg_type */
	int			count;
	Tally	   *tallies;
} Running;

/* VACUUM FULL gives pg_class new files, too. */
typedef struct Catalog
{
	Oid			database;		/* the key */
	Oid			pg_class;		/* its files */
	Oid			pg_type;
} Catalog;

typedef struct Search
{
	int64		min_rows;
	HTAB	   *running;
	int			tallies;
	bool		uncounted;		/* there was no room for a tally */
	bool		knows_running;	/* has met those that ran when the WAL begins */
	HTAB	   *catalogs;
	XLogRecPtr	replayed;		/* what ended before is no accident to come */
	XLogReaderState *record;
	TimestampTz at;				/* of the transaction that has just ended */
	TransactionId xid;
} Search;

static Running *
find_running(Search *search, TransactionId xid)
{
	bool		found;
	Running    *running = hash_search(search->running, &xid, HASH_ENTER, &found);

	if (!found)
		memset((char *) running + sizeof(xid), 0, sizeof(*running) - sizeof(xid));
	return running;
}

/* NULL: there is no room for another one. */
static Tally *
find_tally(Search *search, Running *running, const PgqRelFileLocator *files)
{
	Tally	   *tally;

	for (tally = running->tallies; tally != NULL; tally = tally->next)
	{
		if (memcmp(&tally->files, files, sizeof(*files)) == 0)
			return tally;
	}
	if (running->count >= FILES_MAX || search->tallies >= TALLIES_MAX)
	{
		search->uncounted = true;
		return NULL;
	}
	running->count++;
	search->tallies++;
	tally = palloc0(sizeof(Tally));
	tally->files = *files;
	tally->next = running->tallies;
	running->tallies = tally;
	return tally;
}

static void
note_space(Running *running, Oid tablespace)
{
	for (int i = 0; i < running->space_count; i++)
	{
		if (running->created_in[i] == tablespace)
			return;
	}
	if (running->space_count < SPACES_MAX)
		running->created_in[running->space_count++] = tablespace;
}

static void
forget(Search *search, TransactionId xid, Running *running)
{
	for (Tally *tally = running->tallies; tally != NULL;)
	{
		Tally	   *next = tally->next;

		pfree(tally);
		search->tallies--;
		tally = next;
	}
	(void) hash_search(search->running, &xid, HASH_REMOVE, NULL);
}

/* ---- the end of a transaction --------------------------------------------------------------- */

static void
tell(Search *search, const Running *running, const char *what, const PgqRelFileLocator *files, int64 rows)
{
	PgqAccident accident = {.at = search->at,.xid = search->xid,.what = what,.files = *files};

	accident.locked = running->locked;
	accident.rows = rows;
	accident.stop_at = running->stop_at != 0 ? running->stop_at : search->record->ReadRecPtr;
	pgq_told_add(&accident);
}

/* What a subtransaction did is what the transaction did. */
static void
adopt(Search *search, Running *parent, TransactionId xid)
{
	Running    *child = hash_search(search->running, &xid, HASH_FIND, NULL);

	if (child == NULL)
		return;
	for (const Tally *tally = child->tallies; tally != NULL; tally = tally->next)
	{
		Tally	   *own = find_tally(search, parent, &tally->files);

		if (own == NULL)
			continue;
		own->updated += tally->updated;
		own->deleted += tally->deleted;
	}
	if (parent->locked == InvalidOid)
		parent->locked = child->locked;
	for (int i = 0; i < child->space_count; i++)
		note_space(parent, child->created_in[i]);
	parent->drops |= child->drops;
	parent->rewrites |= child->rewrites;
	if (child->database != 0)
		parent->database = child->database;
	forget(search, xid, child);
}

/* Why a committed transaction has removed these files; NULL: the table is still what it was. */
static const char *
why_removed(const Running *running, const xl_xact_parsed_commit *commit, const PgqRelFileLocator *files)
{
	/* what loses its row in pg_type may be a view */
	if (running->drops && !pgq_tables_since_rewrites(commit, files))
		return "drop";
	for (int i = 0; i < running->space_count && !running->rewrites; i++)
	{
		if (running->created_in[i] == pgq_locator_tablespace(files))
			return "truncate";
	}
	return NULL;
}

/* Catalogs, and what all databases share. */
static bool
is_of_system(const PgqRelFileLocator *files)
{
	return pgq_locator_relnumber(files) < FirstNormalObjectId ||
		pgq_locator_tablespace(files) == GLOBALTABLESPACE_OID;
}

/* Partitions have files of their own: where none has lost enough rows, all count together. */
static void
judge_rows(Search *search, const Running *running, const char *what, size_t count)
{
	int64		sum = 0;
	int64		most = 0;
	int64		limit = search->min_rows;

	for (const Tally *tally = running->tallies; tally != NULL; tally = tally->next)
	{
		int64		rows = *(const int64 *) ((const char *) tally + count);

		if (is_of_system(&tally->files))
			continue;
		sum += rows;
		most = Max(most, rows);
	}
	if (most < limit && sum >= limit)
		limit = 1;
	for (const Tally *tally = running->tallies; tally != NULL; tally = tally->next)
	{
		int64		rows = *(const int64 *) ((const char *) tally + count);

		if (rows >= limit && !is_of_system(&tally->files))
			tell(search, running, what, &tally->files, rows);
	}
}

static void
judge(Search *search, Running *running, const xl_xact_parsed_commit *commit)
{
	for (int i = 0; i < commit->nrels; i++)
	{
		const PgqRelFileLocator *files = &pgq_commit_dropped_locators(commit)[i];
		const char *why = why_removed(running, commit, files);

		if (why != NULL)
			tell(search, running, why, files, -1);
	}
	if (running->database != 0)
	{
		PgqRelFileLocator	files = {0};

		pgq_locator_database(&files) = running->database;
		tell(search, running, "drop database", &files, -1);
	}
	judge_rows(search, running, "delete", offsetof(Tally, deleted));
	judge_rows(search, running, "update", offsetof(Tally, updated));
}

static void
end_transaction(Search *search, bool committed)
{
	XLogReaderState *record = search->record;
	Running    *running = find_running(search, search->xid);

	if (committed)
	{
		xl_xact_parsed_commit commit;

		ParseCommitRecord(XLogRecGetInfo(record), (xl_xact_commit *) XLogRecGetData(record),
						  &commit);
		for (int i = 0; i < commit.nsubxacts; i++)
			adopt(search, running, commit.subxacts[i]);
		if (record->ReadRecPtr >= search->replayed)
			judge(search, running, &commit);
	}
	else
	{
		xl_xact_parsed_abort abort;

		ParseAbortRecord(XLogRecGetInfo(record), (xl_xact_abort *) XLogRecGetData(record), &abort);
		pgq_tables_since_abort(search->xid);
		for (int i = 0; i < abort.nsubxacts; i++)
		{
			pgq_tables_since_abort(abort.subxacts[i]);
			adopt(search, running, abort.subxacts[i]);
		}
	}
	forget(search, search->xid, running);
}

/* ---- pg_class and pg_type ------------------------------------------------------------------- */

static Catalog *
find_catalog(Search *search, Oid database)
{
	bool		found;
	Catalog    *catalog = hash_search(search->catalogs, &database, HASH_ENTER, &found);

	if (!found)
		pgq_catalog_files(database, &catalog->pg_class, &catalog->pg_type);
	return catalog;
}

/* The map is that of relmapper.c: two numbers, the second one how many pairs follow. */
static void
take_map(Search *search)
{
	const xl_relmap_update *update = (xl_relmap_update *) XLogRecGetData(search->record);
	const Oid  *map = (const Oid *) update->data;

	for (Oid i = 0; update->dbid != InvalidOid && i < map[1]; i++)
	{
		if (map[2 + 2 * i] == RelationRelationId &&
			find_catalog(search, update->dbid)->pg_class != map[3 + 2 * i])
		{
			find_catalog(search, update->dbid)->pg_class = map[3 + 2 * i];
			pgq_tables_since_moved(update->dbid);
		}
		else if (map[2 + 2 * i] == TypeRelationId)
			find_catalog(search, update->dbid)->pg_type = map[3 + 2 * i];
	}
}

static Born *
find_born(Rows *rows, BlockNumber block, OffsetNumber offset)
{
	for (int i = 0; i < Min(rows->count, BORN_MAX); i++)
	{
		if (ItemPointerGetBlockNumberNoCheck(&rows->born[i].at) == block &&
			ItemPointerGetOffsetNumberNoCheck(&rows->born[i].at) == offset)
			return &rows->born[i];
	}
	return NULL;
}

/* A row was added, changed or removed; block: that of the new one, if there is one. */
static void
take_row_of_catalog(Running *running, Rows *rows, XLogReaderState *record, uint8 what,
					Oid database, BlockNumber block)
{
	char	   *data = XLogRecGetData(record);
	bool		is_table = rows == &running->tables;
	Born	   *born;

	if (what == XLOG_HEAP_INSERT)
	{
		born = &rows->born[rows->count++ % BORN_MAX];
		ItemPointerSet(&born->at, block, ((xl_heap_insert *) data)->offnum);
		born->has_files = is_table && running->made_files;
		running->made_files &= !is_table;
		if (is_table)
			pgq_tables_since_insert(record, database, block);
	}
	else if (what == XLOG_HEAP_DELETE)
	{
		born = find_born(rows, block, ((xl_heap_delete *) data)->offnum);
		if (born == NULL)
			running->drops |= !is_table;
		else
		{
			running->rewrites |= born->has_files;
			ItemPointerSetInvalid(&born->at);
		}
	}
	else
	{
		BlockNumber old = block;
		Oid			relation = is_table && running->made_files ? running->made_for : InvalidOid;

		running->made_files &= !is_table;	/* TRUNCATE: they were for this one */
		if (XLogRecHasBlockRef(record, 1))
			XLogRecGetBlockTag(record, 1, NULL, NULL, &old);
		if (is_table)
			pgq_tables_since_update(record, database, old, block, relation);
		born = find_born(rows, old, ((xl_heap_update *) data)->old_offnum);
		if (born != NULL)
			ItemPointerSet(&born->at, block, ((xl_heap_update *) data)->new_offnum);
	}
}

/* ---- one record ----------------------------------------------------------------------------- */

static void
count_row(Search *search)
{
	XLogReaderState *record = search->record;
	uint8		what = XLogRecGetInfo(record) & XLOG_HEAP_OPMASK;
	PgqRelFileLocator	files;
	BlockNumber block;
	Catalog    *catalog;
	Running    *running;
	Tally	   *tally;

	if (what != XLOG_HEAP_INSERT && what != XLOG_HEAP_DELETE && what != XLOG_HEAP_UPDATE &&
		what != XLOG_HEAP_HOT_UPDATE)
		return;
	XLogRecGetBlockTag(record, 0, &files, NULL, &block);
	catalog = find_catalog(search, pgq_locator_database(&files));

	/* New rows are no accident, and a transaction may have millions of parts that only insert. */
	if (what == XLOG_HEAP_INSERT && pgq_locator_relnumber(&files) != catalog->pg_class &&
		pgq_locator_relnumber(&files) != catalog->pg_type)
	{
		if (pgq_locator_relnumber(&files) == NamespaceRelationId)
			pgq_tables_since_schema(record, pgq_locator_database(&files));
		return;
	}
	running = find_running(search, XLogRecGetXid(record));
	if (pgq_locator_relnumber(&files) == catalog->pg_class)
		take_row_of_catalog(running, &running->tables, record, what,
							pgq_locator_database(&files), block);
	else if (pgq_locator_relnumber(&files) == catalog->pg_type)
		take_row_of_catalog(running, &running->types, record, what,
							pgq_locator_database(&files), block);
	if (what == XLOG_HEAP_INSERT)
		return;
	tally = find_tally(search, running, &files);
	if (tally == NULL)
		return;
	if (what == XLOG_HEAP_DELETE)
		tally->deleted++;
	else
		tally->updated++;
}

/*
 * Transactions that have begun before the WAL here may have dropped a table before it, too: what
 * they remove when they commit counts as dropped.
 */
static void
take_running(Search *search, const xl_running_xacts *running)
{
	for (int i = 0; i < running->xcnt + running->subxcnt && !search->knows_running; i++)
	{
		if (hash_search(search->running, &running->xids[i], HASH_FIND, NULL) == NULL)
			find_running(search, running->xids[i])->drops = true;
	}
	search->knows_running = true;
}

static void
take_record(Search *search)
{
	XLogReaderState *record = search->record;
	uint8		what = XLogRecGetInfo(record) & ~XLR_INFO_MASK;
	bool		committed = false;

	switch (XLogRecGetRmid(record))
	{
		case RM_HEAP_ID:
			count_row(search);
			break;
		case RM_SMGR_ID:
			if (what == XLOG_SMGR_CREATE && TransactionIdIsValid(XLogRecGetXid(record)))
			{
				xl_smgr_create *create = (xl_smgr_create *) XLogRecGetData(record);

				Running    *running = find_running(search, XLogRecGetXid(record));

				note_space(running, pgq_locator_tablespace(&pgq_smgr_created_locator(create)));
				running->made_files = true;
				running->made_for = running->locks == 1 ? running->locked_last : InvalidOid;
				running->locks = 0;
			}
			break;
		case RM_RELMAP_ID:
			take_map(search);
			break;
		case RM_DBASE_ID:
			if (what == XLOG_DBASE_DROP)
			{
				Running    *running = find_running(search, XLogRecGetXid(record));

				running->database = ((xl_dbase_drop_rec *) XLogRecGetData(record))->db_id;
				running->stop_at = record->ReadRecPtr;
			}
			break;
		case RM_STANDBY_ID:
			if (what == XLOG_STANDBY_LOCK)
			{
				const xl_standby_locks *locks = (xl_standby_locks *) XLogRecGetData(record);
				Running    *running = find_running(search, locks->locks[0].xid);

				if (running->locked == InvalidOid)
					running->locked = locks->locks[0].relOid;
				if (running->locked_last != locks->locks[0].relOid)
					running->locks++;	/* the same one may be logged again */
				running->locked_last = locks->locks[0].relOid;
			}
			else if (what == XLOG_RUNNING_XACTS)
				take_running(search, (xl_running_xacts *) XLogRecGetData(record));
			break;
		default:
			search->at = pgq_late_end_of(record, &search->xid, &committed);
			if (search->at != 0)
				end_transaction(search, committed);
			pgq_told_end(search->at, record->ReadRecPtr >= search->replayed);
			break;
	}
}

/* ---- the function --------------------------------------------------------------------------- */

static void
prepare(Search *search)
{
	HASHCTL		control = {.keysize = sizeof(TransactionId), .entrysize = sizeof(Running)};
	HASHCTL		catalogs = {.keysize = sizeof(Oid), .entrysize = sizeof(Catalog)};

	control.hcxt = catalogs.hcxt = CurrentMemoryContext;
	search->running = hash_create("pg_quorum accidents", 256, &control,
								  HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	search->catalogs = hash_create("pg_quorum catalogs", 16, &catalogs,
								   HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

/*
 * After an undo replay stands in front of a commit, behind what its transaction did.  The WAL since
 * the last restartpoint is always there.
 */
static void
read_wal(Search *search, PgqLateWal *wal)
{
	XLogRecPtr	from;
	TimeLineID	tli;

	search->replayed = GetXLogReplayRecPtr(NULL);
	GetOldestRestartPoint(&from, &tli);
	if (XLogRecPtrIsInvalid(from) || from > search->replayed)
		from = search->replayed;
	if (!pgq_late_wal_open(wal, from, pg_atomic_read_u64(&pgq_late->received)))
		return;
	while ((search->record = pgq_late_wal_next(wal)) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		take_record(search);
	}
}

/* quorum.accidents(min_rows int8) */
Datum
pgq_accidents(PG_FUNCTION_ARGS)
{
	Search		search = {.min_rows = Max(PG_GETARG_INT64(0), 1)};
	PgqLateWal	wal = {0};

	InitMaterializedSRF(fcinfo, 0);

	/* Monitors ask all members whatever they may. */
	if (!pgq_undo_is_late(WARNING))
		return (Datum) 0;
	prepare(&search);
	pgq_tables_since_begin();
	pgq_told_begin();
	PG_TRY();
	{
		read_wal(&search, &wal);
	}
	PG_FINALLY();
	{
		pgq_late_wal_close(&wal);
	}
	PG_END_TRY();
	pgq_told_return(fcinfo, search.uncounted);
	return (Datum) 0;
}
