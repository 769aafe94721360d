/*
 * accidents.h
 *	  What the SQL functions of a late member share.
 */
#ifndef PGQ_UNDO_H
#define PGQ_UNDO_H

#include "postgres.h"

#include "access/xact.h"
#include "access/xlogreader.h"
#include "fmgr.h"
#include "storage/block.h"

#include "base/compat.h"

/* A message of that level, and false, where WAL is replayed at once. */
extern bool pgq_undo_is_late(int level_otherwise);

/* ---- accidents_result.c ---------------------------------------------------- */

typedef struct PgqAccident
{
	TimestampTz at;				/* its transaction ended */
	TransactionId xid;
	const char *what;
	PgqRelFileLocator	files;
	Oid			locked;			/* the first table that the transaction has locked */
	int64		rows;			/* -1 = not known */
	XLogRecPtr	stop_at;		/* right before it */
} PgqAccident;

/* A new list, in the memory of this call. */
extern void pgq_told_begin(void);

/* A transaction has ended then; counts: behind what was replayed. */
extern void pgq_told_end(TimestampTz at, bool counts);
extern void pgq_told_add(const PgqAccident *accident);

/* uncounted: there was no room to count all rows. */
extern void pgq_told_return(FunctionCallInfo out, bool uncounted);

/* ---- pending_relnames.c ------------------------------------------------------ */

/* The files of these catalogs before the WAL that is read. */
extern void pgq_catalog_files(Oid database, Oid *pg_class, Oid *pg_type);

/* A new search; then each record about pg_class of a database, in their order. */
extern void pgq_tables_since_begin(void);
extern void pgq_tables_since_insert(XLogReaderState *record, Oid database, BlockNumber block);

/* relation: that gets the files which the transaction has just made; 0 = not known. */
extern void pgq_tables_since_update(XLogReaderState *record, Oid database, BlockNumber old,
									BlockNumber block, Oid relation);

/* The table that had these files has others now, which this transaction keeps. */
extern bool pgq_tables_since_rewrites(const xl_xact_parsed_commit *commit, const PgqRelFileLocator *files);

/* What that transaction has done to pg_class counts no more. */
extern void pgq_tables_since_abort(TransactionId xid);

/* A new row of pg_namespace. */
extern void pgq_tables_since_schema(XLogReaderState *record, Oid database);

/* Its rows are elsewhere now. */
extern void pgq_tables_since_moved(Oid database);

#endif							/* PGQ_UNDO_H */
