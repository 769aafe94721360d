/*
 * cmd_sandbox.c
 *	  "pg_quorum sandbox": run a command against a temporary cluster.
 *
 * This file chooses the user, the directory and the addresses.  sandbox_processes.c describes the
 * processes that do the work.
 */
#include "sandbox.h"

#include <sys/un.h>
#include <unistd.h>

#include "shared/setting_classes.h"

#define DIRECTORY_TEMPLATE	"/pg_quorum-XXXXXX"
#define SOCKET_SUFFIX		".socket"
#define TMPDIR_LENGTH_MAX \
	(sizeof(((struct sockaddr_un *) NULL)->sun_path) - \
	 sizeof(DIRECTORY_TEMPLATE "/gamma" SOCKET_SUFFIX "/.s.PGSQL.65535"))

static const char help[] =
"pg_quorum sandbox: run a command, or your shell, against a temporary cluster.\n\n"
"Usage:\n  pg_quorum sandbox [OPTION]... [-- COMMAND [ARGUMENT]...]\n\n"
"      --drill=FAULT[,…]  repeat these faults until COMMAND ends: switchover, kill, freeze,\n"
"                         lost-reply, lost-host\n"
"      --set=NAME=VALUE   setting for the servers; may be repeated\n"
"      --witness          make the third member a witness\n"
"      --keep             keep the data and logs of the stopped servers\n\n"
"COMMAND gets DATABASE_URL (one host, which leads to the leader), libpq's variables,\n"
"DATABASE_PROXY_URL and PG_QUORUM_SANDBOX (the directory, in TMPDIR). Its background\n"
"processes end with it.\n\n"
"The exit code is that of COMMAND, or 1 if the cluster or the drill failed.\n";

/* Reject settings that lead outside the sandbox or have no effect.  Keep our library preloaded. */
static bool
option_add_sandbox_setting(const Option *option, char *value)
{
	Settings   *settings = option->target;
	const char *name;
	const char *libraries;

	settings_add_from_assignment(settings, value);
	name = settings->names[settings->count - 1];
	if (pgq_setting_is(name, SANDBOX_RESERVED))
		return refuse("setting \"%s\" cannot be changed in a sandbox",
					  "To choose names, addresses and files, use \"pg_quorum init\" and \"pg_quorum join\".",
					  name);
	if (pgq_setting_is(name, SETTINGS_IGNORED))
		return refuse("setting \"%s\" has no effect on the members of a cluster",
					  pg_strcasecmp(name, "recovery_min_apply_delay") == 0 ?
					  "To get stale reads, call pg_wal_replay_pause() on a standby." :
					  "Omit that setting.", name);
	libraries = settings_get(settings, "shared_preload_libraries");
	if (libraries != NULL && !library_list_has_pg_quorum(libraries))
		settings_add(settings, "shared_preload_libraries",
					 psprintf("%s%spg_quorum", libraries, libraries[0] != '\0' ? ", " : ""));
	return true;
}

static bool
choose_users(Sandbox *sandbox)
{
	const struct passwd *user = getpwuid(geteuid());

	if (user == NULL)
		return refuse("user ID %d has no name, which initdb requires",
					  "Add the user to /etc/passwd, or use nss_wrapper.", (int) geteuid());
	sandbox->user = pg_strdup(user->pw_name);
	if (geteuid() == 0 && (user = getpwnam("postgres")) == NULL && (user = getpwnam("nobody")) == NULL)
		return refuse("root needs the user \"postgres\" or \"nobody\" to run the servers",
					  "Create one with \"useradd postgres\".");
	sandbox->owner = *user;
	sandbox->owner.pw_name = pg_strdup(user->pw_name);
	return true;
}

/* Return true if the servers' owner can have Unix sockets below this directory. */
static bool
is_fit_for_sockets(const Sandbox *sandbox, const char *path)
{
	bool		fit = strlen(path) <= TMPDIR_LENGTH_MAX && strpbrk(path, ",\"\n") == NULL;

	if (geteuid() != 0)
		return fit;
	switch_effective_user(&sandbox->owner);
	fit &= euidaccess(path, X_OK) == 0 || errno != EACCES;
	switch_effective_user(NULL);
	return fit;
}

/* Create the private directory.  Returns false after logging an error. */
static bool
create_directory(Sandbox *sandbox)
{
	const char *given = getenv("TMPDIR");
	const char *parent = given != NULL && given[0] != '\0' ? absolute_path(given) : "/tmp";
	char	   *path;

	if (!is_fit_for_sockets(sandbox, parent))
	{
		pg_log_info("using /tmp, because user \"%s\" cannot create sockets in \"%s\"", sandbox->owner.pw_name, parent);
		parent = "/tmp";
	}
	path = mkdtemp(psprintf("%s" DIRECTORY_TEMPLATE, parent));
	if (path == NULL)
		return refuse("could not create a directory in \"%s\": %m", "Set TMPDIR to a writable directory.", parent);
	canonicalize_path(path);
	sandbox->directory = sandbox->owner.pw_dir = path;
	if (lchown(path, sandbox->owner.pw_uid, (gid_t) -1) == 0)
		return true;
	pg_log_error("could not change the owner of \"%s\": %m", path);
	(void) rmdir(path);
	return false;
}

/* Return a socket that is bound to *port, or exit.  If *port is 0, it is set to a free port. */
static int
bind_socket(const char *host, int *port)
{
	struct sockaddr_in address = sandbox_address(host, *port);
	socklen_t	size = sizeof(address);
	int			fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	int			on = 1;

	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
		bind(fd, (struct sockaddr *) &address, size) != 0 ||
		getsockname(fd, (struct sockaddr *) &address, &size) != 0)
		pg_fatal("could not reserve a port on %s: %m", host);
	*port = ntohs(address.sin_port);
	return fd;
}

/*
 * Choose the ports, and open that of the relay, or exit.  For each port, a socket stays bound to
 * all addresses, but never listens.  A member can therefore use the port, but the kernel assigns it
 * to no other program, not even while that member is down.
 */
static void
reserve_ports(Sandbox *sandbox)
{
	for (int i = 0; i < SANDBOX_MEMBERS; i++)
		(void) bind_socket("0.0.0.0", &sandbox->members[i].quorum_port);
	(void) bind_socket("0.0.0.0", &sandbox->port);
	sandbox->relay_socket = bind_socket(SANDBOX_RELAY_HOST, &sandbox->port);
	if (listen(sandbox->relay_socket, SOMAXCONN) != 0)
		pg_fatal("could not listen on %s: %m", SANDBOX_RELAY_HOST);
}

/*
 * Entry point of "pg_quorum sandbox".  Returns the exit code.
 */
int
cmd_sandbox(int argc, char **argv)
{
	static Sandbox sandbox = {
		.members = {{.name = "alpha", .host = SANDBOX_FIRST_HOST},
		{.name = "beta", .host = "127.0.0.3"}, {.name = "gamma", .host = "127.0.0.4"}}
	};
	const Option options[] = {
		{"drill", 0, required_argument | OPTION_ONLY_ONCE, drill_option_set_faults, &sandbox.faults},
		REPEATABLE("set", 0, option_add_sandbox_setting, &sandbox.settings),
		FLAG("witness", 0, &sandbox.witness),
		FLAG("keep", 0, &sandbox.keep),
		END_OF_OPTIONS
	};

	settings_add(&sandbox.settings, "quorum.allow_drills", "on");
	settings_add(&sandbox.settings, "max_connections", "250");	/* for parallel test runners */

	/* A killed server would leave files in /dev/shm, which is also very small in a container. */
	settings_add(&sandbox.settings, "dynamic_shared_memory_type", "mmap");
	read_options(argc, argv, options, help, COMMAND_ARGUMENTS);
	sandbox.command = argv + optind;
	sandbox.password = random_hex(16);
	sandbox.progress = alloc_shared_memory(sizeof(SandboxProgress));
	sandbox.server_count = sandbox.witness ? SANDBOX_MEMBERS - 1 : SANDBOX_MEMBERS;
	reserve_ports(&sandbox);
	if (!choose_users(&sandbox) || !create_directory(&sandbox))
		return EXIT_DEGRADED;
	for (int i = 0; i < SANDBOX_MEMBERS; i++)
		sandbox.members[i].directory = psprintf("%s/%s", sandbox.directory, sandbox.members[i].name);

	/* The name of a Unix socket contains only the port, so each server needs its own directory. */
	for (int i = 0; i < sandbox.server_count; i++)
		sandbox.members[i].socket_directory = i == 0 ? sandbox.directory :
			psprintf("%s" SOCKET_SUFFIX, sandbox.members[i].directory);
	sandbox_environment_set(&sandbox);
	return sandbox_run(&sandbox);
}
