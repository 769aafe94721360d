/*
 * check_settings_drift.c
 *	  quorum.check() findings for local deviations from the cluster-wide configuration.
 *
 * If an operator edits a configuration file on one member, pg_quorum does not overwrite the edit.
 * That member could become the leader with the deviating value, so quorum.check() warns about it.
 * The hint shows how to restore the cluster-wide value or make the local one official.  Runs in the
 * backend that calls quorum.check().
 */
#include "postgres.h"

#include "miscadmin.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/guc.h"
#include "settings.h"

/* Return name=value in single quotes for a shell, or just the quoted value if name is empty. */
static char *
shell_quote_assignment(const char *name, const char *value)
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

/*
 * If a source that outranks the configuration files keeps this value from taking effect, return its
 * description and set *remedy.  Otherwise return NULL.  A setting for one role or database does not
 * count, because it is meant as an exception.
 */
const char *
pgq_settings_find_override(const char *name, const char *wanted, const char **remedy)
{
	const struct config_generic *guc = pgq_find_setting(name);
	const char *value = pgq_config_find_on_command_line(name);
	const char *source = "the command line of the server";

	*remedy = "Remove it from the command line, or change it there. Then stop and start the server.";
	if (guc != NULL && guc->reset_source == PGC_S_GLOBAL)
	{
		value = GetConfigOptionResetString(name);
		source = "a setting for all roles";
		*remedy = psprintf("Run on the leader: ALTER ROLE ALL RESET %s", name);
	}
	else if (guc != NULL && guc->context == PGC_POSTMASTER)
	{
		/* We may have raised a limit above the command line's value; see recovery_settings.c. */
		if (pgq_config_values_equal(name, GetConfigOption(name, false, false), wanted))
			return NULL;
	}
	else if (guc != NULL && guc->reset_source == PGC_S_OVERRIDE &&
			 guc->reset_scontext == PGC_POSTMASTER)
	{
		value = GetConfigOptionResetString(name);
		source = "pg_quorum";
		*remedy = "Remove the cluster-wide setting with the option --reset of \"pg_quorum settings\".";
	}
	return value != NULL && !pgq_config_values_equal(name, value, wanted) ? source : NULL;
}

/*
 * Report a warning if the cluster-wide setting is overridden, or differs from file_value, the value
 * in the local configuration files (NULL if absent).
 */
static void
report_setting_drift(PgqReportFinding found, const PgqBroadcastItem *setting,
					 const char *file_value)
{
	const char *member_option = setting->member[0] != '\0' ? psprintf("--member=%s ", setting->member) : "";
	const char *remedy;
	const char *source = pgq_settings_find_override(setting->name, setting->value, &remedy);

	if (source != NULL)
		found("warning", psprintf("The cluster-wide value is %s.", setting->value), remedy,
			  "%s is overridden by %s", setting->name, source);
	if (source != NULL ||
		(file_value != NULL && pgq_config_values_equal(setting->name, file_value, setting->value)))
		return;
	found("warning",
		  file_value == NULL ?
		  psprintf("The local configuration files do not set it, but the cluster-wide value is %s.",
				   setting->value) :
		  psprintf("The local configuration files have %s, but the cluster-wide value is %s.", file_value,
				   setting->value),
		  file_value == NULL ?
		  psprintf("To apply the cluster-wide value on this member again, run: pg_quorum settings -D %s %s%s", DataDir, member_option,
				   shell_quote_assignment(setting->name, setting->value)) :
		  psprintf("To restore the cluster-wide value: pg_quorum settings -D %s %s%s. To keep the "
				   "local value: pg_quorum settings -D %s --member=%s %s",
				   DataDir, member_option, shell_quote_assignment(setting->name, setting->value),
				   DataDir, pgq_node_name, shell_quote_assignment(setting->name, file_value)),
		  "%s was changed locally and differs from the cluster-wide setting", setting->name);
}

/*
 * Report to quorum.check() each cluster-wide setting or pg_hba.conf rule that the local files lack
 * or contradict, and a missing marker line in pg_hba.conf.
 */
void
pgq_settings_check_drift(PgqReportFinding found, const QuorumView *view)
{
	List	   *all = pgq_broadcast_last_items();
	ConfigVariable *files = pgq_config_read_files();
	const char *missing_marker = pgq_hba_file_missing_marker();

	foreach_ptr(const PgqBroadcastItem, common, pgq_settings_for_member(all, pgq_node_name))
		report_setting_drift(found, common, pgq_config_find_value(files, common->name));
	if (missing_marker != NULL)
		found("warning", psprintf("The missing line is \"%s\".", missing_marker),
			  "Add that line again. It is one of the two comment lines that enclose the cluster-wide rules.",
			  "pg_hba.conf lacks a marker line of the cluster-wide access rules");
	foreach_ptr(const PgqBroadcastItem, rule, missing_marker == NULL ? all : NIL)
	{
		if (strcmp(rule->name, PGQ_ITEM_HBA_RULE) == 0 && !pgq_hba_file_has_rule(rule->value))
			found("warning", rule->value,
				  psprintf("To write the rule to the file again, run: pg_quorum hba -D %s add %s", DataDir, shell_quote_assignment("", rule->value)),
				  "pg_hba.conf lacks a cluster-wide access rule");
	}
}
