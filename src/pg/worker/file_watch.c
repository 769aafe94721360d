/*
 * file_watch.c
 *	  Notice when a file that this member needs is changed or removed.
 *
 * PostgreSQL loads its certificate only at a reload, and tools that renew certificates often cannot
 * request one, so we do.  The other files matter at the next connection or start.  When one of them
 * changes, we have the probe test it while the member is still running.  If the whole data
 * directory is deleted, we stop the server.
 *
 * A change counts once the files have stayed the same for a second, so that we see a certificate
 * together with its key.  Runs in the quorum worker, which gets the status from stat_cache.c.
 */
#include "postgres.h"

#include <signal.h>

#include "access/xlog_internal.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/guc.h"

#include "base/conninfo.h"
#include "base/guc.h"
#include "base/stat_cache.h"
#include "commit/commit_gate_and_lease.h"
#include "maintenance/blocking_tasks_and_probes.h"
#include "shared/key_directory.h"
#include "worker.h"

#define GROUP_FILES_MAX	10

/* Files whose change calls for the same action.  Their status is kept as a hash. */
typedef struct FileGroup
{
	int			count;
	char	   *paths[GROUP_FILES_MAX];
	uint64		handled;		/* the status that needs no action */
	uint64		previous;		/* the status at the previous poll */
} FileGroup;

static FileGroup ssl_files;
static FileGroup needed_files;

static void
clear_group(FileGroup *group)
{
	while (group->count > 0)
		pfree(group->paths[--group->count]);
	group->previous = 0;		/* the cached status may be older than the reload */
}

static void
add_file(FileGroup *group, const char *path)
{
	if (path != NULL && path[0] != '\0' && group->count < GROUP_FILES_MAX)
		group->paths[group->count++] = MemoryContextStrdup(TopMemoryContext, path);
}

/* Hash what changes when a file is written, replaced, removed or given another mode. */
static uint64
hash_status(const FileGroup *group, int (*get_status) (const char *, struct stat *))
{
	uint64		hash = 1;

	for (int i = 0; i < group->count; i++)
	{
		struct stat file;

		if (get_status(group->paths[i], &file) != 0)
			memset(&file, 0, sizeof(file));
		hash = hash_combine64(hash, file.st_ino);
		hash = hash_combine64(hash, file.st_ctim.tv_sec);
		hash = hash_combine64(hash, file.st_ctim.tv_nsec);
	}
	return hash;
}

/* Return true, once, when the files have changed and then stayed the same since the last call. */
static bool
poll_group(FileGroup *group)
{
	uint64		hash = hash_status(group, pgq_cached_stat);
	bool		changed = hash != group->handled && hash == group->previous;

	group->previous = hash;
	if (changed)
		group->handled = hash;
	return changed;
}

/*
 * Take the names of the files from the settings, and their present status as the one in use.
 * Called at the start and after each reload.
 */
void
pgq_file_watch_reset(void)
{
	static const char *const settings[] = {"ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file"};
	static const char *const keywords[] = {"passfile", "sslcert", "sslkey", "sslrootcert"};
	bool		uses_ssl = strcmp(GetConfigOption("ssl", false, false), "on") == 0;
	char		value[PGQ_CONNINFO_VALUE_SIZE];

	clear_group(&ssl_files);
	for (size_t i = 0; i < lengthof(settings) && uses_ssl; i++)
	{
		const char *path = GetConfigOption(settings[i], false, false);

		if (strcmp(path, PGQ_KEY_DIR_SERVER_PEM) != 0)	/* pgq_certificate_reload() maintains it */
			add_file(&ssl_files, path);
	}
	ssl_files.handled = hash_status(&ssl_files, stat);

	clear_group(&needed_files);
	add_file(&needed_files, pgq_secret_file);
	add_file(&needed_files, PGQ_KEY_DIR_SERVER_PEM);
	add_file(&needed_files, ConfigFileName);
	add_file(&needed_files, HbaFileName);
	for (size_t i = 0; i < lengthof(keywords); i++)
	{
		pgq_conninfo_get_value(pgq_conninfo, keywords[i], value, sizeof(value));
		add_file(&needed_files, value);
	}
	if (needed_files.handled == 0)
		needed_files.handled = hash_status(&needed_files, stat);
}

static bool
is_missing(const char *path, int (*get_status) (const char *, struct stat *))
{
	struct stat file;

	return get_status(path, &file) != 0 && errno == ENOENT;
}

/*
 * Shut the server down and exit if its data directory has been deleted or emptied.  PostgreSQL does
 * the same, but may take a minute to notice.  Meanwhile it would reject all logins with an error
 * after which libpq tries no other host, and our files would make the directory look like a member.
 */
void
pgq_file_watch_stop_if_data_is_deleted(void)
{
	if (!is_missing("PG_VERSION", stat) || !is_missing(XLOG_CONTROL_FILE, stat))
		return;
	pgq_gate_close_and_revoke_lease();
	ereport(WARNING,
			(errcode(ERRCODE_UNDEFINED_FILE),
			 errmsg("quorum: performing immediate shutdown because the data directory was deleted"),
			 errdetail("Files \"PG_VERSION\" and \"%s\" are missing in \"%s\".",
					   XLOG_CONTROL_FILE, DataDir),
			 errhint("Run \"pg_quorum status\" on another member for the ways to continue.")));
	(void) kill(PostmasterPid, SIGQUIT);
	proc_exit(0);
}

/*
 * Act on the files that have changed.  Called about once a second.  The cluster's own certificates
 * follow from the secret in memory, so they are simply written again.
 */
void
pgq_file_watch_poll(void)
{
	if (is_missing("PG_VERSION", pgq_cached_stat))
		pgq_file_watch_stop_if_data_is_deleted();
	if (poll_group(&ssl_files))
	{
		ereport(LOG, (errmsg("quorum: reloading the configuration because an SSL file has changed")));
		(void) kill(PostmasterPid, SIGHUP);
	}
	if (poll_group(&needed_files))
	{
		pgq_certificate_reload();
		pgq_maintenance_probe_soon();
	}
}
