/*
 * boot.c
 *	  Initialize a member's shared state at startup.
 *
 * Reads the state file and checks that the settings are valid for a member.  The term in the state
 * file is published as the fence before any other process exists, so that no walreceiver can
 * acknowledge WAL of an older term (rule S2).  A member that cannot read its state does not
 * participate in the cluster (rule S9).  Finally restart.c prepares the data directory so that the
 * server starts as a standby (rule R19).
 *
 * Runs in the postmaster, from shmem_startup_hook.  No election decisions are made here.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/pmsignal.h"
#include "utils/guc.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/log_event_watch.h"
#include "base/shmem.h"
#include "boot.h"
#include "net/state.h"
#include "preflight/preflight.h"
#include "wal/walsync.h"
#include "walarchive/walarchive.h"

const char *const pgq_ignored_commands[PGQ_IGNORED_COMMANDS] = {
	"archive_cleanup_command", "recovery_end_command"
};

static bool after_crash = false;	/* this postmaster has created shared memory before */

static void publish_persistent_state(PgqShared *shared);

/*
 * Restart in place if the startup process fails after a crash, before replay has begun.  The
 * postmaster would reject connections for up to a minute before it exits, and in PostgreSQL 18
 * forever.  If the error persists, the new postmaster exits at once.  Called in the startup
 * process.
 */
static void
restart_if_crash_recovery_cannot_begin(const char *message)
{
	char		reason[2 * QUORUM_REASON_SIZE];

	if (GetXLogReplayRecPtr(NULL) != InvalidXLogRecPtr)
		return;
	snprintf(reason, sizeof(reason), "recovery after a crash could not begin: %s", message);
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, reason);
}

/*
 * Called in the startup process before it replays its first record, which outdates the unlogged
 * relations.  After a crash, the postmaster would start the quorum worker only when hot standby
 * begins (hazard V12), which is too late for rule P13.
 */
static void
before_first_record(const char *message)
{
	if (after_crash && pgq_shared->boot_membership == PGQ_MEMBER)
		SendPostmasterSignal(PMSIGNAL_BACKGROUND_WORKER_CHANGE);
	pgq_unlogged_discard();
}

/*
 * Clear the commands that PostgreSQL runs only in recovery, on a member and on any copy of one.
 * They are dormant on a primary, and usually delete the archived WAL that one standby has replayed.
 * Here they would run after each change of role, and delete the WAL that the backups need.
 */
static void
ignore_recovery_commands(void)
{
	char		reason[QUORUM_REASON_SIZE];

	if (!pgq_recovery_settings_are_managed() && !pgq_restored_is_standalone_copy(reason))
		return;
	for (int i = 0; i < PGQ_IGNORED_COMMANDS; i++)
	{
		/* On a member, quorum.check() reports this. */
		if (pgq_shared->boot_membership != PGQ_MEMBER &&
			GetConfigOption(pgq_ignored_commands[i], false, false)[0] != '\0')
			ereport(LOG,
					(errmsg("quorum: ignoring %s on this copy of a member", pgq_ignored_commands[i]),
					 errdetail("The command could delete WAL that the backups of the cluster need."),
					 errhint("To use it, remove pg_quorum from shared_preload_libraries.")));
		SetConfigOption(pgq_ignored_commands[i], "", PGC_POSTMASTER, PGC_S_OVERRIDE);
	}
}

/*
 * Load the member's persistent state into shared memory and prepare the data directory for
 * recovery.  Called in the postmaster each time shared memory is created, at startup and after a
 * crash, before any child process exists.
 */
void
pgq_boot_load_state_and_prepare_datadir(void)
{
	static bool has_booted = false;

	after_crash = has_booted;
	has_booted = true;
	if (pgq_walsync_missed())
		pg_atomic_write_u32(&pgq_shared->wal_unsynced, 1);
	publish_persistent_state(pgq_shared);
	ignore_recovery_commands();
	pgq_archive_load_progress();
	if (pgq_shared->boot_membership != PGQ_NO_MEMBER)
		pgq_promote_keep_log_level();
	pgq_log_watch_register(PGQ_LOG_EVENT_REDO_START, before_first_record);
	if (after_crash && pgq_shared->boot_membership == PGQ_MEMBER)
		pgq_log_watch_register(PGQ_LOG_EVENT_STARTUP_FAILED,
							   restart_if_crash_recovery_cannot_begin);
	pgq_restart_prepare_boot();
	if (IsPostmasterEnvironment)
		pgq_unlogged_keep_at_boot();
}

/*
 * Read the state file, and publish in shared memory the membership, the node ID and fence_term (the
 * lowest term whose WAL may be acknowledged).  If the server cannot act as a member, shared->notice
 * receives the reason.
 */
static void
publish_persistent_state(PgqShared *shared)
{
	static QuorumHardState hard;

	/* pg_upgrade runs the server standalone, so it must not act as a member. */
	if (IsBinaryUpgrade)
		return;
	shared->boot_membership =
		pgq_restored_detect_and_adjust_membership(pgq_state_read(&hard, shared->notice.text), &hard,
												  shared->notice.text);
	if (shared->boot_membership != PGQ_MEMBER)
		return;

	/*
	 * Publish the term and the membership before checking the settings.  Even a misconfigured
	 * member must not acknowledge WAL of an older term, or accept commits without being elected.
	 */
	pg_atomic_write_u64(&shared->fence_term, hard.term);
	pg_atomic_write_u32(&shared->is_member, 1);

	/*
	 * Repeat this at every crash restart, because the server may have become a member since the
	 * postmaster started.
	 */
	pgq_guc_override_replication_settings(hard.node_id);
	if (pgq_boot_check_member_settings(shared->notice.text))
		shared->boot_node_id = hard.node_id;
	else
		shared->boot_membership = PGQ_MISCONFIGURED;
}

/*
 * Return true if the settings allow this server to participate in the cluster.  Otherwise "notice"
 * (QUORUM_REASON_SIZE bytes) receives the reason.
 */
bool
pgq_boot_check_member_settings(char *notice)
{
	PgqReport	report;

	/*
	 * With a recovery target, replay would stop before the end of the cluster's WAL (hazard H44).
	 */
	if (recoveryTarget != RECOVERY_TARGET_UNSET || pgq_file_exists(RECOVERY_SIGNAL_FILE))
		return pgq_because(notice,
						   "a recovery target or recovery.signal is set on a member of a cluster");
	if (pgq_guc_current_values_allow_membership(&report))
		return true;
	strlcpy(notice, report.message, QUORUM_REASON_SIZE);
	return false;
}
