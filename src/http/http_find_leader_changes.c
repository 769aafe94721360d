/*
 * http_find_leader_changes.c
 *	  Find the changes of leader in a node's event history.
 *
 * The status page and the metrics use them to show how long recent failovers took.
 */
#include "http.h"

#include <string.h>

/* History events that belong to a change of leader, and whether each can begin or end one. */
static const struct
{
	const char *event;
	bool		begins;
	bool		ends;
}			steps[] = {
	{"leader_lost", true, false},
	{"stepped_down", true, false},
	{"hand_over", true, false},
	{"lease_lapsed", true, false},
	{"resigned", true, false},
	{"gate_closed", false, false},
	{"pre_vote", false, false},
	{"candidate", false, false},
	{"voted", false, false},
	{"refused", false, false},
	{"elected", false, false},
	{"leader_found", false, false},
	{"promoted", false, false},
	{"gate_open", false, true},
	{"following", false, true},
	{"hand_over_failed", false, true},
};

/*
 * Return the index of the event's type in steps[], or -1 if it is unrelated to a change of leader.
 */
static int
find_failover_step(const HttpEvent *event)
{
	for (int i = 0; i < (int) (sizeof(steps) / sizeof(steps[0])); i++)
		if (strcmp(event->event, steps[i].event) == 0)
			return i;
	return -1;
}

/*
 * Return true if the history event is of a type that belongs to a change of leader.
 */
bool
http_is_leader_change_event(const HttpEvent *event)
{
	return find_failover_step(event) >= 0;
}

/*
 * Return true if the event completes or abandons a change of leader.
 */
bool
http_ends_leader_change(const HttpEvent *event)
{
	int			step = find_failover_step(event);

	return step >= 0 && steps[step].ends;
}

/*
 * Return the detail of a history event, in other words if its stored value would mislead.
 */
const char *
http_describe_event_detail(const char *event, const char *detail)
{
	/* The quorum worker also resigns when the postmaster has been killed. */
	if (strcmp(event, "leader_lost") == 0 && strcmp(detail, "resigned") == 0)
		return "it reported that it had failed or stopped";
	return detail;
}

/*
 * Store up to "limit" of the most recent completed changes of leader in "failovers", newest first,
 * and return their number.  Switchovers are included, but failed handovers are not.
 */
int
http_find_recent_leader_changes(const HttpSnapshot *snapshot, HttpFailover *failovers, int limit)
{
	int			first = -1;
	int			count = 0;

	for (int i = 0; i < snapshot->event_count; i++)
	{
		int			step = find_failover_step(&snapshot->events[i]);

		if (step < 0)
			continue;
		if (first < 0 && steps[step].begins)
			first = i;
		if (first < 0 || !steps[step].ends)
			continue;
		if (strcmp(steps[step].event, "hand_over_failed") != 0)
		{
			HttpFailover found = {first, i, strcmp(steps[step].event, "gate_open") == 0,
				snapshot->events[i].at - snapshot->events[first].at};

			if (found.length_us < 0)
				found.length_us = 0;	/* the wall clock was set back in between */
			memmove(failovers + 1, failovers, sizeof(*failovers) *
					(size_t) (count < limit ? count : limit - 1));
			failovers[0] = found;
			count += count < limit;
		}
		first = -1;
	}
	return count;
}
