/*
 * schema_diff.h
 *	  Compare schemas and synchronize global objects between the old and the new cluster.
 */
#ifndef PGQ_SCHEMA_DIFF_H
#define PGQ_SCHEMA_DIFF_H

#include "connect_both_clusters.h"
#include "dump_normalize.h"

/* schema_diff.c */
extern bool schema_diff_compute(const ClusterPair *pair, const char *database,
								SchemaObjects *found);

extern void schema_diff_log_first_difference(const char *database, const SchemaObjects *found);

/* sync_global_objects.c */
extern bool sync_roles_and_global_privileges(const Cluster *from, const Cluster *to,
											 bool caught_up);

#endif							/* PGQ_SCHEMA_DIFF_H */
