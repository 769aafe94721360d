/*
 * health_report.c
 *	  Report local health problems to the consensus state machine.
 *
 * The problems are those that clients would suffer if this server were the leader.  The state
 * machine compares them with what the other members report.  When the leader reports a fault, each
 * standby repeats its own tests before it offers to take over, so a fault that affects all members
 * causes no handover.
 *
 * Runs in the quorum worker.  Implements rules G2, G7, G9, G10 and E14; see also hazard H293.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"

#include "base/shmem.h"
#include "commit/ledger.h"
#include "commit/pages_ahead.h"
#include "core/quorum_members.h"
#include "health/health.h"
#include "net/transport_peers.h"
#include "wal/block_wal_writes.h"
#include "maintenance/blocking_tasks_and_probes.h"
#include "problems/reason_texts.h"
#include "worker.h"

/* How long the server log must be blocked before a leader, or a standby, reports it. */
#define LOG_BLOCKED_LEADER_US	UINT64CONST(5000000)
#define LOG_BLOCKED_STANDBY_US	UINT64CONST(1000000)

/*
 * How long replication to the quorum must make no progress before we report it.  Packet loss or CPU
 * starvation can easily cause a pause of one second.
 */
#define REPLICATION_STALL_US			UINT64CONST(3000000)

/*
 * A standby with more unreplayed WAL than this reports replay lag.  It takes about a second to
 * replay.
 */
#define REPLAY_LAG_MAX_BYTES		(UINT64CONST(128) * 1024 * 1024)

/*
 * A standby counts as tested only this long after its leader reported a fault, and after its own
 * fault ended.  The leader repeats its tests more often, so it notices first when a fault is gone.
 */
#define RETEST_MIN_US				UINT64CONST(4000000)

/* A member that has just started connects to all others within this time. */
#define RECONNECT_GRACE_US			UINT64CONST(3000000)

/* Faults that are found by reading the catalogs (see inspection_scheduler.c). */
#define CATALOG_FAULTS \
	(QUORUM_DEGRADED_DATABASE | QUORUM_DEGRADED_ANY_DAMAGE | QUORUM_DEGRADED_LIBRARIES)

/*
 * Return true if the quorum lacks flushed WAL and has made no progress for REPLICATION_STALL_US
 * (rule G2).
 *
 * We use the walsenders' positions, as the commit wait does.  Heartbeat replies would be
 * misleading, because a faulty network path may let small messages through but no WAL.
 */
static bool
quorum_replication_is_stalled(void)
{
	static XLogRecPtr best = InvalidXLogRecPtr;
	static uint64 since = 0;
	uint64		now = pgq_now_mono();
	XLogRecPtr	replicated = pgq_ledger_held();

	/*
	 * The most advanced member was lost.  Measure progress from the position of the remaining
	 * members.
	 */
	if (replicated != InvalidXLogRecPtr && replicated < best)
		best = replicated;
	if (replicated > best || replicated >= GetFlushRecPtr(NULL) || pgq_wal_writes_are_blocked())
	{
		best = replicated;
		since = 0;
		return false;
	}
	if (since == 0)
		since = now;
	return now - since >= REPLICATION_STALL_US;
}

/* Return the QUORUM_DEGRADED_* flags that apply to this server. */
static QuorumDegradation
collect_health_problems(const QuorumFacts *facts)
{
	bool		is_primary = facts->phase == QUORUM_PHASE_PRIMARY;
	uint64		timeout_us = is_primary ? LOG_BLOCKED_LEADER_US : LOG_BLOCKED_STANDBY_US;
	QuorumDegradation problems = pgq_inspection_get_library_flags() |
		pgq_health_wal_level_and_locale_problems() | pgq_damage_get_degraded_flags();

	if (pgq_health_log_blocked_us() >= timeout_us || pgq_health_probe_is_unresponsive(is_primary))
		problems |= QUORUM_DEGRADED_SESSIONS;
	if (!is_primary && pgq_local_state_postmaster_is_slow())
		problems |= QUORUM_DEGRADED_SESSIONS;
	if (is_primary ? pgq_health_describe_reached_limit() != NULL :
		pg_atomic_read_u32(&pgq_health_shared->read_only) != 0)
		problems |= QUORUM_DEGRADED_LIMIT;
	if (pg_atomic_read_u32(&pgq_health_shared->file_error) != 0)
		problems |= QUORUM_DEGRADED_FILES;
	if (pgq_tablespace_space_is_low())
		problems |= QUORUM_DEGRADED_TABLESPACE;
	if (facts->report.space_low)
		problems |= QUORUM_DEGRADED_SPACE;
	if (is_primary)
		return problems;
	if ((!facts->report.late && facts->position.lsn > facts->replay_lsn + REPLAY_LAG_MAX_BYTES) ||
		pg_atomic_read_u32(&pgq_shared->replay_awaits_restart) != 0)
		problems |= QUORUM_DEGRADED_REPLAY;
	return problems;
}

/*
 * Return true if this standby has inspected all databases since its leader reported a fault in one.
 * "restart" is true if that report is new.  The inspection waits for the replay of the WAL that had
 * arrived by then, which may create the database in question.
 */
static bool
has_inspected_databases(const QuorumFacts *facts, bool restart)
{
	static XLogRecPtr replay_target = InvalidXLogRecPtr;
	static bool requested = false;
	static uint32 ticket;

	if (restart)
	{
		replay_target = facts->position.lsn;
		requested = false;
	}
	if (!EnableHotStandby)
		return true;			/* the catalogs cannot be read */

	/* The received WAL may end in a partial record, so we allow for one page. */
	if (!requested && facts->replay_lsn + XLOG_BLCKSZ >= replay_target)
	{
		ticket = pgq_inspection_request_full();
		requested = true;
	}
	return requested && pgq_inspection_is_complete(ticket);
}

/*
 * Test this standby for the faults that its leader reports.  Returns those faults once
 * facts->lacks is up to date about them, and 0 before that (rule G9).
 */
static QuorumDegradation
test_for_leader_faults(const QuorumFacts *facts, QuorumDegradation faults)
{
	static QuorumDegradation previous_faults = 0;
	static QuorumDegradation previous_own = 0;
	static uint64 since = 0;
	QuorumDegradation added = faults & ~previous_faults;
	QuorumDegradation cured = faults & previous_own & ~facts->lacks;
	bool		tested = true;

	previous_faults = faults;
	previous_own = facts->lacks;
	if (faults == 0)
		return 0;
	if (added != 0 || cured != 0)
		since = pgq_now_mono();
	if ((faults & CATALOG_FAULTS) != 0)
		tested = has_inspected_databases(facts, (added & CATALOG_FAULTS) != 0 ||
										 (cured & QUORUM_DEGRADED_ANY_DAMAGE) != 0);
	if ((faults & QUORUM_DEGRADED_DAMAGE) != 0 &&
		!pgq_page_test_poll(((added | cured) & QUORUM_DEGRADED_DAMAGE) != 0))
		tested = false;
	if (!pgq_health_probe_has_run_since(since))
	{
		pgq_health_probe_schedule_soon();
		tested = false;
	}

	/* A test may have found damage after facts->lacks was collected. */
	if ((pgq_damage_get_degraded_flags() | pgq_inspection_get_library_flags()) & ~facts->lacks)
		tested = false;
	return tested && pgq_now_mono() - since >= RETEST_MIN_US ? faults : 0;
}

/*
 * Return true if this leader has inspected its databases since a tested member last began to report
 * matching collations.  A refresh of the versions cures all members, and a standby may notice it
 * first.  That must not cause a handover (rule G10).
 */
static bool
has_confirmed_collation_mismatch(const QuorumView *view, const QuorumFacts *facts)
{
	static uint32 previous = 0;
	static uint32 ticket;
	uint32		matching = 0;
	bool		applies = view->role == QUORUM_ROLE_LEADER &&
		(facts->lacks & QUORUM_DEGRADED_COLLATION) != 0;

	for (int i = 0; i < view->member_count && applies; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (!member->is_self && member->heard && member->member.kind == QUORUM_VOTER &&
			(member->lacks & (QUORUM_DEGRADED_COLLATION | QUORUM_DEGRADED_UNTESTED)) == 0)
			matching |= UINT32_C(1) << i;
	}
	if ((matching & ~previous) != 0)
		ticket = pgq_inspection_request_full();
	previous = matching;
	return matching != 0 && pgq_inspection_is_complete(ticket);
}

/*
 * Return true if this leader lacks libraries, and a probe has found since then that it could start
 * again.  It may also preload such a library, and must then keep running (rule E14).
 */
static bool
has_tested_restart(const QuorumView *view, const QuorumFacts *facts)
{
	static QuorumDegradation previous = 0;
	static uint64 since = 0;
	QuorumDegradation missing = view->gate_open ? facts->lacks & QUORUM_DEGRADED_LIBRARIES : 0;
	bool		tested;

	if (missing > previous)
	{
		since = pgq_now_mono();
		pgq_maintenance_probe_soon();
	}
	previous = missing;
	if (missing == 0)
		return false;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	tested = pgq_shared->probe_result.started_at >= since && !pgq_shared->probe_result.cannot_start;
	LWLockRelease(pgq_shared->lock);
	return tested;
}

/*
 * Schedule the tests that faults of this server, its sessions or other members call for, and set
 * facts->pages_ahead, facts->tested_for, facts->restart_tested and facts->collation_unconfirmed.
 *
 * The leader probes itself while a standby has no sessions, because that standby restarts unless
 * the leader reports the same fault.
 */
static void
schedule_tests(QuorumFacts *facts)
{
	const QuorumView *view = pgq_engine_view();
	QuorumDegradation leader_faults = 0;
	QuorumDegradation suspected = facts->lacks;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (member->is_leader && !member->is_self)
			leader_faults = member->lacks & QUORUM_DEGRADED_HANDS_OVER;
		else if (view->role == QUORUM_ROLE_LEADER && member->heard)
			suspected |= member->lacks & QUORUM_DEGRADED_SESSIONS;
	}
	if ((suspected & (QUORUM_DEGRADED_SESSIONS | QUORUM_DEGRADED_FILES)) != 0 ||
		pg_atomic_exchange_u32(&pgq_health_shared->probe_wanted, 0) != 0)
		pgq_health_probe_schedule_soon();

	/* Without catalog access, assume that we lack the same libraries as the leader (rule E14). */
	if (!EnableHotStandby)
		facts->lacks |= leader_faults & QUORUM_DEGRADED_LIBRARIES;
	facts->pages_ahead = pgq_pages_ahead_awaits_repair();
	facts->tested_for = test_for_leader_faults(facts, leader_faults);
	facts->restart_tested = has_tested_restart(view, facts);
	facts->collation_unconfirmed = !has_confirmed_collation_mismatch(view, facts) ||
		(pgq_damage_get_degraded_flags() & QUORUM_DEGRADED_COLLATION) == 0;
	pgq_damage_request_inspection_if_needed(EnableHotStandby ||
											facts->phase == QUORUM_PHASE_PRIMARY);
	pgq_inspection_launch_coordinator_if_due();
}

/*
 * Add the members from which the last connection probe could not stream (see
 * peer_connection_probe.c).  We read without the lock; a concurrent update is picked up by the next
 * call.
 */
static void
add_stream_probe_failures(QuorumFacts *facts)
{
	const PgqProbeResult *probe = &pgq_shared->probe_result;

	for (int i = 0; i < probe->count && i < QUORUM_MAX_NODES; i++)
	{
		if (probe->failures[i].stream_failed)
			facts->refused_by[facts->refused_count++] = probe->failures[i].id;
	}
}

/*
 * On a standby that votes, add the members that the leader hears, but to which we have no
 * connection.  An election uses these very connections, and TCP keepalives test them while they are
 * idle.
 */
static void
add_unreached_members(QuorumFacts *facts)
{
	static uint64 lost_at[QUORUM_MAX_NODES];
	const QuorumView *view = pgq_engine_view();
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	bool		applies = self != NULL && self->member.kind == QUORUM_VOTER && !self->is_leader &&
		view->leader != QUORUM_NO_NODE;
	uint64		now = pgq_now_mono();

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (!applies || member->is_self || member->is_leader || !member->heard ||
			pgq_peer_is_connected(member->member.id))
			lost_at[i] = 0;
		else if (lost_at[i] == 0)
			lost_at[i] = now;
		else if (now - lost_at[i] > RECONNECT_GRACE_US + member->heard_ago_us)
		{
			facts->unreached[facts->unreached_count++] = member->member.id;
			if (facts->reason.text[0] == '\0')
				pgq_reason_set(&facts->reason, PGQ_PROBLEM_UNFOLLOWABLE,
							   PGQ_UNFOLLOWABLE_TEXT ": it has no connection "
							   "with %s on the quorum port; check the network between them", member->member.name);
		}
	}
}

/*
 * Add the reason why this standby is not streaming.  The leader shows it on its status page, since
 * this server's log may be hard for the operator to reach.
 */
static void
add_stream_error(QuorumFacts *facts)
{
	PgqStreamReport stream = pgq_shmem_get_stream();

	if (!stream.connected || stream.diverged_term != 0 || stream.wal_missing_term != 0)
		pgq_stream_get_reason(&stream, &facts->reason);
}

/* Log each kind of evidence when it is recorded or loaded, and the end of all damage. */
static void
log_damage_changes(void)
{
	static uint32 logged = 0;
	uint32		kinds = pgq_damage_recorded_kinds_mask();

	for (PgqDamageKind kind = 0; kind < PGQ_DAMAGE_KIND_COUNT; kind++)
	{
		char		detail[QUORUM_REASON_SIZE];

		if ((kinds & ~logged & PGQ_DAMAGE_BIT(kind)) != 0 &&
			pgq_damage_get_detail_if_recorded(kind, detail))
			ereport(WARNING,
					(errmsg("quorum: this member is damaged: %s", detail),
					 errdetail("This member becomes the leader only if no undamaged member can."),
					 errhint("%s", pgq_damage_repair_hint(kind))));
	}
	if (kinds == 0 && logged != 0)
		ereport(LOG, (errmsg("quorum: this member is no longer damaged")));
	logged = kinds;
}

/*
 * Add this server's health problems to the facts.  Call after pgq_local_state_collect_facts(),
 * whose results it uses.
 */
void
pgq_add_health_problems_to_facts(QuorumFacts *facts)
{
	if (pgq_health_shared == NULL)
		return;

	/* We see no settings of a role or database.  A standby cluster is read-only by design. */
	pg_atomic_write_u32(&pgq_health_shared->read_only,
						DefaultXactReadOnly && !pgq_engine_view()->standby_cluster);
	facts->wal_unheld = facts->phase == QUORUM_PHASE_PRIMARY && quorum_replication_is_stalled();
	facts->lacks = collect_health_problems(facts);
	log_damage_changes();
	schedule_tests(facts);
	add_stream_probe_failures(facts);
	if (facts->phase != QUORUM_PHASE_PRIMARY)
		add_stream_error(facts);
	add_unreached_members(facts);
	if (facts->reason.text[0] == '\0' && facts->phase == QUORUM_PHASE_STANDBY && facts->streaming &&
		EnableHotStandby && !HotStandbyActive())
		pgq_reason_set(&facts->reason, PGQ_PROBLEM_STARTING, PGQ_STARTING_TEXT);
	if (facts->reason.text[0] == '\0')
		facts->reason = *pgq_health_get_problem_for_peers(facts->phase == QUORUM_PHASE_PRIMARY);
}
