/*
 * sandbox_environment.c
 *	  The environment variables of a sandbox's command, and the shell that runs without a command.
 */
#include "sandbox.h"

#include <signal.h>

#include "bin/base/child_command_watchdog.h"
#include "bin/cluster/client_config_formats.h"
#include "shared/libpq_env.h"

#define PROMPT	"(sandbox) "

static const char things_to_try[] =
"A cluster of three is running. It stops when you leave this shell. Try:\n\n"
"  pg_quorum status\n"
"  psql -c 'SELECT name, role, lag_bytes FROM quorum.members'\n"
"  psql -c \"SELECT quorum.drill('kill')\"\n"
"  pg_quorum history\n"
"  pg_quorum drill\n"
"  echo $DATABASE_URL\n\n"
"This shell has not read your startup files, because they might select another server.\n\n";

static const char *
format_url(const Sandbox *sandbox, const char *user, const char *host)
{
	PQExpBuffer url = createPQExpBuffer();

	appendPQExpBufferStr(url, "postgresql://");
	append_percent_encoded(url, user);
	appendPQExpBuffer(url, ":%s@%s:%d/" SANDBOX_DATABASE, sandbox->password, host, sandbox->port);
	return url->data;
}

/* Replace every variable that could lead a client to another server. */
void
sandbox_environment_set(const Sandbox *sandbox)
{
	static const char *const foreign[] = {"PGDATA", "PGCLUSTER", "PG_QUORUM_TOKEN",
	SANDBOX_RELAY_ONLY_VARIABLE};
	const char *hosts = SANDBOX_RELAY_HOST;
	char	   *bindir = pg_strdup(program_path);
	const char *proxy = sandbox->members[1].host;

	libpq_env_unset_permanently();
	for (size_t i = 0; i < lengthof(foreign); i++)
		unsetenv(foreign[i]);

	/* A client that bypassed the relay would escape the faults that the relay causes. */
	if (sandbox->faults.needs_sandbox)
	{
		setenv(SANDBOX_RELAY_ONLY_VARIABLE, "1", 1);
		proxy = SANDBOX_RELAY_HOST;
	}

	/* The members follow the relay, for clients that request a standby. */
	for (int i = 0; i < sandbox->server_count; i++)
		hosts = psprintf("%s,%s", hosts, sandbox->members[i].host);
	setenv("PGHOST", hosts, 1);
	setenv("PGPORT", psprintf("%d", sandbox->port), 1);
	setenv("PGDATABASE", SANDBOX_DATABASE, 1);
	setenv("PGUSER", sandbox->user, 1);
	setenv("PGPASSWORD", sandbox->password, 1);
	setenv("PGPASSFILE", psprintf("%s/pgpass", sandbox->directory), 1); /* for pgjdbc */
	setenv("PGTARGETSESSIONATTRS", "primary", 1);
	setenv("PGCONNECT_TIMEOUT", "10", 1);	/* the relay holds a connection during a failover */
	setenv("DATABASE_URL", format_url(sandbox, sandbox->user, SANDBOX_RELAY_HOST), 1);
	setenv("DATABASE_PROXY_URL", format_url(sandbox, SANDBOX_PROXY_USER, proxy), 1);
	setenv(SANDBOX_VARIABLE, sandbox->directory, 1);
	get_parent_directory(bindir);
	setenv("PATH", psprintf("%s:%s", bindir, getenv("PATH") != NULL ? getenv("PATH") : "/usr/bin:/bin"), 1);
}

/*
 * Return the command line of the user's shell, and set its prompt.
 *
 * The shell reads no startup file.  Setting our variables again after such a file would not be
 * enough, because an alias or a prompt hook can select a server too.  If we do not know how to
 * start the user's shell that way, we use sh.
 */
static char **
prepare_shell(void)
{
	static const char *const hooks[] = {"ENV", "BASH_ENV", "PROMPT_COMMAND", "PROMPT"};
	static struct
	{
		const char *prompt;
		char	   *arguments[5];
	}			shells[] = {
		{PROMPT "\\w\\$ ", {"bash", "--norc"}},
		{PROMPT "%~%# ", {"zsh", "--no-rcs"}},
		{"", {"fish", "--no-config", "--init-command",
		"function fish_prompt; printf '" PROMPT "%s> ' (prompt_pwd); end"}}
	};
	static char *sh[] = {"/bin/sh", NULL};
	char	   *path = getenv("SHELL");

	for (size_t i = 0; i < lengthof(hooks); i++)
		unsetenv(hooks[i]);

	/* Without the user's settings, bash would shorten the history file to its default size. */
	setenv("HISTFILE", "", 1);
	for (size_t i = 0; path != NULL && i < lengthof(shells); i++)
	{
		if (strcmp(get_progname(path), shells[i].arguments[0]) != 0)
			continue;
		setenv("PS1", shells[i].prompt, 1);
		shells[i].arguments[0] = path;
		return shells[i].arguments;
	}
	setenv("PS1", PROMPT "$ ", 1);
	return sh;
}

/* Replace this process with the sandbox's command, or with a shell.  Does not return. */
void
sandbox_environment_exec(const Sandbox *sandbox)
{
	if (sandbox->command[0] == NULL)
		fputs(things_to_try, stderr);
	(void) signal(SIGPIPE, SIG_DFL);
	exec_command_or_exit(sandbox->command[0] != NULL ? sandbox->command : prepare_shell());
}
