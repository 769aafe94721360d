/*
 * override_after_restore.c
 *	  Adopt the cluster-wide configuration that a new cluster inherits with the data of another.
 *
 * A restored server has the configuration files of the backup, and the tables of the recovery
 * target.  The tables apply from the bootstrap on.
 *
 * However, such a server runs with archiving, quorum.pgbouncer and subscriptions turned off
 * (boot/restored_backup_standalone.c), or with an archive of its own.  With the old cluster's
 * values, it and every server that joins would write to the WAL archive of a cluster that may still
 * be running, pause its PgBouncer instances and consume its subscriptions.  To prevent that, this
 * server's current values of those parameters become the cluster-wide ones.
 *
 * The code runs in the backend that bootstraps the cluster.
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "executor/spi.h"
#include "miscadmin.h"

#include "base/files.h"
#include "net/forming_marker.h"
#include "settings.h"

/* While archive_mode is off, PostgreSQL does not show archive_command. */
#define FROM_UNSAFE_SETTINGS \
	" FROM quorum.setting_values WHERE (name OPERATOR(pg_catalog.=)" \
	" ANY (ARRAY['archive_mode', 'quorum.pgbouncer', 'max_logical_replication_workers'])" \
	" OR name OPERATOR(pg_catalog.=) ANY (ARRAY['archive_command', 'archive_library'])" \
	" AND pg_catalog.current_setting('archive_mode') OPERATOR(pg_catalog.<>) 'off')"

static const char *const statements[] = {
	"SELECT quorum.settings_set(name, NULL, member)" FROM_UNSAFE_SETTINGS " AND member OPERATOR(pg_catalog.<>) ''",
	"SELECT quorum.settings_set(name, pg_catalog.current_setting(name))" FROM_UNSAFE_SETTINGS
	" AND value OPERATOR(pg_catalog.<>) pg_catalog.current_setting(name)"
};

/*
 * Set the cluster-wide values of the unsafe settings to this server's current ones, and remove
 * their member-specific values.
 *
 * The statements run as the bootstrap superuser because the caller need not be a superuser; that is
 * safe, as the caller does not choose the values.
 */
static void
keep_local_values(void)
{
	Oid			user;
	int			context;

	/* The installed extension may be older than this library and lack the table. */
	if (!pgq_broadcast_table_is_trusted("setting_values"))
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

/*
 * Apply the inherited configuration, if there is one.  Called in the transaction that bootstraps a
 * cluster.  "pg_quorum restore" has done that earlier, and has options that take precedence.
 */
void
pgq_settings_adopt_inherited(void)
{
	if (pgq_file_exists(PGQ_RESTORING_MARKER_FILE))
		return;
	keep_local_values();
	if (pgq_broadcast_xact_changes_config())
		return;					/* the commit applies the tables */
	pgq_broadcast_lock();
	pgq_broadcast_apply_saved_payload();
}
