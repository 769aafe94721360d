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

#define INTERVAL_US		UINT64CONST(10000000)
#define AGAIN_US		UINT64CONST(1000000)	/* after a refusal, and while the server starts */
#define PATIENCE_US		UINT64CONST(10000000)	/* a slow server refuses nobody */
#define HANGS_US		UINT64CONST(15000000)	/* no session has got an answer: of a leader, ... */
#define DOUBT_US		UINT64CONST(2000000)	/* ... and of a standby, which nobody misses */
#define WAY_US			UINT64CONST(3600000000)
#define REFUSED_MAX		3

/* From the one that touches least to the one that nobody can forbid. */
typedef enum Way
{
	WAY_REPLICATION,			/* no database, and so no trigger on logins */
	WAY_DATABASE,
	WAY_KNOCK					/* asks for encryption: a process answers, and looks at nothing */
} Way;

typedef enum Answer
{
	ANSWER_NONE,				/* not yet */
	ANSWER_IN,
	ANSWER_NO_ENTRY,			/* for this role in this way */
	ANSWER_OTHER,				/* says nothing about this server */
	ANSWER_SILENCE,				/* for as long as anybody would wait */
	ANSWER_REFUSED
} Answer;

/* That of the system's user, mostly a superuser; empty = the user has no name. */
static char role[NAMEDATALEN];

static struct
{
	int			sock;			/* -1: no session is under way */
	uint64		begun_at;
	uint64		next_at;
	Way			way;
	uint64		way_since;
	char		text[4096];		/* what the server said, and was not understood yet */
	size_t		length;
	char		reason[QUORUM_REASON_SIZE];
	int			refused;		/* in a row */
	uint64		silent_since;	/* the first of those in a row that got no answer; 0 = they do */
	bool		welcomed;		/* once, since this server started */
}			door = {.sock = -1};

static void begin(uint64 now);
static size_t make_request(char *request, size_t size);
static Answer read_answer(void);
static Answer understand(void);
static Answer understand_error(const char *fields, size_t length);
static void conclude(Answer answer, uint64 now);
static void restart_standby(void);

/* Asking for the name may take a while where a directory service knows it. */
void
pgq_door_init(void)
{
	struct passwd *owner = getpwuid(geteuid());

	strlcpy(role, owner != NULL ? owner->pw_name : "", sizeof(role));
}

bool
pgq_door_closed(void)
{
	uint64		now = pgq_now_mono();
	Answer		answer;

	if (door.sock < 0 && now >= door.next_at)
		begin(now);
	if (door.sock >= 0)
	{
		answer = read_answer();
		if (answer == ANSWER_NONE && now - door.begun_at >= PATIENCE_US)
			answer = ANSWER_SILENCE;
		if (answer != ANSWER_NONE)
			conclude(answer, now);
	}
	return door.refused >= REFUSED_MAX;
}

/*
 * A standby that has to wait for one session does not offer itself.  A leader gives up only when
 * several have waited and nobody else was let in either: else it is slow, or busy.
 */
bool
pgq_door_doubted(bool leads)
{
	uint64		since = door.silent_since != 0 ? door.silent_since :
		door.sock >= 0 ? door.begun_at : 0;

	if (since == 0)
		return !leads && door.refused > 0;
	if (!leads)
		return pgq_now_mono() - since >= (door.welcomed ? DOUBT_US : DOUBT_US / 2);
	return door.welcomed && door.silent_since != 0 && pgq_now_mono() - since >= HANGS_US &&
		pg_atomic_read_u64(&pgq_serving->let_in_at) < since;
}

static void
begin(uint64 now)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	const char *directories = Unix_socket_directories ? Unix_socket_directories : "";
	char		request[256];
	size_t		length;

	if (door.way_since == 0 || now - door.way_since >= WAY_US)
	{
		door.way = role[0] != '\0' ? WAY_REPLICATION : WAY_KNOCK;
		door.way_since = now;
	}
	door.next_at = now + INTERVAL_US;
	door.begun_at = now;
	door.length = 0;

	/* the first one; it may be quoted, or in the abstract namespace: then nobody is asked */
	if (directories[0] != '/' ||
		snprintf(address.sun_path, sizeof(address.sun_path), "%.*s/.s.PGSQL.%d",
				 (int) strcspn(directories, ", "), directories, PostPortNumber) >=
		(int) sizeof(address.sun_path))
		return;
	length = make_request(request, sizeof(request));
	door.sock = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (door.sock < 0)
		return;

	/* a queue that is full is the business of local_state.c: the postmaster hangs */
	if (connect(door.sock, (struct sockaddr *) &address, sizeof(address)) != 0)
		conclude(ANSWER_OTHER, now);
	else
	{
		/* a server that has refused and closed meanwhile has said why: that can still be read */
		(void) send(door.sock, request, length, MSG_NOSIGNAL);
	}
}

/* Length, code, then names and values, and an empty name. */
static size_t
make_request(char *request, size_t size)
{
	uint32		code = pg_hton32(door.way == WAY_KNOCK ? NEGOTIATE_SSL_CODE : PG_PROTOCOL(3, 0));
	uint32		total;
	size_t		length = 8;

	memset(request, 0, size);
	if (door.way != WAY_KNOCK)
	{
		length += sprintf(request + length, "user") + 1;
		length += sprintf(request + length, "%s", role) + 1;
		length += sprintf(request + length, "application_name") + 1;
		length += sprintf(request + length, "%s", PGQ_HEALTH_PROBE_APPNAME) + 1;
		length += sprintf(request + length, door.way == WAY_REPLICATION ? "replication" :
						  "database") + 1;
		length += sprintf(request + length, door.way == WAY_REPLICATION ? "true" :
						  "postgres") + 1;
		length++;
	}
	total = pg_hton32((uint32) length);
	memcpy(request, &total, 4);
	memcpy(request + 4, &code, 4);
	return length;
}

static Answer
read_answer(void)
{
	for (;;)
	{
		ssize_t		got = recv(door.sock, door.text + door.length,
							   sizeof(door.text) - door.length, MSG_DONTWAIT);
		Answer		answer;

		if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
			return ANSWER_NONE;
		if (got <= 0)
		{
			/* it ended without a word, or in the middle of one */
			strlcpy(door.reason, "no answer", sizeof(door.reason));
			return ANSWER_REFUSED;
		}
		door.length += got;
		answer = understand();
		if (answer != ANSWER_NONE)
			return answer;
		if (door.length == sizeof(door.text))
			return ANSWER_OTHER;
	}
}

static Answer
understand(void)
{
	uint32		length;
	uint32		code;
	size_t		at = 0;

	if (door.way == WAY_KNOCK && door.text[0] != 'E')
		return ANSWER_IN;
	for (; door.length - at >= 5; at += 1 + length)
	{
		const char *message = door.text + at;

		memcpy(&length, message + 1, 4);
		length = pg_ntoh32(length);

		/* a postmaster that cannot make a process says so in words alone */
		if (message[0] == 'E' && length > 0xFFFFFF)
		{
			snprintf(door.reason, sizeof(door.reason), "%.*s", (int) (door.length - at - 1),
					 message + 1);
			door.reason[strcspn(door.reason, "\n")] = '\0';
			return ANSWER_REFUSED;
		}
		if (length < 4 || length >= sizeof(door.text))
			return ANSWER_OTHER;
		if (door.length - at < 1 + length)
			break;
		if (message[0] == 'E')
			return understand_error(message + 5, length - 4);
		if (message[0] == 'R' && length >= 8)
		{
			memcpy(&code, message + 5, 4);
			if (code != 0)
				return ANSWER_IN;	/* it wants a password */
		}
		if (message[0] == 'Z')
			return ANSWER_IN;
	}
	memmove(door.text, door.text + at, door.length - at);
	door.length -= at;
	return ANSWER_NONE;
}

/* Each field is a letter and a text with its end, and there is one more end. */
static Answer
understand_error(const char *fields, size_t length)
{
	const char *state = "";
	const char *file = "";

	if (length == 0 || fields[length - 1] != '\0')
		return ANSWER_OTHER;
	for (const char *field = fields; field < fields + length && field[0] != '\0';
		 field += strnlen(field, fields + length - field) + 1)
	{
		if (field[0] == 'C')
			state = field + 1;
		else if (field[0] == 'F')
			file = field + 1;
		else if (field[0] == 'M')
			strlcpy(door.reason, field + 1, sizeof(door.reason));
	}

	/* authorization, a database that is missing or closed to this role */
	if (strncmp(state, "28", 2) == 0 || strncmp(state, "3D", 2) == 0 ||
		strncmp(state, "42", 2) == 0)
		return ANSWER_NO_ENTRY;

	/* PostgreSQL says "out of shared memory" of this, too */
	if (strncmp(state, "53", 2) == 0 && strcmp(file, "lock.c") == 0)
	{
		pgq_lock_table_tell();
		return ANSWER_OTHER;
	}

	/* resources but for connections, and the system */
	if ((strncmp(state, "53", 2) == 0 && strcmp(state, "53300") != 0) ||
		strncmp(state, "58", 2) == 0)
		return ANSWER_REFUSED;
	return ANSWER_OTHER;
}

/*
 * A fault that is there from the start is no reason to give up: whoever resigns restarts in place,
 * and would do so again and again.
 */
static void
conclude(Answer answer, uint64 now)
{
	bool		closed = door.refused >= REFUSED_MAX;

	close(door.sock);
	door.sock = -1;
	if (answer != ANSWER_SILENCE)
		door.silent_since = 0;
	else
	{
		door.silent_since = door.silent_since != 0 ? door.silent_since : door.begun_at;
		door.next_at = now;
	}
	if (answer == ANSWER_NO_ENTRY && door.way != WAY_KNOCK)
	{
		door.way++;
		door.next_at = now;
	}
	if (answer == ANSWER_IN || answer == ANSWER_NO_ENTRY)
	{
		door.welcomed = true;
		door.refused = 0;
	}
	else if (answer == ANSWER_REFUSED && door.welcomed)
	{
		door.refused++;
		door.next_at = now + AGAIN_US;
	}
	else if (answer == ANSWER_OTHER && !door.welcomed)
		door.next_at = now + AGAIN_US;
	if (!closed && door.refused >= REFUSED_MAX)
		ereport(WARNING,
				(errmsg("quorum: this server refuses new sessions: %s", door.reason),
				 errdetail("A leader in this state gives its term up when the others can elect without it. A standby restarts in place."),
				 errhint("See whether the system limits its processes or memory, or removes shared memory when a user logs out (RemoveIPC in logind.conf).")));
	else if (closed && door.refused == 0)
		ereport(LOG, (errmsg("quorum: this server accepts new sessions again")));
	if (door.refused >= REFUSED_MAX)
		restart_standby();
}

/*
 * It serves no readers, and would lead like this.  Not all at once: the leader needs their
 * acknowledgements.
 */
static void
restart_standby(void)
{
	QuorumNodeId leader;
	QuorumNodeId self = pgq_shared->boot_node_id;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	leader = pgq_shared->view.leader;
	LWLockRelease(pgq_shared->lock);
	if (leader != QUORUM_NO_NODE && leader != self && RecoveryInProgress() &&
		door.refused >= REFUSED_MAX + 5 * (int) (self % 5))
		pgq_request_restart(PGQ_RESTART_IMMEDIATE, "it refuses new sessions");
}
