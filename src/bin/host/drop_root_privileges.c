/*
 * drop_root_privileges.c
 *	  Drop root privileges, keeping a root helper process for systemctl.
 *
 * Root must not own a server or its files, but only root can restart a server that systemd manages.
 * If root runs a subcommand that works on a data directory, we therefore fork.  The child switches
 * to the owner of the data directory and executes the subcommand.  The parent stays root and serves
 * the child's requests on a socket pair: it starts, stops or restarts a systemd unit of that owner,
 * and renames the token file into place.
 *
 * Files named on the command line may be accessible to root only, so they are read or opened before
 * the fork.
 */
#include "local_server_control.h"

#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bin/base/file_io.h"

#define DEFAULT_OWNER	"postgres"
#define REQUEST_SIZE	256

/* asks the root helper to rename the token file into place; other requests are "ACTION UNIT" */
#define INSTALL_TOKEN_REQUEST		"keep token"

static int	helper_socket = -1;	/* connection to the root helper; -1 = none */
static const struct passwd *owner;
static const char *token_path = NULL;
static char *token_temp_path;	/* used until the token is completely written */
static int	token_fd = -1;

/*
 * Return the value of an option such as -D or --pgdata from a command line that has not been parsed
 * yet, or NULL if it is absent.  The last occurrence wins.
 */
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

/*
 * Return the owner of the directory or, if it does not exist yet, of its nearest existing ancestor.
 * If that is root, return the "postgres" user that packages create.  Returns NULL if there is no
 * such user.
 */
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

/* ---- root helper process ---- */

/*
 * Return true if the action is start, stop or restart and the unit is a well-formed service name
 * that is safe to put on a command line.
 */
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

/* Return a property of a systemd unit, or an empty string on failure. */
static const char *
get_unit_property(const char *property, const char *unit)
{
	const char *arguments[] = {SYSTEMCTL, "show", psprintf("--property=%s", property), "--value",
	unit, NULL};
	char	   *value;

	return ask_program(arguments, &value) && value != NULL ? value : "";
}

/* Return true if the process runs under the user ID of the data directory's owner. */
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
 * Return true if the systemd unit runs, or would run, as the owner of the data directory.
 *
 * Root must check this before controlling the unit.  The unit name is derived from files that the
 * unprivileged owner can modify, so it could name any service.  A stopped postgresql@ unit of
 * Debian is accepted although it has no User property: it starts the server as the owner of its
 * data directory.
 */
static bool
is_unit_of_owner(const char *unit)
{
	const char *pid = get_unit_property("MainPID", unit);

	if (atoi(pid) > 0)
		return runs_as_owner(pid);
	return strcmp(get_unit_property("User", unit), owner->pw_name) == 0 ||
		strncmp(unit, "postgresql@", 11) == 0;
}

/* Output callback: pass a message of systemctl on to the user. */
static bool
print_to_stderr(const char *line, void *arg)
{
	(void) arg;
	fprintf(stderr, "%s\n", line);
	return true;
}

static bool
run_systemctl(const char *action, const char *unit)
{
	const char *arguments[] = {SYSTEMCTL, "--no-ask-password", action, unit, NULL};

	return hear_program(arguments, print_to_stderr, NULL);
}

/*
 * Rename the temporary file with the join token into place; returns false on failure.  We replace
 * an existing file rather than write into it, because other users might have read permission on
 * that file or have it open.
 */
static bool
install_token_file(void)
{
	if (token_fd >= 0 && rename(token_temp_path, token_path) == 0)
		token_fd = -1;
	return token_fd < 0;
}

/* Validate and execute one request from the unprivileged child.  Returns true on success. */
static bool
execute_root_request(char *request)
{
	char	   *unit = strchr(request, ' ');

	if (strcmp(request, INSTALL_TOKEN_REQUEST) == 0)
		return install_token_file();
	if (unit == NULL)
		return false;
	*unit++ = '\0';
	return is_valid_systemctl_request(request, unit) && is_unit_of_owner(unit) &&
		run_systemctl(request, unit);
}

/*
 * Serve the child's requests until it closes the socket, then wait for it and return its exit code.
 */
static int
root_helper_main(int socket, pid_t pid)
{
	char		request[REQUEST_SIZE];
	ssize_t		length;
	int			status = 0;

	signal(SIGINT, SIG_IGN);	/* the child handles Ctrl-C, and we exit after it */
	while ((length = recv(socket, request, sizeof(request) - 1, 0)) > 0)
	{
		request[length] = '\0';
		(void) send(socket, execute_root_request(request) ? "y" : "n", 1, MSG_NOSIGNAL);
	}
	while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	return WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_DEGRADED;
}

/*
 * Create the temporary file for --token-file while we are still root.  Under sudo it is given to
 * the invoking user.  Exits on failure, before the subcommand has changed anything.
 */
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

/*
 * Replace each "@FILE" argument by the contents of that file, which may be readable by root only.
 */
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

/* ---- unprivileged process ---- */

/*
 * Irrevocably switch to the given user, and set HOME, USER and LOGNAME to match.  Exits on failure.
 */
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

/*
 * If running as root, fork a child that continues as the owner of the data directory (-D or
 * PGDATA).
 *
 * Returns -1 if the caller should go on to execute the subcommand: in the child, or if we did not
 * fork.  The parent acts as the root helper until the child exits, and returns the child's exit
 * code.
 */
int
fork_as_datadir_owner_if_root(int argc, char **argv)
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
		return -1;				/* the subcommand's refuse_root() call reports this */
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
			(void) unlink(token_temp_path);	/* the child never wrote a token */
		return code;
	}
	close(sockets[0]);
	helper_socket = sockets[1];
	switch_to_user(owner);
	pg_log_info("going on as user \"%s\"", owner->pw_name);
	return -1;
}

/*
 * Send a request to the root helper and wait for the reply.  Returns false if the request failed or
 * there is no helper.
 */
static bool
send_root_request(const char *verb, const char *argument)
{
	char		request[REQUEST_SIZE];
	char		answer = 'n';
	int			length = snprintf(request, sizeof(request), "%s%s", verb, argument);

	return helper_socket >= 0 && length < (int) sizeof(request) &&
		send(helper_socket, request, length, MSG_NOSIGNAL) == length &&
		recv(helper_socket, &answer, 1, 0) == 1 &&
		answer == 'y';
}

/*
 * Have the root helper run "systemctl ACTION UNIT", where the action is start, stop or restart.
 * Returns false if that fails or the command was not started by root.
 */
bool
root_helper_run_systemctl(const char *action, const char *unit)
{
	return send_root_request(psprintf("%s ", action), unit);
}

/*
 * Write the token to the --token-file that was opened before dropping root privileges.  Returns
 * false if "path" was not opened that way, in which case the caller must write it.  Exits if the
 * write fails.
 */
bool
write_token_to_preopened_file(const char *path, const char *text)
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
