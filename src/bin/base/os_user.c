/*
 * os_user.c
 *	  Switch from root to the operating system user that owns a server or a witness.
 *
 * Root must not own a server or its files, and usually has no database role.  The command and the
 * witness program therefore act as the owner if root runs them.  The results of the lookups are in
 * the static buffer of getpwuid().
 *
 * The owner can place symbolic links in its directories.  Root follows such a link only to a file
 * of the same user, or the owner could direct root to any file or account.
 */
#include "os_user.h"

#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#define DEFAULT_OWNER	"postgres"
#define LINKS_MAX		40		/* the kernel's limit for one path */
#define O_LOOKUP		(O_PATH | O_CLOEXEC)

/*
 * Resolve a path one component at a time, following only the links of root, and return an O_PATH
 * descriptor.  Returns -1 with errno set if a component is missing or is another user's link.  In
 * any case, *last describes the last component that was reached.
 */
static int
resolve_path(const char *path, struct stat *last)
{
	char	   *rest = pg_strdup(path);
	int			fd = open(path[0] == '/' ? "/" : ".", O_LOOKUP);

	*last = (struct stat) {0};
	for (int links = 0; fd >= 0 && rest != NULL;)
	{
		const char *name = strsep(&rest, "/");
		char		target[MAXPGPATH] = "";
		struct statfs system;

		/* The links in /proc are the kernel's own, and may have no path as their target. */
		bool		in_proc = fstatfs(fd, &system) == 0 && system.f_type == PROC_SUPER_MAGIC;
		int			next = openat(fd, name[0] != '\0' ? name : ".",
								  O_LOOKUP | (in_proc ? 0 : O_NOFOLLOW));

		if (next >= 0 && fstat(next, last) == 0 && S_ISLNK(last->st_mode))
		{
			bool		follow = last->st_uid == 0 && ++links <= LINKS_MAX &&
				readlinkat(next, "", target, sizeof(target) - 1) > 0;

			close(next);
			errno = ELOOP;
			next = follow ? openat(fd, target[0] == '/' ? "/" : ".", O_LOOKUP) : -1;
			rest = rest != NULL ? psprintf("%s/%s", target, rest) : pg_strdup(target);
		}
		close(fd);
		fd = next;
	}
	return fd;
}

/*
 * Open an existing file, like open().  For root, log a warning and fail with EACCES if another
 * user's symbolic link leads to a file that this user does not own.
 */
int
open_checking_links(const char *path, int flags)
{
	struct stat last;
	struct stat target;
	char		resolved[32];
	int			fd;
	int			result;

	if (geteuid() != 0)
		return open(path, flags | O_CLOEXEC);
	fd = resolve_path(path, &last);
	if (fd < 0 && S_ISLNK(last.st_mode) && last.st_uid != 0 && (fd = open(path, O_LOOKUP)) >= 0 &&
		(fstat(fd, &target) != 0 || target.st_uid != last.st_uid))
	{
		pg_log_warning("root does not follow a symbolic link of user ID %d in \"%s\"",
					   (int) last.st_uid, path);
		pg_log_warning_hint("If the link is intended, specify its target instead.");
		close(fd);
		errno = EACCES;
		return -1;
	}
	if (fd < 0)
		return -1;
	snprintf(resolved, sizeof(resolved), "/proc/self/fd/%d", fd);
	result = open(resolved, flags | O_CLOEXEC);
	close(fd);
	return result;
}

/*
 * Open a file for reading, like fopen(), with the checks of open_checking_links().
 */
FILE *
fopen_checking_links(const char *path)
{
	int			fd;

	if (geteuid() != 0)
		return fopen(path, "r");
	fd = open_checking_links(path, O_RDONLY);
	return fd >= 0 ? fdopen(fd, "r") : NULL;
}

/*
 * Open the directory that contains "path" with open_checking_links(), for use with openat() and
 * similar calls.  Sets *name to the last component of the path.
 */
int
open_parent_directory(const char *path, const char **name)
{
	const char *slash = strrchr(path, '/');

	*name = slash != NULL ? slash + 1 : path;
	return open_checking_links(psprintf("%.*s.", (int) (*name - path), path), O_PATH | O_DIRECTORY);
}

/*
 * Return the owner of the directory or, if it does not exist yet, of its nearest existing ancestor.
 * A user who owns a symbolic link in the path counts as the owner.  If the owner is root, return
 * the "postgres" user that packages create.  Exits if there is no such user.
 */
const struct passwd *
find_directory_owner_or_exit(const char *subcommand, const char *directory)
{
	struct stat last;
	int			fd = resolve_path(absolute_path(directory), &last);
	const struct passwd *owner = last.st_uid != 0 ? getpwuid(last.st_uid) : getpwnam(DEFAULT_OWNER);

	if (fd >= 0)
		close(fd);
	if (owner != NULL && owner->pw_uid != 0)
		return owner;
	pg_log_error("\"%s %s\" cannot be run as root: directory \"%s\" must belong to a non-root user", progname, subcommand,
				 directory);
	pg_log_error_hint("If started by root, the command runs as the owner of the directory. Create the "
					  "directory for the user that will own the server: install -d -m 0700 -o USER %s",
					  directory);
	exit(EXIT_USAGE);
}

/*
 * Return the owner of the Unix socket that libpq would use for this host and port, which is the
 * user that runs the server.  NULL or an empty string selects libpq's built-in default.  Returns
 * NULL if there is no such socket, or if it belongs to root or to an unknown user.
 */
const struct passwd *
find_socket_owner(const char *host, const char *port)
{
	char		path[MAXPGPATH];
	struct stat st;

	snprintf(path, sizeof(path), "%s/.s.PGSQL.%s",
			 host != NULL && host[0] != '\0' ? host : DEFAULT_PGSOCKET_DIR,
			 port != NULL && port[0] != '\0' ? port : DEF_PGPORT_STR);
	return path[0] == '/' && lstat(path, &st) == 0 && S_ISSOCK(st.st_mode) && st.st_uid != 0 ?
		getpwuid(st.st_uid) : NULL;
}

/*
 * Irrevocably switch to the given user, and set HOME, USER and LOGNAME to match.  Leaves a
 * working directory that the user cannot access, about which PostgreSQL's programs would complain.
 * Exits on failure.
 */
void
switch_to_user(const struct passwd *user)
{
	if (initgroups(user->pw_name, user->pw_gid) != 0 || setgid(user->pw_gid) != 0 ||
		setuid(user->pw_uid) != 0 || setuid(0) == 0)
		pg_fatal("could not become user \"%s\": %m", user->pw_name);
	if (access(".", X_OK) != 0 && chdir("/") != 0)
		pg_fatal("could not change directory to \"/\": %m");
	setenv("HOME", user->pw_dir, 1);
	setenv("USER", user->pw_name, 1);
	setenv("LOGNAME", user->pw_name, 1);
}

/*
 * Change the effective user and groups to those of "user", or back to root's if it is NULL.  For a
 * process that must remain root; all others use switch_to_user().  Exits on failure.
 */
void
switch_effective_user(const struct passwd *user)
{
	static gid_t groups[NGROUPS_MAX];
	static int	group_count;

	if (user != NULL)
		group_count = getgroups(lengthof(groups), groups);
	if (user != NULL ? initgroups(user->pw_name, user->pw_gid) != 0 || setegid(user->pw_gid) != 0 ||
		seteuid(user->pw_uid) != 0 :
		seteuid(0) != 0 || setegid(getgid()) != 0 || setgroups(group_count, groups) != 0)
		pg_fatal("could not become user \"%s\": %m", user != NULL ? user->pw_name : "root");
}

/*
 * Return true if the environment variable PGDATA names a directory that belongs to this user.
 */
bool
is_pgdata_owner(void)
{
	const char *directory = getenv("PGDATA");
	struct stat status;

	return directory != NULL && stat(directory, &status) == 0 && status.st_uid == geteuid();
}

/* Flush the output and fork.  Exits on failure. */
pid_t
fork_or_exit(void)
{
	pid_t		pid;

	fflush(NULL);
	pid = fork();
	if (pid < 0)
		pg_fatal("could not start another process: %m");
	return pid;
}
