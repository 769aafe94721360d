/*
 * environment.c
 *	  Keeps libpq's environment variables away from connections between members.
 *
 * A server has the environment of the shell that started it.  libpq takes from there what a
 * connection string leaves open: PGPASSWORD is used before it looks into the members' own
 * password file, and an empty value in the string does not hide PGSERVICE or PGTZ.  So whoever
 * connects to a member has none of them.  Everybody else keeps them: archive_command, dblink and
 * subscriptions may need them, and the postmaster reads PGPORT when it restarts in place.
 *
 * Rules: H273.
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "utils/memutils.h"

#include "conninfo.h"
#include "environment.h"
#include "guc.h"

#define HIDDEN_MAX	64			/* more than libpq has options */

static char *hidden_variables[HIDDEN_MAX];	/* NAME=value */
static int	hidden_count = 0;

static void hide_variable(const char *name);

void
pgq_environment_hide_libpq_vars(void)
{
	/* those that stand for no keyword of a connection string */
	static const char *const extra_variables[] = {"PGREQUIRESSL", "PGDATESTYLE", "PGTZ", "PGGEQO",
	"PGOAUTHDEBUG"};
	PQconninfoOption *options = PQconninfoParse("", NULL);
	char		service[PGQ_CONNINFO_VALUE_SIZE];

	for (PQconninfoOption *option = options; option != NULL && option->keyword; option++)
	{
		if (option->envvar != NULL && strcmp(option->envvar, "PGSERVICEFILE") != 0)
			hide_variable(option->envvar);
	}
	PQconninfoFree(options);
	for (size_t i = 0; i < lengthof(extra_variables); i++)
		hide_variable(extra_variables[i]);

	/* they say where a service is described, and which one is for quorum.conninfo to say */
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "service", service, sizeof(service));
	if (service[0] == '\0')
	{
		hide_variable("PGSERVICEFILE");
		hide_variable("PGSYSCONFDIR");
	}
}

static void
hide_variable(const char *name)
{
	const char *value = getenv(name);

	if (value == NULL)
		return;
	if (hidden_count < HIDDEN_MAX)
	{
		char	   *text = MemoryContextAlloc(TopMemoryContext, strlen(name) + strlen(value) + 2);

		sprintf(text, "%s=%s", name, value);
		hidden_variables[hidden_count++] = text;
	}
	(void) unsetenv(name);
}

void
pgq_environment_restore(void)
{
	for (; hidden_count > 0; hidden_count--)
		(void) putenv(hidden_variables[hidden_count - 1]);
}

bool
pgq_environment_has_hidden_vars(void)
{
	return hidden_count > 0;
}
