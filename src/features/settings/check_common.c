/*
 * check_common.c
 *	  What quorum.check() finds out about settings and access rules that members have in common.
 *
 * Whoever changes a file of one member by hand is not overruled.  The next leader has that value,
 * so it is told, with both ways out.
 */
#include "postgres.h"

#include "miscadmin.h"

#include "base/config_file.h"
#include "base/guc.h"
#include "settings.h"

/* In quotes for a shell. */
static char *
quoted(const char *name, const char *value)
{
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfo(&text, "'%s%s", name, name[0] != '\0' ? "=" : "");
	for (; *value != '\0'; value++)
	{
		if (*value == '\'')
			appendStringInfoString(&text, "'\\''");
		else
			appendStringInfoChar(&text, *value);
	}
	appendStringInfoChar(&text, '\'');
	return text.data;
}

static void
check_setting(PgqFound found, const PgqItem *common, const char *there)
{
	const char *own = common->member[0] != '\0' ? psprintf("--member=%s ", common->member) : "";

	if (there != NULL && pgq_config_values_equal(common->name, there, common->value))
		return;
	found("warning",
		  there == NULL ?
		  psprintf("The configuration files here do not have it, the common value is %s.",
				   common->value) :
		  psprintf("The configuration files here say %s, the common value is %s.", there,
				   common->value),
		  there == NULL ?
		  psprintf("To set it here again: pg_quorum settings -D %s %s%s", DataDir, own,
				   quoted(common->name, common->value)) :
		  psprintf("To have the common value here: pg_quorum settings -D %s %s%s. To keep this one: pg_quorum settings -D %s --member=%s %s",
				   DataDir, own, quoted(common->name, common->value), DataDir, pgq_node_name,
				   quoted(common->name, there)),
		  "%s was changed by hand", common->name);
}

void
pgq_check_common(PgqFound found, const QuorumView *view)
{
	List	   *all = pgq_broadcast_said();
	ConfigVariable *files = pgq_config_read_files();
	const char *lost = pgq_hba_file_lost();
	ListCell   *cell;

	(void) view;
	foreach(cell, pgq_settings_for(all, pgq_node_name))
	{
		const PgqItem *common = lfirst(cell);

		check_setting(found, common, pgq_config_find_value(files, common->name));
	}
	if (lost != NULL)
		found("warning", psprintf("It lacks the line \"%s\".", lost),
			  "Write that line there again: the common rules are between it and the other one.",
			  "pg_hba.conf has lost a line that belongs to the common access rules");
	foreach(cell, lost == NULL ? all : NIL)
	{
		const PgqItem *rule = lfirst(cell);

		if (strcmp(rule->name, PGQ_ITEM_RULE) == 0 && !pgq_hba_file_has(rule->value))
			found("warning", rule->value,
				  psprintf("To write it there again: pg_quorum hba -D %s add %s", DataDir, quoted("", rule->value)),
				  "pg_hba.conf lacks a common access rule");
	}
}
