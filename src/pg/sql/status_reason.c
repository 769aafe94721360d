/*
 * status_reason.c
 *	  Build the "reason" texts of the status views.
 *
 * The texts explain what is wrong with this server, why a member cannot become the leader, and why
 * a standby does not count toward the commit quorum.  Runs in the backend that reads a view or
 * calls quorum.check().
 *
 * The describe_ functions set a reason, or leave it unchanged if their condition does not apply.
 */
#include "sql.h"

#include "utils/timestamp.h"

#include "base/background_worker.h"
#include "base/guc.h"
#include "commit/pages_ahead.h"
#include "commit/replay_staleness.h"
#include "core/quorum_members.h"
#include "core/quorum_message.h"
#include "core/quorum_walpos.h"
#include "feature_hooks.h"
#include "health/health.h"
#include "maintenance/blocking_tasks_and_probes.h"
#include "problems/problem.h"
#include "problems/reason_texts.h"
#include "slotsync/slotsync.h"
#include "stream/slots.h"
#include "wal/wal_space_thresholds.h"
#include "walarchive/walarchive.h"
#include "walsender/sync_standby_names.h"

#define MEGABYTES(bytes)	((unsigned int) ((bytes) / (1024 * 1024) + 1))	/* rounded up */

static bool
is_empty(const QuorumReason *reason)
{
	return reason->text[0] == '\0';
}

static void
describe_pause(const QuorumView *view, QuorumReason *reason)
{
	pgq_reason_set(reason, PGQ_PROBLEM_PAUSED, "%s until %s", QUORUM_PAUSED_TEXT,
				   timestamptz_to_str(pgq_unix_us_to_timestamptz(view->paused_until)));
}

/*
 * Write a message if quorum.address, on which this server listens, differs from the address in the
 * member set, to which the other members connect.
 */
static void
describe_address_mismatch(const QuorumView *view, QuorumReason *reason)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	char		host[QUORUM_HOST_SIZE];
	uint16		port;

	if (self == NULL || !pgq_guc_split_address(pgq_address, host, &port) ||
		(strcmp(host, self->member.host) == 0 && port == self->member.quorum_port))
		return;
	pgq_reason_set(reason, PGQ_PROBLEM_ADDRESS_MISMATCH,
				   PGQ_ADDRESS_MISMATCH_TEXT " %.60s, but the cluster expects this member at %.60s:%u",
				   pgq_address, self->member.host, self->member.quorum_port);
}

/*
 * On a leader whose commit gate is closed, name a voter that is reachable but does not stream in
 * this term.  That voter's own status gives the cause.
 */
static void
describe_closed_gate(const QuorumView *view, QuorumReason *reason)
{
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		char		replay[QUORUM_REASON_SIZE];

		if (!member->is_self && member->heard && member->member.kind == QUORUM_VOTER &&
			member->stream_term != view->term && view->phase == QUORUM_PHASE_PRIMARY)
		{
			pgq_reason_set(reason, PGQ_PROBLEM_OTHER, "accepts no writes yet: %s %.70s",
						   member->member.name,
						   member->replay.must_wait ? pgq_reason_for_replay(member, replay) :
						   pgq_lag_of_member(view, member).cause == QUORUM_LAG_RECEIVING ?
						   "is still receiving the WAL of the previous leader" :
						   "is running but does not stream; see its reason");
			return;
		}
	}
}

/*
 * Return true if the member responds on its quorum port, but authentication fails because it has a
 * different cluster secret.
 */
static bool
has_different_secret(const QuorumView *view, const QuorumMemberView *member)
{
	return (pg_atomic_read_u32(&pgq_shared->secret_mismatch_mask) >> (member -
																	  view->members) & 1) != 0;
}

/*
 * Return true if two servers claim to be this member.  "member" must point into view->members.
 */
bool
pgq_member_is_claimed_by_two_servers(const QuorumView *view, const QuorumMemberView *member)
{
	return (pg_atomic_read_u32(&pgq_shared->duplicate_id_mask) >> (member -
																   view->members) & 1) != 0;
}

static void
describe_duplicated_member(const QuorumView *view, QuorumReason *reason)
{
	for (int i = 0; i < view->member_count; i++)
	{
		if (pgq_member_is_claimed_by_two_servers(view, &view->members[i]))
			pgq_reason_set(reason, PGQ_PROBLEM_DUPLICATE_ID, PGQ_DUPLICATE_ID_TEXT " %s",
						   view->members[i].member.name);
	}
}

/*
 * If there is no leader because too few voters are reachable, write how many are needed and which
 * ones to start, the one with the most WAL first.  The text is shown by "pg_quorum status",
 * "pg_quorum check" and quorum.check().
 */
static void
describe_missing_voters(const QuorumView *view, QuorumReason *reason)
{
	const QuorumMemberView *lost[QUORUM_MAX_NODES];
	const QuorumOutlook *forecast = &view->outlook;
	int			missing = forecast->needed - forecast->reachable;
	const char *last = missing == 1 ? " or " : " and ";
	int			count = 0;
	int			wrong_secret_count = 0;
	char	   *buffer = reason->text;

	if (view->leader != QUORUM_NO_NODE || missing <= 0)
		return;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		int			at;

		if (member->member.kind == QUORUM_LEARNER || member->is_self || member->heard)
			continue;
		wrong_secret_count += has_different_secret(view, member);
		for (at = count++; at > 0 &&
			 quorum_walpos_compare(member->position, lost[at - 1]->position) > 0; at--)
			lost[at] = lost[at - 1];
		lost[at] = member;
	}
	pgq_reason_set(reason, PGQ_PROBLEM_TOO_FEW_VOTERS,
				   "%u of %u voters %s reachable, %u " PGQ_TOO_FEW_VOTERS_TEXT ": %s",
				   forecast->reachable, forecast->voters, forecast->reachable == 1 ? "is" : "are",
				   forecast->needed, wrong_secret_count == count ? "another secret is in use on " : "start ");
	if (wrong_secret_count == count)
		last = " and ";
	else if (missing > 1 && missing < count)
		snprintf(buffer + strlen(buffer), QUORUM_REASON_SIZE - strlen(buffer), "%u of ", missing);
	for (int i = 0; i < count; i++)
	{
		if (i > 0)
			strlcat(buffer, i < count - 1 ? ", " : last, QUORUM_REASON_SIZE);
		strlcat(buffer, lost[i]->member.name, QUORUM_REASON_SIZE);
	}
}

/*
 * Describe a member's replay backlog in words that follow its name.  Returns "buffer".
 */
const char *
pgq_reason_for_replay(const QuorumMemberView *member, char *buffer)
{
	int			length = snprintf(buffer, QUORUM_REASON_SIZE, "has %u MB of WAL to replay",
								  MEGABYTES(member->replay.bytes));

	if (member->replay.time_us >= USECS_PER_SEC)
		snprintf(buffer + length, QUORUM_REASON_SIZE - length, " (about %u s)",
				 (unsigned int) (member->replay.time_us / USECS_PER_SEC));
	return buffer;
}

/*
 * Name the member for whose replay the cluster waits.  That is the elected leader or, if there is
 * none, the restarted voter with the most WAL (rule P14).
 */
static void
describe_awaited_replay(const QuorumView *view, QuorumReason *reason)
{
	const QuorumMemberView *awaited = quorum_view_find(view, view->leader);
	char		replay[QUORUM_REASON_SIZE];

	for (int i = 0; i < view->member_count && view->leader == QUORUM_NO_NODE; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (member->heard && !member->member.left_out && view->paused_until == 0 &&
			(member->lacks & QUORUM_DEGRADED_STARTING) != 0 &&
			(awaited == NULL || quorum_walpos_compare(member->position, awaited->position) > 0))
			awaited = member;
	}
	if (awaited != NULL && awaited->replay.bytes > 0 && !view->leader_serves)
		pgq_reason_set(reason, PGQ_PROBLEM_NO_LEADER, PGQ_AWAITED_REPLAY_TEXT " %s, which %.50s",
					   awaited->member.name, pgq_reason_for_replay(awaited, replay));
}

/*
 * In manual failover mode, advise starting the last leader, unless it is known to run.  A member
 * that has restarted itself does not know which one led last.
 */
static void
describe_manual_failover(const QuorumView *view, QuorumReason *reason)
{
	char		advice[QUORUM_REASON_SIZE] = "start the last leader, or ";
	char		replay[QUORUM_REASON_SIZE];

	if (view->outlook.reachable == view->outlook.voters)
		advice[0] = '\0';
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (member->has_returned && member->replay.bytes > 0)
			snprintf(advice, sizeof(advice), "%s %.50s; wait, or ", member->member.name,
					 pgq_reason_for_replay(member, replay));
		else if (member->has_returned)
			advice[0] = '\0';
	}
	pgq_reason_set(reason, PGQ_PROBLEM_AWAITS_FAILOVER,
				   QUORUM_MANUAL_TEXT ": %.80srun pg_quorum failover", advice);
}

/*
 * If the loss of one voter would stop commits for a long time, write a message and return true.
 * Only the leader knows that (rule Q12).
 */
bool
pgq_reason_for_slow_failover(const QuorumView *view, QuorumReason *reason)
{
	const QuorumStall *stall = &view->stall;
	const QuorumMemberView *member = quorum_view_find(view, stall->member);
	unsigned int seconds = (unsigned int) (stall->time_us / USECS_PER_SEC);

	if (!view->outlook.works || member == NULL)
		return false;
	if (stall->replays && stall->is_guess)
		pgq_reason_set(reason, PGQ_PROBLEM_STALLED_FAILOVER,
					   PGQ_STALLED_FAILOVER_TEXT ", because %s must first replay %u MB of WAL, and its replay is %s",
					   member->member.name, MEGABYTES(stall->bytes),
					   member->lag.cause >= QUORUM_LAG_BLOCKED ?
					   quorum_lag_cause_name(member->lag.cause) : "stalled");
	else if (stall->replays)
		pgq_reason_set(reason, PGQ_PROBLEM_SLOW_FAILOVER,
					   PGQ_SLOW_FAILOVER_TEXT " %u s, because %s must first replay %u MB of WAL",
					   seconds, member->member.name, MEGABYTES(stall->bytes));
	else if (stall->is_guess)
		pgq_reason_set(reason, PGQ_PROBLEM_SLOW_RECEIVER,
					   PGQ_SLOW_RECEIVER_TEXT ", because %s must first receive %u MB of WAL, "
					   "and no progress has been measured",
					   member->member.name, MEGABYTES(stall->bytes));
	else
		pgq_reason_set(reason, PGQ_PROBLEM_SLOW_RECEIVER,
					   PGQ_SLOW_RECEIVER_TEXT " for about %u s, because %s must first receive %u MB of WAL",
					   seconds, member->member.name, MEGABYTES(stall->bytes));
	return true;
}

/* Write a message if WAL replay has been stalled for too long. */
static void
describe_stalled_replay(const QuorumMemberView *self, QuorumReason *reason)
{
	int			seconds = pgq_replay_stalled_seconds();

	if (seconds > 0)
		pgq_reason_set(reason, PGQ_PROBLEM_REPLAY_STALLED,
					   PGQ_REPLAY_STALLED_TEXT " for %u s%s", (unsigned int) seconds,
					   self != NULL && self->lag.cause == QUORUM_LAG_BLOCKED ? ", because a session blocks replay" : "");
}

/*
 * Write a message if this standby rejects queries, is excluded from reads, or has paused replay.
 * The other obstacles to reads have their own messages.
 */
static void
describe_read_obstacle(const QuorumView *view, const QuorumMemberView *self, QuorumReason *reason)
{
	QuorumReadObstacle obstacle = self != NULL ? quorum_read_obstacle(view, self) :
		QUORUM_READS_FIT;

	if (obstacle == QUORUM_READS_FAULTY && pg_atomic_read_u32(&pgq_shared->queries_suspended) != 0)
		pgq_reason_set(reason, PGQ_PROBLEM_OTHER,
					   "not used for reads: %s", "its lock table is full, so it rejects queries");
	else if (obstacle == QUORUM_READS_EXCLUDED || obstacle == QUORUM_READS_PAUSED)
		pgq_reason_set(reason, PGQ_PROBLEM_OTHER, "not used for reads: %s",
					   quorum_read_obstacle_text(obstacle));
}

/* Write a message if WAL that waits for archiving is going to fill the disk. */
static void
describe_archive_backlog(QuorumReason *reason)
{
	char		when[64];

	if (pgq_format_time_until(pgq_archive_secs_until_disk_full(), when, sizeof(when)))
		pgq_reason_set(reason, PGQ_PROBLEM_ARCHIVE, pgq_archive_is_failing() ?
					   PGQ_ARCHIVE_TEXT " fails: the disk will be full %s" :
					   PGQ_ARCHIVE_TEXT " is behind: the disk will be full %s at the earliest", when);
}

/* Write a message if this member has failed to read the archive back for some time. */
static void
describe_unreadable_archive(QuorumReason *reason)
{
	PgqArchiveReadResult read = pgq_archive_get_read_result();

	if (read.state == PGQ_ARCHIVE_UNREADABLE)
		pgq_reason_set(reason, PGQ_PROBLEM_ARCHIVE_READ,
					   PGQ_ARCHIVE_READ_TEXT " %s: repair the archive, or take a new base backup", read.file);
}

/* Write why this standby cannot stream from its leader. */
static void
describe_stream_failure(const QuorumView *view, QuorumReason *reason)
{
	PgqStreamReport stream = pgq_shmem_get_stream();

	if (view->role != QUORUM_ROLE_LEADER &&
		(stream.diverged_term != 0 || stream.wal_missing_term != 0 ||
		 (view->leader != QUORUM_NO_NODE && !stream.connected)))
		pgq_stream_get_reason(&stream, reason);
}

/* Describe damage to this member's data, or else why other members could not follow it. */
static void
describe_own_faults(const QuorumView *view, QuorumReason *reason)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);

	pgq_health_describe_faults(pgq_damage_get_degraded_flags(), reason);
	if (is_empty(reason) && self != NULL && self->reason.kind == PGQ_PROBLEM_UNFOLLOWABLE)
		*reason = self->reason;
}

/* Write a reason of the given kind if "cause" is not empty, unless there is a reason already. */
static void
describe_probe_failure(PgqProblemKind kind, const char *cause, QuorumReason *reason)
{
	if (is_empty(reason) && cause[0] != '\0')
		pgq_reason_set(reason, kind, "%s: %s", pgq_problem_types[kind].reason, cause);
}

/*
 * Write a message if the latest probe has found that a failover or a rejoin would fail.  A delayed
 * standby is never rewound.  A failed connection to a member that has stopped is not our fault.
 */
static void
describe_failed_probe(const QuorumView *view, QuorumReason *reason)
{
	const PgqProbeResult *probe = &pgq_shared->probe_result;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	for (int i = 0; i < probe->count; i++)
	{
		const PgqProbeFailure *failure = &probe->failures[i];
		const QuorumMemberView *member = quorum_view_find(view, failure->id);

		if (member != NULL && member->heard && !member->has_left &&
			(failure->stream_failed || !pgq_shared->is_delayed))
			describe_probe_failure(failure->stream_failed ? PGQ_PROBLEM_CANNOT_FOLLOW :
								   PGQ_PROBLEM_CANNOT_REWIND, failure->reason, reason);
	}
	describe_probe_failure(probe->cannot_start ? PGQ_PROBLEM_CANNOT_RESTART :
						   PGQ_PROBLEM_CANNOT_APPLY, probe->restart_blocker, reason);
	describe_probe_failure(PGQ_PROBLEM_CANNOT_REWIND, probe->rewind_blocker, reason);
	describe_probe_failure(PGQ_PROBLEM_CANNOT_CLONE, probe->clone_blocker, reason);
	describe_probe_failure(PGQ_PROBLEM_NO_CLONE_SOURCE, probe->backup_blocker, reason);
	LWLockRelease(pgq_shared->lock);
}

/*
 * Return true if the member at this index is connected, but has a cluster secret that this server
 * no longer accepts.  Connections survive a reload, so the mismatch would otherwise show only at
 * the next reconnect.
 */
bool
pgq_member_has_rejected_secret(const QuorumView *view, int index)
{
	const QuorumMemberView *member = &view->members[index];

	return !member->is_self && member->heard &&
		(pg_atomic_read_u32(&pgq_shared->secret_rejected_mask) >> index & 1) != 0;
}

/* Write a message if this server would reject the next connection from a connected member. */
static void
describe_rejected_secret(const QuorumView *view, QuorumReason *reason)
{
	for (int i = 0; i < view->member_count && is_empty(reason); i++)
	{
		if (pgq_member_has_rejected_secret(view, i))
			pgq_reason_set(reason, PGQ_PROBLEM_CANNOT_FOLLOW, "%s: %s has another secret",
						   pgq_problem_types[PGQ_PROBLEM_CANNOT_FOLLOW].reason,
						   view->members[i].member.name);
	}
}

/* A wrong address explains why no leader is known, so report it before missing voters. */
static void
describe_election_obstacle(const QuorumView *view, QuorumReason *reason)
{
	if (view->leader == QUORUM_NO_NODE)
		describe_address_mismatch(view, reason);
	if (is_empty(reason))
		describe_missing_voters(view, reason);
	if (is_empty(reason) && pgq_damage_get_degraded_flags() == 0)
		describe_awaited_replay(view, reason);
	if (is_empty(reason) && view->outlook.wal_lost)
		pgq_reason_set(reason, PGQ_PROBLEM_WAL_LOST, "%.80s%s" PGQ_WAL_LOST_TEXT,
					   view->not_electable.text, !view->electable ? "; " : "");
}

/* That a learner cannot be elected is normal, and must not hide these problems. */
static void
describe_learner_problem(const QuorumView *view, const QuorumMemberView *self, QuorumReason *reason)
{
	if (!pgq_shared->is_delayed)
		describe_stalled_replay(self, reason);
	if (is_empty(reason))
		describe_failed_probe(view, reason);
	if (is_empty(reason))
		pgq_bgworker_describe_shortage(reason);
	if (is_empty(reason) && !pgq_shared->is_delayed)
		describe_read_obstacle(view, self, reason);
}

/* Describe what keeps this member from taking part in a cluster with a leader. */
static void
describe_lack_of_leader(const QuorumView *view, QuorumReason *reason)
{
	if (view->removed)
		pgq_reason_set(reason, PGQ_PROBLEM_REMOVED, "it " PGQ_REMOVED_TEXT);
	else if (view->role == QUORUM_ROLE_LEADER && pgq_pages_ahead_blocks_clients())
		pgq_reason_set(reason, PGQ_PROBLEM_PAGES_AHEAD, PGQ_PAGES_AHEAD_TEXT);
	else if (view->awaits_failover && view->electable &&
			 view->outlook.reachable >= view->outlook.needed)
		describe_manual_failover(view, reason);
	else
		describe_duplicated_member(view, reason);
	if (is_empty(reason))
		describe_election_obstacle(view, reason);
}

/* On the leader, describe what all commits wait for, if anything. */
static void
describe_waiting_commits(const QuorumView *view, QuorumReason *reason)
{
	if (!view->gate_open)
		describe_closed_gate(view, reason);
	if (is_empty(reason) && pgq_sync_names_await_second_voter())
		pgq_reason_set(reason, PGQ_PROBLEM_AWAITS_SECOND_VOTER,
					   "after the major upgrade, commits wait until a standby has joined as a voter");
	if (is_empty(reason) && pgq_sync_names_lack_standbys())
		pgq_reason_set(reason, PGQ_PROBLEM_OWN_FAULT,
					   "commits wait for absent standbys in synchronous_standby_names, or for a second voter");
}

/*
 * Set *reason to the most serious problem of this server, for the column "reason" of quorum.status,
 * and return its text, which is empty if there is none.  "view" may be NULL.
 */
const char *
pgq_reason_for_node_status(const QuorumView *view, QuorumReason *reason)
{
	const QuorumMemberView *self;

	pgq_reason_set(reason, PGQ_PROBLEM_OTHER, pgq_shared == NULL ?
				   "pg_quorum is not in shared_preload_libraries" :
				   "the worker of pg_quorum is not running: see the server log");
	if (pgq_shared == NULL)
		return reason->text;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	if (pgq_shared->worker_pid != 0)
		*reason = pgq_shared->notice;
	LWLockRelease(pgq_shared->lock);
	if (pgq_shared->worker_starts == 0)
		pgq_bgworker_describe_shortage(reason);
	if (is_empty(reason) && view != NULL)
		describe_lack_of_leader(view, reason);
	if (!is_empty(reason) || view == NULL)
		return reason->text;

	describe_stream_failure(view, reason);
	if (is_empty(reason))
		describe_own_faults(view, reason);

	self = quorum_view_find(view, view->node_id);
	if (is_empty(reason) && self != NULL && self->member.kind == QUORUM_LEARNER)
		describe_learner_problem(view, self, reason);
	if (is_empty(reason) && pgq_shared->is_delayed)
		pgq_features_describe_delayed_replay(reason);
	else if (is_empty(reason) && view->not_electable.kind == PGQ_PROBLEM_PAUSED)
		describe_pause(view, reason);
	else if (is_empty(reason) && !view->electable)
		*reason = view->not_electable;
	if (is_empty(reason))
		describe_stalled_replay(self, reason);
	if (is_empty(reason) && view->role == QUORUM_ROLE_LEADER)
		describe_waiting_commits(view, reason);
	if (is_empty(reason) && self != NULL)
		pgq_health_describe_faults(self->lacks & QUORUM_DEGRADED_SEVERE, reason);
	if (is_empty(reason) && view->role == QUORUM_ROLE_LEADER && view->standby_cluster)
		pgq_reason_set(reason, PGQ_PROBLEM_STANDBY_CLUSTER, PGQ_STANDBY_CLUSTER_TEXT);
	if (is_empty(reason))
		describe_archive_backlog(reason);
	if (is_empty(reason) && view->role == QUORUM_ROLE_LEADER)
		pgq_lost_slots_describe(reason);
	if (is_empty(reason))
		pgq_removed_slots_describe(reason);
	if (is_empty(reason) && view->role == QUORUM_ROLE_LEADER)
		(void) pgq_reason_for_slow_failover(view, reason);
	if (is_empty(reason))
		describe_failed_probe(view, reason);
	describe_rejected_secret(view, reason);
	if (is_empty(reason))
		pgq_bgworker_describe_shortage(reason);
	if (is_empty(reason) && self != NULL && self->member.kind == QUORUM_VOTER &&
		pgq_maintenance_awaits_probe())
		pgq_reason_set(reason, PGQ_PROBLEM_UNTESTED, "%s",
					   pgq_problem_types[PGQ_PROBLEM_UNTESTED].reason);

	/* These reasons do not degrade the cluster, so they must not hide one that does. */
	if (is_empty(reason))
		describe_unreadable_archive(reason);
	if (is_empty(reason))
		describe_address_mismatch(view, reason);
	if (is_empty(reason))
		describe_read_obstacle(view, self, reason);
	return reason->text;
}

/*
 * Set *reason to why the member could not become the leader, as far as this server knows, and
 * return its text.  Returns NULL if the member could.
 */
const char *
pgq_reason_not_electable(const QuorumView *view, const QuorumMemberView *member,
						 QuorumReason *reason)
{
	const char *unfit = member->is_self ? NULL : quorum_member_unfit(member);
	QuorumRelease release = (QuorumRelease) pgq_shared->member_releases[member - view->members];
	bool		is_silent = !member->is_self && !member->heard;
	char		when[64];

	*reason = (QuorumReason) {0};
	if (release == QUORUM_RELEASE_OUTDATED)
		pgq_reason_set(reason, PGQ_PROBLEM_OUTDATED, PGQ_OUTDATED_TEXT);
	else if (release != QUORUM_RELEASE_SAME && member->member.pg_port == 0 &&
			 !member->report.space_low)
		pgq_reason_set(reason, PGQ_PROBLEM_OTHER, release == QUORUM_RELEASE_PREVIOUS ?
					   PGQ_WITNESS_RELEASE_TEXT QUORUM_PREVIOUS_RELEASE :
					   PGQ_WITNESS_RELEASE_TEXT "later than " PGQ_VERSION);
	else if (member->heard && pgq_reason_kind(&member->reason) == PGQ_PROBLEM_KEPT_COMMITS)
		*reason = member->reason;
	else if (member->is_self && view->not_electable.kind != PGQ_PROBLEM_PAUSED)
		*reason = view->not_electable;
	else if (is_silent && has_different_secret(view, member))
		pgq_reason_set(reason, PGQ_PROBLEM_UNREACHABLE, PGQ_NOT_HEARD_TEXT "has another secret");
	else if (is_silent && member->member.kind == QUORUM_VOTER && !member->member.left_out &&
			 pgq_slots_deadline(member, when, sizeof(when)))
		pgq_reason_set(reason, PGQ_PROBLEM_UNREACHABLE,
					   PGQ_NOT_HEARD_TEXT "will need a clone unless it returns %s", when);
	else if (unfit != NULL)
		pgq_reason_set(reason, member->member.kind == QUORUM_WITNESS && member->heard &&
					   member->report.space_low ? PGQ_PROBLEM_DISK_FULL : PGQ_PROBLEM_OTHER,
					   "%s", unfit);
	else if (member->is_self || (view->paused_until != 0 && !member->is_leader))
		describe_pause(view, reason);
	return is_empty(reason) ? NULL : reason->text;
}

/*
 * Return the most fundamental reason why the member's acknowledgements do not count toward the
 * commit quorum, or NULL if they do.  "state" is the state of its walsender.
 */
const char *
pgq_reason_not_in_commit_quorum(const QuorumView *view, const QuorumMemberView *member,
								const char *state)
{
	if (view->role != QUORUM_ROLE_LEADER)
		return "this node is not the leader";
	if (member->member.kind == QUORUM_LEARNER)
		return "learner: does not vote";
	if (!member->in_sync_rule)
		return "not in the commit quorum";
	if (strcmp(state, "streaming") != 0)
		return "still catching up";
	if (member->diverged)
		return "needs a rewind";
	if (member->stream_term != view->term)
		return "does not acknowledge WAL of this term";
	return NULL;
}
