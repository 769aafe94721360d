/*
 * damage_marker_files.h
 *	  Durable evidence that this member's copy of the data is damaged.
 *
 * Evidence is always about the local member.  While any is recorded, the quorum worker reports
 * QUORUM_DEGRADED_DAMAGE (QUORUM_DEGRADED_COLLATION for PGQ_DAMAGE_COLLATION), so the other members
 * see it in QuorumMemberView.lacks.  Code that has no view, such as a clone during boot, can test
 * on the other member whether PGQ_DAMAGE_FILE_PREFIX <kind name> exists.
 *
 * Recorded damage moves the leadership.  Record only what no role without superuser rights can
 * cause, and identify an error by edata->filename or edata->funcname, never by its text or SQLSTATE
 * alone.
 */
#ifndef PGQ_DAMAGE_MARKER_FILES_H
#define PGQ_DAMAGE_MARKER_FILES_H

#include "postgres.h"

#include "base/shmem.h"
#include "core/quorum_types.h"

/* Base backups and pg_rewind skip names that start with "pgsql_tmp", so no copy inherits these. */
#define PGQ_DAMAGE_FILE_PREFIX	"pg_quorum/pgsql_tmp.damage."

/* The comments give the name of each kind, which is part of the stored format. */
typedef enum PgqDamageKind
{
	PGQ_DAMAGE_PAGE,			/* "page": a data page has a wrong checksum or is unreadable */
	PGQ_DAMAGE_WAL,				/* "wal": a record in this member's WAL is invalid */
	PGQ_DAMAGE_COPY,			/* "copy": this member's files could not be read for a copy */
	PGQ_DAMAGE_RECOVERY,		/* "recovery": recovery has failed repeatedly */
	PGQ_DAMAGE_DATABASE_FILE,	/* "database_file": a file of a database is missing */
	PGQ_DAMAGE_STARTUP_FILE,	/* "startup_file": a file needed to start is unreadable */
	PGQ_DAMAGE_COLLATION,		/* "collation": indexes were built with another library version */
	PGQ_DAMAGE_PAGES_AHEAD,		/* "pages_ahead": data pages may reflect WAL that was lost */
	PGQ_DAMAGE_KIND_COUNT
} PgqDamageKind;

#define PGQ_DAMAGE_BIT(kind)	(UINT32_C(1) << (kind))

extern const PgqBlock pgq_damage_block;

extern const char *pgq_damage_kind_name(PgqDamageKind kind);

extern void pgq_damage_record(PgqDamageKind kind, const char *detail);

extern bool pgq_damage_clear(PgqDamageKind kind);

extern bool pgq_damage_clear_all(void);

extern bool pgq_damage_get_detail_if_recorded(PgqDamageKind kind, char *detail);

extern uint32 pgq_damage_recorded_kinds_mask(void);

#endif							/* PGQ_DAMAGE_MARKER_FILES_H */
