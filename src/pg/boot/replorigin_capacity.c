/*
 * replorigin_capacity.c
 *	  Raise the number of replication origin slots to what the WAL needs.
 *
 * A logical subscriber tracks the progress of each replication origin in a shared memory array
 * whose size is a setting (PGQ_ORIGINS_SETTING).  Its standbys replay that progress and need as
 * many entries.  A standby with too few fails with an error, and fails again at every start.
 * Neither pg_control nor the WAL contains the required number (hazard H48).
 *
 * When the startup process of a member runs out of entries, it therefore writes twice the current
 * number to a file and requests an in-place restart.  At each start the postmaster raises the
 * setting to that number, or to the number of origins in the last checkpoint.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "utils/guc.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "base/log_event_watch.h"
#include "base/shmem.h"
#include "boot.h"
#include "preflight/preflight.h"

#define CAPACITY_FILE	"pg_quorum/origins"	/* holds the required number of origin slots */
#define CAPACITY_MIN	10
#define CAPACITY_MAX	0x3FFFF	/* upper limit of the setting */

/*
 * File in which each checkpoint saves the progress of replication origins: 16 bytes per origin,
 * plus a magic number and a checksum.
 */
#define ORIGIN_CHECKPOINT_FILE	"pg_logical/replorigin_checkpoint"
#define ORIGIN_ENTRY_BYTES		16
#define ORIGIN_OVERHEAD_BYTES	8

static int
current_origin_capacity(void)
{
	return atoi(GetConfigOption(PGQ_ORIGINS_SETTING, false, false));
}

/*
 * Save a doubled origin capacity for the next start and request an in-place restart.  Runs in the
 * startup process, while it reports the error that no replication origin slot is free.
 */
static void
on_origin_slots_exhausted(const char *message)
{
	char		text[16];

	if (!pgq_is_member())
		return;
	snprintf(text, sizeof(text), "%d\n",
			 Min(Max(2 * current_origin_capacity(), CAPACITY_MIN), CAPACITY_MAX));
	LWLockReleaseAll();			/* this process will exit, but possibly only after a long wait */
	if (!pgq_file_replace(CAPACITY_FILE, text, strlen(text)))
		return;
	pgq_wait_for_lower_id_voters_to_restart();
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, "the WAL has more replication origins than this server can track");
}

/*
 * Raise the number of replication origin slots if the data directory needs more than is configured,
 * and watch for replay running out of them.  Called from _PG_init() in the postmaster, after any
 * rewind or clone.
 */
void
pgq_raise_replication_origin_limit_if_needed(void)
{
	struct stat states;
	int			needed = 0;
	char		text[16];

	pgq_log_watch_register(PGQ_LOG_EVENT_NO_FREE_ORIGIN, on_origin_slots_exhausted);

	if (stat(ORIGIN_CHECKPOINT_FILE, &states) == 0)
		needed = (int) Min((states.st_size - ORIGIN_OVERHEAD_BYTES) / ORIGIN_ENTRY_BYTES,
						   CAPACITY_MAX);
	if (pgq_file_read(CAPACITY_FILE, text, sizeof(text)) > 0)
		needed = Max(needed, Min(atoi(text), CAPACITY_MAX));
	if (current_origin_capacity() < needed && pgq_recovery_settings_are_managed())
		pgq_config_raise(PGQ_ORIGINS_SETTING, needed,
						 "The WAL uses more replication origins than the configured value allows.");
}
