/*
 * follow_conninfo.c
 *	  How this node reaches the leader that it follows: connection strings.
 *
 * What is fixed for each connection of this library is in conninfo.c.  The process that asks for
 * a string here connects with it, so libpq's environment variables are hidden from it first.
 *
 * Rules: S3 (the accepted leader, whatever the configuration says), K1, H81.
 */
#include "postgres.h"

#include "lib/stringinfo.h"

#include "base/conninfo.h"
#include "base/environment.h"
#include "base/guc.h"
#include "base/slot_name.h"
#include "follow.h"
#include "proof.h"

/*
 * The address that the quorum port of that member is reached at is known: asking for it again
 * would make a failover wait for a resolver (H81).  The name is still what certificates and
 * password files are for; libpq wants it once for each address.
 */
static void
append_host(PgqConninfo *builder, const QuorumMember *leader)
{
	char		addresses[PGQ_ADDRESSES_SIZE] = "";
	StringInfoData names;
	int			count = 0;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	for (int i = 0; i < pgq_shared->view.member_count; i++)
	{
		if (pgq_shared->member_addresses[i].id != leader->id)
			continue;
		count = pgq_shared->member_addresses[i].count;
		strlcpy(addresses, pgq_shared->member_addresses[i].addresses, sizeof(addresses));
	}
	LWLockRelease(pgq_shared->lock);

	initStringInfo(&names);
	appendStringInfoString(&names, leader->host);
	for (int i = 1; i < count; i++)
		appendStringInfo(&names, ",%s", leader->host);
	pgq_conninfo_add(builder, "host", names.data);
	pgq_conninfo_add(builder, "hostaddr", addresses);
	pfree(names.data);
}

static PgqConninfo *
start_member_conninfo(const QuorumMember *leader, const char *appname)
{
	PgqConninfo *builder = palloc(sizeof(*builder));
	char		number[16];

	pgq_environment_hide_libpq_vars();
	pgq_conninfo_build_start(builder, NULL);
	append_host(builder, leader);
	snprintf(number, sizeof(number), "%u", leader->pg_port);
	pgq_conninfo_add(builder, "port", number);
	pgq_conninfo_add(builder, "application_name", appname);
	pgq_conninfo_add(builder, "target_session_attrs", "any");
	return builder;
}

/* NULL and why, when it cannot be used. */
static char *
finish_conninfo(PgqConninfo *builder, const char *settings, char **error)
{
	char	   *conninfo = pgq_conninfo_build_finish(builder, settings) ? pstrdup(builder->text) : NULL;

	if (conninfo == NULL)
		*error = psprintf("quorum.conninfo cannot be used: %s", builder->error);
	pfree(builder);
	return conninfo;
}

/* K1: whose stream it is, is shown once more for each connection. */
char *
pgq_follow_stream_conninfo(const QuorumMember *leader, char **error)
{
	char		proof[1 + PGQ_PROOF_SIZE] = " ";
	char		name[NAMEDATALEN];
	const char *proof_error;

	if (!pgq_proof_make(leader->id, proof + 1, &proof_error))
	{
		*error = pstrdup(proof_error);
		return NULL;
	}
	pgq_slot_name_for_node(pgq_shared->boot_node_id, name);
	return finish_conninfo(start_member_conninfo(leader, name), proof, error);
}

char *
pgq_follow_fetch_conninfo(const QuorumMember *member, char **error)
{
	return finish_conninfo(start_member_conninfo(member, "pg_quorum archive"), "", error);
}

/* Not a stream: what it says of the leader's slots is checked by PostgreSQL against our log. */
char *
pgq_follow_leader_db_conninfo(const char *appname)
{
	static QuorumView view;
	QuorumMember leader;
	PgqConninfo *builder;
	char		database[NAMEDATALEN];
	char	   *error;

	if (!pgq_shmem_copy_view(&view) || !pgq_follow_find_leader(&view, &leader))
		return NULL;
	builder = start_member_conninfo(&leader, appname);
	pgq_conninfo_get_value(pgq_conninfo, "dbname", database, sizeof(database));
	pgq_conninfo_add(builder, "dbname", database[0] != '\0' ? database : "postgres");
	return finish_conninfo(builder, "", &error);
}

/*
 * It ends by itself when this node is lost without a word: what it has on trial there would stay.
 * A standby answers nobody who is serializable (H257).
 */
char *
pgq_follow_session_conninfo(const QuorumMember *member, const char *database, const char *appname,
							char **error)
{
	PgqConninfo *builder = start_member_conninfo(member, appname);

	pgq_conninfo_add(builder, "dbname", database);
	return finish_conninfo(builder, " -c idle_session_timeout=15000 -c default_transaction_isolation=read\\ committed",
			   error);
}

/* For a question of the replication protocol, which takes no database. */
char *
pgq_follow_leader_repl_conninfo(const char *appname)
{
	static QuorumView view;
	QuorumMember leader;
	PgqConninfo *builder;
	char	   *error;

	if (!pgq_shmem_copy_view(&view) || !pgq_follow_find_leader(&view, &leader))
		return NULL;
	builder = start_member_conninfo(&leader, appname);
	pgq_conninfo_add(builder, "replication", "true");
	return finish_conninfo(builder, "", &error);
}
