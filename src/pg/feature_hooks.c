/*
 * feature_hooks.c
 *	  Calls from the failover code into optional features.
 *
 * The failover code includes no headers from src/features.  It calls the functions here instead,
 * which forward each event to the features that need it.  Events for which PostgreSQL has a hook
 * are dispatched in hooks.c, and initialization is in pg_quorum.c.
 */
#include "check/check.h"
#include "feature_hooks.h"

#include "broadcast/broadcast.h"
#include "features/consistency/consistency.h"
#include "features/app_lease/app_lease.h"
#include "features/monitor/http_monitor.h"
#include "features/proxy/proxy.h"
#include "features/rolling_restart/rolling_restart.h"
#include "features/settings/settings.h"
#include "features/sites/sites.h"
#include "features/delayed_standby/delayed.h"
#include "features/prewarm/prewarm.h"

/* The features' periodic functions, which the quorum worker calls about once a second. */
static void (*const tick_functions[]) (const QuorumView *view) = {
	pgq_delayed_supervise_receiver_and_replay,
	pgq_rolling_check_fallback_and_launch_worker,
	pgq_rolling_watch_pending_settings,
	pgq_prewarm_launch_wal_logger_if_due,
	pgq_log_running_xacts_once_per_term,
};

/* The features' contributions to quorum.check(), by topic. */
static const struct
{
	const char *topic;
	void		(*check) (PgqReportFinding found, const QuorumView *view);
}			check_functions[] = {
	{"failover", pgq_check_successor_prewarm_percent},
	{"sites", pgq_check_remote_site_lag},
	{"settings", pgq_settings_check_drift},
	{"settings", pgq_check_proxy_leader_max_connections},
	{"settings", pgq_check_proxy_privileged_roles},
	{"replay", pgq_check_delayed_standby},
	{"leases", pgq_check_app_lease_count_near_limit},
};

/*
 * Run the features' periodic work.  The quorum worker of a member calls this about once a second.
 */
void
pgq_features_tick(const QuorumView *view)
{
	for (int i = 0; i < (int) lengthof(tick_functions); i++)
		tick_functions[i] (view);
	pgq_broadcast_launch_retry_if_due();
}

/*
 * Pass the current cluster state (QuorumView) to the optional features.  The quorum worker calls
 * this whenever it publishes that state in shared memory, so this function must not block.
 */
void
pgq_features_publish_view(const QuorumView *view)
{
	pgq_clock_publish_offset(view);
	pgq_proxy_publish_leader(view);
}

/*
 * Send a new cluster secret to the other nodes if a backend has asked for that.  Called in the
 * quorum worker when its latch was set.
 */
void
pgq_features_deliver_secret(const QuorumView *view)
{
	pgq_delivery_send_if_requested(view);
}

/*
 * Store a new cluster secret that the leader has sent.  Returns false on failure.  Called in the
 * quorum worker.
 */
bool
pgq_features_store_delivered_secret(const char *line)
{
	return pgq_delivery_store_secret(line);
}

/*
 * Record a node's answer to a new cluster secret.  Called in the quorum worker.
 */
void
pgq_features_on_secret_receipt(QuorumNodeId from, const PgqReceipt *receipt)
{
	pgq_delivery_on_receipt(from, receipt);
}

/*
 * Pass the cluster ID to the features.  Called in the quorum worker when the member set changes.
 */
void
pgq_features_publish_cluster_id(const uint8 *cluster_id)
{
	pgq_position_token_set_cluster_id(cluster_id);
}

/*
 * Let features write their last WAL records before a handover.  Called in the leader's quorum
 * worker just before WAL writes are blocked.
 */
void
pgq_features_write_wal_before_handover(void)
{
	pgq_prewarm_wal_log_final_vacuum_stats();
}

/*
 * Notify features that this member is about to be promoted.  Called in the startup process.
 */
void
pgq_features_before_promote(void)
{
	pgq_clock_save_replayed_upper_bound();
	pgq_broadcast_save_before_promotion();
}

/*
 * Return how much of the leader's working set this server has cached, as a value for
 * QuorumReport.warm.
 */
uint8
pgq_features_prewarm_level(void)
{
	return pgq_prewarm_start_loader_and_get_level();
}

/*
 * Return true if a restart would change a setting, as of the last reload.  Called in the quorum
 * worker.
 */
bool
pgq_features_restart_is_pending(void)
{
	return pgq_rolling_has_pending_settings;
}

/*
 * Let features prepare the successor for a switchover.  Called in a backend on the leader, while
 * clients are still being served.
 *
 * An empty "successor" means the member that would be chosen automatically.  "deadline" is the time
 * at which the switchover would time out.
 */
void
pgq_features_prepare_switchover(const char *successor, uint64 deadline)
{
	pgq_prewarm_switchover_target_and_wait(successor, deadline);
}

/*
 * Start the HTTP server if it is configured and not running.  The quorum worker calls this about
 * once a second, even if the server is not a member.
 */
void
pgq_features_ensure_http_server(void)
{
	pgq_monitor_launch_if_needed();
}

/*
 * Validate the cluster-wide configuration ("payload") that is about to be sent to all members in a
 * broadcast WAL record.  Raises an error if a member could not work with it.  Called at pre-commit.
 */
void
pgq_features_validate_broadcast(const char *payload)
{
	pgq_hba_validate_added_rules(payload);
	pgq_canary_test_change(payload);
}

/*
 * Apply the cluster-wide configuration in "payload", the contents of a broadcast WAL record (see
 * broadcast/broadcast_record.c), to this server.
 *
 * At startup and after a crash, the postmaster passes a NULL payload.  That reverts any change that
 * was still being tried out on this member (a canary change).
 *
 * "previous_payload" is the preceding configuration as seen on the member named "source".  It is
 * needed if this server's data directory was copied from that member.
 *
 * Never raises an error.  Items that this server cannot use are logged and skipped.
 */
void
pgq_features_apply_broadcast(const char *payload, const char *previous_payload, const char *source)
{
	pgq_settings_apply_broadcast_to_files(payload, previous_payload, source);
}

/*
 * Notify features that this server has bootstrapped a new cluster.  Called in the transaction of
 * quorum.bootstrap().
 */
void
pgq_features_after_bootstrap(void)
{
	pgq_settings_adopt_inherited();
	pgq_check_warn_about_archive_settings();
}

/*
 * Initialize the features' shared state from the items of the last broadcast record.  Called in the
 * postmaster after shared memory is created.
 */
void
pgq_features_init_shmem_from_broadcast(const List *items)
{
	pgq_rolling_restart_load_initial_status(items);
}

/*
 * Run the features' checks for one topic of quorum.check(), passing each finding to "report".
 */
void
pgq_features_run_checks(const char *topic, PgqReportFinding report, const QuorumView *view)
{
	for (int i = 0; i < (int) lengthof(check_functions); i++)
	{
		if (strcmp(check_functions[i].topic, topic) == 0)
			check_functions[i].check(report, view);
	}
}

/*
 * Set *reason to the replay state of a delayed standby.
 */
void
pgq_features_describe_delayed_replay(QuorumReason *reason)
{
	pgq_delayed_describe_replay_state(reason);
}

/*
 * Return the age of a delayed standby's data in microseconds.
 */
int64
pgq_features_delayed_data_age_us(void)
{
	return pgq_delayed_data_age_us();
}

/*
 * Return true if a rolling restart is in progress.
 */
bool
pgq_features_rolling_restart_is_active(void)
{
	PgqRestartPlanStatus plan;

	pgq_rolling_restart_copy_status(&plan);
	return plan.database != 0;
}

/*
 * Return true if a rolling restart has reached the step that restarts the named member.
 */
bool
pgq_features_member_is_restarting(const char *name)
{
	PgqRestartPlanStatus plan;

	pgq_rolling_restart_copy_status(&plan);
	return strcmp(plan.member, name) == 0;
}

/*
 * Called with the message of each finding of quorum.check() that is made in C, and its printf
 * format.  The format is empty if the finding only repeats the health report.
 */
void
pgq_features_on_finding(const char *message, const char *format)
{
	pgq_check_worker_remember_format(message, format);
}
