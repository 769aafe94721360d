/*
 * subscription_stream.h
 *	  Confirm to a subscription's publisher only what a quorum has flushed.
 */
#ifndef PGQ_SUBSCRIPTION_STREAM_H
#define PGQ_SUBSCRIPTION_STREAM_H

/* The role with which the clusters of a major upgrade subscribe to each other. */
#define PGQ_UPGRADE_ROLE	"quorum_upgrade"

extern char *pgq_subscription_upgrade_password(void);

extern void pgq_subscription_stream_init(void);

#endif							/* PGQ_SUBSCRIPTION_STREAM_H */
