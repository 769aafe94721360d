/*
 * site_watch.c
 *	  On the leader: how far behind each other site is, and whether commits wait for it.
 *
 * A site is as far as the best of its members that could lead there.  Backends obey (site_lag.c),
 * the others are told in heartbeats, so that a takeover can say what it costs.
 *
 * Rules: I6 (WAL is never taken for younger than it is), I7 (a site that gets no WAL is given up,
 * loudly, until it has caught up), I8 (the next leader goes on where the last one was).
 */
#include "postgres.h"

#include "access/xlog.h"

#include "base/history.h"
#include "base/shmem.h"
#include "commit/site_lag.h"
#include "core/quorum_members.h"
#include "core/quorum_upstream.h"
#include "core/quorum_walage.h"
#include "stream/slots.h"
#include "worker.h"

#define CHECK_INTERVAL_MIN_US		5000
#define CHECK_INTERVAL_MAX_US		100000

/* Beside what others are told of it; of the same index as there. */
typedef struct SiteProgress
{
	QuorumWalAge clock;		/* of its own: a site that is away for long leaves few marks */
	XLogRecPtr	flushed;
	QuorumNodeId best_member;			/* the member that has it */
	uint64		caught_up_to;			/* mono: it has what was acknowledged by then */
	uint64		progress_at;		/* mono: it got WAL, or there was none to get */
	bool		in_planned_restart;		/* it was given up for that, and not for longer */
} SiteProgress;

static QuorumSiteBound bound;	/* of this leader, or as the last one told */
static uint64 bound_updated_at = 0;		/* mono: when it did; 0 = the first look is still to come */
static uint64 watched_until = 0;		/* mono: until then this one knew it best */
static SiteProgress progress[QUORUM_MAX_SITES];
static bool is_watching = false;
static bool forced = false;		/* by an operator, who has declared another site lost */
static uint64 next_check_at = 0;		/* mono */

static void update_while_not_watching(const QuorumView *view, uint64 now);
static void start_watching(uint64 now);
static void rebuild_site_list(const QuorumView *view, uint64 now);
static uint64 update_site_and_get_deadline(int i, uint64 now, const QuorumView *view);
static void log_site_given_up(const QuorumView *view, const char *site, const char *reason);
static void log_site_restored(const QuorumView *view, const char *site, const char *reason);

void
pgq_site_watch_tick(const QuorumView *view)
{
	uint64		now = pgq_now_mono();
	uint64		until = PG_UINT64_MAX;
	XLogRecPtr	end;

	if (bound_updated_at == 0)
	{
		pgq_site_state_load(&bound);
		bound_updated_at = now;
	}
	if (view->role != QUORUM_ROLE_LEADER || view->phase != QUORUM_PHASE_PRIMARY ||
		pgq_site_max_lag == 0)
	{
		update_while_not_watching(view, now);
		return;
	}
	if (is_watching && now < next_check_at)
		return;
	if (!is_watching)
		start_watching(now);

	/* I6: the time first, then the end of the log */
	end = GetFlushRecPtr(NULL);
	rebuild_site_list(view, now);
	for (int i = 0; i < bound.count; i++)
	{
		quorum_walage_add_sample(&progress[i].clock, (QuorumTime) now, end);
		until = Min(until, update_site_and_get_deadline(i, now, view));
		quorum_walage_discard_before(&progress[i].clock, progress[i].flushed);
	}
	pgq_site_lag_publish_deadline(until);
	pgq_site_state_save(&bound);
	next_check_at = now + (until < now ? CHECK_INTERVAL_MIN_US :
					 Max(Min((uint64) bound.max_lag_us / 10, CHECK_INTERVAL_MAX_US), CHECK_INTERVAL_MIN_US));
}

QuorumTime
pgq_site_watch_next_deadline(void)
{
	return is_watching ? (QuorumTime) next_check_at : PG_INT64_MAX;
}

void
pgq_site_watch_on_forced_leader(void)
{
	forced = true;
}

void
pgq_site_watch_get_bound(QuorumSiteBound *result)
{
	*result = bound;
	for (int i = 0; i < result->count && !is_watching; i++)
		result->sites[i].lag_us += (int64) (pgq_now_mono() - bound_updated_at);
}

/* No commit is acknowledged here, or there is no bound. */
static void
update_while_not_watching(const QuorumView *view, uint64 now)
{
	uint64		received_at = view->role == QUORUM_ROLE_LEADER || view->bound_ago_us == QUORUM_NEVER ?
		0 : now - (uint64) view->bound_ago_us;

	if (is_watching)
		bound_updated_at = watched_until = now;
	is_watching = false;
	pgq_site_lag_publish_deadline(pgq_site_max_lag == 0 ? PG_UINT64_MAX : 0);
	if (received_at > watched_until)
	{
		bound = view->bound;
		bound_updated_at = received_at;
	}
	else if (view->role == QUORUM_ROLE_LEADER && pgq_site_max_lag == 0)
		memset(&bound, 0, sizeof(bound));
	pgq_site_state_save(&bound);
}

/* It has what was acknowledged by `held`. */
static void
init_site_progress(SiteProgress *site, uint64 now, uint64 caught_up_to)
{
	*site = (SiteProgress) {.progress_at = now};
	quorum_walage_init(&site->clock, (QuorumTime) caught_up_to);
}

/* I8: what the last leader had acknowledged, and the site did not have, is not forgotten. */
static void
start_watching(uint64 now)
{
	for (int i = 0; i < bound.count; i++)
	{
		uint64		lag_us = Min((uint64) bound.sites[i].lag_us, bound_updated_at);

		init_site_progress(&progress[i], now, bound_updated_at - lag_us);
	}
	is_watching = true;
}

/*
 * A late member could not lead there.  A site that comes to a bound that holds already may be the
 * one that was just lost, or its member still replays its first WAL: it counts when it has caught
 * up (I7).
 */
static void
rebuild_site_list(const QuorumView *view, uint64 now)
{
	QuorumSiteBound old = bound;
	SiteProgress before[QUORUM_MAX_SITES];

	memcpy(before, progress, sizeof(before));
	memset(&bound, 0, sizeof(bound));
	bound.max_lag_us = pgq_site_max_lag * INT64CONST(1000);
	bound.timeout_us = pgq_site_lag_timeout * INT64CONST(1000);
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMember *member = &view->members[i].member;
		int			index = 0;

		while (index < bound.count && strcmp(bound.sites[index].site, member->site) != 0)
			index++;
		if (index < bound.count || index == QUORUM_MAX_SITES || view->members[i].late ||
			!quorum_is_remote_site_learner(view, member))
			continue;
		bound.count++;
		strlcpy(bound.sites[index].site, member->site, QUORUM_SITE_SIZE);
		if (old.max_lag_us > 0 || forced)
			bound.sites[index].given_up_at = pgq_now().wall;
		init_site_progress(&progress[index], now, now);
		for (int j = 0; j < old.count; j++)
		{
			if (strcmp(old.sites[j].site, member->site) != 0)
				continue;
			bound.sites[index] = old.sites[j];
			progress[index] = before[j];
		}
	}
	forced = false;
}

/*
 * Who streams from here is heard at once, the others with their answers to heartbeats.  The member
 * that had most still has it, unless it recovers, and its last answer to a heartbeat may say less.
 */
static XLogRecPtr
find_site_flush_lsn(const QuorumView *view, const char *site, SiteProgress *last)
{
	const QuorumMemberView *previous_best = quorum_view_find(view, last->best_member);
	XLogRecPtr	best = InvalidXLogRecPtr;

	if (previous_best != NULL && strcmp(previous_best->member.site, site) == 0 && !previous_best->late && !previous_best->recovering)
		best = last->flushed;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		XLogRecPtr	flushed;

		if (strcmp(member->member.site, site) != 0 || member->late)
			continue;
		flushed = pgq_slots_flushed(member->member.id);
		if (member->stream_term == view->term)
			flushed = Max(flushed, member->stream_flush);
		if (flushed <= best)
			continue;
		best = flushed;
		last->best_member = member->member.id;
	}
	return best;
}

/* In a rolling restart commits go on. */
static bool
is_in_planned_restart(const QuorumView *view, QuorumNodeId id)
{
	const QuorumMemberView *member = quorum_view_find(view, id);
	bool		restarts;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	restarts = member != NULL && strcmp(pgq_shared->restart_plan.member, member->member.name) == 0;
	LWLockRelease(pgq_shared->lock);
	return restarts;
}

/* It streams after its restart: if it is behind now its line is slow, and commits wait for that. */
static bool
is_back_from_restart(const SiteProgress *site, const QuorumView *view)
{
	const QuorumMemberView *member = quorum_view_find(view, site->best_member);

	return site->in_planned_restart && member != NULL && member->heard &&
		member->stream_term == view->term && !is_in_planned_restart(view, site->best_member);
}

/* Commits shall not wait for this site any more; NULL: they shall. */
static const char *
find_give_up_reason(SiteProgress *site, uint64 now, const QuorumView *view)
{
	static char reason[64];
	uint64		lag_us = now - site->caught_up_to;
	uint64		silent = now - site->progress_at;

	if (bound.timeout_us == 0)
		return NULL;
	if (lag_us > (uint64) bound.max_lag_us && silent >= (uint64) bound.timeout_us)
	{
		snprintf(reason, sizeof(reason), "has received no WAL for %d s", (int) (silent / USECS_PER_SEC));
		return reason;
	}
	site->in_planned_restart = lag_us > (uint64) bound.max_lag_us / 4 * 3 &&
		is_in_planned_restart(view, site->best_member);
	return site->in_planned_restart ? "restarts as planned" : NULL;
}

/* Until when commits may be acknowledged, as far as it goes by this site. */
static uint64
update_site_and_get_deadline(int i, uint64 now, const QuorumView *view)
{
	QuorumSiteLag *site = &bound.sites[i];
	XLogRecPtr	flushed = find_site_flush_lsn(view, site->site, &progress[i]);
	uint64		caught_up_to = (uint64) quorum_walage_time_at_lsn(&progress[i].clock, flushed);
	uint64		max_lag = (uint64) bound.max_lag_us;
	const char *reason;
	bool		restarted;

	if (flushed >= progress[i].flushed)
		caught_up_to = Max(caught_up_to, progress[i].caught_up_to); /* marks of long ago are forgotten */
	site->lag_us = (int64) (now - caught_up_to);
	if (flushed != progress[i].flushed || caught_up_to == now)
		progress[i].progress_at = now;
	progress[i].flushed = flushed;
	progress[i].caught_up_to = caught_up_to;
	reason = site->given_up_at == 0 ? find_give_up_reason(&progress[i], now, view) : NULL;
	if (reason != NULL)
	{
		site->given_up_at = pgq_now().wall;
		log_site_given_up(view, site->site, reason);
	}
	restarted = is_back_from_restart(&progress[i], view);
	if (reason == NULL && site->given_up_at != 0 &&
		(restarted || (caught_up_to > (uint64) progress[i].clock.since && now - caught_up_to <= max_lag / 2)))
	{
		site->given_up_at = 0;
		progress[i].in_planned_restart = false;
		log_site_restored(view, site->site, restarted ? "has restarted" : "has caught up");
	}
	return site->given_up_at != 0 ? PG_UINT64_MAX : caught_up_to + max_lag;
}

static void
log_site_given_up(const QuorumView *view, const char *site, const char *reason)
{
	char		detail[PGQ_HISTORY_DETAIL_SIZE];

	ereport(WARNING,
			(errmsg("quorum: commits do not wait for site \"%s\" any more", site),
			 errdetail("It %s. The loss of this site can cost more than quorum.site_max_lag now.", reason),
			 errhint("Repair the line, or start the members there. Commits wait for the site again as soon as it has caught up.")));
	snprintf(detail, sizeof(detail), "site %s %s: commits do not wait for it", site, reason);
	pgq_history_tell("site_given_up", view->term, "", detail, -1);
}

static void
log_site_restored(const QuorumView *view, const char *site, const char *reason)
{
	char		detail[PGQ_HISTORY_DETAIL_SIZE];

	ereport(LOG,
			(errmsg("quorum: site \"%s\" %s: commits wait for it again", site, reason)));
	snprintf(detail, sizeof(detail), "site %s %s: commits wait for it again", site, reason);
	pgq_history_tell("site_caught_up", view->term, "", detail, -1);
}
