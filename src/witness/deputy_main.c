/*
 * deputy_main.c
 *	  The deputy: speaks for a member while its server is down for a rewind or a clone.
 *
 * It is what a witness is, with the state file of the member: it acknowledges heartbeats, keeps
 * promises, and votes by the end that the member's log had (W7).  The postmaster starts it in the
 * data directory, and ends it before there is a worker (src/pg/rejoin/deputy.c): two that speak for
 * one node would vote twice.  Nobody else may start one.
 *
 * Rules: W8, S1.
 */
#include "witness.h"

#include <unistd.h>

#include "common/pg_prng.h"
#include "bin/base/file_io.h"

#define LOCK_FILE	"postmaster.pid"

/* The server that runs on these data is our parent, and has no other voice. */
static bool
is_child_of_postmaster(void)
{
	char	   *text = file_read_if_possible(LOCK_FILE);
	bool		ours = text != NULL && atoi(text) == (int) getppid();

	free(text);
	if (!ours)
		pg_log_error("only the server of a data directory starts its deputy");
	return ours;
}

static bool
parse_bounded_int(const char *value, int max, int *number)
{
	char	   *end;
	long		read = strtol(value, &end, 10);

	*number = (int) read;
	return end != value && *end == '\0' && read >= 0 && read <= max;
}

/* name=value, as src/pg/rejoin/deputy.c writes it. */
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
	else
		return value != NULL && witness_set(settings, argument, value, NULL);
	return true;
}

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
