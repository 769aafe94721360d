/*
 * tablespace_check.c
 *	  Reject CREATE TABLESPACE if another member could not replay it.
 *
 * The WAL record names a directory, which each standby must own or be able to create (hazard H105).
 * The leader's backend asks the other members before it executes the statement.  A member is
 * skipped if it does not answer, or if its SQL objects are older than release 1.6.  If its replay
 * then cannot use the directory, it waits (redo_tablespace.c).
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "commands/dbcommands.h"
#include "common/relpath.h"
#include "fmgr.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "base/files.h"
#include "base/remote_query.h"
#include "base/shmem.h"
#include "base/valid_text.h"
#include "settings.h"
#include "state/database_list_file.h"
#include "stream/follow_leader.h"

#define RESPONSE_TIMEOUT_US	UINT64CONST(5000000)	/* for each member and database */
#define PROBLEM_SQL			"SELECT quorum.get_tablespace_problem($1)"

/* The sealed text of a settings trial begins with a number, so neither can pass for the other. */
#define REQUEST_PREFIX		"tablespace\n"

PG_FUNCTION_INFO_V1(pgq_get_tablespace_problem);

/* Return true if this server could create the missing directory, with its parents. */
static bool
can_create_directory(const char *location, char *why)
{
	char	   *parent = pstrdup(location);
	struct stat status;

	while (lstat(parent, &status) != 0 && errno == ENOENT)
		get_parent_directory(parent);
	return access(parent, W_OK | X_OK) == 0 ||
		pgq_because(why, "The directory does not exist, and cannot be created in \"%s\": %m", parent);
}

/* Return true if replay could put a tablespace there, and otherwise set "why".  Changes nothing. */
static bool
can_use_location(const char *location, char *why)
{
	struct stat status;

	if (stat(location, &status) != 0)
		return errno == ENOENT ? can_create_directory(location, why) :
			pgq_because(why, "The directory cannot be accessed: %m");
	if (!S_ISDIR(status.st_mode))
		return pgq_because(why, "The path is not a directory");
	if (status.st_uid != geteuid())
		return pgq_because(why, "The directory belongs to another user");

	/* Replay sets the permissions itself, so EACCES is no problem. */
	if (access(location, W_OK) != 0 && errno != EACCES)
		return pgq_because(why, "The directory is not writable: %m");
	if (stat(psprintf("%s/" TABLESPACE_VERSION_DIRECTORY, location), &status) == 0 &&
		(!S_ISDIR(status.st_mode) || status.st_uid != geteuid()))
		return pgq_because(why, "\"%s\" in the directory is a file, or belongs to another user",
						   TABLESPACE_VERSION_DIRECTORY);
	return true;
}

/*
 * SQL function quorum.get_tablespace_problem(sealed): return why this server could not use a
 * location, or NULL.  The location is sealed with the cluster secret, so that only a member can
 * learn about this server's files.
 */
Datum
pgq_get_tablespace_problem(PG_FUNCTION_ARGS)
{
	char	   *request = pgq_is_member() ?
		pgq_unseal_string(PGQ_KEY_TRIAL, text_to_cstring(PG_GETARG_TEXT_PP(0))) : NULL;
	char		why[QUORUM_REASON_SIZE];

	if (request == NULL || strncmp(request, REQUEST_PREFIX "/", strlen(REQUEST_PREFIX "/")) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only the leader of this cluster may check a tablespace location on this server"),
				 errdetail("The leader calls this internal function before CREATE TABLESPACE.")));
	if (can_use_location(request + strlen(REQUEST_PREFIX), why))
		PG_RETURN_NULL();
	PG_RETURN_DATUM(pgq_valid_text_datum(why));
}

/* Ask a member in one database.  Returns true if it answered, and sets *problem if it objects. */
static bool
ask_in_database(const QuorumMember *member, const char *database, const char *sealed,
				uint64 deadline, char **problem)
{
	char	   *error;
	char	   *conninfo = pgq_conninfo_for_member_sql_session(member, database, "pg_quorum trial", &error);
	PGconn	   *conn = conninfo != NULL ? pgq_canary_connect(conninfo, deadline) : NULL;
	volatile bool answered = false;

	PG_TRY();
	{
		PGresult   *result = PQstatus(conn) == CONNECTION_OK ?
			pgq_remote_query(conn, PROBLEM_SQL, sealed, deadline) : NULL;

		answered = PQresultStatus(result) == PGRES_TUPLES_OK && PQntuples(result) == 1;
		if (answered && !PQgetisnull(result, 0, 0))
			*problem = pstrdup(PQgetvalue(result, 0, 0));
		PQclear(result);
	}
	PG_FINALLY();
	{
		PQfinish(conn);
	}
	PG_END_TRY();
	return answered;
}

/* Return the member's objection, or NULL.  Any database may have the extension. */
static char *
ask_member(const QuorumMember *member, const char *sealed)
{
	PgqDatabaseList databases;
	char	   *problem = NULL;

	pgq_database_list_load_candidates(&databases, get_database_name(MyDatabaseId));
	for (int i = 0; i < databases.count; i++)
	{
		uint64		deadline = pgq_now_mono() + RESPONSE_TIMEOUT_US;

		if (ask_in_database(member, databases.names[i], sealed, deadline, &problem) ||
			pgq_now_mono() >= deadline)
			break;
	}
	return problem;
}

/*
 * If the statement is a CREATE TABLESPACE that another member could not replay, raise an error.  A
 * statement that PostgreSQL will reject because of this server or the role is left to PostgreSQL.
 */
void
pgq_tablespace_check_on_members(const Node *statement)
{
	QuorumView *view;
	char	   *location;
	char	   *sealed;
	char		why[QUORUM_REASON_SIZE];

	if (!IsA(statement, CreateTableSpaceStmt) || !pgq_is_member() || RecoveryInProgress() ||
		!superuser())
		return;
	location = pstrdup(((const CreateTableSpaceStmt *) statement)->location);
	canonicalize_path(location);
	view = palloc(sizeof(*view));
	if (!is_absolute_path(location) || strlen(location) >= MAXPGPATH ||
		!pgq_file_is_visible(location) || !can_use_location(location, why) ||
		!pgq_shmem_copy_view(view))
		return;
	sealed = pgq_seal_string(PGQ_KEY_TRIAL, psprintf(REQUEST_PREFIX "%s", location));
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *other = &view->members[i];
		const char *problem;

		if (other->is_self || !other->heard || other->member.kind == QUORUM_WITNESS)
			continue;
		problem = ask_member(&other->member, sealed);
		if (problem != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("member \"%s\" cannot use directory \"%s\" for a tablespace", other->member.name, location),
					 errdetail("%s.", problem),
					 errhint("Create the directory on every member, and make the user that runs the server its owner.")));
	}
}
