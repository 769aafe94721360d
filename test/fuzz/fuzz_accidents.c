/*
 * fuzz_accidents.c
 *	  Fuzz target: the WAL scan that finds accidental drops, truncations, and mass deletes or
 *	  updates (src/features/delayed_standby/accident_scan.c).
 *
 * The input encodes the steps of four concurrent transactions with savepoints.  The scan must
 * report each committed accident exactly once, with the correct row count, and nothing else.
 */
#include "server.h"

#include "miscadmin.h"
#include "utils/hsearch.h"

#define palloc0(size) server_piece(size)
#define pfree(piece) ((void) (piece))
#include "../../src/features/delayed_standby/accident_scan.c"	/* NOLINT(bugprone-suspicious-include) */

MemoryContext CurrentMemoryContext;

#define TABLES		4
#define WRITERS		4			/* concurrent transactions, each with one subtransaction */
#define LEAST_ROWS	5
#define FILES_OF(table) ((PgqRelFileLocator) {1663, 5, 16384 + (table)})

typedef enum Change
{
	NOTHING,
	DROPPED,
	TRUNCATED,
	REWRITTEN					/* VACUUM FULL, which must not be reported */
} Change;

typedef struct Writer
{
	int64		deleted[TABLES];
	int64		updated[TABLES];
	Change		change;			/* the transaction's only DDL command, applied to "table" */
	int			table;
} Writer;

static Writer writers[2 * WRITERS];
static int	expected;			/* reports still expected for the ending transaction */
static AccidentScan search;
static bool commits;

/* ---- Stubs for server functions ------------------------------------------------------------ */

struct HTAB
{
	char	   *entries[2 * WRITERS + 2];
	size_t		key_size;
	size_t		entry_size;
};

HTAB *
hash_create(const char *name, long count, const HASHCTL *info, int flags)
{
	HTAB	   *table = server_piece(sizeof(HTAB));

	table->key_size = info->keysize;
	table->entry_size = info->entrysize;
	return table;
}

void *
hash_search(HTAB *table, const void *key, HASHACTION action, bool *found)
{
	int			at = 0;

	while (at < (int) lengthof(table->entries) &&
		   (table->entries[at] == NULL || memcmp(table->entries[at], key, table->key_size) != 0))
		at++;
	if (found != NULL)
		*found = at < (int) lengthof(table->entries);
	if (at < (int) lengthof(table->entries))
	{
		char	   *entry = table->entries[at];

		if (action == HASH_REMOVE)
			table->entries[at] = NULL;
		return entry;
	}
	if (action != HASH_ENTER)
		return NULL;
	for (at = 0; table->entries[at] != NULL; at++)
		fuzz_require(at + 1 < (int) lengthof(table->entries));
	table->entries[at] = server_piece(table->entry_size);
	return memcpy(table->entries[at], key, table->key_size);
}

/* Stubs for unreplayed_relnames.c.  This target does not test relation names. */
void
pgq_relnames_get_class_and_type_filenodes(Oid database, Oid *pg_class, Oid *pg_type)
{
	*pg_class = RelationRelationId;
	*pg_type = TypeRelationId;
}

void
pgq_relnames_on_class_insert(XLogReaderState *record, Oid database, BlockNumber block)
{
}

void
pgq_relnames_on_class_update(XLogReaderState *record, Oid database, BlockNumber old, BlockNumber block,
						Oid relation)
{
}

/* Always false: the generated transactions contain at most one DDL command. */
bool
pgq_relnames_is_rewrite_not_drop(const xl_xact_parsed_commit *commit, const PgqRelFileLocator *files)
{
	return false;
}

void
pgq_relnames_invalidate_aborted_rows(TransactionId xid)
{
}

static const PgqRelFileLocator *touched;
static BlockNumber touched_block;

void
XLogRecGetBlockTag(XLogReaderState *record, uint8 id, PgqRelFileLocator *files, ForkNumber *fork,
				   BlockNumber *block)
{
	fuzz_require(id == 0);
	*files = *touched;
	*block = touched_block;
}

TimestampTz
pgq_delayed_parse_xact_end(XLogReaderState *record, TransactionId *xid, bool *committed)
{
	*xid = XLogRecGetXid(record);
	*committed = commits;
	return 1;
}

static TransactionId savepoint;
static PgqRelFileLocator removed;
static int	removed_count;

void
ParseCommitRecord(uint8 info, xl_xact_commit *record, xl_xact_parsed_commit *parsed)
{
	memset(parsed, 0, sizeof(*parsed));
	parsed->nsubxacts = 1;
	parsed->subxacts = &savepoint;
	parsed->nrels = removed_count;
	pgq_commit_dropped_locators(parsed) = &removed;
}

void
ParseAbortRecord(uint8 info, xl_xact_abort *record, xl_xact_parsed_abort *parsed)
{
	memset(parsed, 0, sizeof(*parsed));
	parsed->nsubxacts = savepoint != 0 ? 1 : 0;
	parsed->subxacts = &savepoint;
}

/* ---- Checking the reports --------------------------------------------------------------------- */

void
pgq_accident_list_add(const PgqAccident *accident)
{
	const Writer *writer = &writers[accident->xid - 1];
	int			table = (int) pgq_locator_relnumber(&accident->files) - 16384;

	fuzz_require(accident->xid >= 1 && accident->xid <= WRITERS && table >= 0 && table < TABLES);
	if (strcmp(accident->what, "delete") == 0)
		fuzz_require(accident->rows == writer->deleted[table]);
	else if (strcmp(accident->what, "update") == 0)
		fuzz_require(accident->rows == writer->updated[table]);
	else
	{
		fuzz_require(accident->rows < 0 && table == writer->table);
		fuzz_require(strcmp(accident->what, writer->change == DROPPED ? "drop" : "truncate") == 0);
	}
	expected--;
}

void
pgq_accident_list_extend_scanned_time_span(TimestampTz at, bool counts)
{
}

/* ---- Generating WAL records ------------------------------------------------------------------- */

static void
write_record(TransactionId xid, RmgrId manager, uint8 info, void *data, const PgqRelFileLocator *files,
			 BlockNumber block)
{
	static DecodedXLogRecord record;
	static XLogReaderState reader;

	record.header.xl_xid = xid;
	record.header.xl_rmid = manager;
	record.header.xl_info = info;
	record.main_data = data;
	record.max_block_id = 0;
	reader.record = &record;
	reader.ReadRecPtr += 8;
	touched = files;
	touched_block = block;
	search.record = &reader;
	process_record(&search);

	/* Do not keep pointers to the caller's local variables. */
	record.main_data = NULL;
	touched = NULL;
}

static void
write_row(TransactionId xid, uint8 what, const PgqRelFileLocator *files, OffsetNumber old, OffsetNumber new)
{
	xl_heap_insert insert = {.offnum = new};
	xl_heap_delete delete = {.offnum = old};
	xl_heap_update update = {.old_offnum = old, .new_offnum = new};

	write_record(xid, RM_HEAP_ID, what, what == XLOG_HEAP_INSERT ? (void *) &insert :
				 what == XLOG_HEAP_DELETE ? (void *) &delete : (void *) &update, files, 7);
}

/*
 * Generate the catalog changes of DROP, TRUNCATE or VACUUM FULL.  The test tables have rows 1 to 4
 * of pg_class and pg_type.
 */
static void
change_table(TransactionId xid, Change change, int table)
{
	static const PgqRelFileLocator pg_class = {1663, 5, RelationRelationId};
	static const PgqRelFileLocator pg_type = {1663, 5, TypeRelationId};
	xl_smgr_create create = {FILES_OF(100), MAIN_FORKNUM};
	OffsetNumber row = (OffsetNumber) (1 + table);

	if (change == DROPPED)
	{
		write_row(xid, XLOG_HEAP_DELETE, &pg_type, row, 0);
		write_row(xid, XLOG_HEAP_DELETE, &pg_class, row, 0);
		return;
	}
	write_record(xid, RM_SMGR_ID, XLOG_SMGR_CREATE, &create, NULL, 0);
	if (change == REWRITTEN)
		write_row(xid, XLOG_HEAP_INSERT, &pg_class, 0, 50);
	write_row(xid, XLOG_HEAP_UPDATE, &pg_class, row, (OffsetNumber) (row + 20));
	if (change == REWRITTEN)
	{
		write_row(xid, XLOG_HEAP_HOT_UPDATE, &pg_class, 50, 51);
		write_row(xid, XLOG_HEAP_DELETE, &pg_class, 51, 0);
	}
}

static void
add_up(Writer *writer, const Writer *part)
{
	for (int i = 0; i < TABLES; i++)
	{
		writer->deleted[i] += part->deleted[i];
		writer->updated[i] += part->updated[i];
	}
	if (part->change != NOTHING)
	{
		writer->change = part->change;
		writer->table = part->table;
	}
}

/*
 * Return the number of tables that must be reported.  If only the sum of the rows reaches the
 * threshold, as with partitions, all affected tables count.
 */
static int
count_tables(const int64 *rows)
{
	int64		sum = 0;
	int64		most = 0;
	int			count = 0;

	for (int i = 0; i < TABLES; i++)
	{
		sum += rows[i];
		most = Max(most, rows[i]);
	}
	for (int i = 0; i < TABLES; i++)
		count += rows[i] >= (most < LEAST_ROWS && sum >= LEAST_ROWS ? 1 : LEAST_ROWS);
	return count;
}

/* Commit or abort a transaction, and check the reports.  Returns the number of accidents. */
static int
end_writer(int number, bool committed)
{
	Writer	   *writer = &writers[number];
	int			count;

	add_up(writer, &writers[number + WRITERS]);
	expected = committed && (writer->change == DROPPED || writer->change == TRUNCATED);
	if (committed)
		expected += count_tables(writer->deleted) + count_tables(writer->updated);
	count = expected;
	commits = committed;
	savepoint = (TransactionId) (number + WRITERS + 1);
	removed_count = writer->change != NOTHING;
	removed = FILES_OF(writer->table);
	write_record((TransactionId) (number + 1), RM_XACT_ID, 0, NULL, NULL, 0);
	fuzz_require(expected == 0);
	memset(writer, 0, sizeof(*writer));
	memset(writer + WRITERS, 0, sizeof(*writer));
	return count;
}

/* Execute one step of transaction "whose".  Returns the number of accidents that it commits. */
static int
take_step(int whose, int what, int table, int rows)
{
	Writer	   *writer = &writers[whose];
	const Writer *both[] = {&writers[whose % WRITERS], &writers[whose % WRITERS + WRITERS]};
	TransactionId xid = (TransactionId) (whose + 1);
	PgqRelFileLocator	files = FILES_OF(table);

	if (what == 0)
		return end_writer(whose % WRITERS, rows % 4 != 0);
	if (what == 1 && whose >= WRITERS)
	{
		/* Simulate ROLLBACK TO SAVEPOINT. */
		commits = false;
		savepoint = 0;
		write_record(xid, RM_XACT_ID, 0, NULL, NULL, 0);
		memset(writer, 0, sizeof(*writer));
	}
	else if (what <= 3 && both[0]->change == NOTHING && both[1]->change == NOTHING)
	{
		writer->change = (Change) (1 + rows % 3);
		writer->table = table;
		change_table(xid, writer->change, table);
	}
	else if (what > 3)
	{
		for (int i = 0; i < rows; i++)
			write_row(xid, what == 4 ? XLOG_HEAP_INSERT : what == 5 ? XLOG_HEAP_DELETE :
					  XLOG_HEAP_UPDATE, &files, 1, 2);
		if (what > 4)
			(what == 5 ? writer->deleted : writer->updated)[table] += rows;
	}
	return 0;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	int			found = 0;

	memset(writers, 0, sizeof(writers));
	memset(&search, 0, sizeof(search));
	search.min_rows = LEAST_ROWS;
	create_scan_tables(&search);
	for (size_t i = 0; i + 1 < size; i += 2)
		found += take_step(bytes[i] % 8, bytes[i] / 8 % 8, bytes[i + 1] % TABLES, bytes[i + 1] / TABLES % 16);
	fuzz_require(search.total_row_counts <= TABLES * 2 * WRITERS);
	server_release();
	return found > 0;
}

/* Each seed consists of random steps, followed by a committed mass DELETE. */
size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const uint8_t last[] = {0, 0, 0x28, 0x28, 0, 4};
	size_t		size = 0;

	if (number >= 20)
		return 0;
	fuzz_dice((uint64_t) number);
	for (; size < (size_t) number * 10; size++)
		bytes[size] = (uint8_t) fuzz_some(0, 255);
	memcpy(bytes + size, last, sizeof(last));
	return size + sizeof(last);
}

/* Inputs without an accident: a rolled-back DELETE, and a DELETE below the row threshold. */
size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const uint8_t stories[][4] = {{0x28, 0x28, 0, 0}, {0x28, 0x10, 0, 4}};

	if (number >= (int) lengthof(stories))
		return 0;
	memcpy(bytes, stories[number], sizeof(stories[number]));
	return sizeof(stories[number]);
}
