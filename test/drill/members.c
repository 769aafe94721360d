/*
 * members.c
 *	  Resolve the host name "members" like a DNS name with one address for each member.  It yields
 *	  127.0.0.1 with each port of the variable MEMBERS="5432 5433 ...".
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef int (*Resolve) (const char *, const char *, const struct addrinfo *, struct addrinfo **);

/* Override the C library's getaddrinfo(), which libpq calls. */
int
getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
			struct addrinfo **found)
{
	Resolve		resolve = (Resolve) dlsym(RTLD_NEXT, "getaddrinfo");
	const char *ports = getenv("MEMBERS");
	char		port[16];
	int			length;

	if (name == NULL || strcmp(name, "members") != 0 || ports == NULL)
		return resolve(name, service, hints, found);
	*found = NULL;
	for (; sscanf(ports, " %15[0-9]%n", port, &length) == 1; ports += length)
	{
		int			problem = resolve("127.0.0.1", port, hints, found);

		if (problem != 0)
			return problem;
		while (*found != NULL)
			found = &(*found)->ai_next;
	}
	return 0;
}
