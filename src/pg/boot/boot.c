/*
 * boot.c
 *	  What a boot does first: reads the state, sees whether the settings fit.
 *
 * It decides nothing about terms: it publishes what the state file promises (the fence) before
 * any other process exists, and lets restart.c prepare the data directory for the startup
 * process that comes next.
 *
 * Rules: S2 (the promised term is in force from the first instant), S9 (no readable
 * state: no part), R19, H44 (recovery targets have no place on a member).
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/shmem.h"
#include "boot.h"
#include "net/state.h"
#include "wal/walsync.h"
#include "walarchive/walarchive.h"

static void publish_persistent_state(PgqShared *shared);
static bool check_member_settings(char *notice);

void
pgq_boot_shmem_startup(void)
{
	if (pgq_walsync_missed())
		pg_atomic_write_u32(&pgq_shared->wal_unsynced, 1);
	publish_persistent_state(pgq_shared);
	pgq_archive_load();
	if (pgq_shared->boot_membership != PGQ_NO_MEMBER)
		pgq_promote_keep_log_level();
	pgq_restart_prepare_boot();
}

static void
publish_persistent_state(PgqShared *shared)
{
	static QuorumHardState hard;

	/* pg_upgrade starts the old server alone and only for itself */
	if (IsBinaryUpgrade)
		return;
	shared->boot_membership = pgq_restored_detect_at_boot(pgq_state_read(&hard, shared->notice), &hard,
												   shared->notice);
	if (shared->boot_membership != PGQ_MEMBER)
		return;

	/* a member whose settings are wrong obeys the rules of a member all the same */
	pg_atomic_write_u64(&shared->fence_term, hard.term);
	pg_atomic_write_u32(&shared->is_member, 1);

	/* at every start of shared memory: a server may have become a member while it ran */
	pgq_guc_override_managed(hard.node_id);
	if (check_member_settings(shared->notice))
		shared->boot_node_id = hard.node_id;
	else
		shared->boot_membership = PGQ_MISCONFIGURED;
}

static bool
check_member_settings(char *notice)
{
	PgqReport	report;

	/* H44: recovery would stop somewhere, not where the cluster's log ends */
	if (recoveryTarget != RECOVERY_TARGET_UNSET || access(RECOVERY_SIGNAL_FILE, F_OK) == 0)
		return pgq_because(notice,
						   "a recovery target or recovery.signal is set on a member of a cluster");
	if (pgq_guc_check_current(&report))
		return true;
	strlcpy(notice, report.message, QUORUM_REASON_SIZE);
	return false;
}
