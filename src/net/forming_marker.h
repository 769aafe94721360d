/*
 * forming_marker.h
 *	  Names of the marker files of a cluster that "pg_quorum up" or "restore" is creating.
 *
 * The command writes them, and the server rejects clients while they exist (see
 * pg/auth/forming_cluster.c).
 */
#ifndef PGQ_FORMING_MARKER_H
#define PGQ_FORMING_MARKER_H

/* A file with one line "HOST QUORUM_PORT" for each node that must be a voter. */
#define PGQ_FORMING_MARKER_FILE		"pg_quorum.forming"

/*
 * A directory that exists until the first member is complete.  Its data is discarded otherwise, so
 * the name is one that base backups omit.
 */
#define PGQ_CREATING_MARKER_DIR		"pgsql_tmp.creating"

/* A file that exists until "pg_quorum restore" has finished (see bin/restore/restore.h). */
#define PGQ_RESTORING_MARKER_FILE	"pg_quorum.restoring"

/*
 * An empty file by which that command lets the recovered server apply the cluster-wide
 * configuration of the recovery target at its next start, although it is not a member yet.
 */
#define PGQ_RECOVERED_MARKER_FILE	"pg_quorum/recovered"

#endif							/* PGQ_FORMING_MARKER_H */
