/*
 * status_snapshot.c
 *	  Collect the status of this server from shared memory for HTTP and quorum.health().
 *
 * The snapshot has the same information as the views in schema quorum (see sql/views.c), but needs
 * no database connection.  This code runs in the monitor worker; the quorum worker also uses the
 * member statistics for health_log.c.  Only full snapshots take LWLocks, so health checks
 * cannot delay the quorum worker.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "pgstat.h"
#include "replication/slot.h"
#include "replication/walreceiver.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "auth/auth.h"
#include "base/guc.h"
#include "base/history.h"
#include "commit/commit_gate_and_lease.h"
#include "core/quorum_words.h"
#include "features/settings/settings.h"
#include "http/http.h"
#include "http_monitor.h"
#include "sql/sql.h"
#include "stream/slots.h"
#include "walarchive/walarchive.h"
#include "worker/worker.h"

#define HISTORY_FILE	"pg_quorum/history"

/* Convert a TimestampTz to microseconds since the Unix epoch. */
#define TO_UNIX_US(at)	((int64) (at) + (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY)

PG_FUNCTION_INFO_V1(pgq_cluster_health);

/* ---- PostgreSQL ---------------------------------------------------------------------------- */

/* Return true if a running voter or witness has no connection to this server's quorum port. */
static bool
some_voter_cannot_connect(void)
{
	bool		found = false;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	for (int i = 0; i < pgq_shared->view.member_count; i++)
	{
		if (pgq_shared->member_addresses[i].cannot_connect &&
			pgq_shared->view.members[i].member.kind != QUORUM_LEARNER)
			found = true;
	}
	LWLockRelease(pgq_shared->lock);
	return found;
}

/*
 * Fill in the replay and streaming status of a server in recovery.  A delayed standby does not use
 * the walreceiver, so its streaming state comes from pgq_shared.
 */
static void
collect_standby_status(HttpPostgresStatus *server, const QuorumView *view)
{
	TimestampTz replayed_at = GetLatestXTime();
	PgqStreamReport stream = pgq_shmem_get_stream();
	TimeLineID	tli = 0;

	server->replayed = GetXLogReplayRecPtr(&tli);
	server->timeline = tli;
	server->received = Max(GetWalRcvFlushRecPtr(NULL, NULL), server->replayed);
	server->flushed = server->received;
	server->replayed_at = replayed_at != 0 ? TO_UNIX_US(replayed_at) : 0;
	server->replay_paused = GetRecoveryPauseState() == RECOVERY_PAUSED;
	server->counts_for_quorum = pgq_stream_is_acking_term(&stream, view->term);
	SpinLockAcquire(&WalRcv->mutex);
	server->streams = WalRcv->pid != 0 && WalRcv->walRcvState == WALRCV_STREAMING;
	SpinLockRelease(&WalRcv->mutex);

	/*
	 * A member's walreceiver is in WALRCV_STREAMING also while it fails to connect, and a
	 * background worker may receive the WAL instead.
	 */
	if (pgq_is_member())
	{
		server->streams = stream.connected;
		server->unreachable = some_voter_cannot_connect();
	}
}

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
collect_postgres_status(HttpPostgresStatus *server, const QuorumView *view)
{
	memset(server, 0, sizeof(*server));
	server->present = true;
	server->version = atoi(GetConfigOption("server_version_num", false, false));
	server->started_at = TO_UNIX_US(PgStartTime);
	server->system_identifier = GetSystemIdentifier();
	server->recovery = RecoveryInProgress();
	server->accepts_queries = !server->recovery || HotStandbyActive();
	server->forming = pgq_cluster_is_forming();
	if (server->recovery)
		collect_standby_status(server, view);
	else
	{
		server->timeline = GetWALInsertionTimeLine();
		server->flushed = GetFlushRecPtr(NULL);
	}
}

/* ---- members ------------------------------------------------------------------------------- */

static const char *
walsender_state_name(WalSndState state)
{
	switch (state)
	{
		case WALSNDSTATE_STARTUP:
			return "startup";
		case WALSNDSTATE_BACKUP:
			return "backup";
		case WALSNDSTATE_CATCHUP:
			return "catchup";
		case WALSNDSTATE_STREAMING:
			return "streaming";
		case WALSNDSTATE_STOPPING:
			return "stopping";
	}
	return "unknown";
}

/* Return the state of the walsender with this PID, or NULL if there is none. */
static const char *
find_walsender_state(pid_t pid)
{
	for (int i = 0; pid != 0 && i < max_wal_senders; i++)
	{
		const volatile WalSnd *walsnd = &WalSndCtl->walsnds[i];

		/* Commits need the walsender's spinlock, and a state that has just changed is harmless. */
		if (walsnd->pid == pid)
			return walsender_state_name(walsnd->state);
	}
	return NULL;
}

/* Fill in the slot, streaming and lag statistics of one member. */
static void
collect_member_stats(const HttpSnapshot *snapshot, const QuorumMemberView *member,
					 HttpMemberStats *to)
{
	PgqSlotWal	wal = {0};

	memset(to, 0, sizeof(*to));
	if (member->member.kind == QUORUM_WITNESS)
		return;
	if (!member->is_self && max_replication_slots > 0)
	{
		pgq_slots_wal(member, &wal);
		to->wal_status = pgq_slots_wal_name(wal.state);
		to->wal_limited = wal.limited;
		to->wal_left = wal.left;
		to->wal_seconds = wal.seconds;

		/* A stalled walsender keeps its state after the member has given up the stream. */
		if (!member->heard || member->read_obstacle != QUORUM_READS_NOT_STREAMING)
			to->walsender_state = find_walsender_state(pgq_slots_owner(member->member.id));
	}
	to->needs_wal = !member->is_self && !snapshot->server.recovery && snapshot->view.gate_open;
	to->lag = pgq_lag_of_member(&snapshot->view, member);
}

/*
 * Fill in snapshot->members with the replication statistics of each member in snapshot->view.  The
 * caller must have set the view, is_member and server.recovery.
 */
void
pgq_monitor_collect_member_stats(HttpSnapshot *snapshot)
{
	for (int i = 0; snapshot->is_member && i < snapshot->view.member_count; i++)
		collect_member_stats(snapshot, &snapshot->view.members[i], &snapshot->members[i]);
}

/* ---- complete snapshot ---- */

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
 * Fill in this node's current problem, and for each member the reason why it cannot be elected, if
 * any.  This takes a lock that the quorum worker also needs, as a query on quorum.status does.  It
 * must therefore not be called for the frequent HTTP health checks, which could delay that worker.
 */
static void
collect_status_reasons(HttpSnapshot *snapshot)
{
	(void) pgq_reason_for_node_status(snapshot->is_member ? &snapshot->view : NULL,
									  &snapshot->notice);
	for (int i = 0; snapshot->is_member && i < snapshot->view.member_count; i++)
		(void) pgq_reason_not_electable(&snapshot->view, &snapshot->view.members[i],
										&snapshot->members[i].unelectable_reason);
}

/* Fill in what the health classification needs besides the view and the status reasons. */
static void
collect_health_input(HttpSnapshot *snapshot)
{
	quorum_lacks_text(snapshot->view.outlook.lacks & QUORUM_DEGRADED_SEVERE,
					  snapshot->successor_problems, sizeof(snapshot->successor_problems));
	strlcpy(snapshot->name, pgq_node_name, sizeof(snapshot->name));
	collect_postgres_status(&snapshot->server, &snapshot->view);
	pgq_monitor_collect_member_stats(snapshot);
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
	collect_health_input(snapshot);
	collect_archive_status(&snapshot->server);
	collect_counters(&snapshot->counts);
	if (level < HTTP_SNAPSHOT_FULL)
		return;
	collect_status_reasons(snapshot);
	collect_failover_events(snapshot);
	collect_check_findings(snapshot);
	collect_restart_progress(snapshot);
}

/*
 * Classify the health of the cluster now, and copy the view on which that is based.  Returns false
 * if this server is not an active member.  The report points to palloc'd memory.  Runs in a
 * backend.
 */
bool
pgq_monitor_classify_health(QuorumView *view, PgqHealthReport *report)
{
	HttpSnapshot *snapshot = palloc0(sizeof(HttpSnapshot));
	HttpLiveStatus live = {.serves = pgq_gate_is_open_with_valid_lease()};

	snapshot->is_member = pgq_sql_view(&snapshot->view);
	if (!snapshot->is_member)
		return false;
	collect_health_input(snapshot);
	collect_status_reasons(snapshot);
	http_build_health_report(snapshot, &live, report);
	*view = snapshot->view;
	return true;
}

/*
 * SQL function quorum.health(): return the state that the metric pg_quorum_cluster_health has now,
 * or NULL if this server is not an active member.  Runs in the calling backend.
 */
Datum
pgq_cluster_health(PG_FUNCTION_ARGS)
{
	PgqHealthReport *report = palloc0(sizeof(PgqHealthReport));

	if (!pgq_monitor_classify_health(palloc(sizeof(QuorumView)), report))
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(report->health == PGQ_HEALTHY ? "healthy" :
									 report->health == PGQ_DEGRADED ? "degraded" : "down"));
}
