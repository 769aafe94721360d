/*
 * guc.c
 *	  Every setting of the extension, in one table: its order is the order of
 *	  docs/configuration.md.
 *
 * Not here: what a setting does, nor what makes it fit (guc_check.c).  No check hook refuses
 * at the start.
 *
 * Rules: V8, V13, H34, H98.
 */
#include "postgres.h"

#include <limits.h>

#include "datatype/timestamp.h"
#include "postmaster/postmaster.h"
#include "utils/guc.h"

#include "compat.h"
#include "conninfo.h"
#include "files.h"
#include "guc.h"
#include "http/http.h"
#include "slot_name.h"

#define LEASE_MS_MIN			100
#define LEASE_MS_MAX			(10 * 60 * 1000)
/* The longest and the shortest lease that a leader asks for by itself (L7). */
#define LEASE_MS_AUTO			2000
#define LEASE_MS_AUTO_MIN		300
#define PROMOTION_MS_MAX		(60 * 60 * 1000)

char	   *pgq_node_name = "";
char	   *pgq_address = "";
char	   *pgq_secret_file = "pg_quorum.secret";
char	   *pgq_conninfo = "";
char	   *pgq_lease_setting = "auto";
int			pgq_lease_duration = LEASE_MS_AUTO;
static bool lease_is_adaptive = true;
int			pgq_heartbeat_interval = 0;
int			pgq_promotion_limit = 60000;
int			pgq_priority = 100;
int			pgq_take_back_after = 60;
bool		pgq_death_proof = true;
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
int			pgq_replay_delay = 0;
char	   *pgq_http_address = "";
bool		pgq_allow_drills = false;

typedef struct Setting
{
	const char *name;
	const char *short_desc;			/* pg_settings.short_desc */
	const char *long_desc;			/* pg_settings.extra_desc */
	GucContext	context;
	int			flags;
	char	  **string_var;			/* exactly one of text, number, flag is set */
	int		   *int_var;
	bool	   *bool_var;
	int			min;			/* of number */
	int			max;
} Setting;

static GucStringCheckHook check_hook_for(const Setting *setting);
static bool check_lease_duration(char **value, void **extra, GucSource source);
static void assign_lease_duration(const char *value, void *extra);
static const char *show_lease_duration(void);
static bool check_keep_slots(char **value, void **extra, GucSource source);
static bool check_http_address(char **value, void **extra, GucSource source);

/* The defaults are the values the variables are born with. */
static const Setting settings[] = {
	{"quorum.node_name", "Name of this node, unique in its cluster.",
		"Lower case letters, digits, _ and -, at most 63. Empty: the node takes no part.",
	PGC_POSTMASTER, 0, &pgq_node_name, NULL, NULL, 0, 0},
	{"quorum.address", "Host and port where the other nodes reach the quorum port of this one.",
		"host:port, or [address]:port for IPv6. The port is not that of PostgreSQL.",
	PGC_POSTMASTER, 0, &pgq_address, NULL, NULL, 0, 0},
	{"quorum.secret_file", "File with the secret that the nodes of a cluster share.",
		"Relative to the data directory. Readable by the owner of the server only.",
	PGC_POSTMASTER, 0, &pgq_secret_file, NULL, NULL, 0, 0},
	{"quorum.conninfo", "Connection options for the streams between nodes.",
		"libpq keywords such as user, password or sslmode; host and port come from the member set.",
	PGC_SIGHUP, GUC_SUPERUSER_ONLY, &pgq_conninfo, NULL, NULL, 0, 0},
	{"quorum.lease_duration", "How long a leader may serve after a majority last heard it.",
		"Also how long a silent leader is waited for. auto: as short as the members answer, up to 2 s. The same on every node.",
	PGC_SIGHUP, 0, &pgq_lease_setting, NULL, NULL, 0, 0},
	{"quorum.heartbeat_interval", "Time between two heartbeats of the leader.",
		"0 means a tenth of quorum.lease_duration. At most a third of it.",
	PGC_SIGHUP, GUC_UNIT_MS, NULL, &pgq_heartbeat_interval, NULL, 0, LEASE_MS_MAX / 3},
	{"quorum.promotion_limit", "A new leader that does not serve after this time resigns.", NULL,
	PGC_SIGHUP, GUC_UNIT_MS, NULL, &pgq_promotion_limit, NULL, LEASE_MS_MIN, PROMOTION_MS_MAX},
	{"quorum.priority", "Of two members with the same WAL, the one with the higher priority becomes leader.",
		"More WAL always beats a higher priority.",
	PGC_SIGHUP, 0, NULL, &pgq_priority, NULL, 0, 255},
	{"quorum.take_back_after", "How long a preferred member is healthy before it takes the leadership back.",
		"See \"pg_quorum set NAME --preferred\". Not twice within ten minutes.",
	PGC_SIGHUP, GUC_UNIT_S, NULL, &pgq_take_back_after, NULL, 1, SECS_PER_DAY},
	{"quorum.death_proof", "Two refused connections prove that a leader is dead.",
		"Turn it off where a firewall refuses connections on behalf of hosts that are alive.",
	PGC_SIGHUP, 0, NULL, NULL, &pgq_death_proof, 0, 0},
	{"quorum.allow_local_commit", "Honours synchronous_commit = local and off.",
		"When off, no commit is acknowledged before a quorum of the voters holds it.",
	PGC_SIGHUP, 0, NULL, NULL, &pgq_allow_local_commit, 0, 0},
	{"quorum.strict", "Commits always wait for another server with data.",
		"Of use with a witness: when on, writes wait until the lost data node is back.",
	PGC_SIGHUP, 0, NULL, NULL, &pgq_strict, 0, 0},
	{"quorum.auto_rewind", "Rewinds this server automatically if it has WAL that the leader does not have.",
		"With pg_rewind, in a restart in place. When off, such a node waits for an operator.",
	PGC_SIGHUP, 0, NULL, NULL, &pgq_auto_rewind, 0, 0},
	{"quorum.min_free_space", "A leader with less room for WAL and data hands its term over.",
		"To a member that has more. 0 turns it off.",
	PGC_SIGHUP, GUC_UNIT_MB, NULL, &pgq_min_free_space, NULL, 0, INT_MAX / 2},
	{"quorum.auto_clone", "Copies all data from the leader if a rewind is not possible.",
		"With pg_basebackup. When off, a server whose rewind failed half way does not start.",
	PGC_SIGHUP, 0, NULL, NULL, &pgq_auto_clone, 0, 0},
	{"quorum.rollback_keep_size", "How much of the WAL that rewinds took out is kept.",
		"The oldest goes first, the newest stays whatever its size. 0 keeps nothing.",
	PGC_SIGHUP, GUC_UNIT_MB, NULL, &pgq_rollback_keep_size, NULL, 0, INT_MAX},
	{"quorum.rollback_keep_age", "How long the WAL that a rewind took out is kept.",
		"0 keeps it until quorum.rollback_keep_size is reached.",
	PGC_SIGHUP, GUC_UNIT_MIN, NULL, &pgq_rollback_keep_age, NULL, 0, INT_MAX / 60},
	{"quorum.keep_slots", "Physical replication slots that outlive a change of the leader.",
		"Names of slots on the leader that others use, such as backup tools. Every member keeps them.",
	PGC_SIGHUP, GUC_LIST_INPUT, &pgq_keep_slots, NULL, NULL, 0, 0},
	{"quorum.keep_logical_slots", "Logical replication slots outlive a change of the leader.",
		"From PostgreSQL 17 on. Off: only those that were made with failover = true.",
	PGC_SIGHUP, 0, NULL, NULL, &pgq_keep_logical_slots, 0, 0},
	{"quorum.restore_command", "Gets WAL that the leader has removed out of the archive.",
		"As restore_command: %f is the name of the file, %p where it is to be put. Empty: a member that was away for too long copies all data again.",
	PGC_SIGHUP, 0, &pgq_restore_command, NULL, NULL, 0, 0},
	{"quorum.replay_delay", "A learner replays its WAL so much later than the leader wrote it.",
		"It has all WAL at once. What was dropped or deleted meanwhile can be brought back from it. 0: no delay.",
	PGC_POSTMASTER, GUC_UNIT_S, NULL, &pgq_replay_delay, NULL, 0, 24 * 24 * 3600},
	{"quorum.http_address", "Where load balancers, probes and monitoring reach this node by HTTP.",
		"host:port, with commas between several; * for every address of this host. Empty: nowhere.",
	PGC_SIGHUP, 0, &pgq_http_address, NULL, NULL, 0, 0},
	{"quorum.allow_drills", "Lets quorum.drill() kill, freeze or demote this server.",
		"For servers on which failovers are rehearsed.",
	PGC_SIGHUP, 0, NULL, NULL, &pgq_allow_drills, 0, 0},
};

void
pgq_guc_init(bool preloaded)
{
	/* A backend may not define PGC_POSTMASTER settings, and nothing there reads the others. */
	if (!preloaded)
		return;

	for (size_t i = 0; i < lengthof(settings); i++)
	{
		const Setting *s = &settings[i];

		if (s->string_var != NULL)
			DefineCustomStringVariable(s->name, s->short_desc, s->long_desc, s->string_var, *s->string_var,
									   s->context, s->flags, check_hook_for(s),
									   s->string_var == &pgq_lease_setting ? assign_lease_duration : NULL,
									   s->string_var == &pgq_lease_setting ? show_lease_duration : NULL);
		else if (s->int_var != NULL)
			DefineCustomIntVariable(s->name, s->short_desc, s->long_desc, s->int_var, *s->int_var,
									s->min, s->max, s->context, s->flags, NULL, NULL, NULL);
		else
			DefineCustomBoolVariable(s->name, s->short_desc, s->long_desc, s->bool_var, *s->bool_var,
									 s->context, s->flags, NULL, NULL, NULL);
	}
	MarkGUCPrefixReserved("quorum");
}

static GucStringCheckHook
check_hook_for(const Setting *setting)
{
	if (setting->string_var == &pgq_conninfo)
		return pgq_conninfo_check_hook;
	if (setting->string_var == &pgq_http_address)
		return check_http_address;
	if (setting->string_var == &pgq_lease_setting)
		return check_lease_duration;
	return setting->string_var == &pgq_keep_slots ? check_keep_slots : NULL;
}

/*
 * H98: what PostgreSQL asks for before it copies logical slots, where nobody chose.  A late member
 * is always behind them.
 */
static void
set_slot_sync_defaults(void)
{
#ifdef PGQ_HAVE_SLOT_SYNC
	if (!pgq_keep_logical_slots || wal_level < PGQ_LOGICAL_WAL_LEVEL || pgq_replay_delay > 0)
		return;
	SetConfigOption("hot_standby_feedback", "on", PGC_POSTMASTER, PGC_S_DYNAMIC_DEFAULT);
	if (hot_standby_feedback && wal_level >= WAL_LEVEL_LOGICAL)	/* else: slotsync_enable.c */
		SetConfigOption("sync_replication_slots", "on", PGC_POSTMASTER, PGC_S_DYNAMIC_DEFAULT);
#endif
}

void
pgq_guc_override_managed(QuorumNodeId node_id)
{
	char		slot[NAMEDATALEN];
	char		conninfo[2 * NAMEDATALEN + 64];
	char		database[NAMEDATALEN];
	const char *level = GetConfigOption("log_min_messages", false, false);
	const char *managed[][2] = {
		{"primary_conninfo", conninfo}, /* not empty: asks for a walreceiver; the host is the
										 * accepted leader's, whatever it says */
		{"primary_slot_name", slot},
		{"wal_receiver_create_temp_slot", "off"},	/* the member's slot is the one that counts */
		{"recovery_target_timeline", "latest"},
		{"restore_command", ""},	/* V13: an archive may hold a dead branch */
		{"recovery_min_apply_delay", "0"},	/* H34: a delay would be added to every failover */
		{"wal_retrieve_retry_interval", "100ms"},
		{"wal_receiver_status_interval", "1s"},
		{"wal_sender_timeout", "10s"},
		{"wal_receiver_timeout", "10s"},
#ifdef PGQ_HAVE_IDLE_SLOT_TIMEOUT
		{"idle_replication_slot_timeout", "0"}, /* slots of members wait for a failover, mostly */
#endif
#ifdef PGQ_HAVE_PROMOTE_TRIGGER_FILE
		{"promote_trigger_file", ""},	/* V8 */
#endif
	};

	pgq_slot_name_for_node(node_id, slot);

	/* from 17 on the copying of logical slots (H98) asks for a database */
	pgq_conninfo_get_value(pgq_conninfo, "dbname", database, sizeof(database));
	snprintf(conninfo, sizeof(conninfo), "application_name=%s dbname=%s", slot,
			 database[0] != '\0' && pgq_guc_is_valid_node_name(database) ? database : "postgres");
	for (size_t i = 0; i < lengthof(managed); i++)
		SetConfigOption(managed[i][0], managed[i][1], PGC_POSTMASTER, PGC_S_OVERRIDE);

	/* V8: the promotion guard sees only messages of level LOG that reach the server log. */
	if (strcmp(level, "fatal") == 0 || strcmp(level, "panic") == 0)
		SetConfigOption("log_min_messages", "log", PGC_POSTMASTER, PGC_S_OVERRIDE);
	set_slot_sync_defaults();

	/*
	 * One call for each file system instead of one for each file: the boot after a crash
	 * would otherwise be the longest part of a node's return.  Only where nobody chose.
	 */
#ifdef HAVE_SYNCFS
	if (pgq_syncfs_reports_errors())
		SetConfigOption("recovery_init_sync_method", "syncfs", PGC_POSTMASTER,
						PGC_S_DYNAMIC_DEFAULT);
#endif
}

bool
pgq_guc_split_address(const char *address, char *host, uint16 *port)
{
	HttpAddress found[HTTP_ADDRESSES_MAX];

	/* Goes into conninfo strings: only what names and numbers of hosts are made of. */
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

void
pgq_guc_build_core_config(QuorumConfig *config)
{
	memset(config, 0, sizeof(*config));
	config->lease_us = (QuorumTime) pgq_lease_duration * 1000;
	config->lease_min_us = lease_is_adaptive ? (QuorumTime) LEASE_MS_AUTO_MIN * 1000 : 0;
	config->heartbeat_us = pgq_guc_heartbeat_us();
	config->promotion_limit_us = (QuorumTime) pgq_promotion_limit * 1000;
	config->priority = (uint8) pgq_priority;
	config->take_back_us = pgq_take_back_after * USECS_PER_SEC;
	config->pg_port = (uint16) PostPortNumber;
	config->strict = pgq_strict;
	config->auto_rewind = pgq_auto_rewind;

	/* A reload may bring what a start refuses: the core needs three heartbeats in a lease. */
	if (config->heartbeat_us * 3 >= config->lease_us)
		config->heartbeat_us = config->lease_us / 3 - 1;
}

QuorumTime
pgq_guc_heartbeat_us(void)
{
	if (pgq_heartbeat_interval == 0)
		return (QuorumTime) pgq_lease_duration * 100;
	return (QuorumTime) pgq_heartbeat_interval * 1000;
}

/* Lower case letters, digits, _ and -: a name goes into logs, hints and slots of other nodes. */
bool
pgq_guc_is_valid_node_name(const char *name)
{
	size_t		length = strlen(name);

	return length > 0 && length < QUORUM_NAME_SIZE &&
		strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_-") == length;
}

/* In ms, or with a unit, as every time that PostgreSQL reads.  0: auto. */
static bool
parse_lease_duration(const char *value, int *lease_ms, const char **hint)
{
	*lease_ms = 0;
	return pg_strcasecmp(value, "auto") == 0 || parse_int(value, lease_ms, GUC_UNIT_MS, hint);
}

static bool
check_lease_duration(char **value, void **extra, GucSource source)
{
	const char *hint = NULL;
	int			lease_ms;

	(void) extra;
	(void) source;
	if (!parse_lease_duration(*value, &lease_ms, &hint))
	{
		GUC_check_errdetail("It is \"auto\", or a time such as 500ms or 2s.");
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

int
pgq_guc_parse_lease_ms(const char *value)
{
	const char *hint = NULL;
	int			lease_ms;

	(void) parse_lease_duration(value, &lease_ms, &hint);
	return lease_ms != 0 ? lease_ms : LEASE_MS_AUTO;
}

static void
assign_lease_duration(const char *value, void *extra)
{
	(void) extra;
	lease_is_adaptive = pg_strcasecmp(value, "auto") == 0;
	pgq_lease_duration = pgq_guc_parse_lease_ms(value);
}

/*
 * What readers of this setting have always got: a time, with auto the longest one.  Members
 * compare it, and those of release 1.1 know no other.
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

	(void) extra;
	(void) source;
	if (*value == NULL || http_address_parse_list(*value, addresses) >= 0)
		return true;
	GUC_check_errdetail("It is host:port, [address]:port for IPv6 or *:port, at most %d of them with commas between them.",
						HTTP_ADDRESSES_MAX);
	return false;
}

/* One that could not be made would be tried for ever, and those of members are kept anyway. */
static bool
check_keep_slots(char **value, void **extra, GucSource source)
{
	const char *name = *value != NULL ? *value : "";

	(void) extra;
	(void) source;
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
			GUC_check_errdetail("\"%.*s\" is no name of a replication slot.", (int) length, name);
			return false;
		}
		if (pgq_slot_name_to_node_id(slot_name) != QUORUM_NO_NODE)
		{
			GUC_check_errdetail("\"%s\" is the slot of a member, which is kept anyway.", slot_name);
			return false;
		}
		name += length;
	}
}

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
