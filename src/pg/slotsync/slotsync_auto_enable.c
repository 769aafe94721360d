/*
 * slotsync_auto_enable.c
 *	  Turn sync_replication_slots on only while it is needed and can work.
 *
 * If sync_replication_slots is on but a prerequisite is missing, the postmaster logs that in every
 * iteration of its main loop, for example at each connection.  A reload may have turned
 * hot_standby_feedback off.  From PostgreSQL 19 on, synchronization also requires wal_level =
 * logical or a leader with a logical slot.  The postmaster takes a lock to check that, and the
 * server crashes if a promotion holds the lock at that moment.
 *
 * So the postmaster turns the setting off after the first such message.  When the quorum worker
 * learns of slots to synchronize (hazard H98), it sets a flag in shared memory and sends SIGHUP,
 * and the postmaster turns the setting on again.  We change only the default value; an explicit
 * sync_replication_slots in the configuration takes precedence.
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/compat.h"
#include "base/log_event_watch.h"
#include "base/shmem.h"
#include "slotsync.h"

#ifdef PGQ_HAVE_SLOT_SYNC

#include <signal.h>

#include "miscadmin.h"
#include "replication/slotsync.h"

#define RETRY_INITIAL_US	(1 * UINT64CONST(1000000))	/* delay between requests to turn it on;
														 * doubled each time */
#define RETRY_MAX_US		(60 * UINT64CONST(1000000))

typedef enum SlotSyncState
{
	SLOTSYNC_OFF,
	SLOTSYNC_REQUESTED,			/* the postmaster turns it on at the next reload */
	SLOTSYNC_ON
} SlotSyncState;

static pg_atomic_uint32 *state;

static void
init_shared_state(void)
{
	pg_atomic_init_u32(state, sync_replication_slots ? SLOTSYNC_ON : SLOTSYNC_OFF);
}

/* Change the default of sync_replication_slots in the postmaster, and publish the new state. */
static void
set_sync_replication_slots(SlotSyncState new_state)
{
	pg_atomic_write_u32(state, new_state);
	SetConfigOption("sync_replication_slots", new_state == SLOTSYNC_ON ? "on" : "off", PGC_POSTMASTER,
					PGC_S_DYNAMIC_DEFAULT);
}

/* Turn synchronization off when the postmaster logs that a prerequisite is missing. */
static void
on_slotsync_config_error(const char *message)
{
	(void) message;
	set_sync_replication_slots(SLOTSYNC_OFF);
}

/* Turn synchronization on at a reload in the postmaster, if the quorum worker has requested it. */
static void
on_config_reload(const char *message)
{
	(void) message;
	if (pg_atomic_read_u32(state) == SLOTSYNC_REQUESTED)
		set_sync_replication_slots(SLOTSYNC_ON);
}

/*
 * Request shared memory and register the log message handlers.  Called from _PG_init() in the
 * postmaster.
 */
void
pgq_slotsync_register_shmem_and_log_hooks(void)
{
	static const PgqBlock block = {"pg_quorum logical switch", &state, sizeof(*state), 0, init_shared_state};

	pgq_shmem_register_block(&block);
	pgq_log_watch_register(PGQ_LOG_EVENT_SLOTSYNC_CONFIG, on_slotsync_config_error);
	pgq_log_watch_register(PGQ_LOG_EVENT_RELOAD, on_config_reload);
}

/*
 * Ask the postmaster to turn sync_replication_slots on if "wanted" is true, meaning that the leader
 * has failover slots.  Repeated requests back off exponentially.  Called by the quorum worker on a
 * standby.
 */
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
