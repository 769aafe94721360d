/*
 * proxy_ticket.c
 *	  Reads and writes tickets: whose session it is that a member passes on.
 *
 * Each value is a line: its length, a colon, its bytes.  What a client says in its options may
 * have line breaks.
 *
 * Not here: who may read and write them (settings/encrypt.c), nor what is in them (proxy.c).
 */
#include "postgres.h"

#include "proxy.h"

/* No number: a sealed text of another kind begins with one (settings/canary.c). */
static const char ticket_header[] = "session 1\n";

void
pgq_proxy_ticket_init(StringInfo text)
{
	initStringInfo(text);
	appendStringInfoString(text, ticket_header);
}

void
pgq_proxy_ticket_append(StringInfo text, const char *value)
{
	appendStringInfo(text, "%zu:%s\n", strlen(value), value);
}

/* The next value, which gets an end; NULL = there is none, or it is cut. */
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
