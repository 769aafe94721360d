/*
 * settings_validate.c
 *	  Check that this server could start with changed settings.
 *
 * Each value is first checked by PostgreSQL's own GUC code.  Then preflight/preflight.c checks all
 * values together against the configuration files, the resources of this host and the requirements
 * of a member.  The code runs in backends and in any process that applies a broadcast payload,
 * including the postmaster.
 */
#include "postgres.h"

#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/varlena.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "boot/boot.h"
#include "core/quorum_types.h"
#include "credentials/certificate_files.h"
#include "preflight/preflight.h"
#include "settings.h"

/*
 * Raise an error if PostgreSQL would reject the value in a configuration file.  A parameter of a
 * library that is not loaded cannot be checked, and is accepted.
 */
static void
validate_setting_value(const PgqBroadcastItem *setting)
{
	if (strchr(setting->name, '.') != NULL && pgq_find_setting(setting->name) == NULL)
		return;
	(void) pgq_preflight_try_value(setting->name, setting->value, PGC_S_TEST, ERROR);
}

/*
 * Raise an error if this server could not start with the given changes (a list of PgqBroadcastItem)
 * made to postgresql.auto.conf.  A NULL value stands for removing the line.  Nothing is modified.
 */
void
pgq_settings_require_startable_with_changes(const List *changes)
{
	ConfigVariable *first = NULL;
	char		problem[QUORUM_REASON_SIZE];

	foreach_ptr(const PgqBroadcastItem, setting, changes)
	{
		if (setting->value != NULL)
			validate_setting_value(setting);
		first = pgq_config_prepend(setting->name, setting->value, first);
		first->filename = pstrdup("cluster-wide settings");
	}
	if (!pgq_preflight_check_config(first, problem))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("this server would fail to start with these settings"),
				 errdetail("%s.", problem)));
}

/*
 * Raise an error if the name has our prefix, but is not one of our parameters.
 */
void
pgq_settings_require_known(const char *name)
{
	if (pg_strncasecmp(name, "quorum.", 7) == 0 && pgq_find_setting(name) == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("unrecognized configuration parameter \"%s\"", name)));
}

/*
 * If "pg_quorum up" has started this postmaster to try a declaration (bin/up/up_settings.c), check
 * the configuration files and the changed settings that it lists, and exit.
 *
 * The limits in pg_control are those of the cluster only for a member that is not delayed.
 */
void
pgq_settings_exit_if_declaration_trial(void)
{
	const char *list = GetConfigOption("pg_quorum_up.changed", true, false);
	const char *libraries;
	List	   *names = NIL;
	List	   *changes = NIL;

	if (list == NULL)
		return;

	/* The trial's command line preloads only this library, but the next start uses the files. */
	libraries = pgq_config_find_value(pgq_config_read_files(), "shared_preload_libraries");
	pgq_config_note_command_line("shared_preload_libraries", libraries != NULL ? libraries : "");
	pgq_certificate_files_init();
	(void) SplitIdentifierString(pstrdup(list), ',', &names);
	foreach_ptr(char, name, names)
	{
		PgqBroadcastItem *setting = palloc0(sizeof(PgqBroadcastItem));

		setting->name = name;
		setting->value = pgq_config_find_value(pgq_config_read_auto_file(), setting->name);
		if (setting->value != NULL)
			pgq_settings_require_known(setting->name);
		if (pgq_file_exists("pg_quorum/state") &&
			strcmp(GetConfigOption("quorum.replay_delay", false, false), "0") == 0)
			pgq_recovery_settings_reject_lowering(setting->name);
		changes = lappend(changes, setting);
	}
	pgq_settings_require_startable_with_changes(changes);
	proc_exit(0);
}
