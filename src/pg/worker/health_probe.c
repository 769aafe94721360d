/*
 * health_probe.c
 *	  Opens a session to this server now and then: does it still let clients in?
 *
 * A server may refuse every new session while its postmaster, its WAL and the sessions that it has
 * are well: its host lets it make no more processes, or systemd-logind has removed its shared
 * memory when its owner logged out.  Only a session shows that.
 *
 * Each costs a process, as much as a hundred heartbeats.  So a server is asked every few seconds,
 * and no line of its log tells of that (health_session.c).
 *
 * One at a time, through its Unix socket, and no longer than until the server asks for a password
 * or is ready for queries.  Who may enter how is for pg_hba.conf to say: a way that is refused
 * there is not tried again for an hour, as each refusal is a line in the server log.
 *
 * What counts is a refusal for which this server alone can be blamed.  Too many connections, a
 * role or a database that is missing, a table of locks that is full, a server that starts: another
 * leader would do the same.
 *
 * Rules: G4, H271.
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
#include "preflight/preflight.h"
#include "health/health.h"
#include "worker.h"

#define PROBE_INTERVAL_US		UINT64CONST(10000000)
#define RETRY_INTERVAL_US		UINT64CONST(1000000)	/* after a refusal, and while the server starts */
#define PROBE_TIMEOUT_US		UINT64CONST(10000000)	/* a slow server refuses nobody */
#define LEADER_UNRESPONSIVE_US		UINT64CONST(15000000)	/* no session has got an answer: of a leader, ... */
#define STANDBY_UNRESPONSIVE_US		UINT64CONST(2000000)	/* ... and of a standby, which nobody misses */
#define METHOD_RESET_US			UINT64CONST(3600000000)
#define REFUSALS_MAX		3

/* From the one that touches least to the one that nobody can forbid. */
typedef enum ProbeMethod
{
	METHOD_REPLICATION,			/* no database, and so no trigger on logins */
	METHOD_DATABASE,
	METHOD_SSL_REQUEST					/* asks for encryption: a process answers, and looks at nothing */
} ProbeMethod;

typedef enum ProbeResult
{
	RESULT_PENDING,				/* not yet */
	RESULT_ACCEPTED,
	RESULT_NOT_AUTHORIZED,			/* for this role in this way */
	RESULT_INCONCLUSIVE,				/* says nothing about this server */
	RESULT_TIMEOUT,				/* for as long as anybody would wait */
	RESULT_REFUSED
} ProbeResult;

/* That of the system's user, mostly a superuser; empty = the user has no name. */
static char probe_role[NAMEDATALEN];

static struct
{
	int			sock;			/* -1: no session is under way */
	uint64		started_at;
	uint64		next_at;
	ProbeMethod			method;
	uint64		method_reset_at;
	char		buffer[4096];		/* what the server said, and was not understood yet */
	size_t		length;
	char		reason[QUORUM_REASON_SIZE];
	int			refusals;		/* in a row */
	uint64		timed_out_since;	/* the first of those in a row that got no answer; 0 = they do */
	bool		has_succeeded;		/* once, since this server started */
}			probe = {.sock = -1};

static void start_probe(uint64 now);
static size_t build_startup_packet(char *request, size_t size);
static ProbeResult read_response(void);
static ProbeResult parse_response(void);
static ProbeResult classify_error_response(const char *fields, size_t length);
static void finish_probe(ProbeResult result, uint64 now);
static void maybe_restart_standby(void);

/* Asking for the name may take a while where a directory service knows it. */
void
pgq_health_probe_init(void)
{
	struct passwd *owner = getpwuid(geteuid());

	strlcpy(probe_role, owner != NULL ? owner->pw_name : "", sizeof(probe_role));
}

bool
pgq_health_probe_poll_failure(void)
{
	uint64		now = pgq_now_mono();
	ProbeResult		result;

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
	return probe.refusals >= REFUSALS_MAX;
}

/*
 * A standby that has to wait for one session does not offer itself.  A leader gives up only when
 * several have waited and nobody else was let in either: else it is slow, or busy.
 */
bool
pgq_health_probe_is_unresponsive(bool is_leader)
{
	uint64		since = probe.timed_out_since != 0 ? probe.timed_out_since :
		probe.sock >= 0 ? probe.started_at : 0;

	if (since == 0)
		return !is_leader && probe.refusals > 0;
	if (!is_leader)
		return pgq_now_mono() - since >= (probe.has_succeeded ? STANDBY_UNRESPONSIVE_US : STANDBY_UNRESPONSIVE_US / 2);
	return probe.has_succeeded && probe.timed_out_since != 0 && pgq_now_mono() - since >= LEADER_UNRESPONSIVE_US &&
		pg_atomic_read_u64(&pgq_health_shared->last_session_at) < since;
}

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

	/* the first one; it may be quoted, or in the abstract namespace: then nobody is asked */
	if (directories[0] != '/' ||
		snprintf(address.sun_path, sizeof(address.sun_path), "%.*s/.s.PGSQL.%d",
				 (int) strcspn(directories, ", "), directories, PostPortNumber) >=
		(int) sizeof(address.sun_path))
		return;
	length = build_startup_packet(request, sizeof(request));
	probe.sock = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (probe.sock < 0)
		return;

	/* a queue that is full is the business of local_state.c: the postmaster hangs */
	if (connect(probe.sock, (struct sockaddr *) &address, sizeof(address)) != 0)
		finish_probe(RESULT_INCONCLUSIVE, now);
	else
	{
		/* a server that has refused and closed meanwhile has said why: that can still be read */
		(void) send(probe.sock, request, length, MSG_NOSIGNAL);
	}
}

/* Length, code, then names and values, and an empty name. */
static size_t
build_startup_packet(char *request, size_t size)
{
	uint32		code = pg_hton32(probe.method == METHOD_SSL_REQUEST ? NEGOTIATE_SSL_CODE : PG_PROTOCOL(3, 0));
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

static ProbeResult
read_response(void)
{
	for (;;)
	{
		ssize_t		got = recv(probe.sock, probe.buffer + probe.length,
							   sizeof(probe.buffer) - probe.length, MSG_DONTWAIT);
		ProbeResult		result;

		if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
			return RESULT_PENDING;
		if (got <= 0)
		{
			/* it ended without a word, or in the middle of one */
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

		/* a postmaster that cannot make a process says so in words alone */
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
				return RESULT_ACCEPTED;	/* it wants a password */
		}
		if (message[0] == 'Z')
			return RESULT_ACCEPTED;
	}
	memmove(probe.buffer, probe.buffer + at, probe.length - at);
	probe.length -= at;
	return RESULT_PENDING;
}

/* Each field is a letter and a text with its end, and there is one more end. */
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

	/* authorization, a database that is missing or closed to this role */
	if (strncmp(sqlstate, "28", 2) == 0 || strncmp(sqlstate, "3D", 2) == 0 ||
		strncmp(sqlstate, "42", 2) == 0)
		return RESULT_NOT_AUTHORIZED;

	/* PostgreSQL says "out of shared memory" of this, too */
	if (strncmp(sqlstate, "53", 2) == 0 && strcmp(file, "lock.c") == 0)
	{
		pgq_lock_table_request_report();
		return RESULT_INCONCLUSIVE;
	}

	/* resources but for connections, and the system */
	if ((strncmp(sqlstate, "53", 2) == 0 && strcmp(sqlstate, "53300") != 0) ||
		strncmp(sqlstate, "58", 2) == 0)
		return RESULT_REFUSED;
	return RESULT_INCONCLUSIVE;
}

/*
 * A fault that is there from the start is no reason to give up: whoever resigns restarts in place,
 * and would do so again and again.
 */
static void
finish_probe(ProbeResult result, uint64 now)
{
	bool		was_failing = probe.refusals >= REFUSALS_MAX;

	close(probe.sock);
	probe.sock = -1;
	if (result != RESULT_TIMEOUT)
		probe.timed_out_since = 0;
	else
	{
		probe.timed_out_since = probe.timed_out_since != 0 ? probe.timed_out_since : probe.started_at;
		probe.next_at = now;
	}
	if (result == RESULT_NOT_AUTHORIZED && probe.method != METHOD_SSL_REQUEST)
	{
		probe.method++;
		probe.next_at = now;
	}
	if (result == RESULT_ACCEPTED || result == RESULT_NOT_AUTHORIZED)
	{
		probe.has_succeeded = true;
		probe.refusals = 0;
	}
	else if (result == RESULT_REFUSED && probe.has_succeeded)
	{
		probe.refusals++;
		probe.next_at = now + RETRY_INTERVAL_US;
	}
	else if (result == RESULT_INCONCLUSIVE && !probe.has_succeeded)
		probe.next_at = now + RETRY_INTERVAL_US;
	if (!was_failing && probe.refusals >= REFUSALS_MAX)
		ereport(WARNING,
				(errmsg("quorum: this server refuses new sessions: %s", probe.reason),
				 errdetail("A leader in this state gives its term up when the others can elect without it. A standby restarts in place."),
				 errhint("See whether the system limits its processes or memory, or removes shared memory when a user logs out (RemoveIPC in logind.conf).")));
	else if (was_failing && probe.refusals == 0)
		ereport(LOG, (errmsg("quorum: this server accepts new sessions again")));
	if (probe.refusals >= REFUSALS_MAX)
		maybe_restart_standby();
}

/*
 * It serves no readers, and would lead like this.  Not all at once: the leader needs their
 * acknowledgements.
 */
static void
maybe_restart_standby(void)
{
	QuorumNodeId leader;
	QuorumNodeId self = pgq_shared->boot_node_id;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	leader = pgq_shared->view.leader;
	LWLockRelease(pgq_shared->lock);
	if (leader != QUORUM_NO_NODE && leader != self && RecoveryInProgress() &&
		probe.refusals >= REFUSALS_MAX + 5 * (int) (self % 5))
		pgq_request_restart(PGQ_RESTART_IMMEDIATE, "it refuses new sessions");
}
