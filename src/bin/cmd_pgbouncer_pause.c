/*
 * cmd_pgbouncer_pause.c
 *	  pg_quorum pgbouncer: internal subcommand that pauses PgBouncer during a switchover.
 *
 * The leader runs this as a child process while it hands over (src/pg/sql/pgbouncer_control.c).
 * The arguments are the connection strings of the PgBouncer admin consoles.
 */
#include "bin/cluster/admin_function_call.h"

#include <unistd.h>

/*
 * Run "pg_quorum pgbouncer": pause the PgBouncer instances, write 'y' to standard output if all of
 * them were paused or 'n' if not, and resume them when standard input is closed.  Returns the exit
 * code.
 */
int
cmd_pause_pgbouncers_until_stdin_eof(int argc, char **argv)
{
	char		byte;

	if (argc < 2 || isatty(STDIN_FILENO))
		return refuse_usage("switchover", "\"%s %s\" is an internal subcommand, which the server "
										  "runs for quorum.pgbouncer",
							NULL, progname, argv[0]);
	argc = Min(argc, PGBOUNCERS_MAX + 1);
	byte = pgbouncer_pause_all_with_auto_resume((const char *const *) argv + 1, argc - 1, NULL) ?
		'y' : 'n';
	if (write(STDOUT_FILENO, &byte, 1) == 1)
	{
		while (!interrupted() && read(STDIN_FILENO, &byte, 1) > 0)
			;
	}
	return pgbouncer_resume_all_when_primary_up() ? EXIT_FINE : EXIT_DEGRADED;
}
