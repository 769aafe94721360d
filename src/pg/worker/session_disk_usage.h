/*
 * session_disk_usage.h
 *	  Measure the disk space that individual sessions occupy.
 */
#ifndef PGQ_SESSION_DISK_USAGE_H
#define PGQ_SESSION_DISK_USAGE_H

#include "postgres.h"

#include <sys/types.h>

#include "access/xact.h"
#include "nodes/pg_list.h"

#include "base/shmem.h"

/* What one backend occupies on a file system. */
typedef struct PgqSessionFiles
{
	pid_t		pid;			/* 0 if the other fields are zero too */
	int64		bytes;			/* space that is freed when the session ends */
	bool		writes_unlogged;	/* its transaction has written to an unlogged relation */
} PgqSessionFiles;

/* What all backends occupy on a file system. */
typedef struct PgqSessionSpace
{
	dev_t		device;
	bool		complete;		/* false if a directory could not be read */
	int64		unlogged_bytes;	/* size of the unlogged relations in the databases scanned */
	PgqSessionFiles *sessions;	/* MaxBackends entries, indexed like ProcGlobal->allProcs */
} PgqSessionSpace;

extern const PgqBlock pgq_session_disk_usage_block;

extern const PgqSessionSpace *pgq_session_disk_usage_measure(dev_t device, uint64 now);
extern bool pgq_session_disk_has_unlogged_writer(void);
extern void pgq_session_disk_set_reject_unlogged(bool reject);

extern void pgq_session_disk_check_unlogged_write(List *range_table) pg_attribute_hot;
extern void pgq_session_disk_track_or_reject_new_rel(Oid relation_id);
extern void pgq_session_disk_usage_clear_at_xact_end(XactEvent event) pg_attribute_hot;

#endif							/* PGQ_SESSION_DISK_USAGE_H */
