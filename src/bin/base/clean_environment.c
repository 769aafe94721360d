/*
 * clean_environment.c
 *	  Hide libpq's environment variables from connections that use a member's credentials.
 *
 * If the operator connects with a personal role, PGUSER, PGPASSWORD, PGSSLMODE and the other
 * variables apply as they do in psql.  With a join token or the replication role, however, the
 * cluster's own configuration specifies how to connect, and variables that happen to be set in the
 * shell must not interfere.  For example, PGHOSTADDR would direct a base backup to the wrong
 * server, and PGTARGETSESSIONATTRS or PGREQUIREAUTH could reject the right one (hazard H273).
 *
 * PGSERVICEFILE and PGSYSCONFDIR are left alone.  They only specify where services are defined; the
 * connection string selects the service.
 */
#include "command.h"

#include "libpq-fe.h"

#include "clean_environment.h"

#define HIDDEN_MAX	64			/* exceeds the number of libpq options */

static struct
{
	char	   *name;
	char	   *value;
}			hidden[HIDDEN_MAX];
static int	hidden_count = 0;

/* Unset an environment variable, saving its value for libpq_env_restore(). */
static void
save_and_unset_variable(const char *name)
{
	const char *value = getenv(name);

	if (value == NULL || hidden_count == HIDDEN_MAX)
		return;
	hidden[hidden_count].name = pg_strdup(name);
	hidden[hidden_count++].value = pg_strdup(value);
	unsetenv(name);
}

/*
 * Temporarily remove libpq's variables from the environment.  Each call must be paired with
 * libpq_env_restore().
 */
void
libpq_env_hide(void)
{
	/*
	 * libpq variables that PQconninfoParse() does not list, because they have no connection keyword
	 */
	static const char *const others[] = {"PGREQUIRESSL", "PGDATESTYLE", "PGTZ", "PGGEQO",
	"PGOAUTHDEBUG"};
	PQconninfoOption *options = PQconninfoParse("", NULL);

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (o->envvar != NULL && strcmp(o->envvar, "PGSERVICEFILE") != 0)
			save_and_unset_variable(o->envvar);
	}
	PQconninfoFree(options);
	for (size_t i = 0; i < lengthof(others); i++)
		save_and_unset_variable(others[i]);
}

/*
 * Restore the environment variables that libpq_env_hide() removed.
 */
void
libpq_env_restore(void)
{
	while (hidden_count > 0)
	{
		hidden_count--;
		setenv(hidden[hidden_count].name, hidden[hidden_count].value, 1);
		free(hidden[hidden_count].name);
		free(hidden[hidden_count].value);
	}
}

/*
 * Permanently remove libpq's variables from the environment, so that a server that we start does
 * not inherit them.  PGPORT is preserved, because the server uses it as its default port.
 */
void
libpq_env_clear(void)
{
	const char *port = getenv("PGPORT");

	port = port != NULL ? pg_strdup(port) : NULL;
	libpq_env_hide();
	hidden_count = 0;
	if (port != NULL)
		setenv("PGPORT", port, 1);
}
