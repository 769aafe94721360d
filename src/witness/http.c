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

#define RESTART_US		INT64CONST(1000000)
#define NODE_LATE_US	UINT64CONST(30000000)	/* as of the worker of a server */
#define FILES_MAX		4096	/* more than the node ever has open */

typedef struct Board
{
	uint32		changes;		/* of the snapshot (net/seqlock.h) */
	uint64		turned;			/* monotonic clock: the last turn of the node; 0 = none yet */
	HttpSnapshot snapshot;
} Board;

static Board *board;
static char addresses[lengthof(((WitnessSettings *) 0)->http_address)];
static pid_t port = -1;			/* the process; -1 = none */
static int	lifeline;			/* closed, it ends */
static uint64 started_at;

static void start(void);

/* ---- in the node ------------------------------------------------------------------------- */

/* What the members have said of themselves, as a follower compares it. */
static void
tell_lags(HttpSnapshot *snapshot)
{
	const QuorumView *view = &snapshot->view;
	QuorumLsn	end = 0;

	for (int i = 0; i < view->member_count; i++)
		if (view->members[i].is_leader)
			end = view->members[i].position.lsn;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		HttpMember *to = &snapshot->members[i];

		to->lag_known = end != 0 && member->replay_lsn != 0 && !member->diverged;
		to->lag_bytes = end > member->replay_lsn ? (int64) (end - member->replay_lsn) : 0;
	}
}

void
witness_http_tell(const char *kind, const char *name, const char *membership,
				  const QuorumView *view)
{
	HttpSnapshot *snapshot;

	if (board == NULL)
	{
		board = mmap(NULL, sizeof(Board), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS,
					 -1, 0);
		if (board == MAP_FAILED)
			pg_fatal("could not map memory: %m");
	}
	snapshot = &board->snapshot;
	pgq_changing_begin(&board->changes);
	snapshot->kind = kind;
	snapshot->version = PGQ_VERSION;
	snapshot->membership = membership;
	snapshot->taken_at = (int64) pgq_now_wall();
	strlcpy(snapshot->name, name, sizeof(snapshot->name));
	snapshot->takes_part = view != NULL;
	if (view != NULL)
	{
		snapshot->view = *view;
		tell_lags(snapshot);
	}
	snapshot->counts.frames_in = witness_counter(PGQ_COUNT_FRAMES_IN);
	snapshot->counts.frames_out = witness_counter(PGQ_COUNT_FRAMES_OUT);
	snapshot->counts.rejected_frames = witness_counter(PGQ_COUNT_REJECTED_AUTH) +
		witness_counter(PGQ_COUNT_REJECTED_GARBAGE) + witness_counter(PGQ_COUNT_REJECTED_IDENTITY);
	pgq_changing_end(&board->changes);
}

static void
end(void)
{
	(void) close(lifeline);
	(void) kill(port, SIGKILL);
	while (waitpid(port, NULL, 0) < 0 && errno == EINTR)
		;
	port = -1;
}

void
witness_http_open(const char *wanted)
{
	if (strcmp(wanted, addresses) == 0)
		return;
	if (port >= 0)
		end();
	strlcpy(addresses, wanted, sizeof(addresses));
	start();
}

QuorumTime
witness_http_deadline(void)
{
	return addresses[0] != '\0' && port < 0 ? (QuorumTime) started_at + RESTART_US : QUORUM_NEVER;
}

void
witness_http_step(void)
{
	__atomic_store_n(&board->turned, pgq_now_mono(), __ATOMIC_RELAXED);
	if (port >= 0 && waitpid(port, NULL, WNOHANG) == port)
	{
		(void) close(lifeline);
		port = -1;
		pgq_say("the process of the HTTP port has ended: starting another");
	}
	if ((QuorumTime) pgq_now_mono() >= witness_http_deadline())
		start();
}

/* ---- in the process of the port ----------------------------------------------------------- */

/* It serves nobody.  This process ends with the node, and goes on while that one stands still. */
static void
look_live(HttpLive *live)
{
	uint64		turned = __atomic_load_n(&board->turned, __ATOMIC_RELAXED);

	memset(live, 0, sizeof(*live));
	live->works = turned == 0 || pgq_now_mono() < turned + NODE_LATE_US;
}

static const HttpSnapshot *
look(HttpNeed need)
{
	static HttpSnapshot copy;

	(void) need;
	return pgq_changing_read(&board->changes, &copy, &board->snapshot, sizeof(copy)) ? &copy : NULL;
}

/* What it has of the node would keep the quorum port open, and the lock taken, behind its end. */
static void
forget_node(int keep)
{
	for (int fd = STDERR_FILENO + 1; fd < FILES_MAX; fd++)
		if (fd != keep)
			(void) close(fd);
}

static void
say(const char *text)
{
	pgq_say("%s", text);
}

static void
start(void)
{
	static const HttpHost host = {look_live, look, say};
	int			ends[2];

	started_at = pgq_now_mono();
	if (addresses[0] == '\0' || pipe(ends) != 0)
		return;
	fflush(NULL);
	port = fork();
	if (port == 0)
	{
		http_port_prepare();
		forget_node(ends[0]);
		http_port_run(addresses, ends[0], &host);
		_exit(0);
	}
	(void) close(ends[0]);
	lifeline = ends[1];
	if (port < 0)
		(void) close(ends[1]);
}
