/*
 * settings_validate.c
 *	  Whether this server could start with other settings.
 *
 * Each value is looked at as PostgreSQL would; then all of them together with the files, this host
 * and what a member needs (preflight/preflight.c).
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/guc.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "core/quorum_types.h"
#include "preflight/preflight.h"
#include "settings.h"

/* One of a library that is not loaded yet may have any value. */
static void
validate_setting_value(const PgqBroadcastItem *setting)
{
	if (strchr(setting->name, '.') != NULL && pgq_find_setting(setting->name) == NULL)
		return;
	(void) set_config_option(setting->name, setting->value, PGC_POSTMASTER, PGC_S_FILE,
							 GUC_ACTION_SET, false, ERROR, false);
}

/*
 * A refusal says something about the files of this host, and may quote one of them.  Other roles
 * with pg_monitor, which is granted the functions for the members' role, may not read those.
 */
void
pgq_settings_require_test_privilege(void)
{
	if (!superuser() && !has_rolreplication(GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only a superuser or a role with REPLICATION may try settings and access rules")));
}

void
pgq_settings_validate(const List *changes)
{
	ConfigVariable *first = NULL;
	char		problem[QUORUM_REASON_SIZE];
	ListCell   *cell;

	foreach(cell, changes)
	{
		const PgqBroadcastItem *setting = lfirst(cell);

		if (setting->value != NULL)
			validate_setting_value(setting);
		first = pgq_config_prepend(setting->name, setting->value, first);
		first->filename = pstrdup("common settings");
	}
	if (!pgq_preflight_check_config(first, problem))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("this server could not start with these settings"),
				 errdetail("%s.", problem)));
}
