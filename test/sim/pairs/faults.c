/*
 * faults.c
 *	  List and inject faults of members and links.  All are permanent, except copies and crashes.
 */
#include "pairs.h"

/* A slow replay of the backlog lasts longer than any run. */
#define BACKLOG_BYTES	(UINT64_C(400) * 1024 * 1024)
#define SLOW_SPEED		(UINT64_C(1024) * 1024)

static const char *const kind_names[FAULT_KINDS] = {
	"down", "nostream", "noserve", "sessions", "hung", "disk", "copy",
	"slow", "query", "slowstart", "querystart", "crash", "torn", "quorum", "wal", "all"
};

static bool
is_witness(const SimOptions *options, int letter)
{
	return letter >= options->nodes - options->witnesses;
}

static Fault
make_fault(FaultKind kind, int a, int b, bool both)
{
	Fault		fault = {kind, a, b, both, ""};

	if (kind < FAULT_QUORUM)
		snprintf(fault.name, sizeof(fault.name), "%s:%c", kind_names[kind], 'A' + a);
	else
		snprintf(fault.name, sizeof(fault.name), "%s:%c%c%c", kind_names[kind], 'A' + a,
				 both ? '-' : '>', 'A' + b);
	return fault;
}

/*
 * Store all faults that apply to this cluster in faults[PAIRS_FAULTS_MAX].  Returns their number.
 */
int
faults_list(const SimOptions *options, Fault *faults)
{
	int			count = 0;

	for (FaultKind kind = 0; kind < FAULT_KINDS; kind++)
	{
		for (int a = 0; a < options->nodes; a++)
		{
			if (kind < FAULT_QUORUM && (kind == FAULT_DOWN || !is_witness(options, a)) &&
				(kind != FAULT_TORN || a == 0))
				faults[count++] = make_fault(kind, a, a, false);
			for (int b = 0; kind >= FAULT_QUORUM && b < options->nodes; b++)
			{
				if (a == b ||
					(kind != FAULT_QUORUM && (is_witness(options, a) || is_witness(options, b))))
					continue;
				faults[count++] = make_fault(kind, a, b, false);
				if (a < b)
					faults[count++] = make_fault(kind, a, b, true);
			}
		}
	}
	return count;
}

/*
 * Return true if the faults use the standbys in the order B, C, and so on.  Any other pair is
 * equivalent to such a pair by symmetry.
 */
bool
faults_are_canonical(const SimOptions *options, const Fault *first, const Fault *second)
{
	int			named[] = {first->a, first->b, second->a, second->b};
	int			next = 1;

	for (int i = 0; i < 4; i++)
	{
		if (named[i] > next && !is_witness(options, named[i]))
			return false;
		next += named[i] == next;
	}
	return true;
}

/* Block connections from one node to another, on the ports that the fault kind selects. */
static void
block_link(Cluster *cluster, FaultKind kind, SimNode *from, const SimNode *to)
{
	Sim		   *sim = cluster->sim;

	if (kind != FAULT_WAL)
	{
		SimEvent   *event = sim_after(sim, sim->options.lease, SIM_EV_CONN_TIMEOUT, from);

		event->peer = (uint8_t) to->index;
		event->life = from->life;
		sim->no_dial[from->index][to->index] = true;
	}
	if (kind == FAULT_QUORUM || from == to)
		return;
	sim->no_wal[from->index][to->index] = true;
	if (cluster->probed && !from->witness && !to->witness)
		from->probe_failed |= 1U << to->index;
	if (from->stream.source == to->index)
		sim_stream_end(sim, from, from->stream.id);
}

static void
start_copy(Cluster *cluster, SimNode *node)
{
	Sim		   *sim = cluster->sim;

	node->copy_time = cluster->copy_time;
	if (node->phase != QUORUM_PHASE_PRIMARY)
	{
		node->wants_clone = true;
		sim_stream_end(sim, node, node->stream.id);
		return;
	}

	/* Make the leader diverge: it flushes WAL without sending it, and then crashes. */
	node->stuck = true;
	sim_run_until(sim, sim->now + 2 * PAIRS_STEP);
	node->stuck = false;
	sim_kill_all(sim, node);
	node->hung_at = 0;
	node->down_until = sim->now + 2 * sim->options.lease;
	sim_boot(sim, node);
}

/* Return true for a fault that changes what a member has to replay. */
bool
fault_concerns_replay(const Fault *fault)
{
	return fault->kind >= FAULT_SLOW && fault->kind <= FAULT_TORN;
}

/* Let the serving leader, if any, flush a record of this size, or only its first half. */
static void
write_large_record(Sim *sim, QuorumLsn size, bool torn)
{
	SimNode    *leader = sim_leader(sim);
	SimRecord	last;

	if (leader == NULL || !sim_pg_serves(sim, leader) || leader->disk_hung)
		return;
	last = leader->log.records[leader->log.count - 1];
	sim_log_append(&leader->log, last.tli, last.end + size, ++sim->payload);
	leader->log.write = leader->log.flush = last.end + (torn ? size / 2 : size);
	sim->options.early_wal = false;
	sim_stream_send(sim, leader);
	sim->options.early_wal = !leader->config.manual_failover;
}

static void
hinder_replay(Sim *sim, SimNode *node, FaultKind kind)
{
	if (kind == FAULT_SLOW || kind == FAULT_SLOWSTART)
		node->replay_speed = SLOW_SPEED;
	else
		node->runs_query = true;
	write_large_record(sim, BACKLOG_BYTES, false);
	sim_run_until(sim, sim->now + 2 * PAIRS_STEP);
}

static void
crash_and_restart(Sim *sim, SimNode *node)
{
	if (node->retired || node->hung_at != 0)
		return;
	sim_kill_all(sim, node);
	node->down_until = sim->now + SIM_SECOND;
	sim_boot(sim, node);
}

void
fault_inject(Cluster *cluster, const Fault *fault)
{
	Sim		   *sim = cluster->sim;
	SimNode    *node = cluster->members[fault->a];

	sim_trace(sim, node, "FAULT %s", fault->name);
	switch (fault->kind)
	{
		case FAULT_DOWN:
			node->retired = true;
			sim_power_off(sim, node);
			break;
		case FAULT_NOSTREAM:
			for (int i = 0; i < sim->options.nodes; i++)
				block_link(cluster, FAULT_WAL, node, &sim->nodes[i]);
			break;
		case FAULT_NOSERVE:
			for (int i = 0; i < sim->options.nodes; i++)
				block_link(cluster, FAULT_WAL, &sim->nodes[i], node);
			break;
		case FAULT_SESSIONS:
			node->lacks = QUORUM_DEGRADED_SESSIONS;
			break;
		case FAULT_HUNG:
			node->hung_at = sim->now;
			break;
		case FAULT_DISK:
			node->disk_hung = true;
			break;
		case FAULT_COPY:
			if (!node->retired)
				start_copy(cluster, node);
			break;
		case FAULT_SLOW:
		case FAULT_QUERY:
			hinder_replay(sim, node, fault->kind);
			break;
		case FAULT_SLOWSTART:
		case FAULT_QUERYSTART:
			hinder_replay(sim, node, fault->kind);
			crash_and_restart(sim, node);
			break;
		case FAULT_TORN:
			if (node == sim_leader(sim))
				write_large_record(sim, 1000, true);
			/* FALLTHROUGH */
		case FAULT_CRASH:
			crash_and_restart(sim, node);
			break;
		default:
			block_link(cluster, fault->kind, node, cluster->members[fault->b]);
			if (fault->both)
				block_link(cluster, fault->kind, cluster->members[fault->b], node);
			break;
	}
}
