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

static void (*const steps[]) (const QuorumView *view) = {
	pgq_delayed_tick,
	pgq_rolling_restart_tick,
	pgq_prewarm_tick,
	pgq_outcome_tick,
	pgq_verdict_step,
};

static const struct
{
	const char *topic;
	void		(*check) (PgqReportFinding found, const QuorumView *view);
}			checks[] = {
	{"failover", pgq_check_prewarm},
	{"sites", pgq_check_sites},
	{"settings", pgq_settings_check_drift},
	{"settings", pgq_check_proxy_capacity},
	{"replay", pgq_check_delayed_standby},
	{"leases", pgq_check_leases},
};

void
pgq_guests_step(const QuorumView *view)
{
	for (int i = 0; i < (int) lengthof(steps); i++)
		steps[i] (view);
}

void
pgq_guests_finish(void)
{
	pgq_prewarm_log_final_counters();
}

void
pgq_guests_promote(void)
{
	pgq_clock_save_recovered_bound();
}

uint8
pgq_guests_warmth(void)
{
	return pgq_prewarm_poll_level();
}

void
pgq_guests_change_leader(const char *successor, uint64 give_up_at)
{
	pgq_prewarm_before_switchover(successor, give_up_at);
}

void
pgq_guests_keep_port(void)
{
	pgq_http_step();
}

void
pgq_guests_try(const char *text)
{
	pgq_canary_test_change(text);
}

void
pgq_guests_hear(const char *text, const char *before, const char *source)
{
	pgq_settings_apply(text, before, source);
}

void
pgq_guests_found(void)
{
	pgq_settings_override_after_restore();
}

void
pgq_guests_remember(const List *said)
{
	pgq_restart_plan_init_shared(said);
}

void
pgq_guests_check(const char *topic, PgqReportFinding found, const QuorumView *view)
{
	for (int i = 0; i < (int) lengthof(checks); i++)
	{
		if (strcmp(checks[i].topic, topic) == 0)
			checks[i].check(found, view);
	}
}

void
pgq_guests_say_late(char *buffer)
{
	pgq_delayed_describe(buffer);
}
