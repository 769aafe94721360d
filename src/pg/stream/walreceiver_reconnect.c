/*
 * walreceiver_reconnect.c
 *	  Let one walreceiver process connect to successive leaders.
 *
 * PostgreSQL terminates the walreceiver when its connection ends, and starts a new one.  After the
 * loss of a leader, that would fork a process on each member just when one of them is to be
 * promoted, and the promotion would wait for that process to start and exit.  Our walreceiver
 * therefore stays alive and reconnects (see stream.c).
 *
 * PostgreSQL keeps using the first WalReceiverConn that it was given.  The wrappers here redirect
 * each call on that handle to the connection that is currently open.
 *
 * The target is always the accepted leader or a member that cascades its WAL, regardless of
 * primary_conninfo (rule S3).  While there is no leader, unsynced WAL is made durable (assumption
 * A4).
 *
 * After an election, the connection usually comes from spare_login.c.  The wrappers then answer
 * IDENTIFY_SYSTEM and TIMELINE_HISTORY once with what the leader has already sent (rule P12).
 */
#include "postgres.h"

#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "storage/ipc.h"

#include "backlog_receiver.h"
#include "base/compat.h"
#include "credentials/passfile.h"
#include "follow_leader.h"
#include "net/clock.h"
#include "redo/early_replay.h"
#include "spare_login.h"
#include "stream.h"
#include "walreceiver_timeouts.h"
#include "wal/walsync.h"
#include "walsender/compression.h"

#define LEADER_WAIT_MS			60000	/* after this long, fail and let the startup process
										 * retry */
#define CONNECT_RETRY_MS		10
#define CONNECT_RETRY_MS_MAX	500

static const WalReceiverFunctionsType *real_functions;
static WalReceiverConn *first_conn;	/* handle known to PostgreSQL; NULL before the first connect */
static WalReceiverConn *current_conn;	/* connection that is open now; NULL if none */
static PgqPromotionNews news;	/* of current_conn; each part is handed out once */

static long connect_retry_delay_ms(uint64 refused_since);
static void set_current_connection(WalReceiverConn *conn);
static bool wait_for_leader(QuorumMember *leader, QuorumTerm *term, uint64 deadline);

/*
 * Map the handle that PostgreSQL knows to the current connection.  Other handles are returned
 * unchanged.
 */
static WalReceiverConn *
resolve_connection(WalReceiverConn *conn)
{
	return conn == first_conn ? current_conn : conn;
}

static char *
conn_identify_system(PGQ_WALRCV_IDENTIFY_PARAMS)
{
	char	   *system_identifier = news.system_identifier;

	conn = resolve_connection(conn);
	if (system_identifier == NULL)
		return (real_functions->walrcv_identify_system) (PGQ_WALRCV_IDENTIFY_ARGS());
	news.system_identifier = NULL;
	*primary_tli = news.tli;
	return system_identifier;
}

static int
conn_server_version(WalReceiverConn *conn)
{
	return (real_functions->walrcv_server_version) (resolve_connection(conn));
}

static void
conn_readtimelinehistoryfile(WalReceiverConn *conn, TimeLineID tli, char **filename,
							 char **content, int *size)
{
	if (news.history == NULL || tli != news.tli)
	{
		(real_functions->walrcv_readtimelinehistoryfile) (resolve_connection(conn), tli, filename,
														  content, size);
		return;
	}
	*filename = palloc(MAXFNAMELEN);
	TLHistoryFileName(*filename, tli);
	*content = news.history;
	*size = (int) strlen(news.history);
	news.history = NULL;
}

static bool
conn_startstreaming(WalReceiverConn *conn, const WalRcvStreamOptions *options)
{
	return (real_functions->walrcv_startstreaming) (resolve_connection(conn), options);
}

static void
conn_endstreaming(WalReceiverConn *conn, TimeLineID *next_tli)
{
	(real_functions->walrcv_endstreaming) (resolve_connection(conn), next_tli);
}

/* Also tell early_replay.c about each message of the member's stream, whichever process has it. */
static int
conn_receive(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	int			length = (real_functions->walrcv_receive) (resolve_connection(conn), buffer,
														   wait_fd);

	length = pgq_compression_expand(buffer, length);
	if (length > 0 && pgq_shared->stream.pid == MyProcPid)
		pgq_early_replay_note_message(pgq_shared->stream.tli, *buffer, length);
	if (length == 0 && conn == first_conn)
		pgq_spare_login_keep();
	return length;
}

static void
conn_send(WalReceiverConn *conn, const char *buffer, int nbytes)
{
	(real_functions->walrcv_send) (resolve_connection(conn), buffer, nbytes);
}

static void
conn_disconnect(WalReceiverConn *conn)
{
	if (conn == first_conn)
		pgq_stream_conn_close();
	else
		(real_functions->walrcv_disconnect) (conn);
}

/*
 * Return a function table that behaves like "real", but operates on the currently open connection.
 * Called from _PG_init() in the postmaster.
 */
const WalReceiverFunctionsType *
pgq_walrcv_wrap_reconnect(const WalReceiverFunctionsType *real)
{
	static WalReceiverFunctionsType wrapped;

	real_functions = real;
	wrapped = *real;
	wrapped.walrcv_identify_system = conn_identify_system;
	wrapped.walrcv_server_version = conn_server_version;
	wrapped.walrcv_readtimelinehistoryfile = conn_readtimelinehistoryfile;
	wrapped.walrcv_startstreaming = conn_startstreaming;
	wrapped.walrcv_endstreaming = conn_endstreaming;
	wrapped.walrcv_receive = conn_receive;
	wrapped.walrcv_send = conn_send;
	wrapped.walrcv_disconnect = conn_disconnect;
	return &wrapped;
}

/*
 * Close the current upstream connection, if any.  PostgreSQL's handle stays usable for the next
 * one.
 */
void
pgq_stream_conn_close(void)
{
	WalReceiverConn *conn = current_conn;

	current_conn = NULL;
	if (conn != NULL)
		(real_functions->walrcv_disconnect) (conn);
}

/*
 * Let recovery replay the early commits of our last stream, because the history of the leader of
 * "term" will be compared with the replay position (rule U6).  If that takes long, exit and leave
 * the leader to the backlog receiver.
 */
static void
await_replay_of_early_wal(QuorumTerm term)
{
	QuorumWalPos end;

	end.lsn = GetWalRcvFlushRecPtr(NULL, &end.tli);
	pgq_early_replay_note_leader(term, InvalidXLogRecPtr);
	if (first_conn != NULL && pgq_early_replay_is_early(end) &&
		pgq_backlog_is_worth_handover(end.tli))
		proc_exit(0);
}

/*
 * Wait until there is a leader, and connect to it or to the member that cascades its WAL.  Sets
 * *source and *term, and always returns the handle of this process's first connection.
 *
 * Failed connection attempts are retried for up to LEADER_WAIT_MS.  On failure, returns NULL and
 * sets *err; the startup process will then start another walreceiver.
 */
WalReceiverConn *
pgq_stream_conn_await_leader_and_connect(const char *appname, QuorumNodeId *source,
										 QuorumTerm *term, char **err)
{
	uint64		deadline = pgq_now_mono() + LEADER_WAIT_MS * UINT64CONST(1000);
	uint64		refused_at = 0;
	uint64		refused_since = 0;
	QuorumTerm	refused_term = 0;

	for (;;)
	{
		WalReceiverConn *conn;
		QuorumMember leader;

		if (!wait_for_leader(&leader, term, deadline))
		{
			*err = pstrdup("this member knows no leader to follow");
			return NULL;
		}
		*source = leader.id;
		pgq_stream_gap_begin();

		conn = pgq_spare_login_take(&leader, *term, &news);
		if (conn == NULL)
		{
			char	   *conninfo = pgq_conninfo_for_streaming_as_member(&leader, false, err);

			if (conninfo == NULL)
				return NULL;
			pgq_stream_set_terminate_timeout(PGQ_STREAM_CONNECT_MS);
			conn = pgq_stream_conn_open(real_functions, appname, conninfo, err);
			pgq_stream_set_terminate_timeout(0);
			pfree(conninfo);
		}
		if (conn != NULL)
		{
			await_replay_of_early_wal(*term);
			set_current_connection(conn);
			return first_conn;
		}

		pgq_follow_report_connect_failure(&leader, *err, &refused_at);
		(void) pgq_passfile_swap_on_auth_error(*err);

		/*
		 * A restarting leader rejects connections briefly, so retry instead of letting the
		 * walreceiver exit.
		 */
		if (pgq_now_mono() >= deadline)
			return NULL;
		pfree(*err);
		if (refused_since == 0 || refused_term != *term)
			refused_since = pgq_now_mono();
		refused_term = *term;
		pgq_stream_sleep(connect_retry_delay_ms(refused_since));
	}
}

/*
 * Return the delay before the next connection attempt: an eighth of the time that attempts have
 * been failing, within fixed bounds.
 *
 * The delay must start small, because it prolongs a failover.  A new leader without hot standby
 * rejects our attempts until it is promoted, and after that it cannot acknowledge commits until a
 * standby has connected.
 */
static long
connect_retry_delay_ms(uint64 refused_since)
{
	long		refused_ms = (long) ((pgq_now_mono() - refused_since) / 1000);

	return Max(Min(refused_ms / 8, CONNECT_RETRY_MS_MAX), CONNECT_RETRY_MS);
}

/* Make one attempt to open a physical replication connection. */
WalReceiverConn *
pgq_stream_conn_open(const WalReceiverFunctionsType *functions, const char *appname,
					 const char *conninfo, char **err)
{
	bool		replication pg_attribute_unused() = true;
	bool		logical = false;
	bool		must_use_password pg_attribute_unused() = false;

	return (functions->walrcv_connect) (PGQ_WALRCV_CONNECT_ARGS(conninfo));
}

/*
 * Make conn the current connection.  PostgreSQL records the sender's address for the first
 * connection only, so for later ones we update pg_stat_wal_receiver ourselves.
 */
static void
set_current_connection(WalReceiverConn *conn)
{
	char	   *host = NULL;
	int			port = 0;

	Assert(AmWalReceiverProcess());
	current_conn = conn;
	if (first_conn == NULL)
	{
		first_conn = conn;
		return;
	}
	(real_functions->walrcv_get_senderinfo) (conn, &host, &port);
	SpinLockAcquire(&WalRcv->mutex);
	strlcpy((char *) WalRcv->sender_host, host != NULL ? host : "", NI_MAXHOST);
	WalRcv->sender_port = port;
	SpinLockRelease(&WalRcv->mutex);
	if (host != NULL)
		pfree(host);
}

/* Wait until there is an upstream server to stream from.  Returns false at the deadline. */
static bool
wait_for_leader(QuorumMember *leader, QuorumTerm *term, uint64 deadline)
{
	for (;;)
	{
		while (pgq_spare_login_prepare_for_election())
		{
			pgq_walsync_make_durable();	/* this member may still become the candidate (A4) */
			pgq_stream_sleep(1);
		}
		if (pgq_follow_choose_upstream(leader, term))
			return true;
		if (pgq_now_mono() >= deadline)
			return false;
		pgq_follow_ensure_quorum_worker_running();
		pgq_walsync_make_durable();	/* a candidate's WAL must be on disk (assumption A4) */

		/* The quorum worker sets our latch.  The timeout covers the case that it is not running. */
		pgq_stream_sleep(1000);
	}
}

/*
 * Call walrcv_receive() and store its result in *length.  If the connection has broken, log the
 * error and return true.  Errors that the leader reports over an intact connection are rethrown.
 */
bool
pgq_stream_conn_receive_or_detect_loss(const WalReceiverFunctionsType *functions,
									   WalReceiverConn *conn, char **buffer, pgsocket *wait_fd,
									   int *length)
{
	MemoryContext context = CurrentMemoryContext;
	volatile bool lost = false;

	PG_TRY();
	{
		*length = (functions->walrcv_receive) (conn, buffer, wait_fd);
	}
	PG_CATCH();
	{
		if (conn_server_version(conn) != 0)
			PG_RE_THROW();
		MemoryContextSwitchTo(context);
		EmitErrorReport();
		FlushErrorState();
		lost = true;
	}
	PG_END_TRY();
	return lost;
}

/*
 * Call walrcv_startstreaming() with a timeout.  If it fails while the connection is still intact,
 * discard the error and return PGQ_STREAM_TRY_AGAIN.  The error is rethrown if the connection is
 * broken or last_attempt is true.
 */
PgqStreamStart
pgq_stream_conn_start_streaming(const WalReceiverFunctionsType *functions, WalReceiverConn *conn,
								const WalRcvStreamOptions *options, bool last_attempt)
{
	MemoryContext context = CurrentMemoryContext;
	volatile PgqStreamStart result = PGQ_STREAM_TRY_AGAIN;

	pgq_stream_set_terminate_timeout(PGQ_STREAM_COMMAND_MS);
	PG_TRY();
	{
		result = (functions->walrcv_startstreaming) (conn, options) ?
			PGQ_STREAM_STARTED : PGQ_STREAM_NO_MORE_WAL;
	}
	PG_CATCH();
	{
		if (last_attempt || (functions->walrcv_server_version) (conn) == 0)
			PG_RE_THROW();
		MemoryContextSwitchTo(context);
		FlushErrorState();
	}
	PG_END_TRY();
	pgq_stream_set_terminate_timeout(0);
	return result;
}
