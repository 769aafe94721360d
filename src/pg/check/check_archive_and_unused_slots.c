/*
 * check_archive_and_unused_slots.c
 *	  Checks of quorum.check() for the WAL archive and for unused slots that retain WAL.
 *
 * Archiver failures are visible only on the server that archives.  The progress of the archive is
 * known to every member (see walarchive/archive_progress.c).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/slot.h"
#include "storage/lwlock.h"
#include "storage/spin.h"
#include "utils/timestamp.h"

#include "archive_watch/archive_watch.h"
#include "base/compat.h"
#include "base/guc.h"
#include "base/slot_name.h"
#include "check.h"
#include "core/quorum_types.h"
#include "problems/reason_texts.h"
#include "slotsync/slotsync.h"
#include "wal/wal_space_thresholds.h"
#include "walarchive/walarchive.h"

#define MAX_UNARCHIVED_AGE_S	3600
#define RETRY_WAIT_US			UINT64CONST(5000000)

static const char *disk_full_forecast_text(bool fails);
static bool check_archiver_failure(PgqReportFinding report);
static void check_archive_gap(PgqReportFinding report, const PgqArchiveProgress *archived);
static void check_backup_age(PgqReportFinding report, const PgqArchiveProgress *archived);
static bool check_stale_open_segment(PgqReportFinding report);

/*
 * Return the result of the archive's verification.  A failed one is first repeated, so that a
 * repair shows at once.  The checks for the HTTP port are too frequent for that.
 */
static PgqArchiveReadResult
get_read_result_after_retry(void)
{
	PgqArchiveReadResult read = pgq_archive_get_read_result();
	uint64		until = pgq_now_mono() + RETRY_WAIT_US;
	uint32		request;

	if (read.state != PGQ_ARCHIVE_UNREADABLE || MyBackendType != B_BACKEND)
		return read;
	request = pg_atomic_add_fetch_u32(&pgq_shared->archive_test_requests, 1);
	pgq_archive_wake_worker();
	for (; read.requests < request && pgq_now_mono() < until; read = pgq_archive_get_read_result())
	{
		CHECK_FOR_INTERRUPTS();
		pg_usleep(20 * 1000);
	}
	return read;
}

/*
 * Report the findings of the topic "archive": gaps, unreadable files, the age of the last backup,
 * differing archive commands, archiver failures and archive lag.  Reports nothing if archive_mode
 * is off.
 */
void
pgq_check_archive(PgqReportFinding report)
{
	PgqArchiveProgress archived;
	PgqArchiveReadResult read = get_read_result_after_retry();
	char		detail[QUORUM_REASON_SIZE];
	XLogRecPtr	end = RecoveryInProgress() ? GetXLogReplayRecPtr(NULL) : GetFlushRecPtr(NULL);
	int64		behind;

	if (!XLogArchivingActive())
		return;
	pgq_archive_get_progress(&archived);
	check_archive_gap(report, &archived);
	check_backup_age(report, &archived);
	if (read.state == PGQ_ARCHIVE_UNREADABLE)
		report("error", "A restore would end before this file. The server log has the output of quorum.restore_command.",
			   PGQ_ARCHIVE_READ_HINT, "this member cannot read \"%s\" from the WAL archive", read.file);
	if (RecoveryInProgress() && !pgq_shared->is_delayed && archived.command_hash != 0 &&
		archived.command_hash != pgq_archive_command_hash())
		report("warning", "After a leader change, WAL would go to another archive, and "
						  "point-in-time recovery would stop at that change.",
			   "Use the same archive_command or archive_library on every member.",
			   "the archive command of this server differs from the leader's");
	if ((!RecoveryInProgress() || XLogArchivingAlways()) && check_archiver_failure(report))
		return;
	if (archived.lsn == InvalidXLogRecPtr)
	{
		report("warning", "A leader with archive_mode = on reports its progress within a second.",
			   "Use the same archive_mode and archive_command on every member.",
			   "the progress of WAL archiving is unknown");
		return;
	}
	behind = (int64) (end - Min(archived.lsn, end));
	snprintf(detail, sizeof(detail), "The archive is complete up to %X/%X, which is " INT64_FORMAT " MB behind.",
			 LSN_FORMAT_ARGS(archived.lsn), behind / (1024 * 1024));
	if (pgq_archive_is_behind())
		report("warning", psprintf("%s%s", detail, disk_full_forecast_text(false)),
			   "Check pg_stat_archiver on the leader, and the time needed to archive one file.",
			   "the WAL archive is behind");
	else if (check_stale_open_segment(report))
		return;
	else if (pgq_restore_command[0] == '\0')
		report("ok", "quorum.restore_command is not set.", "Set it, so that the members read the archive back.",
			   PGQ_ARCHIVE_NOT_VERIFIED_TEXT);
	else if (read.state == PGQ_ARCHIVE_NOT_VERIFIED)
		report("ok", read.file[0] != '\0' ? psprintf("\"%s\" could not be read, and will be tried again.", read.file) :
			   "This member has not read it back yet.", NULL, PGQ_ARCHIVE_NOT_VERIFIED_TEXT);
	else if (read.state == PGQ_ARCHIVE_VERIFIED)
		report("ok", detail, NULL, "the WAL archive is up to date");
}

/*
 * Warn, and return true, if archive_timeout is 0 and the current WAL segment has been open for
 * longer than MAX_UNARCHIVED_AGE_S with changes in it.  A busy cluster fills segments faster and
 * needs no timeout.  As in CheckArchiveTimeout(), only important WAL records count as changes.
 */
static bool
check_stale_open_segment(PgqReportFinding report)
{
	XLogRecPtr	switch_lsn;
	pg_time_t	since;

	if (RecoveryInProgress() || XLogArchiveTimeout > 0)
		return false;
	since = GetLastSegSwitchData(&switch_lsn);
	if (GetLastImportantRecPtr() <= switch_lsn ||
		timestamptz_to_time_t(GetCurrentTimestamp()) < since + MAX_UNARCHIVED_AGE_S)
		return false;
	report("warning", psprintf("Nothing was archived since %s: archive_timeout is 0, so a WAL segment is archived only when it is full. A restore from the archive would lose the rest.",
							   timestamptz_to_str(time_t_to_timestamptz(since))),
		   psprintf("Run: pg_quorum settings -D %s archive_timeout=5min", DataDir),
		   "the latest changes are not in the WAL archive");
	return true;
}

/*
 * Return sentences for an error detail that say when unarchived WAL will fill the disk, or "" if
 * that is not imminent.  The estimate assumes that nothing is archived, so it is a lower bound if
 * the archiver is merely slow ("fails" is false).
 */
static const char *
disk_full_forecast_text(bool fails)
{
	char		when[64];

	if (!pgq_format_time_until(pgq_archive_secs_until_disk_full(), when, sizeof(when)))
		return "";
	return psprintf(" The disk of this server will be full %s%s. Another member will then take "
					"over, and the archive will lack WAL.",
					when, fails ? "" : " at the earliest");
}

/* Report an error, and return true, if the archiver of this server is failing. */
static bool
check_archiver_failure(PgqReportFinding report)
{
	PgStat_ArchiverStats *archiver = pgstat_fetch_stat_archiver();
	char		detail[QUORUM_REASON_SIZE];

	if (!pgq_archive_is_failing())
		return false;
	snprintf(detail, sizeof(detail), "The last failure was at %s; %s.",
			 timestamptz_to_str(archiver->last_failed_timestamp),
			 archiver->last_archived_timestamp == 0 ? "nothing was archived before" :
			 psprintf("\"%s\" was archived last", archiver->last_archived_wal));
	report("error", psprintf("%s%s", detail, disk_full_forecast_text(true)),
		   "See the server log for the cause. The archive command must succeed for a file that is "
		   "already archived with the same contents. Until archiving works, the members retain "
		   "WAL, and a restore cannot go past this file.",
		   "WAL archiving fails for \"%s\"", archiver->last_failed_wal);
	return true;
}

/* Report an error if a range of WAL was never archived and no member has it. */
static void
check_archive_gap(PgqReportFinding report, const PgqArchiveProgress *archived)
{
	char		detail[QUORUM_REASON_SIZE];

	if (archived->hole_from >= archived->hole_to)
		return;
	snprintf(detail, sizeof(detail), "WAL from %X/%X to %X/%X was not archived, and no member has it; known since %s.",
			 LSN_FORMAT_ARGS(archived->hole_from), LSN_FORMAT_ARGS(archived->hole_to),
			 timestamptz_to_str(archived->hole_since));
	report("error", detail,
		   "Start the member that was the leader at that time, or take a new base backup: older "
		   "backups cannot be restored beyond that point.",
		   "the WAL archive is incomplete");
}

/*
 * Warn if the cluster has seen no base backup within quorum.backup_max_age.  Only the leader
 * reports this, to avoid the same finding from every member.
 */
static void
check_backup_age(PgqReportFinding report, const PgqArchiveProgress *archived)
{
	static const char hint[] = "Take a base backup, and check the job that should take them. "
		"If you back up with snapshots, set quorum.backup_max_age = 0.";
	int64		age = pgq_last_backup_age(archived->backup);

	if (RecoveryInProgress() || pgq_backup_max_age == 0)
		return;
	if (age < 0)
		report("warning", "WAL alone cannot be restored.", hint, "the cluster knows of no base backup");
	else if (age > pgq_backup_max_age)
		report("warning", psprintf("It ended at %s. The server cannot tell whether its copy has succeeded.",
								   timestamptz_to_str(archived->backup.ended_at)), hint,
			   "the last base backup ended more than quorum.backup_max_age ago");
}

/*
 * Return true if this is a logical slot on a standby that remains from when the server was the
 * leader.
 */
static bool
is_leftover_logical_slot(ReplicationSlot *slot)
{
	return RecoveryInProgress() && SlotIsLogical(slot) && !pgq_slot_is_synced(slot) &&
		!pgq_slot_is_copy(NameStr(slot->data.name)) &&
		!pgq_slot_was_created_on_standby(NameStr(slot->data.name));
}

/*
 * Warn about inactive replication slots that retain old WAL and do not belong to a member.  Logical
 * slots are reported only if they remain from an earlier leadership or the disk will soon be full.
 */
void
pgq_check_inactive_nonmember_slots(PgqReportFinding report)
{
	XLogRecPtr	end = RecoveryInProgress() ? GetXLogReplayRecPtr(NULL) : GetFlushRecPtr(NULL);
	XLogRecPtr	redo = GetRedoRecPtr();
	PgqWalSpace space;
	int64		seconds;
	char		when[64];
	bool		soon;

	/*
	 * Estimate when free disk space falls to the level at which the WAL of such slots is discarded
	 * (rule O2).
	 */
	pgq_wal_get_free_space_and_thresholds(&space);
	seconds =
		pgq_wal_estimate_secs_to_generate(space.free_bytes -
										  (RecoveryInProgress() ? space.very_low_threshold :
										   space.critical_threshold));
	soon = pgq_format_time_until(seconds, when, sizeof(when));
	for (int i = 0; i < max_replication_slots; i++)
	{
		ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];
		char		name[NAMEDATALEN];
		char		detail[QUORUM_REASON_SIZE];
		const char *drop;
		XLogRecPtr	from = InvalidXLogRecPtr;
		bool		logical = false;
		bool		leftover = false;

		LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
		if (slot->in_use && slot->data.persistency == RS_PERSISTENT &&
			(SlotIsPhysical(slot) || is_leftover_logical_slot(slot) || soon))
		{
			logical = SlotIsLogical(slot);
			leftover = is_leftover_logical_slot(slot);
			SpinLockAcquire(&slot->mutex);
			if (pgq_slot_active_pid(slot) == 0 && !pgq_slot_is_invalidated(slot))
				from = slot->data.restart_lsn;
			SpinLockRelease(&slot->mutex);
			strlcpy(name, NameStr(slot->data.name), sizeof(name));
		}
		LWLockRelease(ReplicationSlotControlLock);
		if (from == InvalidXLogRecPtr || pgq_slot_name_to_node_id(name) != QUORUM_NO_NODE ||
			from + wal_segment_size > redo ||
			(RecoveryInProgress() && pgq_guc_is_in_keep_slots(name)))
			continue;
		drop = psprintf("SELECT pg_drop_replication_slot('%s')", name);
		snprintf(detail, sizeof(detail), "The slot retains WAL from %X/%X on, " INT64_FORMAT " MB.%s%s%s",
				 LSN_FORMAT_ARGS(from), (int64) (end - from) / (1024 * 1024),
				 soon ? " The disk will be full " : "", soon ? when : "",
				 soon ? ": this WAL will then be removed." : "");
		report("warning", detail,
			   logical && !leftover ?
			   psprintf("Start the subscriber of the slot, or drop the slot: %s", drop) : logical ?
			   psprintf("The subscriber uses the slot on the leader. With hot_standby_feedback, "
						"this copy prevents VACUUM from cleaning the system catalogs there. Drop "
						"it on this member: %s", drop) :
			   psprintf("If the consumer of the slot streams from the leader, add the slot to "
						"quorum.keep_slots. Otherwise drop it on this member: %s", drop),
			   "slot \"%s\" is not in use, but retains WAL on this member", name);
	}
}
