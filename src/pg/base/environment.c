/*
 * environment.c
 *	  Hide libpq's environment variables from connections between members.
 *
 * The server inherits the environment of the shell that started it, and libpq uses it for anything
 * that the connection string leaves unspecified.  For example, PGPASSWORD takes precedence over the
 * members' password file, and an empty value in the connection string does not override PGSERVICE
 * or PGTZ.  A process that connects to another member therefore unsets these variables (hazard
 * H273).
 *
 * All other processes keep them: archive_command, dblink and subscriptions may need them, and the
 * postmaster reads PGPORT during an in-place restart.
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "utils/memutils.h"

#include "conninfo.h"
#include "environment.h"
#include "guc.h"

#define HIDDEN_MAX	64			/* more than the number of libpq options */

static char *hidden_variables[HIDDEN_MAX];	/* saved as "NAME=value" */
static int	hidden_count = 0;

static void hide_variable(const char *name);

/*
 * Unset libpq's environment variables in this process, and so in the programs that it starts.  Call
 * this before connecting to another member.
 */
void
pgq_environment_hide_libpq_vars(void)
{
	/* variables that correspond to no connection keyword */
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

	/* These locate the service file, so keep them if quorum.conninfo names a service. */
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "service", service, sizeof(service));
	if (service[0] == '\0')
	{
		hide_variable("PGSERVICEFILE");
		hide_variable("PGSYSCONFDIR");
	}
}

/* Unset an environment variable, saving its value for pgq_environment_restore(). */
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

/*
 * Restore the variables that pgq_environment_hide_libpq_vars() has unset.  Call this before
 * executing a user-supplied command.
 */
void
pgq_environment_restore(void)
{
	for (; hidden_count > 0; hidden_count--)
		(void) putenv(hidden_variables[hidden_count - 1]);
}

/*
 * Return true if any environment variable is currently hidden in this process.
 */
bool
pgq_environment_has_hidden_vars(void)
{
	return hidden_count > 0;
}
