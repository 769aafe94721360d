/*
 * libpq_env.c
 *	  Hide libpq's environment variables from connections that use a member's credentials.
 *
 * libpq uses the environment for anything that the connection string leaves unspecified.  When a
 * process connects with a join token or the replication role, the cluster's configuration specifies
 * how to connect, and variables inherited from a shell must not interfere (hazard H273).  For
 * example, PGPASSWORD takes precedence over the members' password file, PGHOSTADDR would direct a
 * base backup to the wrong server, and an empty value in the connection string does not override
 * PGSERVICE or PGTZ.
 *
 * The same object file is linked into the library and the command, so it uses only libc and libpq.
 */
#include "c.h"

#include <unistd.h>

#include "libpq-fe.h"

#include "libpq_env.h"

#define HIDDEN_MAX	64			/* exceeds the number of libpq options */

static struct
{
	char	   *name;
	char	   *value;
}			hidden[HIDDEN_MAX];
static int	hidden_count = 0;

/*
 * Unset one environment variable, saving its value for libpq_env_restore().  If memory is
 * exhausted, the variable is unset permanently.
 */
void
libpq_env_hide_variable(const char *name)
{
	const char *value = getenv(name);

	if (value != NULL && hidden_count < HIDDEN_MAX)
	{
		hidden[hidden_count].name = strdup(name);
		hidden[hidden_count++].value = strdup(value);
	}
	(void) unsetenv(name);
}

/*
 * Unset libpq's environment variables until libpq_env_restore().  PGSERVICEFILE and PGSYSCONFDIR
 * are left alone: they only specify where services are defined, and do not select one.
 */
void
libpq_env_hide(void)
{
	/* variables that correspond to no connection keyword */
	static const char *const others[] = {"PGREQUIRESSL", "PGDATESTYLE", "PGTZ", "PGGEQO",
	"PGOAUTHDEBUG"};
	PQconninfoOption *options = PQconninfoParse("", NULL);

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (o->envvar != NULL && strcmp(o->envvar, "PGSERVICEFILE") != 0)
			libpq_env_hide_variable(o->envvar);
	}
	PQconninfoFree(options);
	for (size_t i = 0; i < lengthof(others); i++)
		libpq_env_hide_variable(others[i]);
}

/*
 * Return true if any environment variable is currently hidden in this process.
 */
bool
libpq_env_has_hidden(void)
{
	return hidden_count > 0;
}

/*
 * Restore all hidden variables.  The server calls this before it executes a user-supplied command.
 */
void
libpq_env_restore(void)
{
	while (hidden_count > 0)
	{
		hidden_count--;
		if (hidden[hidden_count].name != NULL && hidden[hidden_count].value != NULL)
			(void) setenv(hidden[hidden_count].name, hidden[hidden_count].value, 1);
		free(hidden[hidden_count].name);
		free(hidden[hidden_count].value);
	}
}

/*
 * Permanently remove libpq's variables from the environment, so that a server that the command
 * starts does not inherit them.  PGPORT is preserved, because it is the server's default port.
 */
void
libpq_env_unset_permanently(void)
{
	libpq_env_hide();
	for (int i = 0; i < hidden_count; i++)
	{
		if (hidden[i].name != NULL && strcmp(hidden[i].name, "PGPORT") != 0)
		{
			free(hidden[i].value);
			hidden[i].value = NULL;
		}
	}
	libpq_env_restore();
}

/*
 * Unset PGPORT if it is a list.  libpq accepts one, but the server exits even if its configuration
 * names a port.  Call this before executing a program that may run the server.
 */
void
libpq_env_drop_port_list(void)
{
	const char *port = getenv("PGPORT");

	if (port != NULL && strchr(port, ',') != NULL)
		unsetenv("PGPORT");
}

/*
 * Unset HOME if this user may not enter that directory, as after "su" or "sudo -E" from root.  libpq
 * would fail every TLS connection while it looks for ~/.postgresql/postgresql.crt.  Without HOME it
 * uses the home directory in the password database.
 */
void
libpq_env_drop_inaccessible_home(void)
{
	const char *home = getenv("HOME");

	if (home != NULL && access(home, X_OK) != 0 && errno == EACCES)
		unsetenv("HOME");
}
