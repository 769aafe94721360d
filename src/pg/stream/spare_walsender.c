/*
 * spare_walsender.c
 *	  The walsender of a spare login, until it receives its first command (rule P12).
 *
 * After the login, the process waits here instead of in PostgreSQL's main loop.  It does not
 * represent its member yet (rule K1), and is absent from pg_stat_activity, and thus from
 * pg_stat_replication.  A shutdown ends it like any idle walsender.
 *
 * When the server has been promoted, it sends what IDENTIFY_SYSTEM and TIMELINE_HISTORY would
 * return, which saves two round trips.  That is a notification, because libpq accepts one at any
 * time.  Its channel is "<timeline> <system identifier>", and its payload the history file.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "replication/walsender_private.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/backend_status.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/libpq_backend.h"
#include "base/server_layout.h"
#include "base/shmem.h"
#include "proof.h"
#include "spare_login.h"

#define IDLE_POLL_MS		1000
#define PROMOTION_POLL_MS	2
#define HISTORY_SIZE		(256 * 1024)
#define KEEPALIVE_SECONDS	10	/* a member whose host is lost must not keep this process */

static const PQcommMethods *real_methods;
static bool is_spare = true;	/* no command has arrived yet */
static bool is_ready = false;	/* the next flush sends ReadyForQuery */

/* The statistics views omit a process whose entry has no PID. */
static void
set_visible(bool visible)
{
	volatile PgBackendStatus *entry = MyBEEntry;

	PGSTAT_BEGIN_WRITE_ACTIVITY(entry);
	entry->st_procpid = visible ? MyProcPid : 0;
	PGSTAT_END_WRITE_ACTIVITY(entry);
}

/* If the history is unreadable or too long, the payload is empty, and the member asks for it. */
static void
send_promotion_news(void)
{
	TimeLineID	tli = GetWALInsertionTimeLine();
	char		path[MAXPGPATH];
	char	   *history = palloc(HISTORY_SIZE);
	StringInfoData message;

	TLHistoryFilePath(path, tli);
	if (pgq_file_read(path, history, HISTORY_SIZE) >= HISTORY_SIZE - 1)
		history[0] = '\0';
	pq_beginmessage(&message, 'A');
	pq_sendint32(&message, MyProcPid);
	appendStringInfo(&message, "%u " UINT64_FORMAT "%c%s%c", tli, GetSystemIdentifier(), '\0',
					 history, '\0');
	pq_endmessage(&message);
	(void) pq_flush();
}

/*
 * Wait until the client sends something.  Exits if the login is of no further use.  It also exits
 * after a reload, which may have changed access rules or certificates, and if another client may
 * need its walsender.  A takeover causes both of these itself, so it is exempt.
 */
static void
await_client(void)
{
	const int	wanted = WL_LATCH_SET | WL_SOCKET_READABLE | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH;
	bool		has_sent_news = false;
	int			events = 0;

	while ((events & WL_SOCKET_READABLE) == 0)
	{
		bool		is_taking_over;
		long		timeout_ms;

		/*
		 * Reset the latch, process interrupts, and rejoin the wait list.  If we canceled the sleep
		 * instead, PostgreSQL 15 would pass each wakeup on to the next spare walsender.
		 */
		(void) ConditionVariableTimedSleep(&pgq_shared->taking_over_cv, 0, WAIT_EVENT_CLIENT_READ);
		is_taking_over = pg_atomic_read_u32(&pgq_shared->taking_over) != 0;
		if (pgq_proof_member_has_stream() ||
			(!is_taking_over &&
			 (pgq_walsenders_exhausted() || (RecoveryInProgress() && ConfigReloadPending))))
			proc_exit(0);
		if (!has_sent_news && !RecoveryInProgress())
		{
			send_promotion_news();
			has_sent_news = true;
		}
		timeout_ms = is_taking_over && !has_sent_news ? PROMOTION_POLL_MS : IDLE_POLL_MS;
		events = WaitLatchOrSocket(MyLatch, wanted, MyProcPort->sock, timeout_ms,
								   WAIT_EVENT_CLIENT_READ);
	}
	ConditionVariableCancelSleep();
}

/* Wrapper for pq_putmessage().  The first ParameterStatus precedes the claim of a WalSnd. */
static int
spare_putmessage(char type, const char *data, size_t size)
{
	if (is_spare && type == 'S')
		set_visible(false);
	is_ready = is_spare && type == 'Z';
	return real_methods->putmessage(type, data, size);
}

/* Wrapper for pq_flush().  At the end of the login, it returns only when a command has arrived. */
static int
spare_flush(void)
{
	int			result = real_methods->flush();
	int			type;

	if (!is_ready || result != 0)
		return result;
	is_ready = false;
	pgq_walsender_publish_latch(NULL);
	await_client();
	pgq_walsender_publish_latch(MyLatch);
	pq_startmsgread();
	type = pq_peekbyte();
	pq_endmsgread();
	if (type != 'Q')
		proc_exit(0);
	is_spare = false;
	pgq_proof_represent_member();
	set_visible(true);
	ConditionVariableBroadcast(&pgq_shared->taking_over_cv);	/* ends the member's other login */
	return 0;
}

/* Make this walsender a spare one.  Called during the login, after the proof has been verified. */
void
pgq_spare_walsender_install(void)
{
	static PGQ_FUNCTION_TABLE(PQcommMethods, wrapped);

	if (pgq_walsenders_exhausted() && RecoveryInProgress() &&
		pg_atomic_read_u32(&pgq_shared->taking_over) == 0)
		ereport(FATAL,
				(errcode(ERRCODE_TOO_MANY_CONNECTIONS),
				 errmsg("no WAL sender is left for the spare login of a member"),
				 errdetail("A failover to this server would take longer."),
				 errhint("Raise max_wal_senders on every member.")));
	(void) pq_setkeepalivesidle(KEEPALIVE_SECONDS, MyProcPort);
	(void) pq_setkeepalivesinterval(KEEPALIVE_SECONDS, MyProcPort);
	real_methods = PqCommMethods;
	wrapped.copy = *real_methods;
	wrapped.copy.putmessage = spare_putmessage;
	wrapped.copy.flush = spare_flush;
	PqCommMethods = &wrapped.copy;
}

/* If this new walsender is the last one that max_wal_senders allows, have the spare ones exit. */
void
pgq_spare_walsender_make_room(void)
{
	if (pgq_walsenders_exhausted())
		ConditionVariableBroadcast(&pgq_shared->taking_over_cv);
}
