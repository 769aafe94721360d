/*
 * proxy_notify.c
 *	  On the leader: the client of another member recognizes its own notifications.
 *
 * Drivers and applications that ignore those compare the process in a notification with that of
 * their session.  The client knows the process of its member, by which it sends cancel requests,
 * and PostgreSQL names the one here.
 */
#include "postgres.h"

#include "miscadmin.h"
#include "port/pg_bswap.h"

#include "proxy.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/libpq.h"

#define NOTIFICATION	'A'

static const PQcommMethods *previous;
static PQcommMethods methods;
static uint32 proxy_pid;			/* to the client, in the order of the network */

static int
putmessage_rewriting_pid(char type, const char *body, size_t size)
{
	uint32		own = pg_hton32((uint32) MyProcPid);
	char	   *changed;
	int			result;

	if (type != NOTIFICATION || size < sizeof(own) || memcmp(body, &own, sizeof(own)) != 0)
		return previous->putmessage(type, body, size);
	changed = palloc(size);
	memcpy(changed, body, size);
	memcpy(changed, &proxy_pid, sizeof(proxy_pid));
	result = previous->putmessage(type, changed, size);
	pfree(changed);
	return result;
}

void
pgq_proxy_set_notify_pid(uint32 pid)
{
	proxy_pid = pg_hton32(pid);
	previous = PqCommMethods;
	methods = *previous;
	methods.putmessage = putmessage_rewriting_pid;
	PqCommMethods = &methods;
}
