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
 * First line of a ticket, the description of a forwarded session's client, by version.  It must not
 * start with a digit, because the messages that settings/canary.c encrypts with the same secret
 * start with one, and must not be mistaken for tickets.
 */
static const char *const ticket_headers[PGQ_TICKET_VERSION + 1] = {NULL, "session 1\n", "session 2\n"};

static int
field_count(int version)
{
	return version == 1 ? PGQ_TICKET_AUTH_OPTIONS : PGQ_TICKET_FIELDS;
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
char *
pgq_proxy_ticket_next_value(char **rest)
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
 * Return the palloc'd text of a ticket in the format of ticket->version.  A NULL field is written
 * as an empty one.  The settings are taken from "settings", in which names and values alternate.
 */
char *
pgq_proxy_ticket_format(const PgqTicket *ticket, const List *settings)
{
	StringInfoData text;
	ListCell   *cell;

	initStringInfo(&text);
	appendStringInfoString(&text, ticket_headers[ticket->version]);
	for (int i = 0; i < field_count(ticket->version); i++)
		pgq_proxy_ticket_append(&text, ticket->field[i] != NULL ? ticket->field[i] : "");
	foreach(cell, settings)
		pgq_proxy_ticket_append(&text, lfirst(cell));
	return text.data;
}

/*
 * Parse a decrypted ticket, the description of a forwarded session's client.  Parsing is done in
 * place, leaving *ticket pointing into "text".  Fields that the ticket's version lacks are NULL.
 * Returns false if the text is not a well-formed ticket of a known version.
 */
bool
pgq_proxy_ticket_parse(char *text, PgqTicket *ticket)
{
	ticket->version = PGQ_TICKET_VERSION;
	while (strncmp(text, ticket_headers[ticket->version],
				   strlen(ticket_headers[ticket->version])) != 0)
	{
		if (--ticket->version == 0)
			return false;
	}
	text += strlen(ticket_headers[ticket->version]);
	memset(ticket->field, 0, sizeof(ticket->field));
	for (int i = 0; i < field_count(ticket->version); i++)
	{
		ticket->field[i] = pgq_proxy_ticket_next_value(&text);
		if (ticket->field[i] == NULL)
			return false;
	}
	ticket->settings = 0;
	while (*text != '\0' && ticket->settings < PGQ_TICKET_SETTINGS)
	{
		ticket->setting[ticket->settings] = pgq_proxy_ticket_next_value(&text);
		if (ticket->setting[ticket->settings++] == NULL)
			return false;
	}
	return *text == '\0' && ticket->settings % 2 == 0;
}
