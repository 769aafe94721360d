/*
 * deputy_main.c
 *	  The deputy, which votes for a member while its server is down for a rewind or clone.
 *
 * A deputy is the witness program running on the member's state file (rule W8).  It acknowledges
 * heartbeats, honors leases, and votes with the WAL position that the member had before the rewind
 * (rule W7).
 *
 * The postmaster starts it in the data directory and stops it before a quorum worker starts (see
 * src/pg/rejoin/deputy_process.c).  Two processes acting for one node could vote twice in a term
 * (rule S1), so a deputy refuses to run if it was started in any other way.
 */
#include "witness.h"

#include <unistd.h>

#include "common/pg_prng.h"
#include "bin/base/file_io.h"

#define LOCK_FILE	"postmaster.pid"

/*
 * Return true if our parent is the process named in postmaster.pid; otherwise log an error.
 *
 * This program votes on behalf of a server that is down for a rewind or clone.  It must never run
 * at the same time as that server's quorum worker, which only the postmaster can guarantee.
 */
static bool
is_child_of_postmaster(void)
{
	char	   *text = file_read_if_possible(LOCK_FILE);
	bool		ours = text != NULL && atoi(text) == (int) getppid();

	free(text);
	if (!ours)
		pg_log_error("option --deputy is for internal use: only a PostgreSQL server may start "
					 "this program with it, to vote during a rewind or clone");
	return ours;
}

/* Parse a decimal integer between 0 and max.  Returns false if the string is not one. */
static bool
parse_bounded_int(const char *value, int max, int *number)
{
	char	   *end;
	long		read = strtol(value, &end, 10);

	*number = (int) read;
	return end != value && *end == '\0' && read >= 0 && read <= max;
}

/*
 * Apply one name=value argument, as passed by src/pg/rejoin/deputy_process.c.  Modifies the
 * argument in place.  Returns false if it is invalid.
 */
static bool
parse_setting(WitnessSettings *settings, char *argument)
{
	char	   *value = strchr(argument, '=');
	int			number;

	if (value != NULL)
		*value++ = '\0';
	if (value != NULL && strcmp(argument, "priority") == 0 && parse_bounded_int(value, 255, &number))
		settings->priority = (uint8) number;
	else if (value != NULL && strcmp(argument, "pg_port") == 0 &&
			 parse_bounded_int(value, 65535, &number))
		settings->pg_port = (uint16) number;
	else if (value != NULL && strcmp(argument, "reason_kind") == 0 &&
			 parse_bounded_int(value, 255, &number))
		settings->reason.kind = (uint8) number;
	else if (value != NULL && strcmp(argument, "reason") == 0)
		strlcpy(settings->reason.text, value, sizeof(settings->reason.text));
	else
		return value != NULL && witness_set(settings, argument, value);
	return true;
}

/*
 * Entry point for --deputy, in which this program votes on behalf of a member whose server is down
 * for a rewind or clone.  The arguments are settings of the form name=value.  Runs until a shutdown
 * signal arrives or a write fails, and returns an exit code.
 */
int
deputy_main(int count, char **arguments)
{
	WitnessSettings settings = {.deputy = true};
	int			seen = 0;

	witness_title = "deputy";
	if (!is_child_of_postmaster())
		return EXIT_DEGRADED;
	for (int i = 0; i < count; i++)
		if (!parse_setting(&settings, arguments[i]))
			return EXIT_DEGRADED;
	pg_prng_strong_seed(&pg_global_prng_state);
	if (!witness_node_start(&settings))
		return EXIT_DEGRADED;
	witness_signals_start();
	while (!witness_shall_stop() && seen >= 0)
		seen = witness_node_wait();
	if (seen < 0)
		return EXIT_DEGRADED;
	witness_node_stop();
	return EXIT_FINE;
}
