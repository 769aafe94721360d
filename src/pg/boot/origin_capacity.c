/*
 * origin_capacity.c
 *	  Gives this server a place for each replication origin that its WAL has.
 *
 * A server that subscribes keeps for each origin how far it is, in places whose number is a
 * setting.  Its followers replay that, and need a place for each one, too.  PostgreSQL ends a
 * standby that has too few, and again at each start.  Nothing that a standby reads has the number.
 *
 * So a member that has no place left starts again with twice as many.  Those that its data have are
 * counted at each start.
 *
 * Rules: H48.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "utils/guc.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/log_watch.h"
#include "base/shmem.h"
#include "boot.h"
#include "preflight/preflight.h"

#define CAPACITY_FILE		"pg_quorum/origins"	/* so many places were needed */
#define CAPACITY_MIN		10
#define CAPACITY_MAX		0x3FFFF				/* of the setting */

/* What PostgreSQL writes with each checkpoint: 16 bytes for each origin, and 8 more. */
#define ORIGIN_CHECKPOINT_FILE		"pg_logical/replorigin_checkpoint"
#define ORIGIN_ENTRY_BYTES		16
#define ORIGIN_OVERHEAD_BYTES		8

static int
current_origin_capacity(void)
{
	return atoi(GetConfigOption(PGQ_ORIGINS_SETTING, false, false));
}

/* In the startup process, which is about to end. */
static void
on_origin_slots_exhausted(const char *message)
{
	char		text[16];

	(void) message;
	if (!pgq_is_member())
		return;
	snprintf(text, sizeof(text), "%d\n", Min(Max(2 * current_origin_capacity(), CAPACITY_MIN), CAPACITY_MAX));
	LWLockReleaseAll();			/* this process ends, but the request may wait before that */
	if (!pgq_file_replace(CAPACITY_FILE, text, strlen(text)))
		return;
	pgq_stagger_restart();
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, "the WAL has more replication origins than this server has places for");
}

void
pgq_origin_capacity_init(void)
{
	struct stat states;
	int			needed = 0;
	char		text[16];

	pgq_log_watch_register(PGQ_LOG_EVENT_NO_FREE_ORIGIN, on_origin_slots_exhausted);

	if (stat(ORIGIN_CHECKPOINT_FILE, &states) == 0)
		needed = (int) Min((states.st_size - ORIGIN_OVERHEAD_BYTES) / ORIGIN_ENTRY_BYTES, CAPACITY_MAX);
	if (pgq_file_read(CAPACITY_FILE, text, sizeof(text)) > 0)
		needed = Max(needed, Min(atoi(text), CAPACITY_MAX));
	if (current_origin_capacity() >= needed)
		return;
	ereport(LOG,
			(errmsg("quorum: \"%s\" is %d instead of %d", PGQ_ORIGINS_SETTING, needed, current_origin_capacity()),
			 errdetail("The WAL has more replication origins.")));
	snprintf(text, sizeof(text), "%d", needed);
	SetConfigOption(PGQ_ORIGINS_SETTING, text, PGC_POSTMASTER, PGC_S_OVERRIDE);
}
