/*
 * standby_cluster_readonly.h
 *	  Reject writes and applications in a cluster that a major upgrade has replaced.
 */
#ifndef PGQ_STANDBY_CLUSTER_READONLY_H
#define PGQ_STANDBY_CLUSTER_READONLY_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "core/quorum_types.h"

extern void pgq_standby_cluster_init(void);

extern bool pgq_standby_cluster_forbids_commit(void) pg_attribute_hot;

extern void pgq_standby_cluster_reject_commit(void);

extern bool pgq_standby_cluster_has_write_override(void);

extern bool pgq_is_standby_cluster(void) pg_attribute_hot;

extern void pgq_standby_cluster_check_login(const char *user) pg_attribute_hot;
extern void pgq_standby_cluster_check_query(List *range_table) pg_attribute_hot;

extern void pgq_standby_cluster_set_read_only(void) pg_attribute_hot;

extern void pgq_standby_cluster_disable_commits(void);
extern void pgq_standby_cluster_publish_status(const QuorumView *view);

#endif							/* PGQ_STANDBY_CLUSTER_READONLY_H */
