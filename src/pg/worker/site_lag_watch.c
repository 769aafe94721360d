/*
 * site_lag_watch.c
 *	  Track the replication lag of remote sites on the leader, and decide whether commits wait for
 *	  them.
 *
 * A site's position is that of its most advanced member that could become leader there.  The quorum
 * worker publishes a deadline that backends enforce (see site_lag_throttle.c).  Heartbeats carry
 * the lag to the other members, so that a takeover can report how much data it would lose.
 *
 * - The age of WAL is never underestimated (rule I6).
 * - A site that receives no WAL is given up, with a WARNING, until it has caught up.  Commits do
 *   not wait for such a site (rule I7).
 * - A new leader continues from the state that the previous leader sent (rule I8).
 */
#include "postgres.h"

#include "access/xlog.h"

#include "base/history.h"
#include "commit/site_lag_throttle.h"
#include "core/quorum_members.h"
#include "core/quorum_upstream.h"
#include "core/quorum_lsn_time_map.h"
#include "feature_hooks.h"
#include "stream/slots.h"
#include "worker.h"

#define CHECK_INTERVAL_MIN_US	5000
#define CHECK_INTERVAL_MAX_US	100000

/*
 * The leader's private record of how far a remote site has received WAL.  progress[i] corresponds
 * to bound.sites[i].
 */
typedef struct SiteProgress
{
	QuorumWalAge clock;			/* maps LSNs to times; per site, so that one site's outage does not
								 * thin out all samples */
	XLogRecPtr	flushed;
	QuorumNodeId best_member;	/* member that has flushed up to "flushed" */
	uint64		caught_up_to;	/* the site has all commits acknowledged up to this monotonic
								 * time */
	uint64		progress_at;	/* monotonic time at which the site last advanced or had all WAL */
	bool		in_planned_restart;	/* commits skip this site only because of a planned restart */
} SiteProgress;

static QuorumSiteBound bound;	/* site state: our own as leader, otherwise as last received */
static uint64 bound_updated_at = 0;	/* monotonic time to which "bound" refers; 0 before the first
									 * tick */
static uint64 watched_until = 0;	/* monotonic time at which we stopped watching; older reports
									 * are ignored */
static SiteProgress progress[QUORUM_MAX_SITES];
static bool is_watching = false;
static bool forced = false;		/* an operator has forced this leader; see
								 * pgq_site_watch_record_forced_leadership() */
static uint64 next_check_at = 0;	/* monotonic time */

static void update_while_not_watching(const QuorumView *view, uint64 now);
static void start_watching(uint64 now);
static void rebuild_site_list(const QuorumView *view, uint64 now);
static uint64 update_site_and_get_deadline(int i, uint64 now, const QuorumView *view);
static void log_site_given_up(const QuorumView *view, const char *site, const char *reason);
static void log_site_restored(const QuorumView *view, const char *site, const char *reason);

/*
 * Update the lag of each remote site, and publish until when commits may be acknowledged.  The
 * quorum worker calls this in every loop iteration; on the leader it returns early until the next
 * check is due.
 */
void
pgq_site_watch_update_lag_and_commit_limit(const QuorumView *view)
{
	uint64		now = pgq_now_mono();
	uint64		until = PG_UINT64_MAX;
	XLogRecPtr	end;

	if (bound_updated_at == 0)
	{
		pgq_site_state_load_given_up_sites(&bound);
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

	/*
	 * Read the flush LSN after the time, so that WAL is never considered younger than it is (rule
	 * I6).
	 */
	end = GetFlushRecPtr(NULL);
	rebuild_site_list(view, now);
	for (int i = 0; i < bound.count; i++)
	{
		quorum_lsn_time_map_add_sample(&progress[i].clock, (QuorumTime) now, end);
		until = Min(until, update_site_and_get_deadline(i, now, view));
		quorum_lsn_time_map_discard_before(&progress[i].clock, progress[i].flushed);
	}
	pgq_site_lag_allow_commits_until(until);
	pgq_site_state_save_given_up_sites(&bound);
	next_check_at = now + (until < now ? CHECK_INTERVAL_MIN_US :
						   Max(Min((uint64) bound.max_lag_us / 10, CHECK_INTERVAL_MAX_US),
							   CHECK_INTERVAL_MIN_US));
}

/*
 * Return the monotonic time of the next lag check, or PG_INT64_MAX if no sites are being watched.
 */
QuorumTime
pgq_site_watch_next_deadline(void)
{
	return is_watching ? (QuorumTime) next_check_at : PG_INT64_MAX;
}

/*
 * Record that an operator has forced this member to become the leader without a majority, which
 * implies that other sites are down.  Commits then do not wait for a site that is newly added to
 * the list until it has caught up.
 */
void
pgq_site_watch_record_forced_leadership(void)
{
	forced = true;
}

/*
 * Copy the lag of the remote sites, as the leader sends it to the other members.  If we are not
 * measuring the lag ourselves, this is the last known state, with the elapsed time added to each
 * lag.
 */
void
pgq_site_watch_copy_lag_state(QuorumSiteBound *result)
{
	*result = bound;
	for (int i = 0; i < result->count && !is_watching; i++)
		result->sites[i].lag_us += (int64) (pgq_now_mono() - bound_updated_at);
}

/*
 * Do the periodic work if this server does not measure the lag of remote sites, because it is not
 * the running leader or quorum.site_max_lag is 0.  Adopts any newer lag information from the
 * leader.  If quorum.site_max_lag is set, no commit may be acknowledged here until we measure the
 * lag ourselves.
 */
static void
update_while_not_watching(const QuorumView *view, uint64 now)
{
	uint64		received_at = view->role == QUORUM_ROLE_LEADER ||
		view->bound_ago_us == QUORUM_NEVER ?
		0 : now - (uint64) view->bound_ago_us;

	if (is_watching)
		bound_updated_at = watched_until = now;
	is_watching = false;
	pgq_site_lag_allow_commits_until(pgq_site_max_lag == 0 ? PG_UINT64_MAX : 0);
	if (received_at > watched_until)
	{
		bound = view->bound;
		bound_updated_at = received_at;
	}
	else if (view->role == QUORUM_ROLE_LEADER && pgq_site_max_lag == 0)
		memset(&bound, 0, sizeof(bound));
	pgq_site_state_save_given_up_sites(&bound);
}

/* Initialize the state of a site that has all commits acknowledged up to the time caught_up_to. */
static void
init_site_progress(SiteProgress *site, uint64 now, uint64 caught_up_to)
{
	*site = (SiteProgress) {.progress_at = now};
	quorum_lsn_time_map_init(&site->clock, (QuorumTime) caught_up_to);
}

/*
 * Start measuring the lag of the remote sites, as a new leader.  Each site begins with the lag that
 * the previous leader reported, so that commits the site has not received are still accounted for
 * (rule I8).
 */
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
 * Rebuild the list of remote sites from the member set, preserving the state of known sites.
 * Delayed standbys are ignored, because they cannot become leader.
 *
 * If a site appears while quorum.site_max_lag is already in effect, commits do not wait for it
 * until it has caught up (rule I7).  It may be a site that has just failed, or its member may still
 * be replaying its initial WAL.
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
		if (index < bound.count || index == QUORUM_MAX_SITES || view->members[i].report.late ||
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
 * Return the highest LSN flushed by any member of the site, and remember that member in
 * last->best_member.
 *
 * Members that stream directly from us report through their slots at once, and the others in
 * heartbeat replies.  A reply can be outdated, so the previous best LSN still counts unless its
 * member is being rewound or cloned.
 */
static XLogRecPtr
find_site_flush_lsn(const QuorumView *view, const char *site, SiteProgress *last)
{
	const QuorumMemberView *previous_best = quorum_view_find(view, last->best_member);
	XLogRecPtr	best = InvalidXLogRecPtr;

	if (previous_best != NULL && strcmp(previous_best->member.site, site) == 0 &&
		!previous_best->report.late && !previous_best->recovering)
		best = last->flushed;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		XLogRecPtr	flushed;

		if (strcmp(member->member.site, site) != 0 || member->report.late)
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

/*
 * Return true if the member is the one that a rolling restart is restarting now.  Commits do not
 * wait for its site in the meantime.
 */
static bool
is_in_planned_restart(const QuorumView *view, QuorumNodeId id)
{
	const QuorumMemberView *member = quorum_view_find(view, id);

	return member != NULL && pgq_features_member_is_restarting(member->member.name);
}

/*
 * Return true if commits stopped waiting for the site because of a planned restart, and its member
 * is streaming again.  Any remaining lag is then due to a slow link, and commits should wait for
 * the site again.
 */
static bool
is_back_from_restart(const SiteProgress *site, const QuorumView *view)
{
	const QuorumMemberView *member = quorum_view_find(view, site->best_member);

	return site->in_planned_restart && member != NULL && member->heard &&
		member->stream_term == view->term && !is_in_planned_restart(view, site->best_member);
}

/*
 * Return the reason why commits should stop waiting for this site, or NULL if they should keep
 * waiting.  The result may point to a static buffer.
 */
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
	return site->in_planned_restart ? "is restarting as planned" : NULL;
}

/*
 * Update the lag of remote site i, and decide whether commits should stop waiting for it or wait
 * for it again.  Returns the monotonic time until which commits may be acknowledged without
 * exceeding this site's lag limit, or PG_UINT64_MAX if commits do not wait for it.
 */
static uint64
update_site_and_get_deadline(int i, uint64 now, const QuorumView *view)
{
	QuorumSiteLag *site = &bound.sites[i];
	XLogRecPtr	flushed = find_site_flush_lsn(view, site->site, &progress[i]);
	uint64		caught_up_to =
		(uint64) quorum_lsn_time_map_time_at_lsn(&progress[i].clock, flushed);
	uint64		max_lag = (uint64) bound.max_lag_us;
	const char *reason;
	bool		restarted;

	if (flushed >= progress[i].flushed)
		caught_up_to = Max(caught_up_to, progress[i].caught_up_to);	/* old samples may have been
																	 * discarded */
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
		(restarted ||
		 (caught_up_to > (uint64) progress[i].clock.since && now - caught_up_to <= max_lag / 2)))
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
			(errmsg("quorum: commits no longer wait for site \"%s\"", site),
			 errdetail("The site %s. It can now fall behind by more than quorum.site_max_lag. "
					   "If the leader's site fails, the commits that no other site has "
					   "received will be lost.", reason),
			 errhint("Repair the network link, or start the members of that site. Commits will "
					 "wait for the site again when it has caught up.")));
	snprintf(detail, sizeof(detail), "site %s %s: commits do not wait for it", site, reason);
	pgq_history_tell("site_given_up", view->term, "", detail, -1);
}

static void
log_site_restored(const QuorumView *view, const char *site, const char *reason)
{
	char		detail[PGQ_HISTORY_DETAIL_SIZE];

	ereport(LOG,
			(errmsg("quorum: commits wait for site \"%s\" again, because it %s", site, reason),
			 errdetail("This is the normal state: commits on the leader wait whenever the site "
					   "is behind by more than quorum.site_max_lag. No action is needed.")));
	snprintf(detail, sizeof(detail), "site %s %s: commits wait for it again", site, reason);
	pgq_history_tell("site_caught_up", view->term, "", detail, -1);
}
