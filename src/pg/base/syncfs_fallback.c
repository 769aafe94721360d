/*
 * syncfs_fallback.c
 *	  Choose between syncfs() and per-file fsync, and implement the latter.
 *
 * Before Linux 5.8, syncfs() does not report write errors, so we could acknowledge data that is not
 * on disk.  On those kernels, and if the user has set recovery_init_sync_method = fsync, each file
 * is synced individually.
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

/*
 * Return true if the kernel is Linux 5.8 or later, where syncfs() reports write errors.
 */
bool
pgq_syncfs_reports_errors(void)
{
	static int	reports_errors = -1;	/* -1 until the kernel version has been checked */
	struct utsname kernel;
	int			major = 0;
	int			minor = 0;

	if (reports_errors < 0)
		reports_errors = uname(&kernel) == 0 && sscanf(kernel.release, "%d.%d", &major, &minor) == 2 &&
			(major > 5 || (major == 5 && minor >= 8));
	return reports_errors > 0;
}

/*
 * Return true if data should be flushed with one syncfs() per file system instead of one fsync()
 * per file.  This requires a kernel that reports errors, and recovery_init_sync_method must be
 * unset or syncfs.
 */
bool
pgq_syncfs_is_enabled(void)
{
	const struct config_generic *setting = pgq_find_setting("recovery_init_sync_method");

	/* Treat "unset" as syncfs, because a rewind runs before guc.c has installed that default. */
	return setting != NULL && pgq_syncfs_reports_errors() &&
		(setting->source <= PGC_S_DYNAMIC_DEFAULT ||
		 strcmp(GetConfigOption(setting->name, false, false), "syncfs") == 0);
}

/*
 * Fsync one directory entry, recursively if it is a directory.  Files that have vanished are
 * skipped, and so are unreadable files, which the server cannot have written.
 */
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
		return true;			/* symlink targets are synced separately */
	fd = openat(directory, name, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return errno == ENOENT || errno == EACCES || pgq_file_complain("open", inner);
	done = S_ISDIR(status.st_mode) ? pgq_fsync_directory_tree(fd, inner) :
		fsync(fd) == 0 || pgq_file_complain("fsync", inner);
	close(fd);
	return done;
}

/*
 * Fsync an open directory and everything below it, without following symbolic links.  "path" is
 * used only in messages.  On failure, logs the error and returns false.
 */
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
