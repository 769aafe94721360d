/*
 * cluster_status.h
 *	  Collect the status of this server and of the members, and classify the health of the cluster.
 */
#ifndef PGQ_CLUSTER_STATUS_H
#define PGQ_CLUSTER_STATUS_H

#include "postgres.h"

#include "datatype/timestamp.h"

#include "http/http.h"

/* Convert a TimestampTz to microseconds since the Unix epoch. */
#define TO_UNIX_US(at)	((int64) (at) + (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY)

extern void pgq_cluster_status_collect(HttpSnapshot *snapshot);

extern void pgq_cluster_status_collect_members(HttpSnapshot *snapshot);

extern void pgq_cluster_status_collect_reasons(HttpSnapshot *snapshot);

extern bool pgq_cluster_status_classify(QuorumView *view, PgqHealthReport *report);

#endif							/* PGQ_CLUSTER_STATUS_H */
