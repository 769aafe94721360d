/*
 * slotsync_enable.c
 *	  Has PostgreSQL copy logical slots only while there are some, and while it can.
 *
 * While sync_replication_slots is on and copying lacks something, the postmaster logs that at each
 * of its turns, such as with every connection.  A reload may have turned hot_standby_feedback off.
 * From 19 on copying also needs a leader with a logical slot, or wal_level = logical, and the
 * postmaster takes a lock to look for that: if a promotion holds it just then, the server is gone.
 *
 * So the postmaster tries no more when it has complained once, until the worker knows of slots to
 * copy.  That concerns the default: where the configuration has sync_replication_slots, it decides.
 *
 * Rules: H98.
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/compat.h"
#include "base/log_watch.h"
#include "base/shmem.h"
#include "slotsync.h"

#ifdef PGQ_HAVE_SLOT_SYNC

#include <signal.h>

#include "miscadmin.h"
#include "replication/slotsync.h"

#define ASK_US		(1 * UINT64CONST(1000000))	/* after a complaint, then longer */
#define ASK_US_MAX	(60 * UINT64CONST(1000000))

typedef enum State
{
	SWITCHED_OFF,
	ASKED_FOR,					/* the next reload switches it on */
	SWITCHED_ON
} State;

static pg_atomic_uint32 *state;

static void
fill(void)
{
	pg_atomic_init_u32(state, sync_replication_slots ? SWITCHED_ON : SWITCHED_OFF);
}

static void
turn(State to)
{
	pg_atomic_write_u32(state, to);
	SetConfigOption("sync_replication_slots", to == SWITCHED_ON ? "on" : "off", PGC_POSTMASTER,
					PGC_S_DYNAMIC_DEFAULT);
}

static void
on_complaint(const char *message)
{
	(void) message;
	turn(SWITCHED_OFF);
}

static void
on_reload(const char *message)
{
	(void) message;
	if (pg_atomic_read_u32(state) == ASKED_FOR)
		turn(SWITCHED_ON);
}

void
pgq_logical_switch_init(void)
{
	static const PgqBlock block = {"pg_quorum logical switch", &state, sizeof(*state), 0, fill};

	pgq_shmem_register_block(&block);
	pgq_log_watch_register(PGQ_LOG_EVENT_SLOTSYNC_CONFIG, on_complaint);
	pgq_log_watch_register(PGQ_LOG_EVENT_RELOAD, on_reload);
}

void
pgq_logical_switch_on(bool wanted)
{
	static uint64 next = 0;
	static uint64 pause = ASK_US;

	if (!wanted || pg_atomic_read_u32(state) == SWITCHED_ON)
		pause = ASK_US;
	else if (pgq_now_mono() >= next && pgq_logical_slots_copies())
	{
		next = pgq_now_mono() + pause;
		pause = Min(2 * pause, ASK_US_MAX);
		pg_atomic_write_u32(state, ASKED_FOR);
		(void) kill(PostmasterPid, SIGHUP);
	}
}
#endif
