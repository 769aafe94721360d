/*
 * payload.c
 *	  What members hear as a text: in the WAL, in files, and in memory.
 */
#include "postgres.h"

#include "lib/stringinfo.h"

#include "broadcast.h"

/* Whoever can write a table could make an item of any kind out of one with a line break. */
static bool
item_fits_one_line(const PgqBroadcastItem *item)
{
	return strpbrk(item->member, "\t\n") == NULL && strpbrk(item->name, "\t\n") == NULL &&
		strpbrk(item->version, "\t\n") == NULL && strchr(item->value, '\n') == NULL;
}

void
pgq_broadcast_append_item(StringInfo payload, const PgqBroadcastItem *item)
{
	if (!item_fits_one_line(item))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a common setting has a line break in its value, or a tab in its name"),
				 errdetail("Setting \"%s\" is \"%s\".", item->name, item->value)));
	appendStringInfo(payload, "%s\t%s\t%s\t%s\n", item->member, item->name, item->version,
					 item->value);
}

List *
pgq_broadcast_parse_items(char *payload)
{
	List	   *items = NIL;
	char	   *line;

	while ((line = strsep(&payload, "\n")) != NULL)
	{
		PgqBroadcastItem *item = palloc(sizeof(PgqBroadcastItem));

		item->member = strsep(&line, "\t");
		item->name = strsep(&line, "\t");
		item->version = strsep(&line, "\t");
		item->value = line;
		if (item->name != NULL && item->name[0] != '\0' && item->value != NULL)
			items = lappend(items, item);
	}
	return items;
}

const PgqBroadcastItem *
pgq_broadcast_find_item(const List *items, const char *name)
{
	ListCell   *cell;

	foreach(cell, items)
	{
		const PgqBroadcastItem *item = lfirst(cell);

		if (strcmp(item->name, name) == 0)
			return item;
	}
	return NULL;
}
