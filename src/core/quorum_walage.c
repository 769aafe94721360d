/*
 * quorum_walage.c
 *	  Which WAL is how old: marks of where the log ended at which time.
 *
 * There are only so many marks.  When they are used up every second one goes, and new ones are
 * further apart: the answer is a time that is too early then, never one that is too late (I6).
 */
#include "quorum_walage.h"

#include "quorum_assert.h"

void
quorum_walage_init(QuorumWalAge *map, QuorumTime since)
{
	map->since = since;
	map->min_interval = 0;
	map->count = 0;
}

static void
halve_samples(QuorumWalAge *map)
{
	int			kept = 0;

	for (int i = 0; i < map->count; i += 2)
		map->samples[kept++] = map->samples[i];
	map->min_interval = 2 * (map->samples[kept - 1].at - map->samples[0].at) / kept;
	map->count = kept;
}

/* The last mark is always of now: it makes room for the next one unless it is far enough behind. */
void
quorum_walage_add_sample(QuorumWalAge *map, QuorumTime at, QuorumLsn end)
{
	int			last = map->count - 1;

	if (last >= 0)
		quorum_assert(map->samples[last].end <= end);
	if (last >= 0 && map->samples[last].end == end)
	{
		map->samples[last].at = at;
		return;
	}
	if (last >= 1 && map->samples[last].at - map->samples[last - 1].at < map->min_interval)
		map->count--;
	else if (map->count == QUORUM_WALAGE_MAX_SAMPLES)
		halve_samples(map);
	map->samples[map->count].at = at;
	map->samples[map->count++].end = end;
}

static int
find_sample_by_lsn(const QuorumWalAge *map, QuorumLsn lsn)
{
	int			i = map->count - 1;

	while (i >= 0 && map->samples[i].end > lsn)
		i--;
	return i;
}

QuorumTime
quorum_walage_time_at_lsn(const QuorumWalAge *map, QuorumLsn lsn)
{
	int			i = find_sample_by_lsn(map, lsn);

	return i >= 0 ? map->samples[i].at : map->since;
}

void
quorum_walage_discard_before(QuorumWalAge *map, QuorumLsn lsn)
{
	int			first = find_sample_by_lsn(map, lsn);

	if (first <= 0)
		return;
	for (int i = first; i < map->count; i++)
		map->samples[i - first] = map->samples[i];
	map->count -= first;
	if (map->count < QUORUM_WALAGE_MAX_SAMPLES / 4)
		map->min_interval = 0;
}
