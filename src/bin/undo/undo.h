/*
 * undo.h
 *	  The parts of the command pg_quorum undo.
 */
#ifndef PGQ_UNDO_H
#define PGQ_UNDO_H

#include "bin/cluster/survey.h"
#include "bin/host/local.h"

/* What the command was told, and what it found. */
typedef struct Undo
{
	CommonOptions		common;
	const char *table;			/* one of these three, as it was typed */
	const char *schema;
	const char *query;
	const char *before;			/* a time, or a transaction */
	const char *as;				/* name of the new table or schema; NULL = default */
	const char *rows;			/* --rows */
	bool		list;
	const char *source_name;			/* name of the late member */
	const char *extension_db;		/* the database where the extension is */
	char	   *source_conninfo;	/* of the user's role there */
	char	   *leader_conninfo;

	/* without a late member */
	LocalServer restored;		/* directory NULL: there is one */
	char	   *restore_command;			/* how to get WAL out of the archive; NULL = as configured */
	const char *socket_dir;		/* of that server; NULL = it was not started */
} Undo;

#define LONG_STATEMENT_MS			(6 * 3600 * 1000)	/* to read it all */

/* Instead of an exit code: this late member has not got the WAL, but another one may have. */
#define UNDO_TRY_NEXT_STANDBY	(-1)

/* accident_list.c: prints what the late member knows; conn: any role there that may monitor. */
extern int	undo_list_accidents(const Undo *undo, PGconn *conn);

/* restore_objects.c: brings back what was asked for, beside what is there. */
extern int	undo_restore_objects(const Undo *undo);

/* On the leader: the one of the table.  Any other may be gone. */
extern const char *undo_target_database(const Undo *undo);

/* One table on its way.  Names are as PostgreSQL writes them. */
typedef struct TableCopy
{
	PGconn	   *from;			/* the late member, in a transaction that only reads */
	PGconn	   *to;				/* the leader, in one that makes all of it */
	const char *columns;
	PGresult   *sources;		/* what COPY reads, a row for each; NULL = this one: */
	const char *query;
	const char *target;			/* the new one, with its schema */
	bool		is_published;	/* the new one */
	char	   *publications;	/* that have the last published one; NULL = none was */
} TableCopy;

/*
 * source_relations.c: sets columns and sources for a table of the late member.  recurse: with those that
 * inherit from it.  Warns of what stays out.  False with a message.
 */
extern bool undo_find_copy_sources(TableCopy *copy, const char *oid, bool recurse);

/*
 * rows.c: all rows, into a table that has no domains; how many came is printed.  False with a
 * message.
 */
extern bool undo_copy_rows(TableCopy *copy);

/* skip_publication.c: before and after the rows, and when all is done.  False with a message. */
extern bool skip_publication_begin(TableCopy *copy);
extern bool skip_publication_end(const TableCopy *copy);
extern void skip_publication_warn(const TableCopy *copy);

/*
 * backup_source.c: a session on the server of a restored backup, in the database of the extension, as on a
 * late member; NULL with a message.  Sets late_conninfo.  Always to be closed.
 */
extern PGconn *undo_start_backup_server(Undo *undo, PGconn *leader);
extern void undo_stop_backup_server(const Undo *undo);

#endif							/* PGQ_UNDO_H */
