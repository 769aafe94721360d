/*
 * http.c
 *	  The HTTP port of a witness, and of a deputy: a process of its own, which is told what the node
 *	  knows.
 *
 * The node writes to a board that both share, and never waits for who reads it.
 */
#include "witness.h"

#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "http/http.h"
#include "net/seqlock.h"

#define RESTART_DELAY_US		INT64CONST(1000000)
#define NODE_STALL_TIMEOUT_US	UINT64CONST(30000000)	/* as of the worker of a server */
#define FILES_MAX		4096	/* more than the node ever has open */

typedef struct SharedStatus
{
	uint32		sequence;		/* of the snapshot (net/seqlock.h) */
	uint64		last_loop_at;			/* monotonic clock: the last turn of the node; 0 = none yet */
	HttpSnapshot snapshot;
} SharedStatus;

static SharedStatus *shared_status;
static char addresses[lengthof(((WitnessSettings *) 0)->http_address)];
static pid_t http_pid = -1;			/* the process; -1 = none */
static int	lifeline;			/* closed, it ends */
static uint64 started_at;

static void start_http_process(void);

/* ---- in the node ------------------------------------------------------------------------- */

/* What the members have said of themselves, as a follower compares it. */
static void
compute_member_lags(HttpSnapshot *snapshot)
{
	const QuorumView *view = &snapshot->view;
	QuorumLsn	end = 0;

	for (int i = 0; i < view->member_count; i++)
		if (view->members[i].is_leader)
			end = view->members[i].position.lsn;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		HttpMemberStats *to = &snapshot->members[i];

		to->lag_known = end != 0 && member->replay_lsn != 0 && !member->diverged;
		to->lag_bytes = end > member->replay_lsn ? (int64) (end - member->replay_lsn) : 0;
	}
}

void
witness_http_publish_status(const char *kind, const char *name, const char *membership,
				  const QuorumView *view)
{
	HttpSnapshot *snapshot;

	if (shared_status == NULL)
	{
		shared_status = mmap(NULL, sizeof(SharedStatus), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS,
					 -1, 0);
		if (shared_status == MAP_FAILED)
			pg_fatal("could not map memory: %m");
	}
	snapshot = &shared_status->snapshot;
	pgq_seqlock_write_begin(&shared_status->sequence);
	snapshot->kind = kind;
	snapshot->version = PGQ_VERSION;
	snapshot->membership = membership;
	snapshot->taken_at = (int64) pgq_now_wall();
	strlcpy(snapshot->name, name, sizeof(snapshot->name));
	snapshot->is_member = view != NULL;
	if (view != NULL)
	{
		snapshot->view = *view;
		compute_member_lags(snapshot);
	}
	snapshot->counts.frames_in = witness_counter(PGQ_COUNT_FRAMES_IN);
	snapshot->counts.frames_out = witness_counter(PGQ_COUNT_FRAMES_OUT);
	snapshot->counts.rejected_frames = witness_counter(PGQ_COUNT_REJECTED_AUTH) +
		witness_counter(PGQ_COUNT_REJECTED_GARBAGE) + witness_counter(PGQ_COUNT_REJECTED_IDENTITY);
	pgq_seqlock_write_end(&shared_status->sequence);
}

static void
stop_http_process(void)
{
	(void) close(lifeline);
	(void) kill(http_pid, SIGKILL);
	while (waitpid(http_pid, NULL, 0) < 0 && errno == EINTR)
		;
	http_pid = -1;
}

void
witness_http_set_addresses(const char *wanted)
{
	if (strcmp(wanted, addresses) == 0)
		return;
	if (http_pid >= 0)
		stop_http_process();
	strlcpy(addresses, wanted, sizeof(addresses));
	start_http_process();
}

QuorumTime
witness_http_deadline(void)
{
	return addresses[0] != '\0' && http_pid < 0 ? (QuorumTime) started_at + RESTART_DELAY_US : QUORUM_NEVER;
}

void
witness_http_tick(void)
{
	__atomic_store_n(&shared_status->last_loop_at, pgq_now_mono(), __ATOMIC_RELAXED);
	if (http_pid >= 0 && waitpid(http_pid, NULL, WNOHANG) == http_pid)
	{
		(void) close(lifeline);
		http_pid = -1;
		pgq_say("the process of the HTTP port has ended: starting another");
	}
	if ((QuorumTime) pgq_now_mono() >= witness_http_deadline())
		start_http_process();
}

/* ---- in the process of the port ----------------------------------------------------------- */

/* It serves nobody.  This process ends with the node, and goes on while that one stands still. */
static void
get_live_status(HttpLiveStatus *live)
{
	uint64		last_loop_at = __atomic_load_n(&shared_status->last_loop_at, __ATOMIC_RELAXED);

	memset(live, 0, sizeof(*live));
	live->worker_alive = last_loop_at == 0 || pgq_now_mono() < last_loop_at + NODE_STALL_TIMEOUT_US;
}

static const HttpSnapshot *
get_snapshot(HttpSnapshotLevel need)
{
	static HttpSnapshot copy;

	(void) need;
	return pgq_seqlock_read(&shared_status->sequence, &copy, &shared_status->snapshot, sizeof(copy)) ? &copy : NULL;
}

/* What it has of the node would keep the quorum port open, and the lock taken, behind its end. */
static void
close_inherited_fds(int keep)
{
	for (int fd = STDERR_FILENO + 1; fd < FILES_MAX; fd++)
		if (fd != keep)
			(void) close(fd);
}

static void
log_message(const char *text)
{
	pgq_say("%s", text);
}

static void
start_http_process(void)
{
	static const HttpCallbacks host = {get_live_status, get_snapshot, log_message};
	int			ends[2];

	started_at = pgq_now_mono();
	if (addresses[0] == '\0' || pipe(ends) != 0)
		return;
	fflush(NULL);
	http_pid = fork();
	if (http_pid == 0)
	{
		http_server_setup_signals();
		close_inherited_fds(ends[0]);
		http_server_run(addresses, ends[0], &host);
		_exit(0);
	}
	(void) close(ends[0]);
	lifeline = ends[1];
	if (http_pid < 0)
		(void) close(ends[1]);
}
