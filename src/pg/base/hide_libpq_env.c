/*
 * hide_libpq_env.c
 *	  Hide libpq's environment variables from connections between members.
 *
 * Only a process that connects to another member unsets these variables (see shared/libpq_env.c).
 * All other processes keep them: archive_command, dblink and subscriptions may need them, and the
 * postmaster reads PGPORT during an in-place restart.
 */
#include "postgres.h"

#include "conninfo.h"
#include "hide_libpq_env.h"
#include "guc.h"
#include "shared/libpq_env.h"

/*
 * Unset libpq's environment variables in this process, and so in the programs that it starts.  Call
 * this before connecting to another member.
 */
void
pgq_environment_hide_libpq_vars(void)
{
	char		service[PGQ_CONNINFO_VALUE_SIZE];

	libpq_env_hide();

	/* These locate the service file, so keep them if quorum.conninfo names a service. */
	pgq_conninfo_get_value(pgq_conninfo, "service", service, sizeof(service));
	if (service[0] == '\0')
	{
		libpq_env_hide_variable("PGSERVICEFILE");
		libpq_env_hide_variable("PGSYSCONFDIR");
	}
}
