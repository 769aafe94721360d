/*
 * restored_settings.c
 *	  What a restored copy does not take of the old cluster's common settings when it founds one.
 *
 * Its tables have them all.  The next start would bring back what is off in a copy
 * (boot/restored_backup.c), and each server that joins would have it: they would write into the archive of
 * a cluster that may live, and stop its pgbouncers.  So what this server has of the two becomes
 * common.
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"

#include "settings.h"

#define FROM_UNSAFE_SETTINGS \
	" FROM quorum.setting_values" \
	" WHERE name OPERATOR(pg_catalog.=) ANY (ARRAY['archive_mode', 'quorum.pgbouncer'])"

static const char *const statements[] = {
	"SELECT quorum.settings_set(name, NULL, member)" FROM_UNSAFE_SETTINGS " AND member OPERATOR(pg_catalog.<>) ''",
	"SELECT quorum.settings_set(name, pg_catalog.current_setting(name))" FROM_UNSAFE_SETTINGS
	" AND value OPERATOR(pg_catalog.<>) pg_catalog.current_setting(name)"
};

/* Whoever may found a cluster need not be a superuser, and these are no settings of his choice. */
void
pgq_settings_override_after_restore(void)
{
	Oid			schema = get_namespace_oid("quorum", true);
	Oid			user;
	int			context;

	/* the extension may be older than the library */
	if (!OidIsValid(schema) || !OidIsValid(get_relname_relid("setting_values", schema)))
		return;
	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, context | SECURITY_LOCAL_USERID_CHANGE);
	(void) SPI_connect();
	for (int i = 0; i < (int) lengthof(statements); i++)
	{
		if (SPI_execute(statements[i], false, 0) != SPI_OK_SELECT)
			elog(ERROR, "could not change common settings");
	}
	(void) SPI_finish();
	SetUserIdAndSecContext(user, context);
}
