/*
 * listen_address.c
 *	  Where a restored server listens: the addresses of the lost host may not be here.
 */
#include "restore.h"

#include <errno.h>
#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

/* As PostgreSQL finds out: it binds to each address of the name. */
static bool
is_here(const char *name)
{
	struct addrinfo stream = {.ai_flags = AI_PASSIVE, .ai_socktype = SOCK_STREAM};
	struct addrinfo *found = NULL;
	bool		here = false;

	if (strcmp(name, "*") == 0)
		return true;
	if (getaddrinfo(name, NULL, &stream, &found) != 0)
		return false;
	for (const struct addrinfo *one = found; one != NULL && !here; one = one->ai_next)
	{
		int			test = socket(one->ai_family, one->ai_socktype, 0);

		here = test >= 0 && (bind(test, one->ai_addr, one->ai_addrlen) == 0 ||
							 errno != EADDRNOTAVAIL);
		if (test >= 0)
			close(test);
	}
	freeaddrinfo(found);
	return here;
}

static void
add_name(PQExpBuffer list, const char *name)
{
	appendPQExpBuffer(list, "%s%s", list->len > 0 ? "," : "", name);
}

/* The address of --address takes the place of those that are missing. */
char *
restore_listen_addresses(const char *configured, const char *host)
{
	PQExpBuffer kept = createPQExpBuffer();
	bool		missing = false;
	bool		has_host = false;
	char	   *name;

	while ((name = next_name(&configured)) != NULL)
	{
		if (!is_here(name))
			missing = true;
		else
			add_name(kept, name);
		has_host |= host != NULL && strcmp(name, host) == 0;
	}
	if (!missing)
		return NULL;
	if (host != NULL && !has_host && is_here(host))
		add_name(kept, host);
	else if (kept->len == 0)
		add_name(kept, "*");
	return kept->data;
}
