/*
 * feature_hooks.c
 *	  The doors through which the middle calls its guests, one table for each moment.
 *
 * The moments that PostgreSQL has hooks for stand in hooks.c, the start of the server in
 * pg_quorum.c.
 */
#include "feature_hooks.h"

#include "features/consistency/consistency.h"
#include "features/app_lease/app_lease.h"
#include "features/monitor/monitor.h"
#include "features/proxy/proxy.h"
#include "features/rolling_restart/rolling.h"
#include "features/settings/settings.h"
#include "features/sites/sites.h"
#include "features/delayed_standby/delayed.h"
#include "features/prewarm/prewarm.h"

static void (*const tick_functions[]) (const QuorumView *view) = {
	pgq_delayed_tick,
	pgq_rolling_restart_tick,
	pgq_prewarm_tick,
	pgq_outcome_tick,
	pgq_health_log_tick,
};

static const struct
{
	const char *topic;
	void		(*check) (PgqReportFinding found, const QuorumView *view);
}			check_functions[] = {
	{"failover", pgq_check_prewarm},
	{"sites", pgq_check_sites},
	{"settings", pgq_settings_check_drift},
	{"settings", pgq_check_proxy_capacity},
	{"replay", pgq_check_delayed_standby},
	{"leases", pgq_check_leases},
};

void
pgq_features_tick(const QuorumView *view)
{
	for (int i = 0; i < (int) lengthof(tick_functions); i++)
		tick_functions[i] (view);
}

void
pgq_features_before_handover(void)
{
	pgq_prewarm_log_final_counters();
}

void
pgq_features_before_promote(void)
{
	pgq_clock_save_recovered_bound();
}

uint8
pgq_features_prewarm_level(void)
{
	return pgq_prewarm_poll_level();
}

void
pgq_features_prepare_switchover(const char *successor, uint64 deadline)
{
	pgq_prewarm_before_switchover(successor, deadline);
}

void
pgq_features_ensure_http_server(void)
{
	pgq_monitor_launch_if_needed();
}

void
pgq_features_validate_broadcast(const char *payload)
{
	pgq_canary_test_change(payload);
}

void
pgq_features_apply_broadcast(const char *payload, const char *previous_payload, const char *source)
{
	pgq_settings_apply(payload, previous_payload, source);
}

void
pgq_features_after_bootstrap(void)
{
	pgq_settings_override_after_restore();
}

void
pgq_features_load_broadcast(const List *items)
{
	pgq_restart_plan_init_shared(items);
}

void
pgq_features_run_checks(const char *topic, PgqReportFinding report, const QuorumView *view)
{
	for (int i = 0; i < (int) lengthof(check_functions); i++)
	{
		if (strcmp(check_functions[i].topic, topic) == 0)
			check_functions[i].check(report, view);
	}
}

void
pgq_features_describe_delay(char *buffer)
{
	pgq_delayed_describe(buffer);
}
