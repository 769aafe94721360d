/*
 * member_conninfo.c
 *	  Build libpq connection strings for the leader and other members.
 *
 * Host and port come from the member set, not from primary_conninfo (rule S3).  The options common
 * to all of this extension's connections are added by conninfo.c.  The calling process is the one
 * that will connect, so these functions also hide libpq's environment variables from it.
 *
 * Related: the proof that identifies a member's stream (rule K1), and avoiding DNS lookups (hazard
 * H81).
 */
#include "postgres.h"

#include "base/conninfo.h"
#include "base/hide_libpq_env.h"
#include "base/guc.h"
#include "base/slot_name.h"
#include "follow_leader.h"
#include "proof.h"
#include "shared/compression_offer.h"
#include "state/database_list_file.h"

/*
 * Append the member's host and port.  We reuse the addresses that the quorum worker has resolved
 * for this member, so that a failover never waits for DNS (hazard H81).
 */
static void
append_host(PgqConninfo *builder, const QuorumMember *leader)
{
	char		addresses[PGQ_ADDRESSES_SIZE] = "";

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	for (int i = 0; i < pgq_shared->view.member_count; i++)
	{
		if (pgq_shared->member_addresses[i].id == leader->id)
			strlcpy(addresses, pgq_shared->member_addresses[i].addresses, sizeof(addresses));
	}
	LWLockRelease(pgq_shared->lock);
	pgq_conninfo_add_server(builder, leader->host, leader->pg_port, addresses);
}

/* Allocate a connection string builder with the member's address and the application name. */
static PgqConninfo *
start_member_conninfo(const QuorumMember *leader, const char *appname)
{
	PgqConninfo *builder = palloc(sizeof(*builder));

	pgq_environment_hide_libpq_vars();
	pgq_conninfo_build_start(builder, NULL);
	append_host(builder, leader);
	pgq_conninfo_add(builder, "application_name", appname);
	pgq_conninfo_add(builder, "target_session_attrs", "any");
	return builder;
}

/*
 * Complete the connection string with the given server options, and free the builder.  Returns a
 * palloc'd string, or NULL with *error set if quorum.conninfo is unusable.
 */
static char *
finish_conninfo(PgqConninfo *builder, const char *settings, char **error)
{
	char	   *conninfo = pgq_conninfo_build_finish(builder, settings) ?
		pstrdup(builder->text) : NULL;

	if (conninfo == NULL)
		*error = psprintf("quorum.conninfo cannot be used: %s", builder->error);
	pfree(builder);
	return conninfo;
}

/* Return a palloc'd connection string for the leader with one more keyword, or NULL on failure. */
static char *
conninfo_for_leader(const char *appname, const char *keyword, const char *value)
{
	static QuorumView view;
	QuorumMember leader;
	PgqConninfo *builder;
	char	   *error;

	if (!pgq_shmem_copy_view(&view) || !pgq_follow_find_leader(&view, &leader))
		return NULL;
	builder = start_member_conninfo(&leader, appname);
	pgq_conninfo_add(builder, keyword, value);
	return finish_conninfo(builder, "", &error);
}

/*
 * Return a palloc'd connection string for streaming WAL from the given member.  It contains a proof
 * of this member's identity that is valid for one connection only (rule K1).  On failure, returns
 * NULL and sets *error to a palloc'd reason.
 */
char *
pgq_conninfo_for_streaming_as_member(const QuorumMember *leader, bool is_spare, char **error)
{
	char		options[sizeof(PGQ_OFFER_COMPRESSED_WAL) + PGQ_PROOF_SIZE] =
		PGQ_OFFER_COMPRESSED_WAL " ";
	char		name[NAMEDATALEN];
	const char *proof_error;

	if (!pgq_proof_make(leader->id, is_spare, options + strlen(options), &proof_error))
	{
		*error = pstrdup(proof_error);
		return NULL;
	}
	pgq_slot_name_for_node(pgq_shared->boot_node_id, name);
	return finish_conninfo(start_member_conninfo(leader, name), options, error);
}

/*
 * Return a palloc'd connection string for copying WAL from any member with data.  The connection
 * carries no member identity, so it never counts for commits.  On failure, returns NULL and sets
 * *error.
 */
char *
pgq_conninfo_for_wal_fetch(const QuorumMember *member, const char *appname, char **error)
{
	return finish_conninfo(start_member_conninfo(member, appname), "", error);
}

/*
 * Return a palloc'd connection string for a database on the leader, or NULL if there is no leader
 * or quorum.conninfo is unusable.
 *
 * Unlike a WAL stream, this connection need not prove which member it comes from.  PostgreSQL
 * checks the slot data that it receives against the local WAL.
 */
char *
pgq_conninfo_for_leader_database(const char *appname)
{
	PgqDatabaseList databases;

	pgq_database_list_load_candidates(&databases, "");
	return conninfo_for_leader(appname, "dbname", databases.names[0]);
}

/*
 * Return a palloc'd connection string for an ordinary session in a database of the given member.
 * On failure, returns NULL and sets *error.
 *
 * Such a session may try out a configuration change on that member, which lasts until the session
 * ends.  idle_session_timeout makes sure that it ends even if this server disappears silently.
 * READ COMMITTED is forced because a standby rejects serializable transactions (hazard H257).
 */
char *
pgq_conninfo_for_member_sql_session(const QuorumMember *member, const char *database,
									const char *appname, char **error)
{
	PgqConninfo *builder = start_member_conninfo(member, appname);

	pgq_conninfo_add(builder, "dbname", database);
	return finish_conninfo(builder, " -c idle_session_timeout=15000 -c default_transaction_isolation=read\\ committed",
						   error);
}

/*
 * Return a palloc'd connection string with which the proxy logs in to the given member.  "options"
 * is appended to the server options.  On failure, returns NULL and sets *error.
 */
char *
pgq_conninfo_for_proxy(const QuorumMember *member, const char *database, const char *appname,
					   const char *options, char **error)
{
	PgqConninfo *builder = start_member_conninfo(member, appname);

	pgq_conninfo_add(builder, "dbname", database);
	return finish_conninfo(builder, options, error);
}

/*
 * Return a palloc'd connection string for running replication commands on the leader, or NULL if
 * there is no leader or quorum.conninfo is unusable.
 */
char *
pgq_conninfo_for_leader_replication(const char *appname)
{
	return conninfo_for_leader(appname, "replication", "true");
}
