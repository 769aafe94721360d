/*
 * own_session.c
 *	  Keep users' event triggers and connections from blocking the sessions of pg_quorum itself.
 *
 * A login trigger that writes must commit before its session can begin.  If that commit waits for
 * the member that is logging in for its rewind, the cluster never commits again.  A trigger that
 * fails or hangs would likewise stop probes and the command (rule J16).
 *
 * The server decides this, because only a superuser could turn the triggers off in the connection
 * options.  Runs in a starting backend.  Login triggers exist from PostgreSQL 17 on.
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "utils/acl.h"
#include "utils/guc.h"

#include "auth.h"
#include "base/compat.h"
#include "base/libpq_backend.h"
#include "base/program.h"
#include "walsender/sync_standby_names.h"

/*
 * Return true if the application_name, which may be NULL, is "pg_quorum" or "pg_quorum PURPOSE".
 * Any client can choose such a name, so it grants nothing by itself.
 */
bool
pgq_own_session_has_name(const char *application)
{
	return application != NULL &&
		(strcmp(application, PGQ_PROGRAM_NAME) == 0 ||
		 strncmp(application, PGQ_PROGRAM_NAME " ", sizeof(PGQ_PROGRAM_NAME)) == 0);
}

/* Transaction callback.  Login triggers fire after the startup transaction has found some. */
static void
skip_login_triggers(XactEvent event, void *arg)
{
	pgq_forget_login_triggers();
}

/*
 * If this is a session of pg_quorum, keep the event triggers from firing that its role could avoid
 * anyway.  A superuser can turn all of them off.  A role with REPLICATION can read all data without
 * a login trigger, but its DDL must fire the others.  Called after the authentication of a session
 * that was not forwarded.
 */
void
pgq_own_session_disable_triggers(const struct Port *port)
{
	Oid			role;

	if (!pgq_own_session_has_name(port->application_name) ||
		GetConfigOption("event_triggers", true, false) == NULL)
		return;
	role = get_role_oid(port->user_name, true);
	if (superuser_arg(role))
		SetConfigOption("event_triggers", "off", PGC_SUSET, PGC_S_OVERRIDE);
	else if (has_rolreplication(role))
		RegisterXactCallback(skip_login_triggers, NULL);
}

/*
 * While commits wait for a second voter, let a session of pg_quorum with REPLICATION use the
 * reserved connections.  The waiting clients may have taken all others, and "pg_quorum join" must
 * log in to end their wait.  Called after authentication.
 */
void
pgq_own_session_allow_reserved_connection(const struct Port *port)
{
	if (pgq_sync_names_await_second_voter() && pgq_own_session_has_name(port->application_name) &&
		has_rolreplication(get_role_oid(port->user_name, true)))
		pgq_allow_reserved_connections(0);
}
