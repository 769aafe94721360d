/*
 * guc_cluster_requirements.c
 *	  Check whether the current settings, or those of the next start, allow taking part in a
 *	  cluster.
 *
 * An unsuitable value never prevents the server from starting.  Instead the server stays out of the
 * cluster and reports the reason (rules S9 and S10).  The checks cover hazards H44, H68, H87 and
 * H94.  They need no shared memory and can run in the postmaster.
 *
 * Each check_* function takes "next", which is the contents of the configuration files or NULL for
 * the settings in effect.  If it finds a problem, it fills in the report and returns false.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "utils/guc.h"

#include "compat.h"
#include "config_file.h"
#include "conninfo.h"
#include "guc.h"
#include "net/secret_file.h"

static bool report_problem(PgqReport *report, const char *msg, const char *hint,
						   const char *detail,...) pg_attribute_printf(4, 5);
static bool check_name_and_address(const ConfigVariable *next, PgqReport *report);
static bool check_secret_file(const ConfigVariable *next, PgqReport *report);
static bool check_heartbeat_interval(const ConfigVariable *next, PgqReport *report);
static bool check_conninfo(const ConfigVariable *next, PgqReport *report);
static bool check_durability_settings(const ConfigVariable *next, PgqReport *report);
static bool check_replication_settings(const ConfigVariable *next, PgqReport *report);
static bool check_no_recovery_target(const ConfigVariable *next, PgqReport *report);
static bool check_minor_version(PgqReport *report);

/*
 * Return true if the settings in effect allow this server to take part in a cluster.  Otherwise
 * describe the first problem in *report.
 */
bool
pgq_guc_current_values_allow_membership(PgqReport *report)
{
	return pgq_guc_next_start_allows_membership(NULL, report);
}

/*
 * Return true if the settings in "next", the contents of the configuration files, would allow this
 * server to take part in a cluster.  Otherwise describe the first problem in *report.  If "next" is
 * NULL, check the settings in effect.
 */
bool
pgq_guc_next_start_allows_membership(const ConfigVariable *next, PgqReport *report)
{
	memset(report, 0, sizeof(*report));
	return check_minor_version(report) &&
		check_name_and_address(next, report) &&
		check_secret_file(next, report) &&
		check_heartbeat_interval(next, report) &&
		check_conninfo(next, report) &&
		check_durability_settings(next, report) &&
		check_replication_settings(next, report) &&
		check_no_recovery_target(next, report);
}

/* Fill in the report with a message, a hint and a formatted detail.  Always returns false. */
static bool
report_problem(PgqReport *report, const char *msg, const char *hint, const char *detail,...)
{
	va_list		args;

	pgq_report(report, 0, "%s", msg);
	pgq_report_hint(report, "%s", hint);
	va_start(args, detail);
	vsnprintf(report->detail, sizeof(report->detail), detail, args);
	va_end(args);
	return false;
}

static bool
check_minor_version(PgqReport *report)
{
	int			running = atoi(GetConfigOption("server_version_num", false, false));

	if (running < PGQ_OLDEST_VERSION_NUM)
		return report_problem(report, "this minor release of PostgreSQL is too old for pg_quorum",
							  "Update to the newest minor release.",
							  "The server version is %d.%d, but at least %s is required, because "
							  "older releases can lose acknowledged commits.", running / 10000, running % 10000,
							  PGQ_OLDEST_VERSION);
	return true;
}

static bool
check_name_and_address(const ConfigVariable *next, PgqReport *report)
{
	return pgq_guc_check_identity(pgq_config_get_next_start_string(next, "quorum.node_name", ""),
								  pgq_config_get_next_start_string(next, "quorum.address", ""),
								  pgq_config_get_next_start_int(next, "port", DEF_PGPORT), report);
}

/* Return true if a member can have this name and address.  Otherwise fill in the report. */
bool
pgq_guc_check_identity(const char *name, const char *address, int pg_port, PgqReport *report)
{
	char		host[QUORUM_HOST_SIZE];
	uint16		port;

	if (name[0] == '\0')
		return report_problem(report, "quorum.node_name is not set",
							  "Set quorum.node_name in postgresql.conf, for example to 'n1', and restart.",
							  "A member needs a name that is unique in its cluster.");
	if (!pgq_guc_is_valid_node_name(name))
		return report_problem(report, "quorum.node_name is not valid",
							  "Use lower case letters, digits, _ and -, at most 63 of them, and restart.",
							  "The name is \"%s\".", name);
	if (address[0] == '\0')
		return report_problem(report, "quorum.address is not set",
							  "Set quorum.address, for example to '10.0.0.1:6543', and restart.",
							  "Other members use this address to reach this member.");
	if (!pgq_guc_split_address(address, host, &port))
		return report_problem(report, "quorum.address is not valid",
							  "Write host:port, or [address]:port for IPv6, and restart.",
							  "The address is \"%s\".", address);
	if (strcmp(host, "0.0.0.0") == 0 || strspn(host, "0:") == strlen(host))
		return report_problem(report, "quorum.address is not an address that other members can reach",
							  "Use a host name or address that the other members can reach, and restart.",
							  "The host is \"%s\".", host);
	if (port == pg_port)
		return report_problem(report, "quorum.address uses the same port as PostgreSQL",
							  "Choose another port for quorum.address, and restart.",
							  "Both ports are %d.", port);
	return true;
}

/* Check that the cluster secret can be loaded from quorum.secret_file. */
static bool
check_secret_file(const ConfigVariable *next, PgqReport *report)
{
	PgqSecrets	secrets;
	char		hint[PGQ_REPORT_SIZE];
	bool		good = pgq_secrets_load(pgq_config_get_next_start_string(next, "quorum.secret_file", "pg_quorum.secret"),
										&secrets, report);

	explicit_bzero(&secrets, sizeof(secrets));
	if (!good)
	{
		strlcpy(hint, report->hint, sizeof(hint));
		pgq_report_hint(report, "%s  Then reload.", hint);
	}
	return good;
}

static bool
check_heartbeat_interval(const ConfigVariable *next, PgqReport *report)
{
	int			heartbeat = pgq_config_get_next_start_int(next, "quorum.heartbeat_interval", 0);
	int			lease = pgq_guc_parse_lease_ms(pgq_config_get_next_start_string(next, "quorum.lease_duration", "auto"));

	if (heartbeat * 3 > lease)
		return report_problem(report, "quorum.lease_duration is shorter than three heartbeats",
							  "Set quorum.heartbeat_interval to 0 (a tenth of the lease), or make "
							  "quorum.lease_duration longer.",
							  "quorum.lease_duration is %d ms, quorum.heartbeat_interval is %d ms.",
							  lease, heartbeat);
	return true;
}

static bool
check_conninfo(const ConfigVariable *next, PgqReport *report)
{
	const char *error;
	const char *hint;

	if (!pgq_conninfo_is_valid(pgq_config_get_next_start_string(next, "quorum.conninfo", ""), &error, &hint))
		return report_problem(report, "quorum.conninfo cannot be used", hint, "%s", error);
	return true;
}

/* Check the settings that crash safety and pg_rewind depend on (hazards H87 and H68). */
static bool
check_durability_settings(const ConfigVariable *next, PgqReport *report)
{
	bool		hints = next == NULL ? XLogHintBitIsNeeded() :
		pgq_config_get_next_start_bool(next, "wal_log_hints", false) ||
		strcmp(GetConfigOption("data_checksums", false, false), "off") != 0;

	if (!pgq_config_get_next_start_bool(next, "fsync", true))
		return report_problem(report, "fsync is off",
							  "Set fsync = on, and reload.",
							  "A member must flush WAL to disk before it acknowledges the WAL.");
	if (!pgq_config_get_next_start_bool(next, "full_page_writes", true))
		return report_problem(report, "full_page_writes is off",
							  "Set full_page_writes = on, and reload.",
							  "A server that crashes must be able to repair torn pages.");
	if (pgq_config_get_next_start_bool(next, "data_sync_retry", false))
		return report_problem(report, "data_sync_retry is on",
							  "Set data_sync_retry = off, and restart.",
							  "Retrying a failed fsync can report success although data were lost.");
	if (!hints)
		return report_problem(report, "neither wal_log_hints nor data checksums are on",
							  "Set wal_log_hints = on, or run pg_checksums --enable, and restart.",
							  "pg_rewind needs one of them to rewind a former leader.");
	return true;
}

/* Check wal_level, and that there are enough walsenders and slots (hazard H94). */
static bool
check_replication_settings(const ConfigVariable *next, PgqReport *report)
{
	int			senders = pgq_config_get_next_start_int(next, "max_wal_senders", 10);
	int			slots = pgq_config_get_next_start_int(next, "max_replication_slots", 10);

	if (pg_strcasecmp(pgq_config_get_next_start_string(next, "wal_level", "replica"), "minimal") == 0)
		return report_problem(report, "wal_level is too low",
							  "Set wal_level = replica or logical, and restart.",
							  "At this level the WAL lacks information that a standby needs.");
	if (senders < PGQ_STREAMS_MIN)
		return report_problem(report, "max_wal_senders is too small",
							  "Set max_wal_senders to 10 on every member, and restart.",
							  "The value is %d, but at least %d is required.", senders, PGQ_STREAMS_MIN);
	if (slots < PGQ_STREAMS_MIN)
		return report_problem(report, "max_replication_slots is too small",
							  "Set max_replication_slots to 10 on every member, and restart.",
							  "The value is %d, but at least %d is required: one slot for each member.",
							  slots, PGQ_STREAMS_MIN);
	return true;
}

/*
 * Reject any recovery target, because a server that stops replay cannot follow a leader (hazard
 * H44).
 */
static bool
check_no_recovery_target(const ConfigVariable *next, PgqReport *report)
{
	static const char *const names[] = {"recovery_target", "recovery_target_lsn",
	"recovery_target_name", "recovery_target_time", "recovery_target_xid"};

	for (size_t i = 0; i < lengthof(names); i++)
	{
		const char *value = pgq_config_get_next_start_string(next, names[i], "");

		if (value[0] != '\0')
			return report_problem(report, "a recovery target is set",
								  "Remove the recovery target once the point-in-time recovery is "
								  "finished, and restart.",
								  "%s is \"%s\". A server with a recovery target cannot follow a leader.", names[i], value);
	}
	return true;
}
