/*
 * archive_watch.h
 *	  The archive worker: reports the archiver's progress and base backups, and tests the archive.
 */
#ifndef PGQ_ARCHIVE_WATCH_H
#define PGQ_ARCHIVE_WATCH_H

#include "postgres.h"

#include "base/shmem.h"

/* ---- archive_progress_reporter.c --------------------------------------------------- */

extern void pgq_archive_watch_register_bgworker(void);

extern PGDLLEXPORT void pgq_archive_watch_main(Datum arg);

extern void pgq_archive_watch_run_and_sleep(int ms);

extern void pgq_archive_watch_resend_history_files(TimeLineID tli);

extern uint32 pgq_archive_command_hash(void);

/* ---- archive_read_back.c ----------------------------------------------------------- */

extern TimeLineID pgq_archive_first_history_tli(void);
extern void pgq_archive_read_back_if_due(PgqArchiveProgress *archived, bool is_leader);

#define PGQ_ARCHIVE_READ_HINT "Make sure that all members reach the same archive. " \
	"If the file is missing or damaged there, replace it, or take a new base backup."

/* ---- last_backup.c ----------------------------------------------------------------- */

extern void pgq_last_backup_watch_session(bool succeeded);

extern void pgq_last_backup_on_walsender_login(const char *application_name);

extern bool pgq_last_backup_update(PgqBaseBackup *last);

extern void pgq_last_backup_announce(void);

extern int64 pgq_last_backup_age(PgqBaseBackup backup);

#endif							/* PGQ_ARCHIVE_WATCH_H */
