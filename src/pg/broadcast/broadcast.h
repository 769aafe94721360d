/*
 * broadcast.h
 *	  One record in the WAL tells all members something, wherever they are and whenever they come.
 *
 * A standby needs no session for it, and a member that was away finds it in its data.  The record
 * has all items each time, so the last one is enough.
 */
#ifndef PGQ_BROADCAST_H
#define PGQ_BROADCAST_H

#include "postgres.h"

#include "access/xact.h"
#include "access/xlogreader.h"
#include "lib/stringinfo.h"
#include "nodes/pg_list.h"

#define PGQ_BROADCAST_PAYLOAD_SIZE	65536	/* of the text with all items */

/* ---- payload.c ----------------------------------------------------------- */

/* One thing that members hear.  Its name says of which kind it is. */
typedef struct PgqBroadcastItem
{
	const char *member;			/* whose it is; "" = everybody's that has none of its own */
	const char *name;
	const char *version;		/* a number: another one makes members take the item once more */
	const char *value;
} PgqBroadcastItem;

/*
 * Any other name is that of a setting, and its version counts how often it was set.  record.c has
 * the table of kinds.
 */
#define PGQ_ITEM_HBA_RULE		"pg_hba.conf"	/* version: its place, and when it was added
											 * last; value: the line */
#define PGQ_ITEM_RESTART_STEP		"(restart)" /* version: its number; value: seconds, whether it takes
										 * smaller values */
#define PGQ_ITEM_RESTART_PLAN		"(plan)"	/* version: Oid of its database; value: how far it is */
#define PGQ_ITEM_SECRETS	"(secrets)" /* value: as in settings/rotation_apply.c */
#define PGQ_ITEM_DATABASE	"(database)"	/* version: Oid of the one with the tables */

/* One line for each: the fields with tabs between.  None may have a line break. */
extern void pgq_broadcast_append_item(StringInfo payload, const PgqBroadcastItem *item);

/* A list of PgqBroadcastItem; lines that make no sense are left out.  The text is changed. */
extern List *pgq_broadcast_parse_items(char *payload);

/* The first one of that name; NULL when it is not in the list. */
extern const PgqBroadcastItem *pgq_broadcast_find_item(const List *items, const char *name);

/* ---- record.c ---------------------------------------------------------- */

/* From _PG_init of the postmaster, behind a rewind or a clone. */
extern void pgq_broadcast_init(void);

/* In the postmaster, when shared memory has been made. */
extern void pgq_broadcast_shmem_startup(void);

/* When a transaction has changed the tables. */
extern void pgq_broadcast_on_xact(XactEvent event);

/* Behind each record of this kind, where it is replayed or received; no ERROR. */
extern void pgq_broadcast_redo(XLogReaderState *record);

/* The record begins with it, and one more byte. */
#define PGQ_BROADCAST_MAGIC	"pgqsett"

/*
 * WAL behind `end` is not in the log of the leader, and was heard without being replayed: what the
 * leader says there counts.
 */
extern void pgq_broadcast_lower_saved_lsn(XLogRecPtr end);

/* What the WAL has said last: a list of PgqBroadcastItem. */
extern List *pgq_broadcast_last_items(void);

/* On a leader, once: for members that have missed it. */
extern void pgq_broadcast_resend_last_payload(void);

/* The transaction is about to change the tables: its commit tells the members. */
extern void pgq_broadcast_begin_change(void);

/* Does that table of schema quorum belong to the extension, and to a superuser? */
extern bool pgq_broadcast_table_is_trusted(const char *name);
extern bool pgq_broadcast_has_pending_change(void);

/* ---- home_database.c -------------------------------------------------------- */

/*
 * Until this transaction has ended and its members have heard it no other one reads the tables for
 * them: each tells everything, and the last one counts.
 */
extern void pgq_broadcast_lock(void);

/* An error when the tables of another database say what members have in common. */
extern void pgq_broadcast_require_home_database(void);

/* Rows that members have heard of and the tables lack, from before the first change. */
extern void pgq_broadcast_restore_missing_rows(void);

/* ---- text_file.c ------------------------------------------------------- */

#define PGQ_TEXT_FILE_SIZE	(1024 * 1024)	/* people's pg_hba.conf may be long */

/* NULL, and a warning, when it cannot be read or is larger; NULL when there is none. */
extern char *pgq_text_file_read(const char *path);

#endif							/* PGQ_BROADCAST_H */
