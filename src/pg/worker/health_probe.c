/*
 * health_probe.c
 *	  Connect to the local server periodically to verify that it accepts sessions.
 *
 * A server can reject every new session while its postmaster, WAL and existing sessions are fine.
 * For example, the host may have reached its process limit, or systemd-logind may have removed
 * shared memory when the owner logged out.  Only a new session reveals this (rule G7, hazard H271).
 *
 * A probe costs a process, about as much as a hundred heartbeats, so routine probes are rare.  A
 * failed login (see session_errors.c) or a fault of another member triggers one within a second.
 * Probes leave no lines in the server log, and end before they open a database (see
 * health_probe_backend.c).
 *
 * The quorum worker runs one nonblocking probe at a time over the Unix socket.  The probe succeeds
 * when the server asks for a password or sends ReadyForQuery.  If pg_hba.conf rejects a connection
 * method, we use the next method for up to an hour, because each rejection is logged.
 *
 * Only failures that are specific to this server count.  Too many connections, a full lock table,
 * or a server that is starting up would affect another leader in the same way.
 */
#include "postgres.h"

#include <pwd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "access/xlog.h"
#include "libpq/pqcomm.h"
#include "port/pg_bswap.h"
#include "postmaster/postmaster.h"

#include "base/shmem.h"
#include "core/quorum_members.h"
#include "preflight/preflight.h"
#include "health/health.h"
#include "worker.h"

#define PROBE_INTERVAL_US		UINT64CONST(20000000)
#define RETRY_INTERVAL_US		UINT64CONST(1000000)	/* used after a refusal, and while the
														 * server starts */
#define PROBE_TIMEOUT_US		UINT64CONST(10000000)	/* generous, because a slow server is not a
														 * failed one */
#define LEADER_UNRESPONSIVE_US	UINT64CONST(15000000)	/* a leader is unresponsive after this
														 * long */
#define STANDBY_UNRESPONSIVE_US	UINT64CONST(2000000)	/* a standby is unresponsive after this
														 * long */

/* How often to return to the first connection method. */
#define METHOD_RESET_US	UINT64CONST(3600000000)
#define REFUSALS_MAX	3

/* A standby restarts after this many refusals.  By then its leader has tested itself too. */
#define RESTART_REFUSALS_MIN	8

/*
 * Connection methods in the order tried, from the least intrusive to the one that pg_hba.conf
 * cannot reject.
 */
typedef enum ProbeMethod
{
	METHOD_REPLICATION,			/* needs none of max_connections */
	METHOD_DATABASE,
	METHOD_SSL_REQUEST			/* SSLRequest only: a backend is forked and replies before
								 * authentication */
} ProbeMethod;

typedef enum ProbeResult
{
	RESULT_PENDING,				/* no complete response yet */
	RESULT_ACCEPTED,
	RESULT_NOT_AUTHORIZED,		/* this role may not connect with this method */
	RESULT_INCONCLUSIVE,		/* a failure that says nothing about this server's health */
	RESULT_TIMEOUT,				/* no response within PROBE_TIMEOUT_US */
	RESULT_REFUSED
} ProbeResult;

/*
 * Role to connect as: the name of the server's OS user, usually a superuser.  Empty if it has no
 * name.
 */
static char probe_role[NAMEDATALEN];

static struct
{
	int			sock;			/* -1 if no probe is in progress */
	uint64		started_at;
	uint64		next_at;
	uint64		tested_at;		/* start of the last probe that has ended */
	ProbeMethod method;
	uint64		method_reset_at;
	char		buffer[4096];	/* received bytes that are not yet parsed */
	size_t		length;
	char		reason[QUORUM_REASON_SIZE];
	int			refusals;		/* number of consecutive refusals */
	uint64		timed_out_since;	/* start of the first of consecutive timed-out probes; 0 if the
									 * last did not time out */
	bool		has_succeeded;	/* a probe has succeeded since the worker started */
}			probe = {.sock = -1};

static void start_probe(uint64 now);
static size_t build_startup_packet(char *request, size_t size);
static ProbeResult read_response(void);
static ProbeResult parse_response(void);
static ProbeResult classify_error_response(const char *fields, size_t length);
static void finish_probe(ProbeResult result, uint64 now);
static void maybe_restart_standby(void);

/*
 * Look up the OS user name to connect as.  Called at postmaster start rather than in the quorum
 * worker, because the lookup can block on a directory service.
 */
void
pgq_health_probe_look_up_os_user(void)
{
	struct passwd *owner = getpwuid(geteuid());

	strlcpy(probe_role, owner != NULL ? owner->pw_name : "", sizeof(probe_role));
}

/* Start the next probe no later than RETRY_INTERVAL_US after the previous one. */
void
pgq_health_probe_schedule_soon(void)
{
	probe.next_at = Min(probe.next_at, probe.started_at + RETRY_INTERVAL_US);
}

/* Return true if a probe that started at or after the given monotonic time has ended. */
bool
pgq_health_probe_has_run_since(uint64 since)
{
	return probe.tested_at >= since;
}

/* Start a probe if one is due, and process any response.  Never blocks. */
void
pgq_health_probe_poll(void)
{
	uint64		now = pgq_now_mono();
	ProbeResult result;

	if (probe.sock < 0 && now >= probe.next_at)
		start_probe(now);
	if (probe.sock >= 0)
	{
		result = read_response();
		if (result == RESULT_PENDING && now - probe.started_at >= PROBE_TIMEOUT_US)
			result = RESULT_TIMEOUT;
		if (result != RESULT_PENDING)
			finish_probe(result, now);
	}
}

/*
 * Return true if new sessions are refused or get no response, so that this server should not be the
 * leader.
 *
 * A standby reports this as soon as one probe is slow or refused.  A leader reports it after
 * REFUSALS_MAX refusals, or after probes have timed out for LEADER_UNRESPONSIVE_US and no client
 * has obtained a session in that time; otherwise it is merely slow or busy.
 */
bool
pgq_health_probe_is_unresponsive(bool is_leader)
{
	uint64		since = probe.timed_out_since != 0 ? probe.timed_out_since :
		probe.sock >= 0 ? probe.started_at : 0;

	if (probe.refusals >= (is_leader ? REFUSALS_MAX : 1))
		return true;
	if (since == 0)
		return false;
	if (!is_leader)
		return pgq_now_mono() -
			since >= (probe.has_succeeded ? STANDBY_UNRESPONSIVE_US : STANDBY_UNRESPONSIVE_US / 2);
	return probe.timed_out_since != 0 && pgq_now_mono() - since >= LEADER_UNRESPONSIVE_US &&
		pg_atomic_read_u64(&pgq_health_shared->last_session_at) < since;
}

/* Connect to the local Unix socket and send the startup packet, without blocking. */
static void
start_probe(uint64 now)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	const char *directories = Unix_socket_directories ? Unix_socket_directories : "";
	char		request[256];
	size_t		length;

	if (probe.method_reset_at == 0 || now - probe.method_reset_at >= METHOD_RESET_US)
	{
		probe.method = probe_role[0] != '\0' ? METHOD_REPLICATION : METHOD_SSL_REQUEST;
		probe.method_reset_at = now;
	}
	probe.next_at = now + PROBE_INTERVAL_US;
	probe.started_at = now;
	probe.length = 0;

	/*
	 * Use the first socket directory.  Skip the probe if that is quoted or in the abstract
	 * namespace.
	 */
	if (directories[0] != '/' ||
		snprintf(address.sun_path, sizeof(address.sun_path), "%.*s/.s.PGSQL.%d",
				 (int) strcspn(directories, ", "), directories, PostPortNumber) >=
		(int) sizeof(address.sun_path))
	{
		probe.tested_at = now;
		return;
	}
	length = build_startup_packet(request, sizeof(request));
	probe.sock = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (probe.sock < 0)
		return;

	/* A full listen queue means that the postmaster hangs, which collect_local_facts.c detects. */
	if (connect(probe.sock, (struct sockaddr *) &address, sizeof(address)) != 0)
		finish_probe(RESULT_INCONCLUSIVE, now);
	else
	{
		/*
		 * Ignore errors: if the server has already closed the connection, we can still read its
		 * reason.
		 */
		(void) send(probe.sock, request, length, MSG_NOSIGNAL);
	}
}

/*
 * Build the startup packet or SSLRequest for the current method, and return its length.  The format
 * is length, protocol code, and for a startup packet name/value pairs that end with an empty name.
 */
static size_t
build_startup_packet(char *request, size_t size)
{
	uint32		code =
		pg_hton32(probe.method == METHOD_SSL_REQUEST ? NEGOTIATE_SSL_CODE : PG_PROTOCOL(3, 0));
	uint32		total;
	size_t		length = 8;

	memset(request, 0, size);
	if (probe.method != METHOD_SSL_REQUEST)
	{
		length += sprintf(request + length, "user") + 1;
		length += sprintf(request + length, "%s", probe_role) + 1;
		length += sprintf(request + length, "application_name") + 1;
		length += sprintf(request + length, "%s", PGQ_HEALTH_PROBE_APPNAME) + 1;
		length += sprintf(request + length, probe.method == METHOD_REPLICATION ? "replication" :
						  "database") + 1;
		length += sprintf(request + length, probe.method == METHOD_REPLICATION ? "true" :
						  "postgres") + 1;
		length++;
	}
	total = pg_hton32((uint32) length);
	memcpy(request, &total, 4);
	memcpy(request + 4, &code, 4);
	return length;
}

/* Read and parse what the server has sent.  Returns RESULT_PENDING if more data is needed. */
static ProbeResult
read_response(void)
{
	for (;;)
	{
		ssize_t		got = recv(probe.sock, probe.buffer + probe.length,
							   sizeof(probe.buffer) - probe.length, MSG_DONTWAIT);
		ProbeResult result;

		if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
			return RESULT_PENDING;
		if (got <= 0)
		{
			/* The server closed the connection without sending a complete response. */
			strlcpy(probe.reason, "no answer", sizeof(probe.reason));
			return RESULT_REFUSED;
		}
		probe.length += got;
		result = parse_response();
		if (result != RESULT_PENDING)
			return result;
		if (probe.length == sizeof(probe.buffer))
			return RESULT_INCONCLUSIVE;
	}
}

/*
 * Parse the complete protocol messages in the buffer.  Returns RESULT_PENDING if none is decisive.
 */
static ProbeResult
parse_response(void)
{
	uint32		length;
	uint32		code;
	size_t		at = 0;

	if (probe.method == METHOD_SSL_REQUEST && probe.buffer[0] != 'E')
		return RESULT_ACCEPTED;
	for (; probe.length - at >= 5; at += 1 + length)
	{
		const char *message = probe.buffer + at;

		memcpy(&length, message + 1, 4);
		length = pg_ntoh32(length);

		/* If fork() fails, the postmaster sends 'E' and plain text, without a length word. */
		if (message[0] == 'E' && length > 0xFFFFFF)
		{
			snprintf(probe.reason, sizeof(probe.reason), "%.*s", (int) (probe.length - at - 1),
					 message + 1);
			probe.reason[strcspn(probe.reason, "\n")] = '\0';
			return RESULT_REFUSED;
		}
		if (length < 4 || length >= sizeof(probe.buffer))
			return RESULT_INCONCLUSIVE;
		if (probe.length - at < 1 + length)
			break;
		if (message[0] == 'E')
			return classify_error_response(message + 5, length - 4);
		if (message[0] == 'R' && length >= 8)
		{
			memcpy(&code, message + 5, 4);
			if (code != 0)
				return RESULT_ACCEPTED;	/* the server asks for authentication */
		}
		if (message[0] == 'Z')
			return RESULT_ACCEPTED;
	}
	memmove(probe.buffer, probe.buffer + at, probe.length - at);
	probe.length -= at;
	return RESULT_PENDING;
}

/*
 * Classify an ErrorResponse by its SQLSTATE, and save its message.  Each field is a type byte and a
 * null-terminated string, and a zero byte ends the list.
 */
static ProbeResult
classify_error_response(const char *fields, size_t length)
{
	const char *sqlstate = "";
	const char *file = "";

	if (length == 0 || fields[length - 1] != '\0')
		return RESULT_INCONCLUSIVE;
	for (const char *field = fields; field < fields + length && field[0] != '\0';
		 field += strnlen(field, fields + length - field) + 1)
	{
		if (field[0] == 'C')
			sqlstate = field + 1;
		else if (field[0] == 'F')
			file = field + 1;
		else if (field[0] == 'M')
			strlcpy(probe.reason, field + 1, sizeof(probe.reason));
	}

	/* pg_hba.conf rejects this connection method. */
	if (strncmp(sqlstate, "28", 2) == 0)
		return RESULT_NOT_AUTHORIZED;

	/*
	 * A full lock table is also reported as "out of shared memory", but is not this server's fault.
	 */
	if (strncmp(sqlstate, "53", 2) == 0 && strcmp(file, "lock.c") == 0)
	{
		pgq_lock_hog_launch_terminator();
		return RESULT_INCONCLUSIVE;
	}

	/*
	 * Insufficient resources other than too many connections, a system error, or a shared catalog
	 * that is unreadable (42501) or corrupt.
	 */
	if ((strncmp(sqlstate, "53", 2) == 0 && strcmp(sqlstate, "53300") != 0) ||
		strncmp(sqlstate, "58", 2) == 0 || strcmp(sqlstate, "42501") == 0 ||
		strcmp(sqlstate, "XX001") == 0 || strcmp(sqlstate, "XX002") == 0)
		return RESULT_REFUSED;
	return RESULT_INCONCLUSIVE;
}

/*
 * Close the probe's connection, record the result, and schedule the next probe.  Logs when the
 * server starts or stops refusing sessions.
 */
static void
finish_probe(ProbeResult result, uint64 now)
{
	bool		was_failing = probe.refusals >= REFUSALS_MAX;

	close(probe.sock);
	probe.sock = -1;
	probe.tested_at = probe.started_at;
	if (result != RESULT_TIMEOUT)
		probe.timed_out_since = 0;
	else
	{
		probe.timed_out_since = probe.timed_out_since != 0 ? probe.timed_out_since :
			probe.started_at;
		probe.next_at = now;
	}
	if (result == RESULT_NOT_AUTHORIZED && probe.method != METHOD_SSL_REQUEST)
	{
		probe.method++;
		probe.next_at = now;
	}
	if (result == RESULT_ACCEPTED)
	{
		probe.has_succeeded = true;
		probe.refusals = 0;
	}
	else if (result == RESULT_REFUSED)
	{
		probe.refusals++;
		probe.next_at = now + RETRY_INTERVAL_US;
	}
	else if (result == RESULT_INCONCLUSIVE && !probe.has_succeeded)
	{
		/* Without hot standby no probe ever succeeds, so this result must end a series. */
		probe.refusals = 0;
		probe.next_at = now + RETRY_INTERVAL_US;
	}
	if (!was_failing && probe.refusals >= REFUSALS_MAX)
		ereport(WARNING,
				(errmsg("quorum: this server refuses new sessions: %s", probe.reason),
				 errdetail("If this server is a standby, it restarts automatically. If it is "
						   "the leader, it hands over leadership, unless the other members "
						   "also refuse new sessions."),
				 errhint("Check the operating system's limits on processes and memory. Also "
						 "check that RemoveIPC is off in logind.conf, because it removes "
						 "shared memory when a user logs out.")));
	else if (was_failing && probe.refusals == 0)
		ereport(LOG, (errmsg("quorum: this server accepts new sessions again")));
	if (probe.refusals >= REFUSALS_MAX)
		maybe_restart_standby();
}

/*
 * Restart a standby that refuses sessions, since it serves no readers and would be useless as a
 * leader.  The restarts are staggered by node ID, because the leader needs the standbys'
 * acknowledgements.
 *
 * A restart is no cure if the leader has the same fault, or if the fault has existed since this
 * server started.
 */
static void
maybe_restart_standby(void)
{
	const QuorumView *view = pgq_engine_view();
	const QuorumMemberView *leader = pgq_engine_running() ?
		quorum_view_find(view, view->leader) : NULL;

	if (leader == NULL || leader->is_self || !RecoveryInProgress() || !probe.has_succeeded ||
		(leader->lacks & QUORUM_DEGRADED_SESSIONS) != 0)
		return;
	if (probe.refusals >= RESTART_REFUSALS_MIN + 3 * (int) (view->node_id % 5))
		pgq_request_restart(PGQ_RESTART_IMMEDIATE, "it refuses new sessions");
}
