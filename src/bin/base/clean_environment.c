/*
 * clean_environment.c
 *	  Keeps libpq's environment variables away from connections as a member.
 *
 * An operator who connects with a role of his own has them as psql does: PGUSER, PGPASSWORD,
 * PGSSLMODE and all others.  A token, and the role with which members stream, say themselves how
 * members connect to each other.  There the variables of a shell would decide in their place:
 * PGHOSTADDR leads a copy to another server, PGTARGETSESSIONATTRS or PGREQUIREAUTH refuses the
 * right one.
 *
 * PGSERVICEFILE and PGSYSCONFDIR stay.  They say where a service is described, and which one is for
 * the connection string to say.
 *
 * Rules: H273.
 */
#include "command.h"

#include "libpq-fe.h"

#include "clean_environment.h"

#define HIDDEN_MAX	64			/* more than libpq has options */

static struct
{
	char	   *name;
	char	   *value;
}			hidden[HIDDEN_MAX];
static int	hidden_count = 0;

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

void
libpq_env_hide(void)
{
	/* those that stand for no keyword of a connection string */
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
