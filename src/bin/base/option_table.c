/*
 * option_table.c
 *	  Table-driven parsing of subcommand options.
 *
 * Each subcommand describes its options in an array of Option, and read_options() calls the handler
 * of each option that it finds.  This file has the generic handlers.  Options meant for initdb or
 * pg_basebackup are only collected here; those programs validate them.
 */
#include "postgres_fe.h"

#include "cli_common.h"

#define OPTIONS_MAX 64
#define RATE_MIN_KB	32			/* the limits of MAX_RATE in BASE_BACKUP */
#define RATE_MAX_KB	(1024 * 1024)

/*
 * getopt_long() returns this plus the table index for a long option.  The value cannot collide with
 * an option letter.
 */
#define FIRST_LONG_OPTION_CODE	1000

/*
 * Option handler: set the bool at option->target to true.
 */
bool
option_set_flag(const Option *option, char *value)
{
	return *(bool *) option->target = true;
}

/*
 * Option handler: store the value in the char pointer at option->target, without copying it.
 */
bool
option_set_string(const Option *option, char *value)
{
	*(char **) option->target = value;
	return true;
}

/*
 * Option handler: convert the value to an absolute path and store it in the char pointer at
 * option->target.
 */
bool
option_set_path(const Option *option, char *value)
{
	*(char **) option->target = absolute_path(value);
	return true;
}

/*
 * Option handler: parse a duration such as "30" or "5min" into the int at option->target, in
 * seconds.  Exits unless it is between 1 and SECONDS_MAX.
 */
bool
option_set_seconds(const Option *option, char *value)
{
	char		name[64];

	snprintf(name, sizeof(name), option->letter == 't' ? "-t/--%s" : "--%s", option->name);
	*(int *) option->target = seconds_option(name, value, SECONDS_MAX);
	return true;
}

/*
 * Option handler: parse a port number into the int at option->target.  Logs an error and returns
 * false if it is invalid.
 */
bool
option_set_port(const Option *option, char *value)
{
	return port_option(value, option->target);
}

/* Store HOST[:PORT] in an AddressTarget.  The port stays unchanged if none is given. */
bool
option_set_address(const Option *option, char *value)
{
	const AddressTarget *target = option->target;
	char	   *host;

	if (!split_address(value, &host, target->port))
		return false;
	*target->host = host;
	return true;
}

/*
 * Option handler for --max-rate: store kilobytes per second in the int at option->target.  Logs an
 * error and returns false if the rate is invalid.
 */
bool
option_set_rate(const Option *option, char *value)
{
	double		rate = parse_kilobytes(value, 1);

	if (rate < RATE_MIN_KB || rate > RATE_MAX_KB)
		return refuse("invalid value \"%s\" for option --max-rate", "Use a rate from 32kB to 1GB.", value);
	*(int *) option->target = (int) rate;
	return true;
}

/*
 * Option handler for --verbose: raise the logging verbosity by one level.
 */
bool
option_increase_verbosity(const Option *option, char *value)
{
	pg_logging_increase_verbosity();
	return true;
}

/*
 * Return the table entry for a result of getopt_long().  Returns NULL for an invalid option, which
 * getopt_long() has already reported.
 */
static const Option *
find_option_by_code(const Option *options, int code)
{
	if (code >= FIRST_LONG_OPTION_CODE)
		return &options[code - FIRST_LONG_OPTION_CODE];
	while (options->name != NULL && options->letter != code)
		options++;
	return options->name != NULL ? options : NULL;
}

/*
 * Print the long options for shell completion, one per line.  Those that require a value end in "=".
 */
static void
list_options(const Option *options)
{
	puts("--help");
	for (; options->name != NULL; options++)
		printf("--%s%s\n", options->name,
			   (options->has_arg & ~OPTION_FLAGS) == required_argument ? "=" : "");
}

/*
 * Report an option whose value replaces a different, earlier one.  Returns false if that is an
 * error.  An empty value withdraws the earlier one on purpose.
 */
static bool
check_repetition(const Option *option, const char *earlier, const char *value)
{
	if (earlier == NULL || value == NULL || earlier[0] == '\0' || value[0] == '\0' ||
		strcmp(earlier, value) == 0 || (option->has_arg & OPTION_REPEATABLE) != 0)
		return true;
	if ((option->has_arg & OPTION_ONLY_ONCE) != 0)
		return refuse("option --%s can be given only once", NULL, option->name);

	/* The values are not printed, because they can be secrets. */
	pg_log_warning("option --%s is given more than once, and only its last value is used", option->name);
	return true;
}

/*
 * Warn if the argument "typed" is an option of another subcommand, and getopt_long() has taken it
 * for an abbreviation of an option that means something else.
 */
static void
warn_about_false_abbreviation(const Option *option, const char *typed)
{
	static const char *const foreign[] = {"--to", "--token", "--initdb"};

	for (size_t i = 0; i < lengthof(foreign); i++)
	{
		if (strcmp(pnstrdup(typed, strcspn(typed, "=")), foreign[i]) == 0 &&
			strcmp(foreign[i] + 2, option->name) != 0)
			pg_log_warning("this subcommand has no option %s, and reads it as --%s", foreign[i], option->name);
	}
}

/*
 * Parse the options of the subcommand argv[0], calling the handler of each one.  On return, optind
 * is the index of the first non-option argument.
 *
 * max_args is the maximum number of non-option arguments, or ANY_ARGUMENTS or COMMAND_ARGUMENTS.
 * If the first argument is --help or --list-options, prints "help" or the table and exits.  Exits
 * with EXIT_USAGE if the command line is invalid.
 */
void
read_options(int argc, char **argv, const Option *options, const char *help, int max_args)
{
	struct option names[OPTIONS_MAX + 1] = {{"help", no_argument, NULL, '?'}};
	char		letters[2 * OPTIONS_MAX + 2] = "";
	const char *values[OPTIONS_MAX] = {NULL};	/* the last value of each option */
	char	   *end = letters;
	int			code;

	if (argc > 1 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-?") == 0))
	{
		fputs(help, stdout);
		exit(fflush(stdout) == 0 ? EXIT_FINE : EXIT_DEGRADED);
	}
	if (argc > 1 && strcmp(argv[1], "--list-options") == 0)
	{
		list_options(options);
		exit(fflush(stdout) == 0 ? EXIT_FINE : EXIT_DEGRADED);
	}
	if (max_args == COMMAND_ARGUMENTS)
		*end++ = '+';			/* stop parsing at the first non-option argument */
	for (int i = 0; options[i].name != NULL; i++)
	{
		int			has_arg = options[i].has_arg & ~OPTION_FLAGS;

		Assert(i + 1 < OPTIONS_MAX);
		names[i + 1] = (struct option) {options[i].name, has_arg, NULL, FIRST_LONG_OPTION_CODE + i};
		if (options[i].letter == 0)
			continue;
		*end++ = (char) options[i].letter;
		if (has_arg != no_argument)
			*end++ = ':';
	}
	while ((code = getopt_long(argc, argv, letters, names, NULL)) != -1)
	{
		const Option *option = find_option_by_code(options, code);

		if (option != NULL && optarg != NULL && code >= FIRST_LONG_OPTION_CODE)
			warn_about_false_abbreviation(option,
										  argv[optind - (optarg == argv[optind - 1] ? 2 : 1)]);
		if (option == NULL || !check_repetition(option, values[option - options], optarg) ||
			!option->handler(option, optarg))
			exit(usage_error(argv[0]));
		values[option - options] = optarg;
	}
	if (max_args >= 0 && argc - optind > max_args)
	{
		pg_log_error("too many command-line arguments (first is \"%s\")", argv[optind + max_args]);
		exit(usage_error(argv[0]));
	}
}

/*
 * Option handler: append the option unchanged to the ForwardedOptions at option->target, to be
 * passed on to initdb or pg_basebackup.  Exits if the list is full.
 */
bool
option_append_to_forwarded(const Option *option, char *value)
{
	ForwardedOptions *forwarded = option->target;

	if (forwarded->count == FORWARDED_OPTIONS_MAX)
		pg_fatal("too many command-line options");
	forwarded->arguments[forwarded->count++] = value == NULL ? psprintf("--%s", option->name) :
		psprintf("--%s=%s", option->name, value);
	return true;
}

/*
 * Option handler: append the option to the ForwardedOptions at option->target, with its value made
 * an absolute path, as the receiving program requires.
 */
bool
option_append_path_to_forwarded(const Option *option, char *value)
{
	return option_append_to_forwarded(option, absolute_path(value));
}

/*
 * Option handler: forward --max-rate in kilobytes, because pg_basebackup knows few units.
 */
bool
option_forward_rate(const Option *option, char *value)
{
	int			rate = 0;

	return option_set_rate(&(Option) {.target = &rate}, value) &&
		option_append_to_forwarded(option, psprintf("%d", rate));
}

/*
 * Option handler: forward a size in megabytes, without its unit.  initdb reports an invalid one.
 */
bool
option_forward_megabytes(const Option *option, char *value)
{
	double		size = parse_kilobytes(value, 1024);

	return option_append_to_forwarded(option, size > 0 ? psprintf("%g", size / 1024) : value);
}

/*
 * Option handler: forward --compress to pg_basebackup as server-side compression.  We take the
 * backup in plain format, so only the transfer can be compressed.
 */
bool
option_forward_as_server_compression(const Option *option, char *value)
{
	return option_append_to_forwarded(option,
									  strncmp(value, "server-", 7) == 0 ? value : psprintf("server-%s", value));
}
