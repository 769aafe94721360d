/*
 * options.c
 *	  Reads what people type: common options, names, answers.
 */
#include "cli_common.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <signal.h>
#include <unistd.h>

#include "common/string.h"
#include "fe_utils/option_utils.h"

static void pg_attribute_printf(1, 0)
report(const char *message, const char *hint, va_list values)
{
	pg_log_generic_v(PG_LOG_ERROR, PG_LOG_PRIMARY, message, values);
	if (hint != NULL)
		pg_log_error_hint("%s", hint);
}

bool
refuse(const char *message, const char *hint,...)
{
	va_list		values;

	va_start(values, hint);
	report(message, hint, values);
	va_end(values);
	return false;
}

int
refuse_exit(const char *message, const char *hint,...)
{
	va_list		values;

	va_start(values, hint);
	report(message, hint, values);
	va_end(values);
	return EXIT_DEGRADED;
}

/* A unit, and its size in the smallest unit of its kind.  A NULL name ends a list. */
typedef struct Unit
{
	const char *name;
	double		size;
} Unit;

/*
 * Parse a number with an optional unit.  As in postgresql.conf, it can have a fraction, and spaces
 * around it.  Returns -1 if the text is invalid.
 */
static double
parse_with_unit(const char *text, const Unit *units, double default_size)
{
	char	   *end;
	double		number = strtod(text, &end);
	const char *unit = end + strspn(end, " \t");
	size_t		length = strcspn(unit, " \t");

	if (end == text || !(number >= 0) || unit[length + strspn(unit + length, " \t")] != '\0')
		return -1;
	for (; length > 0 && units->name != NULL; units++)
		if (strlen(units->name) == length && strncmp(unit, units->name, length) == 0)
			return number * units->size;
	return length == 0 ? number * default_size : -1;
}

/*
 * Convert a time such as "30 min" or "1.5h" to milliseconds.  A number without a unit is multiplied
 * by default_ms.  Returns -1 if the text is invalid.
 */
double
parse_milliseconds(const char *text, int default_ms)
{
	static const Unit units[] = {{"us", 0.001}, {"ms", 1}, {"s", 1000}, {"m", 60000}, {"min", 60000},
	{"h", 3600000}, {"d", 86400000}, {NULL, 0}};

	return parse_with_unit(text, units, default_ms);
}

/*
 * Convert a size such as "50MB", or "50M" as pg_basebackup writes it, to kilobytes.  A number
 * without a unit is multiplied by default_kb.  Returns -1 if the text is invalid.
 */
double
parse_kilobytes(const char *text, int default_kb)
{
	static const Unit units[] = {{"B", 1.0 / 1024}, {"k", 1}, {"kB", 1}, {"M", 1024}, {"MB", 1024},
	{"GB", 1024.0 * 1024}, {NULL, 0}};

	return parse_with_unit(text, units, default_kb);
}

/* Return the value of an option, rounded to seconds.  Exits unless that is between 1 and max. */
int
seconds_option(const char *name, const char *value, int max)
{
	double		seconds = parse_milliseconds(value, 1000) / 1000 + 0.5;

	if (seconds >= 1 && seconds < max + 1)
		return (int) seconds;
	pg_log_error("%s must be a time between 1 and %d seconds, not \"%s\"", name, max, value);
	pg_log_error_hint("Specify a number of seconds or a time with a unit, such as 30, 30s, 5min or 1h.");
	exit(EXIT_USAGE);
}

/* The answer; NULL at the end of the input.  The caller frees it. */
char *
ask_text(const char *prompt, bool echo)
{
	void		(*saved) (int);
	char	   *answer;

	/* Without an echo the terminal has to be put right again, so the prompt stays deaf. */
	if (!echo)
		return simple_prompt(prompt, false);
	/* Nothing is under way while somebody thinks: Ctrl-C simply ends the program. */
	saved = signal(SIGINT, SIG_DFL);
	fflush(stdout);
	fprintf(stderr, "%s", prompt);
	fflush(stderr);
	answer = pg_get_line(stdin, NULL);
	signal(SIGINT, saved);
	if (answer != NULL)
		(void) pg_strip_crlf(answer);
	return answer;
}

bool
ask_yes(const char *question)
{
	char	   *answer;
	bool		yes;

	if (!isatty(STDIN_FILENO))
		return refuse("cannot ask the question \"%s\" because there is no terminal",
					  "Use --yes to continue without confirmation.", question);
	answer = ask_text(psprintf("%s [y/N] ", question), true);
	yes = answer != NULL && (strcmp(answer, "y") == 0 || strcmp(answer, "yes") == 0);
	free(answer);
	return yes;
}

/* As pgq_guc_is_valid_node_name() in the library. */
bool
valid_node_name(const char *name)
{
	size_t		length = strlen(name);

	if (length > 0 && length < 64 &&
		strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_-") == length)
		return true;
	return refuse("\"%s\" is not a valid member name",
				  "Use lower case letters, digits, _ and -, at most 63 of them.", name);
}

/* host:port or [address]:port; *port stays when none is given. */
bool
split_address(const char *address, char **host, int *port)
{
	const char *end = strrchr(address, ':');
	const char *start = address;
	size_t		length;

	if (address[0] == '[')
	{
		const char *bracket = strchr(address, ']');

		end = bracket != NULL ? bracket + 1 : NULL;
		if (end == NULL || (*end != '\0' && *end != ':'))
			goto wrong;
		start++;
		length = bracket - start;
	}
	else
	{
		if (end == NULL)
			end = address + strlen(address);
		length = end - address;
		if (memchr(address, ':', length) != NULL)
			goto wrong;
	}
	if (*end == ':')
	{
		char	   *rest;
		long		number = strtol(end + 1, &rest, 10);

		if (rest == end + 1 || *rest != '\0' || number < 1 || number > 65535)
			goto wrong;
		*port = (int) number;
	}
	if (length == 0)
		goto wrong;
	*host = pnstrdup(start, length);
	return true;

wrong:
	return refuse("\"%s\" is not a valid address",
				  "Use the form host:port, or [address]:port for IPv6.", address);
}

bool
port_option(const char *value, int *port)
{
	char	   *end;
	long		number = strtol(value, &end, 10);

	*port = (int) number;
	if (end != value && *end == '\0' && number > 0 && number <= 65535)
		return true;
	return refuse("\"%s\" is not a valid port number", NULL, value);
}

/* The bits of an address in numbers, as the server reads it; 0: it is none. */
static int
address_bits(const char *text)
{
	struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
	struct addrinfo *found = NULL;
	struct in_addr whole;
	int			bits;

	/* "10.0.0" would be 10.0.0.0, and "10.1" is 10.0.0.1 */
	if (text[strspn(text, "0123456789.")] == '\0' && inet_pton(AF_INET, text, &whole) != 1)
		return 0;
	if (getaddrinfo(text, NULL, &hints, &found) != 0)
		return 0;
	bits = found->ai_family == AF_INET ? 32 : 128;
	freeaddrinfo(found);
	return bits;
}

/* A server whose pg_hba.conf has a line that it cannot read does not start. */
bool
valid_network(const char *network)
{
	char	   *address = pg_strdup(network);
	char	   *mask = strpbrk(address, "/ ");
	bool		is_length = mask != NULL && *mask == '/';
	bool		valid;

	if (mask != NULL)
		*mask++ = '\0';
	if (is_length)
		valid = mask[0] != '\0' && strspn(mask, "0123456789") == strlen(mask) &&
			strlen(mask) <= 3 && atoi(mask) <= address_bits(address) && address_bits(address) > 0;
	else if (mask != NULL)
		valid = address_bits(address) > 0 && address_bits(mask) == address_bits(address);
	else
		valid = address_bits(address) > 0 ||
			(address[strspn(address, "0123456789.")] != '\0' && strspn(address, "abcdefghijklmnopqrstuvwxyz"
										   "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_") ==
			 strlen(address));
	free(address);
	return valid || refuse("\"%s\" is not a valid network",
						   "Specify a network in CIDR notation such as 10.0.0.0/24, an IP address, "
						   "or a host name.", network);
}

int
default_quorum_port(int pg_port)
{
	return pg_port + (pg_port + QUORUM_PORT_OFFSET <= 65535 ? 1 : -1) * QUORUM_PORT_OFFSET;
}

char *
absolute_path(const char *path)
{
	char		here[MAXPGPATH];

	if (path[0] == '/')
		return pg_strdup(path);
	if (getcwd(here, sizeof(here)) == NULL)
		pg_fatal("could not get the current directory: %m");
	return psprintf("%s/%s", here, path);
}

/*
 * Return true if a -d argument is a connection string or URI rather than a database name.
 */
bool
is_connection_string(const char *text)
{
	return strchr(text, '=') != NULL || strncmp(text, "postgres://", 11) == 0 ||
		strncmp(text, "postgresql://", 13) == 0;
}
