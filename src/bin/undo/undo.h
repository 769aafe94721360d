/*
 * undo.h
 *	  Declarations shared by the files of "pg_quorum undo".
 *
 * The "source" is the server that still has the old data: a delayed standby, or a temporary server
 * started from a restored backup.
 */
#ifndef PGQ_UNDO_H
#define PGQ_UNDO_H

#include "bin/cluster/member_survey.h"
#include "bin/host/local_server_control.h"

/* Options and connection details of one run of "pg_quorum undo". */
typedef struct Undo
{
	CommonOptions common;
	const char *table;			/* --table; at most one of table, schema and query is set */
	const char *schema;
	const char *query;
	const char *before;			/* --before: a time or a transaction ID */
	const char *as;				/* --as: name of the new table or schema; NULL = default */
	const char *rows;			/* --rows: threshold for a bulk change */
	bool		list;
	const char *source_name;	/* server that has the old data: member name or backup directory,
								 * for messages */
	const char *extension_db;	/* database in which the extension is installed */
	char	   *source_conninfo;	/* connects to the server that has the old data */
	char	   *leader_conninfo;

	/* The remaining fields are used only with --restored. */
	LocalServer restored;		/* directory is NULL if a delayed standby is used */
	char	   *restore_command;	/* --from; NULL = use the backup's configuration */
	const char *socket_dir;		/* socket directory of the temporary server; NULL = not started */
} Undo;

#define LONG_STATEMENT_MS			(6 * 3600 * 1000)	/* timeout for statements that scan all WAL
														 * or a whole table */

/*
 * Returned instead of an exit code if this delayed standby lacks the required WAL.  The caller then
 * tries the next delayed standby.
 */
#define UNDO_TRY_NEXT_STANDBY	(-1)

extern int	undo_print_unreplayed_accidents(const Undo *undo, PGconn *conn);

extern int	undo_restore_objects_under_new_name(const Undo *undo);

extern const char *undo_target_database(const Undo *undo);

/* State of copying one table to the leader.  Names are quoted for use in SQL. */
typedef struct TableCopy
{
	PGconn	   *from;			/* server that has the old data, in a read-only transaction */
	PGconn	   *to;				/* the leader, in one transaction for the whole restore */
	const char *columns;
	PGresult   *sources;		/* one row per argument for COPY TO; NULL = use query */
	const char *query;
	const char *target;			/* schema-qualified name of the new table */
	bool		is_published;	/* a publication includes the new table */
	char	   *publications;	/* names of the publications that include the most recently restored
								 * published table; NULL = none */
} TableCopy;

extern bool undo_find_columns_and_tables_to_copy(TableCopy *copy, const char *oid);

extern const char undo_unsafe_type_sql[];
extern bool undo_copy_rows(TableCopy *copy);

extern bool set_table_unlogged_if_published(TableCopy *copy);
extern bool set_published_table_logged_again(const TableCopy *copy);
extern void warn_if_restored_table_is_published(const TableCopy *copy);

extern PGconn *undo_start_backup_as_delayed_standby(Undo *undo, PGconn *leader);
extern void undo_stop_backup_server(const Undo *undo);

#endif							/* PGQ_UNDO_H */
