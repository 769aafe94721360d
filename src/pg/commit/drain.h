/*
 * drain.h
 *	  A leader comes to rest before it hands over: its sessions end between two transactions.
 */
#ifndef PGQ_DRAIN_H
#define PGQ_DRAIN_H

#include "postgres.h"

#include "access/xact.h"

/*
 * All of this is for the worker, but for pgq_drain_in_progress() and pgq_drain_clients_can_fail_over().
 */

/*
 * From now on, and for a moment after the last call: new sessions wait at the door, those between
 * two transactions end.  spared: a session that waits for the outcome; 0 = none.
 */
extern void pgq_drain_tick(pid_t spared);

/* Does anybody still work here?  Always true of a server that does not come to rest. */
extern bool pgq_drain_has_active_sessions(void);

extern bool pgq_drain_in_progress(void);

/* Whoever loses a session here asks another member: the ports refuse, or the server ends now. */
extern bool pgq_drain_clients_can_fail_over(void);

/*
 * Right before a restart at once: sessions that wait for their clients end in the way that drivers
 * know, those that wait to be let in look elsewhere.  Takes up to 50 ms.
 */
extern void pgq_drain_terminate_sessions(void);

/* Of the transaction that runs in this session.  Only for the functions below. */
typedef struct PgqDrainXact
{
	bool		admitted;			/* it was let in */
	bool		before_drain;		/* ... while the leader did not come to rest */
	bool		grace_expired;			/* ... when the promise before it was over */
	bool		did_work;			/* it did more than a test of the connection does */
} PgqDrainXact;

extern PgqDrainXact pgq_drain_xact;

/* From _PG_init in the postmaster: asks for memory. */
extern void pgq_drain_init(void);

extern void pgq_drain_check_xact_start(void);
extern void pgq_drain_xact_callback(XactEvent event) pg_attribute_hot;

/* Before each statement: ends a session that may begin no transaction any more, with 57P01. */
static inline void
pgq_drain_before_statement(bool does_work)
{
	if (!pgq_drain_xact.admitted)
		pgq_drain_check_xact_start();
	if (does_work)
		pgq_drain_xact.did_work = true;
}

/* This session ends only when its client is refused at this port, and so asks another member. */
extern void pgq_drain_defer_disconnect(void);

typedef enum PgqDisconnectMode
{
	PGQ_DISCONNECT_WHEN_IDLE,			/* ends as soon as it rests */
	PGQ_DISCONNECT_DEFERRED,			/* patient */
	PGQ_DISCONNECT_DEFERRED_WAITING			/* ... and its next transaction waits for the outcome */
} PgqDisconnectMode;

extern PgqDisconnectMode pgq_drain_get_disconnect_mode(int procno);

/* A new session is let in: it may begin its first transaction.  False: it has to wait. */
extern bool pgq_drain_admit_session(void);

/* For the worker: whom nothing ends before the outcome is known (0 = nobody), ... */
extern void pgq_drain_exempt_backend(pid_t pid);

/* ... and whether the session at this place among the processes may still begin a transaction. */
extern bool pgq_drain_in_grace_period(int procno);

#endif							/* PGQ_DRAIN_H */
