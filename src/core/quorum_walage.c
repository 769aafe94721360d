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
quorum_walclock_begin(QuorumWalClock *clock, QuorumTime since)
{
	clock->since = since;
	clock->step = 0;
	clock->count = 0;
}

static void
thin_out(QuorumWalClock *clock)
{
	int			kept = 0;

	for (int i = 0; i < clock->count; i += 2)
		clock->marks[kept++] = clock->marks[i];
	clock->step = 2 * (clock->marks[kept - 1].at - clock->marks[0].at) / kept;
	clock->count = kept;
}

/* The last mark is always of now: it makes room for the next one unless it is far enough behind. */
void
quorum_walclock_mark(QuorumWalClock *clock, QuorumTime at, QuorumLsn end)
{
	int			last = clock->count - 1;

	if (last >= 0)
		quorum_assert(clock->marks[last].end <= end);
	if (last >= 0 && clock->marks[last].end == end)
	{
		clock->marks[last].at = at;
		return;
	}
	if (last >= 1 && clock->marks[last].at - clock->marks[last - 1].at < clock->step)
		clock->count--;
	else if (clock->count == QUORUM_WALCLOCK_MARKS)
		thin_out(clock);
	clock->marks[clock->count].at = at;
	clock->marks[clock->count++].end = end;
}

static int
find(const QuorumWalClock *clock, QuorumLsn lsn)
{
	int			i = clock->count - 1;

	while (i >= 0 && clock->marks[i].end > lsn)
		i--;
	return i;
}

QuorumTime
quorum_walclock_held(const QuorumWalClock *clock, QuorumLsn lsn)
{
	int			i = find(clock, lsn);

	return i >= 0 ? clock->marks[i].at : clock->since;
}

void
quorum_walclock_forget(QuorumWalClock *clock, QuorumLsn lsn)
{
	int			first = find(clock, lsn);

	if (first <= 0)
		return;
	for (int i = first; i < clock->count; i++)
		clock->marks[i - first] = clock->marks[i];
	clock->count -= first;
	if (clock->count < QUORUM_WALCLOCK_MARKS / 4)
		clock->step = 0;
}
