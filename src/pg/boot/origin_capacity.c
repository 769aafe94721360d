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

#define NOTE_FILE		"pg_quorum/origins"	/* so many places were needed */
#define PLACES_MIN		10
#define PLACES_MAX		0x3FFFF				/* of the setting */

/* What PostgreSQL writes with each checkpoint: 16 bytes for each origin, and 8 more. */
#define STATES_FILE		"pg_logical/replorigin_checkpoint"
#define STATE_SIZE		16
#define STATES_REST		8

static int
places(void)
{
	return atoi(GetConfigOption(PGQ_ORIGINS_SETTING, false, false));
}

/* In the startup process, which is about to end. */
static void
on_no_place(const char *message)
{
	char		text[16];

	(void) message;
	if (!pgq_is_member())
		return;
	snprintf(text, sizeof(text), "%d\n", Min(Max(2 * places(), PLACES_MIN), PLACES_MAX));
	LWLockReleaseAll();			/* this process ends, but the request may wait before that */
	if (!pgq_file_replace(NOTE_FILE, text, strlen(text)))
		return;
	pgq_await_others();
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, "the WAL has more replication origins than this server has places for");
}

void
pgq_origins_init(void)
{
	struct stat states;
	int			needed = 0;
	char		text[16];

	pgq_log_watch_register(PGQ_LOG_EVENT_NO_FREE_ORIGIN, on_no_place);

	if (stat(STATES_FILE, &states) == 0)
		needed = (int) Min((states.st_size - STATES_REST) / STATE_SIZE, PLACES_MAX);
	if (pgq_file_read(NOTE_FILE, text, sizeof(text)) > 0)
		needed = Max(needed, Min(atoi(text), PLACES_MAX));
	if (places() >= needed)
		return;
	ereport(LOG,
			(errmsg("quorum: \"%s\" is %d instead of %d", PGQ_ORIGINS_SETTING, needed, places()),
			 errdetail("The WAL has more replication origins.")));
	snprintf(text, sizeof(text), "%d", needed);
	SetConfigOption(PGQ_ORIGINS_SETTING, text, PGC_POSTMASTER, PGC_S_OVERRIDE);
}
