/*
 * shared_strings.h
 *	  What the server writes or says, and the command looks for.
 */
#ifndef PGQ_SHARED_STRINGS_H
#define PGQ_SHARED_STRINGS_H

/* The common access rules stand between these lines of pg_hba.conf. */
#define PGQ_HBA_BEGIN	"# Common rules of all members: change them with \"pg_quorum hba\", not here."
#define PGQ_HBA_END		"# End of the common rules."

/* The reason of a standby that has WAL to replay, and does not; seconds follow. */
#define PGQ_REPLAY_STALLED_TEXT	"has replayed no WAL"

/* The reason of a leader whose archive fails or is behind; until when its disk has room follows. */
#define PGQ_ARCHIVE_TEXT	"the WAL archive"

/* The reason of a member that hears two servers with one identity; its name follows. */
#define PGQ_DUPLICATE_ID_TEXT	"two servers run as"

/* The reason of the leader of a cluster that follows another one. */
#define PGQ_STANDBY_CLUSTER_TEXT	"standby cluster: clients write to another cluster"

#endif							/* PGQ_SHARED_STRINGS_H */
