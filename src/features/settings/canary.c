/*
 * canary.c
 *	  Test a cluster-wide configuration change on one member before it commits.
 *
 * A bad setting, pg_hba.conf rule or secret could lock clients out of every member at once (hazard
 * H277).  Just before the changing transaction commits, the leader therefore applies the change
 * temporarily on one member, the canary, and connects to it as a client would.  The canary always
 * reverts the change (canary_apply.c) before the broadcast record distributes it.  If the test
 * fails, the transaction aborts and no other member ever sees the change.
 *
 * The canary is a standby if possible, otherwise the leader itself.  A member is skipped if it has
 * SQL objects before 1.3, does not respond, or is not affected by the change.  If the connection to
 * the canary is lost during the test, the change may have crashed it, so the test fails and no
 * other member is tried.
 *
 * Rolling restart items in the broadcast record are not tested, because they are not written to
 * configuration files.  This file also provides the checks that a rolling restart runs over a
 * connection to a member.
 *
 * The code runs on the leader, in the committing backend or in the rolling restart worker.
 */
#include "postgres.h"

#include "commands/dbcommands.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"

#include "base/remote_query.h"
#include "base/shmem.h"
#include "credentials/passfile.h"
#include "preflight/preflight.h"
#include "settings.h"
#include "stream/follow_leader.h"

#define RESPONSE_TIMEOUT_US	UINT64CONST(5000000)	/* for connecting, and for each query */
#define REVERT_TIMEOUT_US	UINT64CONST(15000000)	/* longer, as the canary verifies new secrets
													 * before it reverts */
#define RETRY_INTERVAL_MS	20	/* while waiting for the canary to reload its configuration */

#define CANARY_APPLY_SQL		"SELECT quorum.settings_trial($1)"

/* Returns a row, after a short delay, if the session has loaded its configuration after time $1. */
#define CONFIG_RELOADED_SQL \
	"SELECT pg_catalog.pg_sleep(0.02) WHERE extract(epoch FROM pg_catalog.pg_conf_load_time())" \
	" OPERATOR(pg_catalog.*) 1000000 OPERATOR(pg_catalog.>) $1::pg_catalog.numeric"

/*
 * Query that checks whether a base backup is running.  It needs no privileges, because every role
 * can see that pg_stat_progress_basebackup has a row.
 */
#define BACKUP_RUNNING_SQL	"SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_progress_basebackup)"
#define RESTART_PENDING_SQL	"SELECT quorum.get_restart_reason() IS NOT NULL"
#define UNDO_RUNNING_SQL	"SELECT EXISTS (SELECT FROM quorum.get_late() WHERE stopped_by IS NOT NULL)"

typedef enum CanaryResult
{
	CANARY_NOT_TESTED,			/* member could not be tested, or the change does not affect it */
	CANARY_PASSED,
	CANARY_CHANGE_REJECTED,		/* member reported that it cannot use the change */
	CANARY_CLIENTS_LOCKED_OUT	/* member applied the change, but then failed to serve a client */
} CanaryResult;

/* Copy an error message into reason (QUORUM_REASON_SIZE bytes) as a single line. */
static void
copy_single_line_reason(char *reason, const char *message)
{
	strlcpy(reason, message, QUORUM_REASON_SIZE);
	while (reason[0] != '\0' && reason[strlen(reason) - 1] == '\n')
		reason[strlen(reason) - 1] = '\0';
	for (char *c = reason; *c != '\0'; c++)
		*c = *c == '\n' ? ' ' : *c;
}

/*
 * Connect to a member.  During a password rotation the password file holds two passwords, only one
 * of which is valid, so retry with the other one if authentication fails.
 */
PGconn *
pgq_canary_connect(const char *conninfo, uint64 deadline)
{
	PGconn	   *conn = pgq_remote_connect(conninfo, deadline);

	if (PQstatus(conn) == CONNECTION_OK || !pgq_passfile_swap_on_auth_error(PQerrorMessage(conn)))
		return conn;
	PQfinish(conn);
	return pgq_remote_connect(conninfo, deadline);
}

/*
 * Test whether an ordinary connection to the member works after it has reloaded its
 * configuration.  On failure, the libpq error is stored in reason.  The session pauses before and
 * during its query, to detect an idle-session or statement timeout that is too short to be usable.
 *
 * prev_load_time is the member's pg_conf_load_time() before the change, in microseconds since the
 * Unix epoch.  We reconnect until a session shows a later load time.  If none does within
 * RESPONSE_TIMEOUT_US but all of them worked, the result is CANARY_NOT_TESTED.
 */
static CanaryResult
test_client_connection(const char *conninfo, const char *prev_load_time, char *reason)
{
	/*
	 * Override the "options" in conninfo.  Those of our internal connections disable timeouts, but
	 * this test must be subject to the same timeouts as a real client.  Keep only READ COMMITTED,
	 * because a standby rejects serializable transactions (hazard H257).
	 */
	char	   *as_client = psprintf("%s options='-c default_transaction_isolation=read\\\\ committed'",
									 conninfo);
	uint64		deadline = pgq_now_mono() + RESPONSE_TIMEOUT_US;
	bool		loaded = false;
	bool		ok = true;

	while (ok && !loaded && pgq_now_mono() < deadline)
	{
		PGconn	   *conn = pgq_canary_connect(as_client, deadline);
		PGresult   *result = NULL;

		for (uint64 end = pgq_now_mono() + RETRY_INTERVAL_MS * 1000; pgq_now_mono() < end;)
			pgq_latch_sleep(RETRY_INTERVAL_MS);
		if (PQstatus(conn) == CONNECTION_OK)
			result = pgq_remote_query(conn, CONFIG_RELOADED_SQL, prev_load_time, deadline);
		ok = PQresultStatus(result) == PGRES_TUPLES_OK;
		loaded = PQntuples(result) > 0;
		if (!ok)
			copy_single_line_reason(reason, PQerrorMessage(conn));
		PQclear(result);
		PQfinish(conn);
	}
	if (!ok)
		return CANARY_CLIENTS_LOCKED_OUT;
	return loaded ? CANARY_PASSED : CANARY_NOT_TESTED;
}

/*
 * Classify a result of quorum.settings_trial().  A configuration file error (class F0), data
 * exception (class 22) or undefined object (42704) means that the member rejects the change; its
 * message is stored in reason.  Anything else says nothing about the change and yields
 * CANARY_NOT_TESTED.
 */
static CanaryResult
classify_canary_error(const PGresult *result, char *reason)
{
	const char *state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
	const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);

	if (state == NULL || (strncmp(state, "F0", 2) != 0 && strncmp(state, "22", 2) != 0 &&
						  strcmp(state, "42704") != 0))
		return CANARY_NOT_TESTED;
	copy_single_line_reason(reason, detail != NULL ? detail :
							PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY));
	return CANARY_CHANGE_REJECTED;
}

/*
 * Test a configuration change on one member, the "canary": apply the change (serialized in
 * "payload") through conn, try a client connection, and revert the change.
 *
 * The member also reverts the change if the session on conn ends.  We seal the payload together
 * with that session's PID, so that no other session can replay it.
 */
static CanaryResult
run_canary_test(PGconn *conn, const char *conninfo, const char *payload, char *reason)
{
	char	   *sealed = pgq_seal_string(PGQ_KEY_TRIAL,
										 psprintf("%d\n%s", PQbackendPID(conn), payload));
	PGresult   *result =
		pgq_remote_query(conn, CANARY_APPLY_SQL, sealed, pgq_now_mono() + RESPONSE_TIMEOUT_US);
	CanaryResult outcome = CANARY_NOT_TESTED;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		outcome = classify_canary_error(result, reason);
	else if (!PQgetisnull(result, 0, 0))
	{
		outcome = test_client_connection(conninfo, PQgetvalue(result, 0, 0), reason);
		PQclear(result);
		result = pgq_remote_query(conn, "SELECT quorum.settings_trial(NULL)", NULL,
								  pgq_now_mono() + REVERT_TIMEOUT_US);
		if (outcome != CANARY_CLIENTS_LOCKED_OUT &&
			classify_canary_error(result, reason) == CANARY_CHANGE_REJECTED)
			outcome = CANARY_CHANGE_REJECTED;
	}
	PQclear(result);

	/*
	 * Treat a lost connection as a failed test.  The change may have crashed a backend on that
	 * member, which terminates all its sessions.
	 */
	if (PQstatus(conn) != CONNECTION_OK && outcome != CANARY_CHANGE_REJECTED)
	{
		copy_single_line_reason(reason, PQerrorMessage(conn));
		outcome = CANARY_CLIENTS_LOCKED_OUT;
	}
	return outcome;
}

/* Return a connection string for our database on the member, or NULL if none can be built. */
static char *
build_trial_conninfo(const QuorumMember *member)
{
	char	   *error;

	return pgq_conninfo_for_member_sql_session(member, get_database_name(MyDatabaseId),
											   "pg_quorum trial", &error);
}

/*
 * Connect to a member and try the configuration change in "payload" there temporarily.  Returns
 * CANARY_NOT_TESTED if the member is unreachable.
 */
static CanaryResult
test_change_on_member(const QuorumMember *member, const char *payload, char *reason)
{
	char	   *conninfo = build_trial_conninfo(member);
	PGconn	   *conn = conninfo != NULL ?
		pgq_canary_connect(conninfo, pgq_now_mono() + RESPONSE_TIMEOUT_US) : NULL;
	volatile CanaryResult outcome = CANARY_NOT_TESTED;

	PG_TRY();
	{
		if (conn != NULL && PQstatus(conn) == CONNECTION_OK)
			outcome = run_canary_test(conn, conninfo, payload, reason);
	}
	PG_FINALLY();
	{
		PQfinish(conn);
	}
	PG_END_TRY();
	return outcome;
}

/*
 * Return true if a client can connect to the member and run queries.  If the connection or a query
 * fails, the error is stored in reason (QUORUM_REASON_SIZE bytes).  Must be called in a
 * transaction.
 */
bool
pgq_canary_member_accepts_clients(const QuorumMember *member, char *reason)
{
	char	   *conninfo = build_trial_conninfo(member);

	return conninfo != NULL && test_client_connection(conninfo, "0", reason) == CANARY_PASSED;
}

/* Run a boolean query.  An error or a timeout counts as false. */
static bool
query_returns_true(PGconn *conn, const char *sql)
{
	PGresult   *result = pgq_remote_query(conn, sql, NULL, pgq_now_mono() + RESPONSE_TIMEOUT_US);
	bool		yes = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK &&
		PQgetvalue(result, 0, 0)[0] == 't';

	PQclear(result);
	return yes;
}

/* A boolean query to run on a member, and the reason to report if it returns true. */
typedef struct MemberCheck
{
	const char *sql;
	const char *reason;
} MemberCheck;

/*
 * Run the checks on a member in order, and return the reason of the first one that is true.
 * Returns NULL if none is true or the member is unreachable.
 */
static const char *
first_matching_check_reason(const QuorumMember *member, const MemberCheck *checks, int count)
{
	char	   *conninfo = build_trial_conninfo(member);
	PGconn	   *conn = conninfo != NULL ?
		pgq_canary_connect(conninfo, pgq_now_mono() + RESPONSE_TIMEOUT_US) : NULL;
	const char *volatile reason = NULL;

	PG_TRY();
	{
		for (int i = 0; i < count && PQstatus(conn) == CONNECTION_OK && reason == NULL; i++)
		{
			if (query_returns_true(conn, checks[i].sql))
				reason = checks[i].reason;
		}
	}
	PG_FINALLY();
	{
		PQfinish(conn);
	}
	PG_END_TRY();
	return reason;
}

/*
 * Return a description of long-running work that a restart of the member would abort: a base backup
 * or, on a delayed standby, "pg_quorum undo".  Either may have been running for hours.  Returns
 * NULL if there is none or the member is unreachable.  Must be called in a transaction.
 */
const char *
pgq_member_describe_running_backup_or_undo(const QuorumMember *member, bool delayed)
{
	static const MemberCheck checks[] = {
		{BACKUP_RUNNING_SQL, "it is the source of a running base backup"},
		{UNDO_RUNNING_SQL, "\"pg_quorum undo\" is copying data from it"},
	};

	return first_matching_check_reason(member, checks, delayed ? 2 : 1);
}

/*
 * Return true if the member has changed settings or updated package files that only take effect
 * after a restart.  Returns false if it is unreachable.  Must be called in a transaction.
 */
bool
pgq_member_has_pending_restart(const QuorumMember *member)
{
	static const MemberCheck check = {RESTART_PENDING_SQL, "a setting or a package"};

	return first_matching_check_reason(member, &check, 1) != NULL;
}

/*
 * Return true if the member is suitable for trying out a configuration change: a reachable standby
 * that streams from the current leader, and is neither delayed nor recovering.
 */
static bool
is_canary_candidate(const QuorumView *view, const QuorumMemberView *member)
{
	return !member->is_self && member->heard && !member->report.late && !member->recovering &&
		member->member.kind != QUORUM_WITNESS && member->member.pg_port != 0 &&
		member->stream_term == view->term;
}

/*
 * Return true if this item of a configuration change must be tried on one member before it is
 * distributed.  That applies to everything that ends up in a file on each member: a setting, a
 * pg_hba.conf rule, or new secrets that we have.
 */
static bool
needs_canary_test(const PgqBroadcastItem *item, bool with_secrets)
{
	return item->name[0] != '(' ||
		(with_secrets && strcmp(item->name, PGQ_ITEM_SECRETS) == 0 &&
		 pgq_rotation_is_readable(item->value));
}

/*
 * Serialize, one per line, those configuration items that must be tried on one member before they
 * are distributed.  The secrets are included only if with_secrets is true.
 */
static char *
serialize_testable_items(const List *all, bool with_secrets)
{
	StringInfoData text;

	initStringInfo(&text);
	foreach_ptr(const PgqBroadcastItem, item, all)
	{
		if (needs_canary_test(item, with_secrets))
			pgq_broadcast_append_item(&text, item);
	}
	return text.data;
}

/*
 * Raise an error if the leader could not start with the changed settings.
 *
 * A standby cannot check this for us, because only the leader may have objects that depend on a
 * setting, such as a logical replication slot.  The check is skipped if the leader's configuration
 * is already broken, as that is not the fault of the change.
 */
static void
validate_change_on_leader(const List *all)
{
	char		problem[QUORUM_REASON_SIZE];
	List	   *written;
	const List *changes;

	if (!pgq_preflight_check_config(NULL, problem))
		return;
	changes = pgq_settings_compute_auto_conf_changes(all, &written);
	if (changes != NIL)
		pgq_settings_require_startable_with_changes(changes);
}

/*
 * Try a new cluster-wide configuration on one member before it is distributed.  "payload" is the
 * serialized list of all settings, pg_hba.conf rules and secrets.  Raises an error if a server
 * could not start with it, or if clients could not connect to that member.
 *
 * Called on the leader at pre-commit, before the configuration is written to the WAL.  Does nothing
 * if no setting, rule or secret has changed.  The change is accepted if no member can test it.
 */
void
pgq_canary_test_change(const char *payload)
{
	static QuorumView view;
	const QuorumMemberView *member = NULL;
	char		reason[QUORUM_REASON_SIZE] = "";
	CanaryResult outcome = CANARY_NOT_TESTED;
	const List *all = pgq_broadcast_parse_items(pstrdup(payload));

	/* The end of a rotation only removes its item, which changes no file. */
	bool		rotates = pgq_broadcast_find_item(all, PGQ_ITEM_SECRETS) != NULL;

	payload = serialize_testable_items(all, rotates);
	if (!pgq_shmem_copy_view(&view) ||
		strcmp(payload, serialize_testable_items(pgq_broadcast_last_items(), rotates)) == 0)
		return;
	validate_change_on_leader(pgq_broadcast_parse_items(pstrdup(payload)));
	for (int i = 0; i < view.member_count && outcome == CANARY_NOT_TESTED; i++)
	{
		member = &view.members[i];
		if (is_canary_candidate(&view, member))
			outcome = test_change_on_member(&member->member, payload, reason);
	}
	for (int i = 0; i < view.member_count && outcome == CANARY_NOT_TESTED; i++)
	{
		member = &view.members[i];
		if (member->is_self)
			outcome = test_change_on_member(&member->member, payload, reason);
	}
	if (outcome == CANARY_CHANGE_REJECTED || outcome == CANARY_CLIENTS_LOCKED_OUT)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg(outcome == CANARY_CLIENTS_LOCKED_OUT ?
						"member \"%s\" rejected all clients with these cluster-wide settings, "
						"access rules and secrets" :
						"member \"%s\" cannot use these cluster-wide settings, access rules and secrets",
						member->member.name),
				 errdetail("%s", reason),
				 errhint("The change was not applied. The member that tested it has reverted to "
						 "its old configuration, and no other member received the new one.")));
}
