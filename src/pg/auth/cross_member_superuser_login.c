/*
 * cross_member_superuser_login.c
 *	  Accept the superuser of another member as a superuser on the leader.
 *
 * Cluster-wide settings, access rules, secrets and rolling restarts can be changed only on the
 * leader, which may be any member.  A superuser on a standby can obtain a single-use proof with
 * SHOW quorum.owner_proof, and connect to the leader with it as the replication role (rules K2,
 * K4).
 *
 * The leader verifies the proof in ClientAuthentication_hook, and turns the session into one of the
 * bootstrap superuser.  It overwrites the user name before PostgreSQL looks up the role, as
 * proxy/proxy_accept_on_target.c does.  If the superuser's name is too long for that, or the role
 * cannot log in, the session switches to the role at the end of its startup instead.  The
 * originating member and role are logged, and the role is recorded as the author of changes.
 *
 * The role's name follows the proof in hex, after a period.  It needs no MAC, because a superuser
 * can assume any role's name anyway.
 *
 * This grants no new privilege: the cluster secret and the replication role already suffice to add
 * a server and make it the leader (see docs/security.md).
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/syscache.h"

#include "auth.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "base/shmem.h"
#include "stream/follow_leader.h"
#include "stream/proof.h"

#define PROOF_SETTING			"quorum.owner_proof"

static char *proof_setting = NULL;	/* never read; the GUC exists so that the server accepts the
									 * option */

static char delegating_role[NAMEDATALEN];	/* the superuser on the other member; empty if none */

/*
 * GUC show hook for quorum.owner_proof: create a single-use token ("proof") with which a superuser
 * of this standby can connect to the leader as a superuser.  Returns an empty string if no other
 * member is the leader, or if this session is not entitled to a proof.
 *
 * Both the current user and the outer user must be superusers.  Otherwise a SECURITY DEFINER
 * function could leak the proof to its caller.  A delayed standby issues no proofs, because its
 * catalog may show superusers that have since lost that status.
 */
static const char *
show_proof(void)
{
	static char text[PGQ_PROOF_TEXT_SIZE + 2 * NAMEDATALEN];
	static QuorumView view;
	const char *reason;
	const char *role;
	char	   *end;

	if (!IsTransactionState() || !superuser() || !superuser_arg(GetOuterUserId()) ||
		!pgq_is_member() || pgq_shared->is_delayed || !pgq_shmem_copy_view(&view) ||
		view.role == QUORUM_ROLE_LEADER || view.leader == QUORUM_NO_NODE ||
		!pgq_proof_write(view.leader, true, text, &reason))
		return "";
	role = GetUserNameFromId(superuser_arg(GetSessionUserId()) ? GetSessionUserId() :
							 GetOuterUserId(), false);
	end = text + strlen(text);
	*end++ = '.';
	end[hex_encode(role, strlen(role), end)] = '\0';
	return text;
}

/*
 * Define quorum.owner_proof.  Called from _PG_init() in the postmaster, before the GUC prefix is
 * reserved.
 */
void
pgq_delegated_auth_define_guc(void)
{
	DefineCustomStringVariable(PROOF_SETTING, "Carries a one-time proof that lets a superuser of a "
											  "member log in to the leader.",
							   "For internal use by the pg_quorum command.", &proof_setting, "", PGC_BACKEND,
							   GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							   NULL, NULL, show_proof);
}

static bool
role_can_login(Oid role)
{
	HeapTuple	tuple = SearchSysCache1(AUTHOID, ObjectIdGetDatum(role));
	bool		can_login = HeapTupleIsValid(tuple) &&
		((Form_pg_authid) GETSTRUCT(tuple))->rolcanlogin;

	if (HeapTupleIsValid(tuple))
		ReleaseSysCache(tuple);
	return can_login;
}

/*
 * Overwrite the connection's user name in place with the bootstrap superuser's name.  Returns false
 * if that name is longer than the current one, or if the role cannot log in.
 */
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
 * Transaction callback: at the end of the session's startup transaction, switch to the bootstrap
 * superuser as SET ROLE would.  It runs before pg_quorum's other transaction callbacks.  The
 * connection's command-line options (arg) are applied only now, because some of them require a
 * superuser.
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

/*
 * Store the role name that follows a valid proof in delegating_role.  Returns NULL, or the reason
 * if that role is not a superuser here, as can happen when the standby lags.
 */
static const char *
read_delegating_role(const char *proof)
{
	char		hex[2 * NAMEDATALEN];

	StaticAssertStmt(NAMEDATALEN >= 64, "the format below reads up to 63 bytes");
	if (sscanf(proof, "%*[0-9].%*[0-9].%*[0-9a-f].%126[0-9a-f]", hex) != 1)
		return "The authentication token names no role.";
	(void) hex_decode(hex, strlen(hex) / 2 * 2, delegating_role);
	return superuser_arg(get_role_oid(delegating_role, true)) ? NULL :
		"The role that requested the login is not a superuser on the leader.";
}

/*
 * Return the name of the role to record as the author of a change: the superuser of another member
 * on whose behalf this session runs, or else the session user.
 */
const char *
pgq_change_author_name(void)
{
	return delegating_role[0] != '\0' ? delegating_role :
		GetUserNameFromId(GetSessionUserId(), false);
}

/*
 * If the connection options contain quorum.owner_proof, a token showing that the client is a
 * superuser on another member, verify it and make this a session of the bootstrap superuser.
 * Raises FATAL if the token is invalid or the user is not the replication role.  Called from
 * ClientAuthentication_hook after successful authentication.
 */
void
pgq_become_superuser_on_valid_owner_proof(struct Port *port)
{
	const char *proof = port->cmdline_options != NULL ?
		strstr(port->cmdline_options, PROOF_SETTING "=") : NULL;
	QuorumNodeId id = QUORUM_NO_NODE;
	char		role[PGQ_CONNINFO_VALUE_SIZE];
	const char *reason;

	if (proof == NULL || !pgq_is_member())
		return;
	pgq_conninfo_get_value(pgq_conninfo, "user", role, sizeof(role));
	reason = strcmp(port->user_name, role) != 0 ?
		"Only the replication role in quorum.conninfo can log in on behalf of a superuser." :
		pgq_proof_of_owner(proof + strlen(PROOF_SETTING "="), &id);
	if (reason == NULL)
		reason = read_delegating_role(proof + strlen(PROOF_SETTING "="));
	if (reason != NULL)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("the proof of a member's superuser is refused"),
				 errdetail("%s", reason),
				 errhint("This login claimed to act for a superuser of another member, and that "
						 "claim could not be verified. To make a cluster-wide change, connect to "
						 "the leader directly as a superuser.")));
	if (!replace_user_name(port, GetUserNameFromId(BOOTSTRAP_SUPERUSERID, false)))
	{
		RegisterXactCallback(set_superuser_role_at_startup, port->cmdline_options);
		port->cmdline_options = NULL;
	}
	ereport(LOG,
			(errmsg("quorum: granted superuser access to a session of replication role \"%s\" on "
					"behalf of a superuser of member \"%s\"",
					role, pgq_follow_member_name(id)),
			 delegating_role[0] != '\0' ?
			 errdetail("The login was requested by role \"%s\" on that member. To make a "
					   "cluster-wide change, a superuser on a standby logs in to the leader "
					   "through the replication role, and has superuser rights in that one "
					   "session. No action is needed if such a change was intended.", delegating_role) : 0));
}
