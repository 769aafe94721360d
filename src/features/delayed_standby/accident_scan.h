/*
 * accident_scan.h
 *	  Declarations shared by the SQL functions of a delayed standby.
 */
#ifndef PGQ_ACCIDENT_SCAN_H
#define PGQ_ACCIDENT_SCAN_H

#include "postgres.h"

#include "access/xact.h"
#include "access/xlogreader.h"
#include "fmgr.h"
#include "storage/block.h"

#include "base/compat.h"

extern bool pgq_delayed_check_is_delayed_standby(int elevel);

/* ---- accidents_result.c ---------------------------------------------------- */

/* One row of quorum.accidents(): a drop, truncation or bulk change found in unreplayed WAL. */
typedef struct PgqAccident
{
	TimestampTz commit_time;	/* commit time of the transaction */
	TransactionId xid;
	const char *what;
	PgqRelFileLocator files;
	Oid			first_locked;	/* first relation that the transaction locked exclusively */
	int64		rows;			/* rows deleted or updated; -1 = unknown */
	XLogRecPtr	stop_lsn;		/* replay must stop before this LSN */
} PgqAccident;

extern void pgq_accident_list_init(void);

extern void pgq_accident_list_extend_scanned_time_span(TimestampTz xact_time, bool unreplayed);
extern void pgq_accident_list_add(const PgqAccident *accident);

extern void pgq_accident_list_return_as_srf_rows(FunctionCallInfo out, bool overflowed);

/* ---- unreplayed_relnames.c ------------------------------------------------------ */

extern void pgq_relnames_get_class_and_type_filenodes(Oid database, Oid *pg_class, Oid *pg_type);

extern void pgq_relnames_reset(void);
extern void pgq_relnames_on_class_insert(XLogReaderState *record, Oid database, BlockNumber block);

extern void pgq_relnames_on_class_update(XLogReaderState *record, Oid database, BlockNumber old,
										 BlockNumber block, Oid relation);

extern bool pgq_relnames_is_rewrite_not_drop(const xl_xact_parsed_commit *commit,
											 const PgqRelFileLocator *files);

extern void pgq_relnames_invalidate_aborted_rows(TransactionId xid);

extern void pgq_relnames_on_namespace_insert(XLogReaderState *record, Oid database);

extern void pgq_relnames_invalidate_tids(Oid database);

#endif							/* PGQ_ACCIDENT_SCAN_H */
