/*
 * sync_names.c
 *	  The rule for commits as synchronous_standby_names, and what a walsender makes of it.
 *
 * Walsenders release the commits that PostgreSQL lets wait.  They would read a new rule in the
 * configuration files, which may have a mistyped line, or be on a full disk.  Those of members take
 * it from shared memory, as the ledger does, and release at once what needs nobody else any more.
 *
 * Not here: the files, which tell the other processes (worker/engine_publish.c).
 *
 * Rules: R8, H14, H16.
 */
#include "postgres.h"

#include "replication/syncrep.h"
#include "replication/walsender_private.h"
#include "storage/lwlock.h"
#include "utils/guc.h"

#include "base/shmem.h"
#include "base/slot_name.h"
#include "sync_names.h"

/* Commas, numbers and names of our own only: never anything to quote. */
void
pgq_sync_names_format(const QuorumSyncRule *rule, char *names)
{
	int			used;

	Assert(rule->count <= QUORUM_MAX_NODES);
	names[0] = '\0';
	if (rule->need <= 0 || rule->count <= 0)
		return;

	used = snprintf(names, PGQ_SYNC_NAMES_SIZE, "ANY %d (", rule->need);
	for (int i = 0; i < rule->count; i++)
	{
		char		name[NAMEDATALEN];

		pgq_slot_name_for_node(rule->ids[i], name);
		used += snprintf(names + used, PGQ_SYNC_NAMES_SIZE - used, "%s%s", i > 0 ? ", " : "", name);
	}
	snprintf(names + used, PGQ_SYNC_NAMES_SIZE - used, ")");
}

/* A rule that needs nobody is no business of a walsender: the worker lets all commits go. */
void
pgq_sync_names_apply_in_walsender(void)
{
	static uint64 version = 0;
	QuorumSyncRule rule;
	char		names[PGQ_SYNC_NAMES_SIZE];

	if (MyWalSnd == NULL || pg_atomic_read_u64(&pgq_shared->rule_version) == version)
		return;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	version = pg_atomic_read_u64(&pgq_shared->rule_version);
	rule = pgq_shared->sync_rule;
	LWLockRelease(pgq_shared->lock);
	pgq_sync_names_format(&rule, names);
	if (names[0] == '\0')
		return;

	/* no reload and no command line overrides it */
	SetConfigOption("synchronous_standby_names", names, PGC_SIGHUP, PGC_S_OVERRIDE);
	SyncRepInitConfig();
	SyncRepReleaseWaiters();
}
