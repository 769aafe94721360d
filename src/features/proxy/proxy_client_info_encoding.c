/*
 * proxy_client_info_encoding.c
 *	  Encode and decode tickets, which describe the client of a forwarded session.
 *
 * A ticket is a header line followed by the fields of PgqTicketField and then the client's
 * settings.  Each value is written as "<length>:<bytes>\n"; the length is needed because client
 * options may contain newlines.
 *
 * proxy.c supplies the values, and settings/encrypt.c encrypts the result.
 */
#include "postgres.h"

#include "proxy.h"

/*
 * First line of a ticket, the description of a forwarded session's client.  It must not start with
 * a digit, because the messages that settings/canary.c encrypts with the same secret start with
 * one, and must not be mistaken for tickets.
 */
static const char ticket_header[] = "session 1\n";

/*
 * Initialize "text" as an empty ticket, the description of a client that is sent along with a
 * forwarded session.  The caller then appends the fields in the order of PgqTicketField, followed
 * by the name and value of each setting.
 */
void
pgq_proxy_ticket_init(StringInfo text)
{
	initStringInfo(text);
	appendStringInfoString(text, ticket_header);
}

/*
 * Append one value to the ticket (client description) in "text", as "<length>:<bytes>\n".
 */
void
pgq_proxy_ticket_append(StringInfo text, const char *value)
{
	appendStringInfo(text, "%zu:%s\n", strlen(value), value);
}

/*
 * NUL-terminate and return the next value, advancing *rest.  Returns NULL if it is missing or
 * malformed.
 */
static char *
parse_next_value(char **rest)
{
	char	   *value = *rest;
	size_t		length = 0;

	for (int digits = 0; *value >= '0' && *value <= '9' && digits < 6; digits++)
		length = length * 10 + (size_t) (*value++ - '0');
	if (value == *rest || *value++ != ':' || strnlen(value, length + 1) <= length ||
		value[length] != '\n')
		return NULL;
	value[length] = '\0';
	*rest = value + length + 1;
	return value;
}

/*
 * Parse a decrypted ticket, the description of a forwarded session's client.  Parsing is done in
 * place, leaving *ticket pointing into "text".  Returns false if the text is not well-formed in
 * this release's format.
 */
bool
pgq_proxy_ticket_parse(char *text, PgqTicket *ticket)
{
	if (strncmp(text, ticket_header, strlen(ticket_header)) != 0)
		return false;
	text += strlen(ticket_header);
	for (int i = 0; i < PGQ_TICKET_FIELDS; i++)
	{
		ticket->field[i] = parse_next_value(&text);
		if (ticket->field[i] == NULL)
			return false;
	}
	ticket->settings = 0;
	while (*text != '\0' && ticket->settings < PGQ_TICKET_SETTINGS)
	{
		ticket->setting[ticket->settings] = parse_next_value(&text);
		if (ticket->setting[ticket->settings++] == NULL)
			return false;
	}
	return *text == '\0' && ticket->settings % 2 == 0;
}
