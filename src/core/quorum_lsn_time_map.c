/*
 * quorum_lsn_time_map.c
 *	  Map LSNs to the time up to which they cover all acknowledged commits.
 *
 * The map is a fixed-size array of (time, end of WAL) samples.  When it is full, every second
 * sample is discarded and new samples are spaced further apart.  Lookups then return an earlier
 * time than necessary, but never a later one (rule I6).  The caller is responsible for any locking.
 */
#include "quorum_lsn_time_map.h"

#include "quorum_assert.h"

/*
 * Initialize an empty map.  Lookups return "since" for LSNs that no sample covers.
 */
void
quorum_lsn_time_map_init(QuorumWalAge *map, QuorumTime since)
{
	map->since = since;
	map->min_interval = 0;
	map->count = 0;
}

/* Discard every second sample, and increase the minimum spacing of future samples. */
static void
halve_samples(QuorumWalAge *map)
{
	int			kept = 0;

	for (int i = 0; i < map->count; i += 2)
		map->samples[kept++] = map->samples[i];
	map->min_interval = 2 * (map->samples[kept - 1].at - map->samples[0].at) / kept;
	map->count = kept;
}

/*
 * Record that the WAL ended at "end" just after time "at".  Neither value is allowed to decrease
 * between calls.  The new sample replaces the previous one if both have the same LSN, or if the
 * previous one is less than min_interval after the sample before it.
 */
void
quorum_lsn_time_map_add_sample(QuorumWalAge *map, QuorumTime at, QuorumLsn end)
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

/* Return the index of the newest sample that ends at or before the LSN, or -1 if there is none. */
static int
find_sample_by_lsn(const QuorumWalAge *map, QuorumLsn lsn)
{
	int			i = map->count - 1;

	while (i >= 0 && map->samples[i].end > lsn)
		i--;
	return i;
}

/*
 * Return the latest time for which WAL up to the given LSN is known to contain all acknowledged
 * commits.
 */
QuorumTime
quorum_lsn_time_map_time_at_lsn(const QuorumWalAge *map, QuorumLsn lsn)
{
	int			i = find_sample_by_lsn(map, lsn);

	return i >= 0 ? map->samples[i].at : map->since;
}

/*
 * Discard the samples that are needed only for lookups below the given LSN.  Such lookups may
 * afterwards return the map's initial time.
 */
void
quorum_lsn_time_map_discard_before(QuorumWalAge *map, QuorumLsn lsn)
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
