/*
 * guc_check.c
 *	  Whether this server can take part with its settings, or with those of its next start.
 *
 * A bad value never stops the server from starting: it takes no part instead, and says why.
 *
 * Rules: S9 (when in doubt, take no part), S10, H44, H68, H87, H94.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "utils/guc.h"

#include "compat.h"
#include "config_file.h"
#include "conninfo.h"
#include "guc.h"
#include "net/secrets.h"

static bool refuse(PgqReport *why, const char *msg, const char *hint,
				   const char *detail,...) pg_attribute_printf(4, 5);
static bool check_identity(const ConfigVariable *next, PgqReport *why);
static bool check_secret_file(const ConfigVariable *next, PgqReport *why);
static bool check_timing(const ConfigVariable *next, PgqReport *why);
static bool check_conninfo(const ConfigVariable *next, PgqReport *why);
static bool check_durability(const ConfigVariable *next, PgqReport *why);
static bool check_replication(const ConfigVariable *next, PgqReport *why);
static bool check_no_recovery_target(const ConfigVariable *next, PgqReport *why);
static bool check_version(PgqReport *why);

bool
pgq_guc_check(PgqReport *why)
{
	return pgq_guc_check_next(NULL, why);
}

bool
pgq_guc_check_next(const ConfigVariable *next, PgqReport *why)
{
	memset(why, 0, sizeof(*why));
	return check_version(why) &&
		check_identity(next, why) &&
		check_secret_file(next, why) &&
		check_timing(next, why) &&
		check_conninfo(next, why) &&
		check_durability(next, why) &&
		check_replication(next, why) &&
		check_no_recovery_target(next, why);
}

static bool
refuse(PgqReport *why, const char *msg, const char *hint, const char *detail,...)
{
	va_list		args;

	pgq_report(why, 0, "%s", msg);
	pgq_report_hint(why, "%s", hint);
	va_start(args, detail);
	vsnprintf(why->detail, sizeof(why->detail), detail, args);
	va_end(args);
	return false;
}

static bool
check_version(PgqReport *why)
{
	int			running = atoi(GetConfigOption("server_version_num", false, false));

	if (running < PGQ_OLDEST_VERSION_NUM)
		return refuse(why, "this minor release of PostgreSQL is too old for pg_quorum",
					  "Update to the newest minor release.",
					  "The server is %d.%d, at least %s is needed: older ones can lose "
					  "acknowledged commits.", running / 10000, running % 10000,
					  PGQ_OLDEST_VERSION);
	return true;
}

static bool
check_identity(const ConfigVariable *next, PgqReport *why)
{
	const char *name = pgq_configured_next(next, "quorum.node_name", "");
	const char *address = pgq_configured_next(next, "quorum.address", "");
	int			pg_port = pgq_configured_number(next, "port", DEF_PGPORT);
	char		host[QUORUM_HOST_SIZE];
	uint16		port;

	if (name[0] == '\0')
		return refuse(why, "quorum.node_name is not set",
					  "Set quorum.node_name in postgresql.conf, for example to 'n1', and restart.",
					  "A node needs a name that is unique in its cluster.");
	if (!pgq_guc_valid_name(name))
		return refuse(why, "quorum.node_name is not valid",
					  "Use lower case letters, digits, _ and -, at most 63 of them, and restart.",
					  "The name is \"%s\".", name);
	if (address[0] == '\0')
		return refuse(why, "quorum.address is not set",
					  "Set quorum.address, for example to '10.0.0.1:6543', and restart.",
					  "The other nodes reach this one there.");
	if (!pgq_guc_split_address(address, host, &port))
		return refuse(why, "quorum.address is not valid",
					  "Write host:port, or [address]:port for IPv6, and restart.",
					  "The address is \"%s\".", address);
	if (strcmp(host, "0.0.0.0") == 0 || strspn(host, "0:") == strlen(host))
		return refuse(why, "quorum.address is not an address that other nodes can reach",
					  "Name the host as the other nodes know it, and restart.",
					  "The host is \"%s\".", host);
	if (port == pg_port)
		return refuse(why, "quorum.address names the port of PostgreSQL",
					  "Choose another port for quorum.address, and restart.",
					  "Both ports are %d.", port);
	return true;
}

static bool
check_secret_file(const ConfigVariable *next, PgqReport *why)
{
	PgqSecrets	secrets;
	char		hint[PGQ_REPORT_SIZE];
	bool		good = pgq_secrets_load(pgq_configured_next(next, "quorum.secret_file", "pg_quorum.secret"),
										&secrets, why);

	explicit_bzero(&secrets, sizeof(secrets));
	if (!good)
	{
		strlcpy(hint, why->hint, sizeof(hint));
		pgq_report_hint(why, "%s  Then restart.", hint);
	}
	return good;
}

static bool
check_timing(const ConfigVariable *next, PgqReport *why)
{
	int			heartbeat = pgq_configured_number(next, "quorum.heartbeat_interval", 0);
	int			lease = pgq_guc_lease_ms(pgq_configured_next(next, "quorum.lease_duration", "auto"));

	if (heartbeat * 3 > lease)
		return refuse(why, "quorum.lease_duration is shorter than three heartbeats",
					  "Set quorum.heartbeat_interval to 0 (a tenth of the lease), or make "
					  "quorum.lease_duration longer.",
					  "quorum.lease_duration is %d ms, quorum.heartbeat_interval is %d ms.",
					  lease, heartbeat);
	return true;
}

static bool
check_conninfo(const ConfigVariable *next, PgqReport *why)
{
	const char *why_not;
	const char *hint;

	if (!pgq_conninfo_valid(pgq_configured_next(next, "quorum.conninfo", ""), &why_not, &hint))
		return refuse(why, "quorum.conninfo cannot be used", hint, "%s", why_not);
	return true;
}

static bool
check_durability(const ConfigVariable *next, PgqReport *why)
{
	bool		hints = next == NULL ? XLogHintBitIsNeeded() :
		pgq_configured_switch(next, "wal_log_hints", false) ||
		strcmp(GetConfigOption("data_checksums", false, false), "off") != 0;

	if (!pgq_configured_switch(next, "fsync", true))
		return refuse(why, "fsync is off",
					  "Set fsync = on, and restart.",
					  "A node that lets others count on its WAL must have it on disk.");
	if (!pgq_configured_switch(next, "full_page_writes", true))
		return refuse(why, "full_page_writes is off",
					  "Set full_page_writes = on, and restart.",
					  "A server that crashes must be able to repair torn pages.");
	if (pgq_configured_switch(next, "data_sync_retry", false))
		return refuse(why, "data_sync_retry is on",
					  "Set data_sync_retry = off, and restart.",
					  "After a failed fsync the data on disk is not what the server believes.");
	if (!hints)
		return refuse(why, "neither wal_log_hints nor data checksums are on",
					  "Set wal_log_hints = on, or run pg_checksums --enable, and restart.",
					  "pg_rewind needs one of them to bring a former leader back.");
	return true;
}

static bool
check_replication(const ConfigVariable *next, PgqReport *why)
{
	int			senders = pgq_configured_number(next, "max_wal_senders", 10);
	int			slots = pgq_configured_number(next, "max_replication_slots", 10);

	if (pg_strcasecmp(pgq_configured_next(next, "wal_level", "replica"), "minimal") == 0)
		return refuse(why, "wal_level is too low",
					  "Set wal_level = replica or logical, and restart.",
					  "The WAL holds too little for a standby.");
	if (senders < PGQ_STREAMS_MIN)
		return refuse(why, "max_wal_senders is too small",
					  "Set max_wal_senders to 10 on every node, and restart.",
					  "It is %d, at least %d are needed.", senders, PGQ_STREAMS_MIN);
	if (slots < PGQ_STREAMS_MIN)
		return refuse(why, "max_replication_slots is too small",
					  "Set max_replication_slots to 10 on every node, and restart.",
					  "It is %d, at least %d are needed: one for each member.",
					  slots, PGQ_STREAMS_MIN);
	return true;
}

/* H44: a node that stops replay where it is told cannot follow a leader. */
static bool
check_no_recovery_target(const ConfigVariable *next, PgqReport *why)
{
	static const char *const names[] = {"recovery_target", "recovery_target_lsn",
	"recovery_target_name", "recovery_target_time", "recovery_target_xid"};

	for (size_t i = 0; i < lengthof(names); i++)
	{
		const char *value = pgq_configured_next(next, names[i], "");

		if (value[0] != '\0')
			return refuse(why, "a recovery target is set",
						  "Remove it once the point in time recovery is finished, and restart.",
						  "%s is \"%s\": such a server cannot follow a leader.", names[i], value);
	}
	return true;
}
