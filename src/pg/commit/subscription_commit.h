/*
 * subscription_commit.h
 *	  Let a subscription with a backlog commit without waiting, and make its readers wait instead.
 */
#ifndef PGQ_SUBSCRIPTION_COMMIT_H
#define PGQ_SUBSCRIPTION_COMMIT_H

#include "base/shmem.h"

extern const PgqBlock pgq_subscription_commit_block;

extern void pgq_subscription_commit_set_backlog(bool backlog);
extern bool pgq_subscription_commit_begin_unwaited(void) pg_attribute_hot;
extern void pgq_subscription_commit_end(void) pg_attribute_hot;

extern XLogRecPtr pgq_subscription_commit_unconfirmed_lsn(void) pg_attribute_hot;
extern bool pgq_subscription_commit_await(XLogRecPtr lsn);

#endif							/* PGQ_SUBSCRIPTION_COMMIT_H */
