/*
 * up_directory.c
 *	  Lock the directory of "pg_quorum up", and find out what it contains.
 *
 * Only files that this command has demonstrably written count as anything but foreign data, because
 * only those may be removed.
 */
#include "up.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bin/member/interrupted_clone_cleanup.h"
#include "common/file_perm.h"
#include "shared/directory_scan.h"

#define LOCK_WAIT_MS	10000	/* the children of a killed run need a moment to exit */

/*
 * Return the path of an entry of this node's directory.
 */
char *
up_path(const Up *up, const char *name)
{
	return psprintf("%s/%s", up->setup.server.directory, name);
}

#define TEMPORARY			"?(.tmp*([0-9]))"
#define CERTIFICATE_FILES	"@(server.pem|root.crt|unverified|README)" TEMPORARY

/*
 * What a running server may create again after its volume has been emptied, as fnmatch() patterns.
 * Replay does that until the server has stopped, and releases 1.5 and 1.8 also write their own
 * files.  None of them has a secret, a PG_VERSION, or the data that a rewind has moved aside.
 */
static const struct
{
	mode_t		type;
	const char *pattern;
}			leftovers[] = {
	{S_IFDIR, "@(base|pg_quorum|" PGQ_KEY_DIR_PARENT "|" PGQ_KEY_DIR ")"},
	{S_IFDIR, "base/@(+([0-9])|pgsql_tmp)"},
	{S_IFREG, "base/+([0-9])/+([0-9])?(_fsm|_vm|_init)?(.+([0-9]))"},
	{S_IFREG, "base/pgsql_tmp.visit"},
	{S_IFREG, "base/pgsql_tmp/pgsql_tmp*"},
	{S_IFREG, "pg_quorum/@(state|state.prev|reserve|disk|archived|cached|databases|history|members|origins|"
	"positions|restart|settings|sites|temporary|trying|undo|pgsql_tmp.*)" TEMPORARY},
	{S_IFLNK, PGQ_KEY_DIR},
	{S_IFREG, PGQ_KEY_DIR "/" CERTIFICATE_FILES},
	{S_IFDIR, PGQ_KEY_DIR_TARGET},
	{S_IFREG, PGQ_KEY_DIR_TARGET "/" CERTIFICATE_FILES}
};

/* Return the file type if this entry of the node's directory is a leftover, and otherwise 0. */
static mode_t
leftover_type(const Up *up, const char *name)
{
	struct stat status;

	if (lstat(up_path(up, name), &status) != 0)
		return 0;
	for (size_t i = 0; i < lengthof(leftovers); i++)
		if ((status.st_mode & S_IFMT) == leftovers[i].type &&
			fnmatch(leftovers[i].pattern, name, FNM_PATHNAME | FNM_EXTMATCH) == 0)
			return leftovers[i].type;
	return 0;
}

/*
 * Return true if the node's directory has only leftovers below "prefix", which is empty or ends in
 * a slash.  An entry named "ignored" does not count.  If "erase" is set, remove and print them.
 */
static bool
walk_leftovers(const Up *up, const char *prefix, const char *ignored, bool erase)
{
	foreach_dir_entry(entry, up_path(up, prefix))
	{
		const char *name = psprintf("%s%s", prefix, entry->d_name);
		mode_t		type;

		if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0 ||
			strcmp(name, ignored) == 0)
			continue;
		type = leftover_type(up, name);
		if (type == 0 ||
			(type == S_IFDIR && !walk_leftovers(up, psprintf("%s/", name), ignored, erase)))
			return false;
		if (erase && remove(up_path(up, name)) != 0)
			return refuse("could not remove \"%s\": %m", NULL, up_path(up, name));
		if (erase)
			printf("removed %s, which a server wrote after its data were deleted\n", up_path(up, name));
	}
	return true;
}

/*
 * Return true if the directory is empty, or has only the leftovers of a deleted data directory.
 * The state file of a witness is all of its data, and so is no leftover.
 */
bool
up_directory_is_empty(const Up *up)
{
	return walk_leftovers(up, "", "", false) &&
		!(up->self.is_witness && exists_in_directory(up->setup.server.directory, "pg_quorum/state"));
}

/*
 * Remove the leftovers if there is nothing else.  Call this just before the directory is filled:
 * while the command waits, they may be the beginning of a backup that is being restored.
 */
void
up_directory_remove_leftovers(const Up *up)
{
	if (up_directory_is_empty(up))
		(void) walk_leftovers(up, "", "", true);
}

/*
 * Create the directory if necessary, and lock it against other runs of this command.  The lock ends
 * with this process and its forked children; no program inherits it.  Logs an error and returns
 * false on failure.
 */
bool
up_directory_prepare_and_lock(const Up *up)
{
	char	   *directory = pg_strdup(up->setup.server.directory);
	Retry		retry = retry_for(LOCK_WAIT_MS, 50);
	struct stat status;
	int			fd;

	if (access(directory, F_OK) != 0 && pg_mkdir_p(directory, PG_DIR_MODE_OWNER) != 0)
		return refuse("could not create directory \"%s\": %m", NULL, up->setup.server.directory);
	fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0 || fstat(fd, &status) != 0)
		return refuse("could not open directory \"%s\": %m", NULL, directory);
	if (status.st_uid != geteuid())
		return refuse("directory \"%s\" belongs to another user",
					  "Make the current user its owner with chown. If the directory is the root of "
					  "a volume, use a subdirectory.", directory);
	while (flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
	{
		if (!retry_next(&retry))
			return refuse("another \"%s up\" command is already running for directory \"%s\"", NULL, progname, directory);
	}

	/*
	 * initdb and pg_basebackup reject lost+found.  rmdir() fails if it has any contents, and fsck
	 * creates it again when it is needed.
	 */
	if (walk_leftovers(up, "", "lost+found", false))
	{
		(void) rmdir(up_path(up, "lost+found"));
		(void) fchmod(fd, PG_DIR_MODE_OWNER);
	}
	return true;
}

/*
 * Return true if a witness that is not a member yet can have a directory entry of this name.
 */
static bool
up_witness_is_own_file(const char *name)
{
	return strncmp(name, "witness.", 8) == 0 || strncmp(name, "pg_quorum", 9) == 0;
}

/*
 * Return true if the witness of the directory is running.
 */
bool
up_witness_is_running(const Up *up)
{
	const char *line = file_read_if_possible(up_path(up, "witness.pid"));
	const char *name = line != NULL ? file_read_if_possible(psprintf("/proc/%d/comm", atoi(line))) :
		NULL;

	/* Testing the lock of that file instead could make a starting witness fail to get it. */
	return name != NULL && strncmp(name, "pg_quorum_witn", 14) == 0 &&
		access(psprintf("/proc/%d/cwd/witness.pid", atoi(line)), F_OK) == 0;
}

/*
 * Return true if the server or witness of the directory is running.
 */
bool
up_server_is_running(const Up *up)
{
	return up->self.is_witness ? up_witness_is_running(up) :
		server_is_running(up->setup.server.directory);
}

/* Output callback for "pg_quorum_witness --members": store the name of the member. */
static bool
store_own_name(const char *line, void *arg)
{
	if (strncmp(line, "self ", 5) == 0)
		*(char **) arg = pg_strdup(line + 5);
	return true;
}

/*
 * Return true if the directory has a state file that was written for it, and set *name to the name
 * of the member.  The file can seem invalid while a server is replacing it.
 */
static bool
has_own_state(const Up *up, char **name)
{
	const char *arguments[] = {program("pg_quorum_witness"), "--members",
	up->setup.server.directory, NULL};

	return exists_in_directory(up->setup.server.directory, "pg_quorum/state") &&
		(hear_program(arguments, store_own_name, name) || up_server_is_running(up));
}

static Clone *
make_clone(const Up *up)
{
	static Clone clone;

	clone.server = up->setup.server;
	clone.name = up->setup.name;
	clone.wal_directory = up->wal_directory;
	return &clone;
}

static bool
is_written_before_label(const char *name)
{
	return strcmp(name, "pg_wal") == 0 || strcmp(name, "backup_label") == 0;
}

/*
 * Return true if the directory holds the beginning of a base backup that was taken for this member.
 * pg_basebackup writes only pg_wal before backup_label.  Until then we rely on the lock file of
 * "pg_quorum join", which is beside the directory.
 */
static bool
has_partial_copy(const Up *up)
{
	const char *label = file_read_if_possible(up_path(up, "backup_label"));

	if (label != NULL && label[0] != '\0')
		return clone_is_own_backup_label(make_clone(up), label);
	return clone_lock_file_exists(make_clone(up)) &&
		directory_has_only(up->setup.server.directory, is_written_before_label);
}

/*
 * Return what the directory contains.  For a member, *member_name is set to its name if that can be
 * read, or to "-" if the member knows that it was removed.
 */
DirectoryState
up_directory_classify(const Up *up, char **member_name)
{
	const char *directory = up->setup.server.directory;
	bool		joining = !up->self.is_witness && clone_has_join_marker(make_clone(up));

	if (up_directory_is_empty(up))
		return DIRECTORY_EMPTY;
	if (up->self.is_witness && exists_in_directory(directory, "PG_VERSION"))
		return DIRECTORY_FOREIGN;
	if (has_own_state(up, member_name))
		return joining ? DIRECTORY_INVITED : DIRECTORY_MEMBER;
	if (up->self.is_witness)
		return directory_has_only(directory, up_witness_is_own_file) &&
			!exists_in_directory(directory, "pg_quorum/state") ? DIRECTORY_EMPTY : DIRECTORY_FOREIGN;
	if (joining && !exists_in_directory(directory, "pg_quorum/state"))
		return DIRECTORY_COPIED;
	return has_partial_copy(up) ? DIRECTORY_COPY_BEGUN : DIRECTORY_FOREIGN;
}

/*
 * Return true if the server in the directory is configured with this node's address.
 */
bool
up_directory_has_own_address(const Up *up)
{
	const char *address = server_setting(&up->setup.server, "quorum.address");

	return address != NULL && pg_strcasecmp(address, up->self.address) == 0;
}

/*
 * Return true if foreign data is a copy of this node's stopped server, and not a backup.  Such a
 * server does not vote until "pg_quorum rejoin", which needs it to be running.
 */
bool
up_directory_is_moved_member(const Up *up)
{
	const char *directory = up->setup.server.directory;
	const char *arguments[] = {program("pg_quorum_witness"), "--whose", directory, NULL};

	return !up->self.is_witness && !exists_in_directory(directory, "backup_label") &&
		!exists_in_directory(directory, "recovery.signal") && ask_program(arguments, NULL) &&
		up_directory_has_own_address(up);
}

/*
 * Log why a directory with foreign data is not used, and the remedy.  Returns false.
 */
bool
up_directory_report_foreign(const Up *up)
{
	const char *directory = up->setup.server.directory;

	pg_log_error("directory \"%s\" is not empty, and cannot be used as the data directory of a cluster member", directory);
	if (exists_in_directory(directory, "pg_quorum/state"))
	{
		pg_log_error_detail("It contains a member's state file, pg_quorum/state, but that file is damaged, or was "
							"written for another member, or is part of a backup.");
		pg_log_error_hint("%s", up->self.is_witness ? "Empty the directory to replace this witness." :
						  "To replace the member with a new copy, move the directory elsewhere. To "
						  "create a cluster from a backup, run \"pg_quorum restore\".");
	}
	else if (exists_in_directory(directory, "PG_VERSION") && !up->self.is_witness)
		pg_log_error_hint("To create the cluster from this data, run \"pg_quorum init\" and "
						  "\"pg_quorum rotate --secret-file\". Otherwise move the data elsewhere.");
	else
		pg_log_error_hint("Move the contents of the directory elsewhere, or use a subdirectory.");
	return false;
}

/*
 * Remove the partial base backup of an interrupted run, if there is one.  Call this only if the
 * cluster has a leader: until then the files are evidence that a cluster exists.
 */
void
up_directory_remove_partial_copy(const Up *up)
{
	char	   *name;
	DirectoryState state = up_directory_classify(up, &name);

	if (state == DIRECTORY_COPY_BEGUN && clone_kill_and_remove_interrupted_backup(make_clone(up)))
		remove_directory_contents(up_path(up, "")); /* the slash follows a symbolic link */
}

/*
 * Undo what a new container does to a directory that is ours.
 *
 * The process ID in postmaster.pid may have been reused.  PostgreSQL would then not start, and
 * pg_ctl would signal an unrelated process.  Kubernetes can make all files of a volume writable by
 * their group, which is not accepted for the data directory and for secrets.
 */
void
up_directory_prepare_start(const Up *up)
{
	static const char *const private[] = {".", PGQ_KEY_DIR_PARENT, PGQ_KEY_DIR, PGQ_KEY_DIR_SECRET,
	PGQ_KEY_DIR_PASSFILE, PGQ_KEY_DIR_SERVER_PEM, PGQ_PLAIN_SECRET, PGQ_PLAIN_PASSFILE};
	struct stat status;
	const char *pid = pid_file_line(up->setup.server.directory, 1);

	if (pid != NULL && atoi(pid) > 0 && (kill(atoi(pid), 0) == 0 || errno == EPERM) &&
		!up_server_is_running(up))
		(void) unlink(up_path(up, "postmaster.pid"));
	for (size_t i = 0; i < lengthof(private); i++)
	{
		if (stat(up_path(up, private[i]), &status) == 0 && (status.st_mode & S_IWGRP) != 0)
			(void) chmod(up_path(up, private[i]), status.st_mode & S_IRWXU);
	}
}
