/*
 * consistency.h
 *	  What a client can know: where its commit is, what became of it, and whether a member has it.
 */
#ifndef PGQ_CONSISTENCY_H
#define PGQ_CONSISTENCY_H

#include "postgres.h"

#include "access/xact.h"
#include "access/xlogdefs.h"
#include "access/xlogreader.h"
#include "tcop/utility.h"

#include "core/quorum_types.h"

/* ---- position_token.c -------------------------------------------------------- */

/*
 * A place in the log of one cluster.  The number of a timeline says too little: a cluster that was
 * restored from a backup may reach the same one, and so may two sides of a cut (F10).
 */
typedef struct PgqPosition
{
	TimeLineID	tli;
	XLogRecPtr	lsn;
	uint32		cluster;		/* a part of its id */
	uint32		branch_hash;			/* where that timeline began, as a hash; 0 = not known */
} PgqPosition;

/* The text of one, with its NUL. */
#define PGQ_POSITION_SIZE	48

typedef enum PgqPositionStatus
{
	PGQ_POSITION_VISIBLE,
	PGQ_POSITION_PENDING,				/* not yet, or nobody can say yet */
	PGQ_POSITION_LOST,				/* in no history that counts from now on */
	PGQ_POSITION_OTHER_CLUSTER			/* another cluster's */
} PgqPositionStatus;

/* Asks for shared memory. */
extern void pgq_position_init(void);

/*
 * On a leader, before a commit: all that the text needs but the place itself.  False on a
 * server that is no member.
 */
extern bool pgq_position_prepare(void);

/* Never throws. */
extern void pgq_position_format(XLogRecPtr lsn, char *text);

/* What stands behind it is returned; NULL when this is no position. */
extern const char *pgq_position_parse(const char *text, PgqPosition *position);

extern PgqPositionStatus pgq_position_get_status(const PgqPosition *position);

/* ---- read_your_writes.c ------------------------------------------------------ */

/* Defines the settings, and begins position_token.c; from _PG_init in the postmaster. */
extern void pgq_read_your_writes_init(void);

/* Before the fence has looked at that event. */
extern void pgq_read_your_writes_on_xact(XactEvent event);

/* ---- bounded_staleness.c --------------------------------------------------------- */

struct QueryDesc;

/* Defines the setting; from _PG_init in the postmaster. */
extern void pgq_staleness_init(void);

/* Waits until the data here are as new as the session wants, or ends the query. */
extern void pgq_staleness_before_query(struct QueryDesc *query) pg_attribute_hot;

/* The same for a command that runs queries.  True: it may begin a transaction, or set one. */
extern bool pgq_staleness_before_utility(const Node *stmt, ProcessUtilityContext context);
extern void pgq_staleness_after_begin_or_set(void);

extern void pgq_staleness_on_xact(XactEvent event) pg_attribute_hot;

/* ---- cluster_clock.c --------------------------------------------------- */

/* From _PG_init in the postmaster: asks for shared memory. */
extern void pgq_clock_init(void);

/* In the startup process, around the redo of a record. */
extern void pgq_clock_before_redo(XLogReaderState *record);
extern void pgq_clock_after_redo(XLogReaderState *record);

/* There, right before a promotion: what was read is on the disk before the next checkpoint. */
extern void pgq_clock_save_recovered_bound(void);

/* ---- commit_outcome.c --------------------------------------------------------- */

/* From the worker, once a second. */
extern void pgq_outcome_tick(const QuorumView *view);

/* In a process of its own, which ends then. */
extern PGDLLEXPORT void pgq_outcome_main(Datum arg);

#endif							/* PGQ_CONSISTENCY_H */
