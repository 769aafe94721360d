/*
 * backlog_receiver.h
 *	  Continue to receive WAL after a lost stream, while replay is still behind.
 */
#ifndef PGQ_BACKLOG_RECEIVER_H
#define PGQ_BACKLOG_RECEIVER_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "base/shmem.h"

extern const PgqBlock pgq_backlog_block;

extern bool pgq_backlog_is_worth_handover(TimeLineID tli);

extern void pgq_backlog_hand_over(TimeLineID tli);

extern TimeLineID pgq_backlog_take_over(void);

extern void pgq_backlog_stop_receiver(void);

extern void pgq_backlog_launch_receiver_if_needed(void);

extern bool pgq_backlog_delays_promotion(void);

extern void pgq_backlog_add_to_facts(QuorumFacts *facts);

extern PGDLLEXPORT void pgq_backlog_receiver_main(Datum arg);

#endif							/* PGQ_BACKLOG_RECEIVER_H */
