/*
 * shared_strings.h
 *	  Strings that the server produces and the pg_quorum command searches for.
 */
#ifndef PGQ_SHARED_STRINGS_H
#define PGQ_SHARED_STRINGS_H

/* Marker lines that enclose the cluster-wide rules in pg_hba.conf. */
#define PGQ_HBA_BEGIN	"# Common rules of all members: change them with \"pg_quorum hba\", not here."
#define PGQ_HBA_END		"# End of the common rules."

/*
 * Start of the status reason of a standby whose replay has stalled.  The duration in seconds
 * follows.
 */
#define PGQ_REPLAY_STALLED_TEXT	"has replayed no WAL"

/*
 * Start of the status reason of a leader whose WAL archiving fails or lags.  The time at which the
 * disk will be full follows.
 */
#define PGQ_ARCHIVE_TEXT	"the WAL archive"

/*
 * Start of the status reason of a member that has detected two servers with the same node ID.  The
 * name of the duplicated member follows.
 */
#define PGQ_DUPLICATE_ID_TEXT	"two servers run as"

/*
 * Status reason of the leader of a standby cluster, which replicates from another cluster and
 * rejects client writes.
 */
#define PGQ_STANDBY_CLUSTER_TEXT	"standby cluster: clients write to another cluster"

#endif							/* PGQ_SHARED_STRINGS_H */
