/*
 * witness_http.c
 *	  HTTP endpoint of a witness or deputy.
 *
 * Requests are served by a child process, so that HTTP clients can neither delay nor crash the
 * voting process.  The parent publishes its status in anonymous shared memory under a sequence
 * lock, and never waits for the child.  It restarts the child if it exits.
 */
#include "witness.h"

#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "core/quorum_lag.h"
#include "http/http.h"
#include "net/seqlock.h"
#include "shared/processes.h"

#define RESTART_DELAY_US		INT64CONST(1000000)
/* /liveness fails if the main loop stalls this long; same limit as for a quorum worker */
#define NODE_STALL_TIMEOUT_US	UINT64CONST(30000000)

typedef struct SharedStatus
{
	uint32		sequence;		/* sequence lock that protects the snapshot (net/seqlock.h) */
	uint64		last_loop_at;	/* monotonic time of the parent's last loop iteration; 0 = none
								 * yet */
	HttpSnapshot snapshot;
} SharedStatus;

static SharedStatus *shared_status;
static char addresses[lengthof(((WitnessSettings *) 0)->http_address)];
static pid_t http_pid = -1;		/* PID of the HTTP process; -1 = not running */
static int	lifeline;			/* write end of a pipe; the child exits when it is closed */
static uint64 started_at;

static void start_http_process(void);

/* ---- in the parent process ---- */

/*
 * Copy this node's status into the memory shared with the HTTP process.  "view" is the cluster
 * state as this node knows it, or NULL if the node is not a member.  "kind" and "membership" are
 * stored as pointers, so they must be string constants.
 *
 * The first call creates the shared memory, and must precede the other witness_http_* calls.
 */
void
witness_http_publish_status(const char *kind, const char *name, const char *membership,
							const QuorumView *view)
{
	HttpSnapshot *snapshot;

	if (shared_status == NULL)
	{
		shared_status =
			mmap(NULL, sizeof(SharedStatus), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS,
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
		snapshot->view = *view;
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
	(void) pgq_wait_for_child(http_pid);
	http_pid = -1;
}

/*
 * Set the addresses to listen on, restarting the HTTP process if they have changed.  An empty
 * string disables HTTP.
 */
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

/*
 * Return the monotonic time at which the HTTP process should be restarted, or QUORUM_NEVER if it is
 * running or disabled.
 */
QuorumTime
witness_http_restart_deadline(void)
{
	return addresses[0] != '\0' &&
		http_pid < 0 ? (QuorumTime) started_at + RESTART_DELAY_US : QUORUM_NEVER;
}

/*
 * Record that the main loop is alive, and restart the HTTP process if it has exited.  Call this in
 * every iteration of the main loop.
 */
void
witness_http_mark_alive_and_respawn(void)
{
	__atomic_store_n(&shared_status->last_loop_at, pgq_now_mono(), __ATOMIC_RELAXED);

	/* "pg_quorum up --exec" leaves us another child, which must be reaped too. */
	if (waitpid(-1, NULL, WNOHANG) == http_pid && http_pid >= 0)
	{
		(void) close(lifeline);
		http_pid = -1;
		pgq_say("the HTTP server process has exited, restarting it");
	}
	if ((QuorumTime) pgq_now_mono() >= witness_http_restart_deadline())
		start_http_process();
}

/* ---- in the HTTP process ---- */

/*
 * HTTP callback: report whether the parent's main loop has run recently.  This detects a hung
 * parent; if the parent exits, the HTTP process exits too.  The other fields of *live are zero,
 * because this program only votes and never accepts database clients.
 */
static void
get_live_status(HttpLiveStatus *live)
{
	uint64		last_loop_at = __atomic_load_n(&shared_status->last_loop_at, __ATOMIC_RELAXED);

	memset(live, 0, sizeof(*live));
	live->worker_alive = last_loop_at == 0 || pgq_now_mono() < last_loop_at + NODE_STALL_TIMEOUT_US;
}

/*
 * HTTP callback: return a private copy of the published snapshot, or NULL if no consistent copy
 * could be read.  The lag is computed here, so that it grows while the parent is stalled.
 */
static const HttpSnapshot *
get_snapshot(HttpSnapshotLevel need)
{
	static HttpSnapshot copy;

	if (!pgq_seqlock_read(&shared_status->sequence, &copy, &shared_status->snapshot, sizeof(copy)))
		return NULL;
	for (int i = 0; copy.is_member && i < copy.view.member_count; i++)
		copy.members[i].lag = quorum_lag_of_member(&copy.view, &copy.view.members[i],
												   (QuorumTime) pgq_now_boot(),
												   (QuorumLocalWal) {0, 0});
	return &copy;
}

static void
log_message(const char *text)
{
	pgq_say("%s", text);
}

/*
 * Fork the HTTP process, unless HTTP is disabled.  If that fails,
 * witness_http_mark_alive_and_respawn() retries after RESTART_DELAY_US.
 */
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
		/* Otherwise the quorum port and the directory lock would outlive the parent. */
		pgq_close_inherited_files(ends[0]);
		http_server_run(addresses, ends[0], &host);
		_exit(0);
	}
	(void) close(ends[0]);
	lifeline = ends[1];
	if (http_pid < 0)
		(void) close(ends[1]);
}
