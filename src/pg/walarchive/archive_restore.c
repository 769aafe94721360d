/*
 * archive_restore.c
 *	  Asks the archive for one segment, with quorum.restore_command.
 *
 * For a process that may wait for it.  A walreceiver may not (stream/stream_archive.c).
 *
 * Rules: V13 (a copy of this cluster, restored beside it, may have begun a timeline of the same
 * number).
 */
#include "postgres.h"

#include "common/archive.h"

#include "base/base.h"
#include "base/guc.h"
#include "wal/wal.h"

#define RESTORE_US_MAX	(600 * UINT64CONST(1000000))	/* for one file */

static bool
is_in_time(const void *until)
{
	return pgq_now_mono() < *(const uint64 *) until;
}

static void
ignore_line(const char *line, void *arg)
{
	(void) arg;
	ereport(DEBUG1, (errmsg("quorum.restore_command: %s", line)));
}

static bool
restore(const char *name, const char *file)
{
	uint64		until = pgq_now_mono() + RESTORE_US_MAX;
	PgqProgramServer archive = {.answers = is_in_time, .arg = &until};
	const char *arguments[] = {"-c", NULL, NULL};

	arguments[1] = BuildRestoreCommand(pgq_restore_command, file, name, name);
	return pgq_file_remove(file) &&
		pgq_program_run("/bin/sh", arguments, &archive, ignore_line, NULL) &&
		pgq_file_exists(file);
}

bool
pgq_archive_restore(const PgqTimelines *history, XLogSegNo segno, const char *file)
{
	char		name[MAXFNAMELEN];
	char		begin[MAXFNAMELEN];
	TimeLineID	tli = pgq_timeline_of(history, (segno + 1) * wal_segment_size);

	if (pgq_restore_command[0] == '\0' || !pgq_archive_segment(history, segno, PG_UINT64_MAX, name))
		return false;
	TLHistoryFileName(begin, tli);
	return (tli == 1 || !restore(begin, file) || pgq_archive_history_fits(history, tli, file)) &&
		restore(name, file);
}
