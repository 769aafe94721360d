/*
 * payload.c
 *	  Parse and build the payload of a broadcast record.
 *
 * The same text format is used in WAL, in files and in memory.  Each item is one line with four
 * tab-separated fields: member, name, version and value.
 */
#include "postgres.h"

#include "lib/stringinfo.h"

#include "broadcast.h"
#include "base/compat.h"

/*
 * Return true if no field of the item contains a character that would end the field or the line.
 * Without this check, a user who can write to one configuration table could inject an item of any
 * kind into the broadcast record.
 */
static bool
item_fits_one_line(const PgqBroadcastItem *item)
{
	return strpbrk(item->member, "\t\n") == NULL && strpbrk(item->name, "\t\n") == NULL &&
		strpbrk(item->version, "\t\n") == NULL && strchr(item->value, '\n') == NULL;
}

/*
 * Append an item to the payload as one line.  Raises an error if a field contains a newline, or a
 * field other than the value contains a tab.
 */
void
pgq_broadcast_append_item(StringInfo payload, const PgqBroadcastItem *item)
{
	if (!item_fits_one_line(item))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a cluster-wide setting cannot contain a line break in its value, or a tab in its name"),
				 errdetail("Setting \"%s\" is \"%s\".", item->name, item->value)));
	appendStringInfo(payload, "%s\t%s\t%s\t%s\n", item->member, item->name, item->version,
					 item->value);
}

/*
 * Parse the text of a broadcast record into a list of PgqBroadcastItem, one per line, skipping
 * malformed lines.  The text is modified in place, and the items point into it.
 */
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

/*
 * Return the first item with the given name, or NULL if the list has none.
 */
const PgqBroadcastItem *
pgq_broadcast_find_item(const List *items, const char *name)
{
	foreach_ptr(const PgqBroadcastItem, item, items)
	{
		if (strcmp(item->name, name) == 0)
			return item;
	}
	return NULL;
}
