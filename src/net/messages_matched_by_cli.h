/*
 * messages_matched_by_cli.h
 *	  Strings that the server produces and the pg_quorum command searches for.
 */
#ifndef PGQ_MESSAGES_MATCHED_BY_CLI_H
#define PGQ_MESSAGES_MATCHED_BY_CLI_H

/* Marker lines that enclose the cluster-wide rules in pg_hba.conf. */
#define PGQ_HBA_BEGIN	"# Common rules of all members: change them with \"pg_quorum hba\", not here."
#define PGQ_HBA_END		"# End of the common rules."

/* The constraint name of the error for a switchover that would interrupt a rewind or clone. */
#define PGQ_CONSTRAINT_NO_REPAIR	"no_repair_running"

/* The constraint name of the error for a switchover whose target has too much WAL to replay. */
#define PGQ_CONSTRAINT_SHORT_REPLAY	"short_replay"

/* Ends the leader's finding about a damaged standby, which that standby reports in more detail. */
#define PGQ_REPORTS_DAMAGE	" reports that it is damaged"

/*
 * The value of synchronous_standby_names with which a major upgrade makes commits wait for a second
 * voter.  No standby has this name; "*" would also match a backup or a subscriber.
 */
#define PGQ_SECOND_VOTER_NAME	"pg_quorum_second_voter"

/* Replaces the advice to run "pg_quorum settings" with these arguments, if that could not help. */
#define PGQ_COMMAND_LINE_HINT \
	"The server's command line overrides the configuration files. Set %s there on each member, then stop and start the servers, the leader last."

#endif							/* PGQ_MESSAGES_MATCHED_BY_CLI_H */
