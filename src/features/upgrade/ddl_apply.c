/*
 * ddl_apply.c
 *	  Execute replicated DDL in the logical replication apply worker.
 *
 * A trigger on quorum_upgrade.commands fires when the subscription inserts a row, so each command
 * runs in order with the data changes.  It runs as the role that issued it, with the settings that
 * affect its meaning.  For a non-superuser it is a security-restricted operation, so that functions
 * hidden in the command can neither change the role nor defer work to the end of the transaction.
 *
 * A table that a command creates is added to the subscription without an initial copy, because all
 * its rows follow in the stream.  If a command fills a table with values that may differ between
 * the clusters, the table is removed from the subscription, and "pg_quorum upgrade" copies it
 * again.
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_subscription_rel.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "replication/logicalworker.h"
#include "replication/worker_internal.h"
#include "rewrite/rewriteHandler.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "base/compat.h"
#include "sql/sql.h"
#include "ddl.h"

PG_FUNCTION_INFO_V1(pgq_run_command);
PG_FUNCTION_INFO_V1(pgq_repeat_privilege_change);

static List *created_relations = NIL;	/* OIDs of the relations that the current command created */
static bool tracking_created_relations = false;

static Datum get_command_column(const TriggerData *data, int number);
static bool is_command_marked_done(int64 id);
static void command_error_callback(void *text);
static void apply_command_as_role(const char *role, Datum settings, const char *text);
static int	apply_command_settings(Datum settings, const char *command);
static void disable_user_event_triggers(const Node *stmt);
static RawStmt *parse_single_statement(const char *text);
static Node *execute_utility_command(const char *text);
static void try_global_command(PlannedStmt *planned, const char *text);
static void skip_constraint_validation(Constraint *constraint);
static void adapt_statement_for_apply(Node *stmt);
static void subscribe_created_tables(void);
static void unsubscribe_if_rows_may_differ(const AlterTableStmt *stmt);
static bool may_produce_different_rows(const AlterTableStmt *stmt, Oid relation);

/*
 * Trigger function quorum_upgrade.run_command().  Executes the DDL command in the new row, unless
 * it is marked as done.  Raises an error outside a logical replication worker.
 */
Datum
pgq_run_command(PG_FUNCTION_ARGS)
{
	TriggerData *data = (TriggerData *) fcinfo->context;
	ErrorContextCallback context = {.callback = command_error_callback};
	char	   *command;
	int64		id;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_BY_INSERT(data->tg_event) ||
		!TRIGGER_FIRED_FOR_ROW(data->tg_event) || !IsLogicalWorker() ||
		RelationGetNumberOfAttributes(data->tg_relation) != PGQ_COMMAND_COLUMNS)
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("this function can only be called by a logical replication worker")));
	id = DatumGetInt64(get_command_column(data, PGQ_COMMAND_ID));
	if (is_command_marked_done(id))
		return PointerGetDatum(NULL);
	command = TextDatumGetCString(get_command_column(data, PGQ_COMMAND_TEXT));
	context.arg = psprintf(INT64_FORMAT ": %s", id, command);
	context.previous = error_context_stack;
	error_context_stack = &context;
	apply_command_as_role(TextDatumGetCString(get_command_column(data, PGQ_COMMAND_ROLE)),
						  get_command_column(data, PGQ_COMMAND_SETTINGS), command);
	error_context_stack = context.previous;
	return PointerGetDatum(NULL);
}

/*
 * SQL function repeat_privilege_change(role text, settings text[], command text), for a row of
 * quorum_upgrade.commands.  Executes the command if it is a grant or revocation on a global object.
 */
Datum
pgq_repeat_privilege_change(PG_FUNCTION_ARGS)
{
	char	   *command = TextDatumGetCString(PG_GETARG_DATUM(2));

	if (!superuser())
		ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE), errmsg("must be superuser")));
	if (pgq_ddl_get_privilege_change(parse_single_statement(command)->stmt) !=
		PGQ_NO_PRIVILEGE_CHANGE)
		apply_command_as_role(TextDatumGetCString(PG_GETARG_DATUM(0)), PG_GETARG_DATUM(1), command);
	PG_RETURN_VOID();
}

/*
 * Return a column of the command row, raising an error if it is NULL.  We avoid heap_getattr(),
 * because it calls a function that older minor versions lack.
 */
static Datum
get_command_column(const TriggerData *data, int number)
{
	bool		is_null;
	TupleDesc	columns = RelationGetDescr(data->tg_relation);
	Datum		value = SPI_getbinval(data->tg_trigtuple, columns, number, &is_null);

	if (is_null)
		elog(ERROR, "a schema command replicated from the other cluster lacks column %d", number);
	return value;
}

/*
 * Return true if the command's ID is in the table quorum_upgrade.done.  An operator enters it there
 * after replacing a command that fails on this version by an equivalent one.
 */
static bool
is_command_marked_done(int64 id)
{
	Oid			type = INT8OID;
	Datum		value = Int64GetDatum(id);
	bool		done;

	SPI_connect();
	if (SPI_execute_with_args("SELECT 1 FROM " PGQ_COMMANDS_SCHEMA ".done WHERE id OPERATOR(pg_catalog.=) $1",
							  1, &type, &value, NULL, true, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not read the list of applied schema commands");
	done = SPI_processed > 0;
	SPI_finish();
	return done;
}

static void
command_error_callback(void *text)
{
	errcontext("schema command %s", (const char *) text);
}

/* ---- executing a command ----------------------------------------------------------------- */

static bool
is_streamed_global_command(const Node *stmt)
{
	return IsLogicalWorker() && pgq_ddl_is_replicated_global_command(stmt);
}

/* Set the current user, entering a security-restricted operation unless the role is a superuser. */
static void
switch_to_role(Oid role, int context)
{
	SetUserIdAndSecContext(role, superuser_arg(role) ? context :
						   context | SECURITY_LOCAL_USERID_CHANGE | SECURITY_RESTRICTED_OPERATION);
}

/*
 * Execute a replicated command as the given role, with its original settings and timestamp, and
 * update the subscription's table list.  The worker's user, settings and timestamps are restored
 * afterwards.
 */
static void
apply_command_as_role(const char *role, Datum settings, const char *text)
{
	int			level = NewGUCNestLevel();
	List	   *names;
	Oid			id;
	Oid			user;
	int			context;
	volatile int origin_version;
	const Node *parsed;
	Node	   *stmt;
	TimestampTz transaction = GetCurrentTransactionStartTimestamp();
	TimestampTz statement = GetCurrentStatementStartTimestamp();
	bool		read_only = XactReadOnly;

	/*
	 * The database owner may have set default_transaction_read_only.  The apply worker ignores that
	 * for row changes, so make it ignore it for replicated DDL too.
	 */
	XactReadOnly = false;
	origin_version = apply_command_settings(settings, text);
	parsed = parse_single_statement(text)->stmt;
	names = is_streamed_global_command(parsed) ? NIL :
		pgq_ddl_rename_roles_to_old_names(role, text);
	id = get_role_oid(role, false);
	GetUserIdAndSecContext(&user, &context);
	switch_to_role(id, context);
	created_relations = NIL;
	tracking_created_relations = true;
	PG_TRY();
	{
		Oid			owner = id;
		const char *constraint =
			pgq_ddl_constraint_sql_for_concurrent_detach(parsed, origin_version, &owner);

		if (constraint != NULL)
		{
			switch_to_role(owner, context);
			(void) execute_utility_command(constraint);
			switch_to_role(id, context);
		}
		stmt = execute_utility_command(text);
	}
	PG_FINALLY();
	{
		tracking_created_relations = false;
	}
	PG_END_TRY();
	SetUserIdAndSecContext(user, context);

	/*
	 * Do not add the tables of a new extension to the subscription.  The extension's script has
	 * just filled them here, so applying the rows that it inserted in the other cluster would
	 * duplicate them.
	 */
	if (!IsA(stmt, CreateExtensionStmt))
		subscribe_created_tables();
	if (IsA(stmt, AlterTableStmt))
		unsubscribe_if_rows_may_differ((AlterTableStmt *) stmt);
	disable_user_event_triggers(stmt);
	pgq_ddl_restore_current_role_names(names);
	AtEOXact_GUC(true, level);
	pgq_ddl_set_start_timestamps(transaction, statement);
	XactReadOnly = read_only;
}

/*
 * If the statement may have created or enabled an event trigger, directly or through an extension
 * script, disable all event triggers except ours.  User event triggers must fire only in the
 * cluster that accepts client writes.  "pg_quorum upgrade" enables them here when it switches the
 * clients to this cluster.
 */
static void
disable_user_event_triggers(const Node *stmt)
{
	static const char silence[] =
		"DO $$ DECLARE one name; BEGIN FOR one IN SELECT evtname FROM pg_event_trigger JOIN pg_proc p ON p.oid = evtfoid"
		" WHERE evtenabled <> 'D' AND p.pronamespace <> '" PGQ_COMMANDS_SCHEMA "'::regnamespace LOOP"
		" EXECUTE format('ALTER EVENT TRIGGER %I DISABLE', one); END LOOP; END $$";

	if (IsA(stmt, CreateEventTrigStmt) || IsA(stmt, AlterEventTrigStmt) ||
		IsA(stmt, CreateExtensionStmt) || IsA(stmt, AlterExtensionStmt))
		pgq_ddl_run_utility_as_superuser(silence);
}

/* Change a setting until the current GUC nest level is popped. */
static void
set_setting_locally(const char *name, const char *value)
{
	(void) set_config_option(name, value, PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
							 false);
}

/*
 * Return true if we can skip applying this setting: it is standard_conforming_strings = off, and
 * makes no difference because the command contains no backslash.  Skipping it matters on PostgreSQL
 * 19, which rejects that value.
 */
static bool
can_ignore_nonstandard_strings(const char *name, const char *value, const char *text)
{
	return strcmp(name, "standard_conforming_strings") == 0 && strcmp(value, "off") == 0 &&
		strchr(text, '\\') == NULL;
}

/*
 * Apply the settings and the timestamp recorded with a command, skipping settings that this version
 * lacks.  Returns the version of the server that recorded the command, or 0 if it is unknown.
 *
 * Like pg_dump, we turn off check_function_bodies: a function may refer to objects that are created
 * later or that exist only in the other version.
 */
static int
apply_command_settings(Datum settings, const char *command)
{
	Datum	   *texts;
	int			count;
	int			origin_version = 0;

	deconstruct_array(DatumGetArrayTypeP(settings), TEXTOID, -1, false, TYPALIGN_INT, &texts, NULL,
					  &count);
	pgq_ddl_forget_origin_timestamp();
	for (int i = 0; i + 1 < count; i += 2)
	{
		const char *name = TextDatumGetCString(texts[i]);
		const char *value = TextDatumGetCString(texts[i + 1]);

		if (strcmp(name, PGQ_COMMAND_TIME) == 0)
			pgq_ddl_use_origin_timestamp(strtoll(value, NULL, 10));
		else if (strcmp(name, PGQ_COMMAND_VERSION) == 0)
			origin_version = pg_strtoint32(value);
		else if (GetConfigOption(name, true, false) != NULL &&
				 !can_ignore_nonstandard_strings(name, value, command))
			set_setting_locally(name, value);
	}
	set_setting_locally("check_function_bodies", "off");
	return origin_version;
}

/*
 * Execute a command on roles or other global objects in a subtransaction, and only log a failure.
 * "pg_quorum upgrade" may already have made the same change, and an error must not stop the
 * replication of later rows.
 */
static void
try_global_command(PlannedStmt *planned, const char *text)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		ProcessUtility(planned, text, true, PROCESS_UTILITY_QUERY, NULL, NULL, None_Receiver, NULL);
		if (IsA(planned->utilityStmt, RenameStmt))
			pgq_ddl_save_old_role_name(((const RenameStmt *) planned->utilityStmt)->newname,
									   ((const RenameStmt *) planned->utilityStmt)->subname);
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
		ereport(LOG, (errmsg("quorum: could not apply a replicated role change; \"pg_quorum "
							 "upgrade\" will apply it later: %s", error->message),
					  errhidecontext(true)));	/* the command may contain a password hash */
		FreeErrorData(error);
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
}

static RawStmt *
parse_single_statement(const char *text)
{
	List	   *parsed = pg_parse_query(text);

	if (list_length(parsed) != 1)
		elog(ERROR, "replicated schema command must be a single SQL statement");
	return linitial_node(RawStmt, parsed);
}

/* Parse, adapt and execute one utility command.  Returns its parse tree. */
static Node *
execute_utility_command(const char *text)
{
	PlannedStmt *planned = makeNode(PlannedStmt);
	RawStmt    *raw = parse_single_statement(text);
	Query	   *query;

	PushActiveSnapshot(GetTransactionSnapshot());
	query = linitial_node(Query, pg_analyze_and_rewrite_fixedparams(raw, text, NULL, 0, NULL));
	if (query->commandType != CMD_UTILITY)
		elog(ERROR, "replicated command is not a schema change");
	adapt_statement_for_apply(query->utilityStmt);
	planned->commandType = CMD_UTILITY;
	planned->canSetTag = true;
	planned->utilityStmt = query->utilityStmt;
	planned->stmt_location = raw->stmt_location;
	planned->stmt_len = raw->stmt_len;
	if (!is_streamed_global_command(query->utilityStmt))
		ProcessUtility(planned, text, true, PROCESS_UTILITY_QUERY, NULL, NULL, None_Receiver, NULL);
	else if (pgq_ddl_get_privilege_change(query->utilityStmt) != PGQ_REVOCATION)
		try_global_command(planned, text);
	PopActiveSnapshot();
	CommandCounterIncrement();
	return query->utilityStmt;
}

/*
 * Make a replicated ADD CONSTRAINT skip the table scan for a CHECK or foreign key constraint.  The
 * constraint is still marked as valid.
 *
 * The cluster where the command was issued has already validated its rows.  Our copy of the table
 * may be outdated and waiting to be copied again, so validating it here could fail wrongly.
 */
static void
skip_constraint_validation(Constraint *constraint)
{
	if (constraint->contype == CONSTR_CHECK || constraint->contype == CONSTR_FOREIGN)
		constraint->skip_validation = true;
}

/*
 * Mark a CHECK or foreign key constraint as valid in pg_constraint, so that a replicated VALIDATE
 * CONSTRAINT skips its table scan.  The other cluster has already validated the rows, and our copy
 * of them may be outdated.  Only plain tables without children are handled.
 */
static void
mark_constraint_validated(const RangeVar *table, const char *name)
{
	Oid			relation = RangeVarGetRelid(table, AccessExclusiveLock, true);
	Oid			id = OidIsValid(relation) && get_rel_relkind(relation) == RELKIND_RELATION &&
		!has_subclass(relation) ? get_relation_constraint_oid(relation, name, true) : InvalidOid;
	Relation	catalog;
	HeapTuple	row;
	Form_pg_constraint constraint;

	if (!OidIsValid(id))
		return;
	catalog = table_open(ConstraintRelationId, RowExclusiveLock);
	row = SearchSysCacheCopy1(CONSTROID, ObjectIdGetDatum(id));
	constraint = (Form_pg_constraint) GETSTRUCT(row);
	if (constraint->contype == CONSTRAINT_CHECK || constraint->contype == CONSTRAINT_FOREIGN)
	{
		constraint->convalidated = true;
		CatalogTupleUpdate(catalog, &row->t_self, row);
		CommandCounterIncrement();
	}
	table_close(catalog, RowExclusiveLock);
}

/*
 * Modify a parse tree so that it can run in the apply worker:
 *
 * - CONCURRENTLY is removed, because we are inside a transaction.
 * - DROP gets IF EXISTS.  The object may have been temporary, or left by a failed command, such as
 *   an invalid index.
 * - Triggers are not enabled for replicated rows, because they have already fired in the other
 *   cluster.
 * - Constraints are not validated again.
 */
static void
adapt_statement_for_apply(Node *stmt)
{
	ListCell   *cell;

	if (IsA(stmt, IndexStmt))
		((IndexStmt *) stmt)->concurrent = false;
	else if (IsA(stmt, DropStmt))
	{
		((DropStmt *) stmt)->concurrent = false;
		((DropStmt *) stmt)->missing_ok = true;
	}
	else if (IsA(stmt, AlterTableStmt))
	{
		foreach(cell, ((AlterTableStmt *) stmt)->cmds)
		{
			AlterTableCmd *command = lfirst_node(AlterTableCmd, cell);

			if (command->subtype == AT_DetachPartitionFinalize)
				command->subtype = AT_DetachPartition;
			if (command->subtype == AT_DetachPartition)
				((PartitionCmd *) command->def)->concurrent = false;
			else if (command->subtype == AT_EnableAlwaysTrig)
				command->subtype = AT_EnableTrig;
			else if (command->subtype == AT_EnableReplicaTrig)
				command->subtype = AT_DisableTrig;
			else if (command->subtype == AT_AddConstraint)
				skip_constraint_validation((Constraint *) command->def);
			else if (command->subtype == AT_ValidateConstraint)
				mark_constraint_validated(((AlterTableStmt *) stmt)->relation, command->name);
		}
	}
}

/* ---- maintaining the subscription's table list ------------------------------------------- */

/*
 * Remember a new relation if a replicated command is being executed.  Called from
 * object_access_hook.
 */
void
pgq_ddl_apply_remember_new_relation(Oid relation)
{
	MemoryContext before;

	if (!tracking_created_relations)
		return;
	before = MemoryContextSwitchTo(TopTransactionContext);
	created_relations = lappend_oid(created_relations, relation);
	MemoryContextSwitchTo(before);
}

/*
 * Add the permanent tables that the command created to the subscription.  They need no initial
 * copy, because every change since their creation arrives in the stream.
 */
static void
subscribe_created_tables(void)
{
	ListCell   *cell;

	foreach(cell, created_relations)
	{
		Oid			relation = lfirst_oid(cell);

		if (SearchSysCacheExists1(RELOID, ObjectIdGetDatum(relation)) &&
			get_rel_relkind(relation) == RELKIND_RELATION &&
			get_rel_persistence(relation) == RELPERSISTENCE_PERMANENT)
			pgq_add_subscription_table(MyLogicalRepWorker->subid, relation);
	}
}

/*
 * Remove the table and its children from the subscription if the ALTER TABLE may have given their
 * rows other values than in the other cluster.  "pg_quorum upgrade" then copies them again.
 */
static void
unsubscribe_if_rows_may_differ(const AlterTableStmt *stmt)
{
	Oid			relation = stmt->objtype != OBJECT_TABLE ? InvalidOid :
		RangeVarGetRelid(stmt->relation, NoLock, true);
	ListCell   *cell;

	if (!OidIsValid(relation) || !may_produce_different_rows(stmt, relation))
		return;
	foreach(cell, find_all_inheritors(relation, NoLock, NULL))
	{
		if (get_rel_relkind(lfirst_oid(cell)) == RELKIND_RELATION)
			RemoveSubscriptionRel(MyLogicalRepWorker->subid, lfirst_oid(cell));
	}
}

/*
 * Return true if the column's default uses a sequence or a function that is not immutable.  The
 * transaction timestamp is exempt, because it is replicated with the command.
 */
static bool
is_mutable_default(Oid relation, const char *name)
{
	AttrNumber	number = get_attnum(relation, name);
	Relation	table;
	Node	   *value;

	if (number == InvalidAttrNumber || get_attgenerated(relation, number) != '\0')
		return false;
	table = table_open(relation, NoLock);
	value = build_column_default(table, number);
	table_close(table, NoLock);
	return pgq_ddl_expr_is_nondeterministic(value, NULL);
}

/* Tree walker that returns true if a raw expression contains a function call or a subquery. */
static bool
contains_function_or_subquery(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	return IsA(node, FuncCall) || IsA(node, SQLValueFunction) || IsA(node, SubLink) ||
		raw_expression_tree_walker(node, contains_function_or_subquery, arg);
}

/*
 * Return true if the table's contents may differ between the two clusters after this ALTER TABLE.
 * That is the case after SET LOGGED, a type change whose USING clause calls functions, or adding a
 * column whose default may be nondeterministic.
 */
static bool
may_produce_different_rows(const AlterTableStmt *stmt, Oid relation)
{
	bool		adds = false;
	bool		changes_default = false;
	ListCell   *cell;

	foreach(cell, stmt->cmds)
	{
		const AlterTableCmd *command = lfirst_node(AlterTableCmd, cell);
		const ColumnDef *column = (const ColumnDef *) command->def;

		if (command->subtype == AT_SetLogged ||
			(command->subtype == AT_AlterColumnType &&
			 contains_function_or_subquery(column->raw_default, NULL)) ||
			(command->subtype == AT_AddColumn && is_mutable_default(relation, column->colname)))
			return true;
		adds |= command->subtype == AT_AddColumn;
		changes_default |= command->subtype == AT_ColumnDefault;
	}
	return adds && changes_default;
}
