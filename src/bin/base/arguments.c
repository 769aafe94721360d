/*
 * arguments.c
 *	  Reads the options of a subcommand into where its table wants them.
 *
 * Hands options on to initdb and pg_basebackup, which know best what is right for them.
 */
#include "postgres_fe.h"

#include "command.h"

#define OPTIONS_MAX 64

/* What getopt_long() returns for the first row, beyond every letter. */
#define FIRST_ROW	1000

bool
take_flag(const Option *option, char *value)
{
	(void) value;
	return *(bool *) option->into = true;
}

bool
take_text(const Option *option, char *value)
{
	*(char **) option->into = value;
	return true;
}

bool
take_path(const Option *option, char *value)
{
	*(char **) option->into = absolute_path(value);
	return true;
}

bool
take_seconds(const Option *option, char *value)
{
	char		name[64];

	snprintf(name, sizeof(name), option->letter == 't' ? "-t/--%s" : "--%s", option->name);
	*(int *) option->into = seconds_option(name, value, SECONDS_MAX);
	return true;
}

bool
take_port(const Option *option, char *value)
{
	return port_option(value, option->into);
}

bool
take_verbose(const Option *option, char *value)
{
	(void) option;
	(void) value;
	pg_logging_increase_verbosity();
	return true;
}

/* The row that getopt_long() has found; NULL = it found none, and said so. */
static const Option *
row_of(const Option *options, int found)
{
	if (found >= FIRST_ROW)
		return &options[found - FIRST_ROW];
	while (options->name != NULL && options->letter != found)
		options++;
	return options->name != NULL ? options : NULL;
}

void
read_options(int argc, char **argv, const Option *options, const char *help, int most)
{
	struct option names[OPTIONS_MAX + 1] = {{"help", no_argument, NULL, '?'}};
	char		letters[2 * OPTIONS_MAX + 2] = "";
	char	   *end = letters;
	int			found;

	if (argc > 1 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-?") == 0))
	{
		fputs(help, stdout);
		exit(fflush(stdout) == 0 ? EXIT_FINE : EXIT_DEGRADED);
	}
	if (most == A_COMMAND)
		*end++ = '+';			/* the first argument ends the options */
	for (int i = 0; options[i].name != NULL; i++)
	{
		Assert(i + 1 < OPTIONS_MAX);
		names[i + 1] = (struct option) {options[i].name, options[i].value, NULL, FIRST_ROW + i};
		if (options[i].letter == 0)
			continue;
		*end++ = (char) options[i].letter;
		if (options[i].value != no_argument)
			*end++ = ':';
	}
	while ((found = getopt_long(argc, argv, letters, names, NULL)) != -1)
	{
		const Option *option = row_of(options, found);

		if (option == NULL || !option->take(option, optarg))
			exit(usage_error(argv[0]));
	}
	if (most >= 0 && argc - optind > most)
	{
		pg_log_error("too many arguments (first is \"%s\")", argv[optind + most]);
		exit(usage_error(argv[0]));
	}
}

bool
pass_on(const Option *option, char *value)
{
	Passed	   *passed = option->into;

	if (passed->count == PASSED_MAX)
		pg_fatal("too many options");
	passed->arguments[passed->count++] = value == NULL ? psprintf("--%s", option->name) :
		psprintf("--%s=%s", option->name, value);
	return true;
}

bool
pass_path(const Option *option, char *value)
{
	return pass_on(option, absolute_path(value));
}

/* The copy is made as plain files: only the way to here can be compressed. */
bool
pass_compression(const Option *option, char *value)
{
	return pass_on(option, strncmp(value, "server-", 7) == 0 ? value : psprintf("server-%s", value));
}
