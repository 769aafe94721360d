/*
 * isolate_from_original.c
 *	  Keep a restored cluster from interfering with the original cluster.
 *
 * The restored data contains the configuration of the original.  If the original is still running,
 * the new cluster would write files with the same names into its WAL archive, pause its PgBouncers
 * at each change of leader, and consume changes from its publishers' replication slots.
 *
 * With --no-archive we disable all three.  Without it, the operator must confirm that the original
 * cluster is gone.
 */
#include "restore.h"

#include "bin/cluster/local_login.h"
#include "shared/setting_classes.h"

/* ---- before recovery ---- */

/*
 * Tell the operator what the new cluster would do to the original one, and ask whether the original
 * is gone for good.  Returns true if so.
 */
static bool
confirm_old_cluster_is_gone(const char *consequence)
{
	printf("The new cluster will %s. If the old cluster is still running, use\n--no-archive instead.\n", consequence);
	return ask_yes("Is the old cluster permanently shut down?");
}

static bool
is_archiving_enabled(const Restore *restore)
{
	return strcmp(restore_get_configured_setting(restore, "archive_mode"), "off") != 0;
}

static bool
has_pgbouncer_configured(const Restore *restore)
{
	return server_setting(&restore->setup.server, "quorum.pgbouncer") != NULL;
}

/*
 * If the new cluster would use the original's archive or PgBouncers, ask the operator to confirm
 * that the original is gone.  Returns false if that is declined.  Does not ask with --yes or
 * --no-archive, or when resuming.
 */
bool
restore_confirm_replacing_cluster(const Restore *restore)
{
	if (restore->no_archive || restore->setup.yes || restore->marker != NULL)
		return true;
	if (is_archiving_enabled(restore))
		return confirm_old_cluster_is_gone("write to the old cluster's WAL archive");
	return !has_pgbouncer_configured(restore) || confirm_old_cluster_is_gone("pause the old cluster's pgbouncers");
}

/*
 * With --no-archive, remove quorum.pgbouncer from postgresql.auto.conf and add archive_mode = off
 * to "settings", which the caller must write.
 */
void
restore_apply_no_archive_settings(const Restore *restore, Settings *settings)
{
	static const char *const of_old_cluster[] = {"quorum.pgbouncer", NULL};
	const Settings none = {0};

	if (!restore->no_archive)
		return;
	conf_update_file(restore_path(restore, "postgresql.auto.conf"), of_old_cluster, &none);
	settings_add(settings, "archive_mode", "off");
}

/* ---- after recovery ---- */

/*
 * Try to connect to the restored server, using "database" unless -d was given.  Returns the
 * endpoint, whose error field the caller must check, or NULL if the server is not running.
 */
static const Endpoint *
connect_to_restored_server(const Restore *restore, const char *database)
{
	Endpoints  *endpoints = pg_malloc0(sizeof(Endpoints));
	CommonOptions common = restore->common;

	common.timeout = 30;
	if (common.dbname == NULL)
		common.dbname = pg_strdup(database);
	if (!local_login_set_options(&common, restore->setup.server.directory))
		return NULL;
	endpoints_connect_and_query_all(endpoints, connspec_create_from_options(&common, endpoints),
									"SELECT 1");
	return &endpoints->list[0];
}

/*
 * Return a new connection to the restored server.  On failure, logs an error with the given hint
 * and returns NULL.
 */
PGconn *
restore_connect(const Restore *restore, const char *hint)
{
	const Endpoint *endpoint = connect_to_restored_server(restore, "postgres");

	/* Database "postgres" may have been dropped. */
	if (endpoint != NULL && endpoint->error != NULL && restore->common.dbname == NULL)
		endpoint = connect_to_restored_server(restore, "template1");
	if (endpoint == NULL)
		(void) refuse("no server is running in data directory \"%s\"", hint, restore->setup.server.directory);
	else if (endpoint->error != NULL)
		(void) refuse("could not connect to the restored server: %s", hint, endpoint->error);
	return endpoint != NULL && endpoint->error == NULL ? endpoint->conn : NULL;
}

/*
 * Connect to the restored server and return true if it is a primary that accepts writes.
 */
bool
restore_server_accepts_writes(const Restore *restore)
{
	const Endpoint *endpoint = connect_to_restored_server(restore, "postgres");
	PGconn	   *conn = endpoint != NULL && endpoint->error == NULL ? endpoint->conn : NULL;
	bool		takes = conn != NULL && setup_takes_writes(conn);

	PQfinish(conn);
	return takes;
}

/*
 * If there are enabled subscriptions, ask the operator to confirm that the original cluster is
 * gone.  We skip the question if it was already asked before recovery, because of archiving or
 * PgBouncers.  Returns true if we may proceed.
 */
static bool
confirm_keeping_subscriptions(const Restore *restore, PGconn *conn)
{
	char	   *enabled = sql_get_value(conn, "SELECT EXISTS (SELECT FROM pg_catalog.pg_subscription"
										" WHERE subenabled)");

	return enabled != NULL &&
		(!is_true(enabled) || restore->setup.yes || is_archiving_enabled(restore) ||
		 has_pgbouncer_configured(restore) ||
		 confirm_old_cluster_is_gone("consume the old cluster's subscriptions"));
}

/*
 * Disable all subscriptions and clear their slot names.  Otherwise DROP SUBSCRIPTION here would
 * drop the slot that the original cluster uses on the publisher.  Returns false on error.
 */
static bool
disable_subscriptions(PGconn *conn)
{
	PGresult   *result = sql_get_rows(conn, "UPDATE pg_catalog.pg_subscription s SET subenabled = false, subslotname = NULL"
									  " FROM pg_catalog.pg_subscription o WHERE o.oid = s.oid"
									  " AND (o.subenabled OR o.subslotname IS NOT NULL) RETURNING o.subname, o.subslotname");
	bool		done = result != NULL;

	for (int i = 0; done && i < PQntuples(result); i++)
		printf("subscription \"%s\" is disabled, because the old cluster still uses\nits slot "
			   "\"%s\" on the publisher\n",
			   PQgetvalue(result, i, 0), PQgetvalue(result, i, 1));
	PQclear(result);
	return done;
}

/*
 * With --no-archive, disable the restored subscriptions.  Otherwise they stay enabled and consume
 * changes meant for the original cluster, so ask the operator to confirm that this cluster is gone.
 * Returns false on error or if the operator declines.
 */
bool
restore_disable_or_confirm_subscriptions(const Restore *restore)
{
	PGconn	   *conn = restore_connect(restore, "The restored server still has the subscriptions "
												"of the old cluster. Run the same command again.");
	bool		done = conn != NULL && (restore->no_archive ? disable_subscriptions(conn) :
										confirm_keeping_subscriptions(restore, conn));

	PQfinish(conn);
	return done;
}

/*
 * If "name" is stored as a cluster-wide setting, change it to "value", or remove it if "value" is
 * NULL or the server would refuse to store the setting again.  Per-member values from the original
 * cluster are removed.  Logs an error and returns false on failure.
 */
static bool
override_cluster_setting(PGconn *conn, const char *name, const char *value)
{
	const char *values[] = {name, pgq_setting_is(name, SETTINGS_IGNORED) ? NULL : value};

	return query_command(conn, "SELECT quorum.settings_set(name, NULL, member) FROM quorum.setting_values"
						 " WHERE pg_catalog.lower(name) = pg_catalog.lower($1) AND member <> ''",
						 1, values, STATEMENT_TIMEOUT_MS) &&
		query_command(conn, "SELECT quorum.settings_set(name, $2) FROM quorum.setting_values"
					  " WHERE pg_catalog.lower(name) = pg_catalog.lower($1) AND member = ''"
					  " AND value IS DISTINCT FROM $2", 2, values, STATEMENT_TIMEOUT_MS);
}

/*
 * Return the settings that must take precedence over the original's cluster-wide settings: those
 * from --set and those implied by --no-archive.  A NULL value means that the setting is to be
 * removed.
 */
Settings
restore_setting_overrides(const Restore *restore)
{
	Settings	own = restore->setup.extra;

	if (restore->no_archive)
	{
		settings_add(&own, "archive_mode", "off");
		settings_add(&own, "quorum.pgbouncer", NULL);
	}
	return own;
}

/*
 * Write the settings from --set and --no-archive into the restored table of cluster-wide settings.
 * The table still has the original cluster's values, which would otherwise be applied to this
 * server and undo those options.  The server must be the leader.  Logs an error and returns false
 * on failure.
 */
bool
restore_override_cluster_settings(const Restore *restore)
{
	const Settings own = restore_setting_overrides(restore);
	PGconn	   *conn = restore_connect(restore, "Run the same command again. Otherwise the "
												"cluster-wide settings in the backup will override "
												"the options that you specified.");
	char	   *endpoint = conn == NULL ? NULL :
		sql_get_value(conn, "SELECT pg_catalog.to_regclass('quorum.setting_values') IS NOT NULL");
	bool		done = endpoint != NULL && sql_exec(conn, "BEGIN");

	/*
	 * Make all changes in one transaction.  Every commit applies the whole settings table to the
	 * server, so separate commits would activate old values that we have not corrected yet.
	 */
	for (int i = 0; done && is_true(endpoint) && i < own.count; i++)
		done = override_cluster_setting(conn, own.names[i], own.values[i]);
	done = done && sql_exec(conn, "COMMIT");
	PQfinish(conn);
	return done;
}
