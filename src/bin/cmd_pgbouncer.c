/*
 * cmd_pgbouncer.c
 *	  pg_quorum pgbouncer: a server runs this while it hands over (src/pg/sql/poolers.c).
 *
 * It stops the pgbouncers whose connection strings are its arguments, writes a byte that says
 * whether all of them stand still, and lets them go on when its input ends.
 */
#include "bin/cluster/admin_call.h"

#include <unistd.h>

int
cmd_pgbouncer(int argc, char **argv)
{
	char		byte;

	if (argc < 2 || isatty(STDIN_FILENO))
		return refuse_usage("switchover", "a server runs \"%s %s\", for its setting quorum.pgbouncer",
							NULL, progname, argv[0]);
	argc = Min(argc, PGBOUNCERS_MAX + 1);
	byte = pgbouncer_pause_all((const char *const *) argv + 1, argc - 1, NULL) ? 'y' : 'n';
	if (write(STDOUT_FILENO, &byte, 1) == 1)
	{
		while (!interrupted() && read(STDIN_FILENO, &byte, 1) > 0)
			;
	}
	return pgbouncer_resume_all() ? EXIT_FINE : EXIT_DEGRADED;
}
