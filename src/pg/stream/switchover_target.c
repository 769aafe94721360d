/*
 * switchover_target.c
 *	  Before a planned change of the leader: could the members follow the next one?
 *
 * Streams that exist need neither a password, nor a certificate that is still valid, nor a line in
 * pg_hba.conf.  So a cluster may look well whose members can follow nobody else.  A leader that
 * handed its term over then would end the service, and could not take it back.
 *
 * It tries its own connections to the others: all members have one role, and files for one purpose.
 *
 * Rules: H272.
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/guc.h"
#include "core/quorum_members.h"
#include "core/quorum_words.h"
#include "maintenance/maintenance.h"
#include "slotsync/slotsync.h"
#include "switchover_target.h"

/* How long a server that is to stop serves on for it. */
#define PROBE_TIMEOUT_US	UINT64CONST(3000000)

#define POLL_MS			20

/* A member that runs answers each heartbeat. */
#define DOWN_HEARTBEATS	3
#define DOWN_TIMEOUT_US	UINT64CONST(5000000)

/* The command has a session of its own for each change. */
#define SKIP_CHECK_HINT \
	"To switch over without this check, run in one session: SET quorum.switchover_check = off; SELECT quorum.switchover('%s');"

static bool switchover_check = true;

static const PgqProbeFailure *find_stream_refusal(const PgqProbeResult *probe, QuorumNodeId id);

void
pgq_switchover_check_init(void)
{
	DefineCustomBoolVariable("quorum.switchover_check",
							 "Refuses a switchover to a member that the others could not follow.",
							 "Off: the leader hands over without trying the connections.",
							 &switchover_check, true, PGC_USERSET, 0, NULL, NULL, NULL);
}

/* As the core chooses (quorum_transfer.c). */
static bool
is_better_target(const QuorumMemberView *member, const QuorumMemberView *other)
{
	if (member->lacks != other->lacks)
		return member->lacks < other->lacks;
	if (member->priority != other->priority)
		return member->priority > other->priority;
	return member->stream_flush > other->stream_flush;
}

/*
 * Of those that could lead (with this name, unless it is empty) the best one that this server could
 * follow; refusal: of another one, or NULL.
 */
static const QuorumMemberView *
find_best_target(const QuorumView *view, const PgqProbeResult *probe, const char *name,
		  const PgqProbeFailure **refusal, const char **refused_name)
{
	const QuorumMemberView *best = NULL;

	*refusal = NULL;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		const PgqProbeFailure *member_refusal = find_stream_refusal(probe, member->member.id);

		if (member->is_self || member->member.kind != QUORUM_VOTER || !member->heard ||
			(name[0] != '\0' && strcmp(name, member->member.name) != 0))
			continue;
		if (member_refusal != NULL)
		{
			*refusal = member_refusal;
			*refused_name = member->member.name;
		}
		else if (best == NULL || is_better_target(member, best))
			best = member;
	}
	return best;
}

/* A member that has just died counts as heard for a lease, and refuses every connection. */
static bool
confirm_member_down(QuorumNodeId id)
{
	static QuorumView view;
	QuorumTime	heartbeat = pgq_guc_heartbeat_us();
	uint64		until = pgq_now_mono() + Min((DOWN_HEARTBEATS + 1) * heartbeat, DOWN_TIMEOUT_US);

	while (pgq_now_mono() < until && pgq_shmem_copy_view(&view))
	{
		const QuorumMemberView *member = quorum_view_find(&view, id);

		if (member != NULL && member->heard_ago_us >= DOWN_HEARTBEATS * heartbeat)
			return true;
		pgq_latch_sleep(POLL_MS);
	}
	return false;
}

static void
choose_connectable_target(const QuorumView *view, char *name)
{
	static PgqProbeResult probe;
	const QuorumMemberView *best;
	const PgqProbeFailure *refusal;
	const char *refused_name;

	/* a trial that has not ended tells nothing */
	if (!switchover_check || !pgq_connection_probe_request_all(&probe))
		return;
	best = find_best_target(view, &probe, name, &refusal, &refused_name);
	if (refusal == NULL)
		return;
	if (best == NULL && confirm_member_down(refusal->id))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("member \"%s\" does not answer, so it cannot lead", refused_name),
				 errdetail("%s", refusal->reason),
				 errhint("Switch over when it streams again: see quorum.members.")));
	if (best == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this member could not follow \"%s\" after a switchover", refused_name),
				 errdetail("%s", refusal->reason),
				 errhint("Correct that first: quorum.check() shows every such problem. " SKIP_CHECK_HINT, refused_name)));
	strlcpy(name, best->member.name, QUORUM_NAME_SIZE);
}

const QuorumMemberView *
pgq_switchover_target_missing_slots(const QuorumView *view, const char *name)
{
	const QuorumMemberView *lacking = NULL;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (member->is_self || member->member.kind != QUORUM_VOTER || !member->heard ||
			member->member.left_out || member->stream_term != view->term ||
			(name[0] != '\0' && strcmp(name, member->member.name) != 0))
			continue;
		if ((member->lacks & QUORUM_DEGRADED_SLOTS) == 0)
			return NULL;
		lacking = member;
	}
	return lacking;
}

bool
pgq_switchover_wait_for_slots(const char *name, uint64 until)
{
	static QuorumView view;
	const QuorumMemberView *lacking;
	const char *missing;

	if (!switchover_check)
		return false;
	for (;;)
	{
		if (!pgq_shmem_copy_view(&view) || view.role != QUORUM_ROLE_LEADER)
			return true;

		/* a slot that was made a moment ago: the worker has not looked yet */
		if (view.slots == pgq_failover_slots_hash())
		{
			lacking = pgq_switchover_target_missing_slots(&view, name);
			if (lacking == NULL)
				return true;
			if (pgq_now_mono() >= until)
				break;
		}
		else if (pgq_now_mono() >= until)
			return true;
		pgq_latch_sleep(POLL_MS);
	}
	missing = pgq_failover_slots_missing_names(lacking->slots);
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("member \"%s\" does not have logical replication slot %s yet",
					lacking->member.name, missing != NULL ? missing : "of this leader"),
			 errdetail("After a switchover its subscriber could not continue, and would have to copy its tables again."),
			 lacking->slots == PGQ_SLOTS_SYNC_DISABLED ?
			 errhint("Its configuration keeps it from copying slots: set hot_standby_feedback and sync_replication_slots to on there. " SKIP_CHECK_HINT, lacking->member.name) :
			 errhint("Try again in some seconds. If nobody needs the slot, drop it. " SKIP_CHECK_HINT, lacking->member.name)));
}

/* E14: the member has said so itself, or others have tried.  A leader that is no better may go. */
static void
reject_degraded_target(const QuorumView *view, const char *name)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	QuorumDegradation local_degradation = self != NULL ? self->lacks & QUORUM_DEGRADED_SEVERE : 0;

	/* This server will follow, which is tried next: where one is enough, the others need not. */
	QuorumDegradation severe = QUORUM_DEGRADED_SEVERE &
		~(view->sync.need <= 1 ? QUORUM_DEGRADED_FOLLOWERS : 0);

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		char		lacks[2 * QUORUM_REASON_SIZE];

		if (strcmp(member->member.name, name) != 0 || member->is_self ||
			(member->lacks & severe) <= local_degradation)
			continue;
		quorum_lacks_text(member->lacks, lacks, sizeof(lacks));
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("clients could not work with \"%s\" after a switchover", name),
				 errdetail("%s", lacks),
				 errhint("Correct that first: the server log there says more. " SKIP_CHECK_HINT, name)));
	}
}

void
pgq_switchover_choose_target(const QuorumView *view, char *name)
{
	if (switchover_check)
		reject_degraded_target(view, name);
	choose_connectable_target(view, name);
}

bool
pgq_switchover_poll_target_probe(void)
{
	static uint64 requested_at = 0;
	static bool launched = false;
	BackgroundWorkerHandle *handle;
	bool		finished;

	if (requested_at == 0)
	{
		requested_at = pgq_now_mono();
		launched = switchover_check && pgq_maintenance_start_worker(PGQ_TASK_PROBE_BEST, &handle);
	}
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	finished = pgq_shared->probe_result.best_first && pgq_shared->probe_result.started_at >= requested_at;
	LWLockRelease(pgq_shared->lock);
	return finished || !launched || pgq_now_mono() - requested_at >= PROBE_TIMEOUT_US;
}

/* Where nobody could be followed, this server is wrong, or all are: then anybody leads. */
QuorumNodeId
pgq_switchover_best_probed_target(void)
{
	static QuorumView view;
	static PgqProbeResult probe;
	const QuorumMemberView *best;
	const PgqProbeFailure *refusal;
	const char *refused_name;

	if (!switchover_check || !pgq_shmem_copy_view(&view))
		return QUORUM_NO_NODE;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	probe = pgq_shared->probe_result;
	LWLockRelease(pgq_shared->lock);
	best = find_best_target(&view, &probe, "", &refusal, &refused_name);
	return refusal != NULL && best != NULL ? best->member.id : QUORUM_NO_NODE;
}

/* One that lacks the grants for a rewind can be followed. */
static const PgqProbeFailure *
find_stream_refusal(const PgqProbeResult *probe, QuorumNodeId id)
{
	for (int i = 0; i < probe->count; i++)
	{
		if (probe->failures[i].id == id && probe->failures[i].stream_failed)
			return &probe->failures[i];
	}
	return NULL;
}
