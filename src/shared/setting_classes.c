/*
 * setting_classes.c
 *	  The table of the settings that a subcommand treats specially.
 *
 * A row has a column for each subcommand, and setting_classes.h explains the values.  An omitted
 * column, or a setting without a row, gets the subcommand's ordinary treatment.  A rule that looks
 * at the value of a setting, such as the comparison of quorum.lease_duration, is in the subcommand.
 * The running release of PostgreSQL or pg_quorum need not have every setting that is listed.
 *
 * The same object file is linked into the library and the command.
 */
#include "setting_classes.h"

typedef struct Row
{
	const char *name;			/* as in pg_settings */
	int			settings;
	int			join;
	int			upgrade;
	int			restore;
	int			sandbox;
	int			check;
} Row;

static const Row rows[] = {
	/* pg_quorum.  "make tidy" requires a row for each, so that none is left undecided. */
	{"quorum.address", .settings = SETTINGS_PER_HOST, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .sandbox = SANDBOX_RESERVED},
	{"quorum.allow_drills", .check = CHECK_MEMBERS},
	{"quorum.allow_local_commit", .join = JOIN_SHARED, .check = CHECK_MEMBERS},
	{.name = "quorum.allow_proxy"},
	{.name = "quorum.auto_clone"},
	{.name = "quorum.auto_rewind"},
	{"quorum.automatic_failover", .check = CHECK_MEMBERS},
	{.name = "quorum.backup_max_age"},
	{.name = "quorum.clone_command"},
	{.name = "quorum.clone_max_rate"},
	{.name = "quorum.commit"},
	{.name = "quorum.connect_to"},
	{"quorum.conninfo", .settings = SETTINGS_PER_HOST, .join = JOIN_SHARED},
	{"quorum.death_proof", .join = JOIN_SHARED, .check = CHECK_MEMBERS},
	{.name = "quorum.early_wal"},
	{.name = "quorum.gather_commits"},
	{"quorum.heartbeat_interval", .join = JOIN_SHARED, .check = CHECK_MEMBERS},
	{"quorum.http_address", .join = JOIN_HOST | JOIN_SHARED},
	{"quorum.keep_logical_slots", .check = CHECK_MEMBERS},
	{"quorum.keep_slots", .check = CHECK_MEMBERS},
	{.name = "quorum.keep_warm"},
	{"quorum.lease_duration", .join = JOIN_SHARED},
	{"quorum.listen_all", .join = JOIN_SHARED, .sandbox = SANDBOX_RESERVED},
	{.name = "quorum.max_lag"},
	{.name = "quorum.min_free_space"},
	{.name = "quorum.name_prefix"},
	{"quorum.node_name", .settings = SETTINGS_PER_HOST, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .sandbox = SANDBOX_RESERVED},
	{.name = "quorum.optimize_recovery"},
	{"quorum.owner_proof", .settings = SETTINGS_PER_SESSION},
	{.name = "quorum.pgbouncer"},
	{"quorum.position", .settings = SETTINGS_PER_SESSION, .upgrade = UPGRADE_UNCOMPARED},
	{"quorum.priority", .settings = SETTINGS_PER_HOST, .join = JOIN_HOST},
	{"quorum.promotion_limit", .join = JOIN_SHARED, .check = CHECK_MEMBERS},
	{"quorum.read_after", .settings = SETTINGS_PER_SESSION},
	{.name = "quorum.read_after_timeout"},
	{.name = "quorum.read_consistency"},
	{.name = "quorum.read_max_age"},
	{.name = "quorum.read_timeout"},
	{"quorum.replay_delay", .settings = SETTINGS_PER_HOST, .join = JOIN_IDENTITY},
	{.name = "quorum.report_position"},
	{"quorum.restore_command", .upgrade = UPGRADE_OMITTED},
	{.name = "quorum.rollback_keep_age"},
	{.name = "quorum.rollback_keep_size"},
	{"quorum.secret_file", .settings = SETTINGS_PER_HOST, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED},
	{"quorum.serve_reads", .settings = SETTINGS_PER_HOST, .join = JOIN_HOST},
	{"quorum.site_lag_timeout", .check = CHECK_MEMBERS},
	{"quorum.site_max_lag", .check = CHECK_MEMBERS},
	{.name = "quorum.stream_compression"},
	{"quorum.stream_proof", .settings = SETTINGS_PER_SESSION},
	{"quorum.strict", .check = CHECK_MEMBERS},
	{.name = "quorum.switchover_check"},
	{"quorum.take_back_after", .check = CHECK_MEMBERS},
	{.name = "quorum.transfer_stats"},
	{.name = "quorum.warm_up_timeout"},
	{"quorum.write_in_standby", .settings = SETTINGS_PER_SESSION},

	/* addresses and files */
	{"bonjour_name", .join = JOIN_HOST},
	{"cluster_name", .join = JOIN_HOST},
	{"config_file", .settings = SETTINGS_PER_HOST, .join = JOIN_HOST, .upgrade = UPGRADE_REPLACED,
		.sandbox = SANDBOX_RESERVED},
	{"data_directory", .settings = SETTINGS_PER_HOST, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .sandbox = SANDBOX_RESERVED},
	{"external_pid_file", .settings = SETTINGS_PER_HOST, .join = JOIN_HOST,
		.upgrade = UPGRADE_REPLACED, .sandbox = SANDBOX_RESERVED},
	{"hba_file", .settings = SETTINGS_PER_HOST, .join = JOIN_HOST, .upgrade = UPGRADE_REPLACED,
		.sandbox = SANDBOX_RESERVED},
	{"hosts_file", .settings = SETTINGS_PER_HOST, .join = JOIN_HOST, .upgrade = UPGRADE_REPLACED,
		.sandbox = SANDBOX_RESERVED},
	{"ident_file", .settings = SETTINGS_PER_HOST, .join = JOIN_HOST, .upgrade = UPGRADE_REPLACED,
		.sandbox = SANDBOX_RESERVED},
	{"krb_server_keyfile", .upgrade = UPGRADE_FILE},
	{"listen_addresses", .settings = SETTINGS_PER_HOST, .join = JOIN_HOST,
		.sandbox = SANDBOX_RESERVED},
	{"log_directory", .join = JOIN_PATH},
	{"port", .settings = SETTINGS_PER_HOST, .join = JOIN_IDENTITY, .upgrade = UPGRADE_REPLACED,
		.sandbox = SANDBOX_RESERVED},
	{"ssl_ca_file", .upgrade = UPGRADE_FILE},
	{"ssl_cert_file", .join = JOIN_PATH, .upgrade = UPGRADE_FILE},
	{"ssl_crl_file", .upgrade = UPGRADE_FILE},
	{"ssl_dh_params_file", .upgrade = UPGRADE_FILE},
	{"ssl_key_file", .join = JOIN_PATH, .upgrade = UPGRADE_FILE},
	{"ssl_passphrase_command", .settings = SETTINGS_SECRET},
	{"unix_socket_directories", .settings = SETTINGS_PER_HOST, .join = JOIN_PATH,
		.sandbox = SANDBOX_RESERVED},

	/* replication */
	{"hot_standby", .join = JOIN_HOST, .restore = RESTORE_DROP_AFTER},
	{"idle_replication_slot_timeout", .settings = SETTINGS_IGNORED},
	{"output_plugin_libraries", .upgrade = UPGRADE_UNCOMPARED},
	{"primary_conninfo", .settings = SETTINGS_MANAGED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_BEFORE, .sandbox = SANDBOX_RESERVED},
	{"primary_slot_name", .settings = SETTINGS_IGNORED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_BEFORE},
	{"promote_trigger_file", .settings = SETTINGS_IGNORED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED},
	{"recovery_min_apply_delay", .settings = SETTINGS_IGNORED, .join = JOIN_HOST,
		.upgrade = UPGRADE_OMITTED},
	{"synchronized_standby_slots", .join = JOIN_SHARED,
		.upgrade = UPGRADE_OMITTED | UPGRADE_UNCOMPARED},
	{"synchronous_standby_names", .settings = SETTINGS_MANAGED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED},
	{"wal_receiver_create_temp_slot", .settings = SETTINGS_IGNORED},

	/* archiving and recovery; two clusters must not share an archive */
	{"archive_cleanup_command", .settings = SETTINGS_IGNORED, .upgrade = UPGRADE_OMITTED,
		.restore = RESTORE_DROP_AFTER},
	{"archive_command", .upgrade = UPGRADE_OMITTED},
	{"archive_library", .upgrade = UPGRADE_OMITTED},
	{"archive_mode", .upgrade = UPGRADE_OMITTED},
	{"archive_timeout", .upgrade = UPGRADE_OMITTED, .check = CHECK_VOTERS},
	{"recovery_end_command", .settings = SETTINGS_IGNORED, .upgrade = UPGRADE_OMITTED,
		.restore = RESTORE_DROP_AFTER},
	{"recovery_target", .settings = SETTINGS_MANAGED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_AFTER},
	{"recovery_target_action", .settings = SETTINGS_MANAGED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_AFTER},
	{"recovery_target_inclusive", .settings = SETTINGS_MANAGED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_AFTER},
	{"recovery_target_lsn", .settings = SETTINGS_MANAGED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_AFTER},
	{"recovery_target_name", .settings = SETTINGS_MANAGED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_AFTER},
	{"recovery_target_time", .settings = SETTINGS_MANAGED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_AFTER},
	{"recovery_target_timeline", .settings = SETTINGS_IGNORED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_AFTER},
	{"recovery_target_xid", .settings = SETTINGS_MANAGED, .join = JOIN_IDENTITY,
		.upgrade = UPGRADE_REPLACED, .restore = RESTORE_DROP_AFTER},
	{"restore_command", .settings = SETTINGS_IGNORED, .join = JOIN_HOST,
		.upgrade = UPGRADE_OMITTED, .restore = RESTORE_DROP_AFTER},

	/* requirements of a member, and limits */
	{"data_sync_retry", .join = JOIN_SHARED},
	{"fsync", .join = JOIN_SHARED},
	{"full_page_writes", .join = JOIN_SHARED},
	{"shared_preload_libraries", .join = JOIN_SHARED},
	{"wal_level", .join = JOIN_SHARED, .check = CHECK_MEMBERS},
	{"wal_log_hints", .join = JOIN_SHARED},
	{"max_connections", .join = JOIN_SHARED, .check = CHECK_LIMIT},
	{"max_worker_processes", .join = JOIN_SHARED, .upgrade = UPGRADE_UNCOMPARED,
		.check = CHECK_LIMIT},
	{"max_wal_senders", .join = JOIN_SHARED, .check = CHECK_LIMIT},
	{"max_prepared_transactions", .join = JOIN_SHARED, .check = CHECK_LIMIT},
	{"max_locks_per_transaction", .join = JOIN_SHARED, .check = CHECK_LIMIT},
	{"max_active_replication_origins", .join = JOIN_SHARED, .upgrade = UPGRADE_UNCOMPARED},
	{"max_logical_replication_workers", .upgrade = UPGRADE_UNCOMPARED,
		.restore = RESTORE_DROP_AFTER, .check = CHECK_VOTERS},
	{"max_replication_slots", .join = JOIN_SHARED, .upgrade = UPGRADE_UNCOMPARED},

	/* without effect until the member leads */
	{"autovacuum", .check = CHECK_VOTERS},
	{"default_table_access_method", .check = CHECK_VOTERS},
	{"default_tablespace", .check = CHECK_VOTERS},
	{"max_sync_workers_per_subscription", .check = CHECK_VOTERS},
	{"password_encryption", .check = CHECK_VOTERS},
	{"track_counts", .check = CHECK_VOTERS},
	{"vacuum_defer_cleanup_age", .check = CHECK_VOTERS},

	/* behavior of queries and transactions */
	{"array_nulls", .check = CHECK_VOTERS},
	{"backslash_quote", .check = CHECK_VOTERS},
	{"bytea_output", .check = CHECK_VOTERS},
	{"DateStyle", .check = CHECK_VOTERS},
	{"default_text_search_config", .check = CHECK_VOTERS},
	{"default_transaction_isolation", .check = CHECK_VOTERS},
	{"default_transaction_read_only", .upgrade = UPGRADE_OMITTED | UPGRADE_UNCOMPARED},
	{"extra_float_digits", .check = CHECK_VOTERS},
	{"gin_fuzzy_search_limit", .check = CHECK_VOTERS},
	{"IntervalStyle", .check = CHECK_VOTERS},
	{"lc_monetary", .check = CHECK_VOTERS},
	{"lc_numeric", .check = CHECK_VOTERS},
	{"lc_time", .check = CHECK_VOTERS},
	{"quote_all_identifiers", .check = CHECK_VOTERS},
	{"row_security", .check = CHECK_VOTERS},
	{"search_path", .check = CHECK_VOTERS},
	{"session_replication_role", .check = CHECK_VOTERS},
	{"standard_conforming_strings", .check = CHECK_VOTERS},
	{"timezone_abbreviations", .check = CHECK_VOTERS},
	{"track_commit_timestamp", .check = CHECK_VOTERS},
	{"transaction_deferrable", .upgrade = UPGRADE_UNCOMPARED},
	{"transaction_isolation", .upgrade = UPGRADE_UNCOMPARED},
	{"transaction_read_only", .upgrade = UPGRADE_UNCOMPARED},
	{"transform_null_equals", .check = CHECK_VOTERS},
	{"xmlbinary", .check = CHECK_VOTERS},
	{"xmloption", .check = CHECK_VOTERS}
};

static bool
has_class(const Row *row, int classes)
{
	return (classes & (row->settings | row->join | row->upgrade | row->restore | row->sandbox |
					   row->check)) != 0;
}

/* Return true if the setting, whose name may be in any case, has one of these classes. */
bool
pgq_setting_is(const char *name, int classes)
{
	for (size_t i = 0; i < lengthof(rows); i++)
	{
		if (pg_strcasecmp(name, rows[i].name) == 0)
			return has_class(&rows[i], classes);
	}
	return false;
}

/*
 * Return the names of the settings that have one of these classes, followed by NULL.  The next call
 * overwrites the array.
 */
const char *const *
pgq_setting_names(int classes)
{
	static const char *names[lengthof(rows) + 1];
	int			count = 0;

	for (size_t i = 0; i < lengthof(rows); i++)
	{
		if (has_class(&rows[i], classes))
			names[count++] = rows[i].name;
	}
	names[count] = NULL;
	return names;
}
