/*
 * schema_diff.h
 *	  What replication does not bring to the other cluster: roles, and some changes of the schema.
 */
#ifndef PGQ_SCHEMA_DIFF_H
#define PGQ_SCHEMA_DIFF_H

#include "cluster_pair.h"
#include "dump_normalize.h"

/*
 * Finds the objects of a schema that differ.  If `found` has some already, it keeps those that
 * still differ: one cluster may have been read a moment before a command reached it.  False with a
 * message.
 */
extern bool schema_diff_compute(const ClusterPair *pair, const char *database, SchemaObjects *found);

/* There is at least one. */
extern void schema_diff_report(const char *database, const SchemaObjects *found);

/*
 * globals.c: gives one cluster the roles, memberships, and rights and settings of databases that
 * the other one has, and no others.  settled: it has every command of the other one, so a role
 * that is gone owns nothing.
 */
extern bool sync_global_objects(const Cluster *from, const Cluster *to, bool caught_up);

#endif							/* PGQ_SCHEMA_DIFF_H */
