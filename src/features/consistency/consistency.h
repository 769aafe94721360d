/*
 * consistency.h
 *	  Consistency guarantees for clients: read-your-writes, bounded staleness, commit outcome and
 *	  the cluster clock.
 */
#ifndef PGQ_CONSISTENCY_H
#define PGQ_CONSISTENCY_H

#include "postgres.h"

#include "access/xact.h"
#include "access/xlogdefs.h"
#include "access/xlogreader.h"
#include "tcop/utility.h"

#include "base/shmem.h"
#include "core/quorum_types.h"

/* ---- position_token.c -------------------------------------------------------- */

/*
 * A parsed position token: the string by which a client refers to an LSN in the history of one
 * cluster.
 *
 * Timeline and LSN alone would be ambiguous, because different histories can use the same timeline
 * ID.  That happens in a cluster restored from a backup, and on the two sides of a network
 * partition after a forced election (rule F10).  "cluster" and "branch_hash" tell such histories
 * apart.
 */
typedef struct PgqPosition
{
	TimeLineID	tli;
	XLogRecPtr	lsn;
	uint32		cluster;		/* part of the cluster ID */
	uint32		branch_hash;	/* hash of the LSN at which the timeline began; 0 = unknown */
} PgqPosition;

/* Buffer size for a position token, including the terminating NUL. */
#define PGQ_POSITION_SIZE	48

/* Whether this server has the WAL up to a given position. */
typedef enum PgqPositionStatus
{
	PGQ_POSITION_VISIBLE,
	PGQ_POSITION_PENDING,		/* not replayed yet, or not yet known to be lost */
	PGQ_POSITION_LOST,			/* lost in a failover; no future leader will have it */
	PGQ_POSITION_OTHER_CLUSTER	/* the token comes from another cluster */
} PgqPositionStatus;

extern const PgqBlock pgq_position_token_block;

extern void pgq_position_token_set_cluster_id(const uint8 *cluster_id);

extern bool pgq_position_token_prepare_to_format(void);

extern void pgq_position_token_format(XLogRecPtr lsn, char *text);

extern const char *pgq_position_token_parse(const char *text, PgqPosition *position);

extern PgqPositionStatus pgq_position_token_get_visibility(const PgqPosition *position);

/* ---- read_your_writes.c ------------------------------------------------------ */

extern void pgq_read_your_writes_init(void);

extern void pgq_position_token_update_at_commit(XactEvent event) pg_attribute_hot;

/* ---- bounded_staleness.c --------------------------------------------------------- */

struct QueryDesc;

extern void pgq_staleness_define_max_age_guc(void);

extern void pgq_staleness_enforce_on_namespace_search(Oid schema) pg_attribute_hot;
extern void pgq_staleness_note_function_call(void) pg_attribute_hot;

extern void pgq_staleness_enforce_for_select(struct QueryDesc *query) pg_attribute_hot;

extern bool pgq_staleness_enforce_for_utility(const Node *stmt, ProcessUtilityContext context)
			pg_attribute_hot;
extern void pgq_staleness_wait_after_begin_or_set(void) pg_attribute_hot;

extern void pgq_staleness_reset_at_xact_end(XactEvent event) pg_attribute_hot;

/* ---- status_statement.c ---------------------------------------------------------- */

extern bool pgq_statement_reads_data(const char *query_string, int location);

/* ---- cluster_clock.c --------------------------------------------------- */

extern const PgqBlock pgq_clock_block;

extern void pgq_clock_publish_offset(const QuorumView *view);
extern uint64 pgq_clock_get_offset(void);

extern void pgq_clock_save_bound_before_checkpoint_redo(XLogReaderState *record);
extern void pgq_clock_redo_upper_bound_record(XLogReaderState *record);

extern void pgq_clock_save_replayed_upper_bound(void);

/* ---- abandoned_transaction.c -------------------------------------------------- */

extern const PgqBlock pgq_abandoned_xact_block;

extern void pgq_abandoned_xact_advertise(FullTransactionId xid, XLogRecPtr lsn);
extern void pgq_abandoned_xact_withdraw_at_xact_end(XactEvent event) pg_attribute_hot;

extern bool pgq_abandoned_xact_terminate(FullTransactionId xid, XLogRecPtr lsn);

/* ---- commit_outcome.c --------------------------------------------------------- */

extern void pgq_log_running_xacts_once_per_term(const QuorumView *view);

extern PGDLLEXPORT void pgq_log_running_xacts_main(Datum arg);

#endif							/* PGQ_CONSISTENCY_H */
