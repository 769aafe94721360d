/*
 * config.c
 *	  The settings of a witness: witness.conf in its directory, and options.
 *
 * One name = value a line, # begins a comment, quotes around a value may be there.  As in
 * postgresql.conf the = may be missing, and capitals in a name do not count.  The same names serve
 * as options: --secret-file is secret_file.
 */
#include "witness.h"

#include <ctype.h>

#include "bin/base/file_io.h"
#include "http/http.h"

#define LEASE_MS_DEFAULT	2000	/* the longest lease of quorum.lease_duration = auto */
#define LEASE_MS_MIN		100
#define LEASE_MS_MAX		(10 * 60 * 1000)

static bool
set_address(WitnessSettings *settings, const char *value)
{
	char	   *host = NULL;

	if (!split_address(value, &host, &settings->port))
		return false;
	if (strlen(host) >= sizeof(settings->host))
		return refuse("host name \"%s\" is too long", NULL, host);
	strlcpy(settings->host, host, sizeof(settings->host));
	free(host);
	return true;
}

/* As quorum.lease_duration: milliseconds, with a unit, or "auto". */
static bool
set_lease(WitnessSettings *settings, const char *value)
{
	double		number = pg_strcasecmp(value, "auto") == 0 ? LEASE_MS_DEFAULT :
		parse_milliseconds(value, 1);

	if (number >= LEASE_MS_MIN && number <= LEASE_MS_MAX)
	{
		settings->lease_ms = (int) number;
		return true;
	}
	return refuse("lease_duration must be between %d ms and %d ms, not \"%s\"",
				  "Use the value of quorum.lease_duration on the servers, for example 2s or 500ms.",
				  LEASE_MS_MIN, LEASE_MS_MAX, value);
}

static bool
set_http_address(WitnessSettings *settings, const char *value)
{
	HttpAddress addresses[HTTP_ADDRESSES_MAX];

	if (http_address_parse_list(value, addresses) < 0 ||
		strlen(value) >= sizeof(settings->http_address))
		return refuse("http_address must be a comma-separated list of HOST:PORT, not \"%s\"",
					  NULL, value);
	strlcpy(settings->http_address, value, sizeof(settings->http_address));
	return true;
}

static bool
set_flag(bool *flag, const char *name, const char *value)
{
	static const char *const yes[] = {"on", "true", "yes", "1"};
	static const char *const no[] = {"off", "false", "no", "0"};

	for (size_t i = 0; i < lengthof(yes); i++)
	{
		*flag = pg_strcasecmp(value, yes[i]) == 0;
		if (*flag || pg_strcasecmp(value, no[i]) == 0)
			return true;
	}
	return refuse("%s must be on or off, not \"%s\"", NULL, name, value);
}

bool
witness_set(WitnessSettings *settings, const char *name, const char *value)
{
	bool		good = true;

	if (strcmp(name, "name") == 0)
	{
		good = valid_node_name(value);
		strlcpy(settings->name, value, sizeof(settings->name));
	}
	else if (strcmp(name, "address") == 0)
		good = set_address(settings, value);
	else if (strcmp(name, "listen_all") == 0)
		good = set_flag(&settings->listen_all, name, value);
	else if (strcmp(name, "secret_file") == 0)
		strlcpy(settings->secret_file, value, sizeof(settings->secret_file));
	else if (strcmp(name, "lease_duration") == 0)
		good = set_lease(settings, value);
	else if (strcmp(name, "death_proof") == 0)
		good = set_flag(&settings->death_proof, name, value);
	else if (strcmp(name, "http_address") == 0)
		good = set_http_address(settings, value);
	else
		good = refuse("unrecognized witness setting \"%s\"",
					  "The valid settings are name, address, listen_all, secret_file, "
					  "lease_duration, death_proof and http_address.", name);
	return good;
}

static char *
trimmed(char *text)
{
	char	   *end;

	while (isspace((unsigned char) *text))
		text++;
	end = text + strlen(text);
	while (end > text && isspace((unsigned char) end[-1]))
		end--;
	*end = '\0';
	return text;
}

/* The text may be quoted; what follows an unquoted # is a comment. */
static char *
value_of(char *text)
{
	char	   *end;

	text = trimmed(text);
	if ((*text == '\'' || *text == '"') && (end = strchr(text + 1, *text)) != NULL)
	{
		*end = '\0';
		return text + 1;
	}
	text[strcspn(text, "#")] = '\0';
	return trimmed(text);
}

static bool
read_line(WitnessSettings *settings, char *line, int number)
{
	char	   *end;
	char	   *value;

	line = trimmed(line);
	if (*line == '\0' || *line == '#')
		return true;
	end = line + strcspn(line, "= \t");
	value = end + strspn(end, " \t");
	if (*value == '\0')
		return refuse("line %d of " WITNESS_CONF " has no value", "Each line must have the form name = value.", number);
	if (*value == '=')
		value++;
	*end = '\0';
	for (char *c = line; *c != '\0'; c++)
		*c = *c == '-' ? '_' : (char) pg_tolower((unsigned char) *c);
	if (witness_set(settings, line, value_of(value)))
		return true;
	pg_log_error_detail("The setting is in line %d of " WITNESS_CONF ".", number);
	return false;
}

static bool
read_conf(WitnessSettings *settings)
{
	char	   *text = file_read_normalized(WITNESS_CONF);
	char	   *rest = text;
	char	   *line;
	int			number = 0;
	bool		good = text != NULL || errno == ENOENT;

	/* no reason to end for a witness that runs */
	if (!good)
		pg_log_error("could not read " WITNESS_CONF ": %m");
	while (rest != NULL && good && (line = strsep(&rest, "\n")) != NULL)
		good = read_line(settings, line, ++number);
	free(text);
	return good;
}

static bool
is_complete(const WitnessSettings *settings)
{
	const char *missing = NULL;

	if (settings->name[0] == '\0')
		missing = "name";
	else if (settings->host[0] == '\0')
		missing = "address";
	if (missing == NULL)
		return true;
	return refuse("the %s of the witness is not specified",
				  psprintf("Use --name=NAME and --address=HOST:PORT, or write %s into " WITNESS_CONF ".", missing),
				  missing);
}

bool
witness_configure(WitnessSettings *settings, const char *const *options, int count)
{
	memset(settings, 0, sizeof(*settings));
	settings->port = default_quorum_port(DEF_PGPORT);
	settings->lease_ms = LEASE_MS_DEFAULT;
	strlcpy(settings->secret_file, WITNESS_SECRET, sizeof(settings->secret_file));
	if (!read_conf(settings))
		return false;
	for (int i = 0; i + 1 < count; i += 2)
		if (!witness_set(settings, options[i], options[i + 1]))
			return false;
	return is_complete(settings);
}
