/*
 * last_backup.c
 *	  Notice base backups on any member, and keep the last one in the archiving progress.
 *
 * PostgreSQL has no hook for a base backup, and one from a standby leaves no trace.  Each session
 * therefore watches its own backup state: a backend after each query, and a walsender whenever it
 * reports the end of a command.  A finished backup is left in shared memory, under archive_mutex,
 * for the archive worker.  On the leader, that worker adds it to the progress record.  On a
 * standby, it tells the leader with a login.
 *
 * We learn only that a backup has ended, not that its files were kept.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/timestamp.h"

#include "archive_watch.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "base/server_layout.h"
#include "maintenance/blocking_tasks_and_probes.h"
#include "walarchive/walarchive.h"

#define ANNOUNCEMENT			"pg_quorum backup %X/%X"	/* an application name, with the LSN */
#define ANNOUNCE_INTERVAL_US	(60 * UINT64CONST(1000000))

static const PQcommMethods *real_methods;

/* The start of the backup that this session is taking; invalid if it takes none that counts. */
static XLogRecPtr own_backup_lsn = InvalidXLogRecPtr;

/* Return true if "backup" starts later than "other", or at the same LSN and has ended later. */
static bool
is_newer(PgqBaseBackup backup, PgqBaseBackup other)
{
	return backup.lsn != other.lsn ? backup.lsn > other.lsn : backup.ended_at > other.ended_at;
}

/* Pass a backup that starts at "lsn", and has just ended, to the archive worker. */
static void
publish_backup(XLogRecPtr lsn)
{
	PgqBaseBackup backup = {lsn, GetCurrentTimestamp()};

	SpinLockAcquire(&pgq_shared->archive_mutex);
	pgq_shared->new_backup = backup;
	SpinLockRelease(&pgq_shared->archive_mutex);
	pgq_archive_wake_worker();
}

/* Forget this session's backup, if it has one.  Also an exit callback. */
static void
end_own_backup(int code, Datum arg)
{
	if (own_backup_lsn != InvalidXLogRecPtr)
		(void) pg_atomic_fetch_sub_u32(&pgq_shared->running_backups, 1);
	own_backup_lsn = InvalidXLogRecPtr;
}

/* Return true if the command keeps no backup: it copies a member, or only tests the files. */
static bool
keeps_no_backup(const char *command)
{
	return command != NULL && (strstr(command, "LABEL 'pg_quorum ") != NULL ||
							   strstr(command, "TARGET 'blackhole'") != NULL);
}

/*
 * Notice if this session has started or ended a base backup.  Call after each query or command;
 * "succeeded" is false after an error.
 */
void
pgq_last_backup_watch_session(bool succeeded)
{
	static bool was_running = false;
	static bool has_exit_callback = false;
	TimeLineID	tli;

	if (likely((get_backup_status() != SESSION_BACKUP_NONE) == was_running))
		return;
	was_running = !was_running;
	if (succeeded && own_backup_lsn != InvalidXLogRecPtr)
		publish_backup(own_backup_lsn);
	end_own_backup(0, 0);
	if (!was_running || keeps_no_backup(debug_query_string))
		return;

	/* BASE_BACKUP requires its own callback to remain the last one of before_shmem_exit(). */
	if (!has_exit_callback)
		on_shmem_exit(end_own_backup, 0);
	has_exit_callback = true;
	GetOldestRestartPoint(&own_backup_lsn, &tli);	/* the redo pointer in pg_control */
	(void) pg_atomic_fetch_add_u32(&pgq_shared->running_backups, 1);
}

/* Wrapper for pq_putmessage().  BASE_BACKUP sends CommandComplete at its start and at its end. */
static int
watch_message(char type, const char *data, size_t size)
{
	if (type == 'C' || type == 'E')
		pgq_last_backup_watch_session(type == 'C');
	return real_methods->putmessage(type, data, size);
}

/* Watch this walsender for base backups, and accept a standby's announcement.  Call at login. */
void
pgq_last_backup_on_walsender_login(const char *application_name)
{
	static PGQ_FUNCTION_TABLE(PQcommMethods, wrapped);
	uint32		high;
	uint32		low;

	real_methods = PqCommMethods;
	wrapped.copy = *real_methods;
	wrapped.copy.putmessage = watch_message;
	PqCommMethods = &wrapped.copy;
	if (application_name != NULL && sscanf(application_name, ANNOUNCEMENT, &high, &low) == 2 &&
		!RecoveryInProgress() && ((uint64) high << 32 | low) <= GetFlushRecPtr(NULL))
		publish_backup((uint64) high << 32 | low);
}

/* Return this member's latest backup if it is newer than "known".  Otherwise forget it. */
static PgqBaseBackup
get_new_backup(PgqBaseBackup known)
{
	PgqBaseBackup backup = {0};

	SpinLockAcquire(&pgq_shared->archive_mutex);
	if (is_newer(pgq_shared->new_backup, known))
		backup = pgq_shared->new_backup;
	pgq_shared->new_backup = backup;
	SpinLockRelease(&pgq_shared->archive_mutex);
	return backup;
}

/* Store a new backup in *last, and return true, if there is one.  Called on the leader. */
bool
pgq_last_backup_update(PgqBaseBackup *last)
{
	PgqBaseBackup backup = get_new_backup(*last);

	if (backup.lsn != InvalidXLogRecPtr)
		*last = backup;
	return backup.lsn != InvalidXLogRecPtr;
}

/* Tell the leader of a backup of this standby, until the progress record has it.  May block. */
void
pgq_last_backup_announce(void)
{
	static uint64 next_at = 0;
	PgqArchiveProgress archived;
	PgqBaseBackup backup;
	char		name[NAMEDATALEN];

	pgq_archive_get_progress(&archived);
	backup = get_new_backup(archived.backup);
	if (backup.lsn == InvalidXLogRecPtr)
		next_at = 0;
	if (backup.lsn == InvalidXLogRecPtr || pgq_now_mono() < next_at)
		return;
	next_at = pgq_now_mono() + ANNOUNCE_INTERVAL_US;
	snprintf(name, sizeof(name), ANNOUNCEMENT, LSN_FORMAT_ARGS(backup.lsn));
	pgq_connection_probe_log_in_to_others(name);
}

/* Return the age of the backup in seconds, or -1 if there is none or quorum.backup_max_age is 0. */
int64
pgq_last_backup_age(PgqBaseBackup backup)
{
	if (backup.lsn == InvalidXLogRecPtr || pgq_backup_max_age == 0)
		return -1;
	return Max(GetCurrentTimestamp() - backup.ended_at, 0) / USECS_PER_SEC;
}
