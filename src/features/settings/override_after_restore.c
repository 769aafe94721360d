/*
 * override_after_restore.c
 *	  Override dangerous cluster-wide settings when a restored backup bootstraps a new cluster.
 *
 * A restored server runs with archive_mode and quorum.pgbouncer turned off
 * (boot/restored_backup_standalone.c), but its tables still hold the old cluster's values.  The
 * next start, and every server that joins, would apply those values.  They would then write to the
 * WAL archive of a cluster that may still be running, and pause its PgBouncer instances.  To
 * prevent that, this server's current values of the two parameters become the cluster-wide ones.
 *
 * The code runs in the backend that bootstraps the cluster.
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

/*
 * Set the cluster-wide archive_mode and quorum.pgbouncer to this server's current values, and
 * remove member-specific values of both.
 *
 * Called in the transaction in which a restored backup bootstraps a cluster.  The statements run as
 * the bootstrap superuser because the caller need not be a superuser; that is safe, as the caller
 * does not choose the values.
 */
void
pgq_settings_keep_local_archive_and_pooler(void)
{
	Oid			schema = get_namespace_oid("quorum", true);
	Oid			user;
	int			context;

	/* The installed extension may be older than this library and lack the table. */
	if (!OidIsValid(schema) || !OidIsValid(get_relname_relid("setting_values", schema)))
		return;
	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, context | SECURITY_LOCAL_USERID_CHANGE);
	(void) SPI_connect();
	for (int i = 0; i < (int) lengthof(statements); i++)
	{
		if (SPI_execute(statements[i], false, 0) != SPI_OK_SELECT)
			elog(ERROR, "could not change cluster-wide settings");
	}
	(void) SPI_finish();
	SetUserIdAndSecContext(user, context);
}
