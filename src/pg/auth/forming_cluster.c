/*
 * forming_cluster.c
 *	  Reject clients until all declared nodes of a new cluster are voters.
 *
 * "pg_quorum up" lists the declared nodes in a marker file of the first member, and base backups
 * copy it to the others.  A node votes in only one cluster, so if two clusters were created from
 * the same declaration, at most one of them accepts clients.  No commit is acknowledged while it is
 * on a single volume, either.
 *
 * Each member's quorum worker removes the file when it sees a complete member set.  Later changes
 * of the membership therefore have no effect here.  A member that was down may never see that set,
 * so it also removes the file when another member reports that it has none.  The file is the only
 * shared state.
 *
 * A cluster that "pg_quorum restore" is creating rejects clients in the same way.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "utils/acl.h"

#include "auth.h"
#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "base/shmem.h"
#include "core/quorum_types.h"
#include "net/forming_marker.h"

#define MARKER_LINE_SIZE	(QUORUM_HOST_SIZE + 8)

/* Return true if a voter or witness has the address in this line of the marker file. */
static bool
has_voter_at(const QuorumMemberSet *set, const char *line)
{
	for (int i = 0; i < set->count; i++)
	{
		const QuorumMember *member = &set->members[i];
		char		address[MARKER_LINE_SIZE];

		snprintf(address, sizeof(address), "%s %u", member->host, member->quorum_port);
		if (member->kind != QUORUM_LEARNER && pg_strcasecmp(address, line) == 0)
			return true;
	}
	return false;
}

/*
 * Return true if this server still waits for declared nodes to become voters.
 */
bool
pgq_cluster_is_forming(void)
{
	return access(PGQ_FORMING_MARKER_FILE, F_OK) == 0;
}

/*
 * Return true if the marker file is known not to exist.  The quorum worker calls this often, so we
 * remember the answer; nothing creates the file while a server runs.
 */
bool
pgq_forming_has_ended(void)
{
	static bool has_ended = false;

	if (!has_ended)
		has_ended = !pgq_cluster_is_forming() && errno == ENOENT;
	return has_ended;
}

/*
 * Remove the marker file, if it exists.  Called in the quorum worker once the cluster is known to
 * have been complete.  The removal need not be durable, because it is repeated after a restart.
 */
void
pgq_forming_end(void)
{
	if (!pgq_forming_has_ended() && unlink(PGQ_FORMING_MARKER_FILE) == 0)
		ereport(LOG, (errmsg("quorum: all initial members have become voters, so the cluster now "
							 "accepts clients")));
}

/*
 * Remove the marker file if each node that it lists is a voter of the member set.  Called in the
 * quorum worker before it publishes a view.
 *
 * A cluster of one is complete while it is still being created.  It keeps the file until the
 * creation is committed, because its data may be discarded.
 */
void
pgq_forming_end_if_complete(const QuorumMemberSet *set)
{
	static QuorumSetId checked;
	char		text[QUORUM_MAX_NODES * MARKER_LINE_SIZE];
	char	   *rest = text;
	char	   *line;

	if ((set->id.term == checked.term && set->id.version == checked.version) ||
		access(PGQ_CREATING_MARKER_DIR, F_OK) == 0 || errno != ENOENT)
		return;
	if (pgq_file_read(PGQ_FORMING_MARKER_FILE, text, sizeof(text)) <= 0)
	{
		if (!pgq_cluster_is_forming() && errno == ENOENT)
			checked = set->id;
		return;
	}
	while ((line = strsep(&rest, "\n")) != NULL)
	{
		if (line[0] != '\0' && !has_voter_at(set, line))
		{
			checked = set->id;
			return;
		}
	}
	pgq_forming_end();
}

/*
 * Raise FATAL if "pg_quorum restore" has promoted this server, but has not created the cluster yet.
 * Until then, the server may have the access rules and settings of the backup.  The command itself
 * connects as a superuser, over a Unix socket if the server has one.
 */
static void
reject_client_while_restoring(const char *user_name)
{
	if (pgq_is_member() || RecoveryInProgress() || !pgq_file_exists(PGQ_RESTORING_MARKER_FILE) ||
		((MyProcPort->raddr.addr.ss_family == AF_UNIX || Unix_socket_directories[0] == '\0') &&
		 superuser_arg(get_role_oid(user_name, true))))
		return;
	ereport(FATAL,
			(errcode(ERRCODE_CANNOT_CONNECT_NOW),
			 errmsg("the cluster is being restored and does not accept clients yet"),
			 errhint("If \"pg_quorum restore\" was interrupted, run it again.")));
}

/*
 * Raise FATAL if the cluster is not complete yet, unless the session is one of the members' role.
 * Called from ClientAuthentication_hook after successful authentication.
 *
 * While the first member is being created, the roles are reversed.  The command then runs a server
 * without TCP for its own sessions.  Any other server in that directory admits no session at all,
 * because the data may still be discarded.
 */
void
pgq_reject_client_while_forming(const char *user_name)
{
	char		role[PGQ_CONNINFO_VALUE_SIZE];

	reject_client_while_restoring(user_name);
	if (!pgq_cluster_is_forming())
		return;
	pgq_conninfo_get_value(pgq_conninfo, "user", role, sizeof(role));
	if (access(PGQ_CREATING_MARKER_DIR, F_OK) == 0 ? ListenAddresses[0] == '\0' :
		strcmp(user_name, role) == 0)
		return;
	ereport(FATAL,
			(errcode(ERRCODE_CANNOT_CONNECT_NOW),
			 errmsg("the cluster is being created and does not accept clients yet"),
			 errdetail("Not all of the initial members have joined as voters yet."),
			 errhint("Run \"pg_quorum up\" on the host of every initial member. If one of them "
					 "will never join, remove the file \"%s\" on every member.",
					 PGQ_FORMING_MARKER_FILE)));
}
