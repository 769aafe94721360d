/*
 * recovery_settings.c
 *	  Gives this standby as much of five settings as the server had whose log it reads.
 *
 * Recovery of a hot standby insists on that: pg_control keeps what the log has last asked for.  A
 * server with less does not start, and one that reads of more while it runs pauses its replay,
 * then ends as soon as somebody ends the pause.  Members boot as standbys, so that would end a
 * former leader as well, and every follower of a leader that was given more.
 *
 * So what pg_control asks for is in force from the boot on, whatever the configuration says, and
 * the server boots again when recovery asks for more.  With hot_standby off it asks for nothing:
 * that is how a cluster comes to smaller values (docs/settings.md).
 *
 * Rules: H48.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "utils/guc.h"

#include "base/config_file.h"
#include "base/files.h"
#include "base/log_event_watch.h"
#include "base/shmem.h"
#include "boot.h"
#include "net/join_marker.h"
#include "preflight/preflight.h"
#include "wal/controlfile.h"

const char *const pgq_recovery_settings[PGQ_RECOVERY_SETTINGS] = {
	"max_connections", "max_worker_processes", "max_wal_senders", "max_prepared_transactions",
	"max_locks_per_transaction"
};

static bool is_own_copy(void);
static void on_replay_stopped(const char *message);
static bool is_too_small(void);
static bool read_needed(int *needed);
static int	in_force(int setting);

/*
 * Return true if we raise this server's settings to what its WAL needs: it has a member's state
 * file, or the pg_quorum command has made it.  Can be called before shared memory exists.
 */
bool
pgq_recovery_settings_are_managed(void)
{
	static QuorumHardState hard;
	char		why[QUORUM_REASON_SIZE];

	return pgq_state_read(&hard, why) != PGQ_NO_MEMBER || is_own_copy();
}

void
pgq_recovery_settings_init(void)
{
	int			needed[PGQ_RECOVERY_SETTINGS];

	pgq_log_watch_register(PGQ_LOG_EVENT_REPLAY_STOPPED, on_replay_stopped);

	if (!EnableHotStandby || !pgq_recovery_settings_are_managed())
		return;
	(void) read_needed(needed);
	for (int i = 0; i < PGQ_RECOVERY_SETTINGS; i++)
	{
		if (in_force(i) < needed[i])
			pgq_config_raise(pgq_recovery_settings[i], needed[i],
							 "On a standby, this setting must be at least as high as on the primary.");
	}
}

void
pgq_recovery_settings_reject_lowering(const char *name)
{
	int			needed[PGQ_RECOVERY_SETTINGS];

	(void) read_needed(needed);
	for (int i = 0; EnableHotStandby && i < PGQ_RECOVERY_SETTINGS; i++)
	{
		/* advice: up-lower */
		if (strcmp(pgq_recovery_settings[i], name) == 0 && in_force(i) < needed[i])
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("%s cannot be lowered from %d to %d on one member", name, needed[i], in_force(i)),
					 errdetail("A member starts as a standby, which needs at least the value of the leader."),
					 errhint("Declare the previous value again, and run \"pg_quorum settings %s=%d\". "
							 "Then declare the lower value.", name, in_force(i))));
	}
}

/* A backup that joins may be from a time when the leader had more than it has now. */
static bool
is_own_copy(void)
{
	return pgq_file_exists(PGQ_UNDO_COPY_FILE) ||
		(pgq_file_exists(PGQ_JOIN_MARKER_FILE) && pgq_file_exists(STANDBY_SIGNAL_FILE));
}

/* Recovery has paused, for whatever reason, or ends the server before it is consistent. */
static void
on_replay_stopped(const char *message)
{
	(void) message;
	if (!pgq_is_member() || !is_too_small())
		return;
	pgq_wait_for_lower_id_voters_to_restart();
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, "the WAL requires higher settings");
}

static bool
is_too_small(void)
{
	int			needed[PGQ_RECOVERY_SETTINGS];

	(void) read_needed(needed);
	for (int i = 0; i < PGQ_RECOVERY_SETTINGS; i++)
	{
		if (in_force(i) < needed[i])
			return true;
	}
	return false;
}

/*
 * pg_control of a late member knows nothing of the WAL that waits, which may ask for as much.
 * While it is being written it says nothing, and the value stays.
 */
bool
pgq_recovery_keeps(const char *name)
{
	int			needed[PGQ_RECOVERY_SETTINGS];
	bool		known = RecoveryInProgress() && !pgq_shared->is_delayed && read_needed(needed);

	for (int i = 0; i < PGQ_RECOVERY_SETTINGS; i++)
	{
		if (strcmp(pgq_recovery_settings[i], name) == 0)
			return RecoveryInProgress() && (!known || needed[i] >= in_force(i));
	}
	return false;
}

/* Nothing is needed by what cannot be read: recovery says what is wrong with it. */
static bool
read_needed(int *needed)
{
	ControlFileData control;
	bool		whole = pgq_controlfile_read(DataDir, &control);
	const int	values[PGQ_RECOVERY_SETTINGS] = {
		control.MaxConnections, control.max_worker_processes, control.max_wal_senders,
		control.max_prepared_xacts, control.max_locks_per_xact
	};

	for (int i = 0; i < PGQ_RECOVERY_SETTINGS; i++)
		needed[i] = whole ? values[i] : 0;
	return whole;
}

static int
in_force(int setting)
{
	return atoi(GetConfigOption(pgq_recovery_settings[setting], false, false));
}
