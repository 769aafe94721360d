/*
 * proxy_sessions_view.c
 *	  The view quorum.proxied_sessions: the proxy and the client of each forwarded session.
 *
 * pg_stat_activity has one address for a session, and pg_stat_ssl describes the connection between
 * the members.  On the target, each backend therefore publishes the rest in its own slot in shared
 * memory.  A spinlock protects each slot.
 */
#include "postgres.h"

#include "storage/ipc.h"
#include "storage/spin.h"

#include "core/quorum_members.h"
#include "proxy.h"
#include "sql/sql.h"

#define HOST_SIZE	64			/* enough for a numeric IPv6 address with a zone */

typedef struct ProxiedSession
{
	int			pid;			/* 0 if the slot is unused */
	QuorumNodeId proxy;
	int			proxy_pid;
	char		client_host[HOST_SIZE]; /* empty for a Unix socket */
	int			client_port;
	bool		client_tls;
} ProxiedSession;

/* Indexed by proc number. */
static struct
{
	slock_t		mutex;
	ProxiedSession session;
}		   *slots = NULL;

PG_FUNCTION_INFO_V1(pgq_get_proxied_sessions);

static void
init_slots(void)
{
	for (int i = 0; i < MaxBackends; i++)
		SpinLockInit(&slots[i].mutex);
}

const PgqBlock pgq_proxy_sessions_block =
	{"pg_quorum proxied sessions", &slots, 0, sizeof(*slots), init_slots};

static void
store_in_own_slot(const ProxiedSession *session)
{
	int			procno = pgq_my_proc_number();

	SpinLockAcquire(&slots[procno].mutex);
	slots[procno].session = *session;
	SpinLockRelease(&slots[procno].mutex);
}

static void
clear_own_slot(int code pg_attribute_unused(), Datum arg pg_attribute_unused())
{
	store_in_own_slot(&(ProxiedSession) {0});
}

/* Show this backend in the view, with the proxy and client of its ticket, until it exits. */
void
pgq_proxy_publish_session(const PgqTicket *ticket)
{
	ProxiedSession session = {
		.pid = MyProcPid,
		.proxy = (QuorumNodeId) strtoul(ticket->field[PGQ_TICKET_FROM], NULL, 10),
		.proxy_pid = atoi(ticket->field[PGQ_TICKET_PID]),
		.client_port = atoi(ticket->field[PGQ_TICKET_PORT]),
		.client_tls = ticket->field[PGQ_TICKET_TLS][0] != '\0'
	};

	strlcpy(session.client_host, ticket->field[PGQ_TICKET_HOST], sizeof(session.client_host));
	before_shmem_exit(clear_own_slot, 0);
	store_in_own_slot(&session);
}

/*
 * SQL function quorum.get_proxied_sessions(): return one row for each session that another member
 * has forwarded to this server.
 */
Datum
pgq_get_proxied_sessions(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));

	InitMaterializedSRF(fcinfo, 0);
	if (!pgq_sql_view(view))
		return (Datum) 0;
	for (int i = 0; i < MaxBackends; i++)
	{
		ProxiedSession session;
		const QuorumMemberView *proxy;
		PgqRow		row = {0};

		SpinLockAcquire(&slots[i].mutex);
		session = slots[i].session;
		SpinLockRelease(&slots[i].mutex);
		if (session.pid == 0)
			continue;
		proxy = quorum_view_find(view, session.proxy);
		pgq_row_add_int4(&row, session.pid, true);
		pgq_row_add_text(&row, proxy != NULL ? proxy->member.name : NULL);
		pgq_row_add_int4(&row, session.proxy_pid, true);
		pgq_row_add_text(&row, session.client_host[0] != '\0' ? session.client_host : "[local]");
		pgq_row_add_int4(&row, session.client_port, session.client_host[0] != '\0');
		pgq_row_add_bool(&row, session.client_tls, true);
		pgq_row_emit(&row, fcinfo);
	}
	return (Datum) 0;
}
