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

#define RETRY_INITIAL_US		(1 * UINT64CONST(1000000))	/* after a complaint, then longer */
#define RETRY_MAX_US	(60 * UINT64CONST(1000000))

typedef enum SlotSyncState
{
	SLOTSYNC_OFF,
	SLOTSYNC_REQUESTED,					/* the next reload switches it on */
	SLOTSYNC_ON
} SlotSyncState;

static pg_atomic_uint32 *state;

static void
init_shared_state(void)
{
	pg_atomic_init_u32(state, sync_replication_slots ? SLOTSYNC_ON : SLOTSYNC_OFF);
}

static void
set_sync_replication_slots(SlotSyncState new_state)
{
	pg_atomic_write_u32(state, new_state);
	SetConfigOption("sync_replication_slots", new_state == SLOTSYNC_ON ? "on" : "off", PGC_POSTMASTER,
					PGC_S_DYNAMIC_DEFAULT);
}

static void
on_slotsync_config_error(const char *message)
{
	(void) message;
	set_sync_replication_slots(SLOTSYNC_OFF);
}

static void
on_config_reload(const char *message)
{
	(void) message;
	if (pg_atomic_read_u32(state) == SLOTSYNC_REQUESTED)
		set_sync_replication_slots(SLOTSYNC_ON);
}

void
pgq_slotsync_enable_init(void)
{
	static const PgqBlock block = {"pg_quorum logical switch", &state, sizeof(*state), 0, init_shared_state};

	pgq_shmem_register_block(&block);
	pgq_log_watch_register(PGQ_LOG_EVENT_SLOTSYNC_CONFIG, on_slotsync_config_error);
	pgq_log_watch_register(PGQ_LOG_EVENT_RELOAD, on_config_reload);
}

void
pgq_slotsync_enable_if_needed(bool wanted)
{
	static uint64 next = 0;
	static uint64 retry_us = RETRY_INITIAL_US;

	if (!wanted || pg_atomic_read_u32(state) == SLOTSYNC_ON)
		retry_us = RETRY_INITIAL_US;
	else if (pgq_now_mono() >= next && pgq_slotsync_is_configured())
	{
		next = pgq_now_mono() + retry_us;
		retry_us = Min(2 * retry_us, RETRY_MAX_US);
		pg_atomic_write_u32(state, SLOTSYNC_REQUESTED);
		(void) kill(PostmasterPid, SIGHUP);
	}
}
#endif
