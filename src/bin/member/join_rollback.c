/*
 * join_rollback.c
 *	  Restore the host's configuration files if a join fails.
 *
 * A fresh copy inside the data directory is not the host's, and stays for the next run.  Once the
 * server has become a member, it needs its new configuration, so nothing is restored then either.
 */
#include "clone_by_basebackup.h"

#include <unistd.h>

static const Clone *joining;	/* NULL = nothing to restore */
static pid_t owner;				/* child processes inherit the exit callback */
static Settings originals;		/* paths and contents; NULL for a file that did not exist */

static bool
is_member(void)
{
	return exists_in_directory(joining->server.directory, "pg_quorum/state");
}

/* Exit callback.  An interrupted join is not a failure; the next run continues it. */
static void
restore_originals(void)
{
	if (getpid() != owner || interrupted() || is_member())
		return;

	/* A running server could still accept the leader's invitation, even while it stops. */
	if (server_is_running(joining->server.directory) &&
		(joining->stays_running || !server_stop(&joining->server)))
		return;
	if (is_member())
		return;
	for (int i = originals.count - 1; i >= 0; i--)
	{
		const char *path = originals.names[i];
		const char *now = file_read_if_possible(path);

		if (originals.values[i] == NULL)
			(void) remove_tree(path);
		else if (now == NULL || strcmp(now, originals.values[i]) != 0)
			file_write_durably_or_exit(path, originals.values[i]);
	}
	printf("the configuration files of this host are as they were before\n");
}

/*
 * Remember a file that the join is about to write, or a directory that it is about to create.
 * "clone" must stay valid until the process exits.
 */
void
join_rollback_save(const Clone *clone, const char *path)
{
	settings_add(&originals, path, file_read_text_if_exists(path));
	if (joining == NULL && !server_is_running(clone->server.directory) &&
		(clone_is_existing_standby(clone) ||
		 !path_is_prefix_of_path(clone->server.directory, path)))
	{
		joining = clone;
		owner = getpid();
		(void) atexit(restore_originals);
	}
}
