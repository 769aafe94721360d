/*
 * running_copy_markers.h
 *	  Files by which a postmaster tells its deputy that a rewind or clone is running (rule G12).
 *
 * The files are empty and not synced, and exist only while a deputy runs.  The names are relative
 * to the data directory.
 */
#ifndef PGQ_RUNNING_COPY_MARKERS_H
#define PGQ_RUNNING_COPY_MARKERS_H

#define PGQ_RUNNING_REWIND_MARKER	"pg_quorum/pgsql_tmp.running_rewind"
#define PGQ_RUNNING_CLONE_MARKER	"pg_quorum/pgsql_tmp.running_clone"

#endif							/* PGQ_RUNNING_COPY_MARKERS_H */
