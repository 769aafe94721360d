/*
 * status_statement.c
 *	  Recognize statements that read no replicated data, from their text.
 *
 * A standby that is too stale for quorum.read_max_age must still answer health checks such as
 * "SELECT pg_is_in_recovery()" and queries of the schema "quorum" promptly, and reject writes as
 * usual.  The decision to wait is made before parse analysis, so only the raw parse tree is
 * available.  When in doubt, a statement counts as a read.  If it wrongly does not, its plan is
 * examined later (bounded_staleness.c).  Runs in the backends of a standby.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "nodes/nodeFuncs.h"
#include "parser/parser.h"
#include "utils/catcache.h"
#include "utils/syscache.h"

#include "base/compat.h"
#include "consistency.h"

#define STATUS_SCHEMA	"quorum"

/* Built-in functions that are not immutable, but report only on the server or the session. */
static const char *const server_state_functions[] = {
	"clock_timestamp", "current_database", "current_setting", "format", "inet_client_addr",
	"inet_server_addr", "inet_server_port", "json_agg", "json_build_object", "now",
	"pg_backend_pid", "pg_is_in_recovery", "pg_last_wal_receive_lsn", "pg_last_wal_replay_lsn",
	"pg_last_xact_replay_timestamp", "pg_postmaster_start_time", "row_to_json", "to_json", "version"
};

/* Return the last part of a name that may denote an object of pg_catalog, otherwise NULL. */
static const char *
possible_builtin_name(List *name)
{
	return list_length(name) == 1 || strcmp(strVal(linitial(name)), "pg_catalog") == 0 ?
		strVal(llast(name)) : NULL;
}

/* Return true if pg_catalog has an immutable function or aggregate of this name. */
static bool
is_immutable_builtin(const char *name)
{
	CatCList   *candidates = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));
	bool		found = false;

	for (int i = 0; i < candidates->n_members && !found; i++)
	{
		Form_pg_proc function = (Form_pg_proc) GETSTRUCT(&candidates->members[i]->tuple);

		found = function->pronamespace == PG_CATALOG_NAMESPACE &&
			function->provolatile == PROVOLATILE_IMMUTABLE;
	}
	ReleaseSysCacheList(candidates);
	return found;
}

static bool
is_status_function(List *name)
{
	const char *builtin = possible_builtin_name(name);

	if (builtin == NULL)
		return list_length(name) > 1 && strcmp(strVal(linitial(name)), STATUS_SCHEMA) == 0;
	for (size_t i = 0; i < lengthof(server_state_functions); i++)
	{
		if (strcmp(builtin, server_state_functions[i]) == 0)
			return true;
	}
	return is_immutable_builtin(builtin);
}

/* Return true for a built-in type other than regclass and its relatives, which look up names. */
static bool
is_plain_builtin_type(List *name)
{
	const char *builtin = possible_builtin_name(name);

	return builtin != NULL && strncmp(builtin, "reg", 3) != 0 &&
		SearchSysCacheExists2(TYPENAMENSP, CStringGetDatum(builtin),
							  ObjectIdGetDatum(PG_CATALOG_NAMESPACE));
}

/* Raw parse tree walker: return true if the node names a relation, function or type with data. */
static bool
names_replicated_object(Node *node, void *context)
{
	if (node == NULL)
		return false;
	if (IsA(node, RangeVar))
		return ((RangeVar *) node)->schemaname == NULL ||
			strcmp(((RangeVar *) node)->schemaname, STATUS_SCHEMA) != 0;
	if ((IsA(node, FuncCall) && !is_status_function(((FuncCall *) node)->funcname)) ||
		(IsA(node, TypeName) && !is_plain_builtin_type(((TypeName *) node)->names)))
		return true;
	return raw_expression_tree_walker(node, names_replicated_object, context);
}

/*
 * Return true if a statement of the query string may read replicated data or catalogs.  Examines
 * the statement that starts at byte "location", or all of them if that is -1.  The string must have
 * been parsed successfully before.  Does not use the search path.
 */
bool
pgq_statement_reads_data(const char *query_string, int location)
{
	ListCell   *cell;

	foreach(cell, raw_parser(query_string, RAW_PARSE_DEFAULT))
	{
		const RawStmt *raw = lfirst_node(RawStmt, cell);

		if (location >= 0 && raw->stmt_location != location)
			continue;
		if (IsA(raw->stmt, SelectStmt) ? names_replicated_object(raw->stmt, NULL) :
			!(IsA(raw->stmt, InsertStmt) || IsA(raw->stmt, UpdateStmt) ||
			  IsA(raw->stmt, DeleteStmt) || IsA(raw->stmt, MergeStmt) ||
			  IsA(raw->stmt, TransactionStmt) || IsA(raw->stmt, VariableSetStmt)))
			return true;
	}
	return false;
}
