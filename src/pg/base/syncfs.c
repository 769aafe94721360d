/*
 * syncfs.c
 *	  Says whether a whole file system can be synced at once, and syncs file by file where not.
 *
 * Before Linux 5.8 syncfs() tells nothing of a write that has failed, and what is missing on the
 * disk would be acknowledged.  There, and where recovery_init_sync_method asks for it, each file is
 * synced by itself.
 */
#include "postgres.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "utils/guc.h"

#include "compat.h"
#include "files.h"

bool
pgq_syncfs_reports_errors(void)
{
	static int	reports_errors = -1;		/* not looked yet */
	struct utsname kernel;
	int			major = 0;
	int			minor = 0;

	if (reports_errors < 0)
		reports_errors = uname(&kernel) == 0 && sscanf(kernel.release, "%d.%d", &major, &minor) == 2 &&
			(major > 5 || (major == 5 && minor >= 8));
	return reports_errors > 0;
}

bool
pgq_syncfs_is_enabled(void)
{
	const struct config_generic *setting = pgq_find_setting("recovery_init_sync_method");

	/* a rewind comes before the default of this library (guc.c) is in force */
	return setting != NULL && pgq_syncfs_reports_errors() &&
		(setting->source <= PGC_S_DYNAMIC_DEFAULT ||
		 strcmp(GetConfigOption(setting->name, false, false), "syncfs") == 0);
}

/* What goes meanwhile needs no sync, and what this user may not read the server has not written. */
static bool
fsync_directory_entry(int directory, const char *path, const char *name)
{
	char		inner[MAXPGPATH];
	struct stat status;
	int			fd;
	bool		done;

	snprintf(inner, sizeof(inner), "%s/%s", path, name);
	if (fstatat(directory, name, &status, AT_SYMLINK_NOFOLLOW) != 0)
		return errno == ENOENT || pgq_file_complain("stat", inner);
	if (!S_ISDIR(status.st_mode) && !S_ISREG(status.st_mode))
		return true;			/* a link leads to what is synced by itself */
	fd = openat(directory, name, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return errno == ENOENT || errno == EACCES || pgq_file_complain("open", inner);
	done = S_ISDIR(status.st_mode) ? pgq_fsync_directory_tree(fd, inner) :
		fsync(fd) == 0 || pgq_file_complain("fsync", inner);
	close(fd);
	return done;
}

bool
pgq_fsync_directory_tree(int directory, const char *path)
{
	int			fd = dup(directory);
	DIR		   *dir = fd >= 0 ? fdopendir(fd) : NULL;
	struct dirent *entry;
	bool		done = true;

	if (dir == NULL)
	{
		if (fd >= 0)
			close(fd);
		return pgq_file_complain("open directory", path);
	}
	while (done && (errno = 0, entry = readdir(dir)) != NULL)
		if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
			done = fsync_directory_entry(directory, path, entry->d_name);
	if (done && errno != 0)
		done = pgq_file_complain("read directory", path);
	closedir(dir);
	return done && (fsync(directory) == 0 || pgq_file_complain("fsync", path));
}
