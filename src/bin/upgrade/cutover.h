/*
 * cutover.h
 *	  Clients go from one of two clusters to the other.
 */
#ifndef PGQ_CUTOVER_H
#define PGQ_CUTOVER_H

#include "cluster_pair.h"

/* Of this command, in all databases: s, in d.  From 16 on strangers may have one of that name. */
#define ALL_SUBSCRIPTIONS \
"FROM pg_catalog.pg_subscription s JOIN pg_catalog.pg_database d ON d.oid = s.subdbid" \
" JOIN pg_catalog.pg_roles o ON o.oid = s.subowner WHERE s.subname = '" UPGRADE_NAME "' AND o.rolsuper"

/* That of the database of a session. */
#define MY_SUBSCRIPTION ALL_SUBSCRIPTIONS " AND d.datname = pg_catalog.current_database()"

/* The comment on a subscription that --lost has disabled, perhaps before it had everything. */
#define BY_LOST "disabled by --lost"

/* To the new release, or back to the old one; false with a message. */
extern bool change_to(Sides *sides, bool new);

/* Drops the subscription of this database, without its slot. */
extern bool change_unsubscribe(PGconn *conn);

/* forced_cutover.c: clients write to this cluster again, without the other one. */
extern bool lost_take_over(Prepare *prepare);

/* The way back ends; the old cluster is left without a purpose. */
extern bool change_finish(Sides *sides);

#endif							/* PGQ_CUTOVER_H */
