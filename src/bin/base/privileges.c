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

#define USUAL_OWNER		"postgres"
#define REQUEST_SIZE	256

#define KEEP_TOKEN		"keep token"	/* besides "action unit" */

static int	line = -1;			/* to the process that has the rights */
static const struct passwd *owner;
static const char *kept_path = NULL;
static char *kept_temporary;	/* until the token is written whole */
static int	kept_file = -1;

/* The value of -D, --pgdata=… or such an option; NULL = it is not there. */
static const char *
option_value(int argc, char **argv, const char *name, char letter)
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
find_owner(const char *directory)
{
	char	   *path = absolute_path(directory);
	struct stat is;

	while (path[0] != '\0' && stat(path, &is) != 0)
		*strrchr(path, '/') = '\0';
	if (path[0] != '\0' && is.st_uid != 0)
		return getpwuid(is.st_uid);
	return getpwnam(USUAL_OWNER);
}

/* ---- with the rights ------------------------------------------------------------------------- */

static bool
is_allowed(const char *action, const char *unit)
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

/* What systemd says about a unit whose name is_allowed(); "" = nothing. */
static void
show_unit(const char *property, const char *unit, char *value, size_t size)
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

	show_unit("MainPID", unit, value, sizeof(value));
	if (atoi(value) > 0)
		return runs_as_owner(value);
	show_unit("User", unit, value, sizeof(value));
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
keep_token(void)
{
	if (kept_file >= 0 && rename(kept_temporary, kept_path) == 0)
		kept_file = -1;
	return kept_file < 0;
}

static bool
answer_request(char *request)
{
	char	   *unit = strchr(request, ' ');

	if (strcmp(request, KEEP_TOKEN) == 0)
		return keep_token();
	if (unit == NULL)
		return false;
	*unit++ = '\0';
	return is_allowed(request, unit) && is_unit_of_owner(unit) && run_systemctl(request, unit);
}

/* One request at a time until the other end is closed. */
static int
serve(int socket, pid_t pid)
{
	char		request[REQUEST_SIZE];
	ssize_t		length;
	int			status = 0;

	signal(SIGINT, SIG_IGN);	/* the other process ends by itself */
	while ((length = recv(socket, request, sizeof(request) - 1, 0)) > 0)
	{
		request[length] = '\0';
		(void) send(socket, answer_request(request) ? "y" : "n", 1, MSG_NOSIGNAL);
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

	kept_path = path;
	kept_temporary = psprintf("%s.pg_quorum.tmp", path);
	if (lstat(path, &before) == 0 && !S_ISREG(before.st_mode))
		pg_fatal("could not write \"%s\": it is no ordinary file", path);
	(void) unlink(kept_temporary);
	kept_file = open(kept_temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (kept_file < 0 ||
		(user != NULL && fchown(kept_file, (uid_t) atoi(user), (gid_t) -1) != 0))
		pg_fatal("could not write \"%s\": %m", path);
}

/* "@FILE" becomes what the file says. */
static void
read_token_files(int argc, char **argv)
{
	for (int i = 1; i < argc; i++)
	{
		char	   *text = argv[i][0] == '@' ? file_read_typed(argv[i] + 1) : NULL;

		if (text != NULL)
			argv[i] = text;
	}
}

/* ---- without them ---------------------------------------------------------------------------- */

static void
become(const struct passwd *owner)
{
	if (initgroups(owner->pw_name, owner->pw_gid) != 0 || setgid(owner->pw_gid) != 0 ||
		setuid(owner->pw_uid) != 0 || setuid(0) == 0)
		pg_fatal("could not become user \"%s\": %m", owner->pw_name);
	setenv("HOME", owner->pw_dir, 1);
	setenv("USER", owner->pw_name, 1);
	setenv("LOGNAME", owner->pw_name, 1);
}

int
rights_drop(int argc, char **argv)
{
	const char *directory = option_value(argc, argv, "pgdata", 'D');
	const char *token_file = option_value(argc, argv, "token-file", '\0');
	int			sockets[2];
	pid_t		pid;

	if (directory == NULL)
		directory = getenv("PGDATA");
	if (geteuid() != 0 || directory == NULL)
		return -1;
	owner = find_owner(directory);
	if (owner == NULL || owner->pw_uid == 0)
		return -1;				/* refuse_root() says what to do */
	if (token_file != NULL)
		open_token_file(token_file);
	read_token_files(argc, argv);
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
		code = serve(sockets[0], pid);
		if (kept_file >= 0)
			(void) unlink(kept_temporary);	/* nothing was written */
		return code;
	}
	close(sockets[0]);
	line = sockets[1];
	become(owner);
	pg_log_info("going on as user \"%s\"", owner->pw_name);
	return -1;
}

static bool
ask_rights(const char *what, const char *name)
{
	char		request[REQUEST_SIZE];
	char		answer = 'n';
	int			length = snprintf(request, sizeof(request), "%s%s", what, name);

	return line >= 0 && length < (int) sizeof(request) &&
		send(line, request, length, MSG_NOSIGNAL) == length && recv(line, &answer, 1, 0) == 1 &&
		answer == 'y';
}

bool
rights_systemctl(const char *action, const char *unit)
{
	return ask_rights(psprintf("%s ", action), unit);
}

bool
rights_write_token(const char *path, const char *text)
{
	size_t		length = strlen(text);

	if (kept_path == NULL || strcmp(path, kept_path) != 0)
		return false;
	if (ftruncate(kept_file, 0) != 0 || lseek(kept_file, 0, SEEK_SET) != 0 ||
		write(kept_file, text, length) != (ssize_t) length || fsync(kept_file) != 0 ||
		!ask_rights(KEEP_TOKEN, ""))
		pg_fatal("could not write \"%s\": %m", path);
	return true;
}
