/*
 * http_address.c
 *	  Parse the list of addresses on which the HTTP server listens.
 */
#include "http.h"

#include <stdlib.h>
#include <string.h>

#define WHITESPACE	" \t"

/*
 * Parse one address of the form "*:8008", "host:8008" or "[::1]:8008".  Returns false if it is
 * malformed.
 */
static bool
parse_address(const char *text, size_t length, HttpAddress *address)
{
	const char *colon = NULL;
	size_t		host;
	size_t		digits;
	int			port;

	for (size_t i = 0; i < length; i++)
		if (text[i] == ':')
			colon = text + i;
	if (colon == NULL)
		return false;
	host = (size_t) (colon - text);
	digits = length - host - 1;
	if (digits == 0 || digits >= sizeof(address->port) ||
		strspn(colon + 1, "0123456789") < digits)
		return false;
	memcpy(address->port, colon + 1, digits);
	address->port[digits] = '\0';
	port = atoi(address->port);
	if (port < 1 || port > 65535)
		return false;
	if (host >= 2 && text[0] == '[' && text[host - 1] == ']')
	{
		text++;
		host -= 2;
	}
	else if (memchr(text, ':', host) != NULL)
		return false;			/* an IPv6 address without brackets is ambiguous */
	if (host == 0 || host >= sizeof(address->host) || strcspn(text, WHITESPACE "[]/") < host)
		return false;
	memcpy(address->host, text, host);
	address->host[host] = '\0';
	if (strcmp(address->host, "*") == 0)
		address->host[0] = '\0';
	return true;
}

/*
 * Parse a comma-separated list of host:port addresses into an array of HTTP_ADDRESSES_MAX elements.
 * Returns the number of addresses, 0 for an empty list, or -1 if the list is malformed or too long.
 * Host names are not resolved.
 */
int
http_address_parse_list(const char *text, HttpAddress *addresses)
{
	int			count = 0;

	text += strspn(text, WHITESPACE);
	while (*text != '\0')
	{
		size_t		length = strcspn(text, ",");
		size_t		used = length;

		while (used > 0 && strchr(WHITESPACE, text[used - 1]) != NULL)
			used--;
		if (count == HTTP_ADDRESSES_MAX || !parse_address(text, used, &addresses[count]))
			return -1;
		count++;
		text += length;
		if (*text != ',')
			break;
		text++;
		text += strspn(text, WHITESPACE);
		if (*text == '\0')
			return -1;
	}
	return count;
}

/* Return the port of the first address in a list, or 0 if there is none. */
uint16_t
http_address_first_port(const char *text)
{
	HttpAddress addresses[HTTP_ADDRESSES_MAX];

	return http_address_parse_list(text, addresses) > 0 ? (uint16_t) atoi(addresses[0].port) : 0;
}
