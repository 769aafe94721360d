/*
 * guc.c
 *	  Define the extension's general settings, and override the PostgreSQL settings that it
 *	  manages.
 *
 * The settings table is in the same order as docs/configuration.md.  Whether the values allow the
 * server to take part in a cluster is decided in guc_cluster_requirements.c, so that an unsuitable
 * value does not prevent the server from starting.
 *
 * The overrides guard against hazards V8, V13, H34 and H98.
 */
#include "postgres.h"

#include <limits.h>

#include "access/parallel.h"
#include "access/xact.h"
#include "datatype/timestamp.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "utils/guc.h"

#include "compat.h"
#include "config_file.h"
#include "conninfo.h"
#include "files.h"
#include "guc.h"
#include "http/http.h"
#include "shmem.h"
#include "slot_name.h"

#define LEASE_MS_MIN	100
#define LEASE_MS_MAX	(10 * 60 * 1000)
#define LEASE_MS_AUTO	2000
#define PROMOTION_MS_MAX	(60 * 60 * 1000)

char	   *pgq_node_name = "";
char	   *pgq_address = "";
bool		pgq_listen_all = false;
char	   *pgq_secret_file = "pg_quorum.secret";
char	   *pgq_conninfo = "";
char	   *pgq_lease_setting = "auto";
int			pgq_lease_duration = LEASE_MS_AUTO;
int			pgq_heartbeat_interval = 0;
int			pgq_promotion_limit = 60000;
int			pgq_priority = 100;
int			pgq_take_back_after = 60;
bool		pgq_death_proof = false;
bool		pgq_optimize_recovery = true;
bool		pgq_allow_local_commit = false;
bool		pgq_strict = false;
bool		pgq_auto_rewind = true;
int			pgq_min_free_space = 64;
bool		pgq_auto_clone = true;
int			pgq_rollback_keep_size = 1024;
int			pgq_rollback_keep_age = 30 * 24 * 60;
char	   *pgq_keep_slots = "";
bool		pgq_keep_logical_slots = true;
char	   *pgq_restore_command = "";
int			pgq_backup_max_age = 8 * SECS_PER_DAY;
char	   *pgq_clone_command = "";
int			pgq_replay_delay = 0;
char	   *pgq_http_address = "";
bool		pgq_allow_drills = false;
bool		pgq_automatic_failover = true;
bool		pgq_serve_reads = true;

/* Definition of one setting, as passed to the DefineCustom*Variable() functions. */
typedef struct Setting
{
	const char *name;
	const char *short_desc;		/* pg_settings.short_desc */
	const char *long_desc;		/* pg_settings.extra_desc */
	GucContext	context;
	int			flags;
	char	  **string_var;		/* exactly one of the three variable pointers is set */
	int		   *int_var;
	bool	   *bool_var;
	int			min;			/* min and max apply to int_var only */
	int			max;
	GucStringCheckHook check;	/* the hooks apply to string_var only */
	GucStringAssignHook assign;
	GucShowHook show;
} Setting;

static void assign_conninfo(const char *value, void *extra);
static bool check_lease_duration(char **value, void **extra, GucSource source);
static void assign_lease_duration(const char *value, void *extra);
static const char *show_lease_duration(void);
static bool check_keep_slots(char **value, void **extra, GucSource source);
static bool check_http_address(char **value, void **extra, GucSource source);

/* Each setting's default is the initial value of its variable. */
static const Setting settings[] = {
	{"quorum.node_name", "Sets the name of this member, which must be unique in the cluster.",
		"Up to 63 lower case letters, digits, _ and -. If empty, the server does not join a cluster.",
	PGC_POSTMASTER, 0, .string_var = &pgq_node_name},
	{"quorum.address", "Sets the host and port at which other members reach the quorum port of this member.",
		"host:port, or [address]:port for IPv6. The port must differ from the PostgreSQL port.",
	PGC_POSTMASTER, 0, .string_var = &pgq_address},
	{"quorum.listen_all", "Opens the quorum port on all addresses of this host.",
		"When off, the port is opened only on the addresses of the host in quorum.address.",
	PGC_POSTMASTER, 0, .bool_var = &pgq_listen_all},
	{"quorum.secret_file", "Sets the file that contains the cluster secret.",
		"Relative to the data directory. Readable by the owner of the server only.",
	PGC_SIGHUP, 0, .string_var = &pgq_secret_file},
	{"quorum.conninfo", "Sets the connection options for replication between members.",
		"libpq keywords such as user, password or sslmode. The host and port come from the member list.",
	PGC_SIGHUP, GUC_SUPERUSER_ONLY, .string_var = &pgq_conninfo, .check = pgq_conninfo_check_hook,
	.assign = assign_conninfo},
	{"quorum.lease_duration", "Sets how long the leader may serve clients after its last contact with a majority.",
		"An unresponsive leader is replaced after this time. \"auto\" means 2 s. "
		"Use the same value on every member.",
	PGC_SIGHUP, 0, .string_var = &pgq_lease_setting, .check = check_lease_duration,
	.assign = assign_lease_duration, .show = show_lease_duration},
	{"quorum.heartbeat_interval", "Sets the time between heartbeats of the leader.",
		"0 means a tenth of quorum.lease_duration. The maximum is a third of quorum.lease_duration.",
	PGC_SIGHUP, GUC_UNIT_MS, .int_var = &pgq_heartbeat_interval, .max = LEASE_MS_MAX / 3},
	{"quorum.promotion_limit", "A new leader resigns if its promotion makes no progress for this time.", NULL,
	PGC_SIGHUP, GUC_UNIT_MS, .int_var = &pgq_promotion_limit,
	.min = LEASE_MS_MIN, .max = PROMOTION_MS_MAX},
	{"quorum.priority", "Of two members with the same WAL, the one with the higher priority becomes leader.",
		"A member with more WAL always wins, regardless of priority.",
	PGC_SIGHUP, 0, .int_var = &pgq_priority, .max = 255},
	{"quorum.take_back_after", "Sets how long a preferred member must be healthy before leadership returns to it.",
		"See \"pg_quorum set NAME --preferred\". Failback happens at most once in ten minutes.",
	PGC_SIGHUP, GUC_UNIT_S, .int_var = &pgq_take_back_after, .min = 1, .max = SECS_PER_DAY},
	{"quorum.automatic_failover", "Elects another leader automatically when the leader fails.",
		"When off, the cluster waits for the last leader or for \"pg_quorum failover\".",
	PGC_SIGHUP, 0, .bool_var = &pgq_automatic_failover},
	{"quorum.death_proof", "Treats the leader as dead when both of its ports refuse connections.",
		"If a firewall refuses them for a running leader, two leaders then serve at once.",
	PGC_SIGHUP, 0, .bool_var = &pgq_death_proof},
	{"quorum.optimize_recovery", "Replays rapid commits in batches, and shortens promotions.",
		"Affects only performance.",
	PGC_SIGHUP, 0, .bool_var = &pgq_optimize_recovery},
	{"quorum.allow_local_commit", "Allows sessions to commit without a quorum by setting "
								  "synchronous_commit to local or off.",
		"When off, no commit is acknowledged before a quorum of the voters has flushed it.",
	PGC_SIGHUP, 0, .bool_var = &pgq_allow_local_commit},
	{"quorum.strict", "Makes every commit wait for another member with data.",
		"Relevant with a witness: when on, writes wait until the failed data member is back.",
	PGC_SIGHUP, 0, .bool_var = &pgq_strict},
	{"quorum.auto_rewind", "Rewinds this server automatically if it has WAL that the leader does not have.",
		"Uses pg_rewind during a restart in place. When off, the member waits for an operator.",
	PGC_SIGHUP, 0, .bool_var = &pgq_auto_rewind},
	{"quorum.min_free_space", "Sets the free disk space for WAL and data below which the leader "
							  "hands over leadership.",
		"The leader hands over only to a member with more free space. 0 disables this.",
	PGC_SIGHUP, GUC_UNIT_MB, .int_var = &pgq_min_free_space, .max = INT_MAX / 2},
	{"quorum.auto_clone", "Copies all data from the leader if a rewind is not possible.",
		"Uses pg_basebackup. When off, a server does not start after an incomplete rewind.",
	PGC_SIGHUP, 0, .bool_var = &pgq_auto_clone},
	{"quorum.rollback_keep_size", "Sets how much of the WAL that rewinds have discarded is retained.",
		"The oldest WAL is deleted first. The WAL of the latest rewind is retained regardless of "
		"its size. 0 retains nothing.",
	PGC_SIGHUP, GUC_UNIT_MB, .int_var = &pgq_rollback_keep_size, .max = INT_MAX},
	{"quorum.rollback_keep_age", "Sets how long the WAL that a rewind has discarded is retained.",
		"0 retains the WAL until quorum.rollback_keep_size is reached.",
	PGC_SIGHUP, GUC_UNIT_MIN, .int_var = &pgq_rollback_keep_age, .max = INT_MAX / 60},
	{"quorum.keep_slots", "Lists physical replication slots that are preserved across leader changes.",
		"For slots on the leader that other programs use, such as backup tools. Every member "
		"maintains a copy of them.",
	PGC_SIGHUP, GUC_LIST_INPUT, .string_var = &pgq_keep_slots, .check = check_keep_slots},
	{"quorum.keep_logical_slots", "Preserves logical replication slots across leader changes.",
		"On PostgreSQL 17 and later, when off, only slots created with failover = true are preserved.",
	PGC_SIGHUP, 0, .bool_var = &pgq_keep_logical_slots},
	{"quorum.restore_command", "Sets the command that fetches a file from the WAL archive.",
		"As in restore_command, %f is the file name and %p the destination path. If empty, the "
		"archive is not verified, and a member that was down for too long is cloned.",
	PGC_SIGHUP, 0, .string_var = &pgq_restore_command},
	{"quorum.backup_max_age", "Sets the age of the last base backup at which quorum.check() warns.",
		"Applies if archive_mode is on. 0 disables the warning, for backups that PostgreSQL does not see.",
	PGC_SIGHUP, GUC_UNIT_S, .int_var = &pgq_backup_max_age, .max = INT_MAX},
	{"quorum.clone_command", "Restores a base backup when this member needs a new copy of the data.",
		"%p is an empty target directory, %d a target directory with the old data for a delta restore. If the command is empty or fails, pg_basebackup makes the copy.",
	PGC_SIGHUP, GUC_SUPERUSER_ONLY, .string_var = &pgq_clone_command},
	{"quorum.replay_delay", "Sets the delay with which a learner replays WAL, making it a delayed standby.",
		"WAL is still received immediately. Data dropped or deleted within the delay can be "
		"recovered from this member. 0 disables the delay.",
	PGC_POSTMASTER, GUC_UNIT_S, .int_var = &pgq_replay_delay, .max = 24 * 24 * 3600},
	{"quorum.http_address", "Sets the HTTP addresses for load balancers, health checks and monitoring.",
		"A comma-separated list of host:port, where * means all addresses of this host. An empty "
		"string disables HTTP.",
	PGC_SIGHUP, 0, .string_var = &pgq_http_address, .check = check_http_address},
	{"quorum.serve_reads", "Makes this member available to clients that request a standby.",
		"Affects quorum.connect_to = standby and the HTTP health checks for standbys.",
	PGC_SIGHUP, 0, .bool_var = &pgq_serve_reads},
	{"quorum.allow_drills", "Lets quorum.drill() kill, freeze or demote this server.",
		"For servers on which failovers are rehearsed.",
	PGC_SIGHUP, 0, .bool_var = &pgq_allow_drills},
};

/* Called in every process during each reload. */
static void (*reload_callback) (void);

/* Define the settings and reserve the "quorum" prefix.  Called while the library is preloaded. */
void
pgq_guc_init(void (*on_reload) (void))
{
	reload_callback = on_reload;

	for (size_t i = 0; i < lengthof(settings); i++)
	{
		const Setting *s = &settings[i];

		if (s->string_var != NULL)
			DefineCustomStringVariable(s->name, s->short_desc, s->long_desc, s->string_var,
									   *s->string_var, s->context, s->flags, s->check, s->assign,
									   s->show);
		else if (s->int_var != NULL)
			DefineCustomIntVariable(s->name, s->short_desc, s->long_desc, s->int_var, *s->int_var,
									s->min, s->max, s->context, s->flags, NULL, NULL, NULL);
		else
			DefineCustomBoolVariable(s->name, s->short_desc, s->long_desc, s->bool_var,
									 *s->bool_var, s->context, s->flags, NULL, NULL, NULL);
	}
	MarkGUCPrefixReserved("quorum");
}

/*
 * Give this process the name and address that quorum.bootstrap() has written.  Only a restart
 * changes them, but on a server that is no member, nothing depends on them while they are empty.
 */
static void
adopt_identity(void)
{
	static const char *const names[] = {"quorum.node_name", "quorum.address"};

	/* The syslogger has no shared memory, and a parallel operation must not change settings. */
	if ((pgq_node_name[0] != '\0' && pgq_address[0] != '\0') || MyBackendType == B_LOGGER ||
		IsInParallelMode() || IsParallelWorker() || pgq_shared == NULL ||
		pgq_shared->boot_membership != PGQ_NO_MEMBER)
		return;
	for (size_t i = 0; i < lengthof(names); i++)
	{
		const char *value = pgq_config_find_value(pgq_config_read_files(), names[i]);

		if (value != NULL && GetConfigOption(names[i], false, false)[0] == '\0')
			SetConfigOption(names[i], value, PGC_POSTMASTER, PGC_S_FILE);
	}
}

/* This is called during each reload, even if the value stays the same. */
static void
assign_conninfo(const char *value, void *extra)
{
	if (process_shared_preload_libraries_in_progress)
		return;
	adopt_identity();
	reload_callback();
	pgq_guc_override_settings_after_bootstrap();
}

/* True if this process has, or has inherited, the overrides of a member. */
static bool settings_overridden = false;

/*
 * Give this process the overrides if quorum.bootstrap() has made the running server a member.
 * Every other member gets them when it starts.  Called in any process during a reload, which the
 * bootstrap requests, and at login in case quorum.conninfo is in no configuration file.
 */
void
pgq_guc_override_settings_after_bootstrap(void)
{
	/* The syslogger has no shared memory, and a parallel operation must not change settings. */
	if (!settings_overridden && MyBackendType != B_LOGGER && !IsInParallelMode() &&
		!IsParallelWorker() && pgq_is_member())
		pgq_guc_override_replication_settings(PGQ_BOOTSTRAP_NODE_ID);
}

/*
 * Override the replication and recovery settings that pg_quorum manages on a member.  The overrides
 * exist only in memory, and child processes inherit them from the postmaster.
 */
void
pgq_guc_override_replication_settings(QuorumNodeId node_id)
{
	char		slot[NAMEDATALEN];
	char		conninfo[2 * NAMEDATALEN + 64];
	char		database[NAMEDATALEN];
	const char *level = GetConfigOption("log_min_messages", false, false);
	const char *managed[][2] = {
		{"primary_conninfo", conninfo},	/* Must be nonempty for recovery to start a walreceiver.
										 * The host is chosen when it connects.  */
		{"primary_slot_name", slot},
		{"wal_receiver_create_temp_slot", "off"},	/* only the member's own slot may be used */
		{"recovery_target_timeline", "latest"},
		{"restore_command", ""},	/* the archive may contain an abandoned timeline (hazard V13) */
		{"recovery_min_apply_delay", "0"},	/* a delay would slow down every failover (hazard
											 * H34) */
#ifdef PGQ_HAVE_IDLE_SLOT_TIMEOUT
		{"idle_replication_slot_timeout", "0"},	/* member slots are idle until a failover */
#endif
#ifdef PGQ_HAVE_PROMOTE_TRIGGER_FILE
		{"promote_trigger_file", ""},	/* only an election may promote (hazard V8) */
#endif
	};

	settings_overridden = true;
	pgq_slot_name_for_node(node_id, slot);

	/*
	 * Slot synchronization in PostgreSQL 17 and later needs a dbname in primary_conninfo (hazard
	 * H98).
	 */
	pgq_conninfo_get_value(pgq_conninfo, "dbname", database, sizeof(database));
	snprintf(conninfo, sizeof(conninfo), "application_name=%s dbname=%s", slot,
			 database[0] != '\0' && pgq_guc_is_valid_node_name(database) ? database : "postgres");
	for (size_t i = 0; i < lengthof(managed); i++)
		SetConfigOption(managed[i][0], managed[i][1], PGC_POSTMASTER, PGC_S_OVERRIDE);

	/*
	 * We detect and stop an unauthorized promotion by watching for a LOG message, so
	 * log_min_messages must not filter those out (hazard V8).
	 */
	if (strcmp(level, "fatal") == 0 || strcmp(level, "panic") == 0)
		SetConfigOption("log_min_messages", "log", PGC_POSTMASTER, PGC_S_OVERRIDE);

	/*
	 * Default to one syncfs() per file system instead of one fsync() per file.  Otherwise syncing
	 * the data directory would take most of the time that a crashed member needs to rejoin.
	 */
#ifdef HAVE_SYNCFS
	if (pgq_syncfs_reports_errors())
		SetConfigOption("recovery_init_sync_method", "syncfs", PGC_POSTMASTER,
						PGC_S_DYNAMIC_DEFAULT);
#endif
}

/*
 * Set the intervals and timeouts of a stream between members, in a process that serves one.
 * Subscriptions and outside clients use the same settings, and keep the user's values.
 */
void
pgq_guc_override_stream_timeouts(void)
{
	if (!pgq_is_member())
		return;
	SetConfigOption("wal_retrieve_retry_interval", "100ms", PGC_POSTMASTER, PGC_S_OVERRIDE);
	SetConfigOption("wal_receiver_status_interval", "1s", PGC_POSTMASTER, PGC_S_OVERRIDE);
	SetConfigOption("wal_sender_timeout", "10s", PGC_POSTMASTER, PGC_S_OVERRIDE);
	SetConfigOption("wal_receiver_timeout", "10s", PGC_POSTMASTER, PGC_S_OVERRIDE);
}

/*
 * Split a "host:port" or "[address]:port" string.  "host" must have QUORUM_HOST_SIZE bytes.
 * Returns false unless the string is exactly one valid address.
 */
bool
pgq_guc_split_address(const char *address, char *host, uint16 *port)
{
	HttpAddress found[HTTP_ADDRESSES_MAX];

	/*
	 * The host ends up in connection strings, so allow only the characters of host names and IP
	 * addresses.
	 */
	for (const char *c = address; *c != '\0'; c++)
	{
		if (!isalnum((unsigned char) *c) && strchr(".-_:%[]", *c) == NULL)
			return false;
	}
	if (http_address_parse_list(address, found) != 1)
		return false;
	strlcpy(host, found[0].host, QUORUM_HOST_SIZE);
	*port = (uint16) atoi(found[0].port);
	return true;
}

/*
 * Fill in the configuration of the consensus state machine from the current settings.
 */
void
pgq_guc_build_core_config(QuorumConfig *config)
{
	memset(config, 0, sizeof(*config));
	config->lease_us = (QuorumTime) pgq_lease_duration * 1000;
	config->heartbeat_us = pgq_guc_heartbeat_us();
	config->promotion_limit_us = (QuorumTime) pgq_promotion_limit * 1000;
	config->priority = (uint8) pgq_priority;
	config->take_back_us = pgq_take_back_after * USECS_PER_SEC;
	config->pg_port = (uint16) PostPortNumber;
	config->manual_failover = !pgq_automatic_failover;
	config->death_proof = pgq_death_proof;
	config->strict = pgq_strict;
	config->auto_rewind = pgq_auto_rewind;

	/*
	 * The state machine needs three heartbeats per leader lease.  The settings are checked for that
	 * at startup but not on reload, so shorten the heartbeat interval here if necessary.
	 */
	if (config->heartbeat_us * 3 >= config->lease_us)
		config->heartbeat_us = config->lease_us / 3 - 1;
}

/*
 * Return the heartbeat interval in microseconds.  A setting of 0 means a tenth of the lease.
 */
QuorumTime
pgq_guc_heartbeat_us(void)
{
	if (pgq_heartbeat_interval == 0)
		return (QuorumTime) pgq_lease_duration * 100;
	return (QuorumTime) pgq_heartbeat_interval * 1000;
}

/*
 * Return true if the name is nonempty, short enough, and has only lower-case letters, digits, '_'
 * and '-'. The restriction exists because other members use the name in log messages, hints and
 * slots.
 */
bool
pgq_guc_is_valid_node_name(const char *name)
{
	size_t		length = strlen(name);

	return length > 0 && length < QUORUM_NAME_SIZE &&
		strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_-") == length;
}

/*
 * Parse quorum.lease_duration, which is in milliseconds unless it has a unit.  Sets *lease_ms to 0
 * for "auto".  Returns false if the value is invalid.
 */
static bool
parse_lease_duration(const char *value, int *lease_ms, const char **hint)
{
	*lease_ms = 0;
	return pg_strcasecmp(value, "auto") == 0 || parse_int(value, lease_ms, GUC_UNIT_MS, hint);
}

/* GUC check hook for quorum.lease_duration: accept "auto" or a time within the limits. */
static bool
check_lease_duration(char **value, void **extra, GucSource source)
{
	const char *hint = NULL;
	int			lease_ms;

	if (!parse_lease_duration(*value, &lease_ms, &hint))
	{
		GUC_check_errdetail("The value must be \"auto\", or a time such as 500ms or 2s.");
		if (hint != NULL)
			GUC_check_errhint("%s", _(hint));
		return false;
	}
	if (pg_strcasecmp(*value, "auto") == 0 || (lease_ms >= LEASE_MS_MIN && lease_ms <= LEASE_MS_MAX))
		return true;
	GUC_check_errdetail("%d ms is outside of the valid range (%d ms .. %d ms).", lease_ms,
						LEASE_MS_MIN, LEASE_MS_MAX);
	return false;
}

/*
 * Convert a value of quorum.lease_duration to milliseconds.
 */
int
pgq_guc_parse_lease_ms(const char *value)
{
	const char *hint = NULL;
	int			lease_ms;

	(void) parse_lease_duration(value, &lease_ms, &hint);
	return lease_ms != 0 ? lease_ms : LEASE_MS_AUTO;
}

/*
 * Return the text of the column lease_reason, which is also the label of a metric.
 */
const char *
pgq_guc_lease_reason(void)
{
	return pg_strcasecmp(pgq_lease_setting, "auto") == 0 ?
		"quorum.lease_duration is auto" : "quorum.lease_duration is set";
}

static void
assign_lease_duration(const char *value, void *extra)
{
	pgq_lease_duration = pgq_guc_parse_lease_ms(value);
}

/*
 * GUC show hook for quorum.lease_duration.  Always shows a time, also for "auto", because members
 * compare this value.
 */
static const char *
show_lease_duration(void)
{
	static char shown[32];

	if (pgq_lease_duration % 1000 == 0)
		snprintf(shown, sizeof(shown), "%ds", pgq_lease_duration / 1000);
	else
		snprintf(shown, sizeof(shown), "%dms", pgq_lease_duration);
	return shown;
}

static bool
check_http_address(char **value, void **extra, GucSource source)
{
	HttpAddress addresses[HTTP_ADDRESSES_MAX];

	if (*value == NULL || http_address_parse_list(*value, addresses) >= 0)
		return true;
	GUC_check_errdetail("The value must be a comma-separated list of at most %d entries of the "
						"form host:port, [address]:port or *:port.",
						HTTP_ADDRESSES_MAX);
	return false;
}

/*
 * GUC check hook for quorum.keep_slots.  Rejects invalid slot names, since creating the slot would
 * be retried forever, and the names of member slots, which are maintained anyway.
 */
static bool
check_keep_slots(char **value, void **extra, GucSource source)
{
	const char *name = *value != NULL ? *value : "";

	for (;;)
	{
		char		slot_name[NAMEDATALEN] = "";
		size_t		length;

		name += strspn(name, PGQ_SLOT_SEPARATORS);
		length = strcspn(name, PGQ_SLOT_SEPARATORS);
		if (length == 0)
			return true;
		if (length < NAMEDATALEN)
			memcpy(slot_name, name, length);
		if (length >= NAMEDATALEN ||
			strspn(slot_name, "abcdefghijklmnopqrstuvwxyz0123456789_") != length)
		{
			GUC_check_errdetail("\"%.*s\" is not a valid replication slot name.", (int) length, name);
			return false;
		}
		if (pgq_slot_name_to_node_id(slot_name) != QUORUM_NO_NODE)
		{
			GUC_check_errdetail("\"%s\" is the replication slot of a member; such slots are always "
								"preserved and must not be listed.", slot_name);
			return false;
		}
		name += length;
	}
}

/*
 * Return true if the slot name is listed in quorum.keep_slots.
 */
bool
pgq_guc_is_in_keep_slots(const char *name)
{
	const char *found = pgq_keep_slots;
	size_t		length = strlen(name);

	while (found != NULL && (found = strstr(found, name)) != NULL)
	{
		if ((found == pgq_keep_slots || strchr(PGQ_SLOT_SEPARATORS, found[-1]) != NULL) &&
			(found[length] == '\0' || strchr(PGQ_SLOT_SEPARATORS, found[length]) != NULL))
			return true;
		found++;
	}
	return false;
}
