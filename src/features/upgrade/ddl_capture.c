/*
 * ddl_capture.c
 *	  Record DDL commands for the other cluster of a major upgrade.
 *
 * Runs in the backend that executes a command.  An event trigger determines whether the command
 * changed anything permanent.  The ProcessUtility hook supplies its exact text, even if it is one
 * of several statements or runs inside a function.
 *
 * A command is normally recorded when it ends, because only then are the affected objects known.
 * Commands that fill new tables are recorded when they start, since the other cluster needs the
 * table before its rows.  Commands that fire no event trigger, such as those on roles and event
 * triggers, are recorded by the hook.
 *
 * Temporary objects and subscriptions are not replicated.  Large objects and materialized views
 * are copied at the cutover (src/bin/upgrade).
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_type.h"
#include "commands/event_trigger.h"
#include "commands/extension.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "auth/auth.h"
#include "base/compat.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "commit/standby_cluster_readonly.h"
#include "commit/subscription_stream.h"
#include "ddl.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_note_command);

/* Settings that are recorded with each command, because they affect its meaning. */
static const char *const captured_settings[] = {
	"search_path", "standard_conforming_strings", "DateStyle", "IntervalStyle", "TimeZone", "xmloption",
	"array_nulls", "transform_null_equals", "default_tablespace", "default_table_access_method",
	"default_toast_compression"
};

static PgqDdlCommand *current_command = NULL;

static bool bypasses_event_triggers(const Node *stmt);
static bool concerns_event_trigger(const Node *stmt);
static bool is_capture_installed(void);
static bool is_for_both_clusters(void);
static bool query_returns_rows(const char *sql);
static bool populates_new_tables(const Node *stmt);
static bool is_excluded_from_replication(const Node *stmt);
static bool is_grant_on_temp_relation(const Node *stmt);
static void invalidate_relcache_on_schema_rename(const Node *stmt);
static void insert_command_row(const PgqDdlCommand *command);
static void insert_command_text(text *sql);
static Datum build_settings_array(void);

/* ---- tracking the current command -------------------------------------------------------- */

/*
 * Initialize *command and make it current_command, where our event trigger finds the statement's
 * text.  If the statement must be replicated but fires no event trigger, insert it into
 * quorum_upgrade.commands now.  Called from the ProcessUtility hook;
 * pgq_ddl_capture_pop_current_command() must follow, even after an error.
 *
 * A subcommand does not become current_command, because event triggers fire only for the complete
 * command.
 */
void
pgq_ddl_capture_push_and_maybe_queue(PgqDdlCommand *command, const PlannedStmt *stmt,
									 const char *text, ProcessUtilityContext context)
{
	command->outer = current_command;
	command->stmt = stmt;
	command->query_string = text;
	command->drops_permanent = false;
	command->followup_sql = NULL;
	if (unlikely(bypasses_event_triggers(stmt->utilityStmt)) && is_for_both_clusters() &&
		is_capture_installed())
	{
		const CreateTableAsStmt *table = pgq_ddl_get_explain_analyze_ctas(stmt->utilityStmt);

		insert_command_row(command);
		if (table != NULL)
			command->followup_sql = pgq_ddl_explain_ctas_followup_sql(table);
	}
	if (context != PROCESS_UTILITY_SUBCOMMAND)
		current_command = command;
}

/* Return true for statements that must be replicated but fire no event trigger. */
static bool
bypasses_event_triggers(const Node *stmt)
{
	return IsA(stmt, ReassignOwnedStmt) || pgq_ddl_is_replicated_global_command(stmt) ||
		concerns_event_trigger(stmt) || pgq_ddl_get_explain_analyze_ctas(stmt) != NULL;
}

static bool
concerns_event_trigger(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_CreateEventTrigStmt:
		case T_AlterEventTrigStmt:
			return true;
		case T_DropStmt:
			return ((const DropStmt *) stmt)->removeType == OBJECT_EVENT_TRIGGER;
		case T_RenameStmt:
			return ((const RenameStmt *) stmt)->renameType == OBJECT_EVENT_TRIGGER;
		case T_AlterOwnerStmt:
			return ((const AlterOwnerStmt *) stmt)->objectType == OBJECT_EVENT_TRIGGER;
		case T_CommentStmt:
			return ((const CommentStmt *) stmt)->objtype == OBJECT_EVENT_TRIGGER;
		default:
			return false;
	}
}

/*
 * Make the enclosing command current again.  Called from the ProcessUtility hook after the command,
 * whether it succeeded or not.
 */
void
pgq_ddl_capture_pop_current_command(const PgqDdlCommand *command)
{
	current_command = command->outer;
}

/* Return true if DDL replication is installed in this database. */
static bool
is_capture_installed(void)
{
	return OidIsValid(get_event_trigger_oid("!quorum_note_end", true));
}

/* Return true if this session's commands are meant for both clusters of a major upgrade. */
static bool
is_for_both_clusters(void)
{
	return !XactReadOnly && !creating_extension &&
		SessionReplicationRole != SESSION_REPLICATION_ROLE_REPLICA &&
		!pgq_standby_cluster_has_write_override();
}

/* ---- the event trigger ------------------------------------------------------------------ */

/*
 * Event trigger function quorum_upgrade.note_command().  Records the current command if it changes
 * a non-temporary object.  Its queries qualify all names, because they run with the user's
 * search_path.
 */
Datum
pgq_note_command(PG_FUNCTION_ARGS)
{
	static const char changed[] =
		"SELECT 1 FROM pg_catalog.pg_event_trigger_ddl_commands() WHERE schema_name IS NULL AND"
		" (object_identity IS NULL OR object_identity OPERATOR(pg_catalog.!~~) '% on pg_temp.%'::pg_catalog.text)"
		" OR schema_name OPERATOR(pg_catalog.<>) 'pg_temp'::pg_catalog.text LIMIT 1";
	static const char dropped[] =
		"SELECT 1 FROM pg_catalog.pg_event_trigger_dropped_objects()"
		" WHERE original AND NOT is_temporary LIMIT 1";
	EventTriggerData *data = (EventTriggerData *) fcinfo->context;

	if (!CALLED_AS_EVENT_TRIGGER(fcinfo))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_EVENT_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("this function can only be called by an event trigger")));
	if (current_command == NULL || creating_extension || pgq_standby_cluster_has_write_override() ||
		is_excluded_from_replication(data->parsetree))
		PG_RETURN_NULL();
	if (strcmp(data->event, "sql_drop") == 0)
		current_command->drops_permanent |= query_returns_rows(dropped);
	else if (populates_new_tables(data->parsetree))
	{
		if (strcmp(data->event, "ddl_command_start") == 0)
			insert_command_row(current_command);
	}
	else if (strcmp(data->event, "ddl_command_end") == 0 &&
			 /* Always record DROP OWNED: it can revoke privileges even if it drops no object. */
			 (current_command->drops_permanent || IsA(data->parsetree, DropOwnedStmt) ||
			  (!is_grant_on_temp_relation(data->parsetree) && query_returns_rows(changed))))
	{
		insert_command_row(current_command);
		invalidate_relcache_on_schema_rename(data->parsetree);
	}
	PG_RETURN_NULL();
}

/*
 * After ALTER SCHEMA ... RENAME, invalidate all relcache entries so that walsenders resend their
 * table names.  Before PostgreSQL 18, pgoutput does not notice the rename, and would send rows
 * under the old schema name.
 */
static void
invalidate_relcache_on_schema_rename(const Node *stmt)
{
	if (IsA(stmt, RenameStmt) && ((const RenameStmt *) stmt)->renameType == OBJECT_SCHEMA)
		CacheInvalidateRelcacheAll();
}

static bool
query_returns_rows(const char *sql)
{
	bool		found;

	SPI_connect();
	if (SPI_execute(sql, true, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not determine what a command has changed");
	found = SPI_processed > 0;
	SPI_finish();
	return found;
}

/*
 * Return true if the RangeVar is marked as temporary or names the schema pg_temp.  No catalog
 * lookup is done.
 */
bool
pgq_ddl_is_temp_relation(const RangeVar *relation)
{
	return relation->relpersistence == RELPERSISTENCE_TEMP ||
		(relation->schemaname != NULL && strcmp(relation->schemaname, "pg_temp") == 0);
}

/*
 * Return true for statements that insert rows into tables that they create: CREATE TABLE AS, SELECT
 * INTO and CREATE EXTENSION.
 */
static bool
populates_new_tables(const Node *stmt)
{
	return IsA(stmt, CreateExtensionStmt) ||
		(IsA(stmt, CreateTableAsStmt) &&
		 ((const CreateTableAsStmt *) stmt)->objtype == OBJECT_TABLE);
}

static bool
is_excluded_from_replication(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_CreateSubscriptionStmt:
		case T_AlterSubscriptionStmt:
		case T_DropSubscriptionStmt:
		case T_RefreshMatViewStmt:
		case T_ReindexStmt:
			return true;
		case T_CreateTableAsStmt:
			return pgq_ddl_is_temp_relation(((const CreateTableAsStmt *) stmt)->into->rel);

			/*
			 * Large objects are copied only when clients are switched to the other cluster, so that
			 * cluster might not have this one yet.
			 */
		case T_GrantStmt:
			return ((const GrantStmt *) stmt)->objtype == OBJECT_LARGEOBJECT;
		case T_AlterOwnerStmt:
			return ((const AlterOwnerStmt *) stmt)->objectType == OBJECT_LARGEOBJECT;
		case T_CommentStmt:
			return ((const CommentStmt *) stmt)->objtype == OBJECT_LARGEOBJECT;
		case T_SecLabelStmt:
			return ((const SecLabelStmt *) stmt)->objtype == OBJECT_LARGEOBJECT;
		default:
			return false;
	}
}

/*
 * Return true if the statement is a GRANT or REVOKE on a temporary table or sequence.
 * pg_event_trigger_ddl_commands() does not identify the objects of such a statement.
 */
static bool
is_grant_on_temp_relation(const Node *stmt)
{
	const GrantStmt *grant = (const GrantStmt *) stmt;
	ListCell   *cell;

	if (!IsA(stmt, GrantStmt) || grant->targtype != ACL_TARGET_OBJECT ||
		(grant->objtype != OBJECT_TABLE && grant->objtype != OBJECT_SEQUENCE))
		return false;
	foreach(cell, grant->objects)
	{
		Oid			relation = RangeVarGetRelid(lfirst_node(RangeVar, cell), NoLock, true);

		if (OidIsValid(relation) && isTempNamespace(get_rel_namespace(relation)))
			return true;
	}
	return false;
}

/* ---- recording a command ----------------------------------------------------------------- */

/*
 * Overwrite the PASSWORD clause in a command's text with spaces, up to the next option or the end.
 * "begin" is the offset of the command in the query string.
 */
static void
blank_password(text *sql, int begin, List *options)
{
	int			password = -1;
	int			end = begin + VARSIZE_ANY_EXHDR(sql);
	ListCell   *cell;

	foreach(cell, options)
	{
		const DefElem *option = lfirst_node(DefElem, cell);

		if (strcmp(option->defname, "password") == 0)
			password = option->location;
		else if (password >= 0)
		{
			end = option->location;
			break;
		}
	}
	if (password >= 0)
		memset(VARDATA_ANY(sql) + password - begin, ' ', end - password);
}

/*
 * Return the text to record for a command.  It is the original text, except that passwords are
 * blanked out and CREATE TABLE AS becomes a plain CREATE TABLE, since its query may depend on the
 * session.
 */
static text *
command_text_for_replication(const PgqDdlCommand *command)
{
	int			begin = Max(command->stmt->stmt_location, 0);
	int			length = command->stmt->stmt_len > 0 ? command->stmt->stmt_len :
		(int) strlen(command->query_string + begin);
	Node	   *stmt = command->stmt->utilityStmt;
	const CreateTableAsStmt *explained = pgq_ddl_get_explain_analyze_ctas(stmt);
	text	   *sql = cstring_to_text_with_len(command->query_string + begin, length);

	if (IsA(stmt, CreateTableAsStmt) && populates_new_tables(stmt))
		return cstring_to_text(pgq_ddl_ctas_to_create_table((CreateTableAsStmt *) stmt));
	if (explained != NULL && explained->objtype == OBJECT_TABLE)
		return cstring_to_text(pgq_ddl_ctas_to_create_table(explained));
	if (IsA(stmt, CreateRoleStmt))
		blank_password(sql, begin, ((CreateRoleStmt *) stmt)->options);
	else if (IsA(stmt, AlterRoleStmt))
		blank_password(sql, begin, ((AlterRoleStmt *) stmt)->options);
	return sql;
}

static void
insert_command_row(const PgqDdlCommand *command)
{
	insert_command_text(command_text_for_replication(command));
}

/* Return true for a role whose password each cluster chooses itself. */
static bool
is_internal_role(const char *name)
{
	char		members[PGQ_CONNINFO_VALUE_SIZE];

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", members, sizeof(members));
	return strcmp(name, members) == 0 || strcmp(name, PGQ_PROXY_ROLE) == 0 ||
		strcmp(name, PGQ_UPGRADE_ROLE) == 0;
}

static bool
has_password_option(List *options)
{
	ListCell   *cell;

	foreach(cell, options)
	{
		if (strcmp(lfirst_node(DefElem, cell)->defname, "password") == 0)
			return true;
	}
	return false;
}

/* Record a command that gives the role the password hash that it has here, or none. */
static void
record_password(const char *role, const char *other_options)
{
	const char *hash = NULL;
	HeapTuple	row;
	bool		is_null;

	if (is_internal_role(role))
		return;
	CommandCounterIncrement();
	row = SearchSysCache1(AUTHNAME, CStringGetDatum(role));
	if (HeapTupleIsValid(row))
	{
		Datum		value = SysCacheGetAttr(AUTHNAME, row, Anum_pg_authid_rolpassword, &is_null);

		hash = is_null ? NULL : quote_literal_cstr(TextDatumGetCString(value));
		ReleaseSysCache(row);
	}
	insert_command_text(cstring_to_text(psprintf("ALTER ROLE %s %sPASSWORD %s", quote_identifier(role),
												 other_options, hash != NULL ? hash : "NULL")));
}

/*
 * In a database without DDL replication, raise an error if a client's statement may remove access
 * while the other cluster of a major upgrade replicates from this server.
 */
static void
reject_if_access_would_survive(const Node *stmt)
{
	if ((IsA(stmt, AlterRoleStmt) || pgq_ddl_get_privilege_change(stmt) == PGQ_REVOCATION) &&
		MyBackendType == B_BACKEND && OidIsValid(get_role_oid(PGQ_UPGRADE_ROLE, true)) &&
		query_returns_rows("SELECT FROM pg_catalog.pg_get_replication_slots()"
						   " WHERE slot_name OPERATOR(pg_catalog.~) '^quorum_to_'::pg_catalog.text"))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot change roles or revoke privileges in this database during a major upgrade"),
				 errdetail("The DDL of this database is not replicated, so the other cluster would keep the old access."),
				 errhint("Run the statement in a database that is older than the upgraded copy, is "
						 "no template, and has no publication FOR ALL TABLES.")));
}

/*
 * After a command has set a password or dropped roles, record commands that end the old logins in
 * the other cluster too.  A dropped role remains there until the cutover (see PgqPrivilegeChange).
 * Called from the ProcessUtility hook if pgq_ddl_is_replicated_global_command() is true.
 */
void
pgq_ddl_capture_login_change(const Node *stmt)
{
	const CreateRoleStmt *create = (const CreateRoleStmt *) stmt;
	const AlterRoleStmt *alter = (const AlterRoleStmt *) stmt;
	ListCell   *cell;

	if (!is_for_both_clusters())
		return;
	if (!is_capture_installed())
		reject_if_access_would_survive(stmt);
	else if (IsA(stmt, CreateRoleStmt) && has_password_option(create->options))
		record_password(create->role, "");
	else if (IsA(stmt, AlterRoleStmt) && has_password_option(alter->options))
		record_password(get_rolespec_name(alter->role), "");
	else if (IsA(stmt, DropRoleStmt))
	{
		foreach(cell, ((const DropRoleStmt *) stmt)->roles)
			record_password(lfirst_node(RoleSpec, cell)->rolename, "NOLOGIN ");
	}
}

/*
 * Record a call of a function that has changed the cluster-wide access rules.  "call" is SQL text.
 * The other cluster discards the replicated rows of quorum.hba_rules, and in replica mode all other
 * changes to that table.
 */
void
pgq_ddl_capture_rule_change(const char *call)
{
	char	   *body = psprintf("BEGIN SET LOCAL session_replication_role = origin; PERFORM %s;"
								" SET LOCAL session_replication_role = replica; END", call);

	if (!pgq_is_standby_cluster() && is_capture_installed())
		insert_command_text(cstring_to_text(psprintf("DO %s", quote_literal_cstr(body))));
}

/*
 * Insert a command into quorum_upgrade.commands.  We write to the heap directly, so that the user
 * needs no privilege on that table.
 */
static void
insert_command_text(text *sql)
{
	Oid			schema = get_namespace_oid(PGQ_COMMANDS_SCHEMA, false);
	Relation	table = table_open(get_relname_relid(PGQ_COMMANDS_TABLE, schema), RowExclusiveLock);
	Datum		values[PGQ_COMMAND_COLUMNS];
	bool		nulls[PGQ_COMMAND_COLUMNS] = {false};

	if (RelationGetNumberOfAttributes(table) != PGQ_COMMAND_COLUMNS)
		elog(ERROR, "table %s.%s has an unexpected number of columns", PGQ_COMMANDS_SCHEMA,
			 PGQ_COMMANDS_TABLE);
	values[PGQ_COMMAND_ID - 1] = Int64GetDatum(GetCurrentTimestamp());
	values[PGQ_COMMAND_ROLE - 1] = CStringGetTextDatum(GetUserNameFromId(GetUserId(), false));
	values[PGQ_COMMAND_SETTINGS - 1] = build_settings_array();
	values[PGQ_COMMAND_TEXT - 1] = PointerGetDatum(sql);
	simple_heap_insert(table, heap_form_tuple(RelationGetDescr(table), values, nulls));
	table_close(table, NoLock);
}

/*
 * Return a text array of alternating names and values, with the transaction's start time, the
 * server version and the captured settings.
 */
static Datum
build_settings_array(void)
{
	Datum		texts[(lengthof(captured_settings) + 2) * 2];
	int			count = 0;

	texts[count++] = CStringGetTextDatum(PGQ_COMMAND_TIME);
	texts[count++] = CStringGetTextDatum(psprintf(INT64_FORMAT,
												  GetCurrentTransactionStartTimestamp()));
	texts[count++] = CStringGetTextDatum(PGQ_COMMAND_VERSION);
	texts[count++] = CStringGetTextDatum(CppAsString2(PGQ_BUILD_VERSION_NUM));
	for (size_t i = 0; i < lengthof(captured_settings); i++)
	{
		const char *value = GetConfigOption(captured_settings[i], true, false);

		if (value == NULL)
			continue;
		texts[count++] = CStringGetTextDatum(captured_settings[i]);
		texts[count++] = CStringGetTextDatum(value);
	}
	return PointerGetDatum(construct_array(texts, count, TEXTOID, -1, false, TYPALIGN_INT));
}
