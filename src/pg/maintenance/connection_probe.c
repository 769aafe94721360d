/*
 * connection_probe.c
 *	  Tries the connections that this node would need after the next failover.
 *
 * So a changed password or a missing line of pg_hba.conf is found while everything still streams.
 * Whoever could lead is asked as a walreceiver and as a rewind would ask it, with the same
 * options, files and programs.  Not here: when (maintenance_worker.c), nor what is wrong with the files of
 * this node itself (backup_blockers.c).
 *
 * A password or a certificate of this server is as good for one member as for another, and whom
 * pg_hba.conf lets in each member finds out by itself (quorum.check()).  So a trial takes the next
 * members behind this one, and each member is tried by those before it: the cost of a check of all
 * grows as their number, not as its square.  The trials that this server makes by itself go on from
 * there, so that in time it has tried every other one.
 */
#include "postgres.h"

#include "miscadmin.h"

#include "base/compat.h"
#include "base/program.h"
#include "datadir/datadir.h"
#include "maintenance.h"
#include "rejoin/rejoin.h"

#define PROBED_MEMBERS_MAX		2		/* beside those that refused the last time */
#define ATTEMPTS_MAX			2		/* who restarts refuses for a moment */
#define RETRY_DELAY_MS	500
#define REQUEST_TIMEOUT_US		UINT64CONST(8000000)	/* for somebody who waits */
#define RETRY_BUDGET_US		UINT64CONST(4000000)	/* then no more of those are tried again */
#define POLL_MS			20

static int	list_leader_candidates(const QuorumView *view, const QuorumMemberView **candidates);
static void move_best_successor_first(const QuorumMemberView **candidates, int count);
static bool is_leader_candidate(const QuorumMemberView *member);
static bool failed_in_last_probe(const PgqProbeResult *last, QuorumNodeId id);
static bool member_fails_probe(const QuorumMember *member, PgqProbeFailure *failure);
static void publish_probe_result(const PgqProbeResult *result);

void
pgq_connection_probe_run(PgqProbeScope scope)
{
	static QuorumView view;
	static PgqProbeResult result;
	static PgqProbeResult last;
	const QuorumMemberView *candidates[QUORUM_MAX_NODES];
	int			count;
	int			first;

	memset(&result, 0, sizeof(result));
	result.started_at = pgq_now_mono();
	if (!pgq_shmem_copy_view(&view))
		return;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	last = pgq_shared->probe_result;
	LWLockRelease(pgq_shared->lock);

	count = list_leader_candidates(&view, candidates);
	result.probed_all = scope == PGQ_PROBE_SCOPE_ALL || count <= PROBED_MEMBERS_MAX;
	result.best_first = scope == PGQ_PROBE_SCOPE_BEST;
	result.next_index = last.next_index + (scope == PGQ_PROBE_SCOPE_ROTATING ? PROBED_MEMBERS_MAX : 0);
	first = scope == PGQ_PROBE_SCOPE_ROTATING && count > 0 ? last.next_index % count : 0;
	for (int i = 0; i < count; i++)
	{
		const QuorumMember *member;
		bool		retry;

		if (result.best_first)
			move_best_successor_first(candidates + i, count - i);
		member = &candidates[(first + i) % count]->member;
		retry = failed_in_last_probe(&last, member->id) && pgq_now_mono() - result.started_at < RETRY_BUDGET_US;
		if (!result.probed_all && !result.best_first && i >= PROBED_MEMBERS_MAX && !retry)
			continue;
		if (member_fails_probe(member, &result.failures[result.count]))
			result.count++;
		else if (result.best_first)
			break;
	}
	pgq_find_backup_blocker(result.backup_blocker);
	publish_probe_result(&result);
}

/* Those that could lead, in the order of the member set, from the one behind this server on. */
static int
list_leader_candidates(const QuorumView *view, const QuorumMemberView **candidates)
{
	int			self = 0;
	int			count = 0;

	while (self < view->member_count && !view->members[self].is_self)
		self++;
	for (int i = 1; i <= view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[(self + i) % view->member_count];

		if (is_leader_candidate(member))
			candidates[count++] = member;
	}
	return count;
}

/* As a switchover without a name chooses (quorum_transfer.c). */
static void
move_best_successor_first(const QuorumMemberView **candidates, int count)
{
	for (int i = 1; i < count; i++)
	{
		const QuorumMemberView *first = candidates[0];

		if (candidates[i]->lacks != first->lacks ? candidates[i]->lacks > first->lacks :
			candidates[i]->priority != first->priority ? candidates[i]->priority < first->priority :
			candidates[i]->stream_flush <= first->stream_flush)
			continue;
		candidates[0] = candidates[i];
		candidates[i] = first;
	}
}

static bool
failed_in_last_probe(const PgqProbeResult *last, QuorumNodeId id)
{
	for (int i = 0; i < last->count; i++)
	{
		if (last->failures[i].id == id)
			return true;
	}
	return false;
}

/* And it runs: that somebody is away is told elsewhere. */
static bool
is_leader_candidate(const QuorumMemberView *member)
{
	return !member->is_self && member->heard && member->member.kind == QUORUM_VOTER &&
		member->member.pg_port != 0;
}

/*
 * It lets nobody in at this moment, for example with hot_standby = off, and says nothing of
 * this node.  Members mostly have one language, as their data come from one server.
 */
static bool
is_not_accepting_connections(const char *reason)
{
	static const char *const texts[] = {
		"the database system is starting up",
		"the database system is not yet accepting connections",
		"the database system is not accepting connections",
		"the database system is in recovery mode",
		"the database system is shutting down"
	};

	for (int i = 0; i < (int) lengthof(texts); i++)
	{
		if (strstr(reason, texts[i]) != NULL || strstr(reason, _(texts[i])) != NULL)
			return true;
	}
	return false;
}

static bool
member_fails_probe(const QuorumMember *member, PgqProbeFailure *failure)
{
	static PgqSource source;
	PgqSourceInfo facts;

	failure->id = member->id;
	if (!pgq_source_init(&source, member->name, member->host, member->pg_port))
	{
		failure->stream_failed = true;
		strlcpy(failure->reason, source.conninfo_error, sizeof(failure->reason));
		return true;
	}
	for (int tried = 0; tried < ATTEMPTS_MAX; tried++)
	{
		if (tried > 0)
			pgq_program_pause(RETRY_DELAY_MS);
		memset(&facts, 0, sizeof(facts));
		failure->stream_failed = !pgq_source_allows_replication(&source, failure->reason);
		if (failure->stream_failed)
			continue;
		(void) pgq_source_probe(&source, &facts, failure->reason);
		if (facts.may_rewind)
			return false;
		if (facts.is_standby || facts.term != 0)
			snprintf(failure->reason, sizeof(failure->reason),
					 "%s: the role lacks the grants for pg_rewind", source.name);
	}
	return !failure->stream_failed || !is_not_accepting_connections(failure->reason);
}

void
pgq_connection_probe_rewind_source(void)
{
	static QuorumView view;
	static PgqSource source;
	PgqSourceInfo facts = {0};
	char		reason[QUORUM_REASON_SIZE];

	if (!pgq_shmem_copy_view(&view))
		return;
	for (int i = 0; i < view.member_count; i++)
	{
		const QuorumMember *member = &view.members[i].member;

		if (member->id == view.leader && member->id != view.node_id &&
			pgq_source_init(&source, member->name, member->host, member->pg_port) &&
			pgq_source_probe(&source, &facts, reason) != PGQ_SOURCE_NO_LEADER &&
			pgq_source_accepts_connection(&source, reason))
			pg_atomic_write_u32(&pgq_shared->rewind_source_term, facts.term);
	}
}

/* What is news goes to the log, too. */
static void
publish_probe_result(const PgqProbeResult *result)
{
	static PgqProbeResult last;

	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	last = pgq_shared->probe_result;
	pgq_shared->probe_result = *result;
	LWLockRelease(pgq_shared->lock);
	for (int i = 0; i < result->count; i++)
	{
		const PgqProbeFailure *failure = &result->failures[i];
		bool		known = false;

		for (int j = 0; j < last.count; j++)
			known |= last.failures[j].id == failure->id &&
				strcmp(last.failures[j].reason, failure->reason) == 0;
		if (!known)
			ereport(LOG,
					(errmsg("quorum: this node could not %s another leader: %s",
							failure->stream_failed ? "follow" : "rewind against", failure->reason)));
	}
	if (result->backup_blocker[0] != '\0' && strcmp(result->backup_blocker, last.backup_blocker) != 0)
		ereport(LOG,
				(errmsg("quorum: no other node could copy this one: %s", result->backup_blocker)));
}

static bool
copy_result_started_since(uint64 requested_at, PgqProbeResult *result)
{
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	*result = pgq_shared->probe_result;
	LWLockRelease(pgq_shared->lock);
	return result->started_at >= requested_at;
}

/* Sessions that ask at the same time share one trial: each takes a place of background workers. */
static bool
request_probe_and_wait(int task, PgqProbeResult *result)
{
	BackgroundWorkerHandle *handle = NULL;
	uint64		now = pgq_now_mono();
	uint64		requested_at = pg_atomic_read_u64(&pgq_shared->probe_requested_at);
	bool		under_way = requested_at != 0 && now - requested_at < REQUEST_TIMEOUT_US && !copy_result_started_since(requested_at, result);
	pid_t		pid;

	if (!under_way && pg_atomic_compare_exchange_u64(&pgq_shared->probe_requested_at, &requested_at, now))
	{
		requested_at = now;
		if (!pgq_maintenance_start_worker(task, &handle))
			pg_atomic_write_u64(&pgq_shared->probe_requested_at, 0);
	}
	while (!copy_result_started_since(requested_at, result) && pgq_now_mono() - now < REQUEST_TIMEOUT_US &&
		   pg_atomic_read_u64(&pgq_shared->probe_requested_at) != 0)
	{
		if (handle != NULL && GetBackgroundWorkerPid(handle, &pid) == BGWH_STOPPED)
			break;
		pgq_latch_sleep(POLL_MS);
	}
	return copy_result_started_since(requested_at, result);
}

bool
pgq_connection_probe_request(PgqProbeResult *result)
{
	return request_probe_and_wait(PGQ_TASK_PROBE_NEXT, result);
}

/* The one that another session has asked for may have been smaller. */
bool
pgq_connection_probe_request_all(PgqProbeResult *result)
{
	return request_probe_and_wait(PGQ_TASK_PROBE_ALL, result) &&
		(result->probed_all || (request_probe_and_wait(PGQ_TASK_PROBE_ALL, result) && result->probed_all));
}
