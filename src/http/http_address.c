/*
 * http_address.c
 *	  Reads the addresses of an HTTP port.
 */
#include "http.h"

#include <stdlib.h>
#include <string.h>

#define WHITESPACE	" \t"

/* *:8008, host:8008, [::1]:8008 */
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
		return false;			/* IPv6 without brackets: where does the port begin? */
	if (host == 0 || host >= sizeof(address->host) || strcspn(text, WHITESPACE "[]/") < host)
		return false;
	memcpy(address->host, text, host);
	address->host[host] = '\0';
	if (strcmp(address->host, "*") == 0)
		address->host[0] = '\0';
	return true;
}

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
