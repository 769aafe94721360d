/*
 * up_http.c
 *	  Answer health checks until the server has started.
 *
 * Waiting and copying can take hours, and a container runtime must not take that for a hang.  A
 * child process runs the ordinary HTTP server as a node that is no member, so /liveness returns 200
 * and /readiness returns 503.
 */
#include "up.h"

#include <signal.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "core/quorum_assert.h"
#include "http/http.h"

static HttpSnapshot snapshot = {.kind = "member", .version = PGQ_VERSION, .membership = "none"};
static pid_t http_pid;			/* 0 = not running */

/*
 * Report a failed assertion of the consensus code, which the HTTP server calls.
 */
void
quorum_assert_failed(const char *condition, const char *file, int line)
{
	pg_fatal("internal error: invariant violated at %s:%d: %s", file, line, condition);
}

static void
get_live_status(HttpLiveStatus *live)
{
	*live = (HttpLiveStatus) {.worker_alive = true};
}

static const HttpSnapshot *
get_snapshot(HttpSnapshotLevel need)
{
	snapshot.taken_at = time(NULL) * INT64CONST(1000000);
	return &snapshot;
}

static void
log_message(const char *text)
{
	pg_log_info("%s", text);
}

/*
 * Start the HTTP process if quorum.http_address is declared.  It exits when this process does.
 */
void
up_http_start(const Up *up)
{
	static const HttpCallbacks callbacks = {get_live_status, get_snapshot, log_message};
	const char *addresses = setup_given_value(&up->setup, "quorum.http_address", "");
	HttpAddress parsed[HTTP_ADDRESSES_MAX];

	if (http_address_parse_list(addresses, parsed) <= 0)
		return;
	strlcpy(snapshot.name, up->setup.name, sizeof(snapshot.name));
	http_pid = fork_tied_child(NULL, SIGTERM);
	if (http_pid != 0)
		return;
	http_server_setup_signals();
	http_server_run(addresses, -1, &callbacks);
	_exit(EXIT_FINE);
}

/*
 * Stop the HTTP process, so that the server can take over the port.  A child of the process that
 * started it may call this too; the parent must then repeat the call to reap it.
 */
void
up_http_stop(void)
{
	if (http_pid != 0 && kill(http_pid, SIGTERM) == 0)
		(void) waitpid(http_pid, NULL, 0);
	http_pid = 0;
}
