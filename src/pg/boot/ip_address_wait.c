/*
 * ip_address_wait.c
 *	  Wait at startup until the host has the member's IP address.
 *
 * After a power failure a host may boot before its switch or its name server, and then has no
 * address or cannot resolve its own name.  PostgreSQL exits if it cannot listen on any address.  If
 * listen_addresses also contains "localhost", it starts instead and never retries the missing
 * address.  No standby could stream from that member if it were elected, so the cluster would stay
 * unavailable after the network is back (hazard H258).
 *
 * Runs in the postmaster, before it opens its listen sockets.
 */
#include "postgres.h"

#include "postmaster/postmaster.h"

#include "base/guc.h"
#include "base/program.h"
#include "boot.h"
#include "net/state.h"
#include "preflight/preflight.h"

#define POLL_MS			200
#define LOG_INTERVAL_MS	30000

/*
 * Return an entry of listen_addresses that is required but is not an address of this host, or NULL.
 *
 * If the server was restarted to try out a new listen_addresses, host names are not checked.  A
 * misspelled name would make us wait forever.  We want the startup to fail instead, so that
 * fallback_settings.c restores the old value.
 */
static char *
find_missing_address(void)
{
	return pgq_find_missing_listen_address(ListenAddresses, pgq_address,
										   !pgq_fallback_is_testing_listen_addresses());
}

/*
 * On a member, wait without a time limit until this host has the address that other members connect
 * to.  Called from _PG_init() in the postmaster.  A shutdown request ends the wait and the server.
 */
void
pgq_wait_for_listen_address(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];
	char	   *missing = pgq_state_read(&hard, reason) == PGQ_MEMBER ?
		find_missing_address() : NULL;

	if (missing == NULL)
		return;
	pgq_program_hold_signals();
	for (int waited = 0; missing != NULL; waited += POLL_MS)
	{
		if (waited % LOG_INTERVAL_MS == 0)
			ereport(LOG,
					(errmsg("quorum: waiting for an address: \"%s\" in listen_addresses is not "
							"available on this host",
							missing),
					 errhint("Bring up the network and name resolution, or correct "
							 "listen_addresses and start this server again.")));
		pfree(missing);
		pgq_program_pause(POLL_MS);
		missing = find_missing_address();
	}
	pgq_program_release_signals();
}
