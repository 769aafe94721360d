/*
 * rollback_list.c
 *	  List the transactions in the WAL that a rewind has discarded.
 *
 * The saved WAL is decoded on each call.  Rows are counted from heap records, and relations are
 * identified by their file numbers.  The changes of a subtransaction are attributed to the
 * transaction whose commit, abort or prepare record names it.
 *
 * Parts of the WAL can be missing or damaged, which may be why it was discarded.  Each such gap is
 * reported, and reading continues after it.
 */
#include "postgres.h"

#include "access/heapam_xlog.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "utils/hsearch.h"

#include "rejoin.h"
#include "wal/walread.h"

/* A transaction or subtransaction whose end has not been read yet. */
typedef struct OpenXact
{
	TransactionId xid;			/* hash key */
	XLogRecPtr	last_lsn;		/* of its last change */
	List	   *counts;			/* its entries of Scan.counts */
} OpenXact;

typedef struct Scan
{
	PgqWalReader wal;
	HTAB	   *open_xacts;		/* of OpenXact */
	HTAB	   *counts;			/* of PgqRowCounts */
	XLogRecPtr	last_gap;		/* where the last unreadable part begins */
	PgqDiscardedCallback report;
	void	   *arg;
} Scan;

/* Add a change to the counts of its transaction and relation. */
static void
add_counts(Scan *scan, PgqRowCounts change)
{
	bool		found;
	OpenXact   *xact = hash_search(scan->open_xacts, &change.xid, HASH_ENTER, &found);
	PgqRowCounts *counts;

	if (!found)
		xact->counts = NIL;
	xact->last_lsn = scan->wal.reader->ReadRecPtr;
	counts = hash_search(scan->counts, &change, HASH_ENTER, &found);
	if (!found)
	{
		*counts = change;
		xact->counts = lappend(xact->counts, counts);
		return;
	}
	counts->inserted += change.inserted;
	counts->updated += change.updated;
	counts->deleted += change.deleted;
}

/* If the current record inserts, updates or deletes rows, count them. */
static void
count_rows(Scan *scan)
{
	XLogReaderState *record = scan->wal.reader;
	uint8		info = XLogRecGetInfo(record) & XLOG_HEAP_OPMASK;
	bool		is_heap = XLogRecGetRmid(record) == RM_HEAP_ID;
	PgqRowCounts change = {.xid = XLogRecGetXid(record)};

	if (XLogRecGetRmid(record) == RM_HEAP2_ID && info == XLOG_HEAP2_MULTI_INSERT)
		change.inserted = ((xl_heap_multi_insert *) XLogRecGetData(record))->ntuples;
	else if (is_heap && info == XLOG_HEAP_INSERT)
		change.inserted = 1;
	else if (is_heap && (info == XLOG_HEAP_UPDATE || info == XLOG_HEAP_HOT_UPDATE))
		change.updated = 1;
	else if (is_heap && info == XLOG_HEAP_DELETE)
		change.deleted = 1;
	else
		return;
	XLogRecGetBlockTag(record, 0, &change.relation, NULL, NULL);
	add_counts(scan, change);
}

/* Forget an open transaction.  Returns a list of palloc'd copies of its counts. */
static List *
take_counts(Scan *scan, TransactionId xid)
{
	OpenXact   *xact = hash_search(scan->open_xacts, &xid, HASH_REMOVE, NULL);
	List	   *list = xact != NULL ? xact->counts : NIL;
	ListCell   *cell;

	foreach(cell, list)
	{
		lfirst(cell) = memcpy(palloc(sizeof(PgqRowCounts)), lfirst(cell), sizeof(PgqRowCounts));
		(void) hash_search(scan->counts, lfirst(cell), HASH_REMOVE, NULL);
	}
	return list;
}

/* If the current record ends or prepares a transaction, report that transaction. */
static void
report_xact_end(Scan *scan)
{
	static const char *const outcomes[XLOG_XACT_OPMASK + 1] = {
		[XLOG_XACT_COMMIT] = "commit", [XLOG_XACT_COMMIT_PREPARED] = "commit prepared",
		[XLOG_XACT_ABORT] = "rollback", [XLOG_XACT_ABORT_PREPARED] = "rollback prepared",
		[XLOG_XACT_PREPARE] = "prepare"
	};
	PgqDiscardedXact xact = {.lsn = scan->wal.reader->ReadRecPtr};

	if (!pgq_wal_parse_xact_record(scan->wal.reader, &xact.end))
		return;
	for (int i = 0; i < xact.end.nsubxacts; i++)
	{
		List	   *changes = take_counts(scan, xact.end.subxacts[i]);

		for (int j = 0; j < list_length(changes); j++)
		{
			PgqRowCounts *change = list_nth(changes, j);

			change->xid = xact.end.xid;
			add_counts(scan, *change);
		}
		list_free_deep(changes);
	}
	xact.outcome = outcomes[xact.end.operation];
	xact.counts = take_counts(scan, xact.end.xid);
	scan->report(&xact, scan->arg);
	list_free_deep(xact.counts);
}

/* Read all records from "lsn" on.  A record that the end of the WAL cuts off is no gap. */
static void
read_records(Scan *scan, XLogRecPtr lsn)
{
	XLogReaderState *reader = scan->wal.reader;
	bool		in_gap = false;
	char	   *error;

	for (; lsn < scan->wal.limit; lsn += XLOG_BLCKSZ - lsn % XLOG_BLCKSZ)
	{
		bool		found = pgq_find_next_record(reader, lsn, &error) != InvalidXLogRecPtr;

		CHECK_FOR_INTERRUPTS();
		while (found && XLogReadRecord(reader, &error) != NULL)
		{
			CHECK_FOR_INTERRUPTS();
			count_rows(scan);
			report_xact_end(scan);
			lsn = reader->EndRecPtr;
			in_gap = false;
		}
		if (scan->wal.reached_limit)
			break;
		if (!in_gap)
		{
			scan->last_gap = lsn;
			scan->report(&(PgqDiscardedXact) {.outcome = "unknown", .lsn = lsn}, scan->arg);
		}
		in_gap = true;
	}
}

static HTAB *
create_table(Size key_size, Size entry_size)
{
	HASHCTL		control = {.keysize = key_size, .entrysize = entry_size,
	.hcxt = CurrentMemoryContext};

	return hash_create("pg_quorum rollback", 256, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

/*
 * Decode the saved WAL of a rollback, and call "report" for each transaction and each gap in it.
 * Raises an error if a file exists but cannot be read.
 */
void
pgq_rollback_scan(const PgqRollback *rollback, PgqDiscardedCallback report, void *arg)
{
	Scan		scan = {.report = report, .arg = arg};
	HASH_SEQ_STATUS rest;
	OpenXact   *xact;

	scan.open_xacts = create_table(sizeof(TransactionId), sizeof(OpenXact));
	scan.counts = create_table(offsetof(PgqRowCounts, inserted), sizeof(PgqRowCounts));
	PG_TRY();
	{
		pgq_wal_reader_open_saved(&scan.wal, psprintf(PGQ_ROLLBACK_DIR "/%s", rollback->id),
								  rollback->end);
		read_records(&scan, rollback->fork.lsn);
	}
	PG_FINALLY();
	{
		pgq_wal_reader_close(&scan.wal);
	}
	PG_END_TRY();

	/* A gap after its last change may contain the commit of a transaction. */
	hash_seq_init(&rest, scan.open_xacts);
	while ((xact = hash_seq_search(&rest)) != NULL)
		report(&(PgqDiscardedXact) {.outcome = xact->last_lsn < scan.last_gap ? "unknown" : "unfinished",
			   .end.xid = xact->xid, .counts = xact->counts}, arg);
}
