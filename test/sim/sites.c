/*
 * sites.c
 *	  Simulate two sites: site failures, and an operator who runs "pg_quorum takeover".
 *
 * The steps follow src/bin/takeover/cmd_takeover.c.  The checks of a forced takeover are in
 * takeover.c.  A planned takeover consists of ordinary membership changes, so all usual invariants
 * apply and no commit may be lost.
 */
#include <string.h>

#include "quorum_members.h"
#include "quorum_walpos.h"
#include "sim.h"

#define LOOK_EVERY		(200 * SIM_MS)

/* Extra run time, so that a takeover can finish after the faults have ended. */
#define LONGER			(30 * SIM_SECOND)

static int
between(QuorumRandom *random, int low, int high)
{
	return (int) quorum_random_between(random, low, high);
}

/*
 * Draw a reduced set of faults without message loss, because the takeover checks must know which
 * messages each node has received.
 */
static void
draw_faults(SimOptions *options, QuorumRandom *random)
{
	static const SimFault kinds[] = {SIM_FAULT_KILL_POSTMASTER, SIM_FAULT_KILL_ALL, SIM_FAULT_POWER,
		SIM_FAULT_BACKEND_CRASH, SIM_FAULT_WORKER_EXIT, SIM_FAULT_FREEZE, SIM_FAULT_STOP,
	SIM_FAULT_STREAM_CUT};

	memset(options->weight, 0, sizeof(options->weight));
	for (int i = 0; i < (int) (sizeof(kinds) / sizeof(kinds[0])); i++)
		options->weight[kinds[i]] = between(random, 0, 3);
	options->fault_every = between(random, 1, 3) == 1 ? 0 : between(random, 3, 20) * SIM_SECOND;
	options->loss_ppm = options->slow_ppm = options->duplicate_ppm = options->crash_ppm = 0;
	options->stream_slow_ppm = options->promotion_crash_ppm = 0;
	options->slow_disks = 0;
	options->slow_sync = 0;
	options->async_ppm = 0;
}

/*
 * Return the highest latency between sites at which a round trip and an fsync fit into a third of a
 * lease, or 0 if they never fit.
 */
static SimTime
longest_line(const SimOptions *options)
{
	SimTime		room = options->lease / 3 - 2 * options->delay.max - options->fsync.max;

	return room > 0 ? room / 2 : 0;
}

void
sim_sites_draw(SimOptions *options)
{
	QuorumRandom drawn;
	QuorumRandom *random = &drawn;
	int			first;
	int			second;

	quorum_random_seed(random, options->seed ^ UINT64_C(0x517e5517e5));
	first = between(random, 1, 3);
	second = between(random, 1, 3);
	options->sites = true;
	options->zones = options->survives_zone = options->strict = options->minority_only = false;
	options->change_every = 0;
	options->witnesses = first > 1 ? between(random, 0, 1) : 0;
	options->learners = second;
	options->members = options->nodes = first + second + options->witnesses;
	for (int i = 0; i < options->nodes; i++)
		options->site[i] = i < first ? 'e' : i < first + second ? 'w' : 't';
	options->site_every = between(random, 2, 12) * SIM_SECOND;
	options->line = between(random, 0, 2) * between(random, 0, 20) * SIM_MS;

	/* Limit the latency to what the lease permits: a voting round times out after half a lease. */
	if (options->line > longest_line(options))
		options->line = longest_line(options);
	options->duration += LONGER;
	draw_faults(options, random);
}

void
sim_sites_print(const SimOptions *options, FILE *to)
{
	if (options->sites)
		fprintf(to, "\n     sites %.*s, something happens every %llds, the line adds %lldms",
				options->nodes, options->site, (long long) (options->site_every / SIM_SECOND),
				(long long) (options->line / SIM_MS));
}

void
sim_sites_begin(const SimOptions *options, QuorumMemberSet *set)
{
	for (int i = 0; i < set->count && options->sites; i++)
		set->members[i].site[0] = options->site[i];
}

static bool
is_at(const Sim *sim, const SimNode *node, char site)
{
	return sim->options.site[node->index] == site;
}

static char
other_site(char site)
{
	return site == 'e' ? 'w' : 'e';
}

/* ---- Site faults ----------------------------------------------------------------------------- */

/* Partition a site temporarily from the other site, from the witness's site, or from both. */
static void
cut_off(Sim *sim, char site, bool from_other, bool from_third)
{
	sim_trace(sim, NULL, "site %c is cut off%s%s", site, from_other ? " from the other one" : "",
			  from_third ? " from the third place" : "");
	for (int i = 0; i < sim->options.nodes; i++)
	{
		for (int j = 0; j < sim->options.nodes; j++)
		{
			char		there = sim->options.site[j];

			if (sim->options.site[i] != site || there == site || !(there == 't' ? from_third : from_other))
				continue;
			sim_cut(sim, i, j);
			sim_cut(sim, j, i);
		}
	}
	sim->sites.cut_at = sim->now;
	sim_after(sim, sim_draw(sim, (SimRange) {sim->options.lease / 2, 8 * sim->options.lease}),
			  SIM_EV_LINKS_UP, NULL);
}

static void
strike(Sim *sim, char site, int how)
{
	SimTime		length = sim_draw(sim, (SimRange) {sim->options.lease, 8 * sim->options.lease});

	sim_trace(sim, NULL, "site %c is %s", site, how == 0 ? "lost for good" : how == 1 ? "lost" : "frozen");
	for (int i = 0; i < sim->options.nodes; i++)
	{
		SimNode    *node = &sim->nodes[i];

		if (!is_at(sim, node, site))
			continue;
		node->retired = node->retired || how == 0;
		if (how < 2)
			node->down_until = sim->now + length;
		if (how < 2)
			sim_node_dies(sim, node, sim_chance(sim, 500000));
		else
			sim_freeze(sim, node, length, false);
	}
}

/*
 * Return true if the site has a surviving member that knows of the last forced takeover.  Forcing
 * any other member to lead could produce two leaders with the same term.
 */
static bool
lives(const Sim *sim, char site)
{
	bool		any = false;

	for (int i = 0; i < sim->options.nodes; i++)
		any = any || (sim->options.site[i] == site && !sim->nodes[i].retired &&
					  !sim_is_old(sim, &sim->nodes[i]));
	return any;
}

/* Return the site of the leader, or the site of node 1 if there is no leader. */
static char
home(Sim *sim)
{
	const SimNode *leader = sim_leader(sim);

	return sim->options.site[leader == NULL ? 0 : leader->index];
}

static void
something_happens(Sim *sim)
{
	char		site = home(sim);
	int			what = sim_below(sim, 8);
	bool		both = lives(sim, 'e') && lives(sim, 'w');

	if (what <= 2)
		strike(sim, site, what == 0 && !both ? 1 : what);
	else if (what == 3)
		strike(sim, other_site(site), 1);
	else if (what <= 5)
		cut_off(sim, site, true, what == 5);
	if (!both || (what != 0 && sim_chance(sim, 300000)))
		return;
	sim->sites.target = other_site(site);
	sim->sites.taker = -1;
	sim->sites.begins_at = sim->now + sim_draw(sim, (SimRange) {0, 4 * sim->options.lease});
}

/* ---- pg_quorum takeover ---------------------------------------------------------------------- */

static bool
answers(const Sim *sim, const SimNode *node)
{
	return node->worker && node->pg && !node->witness && !node->retired && !node->doomed &&
		!sim_frozen(sim, node) && sim->now >= node->busy_until;
}

/*
 * Return the responding member of the target site that has the most WAL, or NULL.  If voters_of is
 * given, prefer the voters of that member set.
 */
static SimNode *
best_of(Sim *sim, const QuorumMemberSet *voters_of)
{
	SimNode    *best = NULL;
	bool		votes = false;

	for (int i = 0; i < sim->options.nodes; i++)
	{
		SimNode    *node = &sim->nodes[i];
		bool		own = voters_of != NULL && quorum_members_votes(voters_of, node->id);

		if (!is_at(sim, node, sim->sites.target) || !answers(sim, node) || sim_is_old(sim, node) ||
			node->phase == QUORUM_PHASE_STARTING)
			continue;
		if (best == NULL || own > votes ||
			(own == votes && quorum_walpos_compare(sim_log_end(&node->log), sim_log_end(&best->log)) > 0))
		{
			best = node;
			votes = own;
		}
	}
	return best;
}

/*
 * Request the next membership change after the leader has moved to the target site.  First make
 * that site's learners voters.  Then make the other site's voters learners, starting with those
 * that are down.
 */
static void
settle(Sim *sim, const SimNode *leader)
{
	const QuorumMemberSet *set = &leader->core.hard.members;
	SimNode    *next = NULL;

	for (int i = 0; i < set->count; i++)
	{
		SimNode    *node = &sim->nodes[set->members[i].id - 1];
		bool		home = is_at(sim, node, sim->sites.target);

		if (node->witness)
			continue;
		if (home && set->members[i].kind == QUORUM_LEARNER && sim_stream_counts(sim, node))
		{
			(void) sim_ask(sim, QUORUM_ADMIN_CHANGE_KIND, node, 0, QUORUM_VOTER);
			return;
		}
		if (!home && set->members[i].kind == QUORUM_VOTER && (next == NULL || !node->worker))
			next = node;
	}
	if (next != NULL)
	{
		(void) sim_ask(sim, QUORUM_ADMIN_CHANGE_KIND, next, 0, QUORUM_LEARNER);
		return;
	}
	sim_trace(sim, leader, "site %c has taken over", sim->sites.target);
	sim->sites.target = 0;
	sim->sites.planned++;
}

/* Perform the next step of a planned takeover, in which a leader is reachable (F6). */
static void
take_over_planned(Sim *sim, const SimNode *leader)
{
	const QuorumMemberSet *set = &leader->core.hard.members;
	SimNode    *next;

	if (sim->operator.asked.request_id != 0)
		return;
	if (is_at(sim, leader, sim->sites.target))
	{
		settle(sim, leader);
		return;
	}
	next = best_of(sim, set);
	if (next == NULL)
		return;
	if (quorum_members_votes(set, next->id))
		(void) sim_ask(sim, QUORUM_ADMIN_SWITCHOVER, next, 5 * SIM_SECOND, QUORUM_VOTER);
	else
		(void) sim_ask(sim, QUORUM_ADMIN_CHANGE_KIND, next, 0, QUORUM_VOTER);
}

static void
ask_taker(Sim *sim, SimNode *node, bool acts)
{
	SimSites   *sites = &sim->sites;

	sites->taker = node->index;
	sites->life = node->life;
	sites->request = ++sim->operator.requests;
	sites->asked_at = sim->now;
	sites->acts = acts;
	sim_trace(sim, node, "is asked to %s without the other site", acts ? "lead" : "say what is lost");
	memset(&sim->event.u.admin, 0, sizeof(sim->event.u.admin));
	sim->event.type = QUORUM_EVENT_ADMIN;
	sim->event.u.admin.type = QUORUM_ADMIN_TAKE_OVER;
	sim->event.u.admin.request_id = sites->request;
	sim->event.u.admin.on = acts;
	sim_drive(sim, node);
}

/* Record the loss estimate that the command would print, to compare it with the actual loss. */
static void
hear_loss(Sim *sim, const SimNode *node)
{
	SimSites   *sites = &sim->sites;

	quorum_view(&node->core, &sim->scratch->view);
	sites->loss = sim->scratch->view.loss;

	/* heard_ago_us is relative to the node's last event, so subtract the time since then. */
	sites->heard_at = sites->loss.heard_ago_us == QUORUM_NEVER ? -1 :
		sim->now - sites->loss.heard_ago_us -
		(sim_clock(sim, node).mono - node->core.now.mono);
	sim_trace(sim, node, "would lose %lld ms%s", (long long) (sites->loss.time_us / SIM_MS),
			  sites->loss.known ? "" : ", perhaps more");
}

/*
 * Perform the next step of a forced takeover: query a member for its loss estimate, and then force
 * the same member to lead (F4).
 */
static void
take_over_forced(Sim *sim)
{
	SimSites   *sites = &sim->sites;
	SimNode    *node = sites->taker < 0 ? NULL : &sim->nodes[sites->taker];

	if (node != NULL && node->worker && node->life == sites->life && !answers(sim, node))
		return;					/* wait until the member responds again */
	if (node == NULL || !answers(sim, node) || node->life != sites->life)
	{
		node = best_of(sim, NULL);
		sites->taker = -1;
		if (node != NULL)
			ask_taker(sim, node, false);
		return;
	}
	if (node->core.outcome.request_id != sites->request || !node->core.outcome.done)
		return;
	if (node->core.outcome.failed)
	{
		sim_trace(sim, node, "does not take over: %d", (int) node->core.outcome.refusal);
		sites->taker = -1;
		sites->begins_at = sim->now + sim_draw(sim, (SimRange) {0, sim->options.lease});
		if (!sim->healed && sim_chance(sim, 200000) && lives(sim, other_site(sites->target)))
			sites->target = 0;
	}
	else if (!sites->acts)
	{
		hear_loss(sim, node);
		ask_taker(sim, node, true);
	}
}

/* Return a serving leader that the command can reach from the target site, or NULL. */
static SimNode *
visible_leader(Sim *sim)
{
	SimNode    *leader = NULL;

	for (int i = 0; i < sim->options.nodes; i++)
	{
		SimNode    *node = &sim->nodes[i];
		bool		seen = is_at(sim, node, sim->sites.target);

		for (int j = 0; j < sim->options.nodes && !seen; j++)
			seen = is_at(sim, &sim->nodes[j], sim->sites.target) && answers(sim, &sim->nodes[j]) &&
				sim_link_works(sim, &sim->nodes[j], node);
		if (seen && answers(sim, node) && sim_pg_serves(sim, node) && !sim_is_old(sim, node))
			leader = node;
	}
	return leader;
}

/* Drop the operator's pending request if the worker that received it has exited. */
static void
forget_request(Sim *sim)
{
	SimOperator *operator = &sim->operator;
	const SimNode *leader = &sim->nodes[operator->leader];

	if (operator->asked.request_id != 0 && (!leader->worker || leader->life != operator->life))
		memset(&operator->asked, 0, sizeof(operator->asked));
}

/*
 * Request that a random learner become a voter.  The leader must refuse if the learner is at the
 * other site (M12).
 */
static void
ask_for_vote(Sim *sim, const SimNode *leader)
{
	SimNode    *node = &sim->nodes[sim_below(sim, sim->options.nodes)];

	if (!quorum_members_votes(&leader->core.hard.members, node->id))
		(void) sim_ask(sim, QUORUM_ADMIN_CHANGE_KIND, node, 0, QUORUM_VOTER);
}

void
sim_sites_event(Sim *sim)
{
	SimSites   *sites = &sim->sites;
	SimNode    *leader;

	sim_after(sim, LOOK_EVERY, SIM_EV_SITES, NULL);
	forget_request(sim);
	if (sim->over)
		return;
	if (sites->target == 0)
	{
		leader = sim_leader(sim);
		if (leader != NULL && sim->operator.asked.request_id == 0 && sim_chance(sim, 10000))
			ask_for_vote(sim, leader);
		if (!sim->healed && sim_below(sim, (int) (sim->options.site_every / LOOK_EVERY)) == 0)
			something_happens(sim);
		return;
	}
	if (sim->now < sites->begins_at)
		return;
	leader = visible_leader(sim);
	if (leader == NULL)
		take_over_forced(sim);
	else
		take_over_planned(sim, leader);
}
