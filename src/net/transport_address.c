/*
 * transport_address.c
 *	  Track the IP addresses at which a node may be reached.
 *
 * A node that is known by a host name may get a new address at any time (hazard H278).  While it is
 * unreachable, we look its name up every second.  Lookups run in threads (transport_lookup.c) and
 * may overlap, so that one lost DNS packet does not delay the next answer.  A failed lookup leaves
 * the known addresses in place.
 *
 * DNS may lag behind, or be wrong.  We therefore keep one fallback address in addition to those of
 * the name: the new address from which the node has connected and authenticated, or else the one at
 * which it last answered.  A numeric host has no fallback address.
 *
 * Runs in the process that owns the quorum port, and never blocks.
 */
#include "transport_address.h"

#include <netdb.h>
#include <netinet/in.h>

#include "transport_log.h"
#include "transport_lookup.h"

#define RESOLVE_INTERVAL_US	(1000 * 1000)
#define RESOLVE_SLOW_US		(3 * 1000 * 1000)	/* log a lookup that takes longer */

/* A lookup cannot wake the event loop, so it is polled at intervals that grow with its age. */
#define POLL_MIN_US			(2 * 1000)
#define POLL_MAX_US			(100 * 1000)

/* Return true if two socket addresses have the same IP address.  Ports are ignored. */
bool
pgq_address_equal(const struct sockaddr_storage *a, const struct sockaddr_storage *b)
{
	if (a->ss_family != b->ss_family)
		return false;
	if (a->ss_family == AF_INET6)
		return memcmp(&((const struct sockaddr_in6 *) a)->sin6_addr,
					  &((const struct sockaddr_in6 *) b)->sin6_addr, sizeof(struct in6_addr)) == 0;
	return ((const struct sockaddr_in *) a)->sin_addr.s_addr ==
		((const struct sockaddr_in *) b)->sin_addr.s_addr;
}

/* Return the length of a socket address, as bind() and connect() require it. */
socklen_t
pgq_address_size(const struct sockaddr_storage *at)
{
	return at->ss_family == AF_INET6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
}

/* Write the IP address of a socket address in numeric form. */
void
pgq_address_text(const struct sockaddr_storage *at, char *text, size_t size)
{
	if (getnameinfo((const struct sockaddr *) at, pgq_address_size(at), text, size, NULL, 0,
					NI_NUMERICHOST) != 0)
		strlcpy(text, "unknown address", size);
}

/* Return the index of an IP address in the list, or -1. */
static int
find_index(const PgqAddress *address, const struct sockaddr_storage *at)
{
	for (int i = 0; i < address->count; i++)
	{
		if (pgq_address_equal(&address->at[i], at))
			return i;
	}
	return -1;
}

/*
 * Replace the resolved addresses with the result of getaddrinfo().  Returns true if the address to
 * try has changed, because there is a new one or the current one is gone.
 */
static bool
replace_resolved(PgqAddress *address, const struct addrinfo *found)
{
	const PgqAddress old = *address;
	int			fallback = old.count > old.resolved ? old.resolved : old.proven;

	address->count = 0;
	for (; found != NULL && address->count < PGQ_MAX_RESOLVED; found = found->ai_next)
	{
		if (found->ai_family == AF_INET || found->ai_family == AF_INET6)
			memcpy(&address->at[address->count++], found->ai_addr, found->ai_addrlen);
	}
	address->resolved = address->count;
	if (fallback >= 0 && find_index(address, &old.at[fallback]) < 0)
		address->at[address->count++] = old.at[fallback];
	else
		address->fallback_untried = false;
	address->proven = old.proven >= 0 ? find_index(address, &old.at[old.proven]) : -1;

	for (address->current = 0; address->current < address->resolved; address->current++)
	{
		if (find_index(&old, &address->at[address->current]) < 0)
			return true;
	}
	address->current = find_index(address, &old.at[old.current]);
	if (address->current >= 0)
		return false;
	address->current = 0;
	return true;
}

/* Start over with the given host.  *address must be zeroed, or have been set before. */
void
pgq_address_set(PgqAddress *address, const char *host)
{
	struct addrinfo hints = {.ai_flags = AI_NUMERICHOST,.ai_socktype = SOCK_STREAM};
	struct addrinfo *found = NULL;

	for (int i = 0; i < PGQ_MAX_LOOKUPS; i++)
	{
		if (address->pending[i].lookup != NULL)
			pgq_lookup_forget(address->pending[i].lookup);
	}
	memset(address, 0, sizeof(*address));
	strlcpy(address->host, host, sizeof(address->host));
	address->proven = -1;
	address->numeric = getaddrinfo(host, NULL, &hints, &found) == 0;
	if (address->numeric)
	{
		(void) replace_resolved(address, found);
		freeaddrinfo(found);
		address->poll_at = PG_UINT64_MAX;
	}
}

static void
log_slow_lookup(const char *host, uint64 elapsed_us)
{
	PgqReport	report;

	pgq_report(&report, 0, "resolving host name \"%s\" of a member took %d ms",
			   host, (int) (elapsed_us / 1000));
	pgq_report_hint(&report,
					"A member is unreachable until its host name is resolved. Use numeric "
					"addresses or /etc/hosts.");
	pgq_log_report(PGQ_LOG_SOCKET, &report);
}

/*
 * If the lookup in the given slot has finished, free the slot and use the result, unless we have
 * newer information.  Returns true if the address to try has changed.
 */
static bool
collect_lookup(PgqAddress *address, int slot, uint64 now)
{
	uint64		started_at = address->pending[slot].started_at;
	struct addrinfo *found = NULL;
	bool		changed = false;

	if (address->pending[slot].lookup == NULL ||
		!pgq_lookup_over(address->pending[slot].lookup, &found))
		return false;
	address->pending[slot].lookup = NULL;

	/* The duration is known only if we have been polling all the time. */
	if (now - started_at > RESOLVE_SLOW_US && now < address->poll_at + RESOLVE_INTERVAL_US)
		log_slow_lookup(address->host, now - started_at);
	if (found == NULL)
		return false;
	if (started_at >= address->valid_from)
	{
		address->valid_from = started_at;
		changed = replace_resolved(address, found);
	}
	freeaddrinfo(found);
	return changed;
}

/*
 * Collect finished lookups of the host name, and start another if one is due.  Returns true if the
 * address to try has changed.  As long as the addresses are in doubt, the caller must call again at
 * address->poll_at.
 */
bool
pgq_address_refresh(PgqAddress *address, uint64 now)
{
	uint64		interval = RESOLVE_INTERVAL_US;
	bool		changed = false;

	if (now < address->poll_at)
		return false;
	for (int i = 0; i < PGQ_MAX_LOOKUPS; i++)
	{
		changed |= collect_lookup(address, i, now);
		if (address->pending[i].lookup == NULL && now >= address->resolve_at)
		{
			address->pending[i].lookup = pgq_lookup_start(address->host);
			address->pending[i].started_at = now;
			address->resolve_at = now + RESOLVE_INTERVAL_US;
		}
		if (address->pending[i].lookup != NULL)
			interval = Min(interval, Min(now - address->pending[i].started_at, POLL_MAX_US));
	}
	address->poll_at = now + Max(interval, POLL_MIN_US);
	if (address->resolve_at > now)
		address->poll_at = Min(address->poll_at, address->resolve_at);
	return changed;
}

/*
 * Note the source address of an authenticated connection from the node.  If it is new, it becomes
 * the fallback address.
 *
 * A node with several interfaces, or behind NAT, always connects from another address than that of
 * its name.  Such an address is not learned again once the name has worked.
 */
void
pgq_address_learn(PgqAddress *address, const struct sockaddr_storage *source)
{
	bool		moved = !pgq_address_equal(&address->last_source, source);

	address->last_source = *source;
	if (address->numeric || !moved || find_index(address, source) >= 0)
		return;
	if (address->proven == address->resolved)
		address->proven = -1;
	address->at[address->resolved] = *source;
	address->count = address->resolved + 1;
	address->fallback_untried = true;
}

/* Advance to the next address after a failed attempt, including the fallback address if allowed. */
void
pgq_address_rotate(PgqAddress *address, bool use_fallback)
{
	int			count = use_fallback ? address->count : address->resolved;

	if (use_fallback && address->fallback_untried)
	{
		address->current = address->resolved;
		address->fallback_untried = false;
	}
	else
		address->current = address->current + 1 < count ? address->current + 1 : 0;
}

/* Note that the node has authenticated at the current address. */
void
pgq_address_proved(PgqAddress *address, uint64 now)
{
	address->proven = address->current;
	address->fallback_untried = false;
	if (pgq_address_is_confirmed(address))
	{
		address->count = address->resolved;
		address->valid_from = now;
	}
}

/* Return true if the node last answered at an address to which its host name resolves. */
bool
pgq_address_is_confirmed(const PgqAddress *address)
{
	return address->proven >= 0 && address->proven < address->resolved;
}

/*
 * Return how many of the first addresses may be used for connections to PostgreSQL.  The fallback
 * address counts only if the node has answered there: it may belong to a NAT gateway or a proxy,
 * where another server listens or nothing answers.
 */
int
pgq_address_trusted_count(const PgqAddress *address)
{
	return address->proven == address->resolved ? address->count : address->resolved;
}
