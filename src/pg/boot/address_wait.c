/*
 * address_wait.c
 *	  Lets a member wait until its host has the address by which the others know it.
 *
 * After a power cut hosts are there before their switch, and some have no address until then.  Or
 * they are there before the server that knows their names.
 * PostgreSQL ends when it can listen nowhere.  When "localhost" is in listen_addresses as well it
 * starts, and never tries the other address again: whoever is elected has no followers, and the
 * cluster stands still although the network is back.
 *
 * Rules: H258.
 */
#include "postgres.h"

#include "postmaster/postmaster.h"

#include "base/guc.h"
#include "base/program.h"
#include "boot.h"
#include "net/state.h"
#include "preflight/preflight.h"

#define POLL_MS		200
#define LOG_INTERVAL_MS		30000

/* Whoever tries new ones with a wrong name ends, as there is a way back. */
static char *
find_missing_address(void)
{
	return pgq_find_missing_listen_address(ListenAddresses, pgq_address, !pgq_fallback_covers_listen_addresses());
}

void
pgq_wait_for_listen_address(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];
	char	   *missing = pgq_state_read(&hard, reason) == PGQ_MEMBER ? find_missing_address() : NULL;

	if (missing == NULL)
		return;
	pgq_program_hold_signals();
	for (int waited = 0; missing != NULL; waited += POLL_MS)
	{
		if (waited % LOG_INTERVAL_MS == 0)
			ereport(LOG,
					(errmsg("quorum: waiting for an address: this host has not got \"%s\", which listen_addresses names",
							missing),
					 errhint("Bring its network and its name service up, or correct listen_addresses and start this server again.")));
		pfree(missing);
		pgq_program_pause(POLL_MS);
		missing = find_missing_address();
	}
	pgq_program_release_signals();
}
