/*
 * precheck_resources.c
 *	  Check that this host has a location, disk space and memory for the upgraded server.
 */
#include "upgrade.h"

#include <sys/statvfs.h>
#include <unistd.h>

#include "bin/member/target_directories.h"

static const char resource_needs_sql[] =
"SELECT (SELECT pg_catalog.sum(pg_catalog.pg_database_size(oid)) FROM pg_catalog.pg_database)"
"  AS data,"
" pg_catalog.pg_size_bytes(pg_catalog.current_setting('shared_buffers')) AS buffers";

/*
 * Return the nearest existing ancestor of the new data directory, as a newly allocated string.
 * upgrade_create_work_dir() creates any directories in between.
 */
static char *
new_directory_ancestor(const UpgradeEnv *env)
{
	char	   *path =
		pg_strdup(env->new_pgdata != NULL ? env->new_pgdata : env->old_server.directory);

	do
		get_parent_directory(path);
	while (access(path, F_OK) != 0 && errno == ENOENT && strlen(path) > 1);
	return path;
}

/*
 * Add a failure to env->report if this OS user cannot create the new data directory.  For
 * --in-place, also add one if that directory could not have hard links to the old one's files.
 */
void
upgrade_check_new_directory(UpgradeEnv *env)
{
	char	   *ancestor = new_directory_ancestor(env);

	if (access(path_join(ancestor, "."), W_OK | X_OK) != 0)
		FAIL(&env->report, "the server's owner cannot create the new data directory in \"%s\": %s - "
						   "choose another location with --new-pgdata", ancestor, strerror(errno));
	if (env->in_place && are_on_different_mounts(env->old_server.directory, ancestor))
		FAIL(&env->report, "the new data directory needs hard links to \"%s\", but \"%s\" is on "
						   "another file system or mount - choose a location on the same mount "
						   "with --new-pgdata", env->old_server.directory, ancestor);
	free(ancestor);
}

static char *
format_size(double bytes)
{
	return bytes < 1e9 ? psprintf("%.0f MB", bytes / 1e6) : psprintf("%.1f GB", bytes / 1e9);
}

/*
 * Warn in env->report if this host lacks the free disk space for a second copy of the data, or if
 * the shared_buffers of two servers would exceed half of its memory.
 */
void
upgrade_check_disk_and_memory(UpgradeEnv *env)
{
	PGresult   *row = query_checked(env->leader, resource_needs_sql, 0, NULL, env->timeout_ms);
	double		memory = (double) sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
	char	   *parent_dir = new_directory_ancestor(env);
	struct statvfs disk;

	if (row == NULL || statvfs(parent_dir, &disk) != 0 || disk.f_blocks == 0)
		WARN(&env->report, "could not check the free disk space for the upgraded copy");
	else
	{
		double		data = atof(result_field(row, 0, "data"));
		double		free_bytes = (double) disk.f_bavail * disk.f_frsize;
		double		buffers = 2 * atof(result_field(row, 0, "buffers"));

		if (free_bytes < data)
			WARN(&env->report, "the upgraded copy needs %s in \"%s\", but only %s are free - "
							   "choose another disk with --new-pgdata", format_size(data), parent_dir, format_size(free_bytes));
		else
			OK("the upgraded copy needs %s of disk space, and %s are free", format_size(data), format_size(free_bytes));
		if (buffers > memory / 2)
			WARN(&env->report, "the old and the new server together need %s of shared_buffers, and "
							   "this host has %s of memory - lower shared_buffers on the new "
							   "server until the cutover", format_size(buffers), format_size(memory));
	}
	PQclear(row);
	free(parent_dir);
}
