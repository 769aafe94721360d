/*
 * broadcast_retry.c
 *	  Schedule another attempt to save and apply the cluster-wide configuration.
 *
 * Any process can request a retry.  The quorum worker must not wait for the disk, so it starts a
 * background worker for each attempt (see broadcast_record.c).
 */
#include "postgres.h"

#include "storage/ipc.h"

#include "base/background_worker.h"
#include "base/shmem.h"
#include "broadcast.h"

#define RETRY_MIN_US	UINT64CONST(1000000)
#define RETRY_MAX_US	(300 * RETRY_MIN_US)

typedef struct RetryShared
{
	pg_atomic_uint32 needs_retry;
	pg_atomic_uint64 retry_delay_us;	/* grows with each failed retry */
	bool		canary_active;	/* a change is being tested here; protected by AutoFileLock */
} RetryShared;

bool		pgq_am_broadcast_retry_worker = false;

static RetryShared *shared = NULL;
static bool retry_after_boot = false;	/* needs_retry, while the postmaster has no shared memory */

/* A pending retry must survive a crash restart. */
static void
remember_retry(int code, Datum arg)
{
	retry_after_boot = pgq_broadcast_retry_is_requested();
}

static void
init_shared(void)
{
	pg_atomic_write_u32(&shared->needs_retry, retry_after_boot);
	on_shmem_exit(remember_retry, (Datum) 0);
}

const PgqBlock pgq_broadcast_retry_block =
	{"pg_quorum broadcast retry", &shared, sizeof(*shared), 0, init_shared};

/* Return true if a part of the configuration is still to be saved or applied. */
bool
pgq_broadcast_retry_is_requested(void)
{
	return shared != NULL ? pg_atomic_read_u32(&shared->needs_retry) != 0 : retry_after_boot;
}

/* Withdraw the request.  Call before an attempt, which renews it if it fails. */
void
pgq_broadcast_cancel_retry(void)
{
	pg_atomic_write_u32(&shared->needs_retry, 0);
}

/* Have the configuration applied again later.  Can be called in any process. */
void
pgq_broadcast_request_retry(void)
{
	if (shared != NULL)
		pg_atomic_write_u32(&shared->needs_retry, 1);
	else
		retry_after_boot = true;
	if (shared != NULL && !pgq_am_broadcast_retry_worker)
		pg_atomic_write_u64(&shared->retry_delay_us, 0);
}

/* Record whether a change is being tested on this member.  The caller holds AutoFileLock. */
void
pgq_broadcast_set_canary_active(bool active)
{
	shared->canary_active = active;
}

/* Return true in a retry that would revert a running test.  The caller holds AutoFileLock. */
bool
pgq_broadcast_retry_must_wait(void)
{
	return pgq_am_broadcast_retry_worker && shared->canary_active;
}

/* Start the retry worker if it is due.  The quorum worker calls this about once a second. */
void
pgq_broadcast_launch_retry_if_due(void)
{
	static const PgqBgworkerSpec spec = {"pg_quorum settings", "pgq_broadcast_retry_main",
		BgWorkerStart_PostmasterStart, false, 0};
	static BackgroundWorkerHandle *handle = NULL;
	static uint64 started_at = 0;
	uint64		delay = pg_atomic_read_u64(&shared->retry_delay_us);

	if (pg_atomic_read_u32(&shared->needs_retry) == 0 || pgq_now_mono() < started_at + delay ||
		pgq_bgworker_is_running(&handle) || !pgq_bgworker_start(&spec, &handle))
		return;
	started_at = pgq_now_mono();
	delay = Max(delay + delay / 4, RETRY_MIN_US);
	pg_atomic_write_u64(&shared->retry_delay_us, Min(delay, RETRY_MAX_US));
}
