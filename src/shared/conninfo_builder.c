/*
 * conninfo_builder.c
 *	  Build the libpq connection string for a connection between members.
 *
 * The server and the command both start from pgq_conninfo_init(), so that no connection waits long
 * for a lost host.  Keywords are only ever appended; libpq uses the last value of each.
 *
 * The same object file is linked into the library and the command, so it uses only libc and libpq.
 */
#include "c.h"

#include <ctype.h>
#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "libpq-fe.h"

#include "conninfo_builder.h"

/* libpq reads service file lines into a 1024-byte buffer, and rejects a line that fills it. */
#define SERVICE_LINE_MAX	1022

#define ADDRESSES_MAX		8	/* of one host name */
#define HEAD_START_MS		250 /* of each address over the next one */
#define LAST_WAIT_MS		2000

/*
 * Return true if the keyword holds a secret, such as password or oauth_client_secret.  We match by
 * pattern to cover keywords that future libpq versions may add.
 */
static bool
is_secret_keyword(const char *keyword)
{
	size_t		length = strlen(keyword);

	return strstr(keyword, "password") != NULL || strstr(keyword, "secret") != NULL ||
		(length > 4 && strcmp(keyword + length - 4, "_key") == 0);
}

/*
 * Add a secret to the service file contents, or set builder->error if it cannot be represented:
 * service files have no quoting.
 */
static void
add_service_file_secret(PgqConninfo *builder, PgqConninfoSecrets *secrets, const char *keyword,
						const char *value)
{
	char		line[PGQ_CONNINFO_KEYWORD_SIZE + PGQ_CONNINFO_VALUE_SIZE + 2];
	size_t		length = snprintf(line, sizeof(line), "%s=%s\n", keyword, value);

	if (length > SERVICE_LINE_MAX || strchr(value, '\n') != NULL ||
		isspace((unsigned char) line[length - 2]))
		builder->error = "A password in the value is too long, contains a line break, or ends with a space.";
	else if (strlcat(secrets->service, line, sizeof(secrets->service)) >= sizeof(secrets->service))
		builder->error = "The value contains too many passwords.";
}

/*
 * Append a keyword and its quoted value.  Sets builder->error if the string would be too long.
 */
void
pgq_conninfo_add(PgqConninfo *builder, const char *keyword, const char *value)
{
	size_t		length = strlen(builder->text);

	/*
	 * Escaping at most doubles the value; the separator, '=', quotes and terminator need 5 bytes.
	 */
	if (length + strlen(keyword) + 2 * strlen(value) + 5 > sizeof(builder->text))
	{
		builder->error = "The value is too long.";
		return;
	}
	length += sprintf(builder->text + length, "%s%s='", length > 0 ? " " : "", keyword);
	for (; *value != '\0'; value++)
	{
		if (*value == '\'' || *value == '\\')
			builder->text[length++] = '\\';
		builder->text[length++] = *value;
	}
	builder->text[length++] = '\'';
	builder->text[length] = '\0';
}

/*
 * Start a connection string with our timeouts and keepalives, followed by the options in "base",
 * except for the keywords in the NULL-terminated list "omitted".  If "secrets" is not NULL,
 * passwords and keys are stored there instead of in the string.  Sets builder->error on failure.
 */
void
pgq_conninfo_init(PgqConninfo *builder, const char *base, const char *const *omitted,
				  PgqConninfoSecrets *secrets)
{
	PQconninfoOption *options = PQconninfoParse(base, NULL);

	builder->error = options == NULL ? "The value cannot be parsed." : NULL;
	strlcpy(builder->text, "connect_timeout=10 keepalives_idle=5 keepalives_interval=1 keepalives_count=6"
			" tcp_user_timeout=10000", sizeof(builder->text));
	if (secrets != NULL)
		memset(secrets, 0, sizeof(*secrets));
	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		bool		skip = o->val == NULL;

		for (int i = 0; omitted != NULL && omitted[i] != NULL; i++)
			skip |= strcmp(o->keyword, omitted[i]) == 0;
		if (skip)
			continue;
		if (secrets == NULL || !is_secret_keyword(o->keyword))
			pgq_conninfo_add(builder, o->keyword, o->val);
		else if (strcmp(o->keyword, "password") == 0)
			strlcpy(secrets->password, o->val, sizeof(secrets->password));
		else
			add_service_file_secret(builder, secrets, o->keyword, o->val);
	}
	PQconninfoFree(options);
}

/*
 * Wait for the connection attempts in "sockets", and return the index of one that has succeeded.
 * Returns -1 after the timeout, or when all have failed.  Failed sockets are closed.
 */
static int
await_connection(struct pollfd *sockets, int count, int timeout_ms)
{
	for (;;)
	{
		bool		pending = false;

		for (int i = 0; i < count; i++)
			pending |= sockets[i].fd >= 0;
		if (!pending || poll(sockets, count, timeout_ms) <= 0)
			return -1;
		for (int i = 0; i < count; i++)
		{
			if (sockets[i].revents == POLLOUT)
				return i;
			if (sockets[i].revents != 0)
			{
				close(sockets[i].fd);
				sockets[i].fd = -1;
			}
		}
	}
}

/*
 * If a host name has several addresses, store the first one that accepts a connection in "address"
 * (NI_MAXHOST bytes), and return true.  The attempts overlap, as in RFC 8305.
 */
static bool
find_working_address(const char *host, const char *port, char *address)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *list;
	struct addrinfo *tried[ADDRESSES_MAX];
	struct pollfd sockets[ADDRESSES_MAX];
	int			count = 0;
	int			winner = -1;
	bool		found;

	if (strpbrk(host, "/,") != NULL || getaddrinfo(host, port, &hints, &list) != 0)
		return false;
	for (struct addrinfo *at = list; list->ai_next != NULL && at != NULL && count < ADDRESSES_MAX &&
		 winner < 0; at = at->ai_next)
	{
		int			fd = socket(at->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

		if (fd >= 0 && connect(fd, at->ai_addr, at->ai_addrlen) != 0 && errno != EINPROGRESS)
		{
			close(fd);
			fd = -1;
		}
		tried[count] = at;
		sockets[count++] = (struct pollfd) {.fd = fd, .events = POLLOUT};
		winner = await_connection(sockets, count, at->ai_next ? HEAD_START_MS : LAST_WAIT_MS);
	}
	found = winner >= 0 && getnameinfo(tried[winner]->ai_addr, tried[winner]->ai_addrlen, address,
									   NI_MAXHOST, NULL, 0, NI_NUMERICHOST) == 0;
	for (int i = 0; i < count; i++)
	{
		if (sockets[i].fd >= 0)
			close(sockets[i].fd);
	}
	freeaddrinfo(list);
	return found;
}

/*
 * Append host, hostaddr and port, with an address that works in first place.  Otherwise every
 * connection could spend connect_timeout on an address that drops packets.
 *
 * "addresses" is a comma-separated list in that order, or empty to let libpq resolve the name.  If
 * it is NULL, we resolve the name and test its addresses, which can block for seconds.  The host
 * name is still needed for certificates and password files, and libpq requires it once for each
 * address.
 */
void
pgq_conninfo_add_server(PgqConninfo *builder, const char *host, int port, const char *addresses)
{
	char		names[PGQ_CONNINFO_SETTING_MAX];
	char		found[NI_MAXHOST + 1] = "";
	char		number[16];

	snprintf(number, sizeof(number), "%d", port);

	/* The empty second entry stands for all addresses of the name, in case this one goes away. */
	if (addresses == NULL && find_working_address(host, number, found))
		strlcat(found, ",", sizeof(found));
	if (addresses == NULL)
		addresses = found;
	strlcpy(names, host, sizeof(names));
	for (const char *c = strchr(addresses, ','); c != NULL; c = strchr(c + 1, ','))
		snprintf(names + strlen(names), sizeof(names) - strlen(names), ",%s", host);
	pgq_conninfo_add(builder, "host", names);
	pgq_conninfo_add(builder, "hostaddr", addresses);
	pgq_conninfo_add(builder, "port", number);
}
