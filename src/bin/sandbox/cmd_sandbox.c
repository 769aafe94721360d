/*
 * cmd_sandbox.c
 *	  "pg_quorum sandbox": run a command against a temporary cluster.
 *
 * This file chooses the user, the directory, the ports and the environment.  sandbox_processes.c
 * describes the processes that do the work.
 */
#include "sandbox.h"

#include <arpa/inet.h>
#include <sys/mman.h>
#include <sys/un.h>
#include <unistd.h>

#include "bin/cluster/client_config_formats.h"
#include "shared/libpq_env.h"

#define DIRECTORY_TEMPLATE	"/pg_quorum-XXXXXX"
#define TMPDIR_LENGTH_MAX \
	(sizeof(((struct sockaddr_un *) NULL)->sun_path) - sizeof(DIRECTORY_TEMPLATE "/.s.PGSQL.65535"))

static const char help[] =
"pg_quorum sandbox: run a command, or your shell, against a temporary cluster.\n\n"
"Usage:\n  pg_quorum sandbox [OPTION]... [-- COMMAND [ARGUMENT]...]\n\n"
"      --drill=FAULT[,…]  repeat these faults until COMMAND ends: switchover, kill, freeze\n"
"      --set=NAME=VALUE   setting for the servers; may be repeated\n"
"      --witness          make the third member a witness\n"
"      --keep             keep the data and logs of the stopped servers\n\n"
"COMMAND gets libpq's variables, DATABASE_URL, DATABASE_PROXY_URL (one host) and\n"
"PG_QUORUM_SANDBOX (the directory, in TMPDIR). Its background processes end with it.\n\n"
"The exit code is that of COMMAND, or 1 if the cluster or the drill failed.\n";

/* Reject settings that would lead outside the sandbox, and keep our library preloaded. */
static bool
option_add_sandbox_setting(const Option *option, char *value)
{
	static const char *const reserved[] = {"port", "listen_addresses", "unix_socket_directories",
		"data_directory", "config_file", "hba_file", "ident_file", "external_pid_file",
	"primary_conninfo", "quorum.node_name", "quorum.address", "quorum.listen_all"};
	Settings   *settings = option->target;
	const char *libraries;

	settings_add_from_assignment(settings, value);
	for (size_t i = 0; i < lengthof(reserved); i++)
		if (settings_get(settings, reserved[i]) != NULL)
			return refuse("setting \"%s\" cannot be changed in a sandbox",
						  "To choose names, addresses and files, use \"pg_quorum init\" and \"pg_quorum join\".",
						  reserved[i]);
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

/*
 * Return a free port, or exit.  The socket stays bound but never listens.  A member can therefore
 * use the port, but the kernel assigns it to no other program, not even while that member is down.
 */
static int
reserve_port(void)
{
	struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t	size = sizeof(address);
	int			fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	int			on = 1;

	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
		bind(fd, (struct sockaddr *) &address, size) != 0 ||
		getsockname(fd, (struct sockaddr *) &address, &size) != 0)
		pg_fatal("could not reserve a port on %s: %m", SANDBOX_HOST);
	return ntohs(address.sin_port);
}

/* Replace every variable that could lead a client to another server. */
static void
set_client_environment(const Sandbox *sandbox)
{
	static const char *const foreign[] = {"PGDATA", "PGCLUSTER", "PG_QUORUM_TOKEN"};
	PQExpBuffer url = createPQExpBuffer();
	const char *hosts = "";
	const char *ports = "";
	char	   *bindir = pg_strdup(program_path);

	libpq_env_unset_permanently();
	for (size_t i = 0; i < lengthof(foreign); i++)
		unsetenv(foreign[i]);
	append_percent_encoded(url, sandbox->user);
	appendPQExpBuffer(url, ":%s", sandbox->password);
	for (int i = 0; i < SANDBOX_MEMBERS && sandbox->members[i].pg_port != 0; i++)
	{
		hosts = psprintf("%s," SANDBOX_HOST, hosts);
		ports = psprintf("%s,%d", ports, sandbox->members[i].pg_port);
		appendPQExpBuffer(url, "%c" SANDBOX_HOST ":%d", i == 0 ? '@' : ',', sandbox->members[i].pg_port);
	}
	setenv("PGHOST", hosts + 1, 1);
	setenv("PGPORT", ports + 1, 1);
	setenv("PGDATABASE", SANDBOX_DATABASE, 1);
	setenv("PGUSER", sandbox->user, 1);
	setenv("PGPASSWORD", sandbox->password, 1);
	setenv("PGPASSFILE", psprintf("%s/pgpass", sandbox->directory), 1); /* for pgjdbc */
	setenv("PGTARGETSESSIONATTRS", "primary", 1);
	setenv("PGCONNECT_TIMEOUT", "3", 1);
	setenv("DATABASE_URL", psprintf("postgresql://%s/" SANDBOX_DATABASE "?target_session_attrs=read-write", url->data), 1);
	setenv("DATABASE_PROXY_URL", psprintf("postgresql://" SANDBOX_PROXY_USER ":%s@" SANDBOX_HOST ":%d/" SANDBOX_DATABASE,
										  sandbox->password, sandbox->members[1].pg_port), 1);
	setenv("PG_QUORUM_SANDBOX", sandbox->directory, 1);
	get_parent_directory(bindir);
	setenv("PATH", psprintf("%s:%s", bindir, getenv("PATH") != NULL ? getenv("PATH") : "/usr/bin:/bin"), 1);
}

/*
 * Entry point of "pg_quorum sandbox".  Returns the exit code.
 */
int
cmd_sandbox(int argc, char **argv)
{
	static Sandbox sandbox = {.members = {{.name = "alpha"}, {.name = "beta"}, {.name = "gamma"}}};
	const Option options[] = {
		{"drill", 0, required_argument | OPTION_ONLY_ONCE, drill_option_set_faults, &sandbox.faults},
		REPEATABLE("set", 0, option_add_sandbox_setting, &sandbox.settings),
		FLAG("witness", 0, &sandbox.witness),
		FLAG("keep", 0, &sandbox.keep),
		END_OF_OPTIONS
	};

	settings_add(&sandbox.settings, "quorum.allow_drills", "on");

	/* A killed server would leave files in /dev/shm, which is also very small in a container. */
	settings_add(&sandbox.settings, "dynamic_shared_memory_type", "mmap");
	read_options(argc, argv, options, help, COMMAND_ARGUMENTS);
	sandbox.command = argv + optind;
	sandbox.password = random_hex(16);
	sandbox.progress = mmap(NULL, sizeof(SandboxProgress), PROT_READ | PROT_WRITE,
							MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (sandbox.progress == MAP_FAILED)
		pg_fatal("out of memory");
	for (int i = 0; i < SANDBOX_MEMBERS; i++)
	{
		sandbox.members[i].quorum_port = reserve_port();
		if (!sandbox.witness || i < SANDBOX_MEMBERS - 1)
			sandbox.members[i].pg_port = reserve_port();
	}
	if (!choose_users(&sandbox) || !create_directory(&sandbox))
		return EXIT_DEGRADED;
	for (int i = 0; i < SANDBOX_MEMBERS; i++)
		sandbox.members[i].directory = psprintf("%s/%s", sandbox.directory, sandbox.members[i].name);
	settings_add(&sandbox.settings, "unix_socket_directories", sandbox.directory);
	set_client_environment(&sandbox);
	return sandbox_run(&sandbox);
}
