/*
 * redo.h
 *	  Declarations for WAL records that need extra handling during replay.
 *
 * These functions run in the startup process, before or after PostgreSQL's redo function for a
 * record.  The exceptions are pgq_redo_dbcopy_record_dirs_before_rewind(), which runs in the
 * postmaster, and the functions that take a range table, which run in a backend.
 */
#ifndef PGQ_REDO_H
#define PGQ_REDO_H

#include "access/xlogreader.h"
#include "nodes/pg_list.h"
#include "storage/lock.h"

/* ---- redo_backports.c -------------------------------------------------------- */

extern void pgq_redo_backports_install(void);

/* ---- redo_dbcopy_rewind.c ---------------------------------------------------- */

extern bool pgq_redo_dbcopy_should_skip(XLogReaderState *record);

extern void pgq_redo_dbcopy_record_dirs_before_rewind(XLogRecPtr source_end);

/* ---- redo_dbcopy_only_once.c ------------------------------------------------------- */

extern void pgq_redo_dbcopy_remember_lsn(XLogReaderState *record);
extern void pgq_redo_dbcopy_force_restartpoint(XLogReaderState *record);

/* ---- redo_dropdb_release_slots.c ---------------------------------------------------- */

extern void pgq_redo_dropdb_kill_synced_slot_holders(XLogReaderState *record);

/* ---- redo_lock_table_full.c ----------------------------------------------------- */

extern void pgq_redo_locks_acquire_relation(const xl_standby_lock *lock);
extern void pgq_redo_locks_resume_queries(TransactionId oldest_running);
extern bool pgq_redo_reads_user_table(List *range_table);
extern void pgq_redo_locks_check_query(List *range_table) pg_attribute_hot;
extern bool pgq_redo_locks_replay(XLogReaderState *record);
extern bool pgq_redo_locks_acquire_for_dropdb(XLogReaderState *record, LOCKTAG *tag);
extern void pgq_redo_locks_release_for_dropdb(const LOCKTAG *tag);
extern void pgq_redo_locks_make_room_at_promotion(void);

/* ---- redo_prepared_locks.c -------------------------------------------------- */

extern void pgq_redo_prepared_track(XLogReaderState *record);
extern int	pgq_redo_prepared_max_locks(void);

/* ---- redo_tablespace.c ------------------------------------------------------ */

extern void pgq_redo_tablespace_prepare_location(XLogReaderState *record);
extern void pgq_redo_tablespace_remove_stale_link(XLogReaderState *record);

/* ---- redo_wait.c ------------------------------------------------------------ */

extern void pgq_redo_wait_until_done(bool (*attempt) (const void *arg, char *problem),
									 const void *arg);

#endif							/* PGQ_REDO_H */
