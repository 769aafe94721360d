/*
 * ddl.h
 *	  Commands that change the schema go from one cluster to another release with the rows.
 *
 * Both clusters have a table quorum_upgrade.commands, which pg_quorum upgrade makes.  The one that
 * clients write to notes each command there (ddl_capture.c).  The rows are replicated as all
 * others are, so the other cluster carries a command out at its place among them (ddl_apply.c).
 */
#ifndef PGQ_DDL_H
#define PGQ_DDL_H

#include "postgres.h"

#include "access/xact.h"
#include "nodes/plannodes.h"
#include "tcop/utility.h"
#include "utils/timestamp.h"

#define PGQ_COMMANDS_SCHEMA	"quorum_upgrade"
#define PGQ_COMMANDS_TABLE	"commands"

/* Columns of that table. */
enum
{
	PGQ_COMMAND_ID = 1,
	PGQ_COMMAND_ROLE,
	PGQ_COMMAND_SETTINGS,		/* name, value, name, value, ... */
	PGQ_COMMAND_TEXT,
	PGQ_COMMAND_COLUMNS = PGQ_COMMAND_TEXT
};

/* Among the settings of a command: when its transaction began. */
#define PGQ_COMMAND_TIME	PGQ_COMMANDS_SCHEMA ".time"

/* A setting of roles that have been renamed: the name before.  src/bin/upgrade/globals.c ends it. */
#define PGQ_OLD_ROLE_NAME_SETTING		PGQ_COMMANDS_SCHEMA ".name"

/* A command that runs in this process, on the stack of whoever runs it. */
typedef struct PgqDdlCommand
{
	struct PgqDdlCommand *outer;
	const PlannedStmt *stmt;
	const char *query_string;			/* the query that it is a part of */
	bool		drops_permanent;			/* something that is not temporary */
	const char *followup_sql;			/* a command that its success calls for; NULL = none */
} PgqDdlCommand;

extern void pgq_ddl_before_utility(PgqDdlCommand *command, const PlannedStmt *stmt, const char *text,
							  ProcessUtilityContext context) pg_attribute_hot;
extern void pgq_ddl_after_utility(const PgqDdlCommand *command) pg_attribute_hot;

/* keyless_tables.c: around each command; the second one only if that has succeeded. */
extern void pgq_keyless_before_set_unlogged(PgqDdlCommand *command) pg_attribute_hot;
extern void pgq_ddl_run_followup_sql(const PgqDdlCommand *command) pg_attribute_hot;

/* ddl_capture.c: by its name. */
extern bool pgq_ddl_is_temp_relation(const RangeVar *relation);

/* ddl_ctas.c: the command that makes the table of a query, and does not need the query. */
extern char *pgq_ddl_ctas_to_create_table(const CreateTableAsStmt *stmt);

/* Of EXPLAIN ANALYZE, which makes one without an event; and what has to follow it. */
extern const CreateTableAsStmt *pgq_ddl_get_explain_analyze_ctas(const Node *stmt);
extern char *pgq_ddl_explain_ctas_followup_sql(const CreateTableAsStmt *stmt);

/* ddl_partition.c: see there. */
extern char *pgq_ddl_detach_constraint_sql(const Node *stmt, Oid *owner);

/* ddl_timestamp.c: now() from here on; and whether a value depends on more than that. */
extern void pgq_ddl_set_start_timestamps(TimestampTz transaction, TimestampTz statement);
extern void pgq_ddl_forget_origin_timestamp(void);
extern void pgq_ddl_use_origin_timestamp(TimestampTz at);
extern bool pgq_ddl_expr_is_nondeterministic(Node *value, void *context);

/*
 * ddl_roles.c: roles that have another name than the command knows have that one while it runs.
 * The names are given back in the same transaction.
 */
extern bool pgq_ddl_is_replicated_global_command(const Node *stmt);
extern void pgq_ddl_run_as_superuser(const char *sql);
extern void pgq_ddl_save_old_role_name(const char *role, const char *old_name);
extern List *pgq_ddl_rename_roles_to_old_names(const char *issuer, const char *command);
extern void pgq_ddl_restore_current_role_names(const List *renamed);

/* keyless_tables.c: see there. */
extern void pgq_keyless_install_binary_equality(XactEvent event);

/* From the hook on objects: a relation was made. */
extern void pgq_ddl_on_relation_created(Oid relation);

#endif							/* PGQ_DDL_H */
