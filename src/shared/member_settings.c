/*
 * member_settings.c
 *	  Decide which settings a server needs to become the first member of a cluster.
 *
 * quorum.bootstrap() applies these rules in the server.  The command applies them to a server that
 * is stopped, or has yet to be restarted with the library.  Results are allocated with psprintf(),
 * which both programs have.
 */
#include "c.h"

#include "common/fe_memutils.h"
#include "libpq-fe.h"

#include "key_directory.h"
#include "member_rules.h"
#include "member_settings.h"

static bool
has_value(const PgqSettingsPlan *plan, const char *name, const char *value)
{
	return strcmp(plan->get(plan, name), value) == 0;
}

/* Change a setting, unless it has this value already or the value is NULL. */
void
pgq_plan_value(PgqSettingsPlan *plan, const char *name, const char *value)
{
	if (value != NULL && !has_value(plan, name, value))
		plan->change(plan, name, value);
}

/* Set the member's name, and its address on "host".  NULL keeps the current value. */
void
pgq_plan_identity(PgqSettingsPlan *plan, const char *name, const char *address, const char *host)
{
	pgq_plan_value(plan, "quorum.node_name", name);
	pgq_plan_value(plan, "quorum.address", address);
	if (address != NULL)
		pgq_plan_value(plan, "listen_addresses",
					   listen_addresses_override_for_host(host, plan->get(plan, "listen_addresses")));
}

/* Change the settings that replication, crash safety and pg_rewind depend on. */
void
pgq_plan_durability(PgqSettingsPlan *plan)
{
	if (has_value(plan, "wal_level", "minimal"))
		plan->change(plan, "wal_level", "replica");
	if (!has_value(plan, "wal_log_hints", "on") && !has_value(plan, "data_checksums", "on"))
		plan->change(plan, "wal_log_hints", "on");
	if (atoi(plan->get(plan, "max_wal_senders")) < 4)
		plan->change(plan, "max_wal_senders", "10");
	if (atoi(plan->get(plan, "max_replication_slots")) < 4)
		plan->change(plan, "max_replication_slots", "10");
	pgq_plan_value(plan, "fsync", "on");
	pgq_plan_value(plan, "full_page_writes", "on");
	if (has_value(plan, "data_sync_retry", "on"))
		plan->change(plan, "data_sync_retry", "off");
	if (has_value(plan, "hot_standby", "off"))
		plan->change(plan, "hot_standby", "on");
}

/*
 * Clear the recovery target that a backup tool leaves behind, because no member may end its
 * recovery there.  A member ignores restore_command, but needs it to verify its archive.  Without
 * archiving, that command probably reads the archive of another cluster.
 */
void
pgq_plan_recovery(PgqSettingsPlan *plan, const char *archive_mode)
{
	static const char *const targets[] = {"recovery_target", "recovery_target_lsn",
	"recovery_target_name", "recovery_target_time", "recovery_target_xid"};

	if (strcmp(archive_mode, "off") != 0 && !has_value(plan, "restore_command", "") &&
		has_value(plan, "quorum.restore_command", ""))
		plan->change(plan, "quorum.restore_command", plan->get(plan, "restore_command"));
	for (size_t i = 0; i < lengthof(targets); i++)
		pgq_plan_value(plan, targets[i], "");
}

/*
 * Make the server offer TLS with the cluster's certificate, which the library does by default.  A
 * certificate that the server uses already is kept, except Debian's snakeoil.  "has_default_file"
 * tells whether PGQ_DEFAULT_CERT_FILE exists.
 */
void
pgq_plan_certificate(PgqSettingsPlan *plan, bool ssl_is_configured, bool has_default_file)
{
	const char *certificate = plan->get(plan, "ssl_cert_file");
	bool		is_replaced = has_value(plan, "ssl", "on") ? is_snakeoil_certificate(certificate) :
		strcmp(certificate, PGQ_DEFAULT_CERT_FILE) != 0 || has_default_file;

	if (ssl_is_configured)
		pgq_plan_value(plan, "ssl", "on");
	if (!is_replaced || strcmp(certificate, PGQ_KEY_DIR_SERVER_PEM) == 0)
		return;
	plan->change(plan, "ssl_cert_file", PGQ_KEY_DIR_SERVER_PEM);
	plan->change(plan, "ssl_key_file", PGQ_KEY_DIR_SERVER_PEM);
}

/* Return quorum.secret_file for an encrypted cluster.  "exists" tells of PGQ_PLAIN_SECRET. */
const char *
pgq_plan_secret_file(const char *configured, bool exists)
{
	return strcmp(configured, PGQ_PLAIN_SECRET) == 0 && !exists ? PGQ_KEY_DIR_SECRET : configured;
}

/* Return true if the connection string gives the keyword a value that starts with "prefix". */
static bool
has_option(const char *conninfo, const char *keyword, const char *prefix)
{
	PQconninfoOption *options = conninfo != NULL ? PQconninfoParse(conninfo, NULL) : NULL;
	bool		found = false;

	for (const PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		found |= o->val != NULL && o->val[0] != '\0' && strcmp(o->keyword, keyword) == 0 &&
			strncmp(o->val, prefix, strlen(prefix)) == 0;
	PQconninfoFree(options);
	return found;
}

/*
 * Return quorum.conninfo for a new cluster, based on the user's value, which may be empty.  A value
 * that decides about encryption is kept.  Channel binding needs SCRAM authentication.
 */
const char *
pgq_plan_conninfo(const char *given, bool uses_key_directory, bool uses_tls, bool uses_scram)
{
	static const char plain_default[] = "user=" REPLICATION_ROLE " passfile=" PGQ_PLAIN_PASSFILE;
	bool		is_default = given[0] == '\0' || strcmp(given, plain_default) == 0;

	if (is_default)
		given = uses_key_directory ? "user=" REPLICATION_ROLE " passfile=" PGQ_KEY_DIR_PASSFILE : plain_default;
	if (!uses_tls || has_option(given, "sslmode", "") || has_option(given, "sslrootcert", "") ||
		has_option(given, "gssencmode", "") || has_option(given, "service", ""))
		return given;
	return psprintf("%s " TLS_CONNINFO_OPTIONS "%s", given,
					is_default && uses_scram ? " " CHANNEL_BINDING_OPTION : "");
}

/* Return true if the connection string allows only TLS, not clear text or GSSAPI encryption. */
bool
pgq_conninfo_requires_tls(const char *conninfo)
{
	return (has_option(conninfo, "sslmode", "require") || has_option(conninfo, "sslmode", "verify-")) &&
		has_option(conninfo, "gssencmode", "disable");
}
