/*
 * delegated_auth.c
 *	  A superuser of one member is a superuser on its leader, for what changes all members.
 *
 * Common settings, access rules, secrets and rolling restarts can be changed only on the leader,
 * which moves.  On his own member a superuser gets a proof (SHOW quorum.owner_proof), with which
 * the role of the members may connect to the leader once.  Behind that login the session is one of
 * the leader's first superuser, before PostgreSQL has looked anything up for it: his name is
 * written in the place of theirs, as in proxy/proxy_accept.c.  If it is too long for that, or he may
 * not log in, the session takes his role a moment later.  The log names the member.
 *
 * It opens nothing that was shut: who has the secret and that role can add a server and make it the
 * leader (docs/security.md).
 *
 * Rules: K2, K4.
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/syscache.h"

#include "auth.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "base/shmem.h"
#include "core/quorum_members.h"
#include "stream/proof.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/auth.h"

#define PROOF_SETTING			"quorum.owner_proof"

static char *proof_setting = NULL;	/* only so that the server takes the option */

/*
 * Empty: nobody else leads, or this session may not have one.  A function that runs with the rights
 * of a superuser could show it to whoever calls it, and who is a superuser in the past of a late
 * member may be none any more.
 */
static const char *
show_proof(void)
{
	static char text[PGQ_PROOF_TEXT_SIZE];
	static QuorumView view;
	const char *reason;

	if (!IsTransactionState() || !superuser() || !superuser_arg(GetOuterUserId()) ||
		!pgq_is_member() || pgq_shared->is_delayed || !pgq_shmem_copy_view(&view) ||
		view.role == QUORUM_ROLE_LEADER || view.leader == QUORUM_NO_NODE ||
		!pgq_proof_write(view.leader, true, text, &reason))
		return "";
	return text;
}

void
pgq_delegated_auth_init(void)
{
	DefineCustomStringVariable(PROOF_SETTING, "Lets a superuser of this member be one on its leader, once.",
							   "For the command pg_quorum.", &proof_setting, "", PGC_BACKEND,
							   GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							   NULL, NULL, show_proof);
}

static bool
role_can_login(Oid role)
{
	HeapTuple	tuple = SearchSysCache1(AUTHOID, ObjectIdGetDatum(role));
	bool		can_login = HeapTupleIsValid(tuple) && ((Form_pg_authid) GETSTRUCT(tuple))->rolcanlogin;

	if (HeapTupleIsValid(tuple))
		ReleaseSysCache(tuple);
	return can_login;
}

/* False: it has more bytes than the name that it replaces, or PostgreSQL would refuse it. */
static bool
replace_user_name(const struct Port *port, const char *superuser_name)
{
	size_t		size = strlen(port->user_name) + 1;

	if (strlen(superuser_name) >= size || !role_can_login(BOOTSTRAP_SUPERUSERID))
		return false;
	strlcpy(port->user_name, superuser_name, size);
	return true;
}

/*
 * At the end of the transaction in which the session begins, before others look at it: then it is
 * as after SET ROLE.  Its options wait until here, as some are for superusers only.
 */
static void
set_superuser_role_at_startup(XactEvent event, void *arg)
{
	static bool done = false;
	char	   *options = arg;
	char	  **argv;
	int			count = 0;

	if (event != XACT_EVENT_PRE_COMMIT || done)
		return;
	done = true;
	argv = palloc(sizeof(char *) * (strlen(options) / 2 + 3));
	argv[count++] = "postgres";
	pg_split_opts(argv, &count, options);
	argv[count] = NULL;
	process_postgres_switches(count, argv, PGC_SU_BACKEND, NULL);
	SetCurrentRoleId(BOOTSTRAP_SUPERUSERID, true);
}

void
pgq_delegated_auth_on_client_auth(struct Port *port)
{
	const char *proof = port->cmdline_options != NULL ?
		strstr(port->cmdline_options, PROOF_SETTING "=") : NULL;
	QuorumNodeId id = QUORUM_NO_NODE;
	const QuorumMemberView *member;
	char		role[PGQ_CONNINFO_VALUE_SIZE];
	const char *reason;
	static QuorumView view;

	if (proof == NULL || !pgq_is_member())
		return;
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	reason = strcmp(port->user_name, role) != 0 ?
		"Only the role of the members, which quorum.conninfo names, can use one." :
		pgq_proof_of_owner(proof + strlen(PROOF_SETTING "="), &id);
	if (reason != NULL)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("the proof of a member's superuser is refused"),
				 errdetail("%s", reason)));
	if (!replace_user_name(port, GetUserNameFromId(BOOTSTRAP_SUPERUSERID, false)))
	{
		RegisterXactCallback(set_superuser_role_at_startup, port->cmdline_options);
		port->cmdline_options = NULL;
	}
	member = pgq_shmem_copy_view(&view) ? quorum_view_find(&view, id) : NULL;
	ereport(LOG,
			(errmsg("quorum: a superuser of member \"%s\" is let in as one, by role \"%s\"",
					member != NULL ? member->member.name : "?", role)));
}
