/*
 * join_marker.h
 *	  The file by which the command and the server know a data directory that is about to join.
 */
#ifndef PGQ_JOIN_MARKER_H
#define PGQ_JOIN_MARKER_H

#define PGQ_JOIN_MARKER_FILE	"pg_quorum.joining"

#endif
