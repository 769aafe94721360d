/*
 * test_walclock.c
 *	  Test that the map from LSNs to times never underestimates the age of WAL, even after samples
 *	  have been discarded.
 */
#include "harness.h"
#include "quorum_lsn_time_map.h"

static QuorumWalAge marks;

static void
try_few(void)
{
	quorum_lsn_time_map_init(&marks, 5);
	test_claim(quorum_lsn_time_map_time_at_lsn(&marks, 900) == 5, "at first nothing is known but the beginning");
	quorum_lsn_time_map_add_sample(&marks, 10, 100);
	quorum_lsn_time_map_add_sample(&marks, 20, 200);
	test_claim(quorum_lsn_time_map_time_at_lsn(&marks, 99) == 5, "who lacks a byte of a mark lacks the mark");
	test_claim(quorum_lsn_time_map_time_at_lsn(&marks, 100) == 10 && quorum_lsn_time_map_time_at_lsn(&marks, 199) == 10,
			   "who has it has what was acknowledged by then");
	quorum_lsn_time_map_add_sample(&marks, 90, 200);
	test_claim(quorum_lsn_time_map_time_at_lsn(&marks, 200) == 90, "nothing new is acknowledged by an idle leader");
}

static void
try_many(void)
{
	bool		early = true;
	bool		near = true;

	quorum_lsn_time_map_init(&marks, 0);
	for (QuorumTime at = 1; at < 100000; at++)
	{
		QuorumTime	held;

		quorum_lsn_time_map_add_sample(&marks, at, (QuorumLsn) at * 10);
		held = quorum_lsn_time_map_time_at_lsn(&marks, (QuorumLsn) (at - at / 3) * 10);
		early = early && held <= at - at / 3;
		near = near && held >= at - at / 3 - at / 10 - 2;
		if (quorum_lsn_time_map_time_at_lsn(&marks, (QuorumLsn) at * 10) != at)
			early = false;
	}
	test_claim(early, "with marks that were forgotten the time is never too late");
	test_claim(near, "... nor much too early");
	quorum_lsn_time_map_discard_before(&marks, 999000);
	test_claim(quorum_lsn_time_map_time_at_lsn(&marks, 999990) == 99999 &&
			   quorum_lsn_time_map_time_at_lsn(&marks, 10) == 0, "what nobody asks for is forgotten, not made up");
}

int
main(void)
{
	try_few();
	try_many();
	return test_done();
}
