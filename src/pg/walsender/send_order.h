/*
 * send_order.h
 *	  Keep a standby with a replay backlog from having the most WAL.
 */
#ifndef PGQ_SEND_ORDER_H
#define PGQ_SEND_ORDER_H

#include "postgres.h"

#include "access/xlogdefs.h"

extern bool pgq_send_order_other_is_prompt(void);
extern bool pgq_send_order_await_other_standby(XLogRecPtr start, XLogRecPtr end);

#endif							/* PGQ_SEND_ORDER_H */
