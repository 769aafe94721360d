/*
 * subscription_stream.h
 *	  Confirm to a subscription's publisher only what a quorum has flushed.
 */
#ifndef PGQ_SUBSCRIPTION_STREAM_H
#define PGQ_SUBSCRIPTION_STREAM_H

extern void pgq_subscription_stream_init(void);

#endif							/* PGQ_SUBSCRIPTION_STREAM_H */
