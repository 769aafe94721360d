/*
 * spare_login.c
 *	  Keep a voter's walreceiver logged in to the members that could lead next (rule P12).
 *
 * A login takes seven round trips, and an election three.  While it streams, the walreceiver
 * therefore holds a spare login to each other voter: their WAL positions decide an election, so
 * the winner is not known in advance.  It sends nothing on these connections.  A server that is
 * promoted sends its timeline history unasked (spare_walsender.c).
 *
 * A spare login may have broken unnoticed.  An election therefore also starts a fresh login to the
 * expected leader, and the stream uses the connection on which the history arrives first.
 *
 * No login here blocks, because commits wait for this process.
 */
#include "postgres.h"

#include <poll.h>

#include "access/xlogrecovery.h"
#include "libpq-fe.h"
#include "storage/fd.h"
#include "utils/memutils.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "core/quorum_members.h"
#include "core/quorum_message.h"
#include "follow_leader.h"
#include "spare_login.h"
#include "wal/walcopy.h"
#include "walreceiver_timeouts.h"

#define STREAMING_POLL_MS	10	/* for a login in progress beside the stream */
#define CHECK_INTERVAL_US	UINT64CONST(1000000)
#define RETRY_DOUBLINGS_MAX	8	/* of CHECK_INTERVAL_US; the other server logs each failure */
#define FRESH_US			UINT64CONST(2000000)
#define REPEAT_US			UINT64CONST(100000)
#define CONNECT_US			(PGQ_STREAM_CONNECT_MS * UINT64CONST(1000))

typedef struct Login
{
	QuorumNodeId member;
	PGconn	   *conn;			/* NULL if closed */
	PostgresPollingStatusType status;
	bool		awaits_news;	/* the server will report its promotion */
	uint64		since;			/* when the login began, or was completed */
	int			attempts;		/* since the last one that succeeded */
} Login;

static Login spares[QUORUM_MAX_NODES];	/* in the order of the view's members */
static Login fresh;				/* the last login to an expected leader */
static bool in_progress;		/* some login may need further steps beside the stream */
static QuorumView view;

static void
close_login(Login *login)
{
	PQfinish(login->conn);
	login->conn = NULL;
}

static void
forget_login(Login *login)
{
	PQfinish(login->conn);
	*login = (Login) {0};
}

/* Return the spare login to a member of "view".  A change of the member set may have moved it. */
static Login *
spare_of(const QuorumMemberView *member)
{
	Login	   *spare = &spares[member - view.members];

	if (spare->member != member->member.id)
		forget_login(spare);
	return spare;
}

/* libpq would print the farewell of a server that shuts down to stderr. */
static void
ignore_notice(void *arg, const char *message)
{
}

/* An older release would show a spare login as a standby, and sends no news. */
static bool
knows_spare_logins(const QuorumMemberView *member)
{
	return pgq_shared->member_releases[member - view.members] == QUORUM_RELEASE_SAME;
}

/* Begin a login to a member of "view".  Only a regular login reports failures. */
static void
begin_login(Login *login, const QuorumMemberView *member)
{
	static const char *const keys[] = {"dbname", "replication", "dbname", NULL};
	const char *values[] = {NULL, "true", "replication", NULL};
	char	   *conninfo;
	char	   *error;

	close_login(login);
	login->member = member->member.id;
	login->status = PGRES_POLLING_WRITING;
	login->awaits_news = knows_spare_logins(member);
	login->since = pgq_now_mono();
	login->attempts = Min(login->attempts + 1, RETRY_DOUBLINGS_MAX);
	values[0] = conninfo =
		pgq_conninfo_for_streaming_as_member(&member->member, login->awaits_news, &error);
	if (conninfo != NULL)
		login->conn = PQconnectStartParams(keys, values, true);
	(void) PQsetNoticeProcessor(login->conn, ignore_notice, NULL);
	pfree(conninfo != NULL ? conninfo : error);
}

/* Take the next step of a login, if its socket is ready.  Returns true if more steps remain. */
static bool
advance_login(Login *login)
{
	struct pollfd ready = {PQsocket(login->conn), POLLIN, 0};

	if (login->conn == NULL || login->status == PGRES_POLLING_OK)
		return false;
	if (login->status == PGRES_POLLING_WRITING)
		ready.events = POLLOUT;
	if (poll(&ready, 1, 0) > 0)
		login->status = PQconnectPoll(login->conn);
	if (login->status == PGRES_POLLING_OK)
	{
		login->since = pgq_now_mono();
		login->attempts = 0;
	}
	else if (PQstatus(login->conn) == CONNECTION_BAD || pgq_now_mono() - login->since > CONNECT_US)
		close_login(login);
	return login->conn != NULL && login->status != PGRES_POLLING_OK;
}

/* Process what has arrived, and close a broken connection.  Returns true if it is logged in. */
static bool
check_login(Login *login)
{
	(void) advance_login(login);
	if (login->conn != NULL && login->status == PGRES_POLLING_OK && !PQconsumeInput(login->conn))
		close_login(login);
	return login->conn != NULL && login->status == PGRES_POLLING_OK;
}

/* Refresh "view".  Returns false unless this member is a voter: commits wait for no other. */
static bool
read_view_as_voter(void)
{
	const QuorumMemberView *self =
		pgq_shmem_copy_view(&view) ? quorum_view_find(&view, view.node_id) : NULL;

	return self != NULL && self->member.kind == QUORUM_VOTER;
}

/*
 * A member that does not stream yet may have just restarted, and would reject our proof.  Without a
 * resolved address, libpq would look up the name while commits wait (hazard H81).
 */
static bool
could_lead_next(const QuorumMemberView *member)
{
	QuorumReadObstacle obstacle = quorum_read_obstacle(&view, member);
	bool		streams = obstacle == QUORUM_READS_FIT || obstacle == QUORUM_READS_EXCLUDED ||
		quorum_read_obstacle_is_replay_lag(obstacle);

	return streams && !member->is_self && !member->has_left && member->member.pg_port != 0 &&
		pgq_shared->member_addresses[member - view.members].count > 0;
}

/* Close the spare logins that are broken or outdated, and begin those that are missing. */
static void
review_spares(void)
{
	static TimestampTz reload_time;
	bool		is_voter = read_view_as_voter();

	for (int i = 0; i < QUORUM_MAX_NODES; i++)
	{
		const QuorumMemberView *member = &view.members[i];
		Login	   *spare = spare_of(member);
		bool		is_wanted = is_voter && i < view.member_count &&
			member->member.kind == QUORUM_VOTER && knows_spare_logins(member);

		if (!is_wanted || reload_time != PgReloadTime)
			forget_login(spare);
		(void) check_login(spare);
		if (is_wanted && spare->conn == NULL && could_lead_next(member) &&
			pgq_now_mono() >= spare->since + (CHECK_INTERVAL_US << spare->attempts))
			begin_login(spare, member);
	}
	reload_time = PgReloadTime;
	if (!advance_login(&fresh))
		forget_login(&fresh);
}

/* Timeout handler.  PostgreSQL has already set the latch, which is all that we need. */
static void
wake_up(void)
{
}

/* Maintain the spare logins.  Called whenever the stream has no message, so it must be cheap. */
void
pgq_spare_login_keep(void)
{
	static TimeoutId timer;
	static uint64 review_at = 0;
	uint64		now = pgq_now_mono();

	/* The commits of a failover go first, so a new process begins with a pause. */
	if (review_at == 0)
	{
		timer = RegisterTimeout(USER_TIMEOUT, wake_up);
		review_at = now + CHECK_INTERVAL_US;
	}
	if (now >= review_at)
	{
		review_spares();
		review_at = now + CHECK_INTERVAL_US;
	}
	else if (!in_progress)
		return;
	in_progress = advance_login(&fresh);
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
		in_progress |= advance_login(&spares[i]);
	if (in_progress && !get_timeout_active(timer))
		enable_timeout_after(timer, STREAMING_POLL_MS);
}

/*
 * Begin or continue a fresh login to the member that is expected to become the leader, once for
 * each guess.  Returns true while the guess holds and the login needs another call.
 */
bool
pgq_spare_login_prepare_for_election(void)
{
	const QuorumMemberView *expected =
		read_view_as_voter() ? quorum_view_find(&view, view.expected_leader) : NULL;

	if (expected != NULL && expected->member.id != fresh.member && expected->member.pg_port != 0)
		begin_login(&fresh, expected);
	if (fresh.status == PGRES_POLLING_OK && pgq_now_mono() - fresh.since > FRESH_US)
		close_login(&fresh);
	return advance_login(&fresh) && expected != NULL;
}

/* Return true, and fill in *news, if the server has reported its promotion for this term. */
static bool
receive_news(Login *login, QuorumTerm term, PgqPromotionNews *news)
{
	PGnotify   *message = check_login(login) ? PQnotifies(login->conn) : NULL;
	char	   *rest;
	bool		found = message != NULL && strtoul(message->relname, &rest, 10) == term &&
		*rest == ' ';

	if (found)
		*news = (PgqPromotionNews) {term, pstrdup(rest + 1),
			message->extra[0] != '\0' ? pstrdup(message->extra) : NULL};
	PQfreemem(message);
	return found;
}

/*
 * Wait until one of the two logins can be used, and return it.  Returns NULL if none can.  The
 * fresh one may be refused for lack of a walsender, so it is repeated while the spare one is open.
 */
static Login *
await_usable_login(const QuorumMemberView *leader, QuorumTerm term, PgqPromotionNews *news)
{
	Login	   *spare = spare_of(leader);
	uint64		deadline = pgq_now_mono() + CONNECT_US;

	for (;; pgq_stream_sleep(1))
	{
		QuorumWalPos replayed;

		if (receive_news(spare, term, news))
			return spare;
		if (receive_news(&fresh, term, news))
			return &fresh;
		if (fresh.conn == NULL && (!check_login(spare) || pgq_now_mono() > deadline))
			return NULL;
		if (fresh.conn == NULL && pgq_now_mono() - fresh.since > REPEAT_US)
			begin_login(&fresh, leader);
		if (check_login(&fresh) && (!fresh.awaits_news || pgq_now_mono() > deadline))
			return &fresh;

		/* Use the time of the leader's promotion to copy our part of the segment. */
		replayed.lsn = GetXLogReplayRecPtr(&replayed.tli);
		pgq_walcopy_prepare(replayed.tli, replayed.lsn);
	}
}

/*
 * Turn a login into a connection of libpqwalreceiver, which has no login that does not block.  Its
 * private structure begins with the PGconn, and the rest is zero.  Returns NULL if it does not.
 */
static WalReceiverConn *
hand_over(Login *login)
{
	PGconn	  **handle = MemoryContextAllocZero(TopMemoryContext, 32 * sizeof(PGconn *));

	handle[0] = login->conn;
	if (walrcv_get_backend_pid((WalReceiverConn *) handle) != PQbackendPID(login->conn))
	{
		pfree(handle);
		return NULL;
	}
	pgq_walrcv_count_connection();
	login->conn = NULL;
	return (WalReceiverConn *) handle;
}

/*
 * Return a connection to the accepted leader of "term", and what it has reported on it in *news.
 * Returns NULL if no login was made in advance, or if it has failed.
 */
WalReceiverConn *
pgq_spare_login_take(const QuorumMember *leader, QuorumTerm term, PgqPromotionNews *news)
{
	const QuorumMemberView *member =
		read_view_as_voter() ? quorum_view_find(&view, leader->id) : NULL;
	Login	   *spare;
	Login	   *usable;
	WalReceiverConn *conn;

	*news = (PgqPromotionNews) {0};
	if (member == NULL)
		return NULL;
	spare = spare_of(member);
	if (fresh.member != leader->id || fresh.conn == NULL)
	{
		if (!check_login(spare))
			return NULL;
		begin_login(&fresh, member);
	}
	fresh.awaits_news &= knows_spare_logins(member);
	usable = await_usable_login(member, term, news);
	conn = usable != NULL ? hand_over(usable) : NULL;
	forget_login(spare);

	/* The leader would log a login that is abandoned halfway. */
	in_progress = conn != NULL && fresh.conn != NULL && fresh.awaits_news;
	if (!in_progress)
		forget_login(&fresh);
	return conn;
}

/* Log out, so that the other servers report no broken connections.  Called at exit. */
void
pgq_spare_login_close_all(void)
{
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
		close_login(&spares[i]);
	close_login(&fresh);
}
