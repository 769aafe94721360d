/*
 * local_address.c
 *	  Test whether a server on this host could listen on an entry of listen_addresses.
 */
#include "c.h"

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include "local_address.h"

/*
 * Return true if a socket can be bound to this address.  A host name is resolved only if
 * resolve_names is true; otherwise it is assumed to be local.  So is an address whose
 * test fails for an unrelated reason, such as a lack of file descriptors.
 */
bool
pgq_is_local_address(const char *address, bool resolve_names)
{
	struct addrinfo wanted = {.ai_flags = resolve_names ? AI_PASSIVE : AI_NUMERICHOST,
	.ai_socktype = SOCK_STREAM};
	struct addrinfo *found;
	bool		here = false;

	if (strcmp(address, "*") == 0)
		return true;
	if (getaddrinfo(address, NULL, &wanted, &found) != 0)
		return !resolve_names;
	for (const struct addrinfo *one = found; one != NULL && !here; one = one->ai_next)
	{
		int			test = socket(one->ai_family, one->ai_socktype, 0);

		here = (test >= 0 && bind(test, one->ai_addr, one->ai_addrlen) == 0) ||
			(errno != EADDRNOTAVAIL && errno != EAFNOSUPPORT);
		if (test >= 0)
			close(test);
	}
	freeaddrinfo(found);
	return here;
}
