/*
 * entries.c
 *	  Track the contents of each commit in both clusters: rows and subscription states.
 *
 * A node's database consists of the commits in its WAL.  If a failover discards a commit, its row
 * or subscription change therefore disappears too.
 */
#include <stdlib.h>
#include <string.h>

#include "cutover.h"

bool
cutover_holds(const SimNode *node, const Entry *entry)
{
	return sim_log_holds(&node->log, UINT64_MAX, &entry->at);
}

/*
 * Return true if other sessions on the node can see the commit, which requires that it no longer
 * waits for its quorum.
 */
static bool
is_visible(const SimNode *node, const Entry *entry)
{
	return entry->state != ENTRY_WAITS || entry->node != node->index || entry->life != node->pg_life;
}

static Subscription
newest(const Side *side, const SimNode *node, bool visible)
{
	for (int i = side->count - 1; i >= 0; i--)
	{
		const Entry *entry = &side->entries[i];

		if (cutover_holds(node, entry) && (!visible || is_visible(node, entry)))
			return entry->after;
	}
	return side->begins;
}

Subscription
cutover_subscription(const Side *side, const SimNode *node)
{
	return newest(side, node, true);
}

/* Return true if an unfinished commit has altered the subscription, and so holds its lock. */
bool
cutover_is_altered(const Side *side, const SimNode *node)
{
	for (int i = side->first_waits; i < side->count; i++)
	{
		const Entry *entry = &side->entries[i];

		if (entry->alters && !is_visible(node, entry) && cutover_holds(node, entry))
			return true;
	}
	return false;
}

/* Write a commit on the leader, and return its index in side->entries. */
static int
append(Side *side, SimNode *node, const Entry *content)
{
	const SimLog *log = &node->log;
	Entry	   *entry;

	if (side->count == side->capacity)
	{
		side->capacity = side->capacity == 0 ? 1024 : 2 * side->capacity;
		side->entries = realloc(side->entries, (size_t) side->capacity * sizeof(Entry));
		if (side->entries == NULL)
			abort();
	}
	entry = &side->entries[side->count];
	*entry = *content;
	sim_pg_write(side->sim, node, true);
	entry->at = (SimCommit) {log->count - 1, log->records[log->count - 1].end,
		log->records[log->count - 1].hash};
	entry->state = ENTRY_WAITS;
	entry->node = node->index;
	entry->life = node->pg_life;
	entry->waiting = node->commit_count - 1;
	return side->count++;
}

/*
 * Commit a row or a change of the subscription, and return the index of the entry.  "alter" may be
 * NULL.  If its origin is 0, the subscription keeps its position.
 */
int
cutover_write(Side *side, SimNode *node, int row, const Subscription *alter)
{
	Entry		content = {.row = row,.alters = alter != NULL,.after = newest(side, node, false)};

	if (alter != NULL)
	{
		content.after = *alter;
		if (alter->origin == 0)
			content.after.origin = newest(side, node, false).origin;
		sim_trace(side->sim, node, "subscription: %s, has all up to %llX",
				  !alter->exists ? "dropped" : alter->enabled ? "enabled" : "disabled",
				  (unsigned long long) content.after.origin);
	}
	return append(side, node, &content);
}

/* Commit a replicated row atomically with the new position of the subscription. */
int
cutover_apply(Side *side, SimNode *node, int row, QuorumLsn origin)
{
	Entry		content = {.row = row,.after = newest(side, node, false)};

	content.after.origin = origin;
	if (side->sim->log_full)
		sim_trace(side->sim, node, "applies row %d at %llX", row, (unsigned long long) origin);
	return append(side, node, &content);
}

/* Mark waiting commits as acknowledged, or as unknown if their server has stopped. */
void
cutover_settle(Side *side)
{
	for (int i = side->first_waits; i < side->count; i++)
	{
		Entry	   *entry = &side->entries[i];
		const SimNode *node = &side->sim->nodes[entry->node];
		const SimWaiting *waiting = &node->commits[entry->waiting];

		if (entry->state != ENTRY_WAITS)
			continue;
		if (node->pg_life != entry->life || !node->pg || waiting->commit.hash != entry->at.hash)
			entry->state = ENTRY_UNKNOWN;
		else if (waiting->told)
			entry->state = ENTRY_TOLD;
	}
	while (side->first_waits < side->count &&
		   side->entries[side->first_waits].state != ENTRY_WAITS)
		side->first_waits++;
}

/* Count the copies of each row on the node, in cutover->seen. */
static void
count_rows(Cutover *cutover, const Side *side, const SimNode *node)
{
	memset(cutover->seen, 0, (size_t) cutover->rows + 1);
	for (int i = 0; i < side->count; i++)
	{
		const Entry *entry = &side->entries[i];

		if (entry->row != 0 && cutover_holds(node, entry) && cutover->seen[entry->row] < UINT8_MAX)
			cutover->seen[entry->row]++;
	}
}

/* Check that the node has every acknowledged row, and no duplicates. */
void
cutover_check(Cutover *cutover, int side, const SimNode *node)
{
	count_rows(cutover, &cutover->sides[side], node);
	for (int row = 1; row <= cutover->rows; row++)
	{
		if (cutover->seen[row] > 1)
			sim_fail(cutover->sides[side].sim, SIM_SAFETY, "Z5: node %u of cluster %c has row %d %d times",
					 node->id, 'A' + side, row, cutover->seen[row]);
		if (cutover->told[row] && cutover->seen[row] == 0)
			sim_fail(cutover->sides[side].sim, SIM_SAFETY, "Z4: node %u of cluster %c accepts writes "
					 "and lacks row %d, of which a client was told", node->id, 'A' + side, row);
	}
}

/* Return true if the cluster's leader has every acknowledged row. */
bool
cutover_is_level(Cutover *cutover, int side)
{
	const SimNode *node = sim_leader(cutover->sides[side].sim);

	if (node == NULL)
		return false;
	count_rows(cutover, &cutover->sides[side], node);
	for (int row = 1; row <= cutover->rows; row++)
	{
		if (cutover->told[row] && cutover->seen[row] == 0)
			return false;
	}
	return true;
}
