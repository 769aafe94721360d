/*
 * ddl.h
 *	  Declarations for DDL replication during a major upgrade.
 *
 * "pg_quorum upgrade" links two clusters by logical replication and creates the table
 * quorum_upgrade.commands in both.  The cluster that accepts client writes inserts each DDL command
 * into it (ddl_capture.c).  These rows are replicated like any others, so the other cluster
 * executes each command in order with the data changes (ddl_apply.c).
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

/* Attribute numbers of the table quorum_upgrade.commands. */
enum
{
	PGQ_COMMAND_ID = 1,
	PGQ_COMMAND_ROLE,
	PGQ_COMMAND_SETTINGS,		/* text array of alternating setting names and values */
	PGQ_COMMAND_TEXT,
	PGQ_COMMAND_COLUMNS = PGQ_COMMAND_TEXT
};

/*
 * Name under which the start time of a DDL command's transaction is stored in the "settings" column
 * of quorum_upgrade.commands.  It is not a real GUC.
 */
#define PGQ_COMMAND_TIME	PGQ_COMMANDS_SCHEMA ".time"

/* Name under which the version number of the originating server is stored in the same column. */
#define PGQ_COMMAND_VERSION	PGQ_COMMANDS_SCHEMA ".version"

/*
 * Role-level setting that holds the previous name of a renamed role.
 * src/bin/upgrade/sync_global_objects.c removes it.
 */
#define PGQ_OLD_ROLE_NAME_SETTING		PGQ_COMMANDS_SCHEMA ".name"

/*
 * A utility command being executed in this process.  It lives on the stack of the ProcessUtility
 * hook; "outer" links to the enclosing command.
 */
typedef struct PgqDdlCommand
{
	struct PgqDdlCommand *outer;
	const PlannedStmt *stmt;
	const char *query_string;	/* whole query string, which may contain other statements */
	bool		drops_permanent;	/* the command dropped a non-temporary object */
	const char *followup_sql;	/* SQL to run if the command succeeds, or NULL */
} PgqDdlCommand;

/*
 * What a statement does to the privileges on global objects.  DROP ROLE is a revocation.
 *
 * The other cluster stores a revocation without executing it.  Each database has its own
 * replication stream, and another stream may still carry commands that need the role or privilege.
 * "pg_quorum upgrade" copies the effect later, or with --lost repeats the stored commands.
 */
typedef enum PgqPrivilegeChange
{
	PGQ_NO_PRIVILEGE_CHANGE,
	PGQ_GRANT,
	PGQ_REVOCATION
} PgqPrivilegeChange;

extern void pgq_ddl_capture_push_and_maybe_queue(PgqDdlCommand *command, const PlannedStmt *stmt,
												 const char *text,
												 ProcessUtilityContext context) pg_attribute_hot;
extern void pgq_ddl_capture_pop_current_command(const PgqDdlCommand *command) pg_attribute_hot;

/* keyless_tables.c */
extern void pgq_keyless_unpublish_before_set_unlogged(PgqDdlCommand *command) pg_attribute_hot;
extern void pgq_ddl_run_followup_sql(const PgqDdlCommand *command) pg_attribute_hot;

/* ddl_capture.c */
extern void pgq_ddl_capture_login_change(const Node *stmt);
extern void pgq_ddl_capture_rule_change(const char *call);
extern bool pgq_ddl_is_temp_relation(const RangeVar *relation);

/* ddl_ctas.c */
extern char *pgq_ddl_ctas_to_create_table(const CreateTableAsStmt *stmt);

extern const CreateTableAsStmt *pgq_ddl_get_explain_analyze_ctas(const Node *stmt) pg_attribute_hot;
extern char *pgq_ddl_explain_ctas_followup_sql(const CreateTableAsStmt *stmt);

/* ddl_detach_partition.c */
extern char *pgq_ddl_constraint_sql_for_concurrent_detach(const Node *stmt, int origin_version,
														  Oid *owner);

/* ddl_timestamp.c */
extern void pgq_ddl_set_start_timestamps(TimestampTz transaction, TimestampTz statement);
extern void pgq_ddl_forget_origin_timestamp(void);
extern void pgq_ddl_use_origin_timestamp(TimestampTz at);
extern bool pgq_ddl_expr_is_nondeterministic(Node *value, void *context);

/* ddl_renamed_roles.c */
extern PgqPrivilegeChange pgq_ddl_get_privilege_change(const Node *stmt) pg_attribute_hot;
extern bool pgq_ddl_is_replicated_global_command(const Node *stmt) pg_attribute_hot;
extern void pgq_ddl_run_utility_as_superuser(const char *sql);
extern void pgq_ddl_save_old_role_name(const char *role, const char *old_name);
extern List *pgq_ddl_rename_roles_to_old_names(const char *issuer, const char *command);
extern void pgq_ddl_restore_current_role_names(const List *renamed);

/* keyless_tables.c */
extern void pgq_keyless_install_binary_equality(XactEvent event) pg_attribute_hot;

/* ddl_apply.c */
extern void pgq_ddl_apply_remember_new_relation(Oid relation);

#endif							/* PGQ_DDL_H */
