/*
 * proxy_notify_pid.c
 *	  Rewrite the sender PID in the notifications of a forwarded session.
 *
 * Drivers and applications recognize their own notifications by comparing the sender PID with that
 * of their session.  A forwarded client knows the PID of its backend on the proxy, to which it
 * sends cancel requests, but PostgreSQL reports the PID on the target.  The target's backend
 * therefore wraps PqCommMethods and substitutes the proxy's PID.  The same wrapper lets
 * proxy_peer_loss.c send its messages before ReadyForQuery.
 */
#include "postgres.h"

#include "miscadmin.h"
#include "port/pg_bswap.h"

#include "base/libpq_backend.h"
#include "base/server_layout.h"
#include "proxy.h"

#define NOTIFICATION	'A'
#define READY_FOR_QUERY	'Z'

static const PQcommMethods *previous;
static PGQ_FUNCTION_TABLE(PQcommMethods, methods);
static uint32 proxy_pid;		/* PID that the client knows, in network byte order */

static int
putmessage_rewriting_pid(char type, const char *body, size_t size)
{
	uint32		own = pg_hton32((uint32) MyProcPid);
	char	   *changed;
	int			result;

	if (type == READY_FOR_QUERY)
		pgq_proxy_report_tcp_settings();
	if (type != NOTIFICATION || size < sizeof(own) || memcmp(body, &own, sizeof(own)) != 0)
		return previous->putmessage(type, body, size);
	changed = palloc(size);
	memcpy(changed, body, size);
	memcpy(changed, &proxy_pid, sizeof(proxy_pid));
	result = previous->putmessage(type, changed, size);
	pfree(changed);
	return result;
}

/*
 * Make the notifications that this backend sends to its own client carry the given PID instead of
 * MyProcPid.  Call at most once per session.
 */
void
pgq_proxy_override_pid_in_notifications(uint32 pid)
{
	proxy_pid = pg_hton32(pid);
	previous = PqCommMethods;
	methods.copy = *previous;
	methods.copy.putmessage = putmessage_rewriting_pid;
	PqCommMethods = &methods.copy;
}
