/*
 * forming_marker.h
 *	  Names of the marker files of a cluster that "pg_quorum up" is creating.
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

#endif							/* PGQ_FORMING_MARKER_H */
