/*
 * canary.c
 *	  One member first: a change of common settings, access rules or secrets is in force on one
 *	  member, and a client connects there, before the transaction that makes the change commits.
 *
 * A standby is asked, or the leader itself where no standby can be.  Whatever comes out of it, that
 * member has its old state back (canary_apply.c) before the WAL tells all of them the new one.  So a
 * change that lets nobody in fails with its transaction, and no other member has had it.
 *
 * Members of releases before 1.3 cannot be asked.  A member that does not answer now says nothing
 * of the change, nor does one for which it makes no difference: the next one is asked.  One that is
 * lost with the change in force may have crashed over it, so no other member gets it.
 *
 * Turns and plans of restarts travel with the settings, and are not tried: no member reads them
 * from a file.
 *
 * Rules: H277.
 */
#include "postgres.h"

#include "commands/dbcommands.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "base/passfile.h"
#include "base/shmem.h"
#include "preflight/preflight.h"
#include "settings.h"
#include "stream/follow.h"
#include "stream/remote_query.h"

#define RESPONSE_TIMEOUT_US	UINT64CONST(5000000)	/* for a connection, and for an answer */
#define REVERT_TIMEOUT_US		UINT64CONST(15000000)	/* new secrets are tried there then */
#define RETRY_INTERVAL_MS	20						/* until the member has read its files */

#define CANARY_APPLY_SQL		"SELECT quorum.settings_trial($1)"
#define CONFIG_RELOADED_SQL \
	"SELECT extract(epoch FROM pg_catalog.pg_conf_load_time()) OPERATOR(pg_catalog.*) 1000000" \
	" OPERATOR(pg_catalog.>) $1::pg_catalog.numeric"

/* Everybody sees that there is a row. */
#define BACKUP_RUNNING_SQL	"SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_progress_basebackup)"
#define RESTART_PENDING_SQL	"SELECT quorum.get_restart_reason() IS NOT NULL"
#define UNDO_RUNNING_SQL	"SELECT EXISTS (SELECT FROM quorum.get_late() WHERE stopped_by IS NOT NULL)"

typedef enum CanaryResult
{
	CANARY_NOT_TESTED,				/* it could not be asked, or has nothing to try */
	CANARY_PASSED,
	CANARY_CHANGE_REJECTED,			/* it cannot use the change */
	CANARY_CLIENTS_LOCKED_OUT				/* it can, and lets no client in */
} CanaryResult;

static void
copy_single_line_reason(char *reason, const char *message)
{
	strlcpy(reason, message, QUORUM_REASON_SIZE);
	while (reason[0] != '\0' && reason[strlen(reason) - 1] == '\n')
		reason[strlen(reason) - 1] = '\0';
	for (char *c = reason; *c != '\0'; c++)
		*c = *c == '\n' ? ' ' : *c;
}

/* While the members get a new password their file has two, and one of them is right. */
static PGconn *
connect_with_either_password(const char *conninfo, uint64 deadline)
{
	PGconn	   *conn = pgq_remote_connect(conninfo, deadline);

	if (PQstatus(conn) == CONNECTION_OK || !pgq_passfile_swap_on_auth_error(PQerrorMessage(conn)))
		return conn;
	PQfinish(conn);
	return pgq_remote_connect(conninfo, deadline);
}

/* A limit of time that is too short ends a statement, or the session behind it. */
static bool
can_run_queries(PGconn *conn, uint64 deadline)
{
	bool		done = true;

	for (int i = 0; i < 2 && done; i++)
	{
		PGresult   *result = pgq_remote_query(conn, "SELECT pg_catalog.pg_sleep(0.02)", NULL, deadline);

		done = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK;
		PQclear(result);
		if (i == 0)
			pgq_latch_sleep(RETRY_INTERVAL_MS);
	}
	return done;
}

/* As any client does, through the port.  before: when the files were read last. */
static bool
can_connect_as_client(const char *conninfo, const char *prev_load_time, char *reason)
{
	/* sessions of members have limits of time of their own; H257 */
	char	   *as_client = psprintf("%s options='-c default_transaction_isolation=read\\\\ committed'",
									 conninfo);
	uint64		deadline = pgq_now_mono() + RESPONSE_TIMEOUT_US;
	bool		loaded = false;
	bool		ok = true;

	while (ok && !loaded && pgq_now_mono() < deadline)
	{
		PGconn	   *conn = connect_with_either_password(as_client, deadline);
		PGresult   *result = NULL;

		if (PQstatus(conn) == CONNECTION_OK)
			result = pgq_remote_query(conn, CONFIG_RELOADED_SQL, prev_load_time, deadline);
		ok = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK;
		loaded = ok && PQgetvalue(result, 0, 0)[0] == 't';
		ok = ok && (!loaded || can_run_queries(conn, deadline));
		if (!ok)
			copy_single_line_reason(reason, PQerrorMessage(conn));
		PQclear(result);
		PQfinish(conn);
		if (ok && !loaded)
			pgq_latch_sleep(RETRY_INTERVAL_MS);
	}
	return ok;
}

/* What the member has against the change; CANARY_NOT_TESTED: its answer is about something else. */
static CanaryResult
classify_canary_error(const PGresult *result, char *reason)
{
	const char *state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
	const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);

	if (state == NULL || (strncmp(state, "F0", 2) != 0 && strncmp(state, "22", 2) != 0 &&
						  strcmp(state, "42704") != 0))
		return CANARY_NOT_TESTED;
	copy_single_line_reason(reason, detail != NULL ? detail : PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY));
	return CANARY_CHANGE_REJECTED;
}

/* The session keeps the change in force: it ends with it. */
static CanaryResult
run_canary_test(PGconn *conn, const char *conninfo, const char *payload, char *reason)
{
	char	   *encrypted = pgq_encrypt_string(psprintf("%d\n%s", PQbackendPID(conn), payload));
	PGresult   *result = pgq_remote_query(conn, CANARY_APPLY_SQL, encrypted, pgq_now_mono() + RESPONSE_TIMEOUT_US);
	CanaryResult		outcome = CANARY_NOT_TESTED;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		outcome = classify_canary_error(result, reason);
	else if (!PQgetisnull(result, 0, 0))
	{
		outcome = can_connect_as_client(conninfo, PQgetvalue(result, 0, 0), reason) ? CANARY_PASSED :
			CANARY_CLIENTS_LOCKED_OUT;
		PQclear(result);
		result = pgq_remote_query(conn, "SELECT quorum.settings_trial(NULL)", NULL,
						 pgq_now_mono() + REVERT_TIMEOUT_US);
		if (outcome == CANARY_PASSED && classify_canary_error(result, reason) == CANARY_CHANGE_REJECTED)
			outcome = CANARY_CHANGE_REJECTED;
	}
	PQclear(result);

	/* a session that crashes takes all others of its server along, also this one */
	if (PQstatus(conn) != CONNECTION_OK && outcome != CANARY_CHANGE_REJECTED)
	{
		copy_single_line_reason(reason, PQerrorMessage(conn));
		outcome = CANARY_CLIENTS_LOCKED_OUT;
	}
	return outcome;
}

static CanaryResult
test_change_on_member(const QuorumMember *member, const char *payload, char *reason)
{
	char	   *conninfo_error;
	char	   *conninfo = pgq_follow_session_conninfo(member, get_database_name(MyDatabaseId),
													   "pg_quorum trial", &conninfo_error);
	PGconn	   *conn = conninfo != NULL ?
		connect_with_either_password(conninfo, pgq_now_mono() + RESPONSE_TIMEOUT_US) : NULL;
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

bool
pgq_canary_member_accepts_clients(const QuorumMember *member, char *reason)
{
	char	   *conninfo_error;
	char	   *conninfo = pgq_follow_session_conninfo(member, get_database_name(MyDatabaseId),
													   "pg_quorum trial", &conninfo_error);

	return conninfo != NULL && can_connect_as_client(conninfo, "0", reason);
}

/* Who cannot be asked says nothing against it. */
static bool
query_returns_true(PGconn *conn, const char *sql)
{
	PGresult   *result = pgq_remote_query(conn, sql, NULL, pgq_now_mono() + RESPONSE_TIMEOUT_US);
	bool		yes = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK &&
		PQgetvalue(result, 0, 0)[0] == 't';

	PQclear(result);
	return yes;
}

/* Each of them ends the search with its reason; NULL = none does, or it cannot be asked. */
typedef struct MemberCheck
{
	const char *sql;
	const char *reason;
} MemberCheck;

static const char *
first_matching_check_reason(const QuorumMember *member, const MemberCheck *checks, int count)
{
	char	   *conninfo_error;
	char	   *conninfo = pgq_follow_session_conninfo(member, get_database_name(MyDatabaseId),
													   "pg_quorum trial", &conninfo_error);
	PGconn	   *conn = conninfo != NULL ?
		connect_with_either_password(conninfo, pgq_now_mono() + RESPONSE_TIMEOUT_US) : NULL;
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

const char *
pgq_member_restart_blocker(const QuorumMember *member, bool delayed)
{
	static const MemberCheck checks[] = {
		{BACKUP_RUNNING_SQL, "a base backup is made of it"},
		{UNDO_RUNNING_SQL, "\"pg_quorum undo\" copies from it"},
	};

	return first_matching_check_reason(member, checks, delayed ? 2 : 1);
}

bool
pgq_member_has_pending_restart(const QuorumMember *member)
{
	static const MemberCheck check = {RESTART_PENDING_SQL, "a setting or a package"};

	return first_matching_check_reason(member, &check, 1) != NULL;
}

static bool
is_canary_candidate(const QuorumView *view, const QuorumMemberView *member)
{
	return !member->is_self && member->heard && !member->late && !member->recovering &&
		member->member.kind != QUORUM_WITNESS && member->member.pg_port != 0 &&
		member->stream_term == view->term;
}

static bool
needs_canary_test(const PgqBroadcastItem *item)
{
	return item->name[0] != '(' ||
		(strcmp(item->name, PGQ_ITEM_SECRETS) == 0 && pgq_rotation_can_decrypt(item->value));
}

/* What a member reads from files, one line each. */
static char *
serialize_testable_items(const List *all)
{
	StringInfoData text;
	ListCell   *cell;

	initStringInfo(&text);
	foreach(cell, all)
	{
		const PgqBroadcastItem *item = lfirst(cell);

		if (needs_canary_test(item))
			pgq_broadcast_append_item(&text, item);
	}
	return text.data;
}

/*
 * The leader alone may have what needs a setting that is about to end: a logical slot, for example.
 * What somebody has spoiled here is no fault of the change.
 */
static void
validate_change_on_leader(const List *all)
{
	char		problem[QUORUM_REASON_SIZE];
	List	   *written;
	const List *changes;

	if (!pgq_preflight_check_config(NULL, problem))
		return;
	changes = pgq_settings_compute_changes(all, &written);
	if (changes != NIL)
		pgq_settings_validate(changes);
}

void
pgq_canary_test_change(const char *payload)
{
	static QuorumView view;
	const QuorumMemberView *member = NULL;
	char		reason[QUORUM_REASON_SIZE] = "";
	CanaryResult		outcome = CANARY_NOT_TESTED;

	payload = serialize_testable_items(pgq_broadcast_parse_items(pstrdup(payload)));
	if (!pgq_shmem_copy_view(&view) || strcmp(payload, serialize_testable_items(pgq_broadcast_last_items())) == 0)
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
						"member \"%s\" let no client in with these common settings, access rules and secrets" :
						"member \"%s\" cannot use these common settings, access rules and secrets",
						member->member.name),
				 errdetail("%s", reason),
				 errhint("Nothing has changed: that member has its old ones again, and no other member has had the new ones.")));
}
