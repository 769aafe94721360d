/*
 * os_user.c
 *	  Switch from root to the operating system user that owns a server or a witness.
 *
 * Root must not own a server or its files, and usually has no database role.  The command and the
 * witness program therefore act as the owner if root runs them.  The results of the lookups are in
 * the static buffer of getpwuid().
 */
#include "os_user.h"

#include <grp.h>
#include <sys/stat.h>
#include <unistd.h>

#define DEFAULT_OWNER	"postgres"

/*
 * Return the owner of the directory or, if it does not exist yet, of its nearest existing ancestor.
 * If that is root, return the "postgres" user that packages create.  Exits if there is no such
 * user.
 */
const struct passwd *
find_directory_owner_or_exit(const char *subcommand, const char *directory)
{
	char	   *path = absolute_path(directory);
	const struct passwd *owner;
	struct stat st;

	while (path[0] != '\0' && stat(path, &st) != 0)
		*strrchr(path, '/') = '\0';
	owner = path[0] != '\0' && st.st_uid != 0 ? getpwuid(st.st_uid) : getpwnam(DEFAULT_OWNER);
	free(path);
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
