/*
 * redo.h
 *	  Records that need more than PostgreSQL's recovery does for them.
 *
 * All of it runs in the startup process, before or behind PostgreSQL's own function for a record.
 */
#ifndef PGQ_REDO_H
#define PGQ_REDO_H

#include "access/xlogreader.h"

/* ---- redo_dbcopy_rewind.c ---------------------------------------------------- */

/* The record copies a database that is here already: it is not to be replayed. */
extern bool pgq_redo_dbcopy_should_skip(XLogReaderState *record);

/*
 * Right before a rewind, with whole data in place.  source_end: where the log of the source ended
 * when it was asked last.
 */
extern void pgq_redo_dbcopy_prepare_for_rewind(XLogRecPtr source_end);

/* ---- redo_dbcopy.c ------------------------------------------------------- */

/* Notes a copy; waits at the checkpoint that comes next. */
extern void pgq_redo_dbcopy_remember_lsn(XLogReaderState *record);
extern void pgq_redo_dbcopy_force_restartpoint(XLogReaderState *record);

/* ---- redo_dropdb.c ---------------------------------------------------- */

extern void pgq_redo_dropdb_release_synced_slots(XLogReaderState *record);

/* ---- redo_tablespace.c ------------------------------------------------------ */

extern void pgq_redo_tablespace_prepare_location(XLogReaderState *record);
extern void pgq_redo_tablespace_remove_stale_link(XLogReaderState *record);

#endif							/* PGQ_REDO_H */
