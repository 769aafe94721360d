/*
 * join_marker.h
 *	  Name of the marker file in a data directory that is about to join a cluster.
 *
 * The pg_quorum command creates the file when it has cloned the leader, and the server checks for
 * it at startup.
 */
#ifndef PGQ_JOIN_MARKER_H
#define PGQ_JOIN_MARKER_H

#define PGQ_JOIN_MARKER_FILE	"pg_quorum.joining"

#endif
