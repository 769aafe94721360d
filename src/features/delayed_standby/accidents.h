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
extern bool pgq_delayed_require_active(int elevel);

/* ---- accidents_result.c ---------------------------------------------------- */

typedef struct PgqAccident
{
	TimestampTz commit_time;				/* its transaction ended */
	TransactionId xid;
	const char *what;
	PgqRelFileLocator	files;
	Oid			first_locked;			/* the first table that the transaction has locked */
	int64		rows;			/* -1 = not known */
	XLogRecPtr	stop_lsn;		/* right before it */
} PgqAccident;

/* A new list, in the memory of this call. */
extern void pgq_accident_list_init(void);

/* A transaction has ended then; counts: behind what was replayed. */
extern void pgq_accident_list_extend_range(TimestampTz xact_time, bool unreplayed);
extern void pgq_accident_list_add(const PgqAccident *accident);

/* uncounted: there was no room to count all rows. */
extern void pgq_accident_list_emit(FunctionCallInfo out, bool overflowed);

/* ---- pending_relnames.c ------------------------------------------------------ */

/* The files of these catalogs before the WAL that is read. */
extern void pgq_relnames_get_catalog_files(Oid database, Oid *pg_class, Oid *pg_type);

/* A new search; then each record about pg_class of a database, in their order. */
extern void pgq_relnames_reset(void);
extern void pgq_relnames_on_class_insert(XLogReaderState *record, Oid database, BlockNumber block);

/* relation: that gets the files which the transaction has just made; 0 = not known. */
extern void pgq_relnames_on_class_update(XLogReaderState *record, Oid database, BlockNumber old,
									BlockNumber block, Oid relation);

/* The table that had these files has others now, which this transaction keeps. */
extern bool pgq_relnames_is_rewrite(const xl_xact_parsed_commit *commit, const PgqRelFileLocator *files);

/* What that transaction has done to pg_class counts no more. */
extern void pgq_relnames_on_abort(TransactionId xid);

/* A new row of pg_namespace. */
extern void pgq_relnames_on_namespace_insert(XLogReaderState *record, Oid database);

/* Its rows are elsewhere now. */
extern void pgq_relnames_invalidate_tids(Oid database);

#endif							/* PGQ_UNDO_H */
