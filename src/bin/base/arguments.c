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
#define FIRST_LONG_OPTION_CODE	1000

bool
option_set_flag(const Option *option, char *value)
{
	(void) value;
	return *(bool *) option->target = true;
}

bool
option_set_string(const Option *option, char *value)
{
	*(char **) option->target = value;
	return true;
}

bool
option_set_path(const Option *option, char *value)
{
	*(char **) option->target = absolute_path(value);
	return true;
}

bool
option_set_seconds(const Option *option, char *value)
{
	char		name[64];

	snprintf(name, sizeof(name), option->letter == 't' ? "-t/--%s" : "--%s", option->name);
	*(int *) option->target = seconds_option(name, value, SECONDS_MAX);
	return true;
}

bool
option_set_port(const Option *option, char *value)
{
	return port_option(value, option->target);
}

bool
option_increase_verbosity(const Option *option, char *value)
{
	(void) option;
	(void) value;
	pg_logging_increase_verbosity();
	return true;
}

/* The row that getopt_long() has found; NULL = it found none, and said so. */
static const Option *
find_option_by_code(const Option *options, int code)
{
	if (code >= FIRST_LONG_OPTION_CODE)
		return &options[code - FIRST_LONG_OPTION_CODE];
	while (options->name != NULL && options->letter != code)
		options++;
	return options->name != NULL ? options : NULL;
}

void
read_options(int argc, char **argv, const Option *options, const char *help, int max_args)
{
	struct option names[OPTIONS_MAX + 1] = {{"help", no_argument, NULL, '?'}};
	char		letters[2 * OPTIONS_MAX + 2] = "";
	char	   *end = letters;
	int			code;

	if (argc > 1 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-?") == 0))
	{
		fputs(help, stdout);
		exit(fflush(stdout) == 0 ? EXIT_FINE : EXIT_DEGRADED);
	}
	if (max_args == COMMAND_ARGUMENTS)
		*end++ = '+';			/* the first argument ends the options */
	for (int i = 0; options[i].name != NULL; i++)
	{
		Assert(i + 1 < OPTIONS_MAX);
		names[i + 1] = (struct option) {options[i].name, options[i].has_arg, NULL, FIRST_LONG_OPTION_CODE + i};
		if (options[i].letter == 0)
			continue;
		*end++ = (char) options[i].letter;
		if (options[i].has_arg != no_argument)
			*end++ = ':';
	}
	while ((code = getopt_long(argc, argv, letters, names, NULL)) != -1)
	{
		const Option *option = find_option_by_code(options, code);

		if (option == NULL || !option->handler(option, optarg))
			exit(usage_error(argv[0]));
	}
	if (max_args >= 0 && argc - optind > max_args)
	{
		pg_log_error("too many arguments (first is \"%s\")", argv[optind + max_args]);
		exit(usage_error(argv[0]));
	}
}

bool
option_forward(const Option *option, char *value)
{
	ForwardedOptions	   *forwarded = option->target;

	if (forwarded->count == FORWARDED_OPTIONS_MAX)
		pg_fatal("too many options");
	forwarded->arguments[forwarded->count++] = value == NULL ? psprintf("--%s", option->name) :
		psprintf("--%s=%s", option->name, value);
	return true;
}

bool
option_forward_path(const Option *option, char *value)
{
	return option_forward(option, absolute_path(value));
}

/* The copy is made as plain files: only the way to here can be compressed. */
bool
option_forward_compression(const Option *option, char *value)
{
	return option_forward(option, strncmp(value, "server-", 7) == 0 ? value : psprintf("server-%s", value));
}
