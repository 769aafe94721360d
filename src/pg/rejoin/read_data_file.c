/*
 * read_data_file.c
 *	  Let the replication role read PostgreSQL's data files, but not the member's secrets.
 *
 * pg_rewind needs pg_read_binary_file(), which can read every file in the data directory.  In an
 * encrypted cluster the role has quorum.read_data_file() instead, and we redirect its calls to that
 * function after parse analysis.  Security does not depend on the redirection: a call that we miss
 * fails for lack of the privilege.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "common/relpath.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"

#include "base/caller_check.h"
#include "base/compat.h"
#include "datadir/rejoin_data_files.h"
#include "rejoin.h"
#include "state/damage_marker_files.h"

PG_FUNCTION_INFO_V1(pgq_read_data_file);

static bool
starts_with(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

/*
 * Return true for the files that a rewind copies, and for the damage markers that standbys ask the
 * leader for.  A tablespace's directory may contain unrelated files beside PostgreSQL's.
 */
static bool
is_data_file(const char *path)
{
	size_t		length = strcspn(path, "/");
	const char *entry;

	if (strstr(path, "..") != NULL)
		return false;
	if (strcmp(path, "PG_VERSION") == 0 || starts_with(path, PGQ_DAMAGE_FILE_PREFIX))
		return true;
	if (starts_with(path, "pg_tblspc/"))
		return starts_with(path + length + 1 + strspn(path + length + 1, "0123456789"),
						   "/" TABLESPACE_VERSION_DIRECTORY "/");
	for (int i = 0; (entry = pgq_parking_entry(i)) != NULL; i++)
		if (strlen(entry) == length && starts_with(path, entry))
			return true;
	return false;
}

/*
 * SQL function quorum.read_data_file(), with one or four arguments.  Behaves like
 * pg_read_binary_file(), but raises an error for a file outside PostgreSQL's own directories.  The
 * caller needs REPLICATION, because the files of all databases are readable.
 */
Datum
pgq_read_data_file(PG_FUNCTION_ARGS)
{
	char	   *path = text_to_cstring(PG_GETARG_TEXT_PP(0));
	FmgrInfo	builtin;

	pgq_require_superuser_or_replication("read data files");
	if (!is_data_file(path))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for file \"%s\"", path),
				 errdetail("Only PostgreSQL's data files can be read, by their path relative to the data directory."),
				 errhint("To read other files, use pg_read_binary_file() as a superuser.")));
	fmgr_info(PG_NARGS() == 1 ? F_PG_READ_BINARY_FILE_TEXT :
			  F_PG_READ_BINARY_FILE_TEXT_INT8_INT8_BOOL, &builtin);
	return builtin.fn_addr(fcinfo);
}

/*
 * Return the OID of quorum.read_data_file() with this many arguments, or InvalidOid.  In a database
 * without the extension its owner could define that name, but not in C.
 */
static Oid
find_replacement(int argument_count)
{
	static const Oid types[] = {TEXTOID, INT8OID, INT8OID, BOOLOID};
	HeapTuple	tuple = SearchSysCache3(PROCNAMEARGSNSP, CStringGetDatum("read_data_file"),
										PointerGetDatum(buildoidvector(types, argument_count)),
										ObjectIdGetDatum(get_namespace_oid("quorum", true)));
	Oid			function = InvalidOid;

	if (!HeapTupleIsValid(tuple))
		return InvalidOid;
	if (((Form_pg_proc) GETSTRUCT(tuple))->prolang == ClanguageId)
		function = ((Form_pg_proc) GETSTRUCT(tuple))->oid;
	ReleaseSysCache(tuple);
	return function;
}

static bool
may_execute(Oid function)
{
	return pgq_function_aclcheck(function, GetUserId(), ACL_EXECUTE) == ACLCHECK_OK;
}

static bool
redirect_walker(Node *node, void *context)
{
	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, redirect_walker, context, 0);
	if (IsA(node, FuncExpr))
	{
		FuncExpr   *call = (FuncExpr *) node;

		if ((call->funcid == F_PG_READ_BINARY_FILE_TEXT ||
			 call->funcid == F_PG_READ_BINARY_FILE_TEXT_INT8_INT8_BOOL) &&
			!may_execute(call->funcid))
		{
			Oid			replacement = find_replacement(list_length(call->args));

			if (OidIsValid(replacement) && may_execute(replacement))
				call->funcid = replacement;
		}
	}
	return expression_tree_walker(node, redirect_walker, context);
}

/*
 * Return true if a session of this role needs pgq_read_data_file_redirect().  Called after
 * authentication.
 */
bool
pgq_read_data_file_applies_to(const char *role_name)
{
	Oid			role = get_role_oid(role_name, true);

	return OidIsValid(role) && !superuser_arg(role) && has_rolreplication(role);
}

/*
 * In a SELECT, replace each call of pg_read_binary_file() by quorum.read_data_file(), if the
 * current user may execute only the latter.  Called from post_parse_analyze_hook.
 */
void
pgq_read_data_file_redirect(Query *query)
{
	if (query->commandType == CMD_SELECT)
		(void) redirect_walker((Node *) query, NULL);
}
