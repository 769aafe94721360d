/*
 * drain.h
 *	  A leader comes to rest before it hands over: its sessions end between two transactions.
 */
#ifndef PGQ_DRAIN_H
#define PGQ_DRAIN_H

#include "postgres.h"

#include "access/xact.h"

/*
 * All of this is for the worker, but for pgq_rest_is_under_way() and pgq_rest_clients_go_on().
 */

/*
 * From now on, and for a moment after the last call: new sessions wait at the door, those between
 * two transactions end.  spared: a session that waits for the outcome; 0 = none.
 */
extern void pgq_rest_step(pid_t spared);

/* Does anybody still work here?  Always true of a server that does not come to rest. */
extern bool pgq_rest_is_busy(void);

extern bool pgq_rest_is_under_way(void);

/* Whoever loses a session here asks another member: the ports refuse, or the server ends now. */
extern bool pgq_rest_clients_go_on(void);

/*
 * Right before a restart at once: sessions that wait for their clients end in the way that drivers
 * know, those that wait to be let in look elsewhere.  Takes up to 50 ms.
 */
extern void pgq_rest_leave(void);

/* Of the transaction that runs in this session.  Only for the functions below. */
typedef struct PgqRestTransaction
{
	bool		begun;			/* it was let in */
	bool		promises;		/* ... while the leader did not come to rest */
	bool		late;			/* ... when the promise before it was over */
	bool		worked;			/* it did more than a test of the connection does */
} PgqRestTransaction;

extern PgqRestTransaction pgq_rest_transaction;

/* From _PG_init in the postmaster: asks for memory. */
extern void pgq_rest_session_init(void);

extern void pgq_rest_session_begin(void);
extern void pgq_rest_session_on_xact(XactEvent event) pg_attribute_hot;

/* Before each statement: ends a session that may begin no transaction any more, with 57P01. */
static inline void
pgq_rest_session_statement(bool works)
{
	if (!pgq_rest_transaction.begun)
		pgq_rest_session_begin();
	if (works)
		pgq_rest_transaction.worked = true;
}

/* This session ends only when its client is refused at this port, and so asks another member. */
extern void pgq_rest_session_be_patient(void);

typedef enum PgqPatience
{
	PGQ_PATIENCE_NONE,			/* ends as soon as it rests */
	PGQ_PATIENCE_RESTS,			/* patient */
	PGQ_PATIENCE_WAITS			/* ... and its next transaction waits for the outcome */
} PgqPatience;

extern PgqPatience pgq_rest_session_patience(int place);

/* A new session is let in: it may begin its first transaction.  False: it has to wait. */
extern bool pgq_rest_session_enter(void);

/* For the worker: whom nothing ends before the outcome is known (0 = nobody), ... */
extern void pgq_rest_session_spare(pid_t pid);

/* ... and whether the session at this place among the processes may still begin a transaction. */
extern bool pgq_rest_session_may_begin(int place);

#endif							/* PGQ_DRAIN_H */
