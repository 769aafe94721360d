/*
 * status_snapshot.c
 *	  Collect the status of this server from shared memory for HTTP.
 *
 * The snapshot has the same information as the views in schema quorum (see sql/views.c), but needs
 * no database connection.  The part by which the health is classified comes from
 * sql/cluster_status.c.  This code runs in the monitor worker.  Only full snapshots take LWLocks,
 * so health checks cannot delay the quorum worker.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "pgstat.h"

#include "archive_watch/archive_watch.h"
#include "base/guc.h"
#include "base/history.h"
#include "features/settings/settings.h"
#include "http/http.h"
#include "http_monitor.h"
#include "sql/cluster_status.h"
#include "walarchive/walarchive.h"

#define HISTORY_FILE	"pg_quorum/history"

static void
collect_archive_status(HttpPostgresStatus *server)
{
	PgqArchiveProgress archived;
	PgqArchiveReadResult read = pgq_archive_get_read_result();

	server->archives = XLogArchivingActive();
	if (!server->archives)
		return;
	pgq_archive_get_progress(&archived);
	server->archive_known = archived.lsn != InvalidXLogRecPtr;
	server->archived = archived.lsn;
	server->archive_has_gap = archived.hole_from < archived.hole_to;
	strlcpy(server->archive_unreadable, read.state >= PGQ_ARCHIVE_UNREADABLE ? read.file : "",
			sizeof(server->archive_unreadable));
	server->backup_age = pgq_last_backup_age(archived.backup);
	pgstat_clear_snapshot();
	server->archive_fails = pgq_archive_is_failing();
	server->archive_seconds = pgq_archive_secs_until_disk_full();
}

static void
collect_counters(HttpCounts *counts)
{
	PgqEventCounters *shared_counts = &pgq_shared->event_counters;
	pg_atomic_uint64 *port = pgq_shared->transport_counters;

	counts->candidacies = pg_atomic_read_u64(&shared_counts->candidacies);
	counts->elections = pg_atomic_read_u64(&shared_counts->elections_won);
	counts->unplanned = pg_atomic_read_u64(&shared_counts->unplanned_failovers);
	counts->leaders_lost = pg_atomic_read_u64(&shared_counts->leaders_lost);
	counts->withheld_failovers = pg_atomic_read_u64(&shared_counts->withheld_failovers);
	counts->rewinds = pg_atomic_read_u64(&shared_counts->rewinds);
	counts->clones = pg_atomic_read_u64(&shared_counts->clones);
	counts->refused_commits = pg_atomic_read_u64(&shared_counts->refused_commits);
	counts->frames_in = pg_atomic_read_u64(&port[PGQ_COUNT_FRAMES_IN]);
	counts->frames_out = pg_atomic_read_u64(&port[PGQ_COUNT_FRAMES_OUT]);
	counts->rejected_frames = pg_atomic_read_u64(&port[PGQ_COUNT_REJECTED_AUTH]) +
		pg_atomic_read_u64(&port[PGQ_COUNT_REJECTED_GARBAGE]) +
		pg_atomic_read_u64(&port[PGQ_COUNT_REJECTED_IDENTITY]);
}

/*
 * Ring buffer of the most recent events that belong to changes of leader.  The history file may
 * contain many more than we display.
 */
typedef struct EventRing
{
	uint32		count;
	HttpEvent	events[HTTP_EVENTS_MAX];
} EventRing;

/*
 * Callback for pgq_history_read(): add an entry of the history file to the ring buffer if it
 * concerns a change of leader.  Every entry is copied to the next position, but we advance past it
 * only in that case.
 */
static void
add_event_to_ring(const PgqHistoryEntry *entry, void *arg)
{
	EventRing  *ring = arg;
	HttpEvent  *event = &ring->events[ring->count % HTTP_EVENTS_MAX];

	event->at = TO_UNIX_US(entry->at);
	event->term = entry->term;
	event->phase_ms = entry->phase_ms;
	strlcpy(event->event, entry->event, sizeof(event->event));
	strlcpy(event->node, entry->node, sizeof(event->node));
	strlcpy(event->detail, entry->detail, sizeof(event->detail));
	ring->count += strcmp(entry->event, "leader_changed") == 0 || strcmp(entry->event, "drill") == 0 ||
		strcmp(entry->event, "hand_over_failed") == 0;
}

/*
 * Load the recent leader change events from the history file.  If the file is unchanged since the
 * last call, the events already in the snapshot are kept.
 */
static void
collect_failover_events(HttpSnapshot *snapshot)
{
	static struct stat seen;
	static EventRing ring;
	struct stat now;

	if (stat(HISTORY_FILE, &now) != 0 || access(HISTORY_FILE, R_OK) != 0 ||
		(now.st_size == seen.st_size && now.st_ino == seen.st_ino &&
		 now.st_mtim.tv_sec == seen.st_mtim.tv_sec && now.st_mtim.tv_nsec == seen.st_mtim.tv_nsec))
		return;
	seen = now;
	ring.count = 0;
	pgq_history_read(add_event_to_ring, &ring);
	snapshot->event_count = (int) Min(ring.count, HTTP_EVENTS_MAX);
	for (uint32 i = 0; i < (uint32) snapshot->event_count; i++)
		snapshot->events[i] =
			ring.events[(ring.count - (uint32) snapshot->event_count + i) % HTTP_EVENTS_MAX];
}

static void
collect_restart_progress(HttpSnapshot *snapshot)
{
	PgqRestartPlanStatus plan;

	pgq_rolling_restart_copy_status(&plan);
	strlcpy(snapshot->restart_progress, plan.progress, sizeof(snapshot->restart_progress));
}

static void
collect_check_findings(HttpSnapshot *snapshot)
{
	const PgqCheckResults *checkup = &pgq_monitor->check_results;

	LWLockAcquire(pgq_monitor->lock, LW_SHARED);
	snapshot->findings_outdated = snapshot->is_member &&
		checkup->state_hash != pgq_check_worker_hash_state(&snapshot->view);
	if (snapshot->checked_at != (int64) checkup->checked_at)
	{
		snapshot->checked_at = (int64) checkup->checked_at;
		snapshot->finding_count = checkup->count;
		memcpy(snapshot->findings, checkup->findings, sizeof(checkup->findings));
	}
	LWLockRelease(pgq_monitor->lock);
}

/*
 * Refresh the snapshot from shared memory.  Below HTTP_SNAPSHOT_FULL, the status reasons, history
 * events, check findings and rolling restart progress are not collected.  Called in the monitor
 * worker.
 */
void
pgq_monitor_take_snapshot(HttpSnapshot *snapshot, HttpSnapshotLevel level)
{
	snapshot->kind = "member";
	snapshot->version = PGQ_VERSION;
	snapshot->taken_at = (int64) pgq_now_wall();
	snapshot->is_member = pgq_is_member() && pgq_shmem_copy_view_lockless(&snapshot->view);
	snapshot->lease_reason = snapshot->is_member && snapshot->view.role == QUORUM_ROLE_LEADER ?
		pgq_guc_lease_reason() : NULL;
	snapshot->membership = pgq_membership_name();
	pgq_cluster_status_collect(snapshot);
	collect_archive_status(&snapshot->server);
	collect_counters(&snapshot->counts);
	if (level < HTTP_SNAPSHOT_FULL)
		return;
	pgq_cluster_status_collect_reasons(snapshot);
	collect_failover_events(snapshot);
	collect_check_findings(snapshot);
	collect_restart_progress(snapshot);
}
