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

#define ANSWER_US	UINT64CONST(5000000)	/* for a connection, and for an answer */
#define END_US		UINT64CONST(15000000)	/* new secrets are tried there then */
#define AGAIN_MS	20						/* until the member has read its files */

#define TRY_SQL		"SELECT quorum.settings_trial($1)"
#define LOADED_SQL \
	"SELECT extract(epoch FROM pg_catalog.pg_conf_load_time()) OPERATOR(pg_catalog.*) 1000000" \
	" OPERATOR(pg_catalog.>) $1::pg_catalog.numeric"

/* Everybody sees that there is a row. */
#define BACKUP_SQL	"SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_progress_basebackup)"
#define WAITS_SQL	"SELECT quorum.get_restart_reason() IS NOT NULL"
#define UNDO_SQL	"SELECT EXISTS (SELECT FROM quorum.get_late() WHERE stopped_by IS NOT NULL)"

typedef enum Outcome
{
	OUTCOME_NONE,				/* it could not be asked, or has nothing to try */
	OUTCOME_SERVES,
	OUTCOME_REFUSED,			/* it cannot use the change */
	OUTCOME_SHUT				/* it can, and lets no client in */
} Outcome;

static void
keep(char *reason, const char *text)
{
	strlcpy(reason, text, QUORUM_REASON_SIZE);
	while (reason[0] != '\0' && reason[strlen(reason) - 1] == '\n')
		reason[strlen(reason) - 1] = '\0';
	for (char *c = reason; *c != '\0'; c++)
		*c = *c == '\n' ? ' ' : *c;
}

/* While the members get a new password their file has two, and one of them is right. */
static PGconn *
connect_to(const char *conninfo, uint64 until)
{
	PGconn	   *conn = pgq_ask_connect(conninfo, until);

	if (PQstatus(conn) == CONNECTION_OK || !pgq_passfile_swap_on_auth_error(PQerrorMessage(conn)))
		return conn;
	PQfinish(conn);
	return pgq_ask_connect(conninfo, until);
}

/* A limit of time that is too short ends a statement, or the session behind it. */
static bool
works(PGconn *conn, uint64 until)
{
	bool		done = true;

	for (int i = 0; i < 2 && done; i++)
	{
		PGresult   *result = pgq_ask(conn, "SELECT pg_catalog.pg_sleep(0.02)", NULL, until);

		done = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK;
		PQclear(result);
		if (i == 0)
			pgq_latch_sleep(AGAIN_MS);
	}
	return done;
}

/* As any client does, through the port.  before: when the files were read last. */
static bool
client_gets_in(const char *conninfo, const char *before, char *reason)
{
	/* sessions of members have limits of time of their own; H257 */
	char	   *as_client = psprintf("%s options='-c default_transaction_isolation=read\\\\ committed'",
									 conninfo);
	uint64		until = pgq_now_mono() + ANSWER_US;
	bool		loaded = false;
	bool		in = true;

	while (in && !loaded && pgq_now_mono() < until)
	{
		PGconn	   *conn = connect_to(as_client, until);
		PGresult   *result = NULL;

		if (PQstatus(conn) == CONNECTION_OK)
			result = pgq_ask(conn, LOADED_SQL, before, until);
		in = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK;
		loaded = in && PQgetvalue(result, 0, 0)[0] == 't';
		in = in && (!loaded || works(conn, until));
		if (!in)
			keep(reason, PQerrorMessage(conn));
		PQclear(result);
		PQfinish(conn);
		if (in && !loaded)
			pgq_latch_sleep(AGAIN_MS);
	}
	return in;
}

/* What the member has against the change; OUTCOME_NONE: its answer is about something else. */
static Outcome
understand(const PGresult *result, char *reason)
{
	const char *state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
	const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);

	if (state == NULL || (strncmp(state, "F0", 2) != 0 && strncmp(state, "22", 2) != 0 &&
						  strcmp(state, "42704") != 0))
		return OUTCOME_NONE;
	keep(reason, detail != NULL ? detail : PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY));
	return OUTCOME_REFUSED;
}

/* The session keeps the change in force: it ends with it. */
static Outcome
try_through(PGconn *conn, const char *conninfo, const char *text, char *reason)
{
	char	   *sealed = pgq_seal(psprintf("%d\n%s", PQbackendPID(conn), text));
	PGresult   *result = pgq_ask(conn, TRY_SQL, sealed, pgq_now_mono() + ANSWER_US);
	Outcome		outcome = OUTCOME_NONE;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		outcome = understand(result, reason);
	else if (!PQgetisnull(result, 0, 0))
	{
		outcome = client_gets_in(conninfo, PQgetvalue(result, 0, 0), reason) ? OUTCOME_SERVES :
			OUTCOME_SHUT;
		PQclear(result);
		result = pgq_ask(conn, "SELECT quorum.settings_trial(NULL)", NULL,
						 pgq_now_mono() + END_US);
		if (outcome == OUTCOME_SERVES && understand(result, reason) == OUTCOME_REFUSED)
			outcome = OUTCOME_REFUSED;
	}
	PQclear(result);

	/* a session that crashes takes all others of its server along, also this one */
	if (PQstatus(conn) != CONNECTION_OK && outcome != OUTCOME_REFUSED)
	{
		keep(reason, PQerrorMessage(conn));
		outcome = OUTCOME_SHUT;
	}
	return outcome;
}

static Outcome
try_on(const QuorumMember *member, const char *text, char *reason)
{
	char	   *why;
	char	   *conninfo = pgq_follow_session_conninfo(member, get_database_name(MyDatabaseId),
													   "pg_quorum trial", &why);
	PGconn	   *conn = conninfo != NULL ?
		connect_to(conninfo, pgq_now_mono() + ANSWER_US) : NULL;
	volatile Outcome outcome = OUTCOME_NONE;

	PG_TRY();
	{
		if (conn != NULL && PQstatus(conn) == CONNECTION_OK)
			outcome = try_through(conn, conninfo, text, reason);
	}
	PG_FINALLY();
	{
		PQfinish(conn);
	}
	PG_END_TRY();
	return outcome;
}

bool
pgq_first_serves(const QuorumMember *member, char *reason)
{
	char	   *why;
	char	   *conninfo = pgq_follow_session_conninfo(member, get_database_name(MyDatabaseId),
													   "pg_quorum trial", &why);

	return conninfo != NULL && client_gets_in(conninfo, "0", reason);
}

/* Who cannot be asked says nothing against it. */
static bool
says_yes(PGconn *conn, const char *question)
{
	PGresult   *result = pgq_ask(conn, question, NULL, pgq_now_mono() + ANSWER_US);
	bool		yes = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK &&
		PQgetvalue(result, 0, 0)[0] == 't';

	PQclear(result);
	return yes;
}

/* Each of them ends the search with its reason; NULL = none does, or it cannot be asked. */
typedef struct Question
{
	const char *sql;
	const char *reason;
} Question;

static const char *
first_yes(const QuorumMember *member, const Question *questions, int count)
{
	char	   *why;
	char	   *conninfo = pgq_follow_session_conninfo(member, get_database_name(MyDatabaseId),
													   "pg_quorum trial", &why);
	PGconn	   *conn = conninfo != NULL ?
		connect_to(conninfo, pgq_now_mono() + ANSWER_US) : NULL;
	const char *volatile reason = NULL;

	PG_TRY();
	{
		for (int i = 0; i < count && PQstatus(conn) == CONNECTION_OK && reason == NULL; i++)
		{
			if (says_yes(conn, questions[i].sql))
				reason = questions[i].reason;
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
pgq_first_needed(const QuorumMember *member, bool late)
{
	static const Question questions[] = {
		{BACKUP_SQL, "a base backup is made of it"},
		{UNDO_SQL, "\"pg_quorum undo\" copies from it"},
	};

	return first_yes(member, questions, late ? 2 : 1);
}

bool
pgq_first_waits(const QuorumMember *member)
{
	static const Question question = {WAITS_SQL, "a setting or a package"};

	return first_yes(member, &question, 1) != NULL;
}

static bool
could_be_first(const QuorumView *view, const QuorumMemberView *member)
{
	return !member->is_self && member->heard && !member->late && !member->recovering &&
		member->member.kind != QUORUM_WITNESS && member->member.pg_port != 0 &&
		member->stream_term == view->term;
}

static bool
is_tried(const PgqItem *item)
{
	return item->name[0] != '(' ||
		(strcmp(item->name, PGQ_ITEM_SECRETS) == 0 && pgq_rotation_readable(item->value));
}

/* What a member reads from files, one line each. */
static char *
tried_part(const List *all)
{
	StringInfoData text;
	ListCell   *cell;

	initStringInfo(&text);
	foreach(cell, all)
	{
		const PgqItem *item = lfirst(cell);

		if (is_tried(item))
			pgq_items_append(&text, item);
	}
	return text.data;
}

/*
 * The leader alone may have what needs a setting that is about to end: a logical slot, for example.
 * What somebody has spoiled here is no fault of the change.
 */
static void
require_possible_here(const List *all)
{
	char		problem[QUORUM_REASON_SIZE];
	List	   *written;
	const List *changes;

	if (!pgq_start_possible_with(NULL, problem))
		return;
	changes = pgq_settings_changes(all, &written);
	if (changes != NIL)
		pgq_settings_try(changes);
}

void
pgq_first_try(const char *text)
{
	static QuorumView view;
	const QuorumMemberView *member = NULL;
	char		reason[QUORUM_REASON_SIZE] = "";
	Outcome		outcome = OUTCOME_NONE;

	text = tried_part(pgq_items_parse(pstrdup(text)));
	if (!pgq_shmem_copy_view(&view) || strcmp(text, tried_part(pgq_broadcast_said())) == 0)
		return;
	require_possible_here(pgq_items_parse(pstrdup(text)));
	for (int i = 0; i < view.member_count && outcome == OUTCOME_NONE; i++)
	{
		member = &view.members[i];
		if (could_be_first(&view, member))
			outcome = try_on(&member->member, text, reason);
	}
	for (int i = 0; i < view.member_count && outcome == OUTCOME_NONE; i++)
	{
		member = &view.members[i];
		if (member->is_self)
			outcome = try_on(&member->member, text, reason);
	}
	if (outcome == OUTCOME_REFUSED || outcome == OUTCOME_SHUT)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg(outcome == OUTCOME_SHUT ?
						"member \"%s\" let no client in with these common settings, access rules and secrets" :
						"member \"%s\" cannot use these common settings, access rules and secrets",
						member->member.name),
				 errdetail("%s", reason),
				 errhint("Nothing has changed: that member has its old ones again, and no other member has had the new ones.")));
}
