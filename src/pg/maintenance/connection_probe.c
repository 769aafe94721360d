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

#define TRIED_MAX		2		/* beside those that refused the last time */
#define TRIES			2		/* who restarts refuses for a moment */
#define TRY_AGAIN_MS	500
#define ANSWER_US		UINT64CONST(8000000)	/* for somebody who waits */
#define AGAIN_US		UINT64CONST(4000000)	/* then no more of those are tried again */
#define POLL_MS			20

static int	list_others(const QuorumView *view, const QuorumMemberView **others);
static void put_best_first(const QuorumMemberView **others, int count);
static bool could_lead(const QuorumMemberView *member);
static bool refused_before(const PgqProbeResult *last, QuorumNodeId id);
static bool is_refused(const QuorumMember *member, PgqProbeFailure *refusal);
static void publish(const PgqProbeResult *trial);

void
pgq_trial_run(PgqTrialScope scope)
{
	static QuorumView view;
	static PgqProbeResult trial;
	static PgqProbeResult last;
	const QuorumMemberView *others[QUORUM_MAX_NODES];
	int			count;
	int			first;

	memset(&trial, 0, sizeof(trial));
	trial.started_at = pgq_now_mono();
	if (!pgq_shmem_copy_view(&view))
		return;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	last = pgq_shared->probe_result;
	LWLockRelease(pgq_shared->lock);

	count = list_others(&view, others);
	trial.probed_all = scope == PGQ_TRIAL_ALL || count <= TRIED_MAX;
	trial.best_first = scope == PGQ_TRIAL_BEST;
	trial.next_index = last.next_index + (scope == PGQ_TRIAL_TURN ? TRIED_MAX : 0);
	first = scope == PGQ_TRIAL_TURN && count > 0 ? last.next_index % count : 0;
	for (int i = 0; i < count; i++)
	{
		const QuorumMember *member;
		bool		again;

		if (trial.best_first)
			put_best_first(others + i, count - i);
		member = &others[(first + i) % count]->member;
		again = refused_before(&last, member->id) && pgq_now_mono() - trial.started_at < AGAIN_US;
		if (!trial.probed_all && !trial.best_first && i >= TRIED_MAX && !again)
			continue;
		if (is_refused(member, &trial.failures[trial.count]))
			trial.count++;
		else if (trial.best_first)
			break;
	}
	pgq_find_backup_blocker(trial.backup_blocker);
	publish(&trial);
}

/* Those that could lead, in the order of the member set, from the one behind this server on. */
static int
list_others(const QuorumView *view, const QuorumMemberView **others)
{
	int			self = 0;
	int			count = 0;

	while (self < view->member_count && !view->members[self].is_self)
		self++;
	for (int i = 1; i <= view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[(self + i) % view->member_count];

		if (could_lead(member))
			others[count++] = member;
	}
	return count;
}

/* As a switchover without a name chooses (quorum_transfer.c). */
static void
put_best_first(const QuorumMemberView **others, int count)
{
	for (int i = 1; i < count; i++)
	{
		const QuorumMemberView *first = others[0];

		if (others[i]->lacks != first->lacks ? others[i]->lacks > first->lacks :
			others[i]->priority != first->priority ? others[i]->priority < first->priority :
			others[i]->stream_flush <= first->stream_flush)
			continue;
		others[0] = others[i];
		others[i] = first;
	}
}

static bool
refused_before(const PgqProbeResult *last, QuorumNodeId id)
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
could_lead(const QuorumMemberView *member)
{
	return !member->is_self && member->heard && member->member.kind == QUORUM_VOTER &&
		member->member.pg_port != 0;
}

/*
 * It lets nobody in at this moment, for example with hot_standby = off, and says nothing of
 * this node.  Members mostly have one language, as their data come from one server.
 */
static bool
is_closed(const char *reason)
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
is_refused(const QuorumMember *member, PgqProbeFailure *refusal)
{
	static PgqSource source;
	PgqSourceInfo facts;

	refusal->id = member->id;
	if (!pgq_source_init(&source, member->name, member->host, member->pg_port))
	{
		refusal->stream_failed = true;
		strlcpy(refusal->reason, source.conninfo_error, sizeof(refusal->reason));
		return true;
	}
	for (int tried = 0; tried < TRIES; tried++)
	{
		if (tried > 0)
			pgq_program_pause(TRY_AGAIN_MS);
		memset(&facts, 0, sizeof(facts));
		refusal->stream_failed = !pgq_source_allows_replication(&source, refusal->reason);
		if (refusal->stream_failed)
			continue;
		(void) pgq_source_probe(&source, &facts, refusal->reason);
		if (facts.may_rewind)
			return false;
		if (facts.is_standby || facts.term != 0)
			snprintf(refusal->reason, sizeof(refusal->reason),
					 "%s: the role lacks the grants for pg_rewind", source.name);
	}
	return !refusal->stream_failed || !is_closed(refusal->reason);
}

void
pgq_trial_look(void)
{
	static QuorumView view;
	static PgqSource source;
	PgqSourceInfo facts = {0};
	char		why[QUORUM_REASON_SIZE];

	if (!pgq_shmem_copy_view(&view))
		return;
	for (int i = 0; i < view.member_count; i++)
	{
		const QuorumMember *member = &view.members[i].member;

		if (member->id == view.leader && member->id != view.node_id &&
			pgq_source_init(&source, member->name, member->host, member->pg_port) &&
			pgq_source_probe(&source, &facts, why) != PGQ_SOURCE_NO_LEADER &&
			pgq_source_accepts_connection(&source, why))
			pg_atomic_write_u32(&pgq_shared->rewind_source_term, facts.term);
	}
}

/* What is news goes to the log, too. */
static void
publish(const PgqProbeResult *trial)
{
	static PgqProbeResult last;

	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	last = pgq_shared->probe_result;
	pgq_shared->probe_result = *trial;
	LWLockRelease(pgq_shared->lock);
	for (int i = 0; i < trial->count; i++)
	{
		const PgqProbeFailure *refusal = &trial->failures[i];
		bool		known = false;

		for (int j = 0; j < last.count; j++)
			known |= last.failures[j].id == refusal->id &&
				strcmp(last.failures[j].reason, refusal->reason) == 0;
		if (!known)
			ereport(LOG,
					(errmsg("quorum: this node could not %s another leader: %s",
							refusal->stream_failed ? "follow" : "rewind against", refusal->reason)));
	}
	if (trial->backup_blocker[0] != '\0' && strcmp(trial->backup_blocker, last.backup_blocker) != 0)
		ereport(LOG,
				(errmsg("quorum: no other node could copy this one: %s", trial->backup_blocker)));
}

static bool
answered_since(uint64 asked, PgqProbeResult *trial)
{
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	*trial = pgq_shared->probe_result;
	LWLockRelease(pgq_shared->lock);
	return trial->started_at >= asked;
}

/* Sessions that ask at the same time share one trial: each takes a place of background workers. */
static bool
ask(int errand_kind, PgqProbeResult *trial)
{
	BackgroundWorkerHandle *errand = NULL;
	uint64		now = pgq_now_mono();
	uint64		asked = pg_atomic_read_u64(&pgq_shared->probe_requested_at);
	bool		under_way = asked != 0 && now - asked < ANSWER_US && !answered_since(asked, trial);
	pid_t		pid;

	if (!under_way && pg_atomic_compare_exchange_u64(&pgq_shared->probe_requested_at, &asked, now))
	{
		asked = now;
		if (!pgq_errand_send(errand_kind, &errand))
			pg_atomic_write_u64(&pgq_shared->probe_requested_at, 0);
	}
	while (!answered_since(asked, trial) && pgq_now_mono() - now < ANSWER_US &&
		   pg_atomic_read_u64(&pgq_shared->probe_requested_at) != 0)
	{
		if (errand != NULL && GetBackgroundWorkerPid(errand, &pid) == BGWH_STOPPED)
			break;
		pgq_latch_sleep(POLL_MS);
	}
	return answered_since(asked, trial);
}

bool
pgq_trial_ask(PgqProbeResult *trial)
{
	return ask(PGQ_ERRAND_TRIAL, trial);
}

/* The one that another session has asked for may have been smaller. */
bool
pgq_trial_ask_all(PgqProbeResult *trial)
{
	return ask(PGQ_ERRAND_TRIAL_ALL, trial) &&
		(trial->probed_all || (ask(PGQ_ERRAND_TRIAL_ALL, trial) && trial->probed_all));
}
