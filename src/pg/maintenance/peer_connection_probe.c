/*
 * peer_connection_probe.c
 *	  Test the connections, files and programs that this server would need after a failover.
 *
 * This finds a changed password or a missing pg_hba.conf line while the cluster is still healthy.
 * We connect to possible leaders as the walreceiver and a rewind would, with the same options,
 * files and programs, and add the tests of local_probe.c.  Probes run
 * in the maintenance worker, which blocking_tasks_worker.c schedules and backends can request.  The
 * result is stored in pgq_shared->probe_result under pgq_shared->lock.
 *
 * All connections of a probe are made at once, so it takes one login's time with any cluster size.
 * A periodic probe connects to only two members, so that the load on an idle server does not grow
 * either.  These probes rotate through the member list.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "access/xlog.h"
#include "libpq-fe.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/files.h"
#include "base/program.h"
#include "base/remote_query.h"
#include "core/quorum_members.h"
#include "credentials/certificate_files.h"
#include "datadir/rejoin_data_files.h"
#include "blocking_tasks_and_probes.h"
#include "rejoin/rejoin.h"
#include "shared/libpq_env.h"
#include "stream/follow_leader.h"
#include "stream/walreceiver_timeouts.h"

#define PROBED_MEMBERS_MAX	2	/* per periodic probe, in addition to those that failed last time */
#define ATTEMPTS_MAX		2	/* a restarting member rejects connections briefly */
#define RETRY_DELAY_MS		500
#define CROWDED_DELAY_MS	50	/* before another attempt to get a walsender */
#define REQUEST_TIMEOUT_US	UINT64CONST(8000000)	/* a slower probe does not hold up the next */
#define POLL_MS				20
#define NEW_RULES_APPLICATION	PGQ_PROGRAM_NAME " new rules"

typedef enum TestResult
{
	TEST_PASSED,
	TEST_FAILED,
	TEST_NOT_POSSIBLE,			/* the member rejects every connection for now */
	TEST_CROWDED				/* it has no free walsender */
} TestResult;

/* The connections with which a member is tested. */
typedef enum TestKind
{
	TEST_STREAM,
	TEST_QUORUM_PORT,
	TEST_REWIND,
	TEST_KIND_COUNT
} TestKind;

static int	list_leader_candidates(const QuorumView *view, const QuorumMemberView **candidates);
static bool failed_in_last_probe(const PgqProbeResult *last, QuorumNodeId id);
static void probe_members(const QuorumMember **members, int count, PgqProbeResult *result);
static void publish_probe_result(const PgqProbeResult *result);
static void announce_new_access_rules(TimestampTz since);

/*
 * Test whether this server could stream and rewind from the members selected by "scope", and
 * publish the result.  Members that failed the previous probe are tested again.
 * Runs in the maintenance worker, because it can block.
 */
void
pgq_connection_probe_members_and_publish(PgqProbeScope scope)
{
	static QuorumView view;
	static PgqProbeResult result;
	static PgqProbeResult last;
	const QuorumMemberView *candidates[QUORUM_MAX_NODES];
	const QuorumMember *chosen[QUORUM_MAX_NODES];
	int			chosen_count = 0;
	int			count;
	int			first;

	memset(&result, 0, sizeof(result));
	result.started_at = pgq_now_mono();
	result.reloaded_at = PgReloadTime;
	if (!pgq_shmem_copy_view(&view))
		return;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	last = pgq_shared->probe_result;
	LWLockRelease(pgq_shared->lock);

	count = list_leader_candidates(&view, candidates);
	result.probed_all = scope == PGQ_PROBE_SCOPE_ALL || count <= PROBED_MEMBERS_MAX;
	result.next_index =
		last.next_index + (scope == PGQ_PROBE_SCOPE_ROTATING ? PROBED_MEMBERS_MAX : 0);
	first = scope == PGQ_PROBE_SCOPE_ROTATING && count > 0 ? last.next_index % count : 0;
	for (int i = 0; i < count; i++)
	{
		const QuorumMember *member = &candidates[(first + i) % count]->member;

		if (scope == PGQ_PROBE_SCOPE_ALL || i < PROBED_MEMBERS_MAX ||
			failed_in_last_probe(&last, member->id))
			chosen[chosen_count++] = member;
	}
	probe_members(chosen, chosen_count, &result);
	pgq_local_probe_run_all_tests(&result);
	publish_probe_result(&result);
	announce_new_access_rules(Max(last.reloaded_at, PgStartTime));
}

/*
 * Send a short message to the other members, as the application name of a login.  The login must
 * need no database, because the change to be announced may have made that fail.  May block.
 */
void
pgq_connection_probe_log_in_to_others(const char *application_name)
{
	static QuorumView view;

	if (!pgq_shmem_copy_view(&view))
		return;
	for (int i = 0; i < view.member_count; i++)
	{
		const QuorumMember *member = &view.members[i].member;
		PgqSource	source = {0};

		if (view.members[i].is_self || !view.members[i].heard || member->pg_port == 0 ||
			!pgq_rejoin_peer_init_conninfo(&source, member->name, member->host, member->pg_port))
			continue;
		pgq_conninfo_add(&source.conninfo, "application_name", application_name);
		pgq_rejoin_peer_log_in(&source);
	}
}

/* Have the other members start a probe.  Runs in the maintenance worker. */
void
pgq_connection_probe_request_from_others(void)
{
	pgq_connection_probe_log_in_to_others(NEW_RULES_APPLICATION);
}

/* Have the others probe if we have loaded a new pg_hba.conf or certificate after "since". */
static void
announce_new_access_rules(TimestampTz since)
{
	struct stat file;
	TimestampTz changed_at;

	if (stat(HbaFileName, &file) != 0)
		return;
	changed_at = pgq_certificate_is_custom() ? PgReloadTime :
		time_t_to_timestamptz(file.st_ctim.tv_sec) + file.st_ctim.tv_nsec / 1000;
	if (changed_at > since && changed_at <= PgReloadTime)
		pgq_connection_probe_request_from_others();
}

/* Start a probe if another member announces new access rules.  Called at a walsender's login. */
void
pgq_connection_probe_on_login(const char *application_name)
{
	if (application_name != NULL && strcmp(application_name, NEW_RULES_APPLICATION) == 0)
		pgq_maintenance_probe_soon();
}

/* Return true if any test of the probe has failed. */
bool
pgq_connection_probe_has_failed(const PgqProbeResult *result)
{
	return result->count > 0 || result->restart_blocker[0] != '\0' ||
		result->rewind_blocker[0] != '\0' || result->clone_blocker[0] != '\0' ||
		result->backup_blocker[0] != '\0';
}

/*
 * List the other members that could become leader, in member list order starting after this server.
 * Returns their number.
 */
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

		if (pgq_connection_probe_applies_to(member))
			candidates[count++] = member;
	}
	return count;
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

/*
 * Return true if the member is another voter with data, is reachable, and is not being rewound or
 * cloned.  Such members are reported elsewhere.
 */
bool
pgq_connection_probe_applies_to(const QuorumMemberView *member)
{
	return !member->is_self && member->heard && member->member.kind == QUORUM_VOTER &&
		member->member.pg_port != 0 && !member->recovering;
}

/*
 * Fill in tests[], indexed by TestKind, with the two connections that this server needs to follow
 * the member.
 *
 * The first has the walreceiver's addresses and options.  Only the proof of our identity is left
 * out, because it would end a running stream (rule K1).  The second, to the quorum port, is needed
 * after a restart: a stateful firewall lets the existing connection continue.
 */
static void
prepare_following(const QuorumMember *member, PgqRemoteRequest *tests)
{
	char	   *conninfo = pgq_conninfo_for_wal_fetch(member, PGQ_PROGRAM_NAME,
													  &tests[TEST_STREAM].error);

	if (conninfo == NULL)
		return;
	tests[TEST_STREAM].conninfo = psprintf("%s replication=true dbname=replication", conninfo);
	tests[TEST_STREAM].sql = "IDENTIFY_SYSTEM";
	tests[TEST_QUORUM_PORT].conninfo = psprintf("%s port=%u", conninfo, member->quorum_port);
}

/* Evaluate the tests of prepare_following().  Sets "reason" if they have failed. */
static TestResult
judge_following(const QuorumMember *member, const PgqRemoteRequest *tests, char *reason)
{
	const char *system = tests[TEST_STREAM].value;
	char	   *error = tests[TEST_STREAM].error;
	char	   *code;

	if (error == NULL && (system == NULL || strtou64(system, NULL, 10) != GetSystemIdentifier()))
		error = "the server at its address has another system identifier";
	else if (error == NULL && tests[TEST_QUORUM_PORT].error != NULL)
		error = psprintf("its quorum port %u accepts no new connection", member->quorum_port);
	if (error == NULL)
		return TEST_PASSED;
	error = pstrdup(pgq_remote_error_cause(error, member->pg_port));

	/* It starts or stops, or has no hot standby. */
	if (strstr(error, ":  57P03: ") != NULL)
		return TEST_NOT_POSSIBLE;
	if (strstr(error, ":  53300: ") != NULL)
		return TEST_CROWDED;
	code = strstr(error, ":  ");
	if (code != NULL && strlen(code) > strlen(":  XXXXX: "))
		memmove(code + 3, code + 10, strlen(code + 10) + 1);
	snprintf(reason, QUORUM_REASON_SIZE, "%s: %.*s", member->name, (int) strcspn(error, "\n"), error);
	return TEST_FAILED;
}

/*
 * Return true, and set "reason", if this server could not follow the member.  Can block.  The
 * calling session keeps its environment, which dblink may need.
 */
bool
pgq_connection_probe_cannot_follow(const QuorumMember *member, char *reason)
{
	PgqRemoteRequest tests[TEST_KIND_COUNT] = {0};

	PG_TRY();
	{
		prepare_following(member, tests);
		pgq_remote_run_requests(tests, lengthof(tests), PGQ_STREAM_CONNECT_MS);
	}
	PG_CATCH();
	{
		libpq_env_restore();
		PG_RE_THROW();
	}
	PG_END_TRY();
	libpq_env_restore();
	return judge_following(member, tests, reason) == TEST_FAILED;
}

/*
 * Run the queries with which a rewind from the member begins (see examine() in rejoin.c), and
 * return the result of pgq_rejoin_peer_try_rewind().  *term is set to the term that the member
 * leads, or 0.
 */
static PgqSourceStatus
test_rewind(const QuorumMember *member, QuorumTerm *term, char *reason)
{
	PgqSource	source = {0};
	PgqLinks	tablespaces;
	StringInfoData history = {0};
	PgqSourceInfo info = {.tablespaces = &tablespaces, .history = &history};
	PgqSourceStatus status = PGQ_SOURCE_NO_LEADER;

	if (pgq_rejoin_peer_init_conninfo(&source, member->name, member->host, member->pg_port))
		status = pgq_rejoin_peer_query_leader_status(&source, &info, reason);
	*term = info.term;
	if (status == PGQ_SOURCE_QUERY_FAILED || (status == PGQ_SOURCE_NO_LEADER && !info.is_standby))
		return status;
	return pgq_rejoin_peer_try_rewind(member->name, member->host, member->pg_port, false, reason);
}

/*
 * Evaluate the tests of one member, and fill in *failure.  *is_final is set to whether another
 * attempt would be useless.  A delayed standby is never rewound.
 *
 * The parallel trial of a rewind uses only the most likely database.  If it has not passed, we take
 * the steps of a real rewind, which also try the others.
 */
static TestResult
judge_member(const QuorumMember *member, const PgqRemoteRequest *tests, PgqProbeFailure *failure,
			 bool *is_final)
{
	TestResult	stream = judge_following(member, tests, failure->reason);
	PgqSourceStatus trial = PGQ_SOURCE_READY;
	QuorumTerm	term;

	failure->id = member->id;
	failure->stream_failed = stream == TEST_FAILED;
	if (stream == TEST_PASSED && !pgq_shared->is_delayed &&
		(tests[TEST_REWIND].conninfo == NULL || tests[TEST_REWIND].error != NULL))
		trial = test_rewind(member, &term, failure->reason);
	*is_final = trial == PGQ_SOURCE_QUERY_FAILED;
	return trial == PGQ_SOURCE_READY ? stream : TEST_FAILED;
}

/*
 * Add the members that this server could not stream or rewind from to result->failures.  Overwrites
 * members[].
 *
 * The other members often probe at the same time, and must share the leader's spare walsenders.  If
 * none becomes free, we may be using the only one, so that is no failure.
 */
static void
probe_members(const QuorumMember **members, int count, PgqProbeResult *result)
{
	int			crowded_attempts = count;

	for (int attempt = 1; count > 0; attempt++)
	{
		PgqRemoteRequest tests[QUORUM_MAX_NODES * TEST_KIND_COUNT] = {0};
		int			remaining = 0;
		int			delay_ms = 0;

		for (int i = 0; i < count; i++)
		{
			prepare_following(members[i], &tests[i * TEST_KIND_COUNT]);
			if (!pgq_shared->is_delayed)
				pgq_rejoin_peer_prepare_trial(members[i],
											  &tests[i * TEST_KIND_COUNT + TEST_REWIND]);
		}
		pgq_remote_run_requests(tests, count * TEST_KIND_COUNT, PGQ_STREAM_CONNECT_MS);
		for (int i = 0; i < count; i++)
		{
			bool		is_final;
			TestResult	outcome = judge_member(members[i], &tests[i * TEST_KIND_COUNT],
											   &result->failures[result->count], &is_final);

			if (outcome == TEST_FAILED && (is_final || attempt >= ATTEMPTS_MAX))
				result->count++;
			else if (outcome == TEST_FAILED ||
					 (outcome == TEST_CROWDED && attempt < crowded_attempts))
			{
				members[remaining++] = members[i];
				delay_ms = Max(delay_ms,
							   outcome == TEST_FAILED ? RETRY_DELAY_MS : CROWDED_DELAY_MS);
			}
			else if (outcome != TEST_PASSED)
				pg_atomic_fetch_or_u32(&pgq_shared->probe_soon, PGQ_PROBE_INCONCLUSIVE);
		}
		count = remaining;
		pgq_program_pause(delay_ms);
	}
}

/*
 * Check whether the leader responds and has a connection free for a rewind.  If so, store its term
 * in pgq_shared->rewind_source_term.  Runs in the maintenance worker.
 */
void
pgq_connection_probe_rewind_source(void)
{
	static QuorumView view;
	const QuorumMemberView *leader =
		pgq_shmem_copy_view(&view) ? quorum_view_find(&view, view.leader) : NULL;
	QuorumTerm	term;
	char		reason[QUORUM_REASON_SIZE];

	if (leader != NULL && view.leader != view.node_id &&
		test_rewind(&leader->member, &term, reason) != PGQ_SOURCE_NO_LEADER)
		pg_atomic_write_u32(&pgq_shared->rewind_source_term, term);
}

/* Log why an operation would fail, unless the previous probe found the same reason. */
static void
log_new_blocker(const char *operation, const char *reason, const char *previous)
{
	if (reason[0] != '\0' && strcmp(reason, previous) != 0)
		ereport(LOG,
				(errmsg("quorum: %s would fail: %s", operation, reason),
				 errdetail("A routine test found this problem. The operation was not attempted."),
				 errhint("Correct the cause before the next switchover or failover.")));
}

/*
 * Store a probe result in shared memory, and log the failures that the previous result did not
 * have.
 *
 * Probes can overlap.  The result is discarded if a later probe has already finished, because a
 * backend may not have read that one yet.
 */
static void
publish_probe_result(const PgqProbeResult *result)
{
	static PgqProbeResult last;

	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	last = pgq_shared->probe_result;
	if (result->started_at < last.started_at)
	{
		LWLockRelease(pgq_shared->lock);
		return;
	}
	pgq_shared->probe_result = *result;
	LWLockRelease(pgq_shared->lock);
	pgq_shmem_wake_worker();	/* the next election must know the result (rule E20) */
	for (int i = 0; i < result->count; i++)
	{
		const PgqProbeFailure *failure = &result->failures[i];
		bool		known = false;

		for (int j = 0; j < last.count; j++)
			known |= last.failures[j].id == failure->id &&
				strcmp(last.failures[j].reason, failure->reason) == 0;
		if (!known)
			ereport(LOG,
					(errmsg("quorum: after a leader change, this member would be unable to %s "
							"the new leader: %s",
							failure->stream_failed ? "follow" : "rewind against", failure->reason),
					 errdetail("A routine connection test found this problem. The leader has not "
							   "changed."),
					 errhint("Correct the cause before the next switchover or failover.")));
	}
	log_new_blocker(result->cannot_start ? "the next start of this member" : "applying a setting",
					result->restart_blocker, last.restart_blocker);
	log_new_blocker("a rewind of this member", result->rewind_blocker, last.rewind_blocker);
	log_new_blocker("cloning this member", result->clone_blocker, last.clone_blocker);
	log_new_blocker("cloning another member from this one", result->backup_blocker, last.backup_blocker);
}

/* Copy the latest result, and return true if it is of a full probe started since requested_at. */
static bool
copy_result_started_since(uint64 requested_at, PgqProbeResult *result)
{
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	*result = pgq_shared->probe_result;
	LWLockRelease(pgq_shared->lock);
	return result->started_at >= requested_at && result->probed_all;
}

/*
 * Wait up to timeout_ms for the result of a probe of all members that starts after this call.
 * Returns false if none arrives.  Called in a backend.
 *
 * Only one requested probe runs at a time, to save background worker slots.  The callers that have
 * arrived in the meantime share the next one.
 */
bool
pgq_connection_probe_request_all_and_wait(PgqProbeResult *result, int timeout_ms)
{
	BackgroundWorkerHandle *handle = NULL;
	uint64		called_at = pgq_now_mono();
	pid_t		pid;

	while (!copy_result_started_since(called_at, result))
	{
		uint64		requested_at = pg_atomic_read_u64(&pgq_shared->probe_requested_at);
		uint64		now = pgq_now_mono();
		bool		is_idle = requested_at <= result->started_at ||
			now - requested_at >= REQUEST_TIMEOUT_US;

		if ((now - called_at) / 1000 >= (uint64) timeout_ms)
			return false;
		if (handle == NULL && is_idle &&
			pg_atomic_compare_exchange_u64(&pgq_shared->probe_requested_at, &requested_at, now) &&
			!pgq_maintenance_worker_start(PGQ_TASK_PROBE_ALL, &handle))
		{
			pg_atomic_write_u64(&pgq_shared->probe_requested_at, 0);
			if (now - called_at >= PGQ_WORKER_SLOT_TIMEOUT_US)
				return false;
		}
		if (handle != NULL && GetBackgroundWorkerPid(handle, &pid) == BGWH_STOPPED)
		{
			(void) copy_result_started_since(called_at, result);
			return result->started_at >= called_at;	/* it may be of a later periodic probe */
		}
		pgq_latch_sleep(POLL_MS);
	}
	return true;
}
