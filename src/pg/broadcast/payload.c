/*
 * payload.c
 *	  What members hear as a text: in the WAL, in files, and in memory.
 */
#include "postgres.h"

#include "lib/stringinfo.h"

#include "broadcast.h"

/* Whoever can write a table could make an item of any kind out of one with a line break. */
static bool
is_one_line(const PgqItem *setting)
{
	return strpbrk(setting->member, "\t\n") == NULL && strpbrk(setting->name, "\t\n") == NULL &&
		strpbrk(setting->version, "\t\n") == NULL && strchr(setting->value, '\n') == NULL;
}

void
pgq_items_append(StringInfo text, const PgqItem *setting)
{
	if (!is_one_line(setting))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a common setting has a line break in its value, or a tab in its name"),
				 errdetail("Setting \"%s\" is \"%s\".", setting->name, setting->value)));
	appendStringInfo(text, "%s\t%s\t%s\t%s\n", setting->member, setting->name, setting->version,
					 setting->value);
}

List *
pgq_items_parse(char *text)
{
	List	   *settings = NIL;
	char	   *line;

	while ((line = strsep(&text, "\n")) != NULL)
	{
		PgqItem *setting = palloc(sizeof(PgqItem));

		setting->member = strsep(&line, "\t");
		setting->name = strsep(&line, "\t");
		setting->version = strsep(&line, "\t");
		setting->value = line;
		if (setting->name != NULL && setting->name[0] != '\0' && setting->value != NULL)
			settings = lappend(settings, setting);
	}
	return settings;
}

const PgqItem *
pgq_items_find(const List *settings, const char *name)
{
	ListCell   *cell;

	foreach(cell, settings)
	{
		const PgqItem *setting = lfirst(cell);

		if (strcmp(setting->name, name) == 0)
			return setting;
	}
	return NULL;
}
