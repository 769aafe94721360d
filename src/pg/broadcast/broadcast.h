/*
 * broadcast.h
 *	  Broadcast records: distribute cluster-wide configuration to all members through the WAL.
 *
 * A standby needs no database session to receive a record, and a member that was down finds the
 * payload in its data directory.  Each record contains all items, so only the latest one matters.
 */
#ifndef PGQ_BROADCAST_H
#define PGQ_BROADCAST_H

#include "postgres.h"

#include "access/xact.h"
#include "access/xlogreader.h"
#include "lib/stringinfo.h"
#include "nodes/pg_list.h"

#include "shared/broadcast_limit.h"

/* ---- payload.c ----------------------------------------------------------- */

/*
 * One item, such as a setting or a pg_hba.conf rule, of the cluster-wide configuration that a
 * broadcast record carries.  The name determines the kind of item.
 */
typedef struct PgqBroadcastItem
{
	const char *member;			/* member that the item is for; "" for all members without an item
								 * of their own */
	const char *name;
	const char *version;		/* a number; changing it makes members apply the item again */
	const char *value;
} PgqBroadcastItem;

/*
 * Reserved item names.  Any other name is that of a cluster-wide setting, whose version counts how
 * often it has been set.  The queries that produce the items are in broadcast_record.c.
 */
#define PGQ_ITEM_HBA_RULE		"pg_hba.conf"	/* version: the rule's position and the time it was
												 * added; value: the pg_hba.conf line */
#define PGQ_ITEM_RESTART_STEP	"(restart)"	/* version: step number; value: time limit in seconds,
											 * and whether the restart lowers limits */
#define PGQ_ITEM_RESTART_PLAN	"(plan)"	/* version: OID of the plan's database; value: progress
											 * text */
#define PGQ_ITEM_SECRETS		"(secrets)"	/* value: see settings/secret_rotation_apply.c */
#define PGQ_ITEM_DATABASE		"(database)"	/* version: OID of the home database, which holds
												 * the tables */

extern void pgq_broadcast_append_item(StringInfo payload, const PgqBroadcastItem *item);

extern List *pgq_broadcast_parse_items(char *payload);

extern const PgqBroadcastItem *pgq_broadcast_find_item(const List *items, const char *name);

/* ---- broadcast_record.c ---------------------------------------------------------- */

extern void pgq_broadcast_init_and_apply_saved_payload(void);

extern void pgq_broadcast_apply_saved_payload(void);
extern void pgq_broadcast_revert_canary_and_load_payload(void);

extern void pgq_broadcast_wal_log_and_apply_at_commit(XactEvent event) pg_attribute_hot;

extern void pgq_broadcast_redo(XLogReaderState *record);

extern void pgq_broadcast_after_xact_redo(XLogReaderState *record);
extern void pgq_broadcast_require_saved_payload(void);
extern void pgq_broadcast_save_before_checkpoint_redo(XLogReaderState *record);
extern void pgq_broadcast_save_before_promotion(void);
extern PGDLLEXPORT void pgq_broadcast_retry_main(Datum arg);

extern void pgq_broadcast_clamp_saved_payload_lsn(XLogRecPtr end);

extern void pgq_broadcast_wal_log_last_payload_again(void);

extern void pgq_broadcast_mark_xact_changes_config(void);

extern bool pgq_broadcast_table_is_trusted(const char *name);
extern bool pgq_broadcast_xact_changes_config(void);

/* ---- config_tables_database.c -------------------------------------------------------- */

extern void pgq_broadcast_lock(void);

extern void pgq_broadcast_require_home_database(void);

extern void pgq_broadcast_restore_missing_rows(void);

/* ---- read_stored_payload.c ---------------------------------------------------- */

/*
 * File that stores the contents (payload) of the last broadcast record, which is the current
 * cluster-wide configuration.  Two header lines precede the payload: the name of the member that
 * wrote the file, and the end LSN of the record.
 */
#define PGQ_BROADCAST_FILE	"pg_logical/quorum_settings"

extern const char *pgq_broadcast_parse_header(char **contents, XLogRecPtr *end);

extern char *pgq_broadcast_last_payload(void);
extern List *pgq_broadcast_last_items(void);

/* ---- broadcast_retry.c ---- */

extern const struct PgqBlock pgq_broadcast_retry_block;
extern bool pgq_am_broadcast_retry_worker;

extern void pgq_broadcast_request_retry(void);
extern bool pgq_broadcast_retry_is_requested(void);
extern void pgq_broadcast_cancel_retry(void);
extern void pgq_broadcast_set_canary_active(bool active);
extern bool pgq_broadcast_retry_must_wait(void);
extern void pgq_broadcast_launch_retry_if_due(void);

#endif							/* PGQ_BROADCAST_H */
