/*
 * transport_address.h
 *	  The IP addresses at which a node may be reached.
 */
#ifndef PGQ_TRANSPORT_ADDRESS_H
#define PGQ_TRANSPORT_ADDRESS_H

#include "host.h"

#include <sys/socket.h>

#define PGQ_MAX_RESOLVED	4	/* addresses used of one name */
#define PGQ_MAX_ADDRESSES	(PGQ_MAX_RESOLVED + 1)	/* including the fallback address */
#define PGQ_MAX_LOOKUPS		4	/* concurrent lookups of one name */
#define PGQ_ADDRESS_TEXT	64

/* A host and its addresses.  The port numbers in the socket addresses have no meaning. */
typedef struct PgqAddress
{
	char		host[QUORUM_HOST_SIZE];
	bool		numeric;		/* host is an address, not a name */

	struct sockaddr_storage at[PGQ_MAX_ADDRESSES];
	int			resolved;		/* the first entries of "at", which come from the resolver */
	int			count;			/* resolved, plus one if there is a fallback address */
	int			current;		/* index being tried, or to try next */
	int			proven;			/* index at which the node last answered; -1 = none */
	bool		fallback_untried;	/* the fallback address has just been learned */
	struct sockaddr_storage last_source;	/* where the node last connected from */

	struct
	{
		struct PgqLookup *lookup;	/* NULL = unused */
		uint64		started_at;
	}			pending[PGQ_MAX_LOOKUPS];
	uint64		valid_from;		/* lookups started before this time are outdated */
	uint64		resolve_at;		/* earliest start of the next lookup */
	uint64		poll_at;		/* when pgq_address_refresh() has work again */
} PgqAddress;

extern void pgq_address_set(PgqAddress *address, const char *host);
extern bool pgq_address_refresh(PgqAddress *address, uint64 now);
extern void pgq_address_learn(PgqAddress *address, const struct sockaddr_storage *source);
extern void pgq_address_rotate(PgqAddress *address, bool use_fallback);
extern void pgq_address_proved(PgqAddress *address, uint64 now);
extern bool pgq_address_is_confirmed(const PgqAddress *address);
extern int	pgq_address_trusted_count(const PgqAddress *address);
extern bool pgq_address_equal(const struct sockaddr_storage *a, const struct sockaddr_storage *b);
extern socklen_t pgq_address_size(const struct sockaddr_storage *at);
extern void pgq_address_text(const struct sockaddr_storage *at, char *text, size_t size);

#endif							/* PGQ_TRANSPORT_ADDRESS_H */
