/*
 * local_address.c
 *	  Test whether a server on this host could listen on an address or a port.
 */
#include "c.h"

#include <netdb.h>
#include <netinet/in.h>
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

/* Return true unless a program uses this TCP port on an IPv4 address of this host. */
bool
pgq_port_is_free(int port)
{
	struct sockaddr_in address = {0};
	int			fd = socket(AF_INET, SOCK_STREAM, 0);
	int			one = 1;
	bool		is_free;

	if (fd < 0)
		return true;
	(void) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
	address.sin_family = AF_INET;
	address.sin_port = htons((uint16) port);
	address.sin_addr.s_addr = htonl(INADDR_ANY);
	is_free = bind(fd, (struct sockaddr *) &address, sizeof(address)) == 0;
	close(fd);
	return is_free;
}
