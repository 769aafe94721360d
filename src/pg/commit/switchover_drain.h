/*
 * switchover_drain.h
 *	  Drain client sessions before a switchover.
 */
#ifndef PGQ_SWITCHOVER_DRAIN_H
#define PGQ_SWITCHOVER_DRAIN_H

#include "postgres.h"

#include "access/xact.h"

#include "base/shmem.h"

extern void pgq_drain_extend_and_kill_idle_sessions(pid_t outcome_waiter_pid);

extern bool pgq_drain_kill_idle_and_check_any_active(uint64 max_age_us);

extern bool pgq_drain_in_progress(void) pg_attribute_hot;

extern bool pgq_drain_clients_can_fail_over(void) pg_attribute_hot;

extern void pgq_drain_announce_restart(void);
extern bool pgq_drain_restart_is_due(void);

extern void pgq_drain_disconnect_clients_before_restart(void);

/*
 * Drain-related state of this backend's current transaction.  Private to switchover_drain.c and
 * pgq_drain_before_statement(); it is declared here so that the latter can be inlined.
 */
typedef struct PgqDrainXact
{
	bool		admitted;		/* pgq_drain_terminate_self_if_draining() has run */
	bool		before_drain;	/* it started while no drain was in progress */
	bool		grace_expired;	/* it started after the previous grace period had expired */
	bool		did_work;		/* it did more than a pool's connection test does */
} PgqDrainXact;

extern PgqDrainXact pgq_drain_xact;

extern const PgqBlock pgq_drain_block;

extern void pgq_drain_terminate_self_if_draining(void) pg_attribute_hot;
extern void pgq_drain_update_grace_period_on_xact(XactEvent event) pg_attribute_hot;

/*
 * Apply the drain check before each statement.  At the first statement of a transaction, the
 * session is terminated with SQLSTATE 57P01 if a drain forbids new transactions.  does_work is
 * false for statements that a connection pool might send to test the connection.
 */
static inline void
pgq_drain_before_statement(bool does_work)
{
	if (!pgq_drain_xact.admitted)
		pgq_drain_terminate_self_if_draining();
	if (does_work)
		pgq_drain_xact.did_work = true;
}

extern void pgq_drain_defer_disconnect(void);

extern bool pgq_drain_try_admit_new_session(void) pg_attribute_hot;

#endif							/* PGQ_SWITCHOVER_DRAIN_H */
