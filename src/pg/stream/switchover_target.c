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
#define STOP_LIMIT_US	UINT64CONST(3000000)

#define POLL_MS			20

/* A member that runs answers each heartbeat. */
#define GONE_HEARTBEATS	3
#define GONE_LIMIT_US	UINT64CONST(5000000)

/* The command has a session of its own for each change. */
#define WITHOUT_CHECK \
	"To switch over without this check, run in one session: SET quorum.switchover_check = off; SELECT quorum.switchover('%s');"

static bool check = true;

static const PgqProbeFailure *refusal_of(const PgqProbeResult *trial, QuorumNodeId id);

void
pgq_successor_init(void)
{
	DefineCustomBoolVariable("quorum.switchover_check",
							 "Refuses a switchover to a member that the others could not follow.",
							 "Off: the leader hands over without trying the connections.",
							 &check, true, PGC_USERSET, 0, NULL, NULL, NULL);
}

/* As the core chooses (quorum_transfer.c). */
static bool
is_better(const QuorumMemberView *member, const QuorumMemberView *than)
{
	if (member->lacks != than->lacks)
		return member->lacks < than->lacks;
	if (member->priority != than->priority)
		return member->priority > than->priority;
	return member->stream_flush > than->stream_flush;
}

/*
 * Of those that could lead (with this name, unless it is empty) the best one that this server could
 * follow; refusal: of another one, or NULL.
 */
static const QuorumMemberView *
find_best(const QuorumView *view, const PgqProbeResult *trial, const char *name,
		  const PgqProbeFailure **refusal, const char **refused)
{
	const QuorumMemberView *best = NULL;

	*refusal = NULL;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		const PgqProbeFailure *its = refusal_of(trial, member->member.id);

		if (member->is_self || member->member.kind != QUORUM_VOTER || !member->heard ||
			(name[0] != '\0' && strcmp(name, member->member.name) != 0))
			continue;
		if (its != NULL)
		{
			*refusal = its;
			*refused = member->member.name;
		}
		else if (best == NULL || is_better(member, best))
			best = member;
	}
	return best;
}

/* A member that has just died counts as heard for a lease, and refuses every connection. */
static bool
is_gone(QuorumNodeId id)
{
	static QuorumView view;
	QuorumTime	heartbeat = pgq_guc_heartbeat_us();
	uint64		until = pgq_now_mono() + Min((GONE_HEARTBEATS + 1) * heartbeat, GONE_LIMIT_US);

	while (pgq_now_mono() < until && pgq_shmem_copy_view(&view))
	{
		const QuorumMemberView *member = quorum_view_find(&view, id);

		if (member != NULL && member->heard_ago_us >= GONE_HEARTBEATS * heartbeat)
			return true;
		pgq_latch_sleep(POLL_MS);
	}
	return false;
}

static void
choose_followed(const QuorumView *view, char *name)
{
	static PgqProbeResult trial;
	const QuorumMemberView *best;
	const PgqProbeFailure *refusal;
	const char *refused;

	/* a trial that has not ended tells nothing */
	if (!check || !pgq_connection_probe_request_all(&trial))
		return;
	best = find_best(view, &trial, name, &refusal, &refused);
	if (refusal == NULL)
		return;
	if (best == NULL && is_gone(refusal->id))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("member \"%s\" does not answer, so it cannot lead", refused),
				 errdetail("%s", refusal->reason),
				 errhint("Switch over when it streams again: see quorum.members.")));
	if (best == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this member could not follow \"%s\" after a switchover", refused),
				 errdetail("%s", refusal->reason),
				 errhint("Correct that first: quorum.check() shows every such problem. " WITHOUT_CHECK, refused)));
	strlcpy(name, best->member.name, QUORUM_NAME_SIZE);
}

const QuorumMemberView *
pgq_successor_lacking(const QuorumView *view, const char *name)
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
pgq_successor_await_slots(const char *name, uint64 until)
{
	static QuorumView view;
	const QuorumMemberView *lacking;
	const char *missing;

	if (!check)
		return false;
	for (;;)
	{
		if (!pgq_shmem_copy_view(&view) || view.role != QUORUM_ROLE_LEADER)
			return true;

		/* a slot that was made a moment ago: the worker has not looked yet */
		if (view.slots == pgq_logical_slots_sum())
		{
			lacking = pgq_successor_lacking(&view, name);
			if (lacking == NULL)
				return true;
			if (pgq_now_mono() >= until)
				break;
		}
		else if (pgq_now_mono() >= until)
			return true;
		pgq_latch_sleep(POLL_MS);
	}
	missing = pgq_logical_slots_missing(lacking->slots);
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("member \"%s\" does not have logical replication slot %s yet",
					lacking->member.name, missing != NULL ? missing : "of this leader"),
			 errdetail("After a switchover its subscriber could not continue, and would have to copy its tables again."),
			 lacking->slots == PGQ_SLOTS_NEVER ?
			 errhint("Its configuration keeps it from copying slots: set hot_standby_feedback and sync_replication_slots to on there. " WITHOUT_CHECK, lacking->member.name) :
			 errhint("Try again in some seconds. If nobody needs the slot, drop it. " WITHOUT_CHECK, lacking->member.name)));
}

/* E14: the member has said so itself, or others have tried.  A leader that is no better may go. */
static void
refuse_lacking(const QuorumView *view, const char *name)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	QuorumDegradation here = self != NULL ? self->lacks & QUORUM_DEGRADED_SEVERE : 0;

	/* This server will follow, which is tried next: where one is enough, the others need not. */
	QuorumDegradation grave = QUORUM_DEGRADED_SEVERE &
		~(view->sync.need <= 1 ? QUORUM_DEGRADED_FOLLOWERS : 0);

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		char		lacks[2 * QUORUM_REASON_SIZE];

		if (strcmp(member->member.name, name) != 0 || member->is_self ||
			(member->lacks & grave) <= here)
			continue;
		quorum_lacks_text(member->lacks, lacks, sizeof(lacks));
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("clients could not work with \"%s\" after a switchover", name),
				 errdetail("%s", lacks),
				 errhint("Correct that first: the server log there says more. " WITHOUT_CHECK, name)));
	}
}

void
pgq_successor_choose(const QuorumView *view, char *name)
{
	if (check)
		refuse_lacking(view, name);
	choose_followed(view, name);
}

bool
pgq_successor_known(void)
{
	static uint64 asked = 0;
	static bool sent = false;
	BackgroundWorkerHandle *errand;
	bool		known;

	if (asked == 0)
	{
		asked = pgq_now_mono();
		sent = check && pgq_maintenance_start_worker(PGQ_TASK_PROBE_BEST, &errand);
	}
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	known = pgq_shared->probe_result.best_first && pgq_shared->probe_result.started_at >= asked;
	LWLockRelease(pgq_shared->lock);
	return known || !sent || pgq_now_mono() - asked >= STOP_LIMIT_US;
}

/* Where nobody could be followed, this server is wrong, or all are: then anybody leads. */
QuorumNodeId
pgq_successor_best(void)
{
	static QuorumView view;
	static PgqProbeResult trial;
	const QuorumMemberView *best;
	const PgqProbeFailure *refusal;
	const char *refused;

	if (!check || !pgq_shmem_copy_view(&view))
		return QUORUM_NO_NODE;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	trial = pgq_shared->probe_result;
	LWLockRelease(pgq_shared->lock);
	best = find_best(&view, &trial, "", &refusal, &refused);
	return refusal != NULL && best != NULL ? best->member.id : QUORUM_NO_NODE;
}

/* One that lacks the grants for a rewind can be followed. */
static const PgqProbeFailure *
refusal_of(const PgqProbeResult *trial, QuorumNodeId id)
{
	for (int i = 0; i < trial->count; i++)
	{
		if (trial->failures[i].id == id && trial->failures[i].stream_failed)
			return &trial->failures[i];
	}
	return NULL;
}
