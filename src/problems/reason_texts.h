/*
 * reason_texts.h
 *	  Words of the status reasons that several files use.
 *
 * OLD SQL: with the views of version 1.9 or earlier, the command recognizes a problem by these
 * words.
 */
#ifndef PGQ_REASON_TEXTS_H
#define PGQ_REASON_TEXTS_H

/* Subcommand that replaces the data of a damaged member with a copy of a sound one. */
#define PGQ_RECLONE_COMMAND	"rejoin --clone"

/* Status reason of a leader whose pages may be ahead of its WAL. */
#define PGQ_PAGES_AHEAD_TEXT	"it accepts no clients, because its tables may have changes that its WAL lacks"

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

/* Start of the status reason of a voter that fails to read the archive back.  The file follows. */
#define PGQ_ARCHIVE_READ_TEXT	"cannot read archived file"

/* A finding of quorum.check() that is neither a success nor a warning. */
#define PGQ_ARCHIVE_NOT_VERIFIED_TEXT	"the WAL archive is not verified"

/*
 * Start of the status reason of a member that has detected two servers with the same node ID.  The
 * name of the duplicated member follows.
 */
#define PGQ_DUPLICATE_ID_TEXT	"two servers run as"

/* Start of the status reason of a leader whose successor has a long replay ahead. */
#define PGQ_SLOW_FAILOVER_TEXT	"a failover would take about"

/* Start of the status reason of a leader whose successor has a backlog, but does not replay it. */
#define PGQ_STALLED_FAILOVER_TEXT	"a failover could take a long time"

/* Start of the status reason of a leader if a standby that it may need lacks much WAL. */
#define PGQ_SLOW_RECEIVER_TEXT	"the loss of a voter would stop commits"

/* Start of the status reason while no member can serve before one has replayed its WAL. */
#define PGQ_AWAITED_REPLAY_TEXT	"writes wait for"

/* What a standby reports while it streams, but recovery does not allow sessions yet. */
#define PGQ_STARTING_TEXT	"it does not accept connections yet"

/* Reason in quorum.members for a former leader, until it streams after a switchover. */
#define PGQ_HANDED_OVER_TEXT	"has handed over the leadership, and is not a standby yet"

/* Start of the status reason of a leader that lacks a logical slot.  The name follows. */
#define PGQ_LOST_SLOT_TEXT	"a leader change lost logical replication slot"

/* Start of the status reason of a member that cannot start one of its background workers. */
#define PGQ_NO_WORKER_SLOT_TEXT	"max_worker_processes is too low"
#define PGQ_ON_COMMAND_LINE_TEXT	" on the command line"	/* follows if the setting is there */

/* Start of the status reason of a member that listens on another address than the others use. */
#define PGQ_ADDRESS_MISMATCH_TEXT	"quorum.address is"

/* Start of the status reason of a member whose certificate the others would reject. */
#define PGQ_UNFOLLOWABLE_TEXT	"other members could not follow it"

/* Start of the reason in quorum.members for a silent member.  More about that member follows. */
#define PGQ_NOT_HEARD_TEXT	"not heard: "

/* Reason in quorum.members for a member that this server rejects. */
#define PGQ_OUTDATED_TEXT	"runs a release of pg_quorum that is too old"

/* Start of the reason in quorum.members for a witness of another release.  The release follows. */
#define PGQ_WITNESS_RELEASE_TEXT	"witness: has no data, and runs release "

/* Column why_not of a standby that has no stream, and no error that would explain it. */
#define PGQ_NOT_CONNECTED_TEXT	"not connected to its upstream server"

/* Part of the status reason of a member that reaches no majority.  A number precedes it. */
#define PGQ_TOO_FEW_VOTERS_TEXT	"are needed to elect a leader"

/* Start of the status reason of a diverged member that must not be rewound (rule W15). */
#define PGQ_KEPT_COMMITS_TEXT	"has acknowledged commits that the leader lacks"

/* Status reason of a member that reaches a majority, of which too few can vote (rule S8). */
#define PGQ_WAL_LOST_TEXT	"too many of the reachable voters have lost WAL to elect a leader"

/* End of the status reason of a member that knows that it is no longer in the member set. */
#define PGQ_REMOVED_TEXT	"was removed from the cluster"

/*
 * Status reason of the leader of a standby cluster, which a major upgrade has made read-only.
 */
#define PGQ_STANDBY_CLUSTER_TEXT	"standby cluster: clients write to another cluster"

#endif							/* PGQ_REASON_TEXTS_H */
