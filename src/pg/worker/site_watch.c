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

#define LOOK_US_MIN		5000
#define LOOK_US_MAX		100000

/* Beside what others are told of it; of the same index as there. */
typedef struct SiteProgress
{
	QuorumWalAge clock;		/* of its own: a site that is away for long leaves few marks */
	XLogRecPtr	flushed;
	QuorumNodeId by;			/* the member that has it */
	uint64		held;			/* mono: it has what was acknowledged by then */
	uint64		moved_at;		/* mono: it got WAL, or there was none to get */
	bool		restarts;		/* it was given up for that, and not for longer */
} SiteProgress;

static QuorumSiteBound bound;	/* of this leader, or as the last one told */
static uint64 told_at = 0;		/* mono: when it did; 0 = the first look is still to come */
static uint64 led_at = 0;		/* mono: until then this one knew it best */
static SiteProgress progress[QUORUM_MAX_SITES];
static bool watches = false;
static bool forced = false;		/* by an operator, who has declared another site lost */
static uint64 look_at = 0;		/* mono */

static void rest(const QuorumView *view, uint64 now);
static void begin(uint64 now);
static void find_sites(const QuorumView *view, uint64 now);
static uint64 judge(int i, uint64 now, const QuorumView *view);
static void say_given_up(const QuorumView *view, const char *site, const char *why);
static void say_restored(const QuorumView *view, const char *site, const char *why);

void
pgq_site_watch_step(const QuorumView *view)
{
	uint64		now = pgq_now_mono();
	uint64		until = PG_UINT64_MAX;
	XLogRecPtr	end;

	if (told_at == 0)
	{
		pgq_site_keep_boot(&bound);
		told_at = now;
	}
	if (view->role != QUORUM_ROLE_LEADER || view->phase != QUORUM_PHASE_PRIMARY ||
		pgq_site_max_lag == 0)
	{
		rest(view, now);
		return;
	}
	if (watches && now < look_at)
		return;
	if (!watches)
		begin(now);

	/* I6: the time first, then the end of the log */
	end = GetFlushRecPtr(NULL);
	find_sites(view, now);
	for (int i = 0; i < bound.count; i++)
	{
		quorum_walage_add_sample(&progress[i].clock, (QuorumTime) now, end);
		until = Min(until, judge(i, now, view));
		quorum_walage_discard_before(&progress[i].clock, progress[i].flushed);
	}
	pgq_site_lag_publish_deadline(until);
	pgq_site_keep(&bound);
	look_at = now + (until < now ? LOOK_US_MIN :
					 Max(Min((uint64) bound.max_lag_us / 10, LOOK_US_MAX), LOOK_US_MIN));
}

QuorumTime
pgq_site_watch_deadline(void)
{
	return watches ? (QuorumTime) look_at : PG_INT64_MAX;
}

void
pgq_site_watch_forced(void)
{
	forced = true;
}

void
pgq_site_watch_tell(QuorumSiteBound *told)
{
	*told = bound;
	for (int i = 0; i < told->count && !watches; i++)
		told->sites[i].lag_us += (int64) (pgq_now_mono() - told_at);
}

/* No commit is acknowledged here, or there is no bound. */
static void
rest(const QuorumView *view, uint64 now)
{
	uint64		heard_at = view->role == QUORUM_ROLE_LEADER || view->bound_ago_us == QUORUM_NEVER ?
		0 : now - (uint64) view->bound_ago_us;

	if (watches)
		told_at = led_at = now;
	watches = false;
	pgq_site_lag_publish_deadline(pgq_site_max_lag == 0 ? PG_UINT64_MAX : 0);
	if (heard_at > led_at)
	{
		bound = view->bound;
		told_at = heard_at;
	}
	else if (view->role == QUORUM_ROLE_LEADER && pgq_site_max_lag == 0)
		memset(&bound, 0, sizeof(bound));
	pgq_site_keep(&bound);
}

/* It has what was acknowledged by `held`. */
static void
begin_site(SiteProgress *site, uint64 now, uint64 held)
{
	*site = (SiteProgress) {.moved_at = now};
	quorum_walage_init(&site->clock, (QuorumTime) held);
}

/* I8: what the last leader had acknowledged, and the site did not have, is not forgotten. */
static void
begin(uint64 now)
{
	for (int i = 0; i < bound.count; i++)
	{
		uint64		behind = Min((uint64) bound.sites[i].lag_us, told_at);

		begin_site(&progress[i], now, told_at - behind);
	}
	watches = true;
}

/*
 * A late member could not lead there.  A site that comes to a bound that holds already may be the
 * one that was just lost, or its member still replays its first WAL: it counts when it has caught
 * up (I7).
 */
static void
find_sites(const QuorumView *view, uint64 now)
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
		int			place = 0;

		while (place < bound.count && strcmp(bound.sites[place].site, member->site) != 0)
			place++;
		if (place < bound.count || place == QUORUM_MAX_SITES || view->members[i].late ||
			!quorum_is_remote_site_learner(view, member))
			continue;
		bound.count++;
		strlcpy(bound.sites[place].site, member->site, QUORUM_SITE_SIZE);
		if (old.max_lag_us > 0 || forced)
			bound.sites[place].given_up_at = pgq_now().wall;
		begin_site(&progress[place], now, now);
		for (int j = 0; j < old.count; j++)
		{
			if (strcmp(old.sites[j].site, member->site) != 0)
				continue;
			bound.sites[place] = old.sites[j];
			progress[place] = before[j];
		}
	}
	forced = false;
}

/*
 * Who streams from here is heard at once, the others with their answers to heartbeats.  The member
 * that had most still has it, unless it recovers, and its last answer to a heartbeat may say less.
 */
static XLogRecPtr
flushed_there(const QuorumView *view, const char *site, SiteProgress *last)
{
	const QuorumMemberView *had = quorum_view_find(view, last->by);
	XLogRecPtr	best = InvalidXLogRecPtr;

	if (had != NULL && strcmp(had->member.site, site) == 0 && !had->late && !had->recovering)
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
		last->by = member->member.id;
	}
	return best;
}

/* In a rolling restart commits go on. */
static bool
restarts_as_planned(const QuorumView *view, QuorumNodeId id)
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
is_back(const SiteProgress *site, const QuorumView *view)
{
	const QuorumMemberView *member = quorum_view_find(view, site->by);

	return site->restarts && member != NULL && member->heard &&
		member->stream_term == view->term && !restarts_as_planned(view, site->by);
}

/* Commits shall not wait for this site any more; NULL: they shall. */
static const char *
why_give_up(SiteProgress *site, uint64 now, const QuorumView *view)
{
	static char why[64];
	uint64		behind = now - site->held;
	uint64		silent = now - site->moved_at;

	if (bound.timeout_us == 0)
		return NULL;
	if (behind > (uint64) bound.max_lag_us && silent >= (uint64) bound.timeout_us)
	{
		snprintf(why, sizeof(why), "has received no WAL for %d s", (int) (silent / USECS_PER_SEC));
		return why;
	}
	site->restarts = behind > (uint64) bound.max_lag_us / 4 * 3 &&
		restarts_as_planned(view, site->by);
	return site->restarts ? "restarts as planned" : NULL;
}

/* Until when commits may be acknowledged, as far as it goes by this site. */
static uint64
judge(int i, uint64 now, const QuorumView *view)
{
	QuorumSiteLag *site = &bound.sites[i];
	XLogRecPtr	flushed = flushed_there(view, site->site, &progress[i]);
	uint64		held = (uint64) quorum_walage_time_at_lsn(&progress[i].clock, flushed);
	uint64		max_lag = (uint64) bound.max_lag_us;
	const char *why;
	bool		back;

	if (flushed >= progress[i].flushed)
		held = Max(held, progress[i].held); /* marks of long ago are forgotten */
	site->lag_us = (int64) (now - held);
	if (flushed != progress[i].flushed || held == now)
		progress[i].moved_at = now;
	progress[i].flushed = flushed;
	progress[i].held = held;
	why = site->given_up_at == 0 ? why_give_up(&progress[i], now, view) : NULL;
	if (why != NULL)
	{
		site->given_up_at = pgq_now().wall;
		say_given_up(view, site->site, why);
	}
	back = is_back(&progress[i], view);
	if (why == NULL && site->given_up_at != 0 &&
		(back || (held > (uint64) progress[i].clock.since && now - held <= max_lag / 2)))
	{
		site->given_up_at = 0;
		progress[i].restarts = false;
		say_restored(view, site->site, back ? "has restarted" : "has caught up");
	}
	return site->given_up_at != 0 ? PG_UINT64_MAX : held + max_lag;
}

static void
say_given_up(const QuorumView *view, const char *site, const char *why)
{
	char		detail[PGQ_HISTORY_DETAIL_SIZE];

	ereport(WARNING,
			(errmsg("quorum: commits do not wait for site \"%s\" any more", site),
			 errdetail("It %s. The loss of this site can cost more than quorum.site_max_lag now.", why),
			 errhint("Repair the line, or start the members there. Commits wait for the site again as soon as it has caught up.")));
	snprintf(detail, sizeof(detail), "site %s %s: commits do not wait for it", site, why);
	pgq_history_tell("site_given_up", view->term, "", detail, -1);
}

static void
say_restored(const QuorumView *view, const char *site, const char *why)
{
	char		detail[PGQ_HISTORY_DETAIL_SIZE];

	ereport(LOG,
			(errmsg("quorum: site \"%s\" %s: commits wait for it again", site, why)));
	snprintf(detail, sizeof(detail), "site %s %s: commits wait for it again", site, why);
	pgq_history_tell("site_caught_up", view->term, "", detail, -1);
}
