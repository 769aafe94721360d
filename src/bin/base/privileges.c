/*
 * privileges.c
 *	  What root has typed runs as the owner of the server, and asks root for systemctl only.
 *
 * Neither a server nor its files may belong to root, and where systemd runs a server only root may
 * restart it.  So the command goes on in a process without rights.  The one that keeps them starts,
 * stops and restarts units, and nothing else.  Files of root that are named on the command line are
 * read, or opened, before.
 */
#include "command.h"

#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "file_io.h"

#define DEFAULT_OWNER		"postgres"
#define REQUEST_SIZE	256

#define INSTALL_TOKEN_REQUEST		"keep token"	/* besides "action unit" */

static int	helper_socket = -1;			/* to the process that has the rights */
static const struct passwd *owner;
static const char *token_path = NULL;
static char *token_temp_path;	/* until the token is written whole */
static int	token_fd = -1;

/* The value of -D, --pgdata=… or such an option; NULL = it is not there. */
static const char *
find_option_value(int argc, char **argv, const char *name, char letter)
{
	size_t		length = strlen(name);
	const char *value = NULL;

	for (int i = 1; i < argc; i++)
	{
		if (strncmp(argv[i], "--", 2) == 0 && strncmp(argv[i] + 2, name, length) == 0)
		{
			if (argv[i][2 + length] == '=')
				value = argv[i] + 3 + length;
			else if (argv[i][2 + length] == '\0' && i + 1 < argc)
				value = argv[i + 1];
		}
		else if (letter != '\0' && argv[i][0] == '-' && argv[i][1] == letter)
			value = argv[i][2] != '\0' ? argv[i] + 2 : i + 1 < argc ? argv[i + 1] : value;
	}
	return value;
}

/* Of the directory, or of what it will be made in; as packages have it where that is root's. */
static const struct passwd *
find_directory_owner(const char *directory)
{
	char	   *path = absolute_path(directory);
	struct stat st;

	while (path[0] != '\0' && stat(path, &st) != 0)
		*strrchr(path, '/') = '\0';
	if (path[0] != '\0' && st.st_uid != 0)
		return getpwuid(st.st_uid);
	return getpwnam(DEFAULT_OWNER);
}

/* ---- with the rights ------------------------------------------------------------------------- */

static bool
is_valid_systemctl_request(const char *action, const char *unit)
{
	static const char *const actions[] = {"start", "stop", "restart"};
	size_t		length = strlen(unit);

	if (unit[0] == '-' || length < 9 || strcmp(unit + length - 8, ".service") != 0 ||
		strspn(unit, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789@:._\\-") != length)
		return false;
	for (size_t i = 0; i < lengthof(actions); i++)
	{
		if (strcmp(action, actions[i]) == 0)
			return true;
	}
	return false;
}

/* What systemd says about a unit whose name is_valid_systemctl_request(); "" = nothing. */
static void
get_unit_property(const char *property, const char *unit, char *value, size_t size)
{
	FILE	   *output = popen(psprintf("systemctl show --property=%s --value '%s'", property, unit),
							   "r");

	if (output == NULL || fgets(value, (int) size, output) == NULL)
		value[0] = '\0';
	value[strcspn(value, "\n")] = '\0';
	if (output != NULL)
		pclose(output);
}

static bool
runs_as_owner(const char *pid)
{
	FILE	   *status = fopen(psprintf("/proc/%s/status", pid), "r");
	char		text[REQUEST_SIZE];
	unsigned int user = 0;
	bool		found = false;

	while (status != NULL && !found && fgets(text, sizeof(text), status) != NULL)
		found = sscanf(text, "Uid: %u", &user) == 1;
	if (status != NULL)
		fclose(status);
	return found && user == owner->pw_uid;
}

/*
 * The name of the unit comes from files of the owner, who could write that of any other there.  At
 * rest Debian's units are root's, and start a server as the owner of its data.
 */
static bool
is_unit_of_owner(const char *unit)
{
	char		value[REQUEST_SIZE];

	get_unit_property("MainPID", unit, value, sizeof(value));
	if (atoi(value) > 0)
		return runs_as_owner(value);
	get_unit_property("User", unit, value, sizeof(value));
	return strcmp(value, owner->pw_name) == 0 || strncmp(unit, "postgresql@", 11) == 0;
}

static bool
run_systemctl(const char *action, const char *unit)
{
	pid_t		pid = fork();
	int			status = 1;

	if (pid == 0)
	{
		execlp("systemctl", "systemctl", "--no-ask-password", action, unit, (char *) NULL);
		_exit(127);
	}
	while (pid > 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	return pid > 0 && WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

/* In place of an older file, which others may be allowed to read, or have open. */
static bool
install_token_file(void)
{
	if (token_fd >= 0 && rename(token_temp_path, token_path) == 0)
		token_fd = -1;
	return token_fd < 0;
}

static bool
execute_root_request(char *request)
{
	char	   *unit = strchr(request, ' ');

	if (strcmp(request, INSTALL_TOKEN_REQUEST) == 0)
		return install_token_file();
	if (unit == NULL)
		return false;
	*unit++ = '\0';
	return is_valid_systemctl_request(request, unit) && is_unit_of_owner(unit) && run_systemctl(request, unit);
}

/* One request at a time until the other end is closed. */
static int
root_helper_main(int socket, pid_t pid)
{
	char		request[REQUEST_SIZE];
	ssize_t		length;
	int			status = 0;

	signal(SIGINT, SIG_IGN);	/* the other process ends by itself */
	while ((length = recv(socket, request, sizeof(request) - 1, 0)) > 0)
	{
		request[length] = '\0';
		(void) send(socket, execute_root_request(request) ? "y" : "n", 1, MSG_NOSIGNAL);
	}
	while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	return WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_DEGRADED;
}

/* The token is for whoever has typed the command.  What cannot be written is told at once. */
static void
open_token_file(const char *path)
{
	const char *user = getenv("SUDO_UID");
	struct stat before;

	token_path = path;
	token_temp_path = psprintf("%s.pg_quorum.tmp", path);
	if (lstat(path, &before) == 0 && !S_ISREG(before.st_mode))
		pg_fatal("could not write \"%s\": it is no ordinary file", path);
	(void) unlink(token_temp_path);
	token_fd = open(token_temp_path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (token_fd < 0 ||
		(user != NULL && fchown(token_fd, (uid_t) atoi(user), (gid_t) -1) != 0))
		pg_fatal("could not write \"%s\": %m", path);
}

/* "@FILE" becomes what the file says. */
static void
expand_file_arguments(int argc, char **argv)
{
	for (int i = 1; i < argc; i++)
	{
		char	   *text = argv[i][0] == '@' ? file_read_normalized(argv[i] + 1) : NULL;

		if (text != NULL)
			argv[i] = text;
	}
}

/* ---- without them ---------------------------------------------------------------------------- */

static void
switch_to_user(const struct passwd *owner)
{
	if (initgroups(owner->pw_name, owner->pw_gid) != 0 || setgid(owner->pw_gid) != 0 ||
		setuid(owner->pw_uid) != 0 || setuid(0) == 0)
		pg_fatal("could not become user \"%s\": %m", owner->pw_name);
	setenv("HOME", owner->pw_dir, 1);
	setenv("USER", owner->pw_name, 1);
	setenv("LOGNAME", owner->pw_name, 1);
}

int
privileges_drop(int argc, char **argv)
{
	const char *directory = find_option_value(argc, argv, "pgdata", 'D');
	const char *token_file = find_option_value(argc, argv, "token-file", '\0');
	int			sockets[2];
	pid_t		pid;

	if (directory == NULL)
		directory = getenv("PGDATA");
	if (geteuid() != 0 || directory == NULL)
		return -1;
	owner = find_directory_owner(directory);
	if (owner == NULL || owner->pw_uid == 0)
		return -1;				/* refuse_root() says what to do */
	if (token_file != NULL)
		open_token_file(token_file);
	expand_file_arguments(argc, argv);
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) != 0)
		pg_fatal("could not create a socket: %m");
	fflush(NULL);
	pid = fork();
	if (pid < 0)
		pg_fatal("could not start another process: %m");
	if (pid > 0)
	{
		int			code;

		close(sockets[1]);
		code = root_helper_main(sockets[0], pid);
		if (token_fd >= 0)
			(void) unlink(token_temp_path);	/* nothing was written */
		return code;
	}
	close(sockets[0]);
	helper_socket = sockets[1];
	switch_to_user(owner);
	pg_log_info("going on as user \"%s\"", owner->pw_name);
	return -1;
}

static bool
send_root_request(const char *verb, const char *argument)
{
	char		request[REQUEST_SIZE];
	char		answer = 'n';
	int			length = snprintf(request, sizeof(request), "%s%s", verb, argument);

	return helper_socket >= 0 && length < (int) sizeof(request) &&
		send(helper_socket, request, length, MSG_NOSIGNAL) == length && recv(helper_socket, &answer, 1, 0) == 1 &&
		answer == 'y';
}

bool
privileged_systemctl(const char *action, const char *unit)
{
	return send_root_request(psprintf("%s ", action), unit);
}

bool
privileged_write_token(const char *path, const char *text)
{
	size_t		length = strlen(text);

	if (token_path == NULL || strcmp(path, token_path) != 0)
		return false;
	if (ftruncate(token_fd, 0) != 0 || lseek(token_fd, 0, SEEK_SET) != 0 ||
		write(token_fd, text, length) != (ssize_t) length || fsync(token_fd) != 0 ||
		!send_root_request(INSTALL_TOKEN_REQUEST, ""))
		pg_fatal("could not write \"%s\": %m", path);
	return true;
}
