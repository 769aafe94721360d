/*
 * ddl_ctas.c
 *	  Rewrite CREATE TABLE AS and SELECT INTO for DDL replication.
 *
 * The query of such a command may read temporary tables, function variables or bind parameters that
 * exist only in its session.  We therefore replicate a plain CREATE TABLE with the same columns,
 * and the rows follow by logical replication.  Runs in the backend that executes the command.
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "commands/defrem.h"
#include "commands/prepare.h"
#include "nodes/nodeFuncs.h"
#include "nodes/parsenodes.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"

#include "ddl.h"

/* Return the target list of the query or, for EXECUTE, that of the prepared statement. */
static List *
get_query_target_list(const Query *query)
{
	const char *name;

	if (query->commandType != CMD_UTILITY)
		return query->targetList;
	name = castNode(ExecuteStmt, query->utilityStmt)->name;
	return FetchPreparedStatementTargetList(FetchPreparedStatement(name, true));
}

static void
append_column_definition(StringInfo text, const char *name, const Node *value)
{
	Oid			type = exprType(value);
	Oid			collation = exprCollation(value);

	appendStringInfo(text, "%s%s %s", text->data[text->len - 1] == '(' ? "" : ", ", quote_identifier(name),
					 format_type_with_typemod(type, exprTypmod(value)));
	if (OidIsValid(collation) && collation != get_typcollation(type))
		appendStringInfo(text, " COLLATE %s", generate_collation_name(collation));
}

static void
append_storage_options(StringInfo text, List *options)
{
	const char *before = " WITH (";
	ListCell   *cell;

	foreach(cell, options)
	{
		DefElem    *option = lfirst_node(DefElem, cell);
		const char *name = quote_qualified_identifier(option->defnamespace, option->defname);

		appendStringInfo(text, "%s%s = %s", before, name,
						 option->arg != NULL ? quote_literal_cstr(defGetString(option)) : "true");
		before = ", ";
	}
	if (options != NIL)
		appendStringInfoChar(text, ')');
}

/*
 * Return a palloc'd CREATE TABLE command that creates the same table as this CREATE TABLE AS,
 * without running its query.
 */
char *
pgq_ddl_ctas_to_create_table(const CreateTableAsStmt *stmt)
{
	const IntoClause *into = stmt->into;
	ListCell   *name = list_head(into->colNames);
	StringInfoData text;
	ListCell   *cell;

	initStringInfo(&text);
	appendStringInfo(&text, "CREATE %sTABLE %s%s (",
					 into->rel->relpersistence == RELPERSISTENCE_UNLOGGED ? "UNLOGGED " : "",
					 stmt->if_not_exists ? "IF NOT EXISTS " : "",
					 quote_qualified_identifier(into->rel->schemaname, into->rel->relname));
	foreach(cell, get_query_target_list(castNode(Query, stmt->query)))
	{
		TargetEntry *entry = lfirst_node(TargetEntry, cell);

		if (entry->resjunk)
			continue;
		append_column_definition(&text, name != NULL ? strVal(lfirst(name)) : entry->resname,
								 (Node *) entry->expr);
		name = name != NULL ? lnext(into->colNames, name) : NULL;
	}
	appendStringInfoChar(&text, ')');
	if (into->accessMethod != NULL)
		appendStringInfo(&text, " USING %s", quote_identifier(into->accessMethod));
	append_storage_options(&text, into->options);
	if (into->tableSpaceName != NULL)
		appendStringInfo(&text, " TABLESPACE %s", quote_identifier(into->tableSpaceName));
	return text.data;
}

/* ---- EXPLAIN ANALYZE -------------------------------------------------------------------- */

static bool
has_analyze_option(const ExplainStmt *stmt)
{
	bool		analyze = false;
	ListCell   *cell;

	foreach(cell, stmt->options)
	{
		DefElem    *option = lfirst_node(DefElem, cell);

		if (strcmp(option->defname, "analyze") == 0)
			analyze = defGetBoolean(option);
	}
	return analyze;
}

/*
 * If the statement is an EXPLAIN ANALYZE that creates a new non-temporary relation, return its
 * CreateTableAsStmt; otherwise return NULL.  Such a statement fires no event trigger.
 */
const CreateTableAsStmt *
pgq_ddl_get_explain_analyze_ctas(const Node *stmt)
{
	const ExplainStmt *explain = (const ExplainStmt *) stmt;
	const Query *query;
	const CreateTableAsStmt *table;

	if (likely(!IsA(stmt, ExplainStmt)))
		return NULL;
	query = castNode(Query, explain->query);
	if (query->utilityStmt == NULL || !IsA(query->utilityStmt, CreateTableAsStmt) ||
		!has_analyze_option(explain))
		return NULL;
	table = (const CreateTableAsStmt *) query->utilityStmt;
	return pgq_ddl_is_temp_relation(table->into->rel) ||
		OidIsValid(RangeVarGetRelid(table->into->rel, NoLock, true)) ? NULL : table;
}

/*
 * Return a command to run after EXPLAIN ANALYZE CREATE TABLE AS, or NULL if the new relation is not
 * a table.
 *
 * During a major upgrade, an event trigger (see replica_identity.c) gives each new table a replica
 * identity, but EXPLAIN does not fire event triggers.  The returned ALTER TABLE changes nothing
 * itself, and serves only to fire that trigger.
 */
char *
pgq_ddl_explain_ctas_followup_sql(const CreateTableAsStmt *stmt)
{
	const RangeVar *name = stmt->into->rel;

	return stmt->objtype != OBJECT_TABLE ? NULL :
		psprintf("ALTER TABLE ONLY %s REPLICA IDENTITY DEFAULT",
				 quote_qualified_identifier(get_namespace_name(RangeVarGetCreationNamespace(name)),
											name->relname));
}
