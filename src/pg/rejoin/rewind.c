/*
 * rewind.c
 *	  Runs pg_rewind on the data that were moved aside, and understands what it says.
 *
 * Not here: what follows from it (rejoin.c).  Its words are those of LC_ALL=C (program.c).
 */
#include "postgres.h"

#include "common/controldata_utils.h"
#include "datatype/timestamp.h"
#include "utils/timestamp.h"

#include "base/files.h"
#include "base/try_catch.h"
#include "datadir/rejoin_data_files.h"
#include "rejoin.h"
#include "rewind_hint_bits.h"
#include "wal/controlfile.h"
#include "wal/walread.h"

/* What no other attempt changes: the WAL back to the last common checkpoint is gone, or damaged. */
static const char *const hopeless_errors[] = {
	"could not find previous WAL record at",
	"could not find common ancestor of",
	"could not read WAL record at"
};

static bool ends_on_timeline(TimeLineID tli, PgqRewindResult *told);
static void note_line(const char *line, void *arg);
static void note_missing(const char *error, char *name);

typedef struct HintCheck
{
	const PgqJournal *journal;
	PgqRewindResult *told;
} HintCheck;

static void
check_hints(void *argument)
{
	HintCheck  *check = argument;

	if (!pgq_rewind_undoes_all_hints(check->journal, check->told->error))
		check->told->permanent_failure = true;
}

/*
 * pg_rewind undoes the WAL only up to minRecoveryPoint, which crash recovery does not maintain.  So
 * we do not rely on it for any rewind (rule W21).  If the rewind is abandoned, the saved pg_control
 * is restored.  pg_rewind itself rejects a file with a wrong checksum.
 */
static void
include_all_local_wal(const PgqJournal *journal)
{
	ControlFileData control;

	if (pgq_controlfile_read(PGQ_PARKED_DATA, &control) &&
		pgq_controlfile_advance_min_recovery_point(&control, journal->end))
		update_controlfile(PGQ_PARKED_DATA, &control, true);
}

/*
 * Up to PostgreSQL 18.7 and 19.0, pg_rewind can set minRecoveryPoint just after a page header,
 * where no record ends.  The member would not become consistent while its leader is idle.
 */
static void
exclude_last_page_header(void)
{
	ControlFileData control;
	bool		is_valid = pgq_controlfile_read(PGQ_PARKED_DATA, &control);
	XLogRecPtr	page = control.minRecoveryPoint - control.minRecoveryPoint % XLOG_BLCKSZ;

	if (!is_valid || control.minRecoveryPoint != pgq_wal_skip_page_header(page))
		return;
	control.minRecoveryPoint = page;
	update_controlfile(PGQ_PARKED_DATA, &control, true);
}

bool
pgq_rewind_run(const PgqJournal *journal, const QuorumMember *standby, PgqRewindResult *told)
{
	PgqSource	source = {0};
	const char *arguments[] = {"--no-ensure-shutdown", "--no-sync", "--progress",
	"-D", PGQ_PARKED_DATA, "--source-server", source.conninfo.text, NULL};
	TimestampTz start = GetCurrentTimestamp();
	const ErrorData *error = pgq_try_catch(check_hints, &(HintCheck) {journal, told});
	bool		succeeded;

	/* A read error counts as a failed attempt, so that a lasting one leads to a clone. */
	if (error != NULL)
		strlcpy(told->error, error->message, sizeof(told->error));
	if (error != NULL || told->permanent_failure)
	{
		told->connected = true; /* the source is not at fault */
		return false;
	}
	include_all_local_wal(journal);
	pgq_rewind_patch_target_timeline();
	if (standby != NULL ?
		!pgq_rejoin_peer_init_conninfo(&source, standby->name, standby->host, standby->pg_port) :
		!pgq_rejoin_peer_init_conninfo(&source, journal->source_name, journal->source_host,
									   journal->source_port))
	{
		strlcpy(told->error, source.conninfo_error, sizeof(told->error));
		return false;
	}
	if (standby != NULL)
		pgq_rejoin_peer_allow_standby_as_source(&source);
	pgq_rewind_save_and_exclude_common_wal(journal, &source);
	pgq_deputy_report_copy(QUORUM_COPY_REWIND);
	succeeded = pgq_rejoin_peer_run_copy_program(&source, "pg_rewind", arguments, note_line, told);
	if (succeeded)
	{
		pgq_rewind_pad_short_segments();
		exclude_last_page_header();
	}
	pgq_rewind_relink_saved_common_wal();
	if (succeeded && standby != NULL && !told->nothing_to_do)
		succeeded = ends_on_timeline(journal->term, told);
	if (succeeded && (told->nothing_to_do || pgq_rewind_restore_checkpoint_tli(journal->term)) &&
		pgq_parking_sync())
	{
		ereport(LOG,
				(errmsg("quorum: pg_rewind took %.1f s",
						TimestampDifferenceMilliseconds(start, GetCurrentTimestamp()) / 1000.0),
				 errdetail("After a rewind, it is normal that PostgreSQL reports an interrupted recovery, with a hint about corruption.")));
		return true;
	}
	pgq_deputy_report_copy(QUORUM_COPY_NONE);
	return false;
}

/*
 * Return true if the rewound data become consistent on this timeline.  A standby may have followed
 * another leader, or become the leader, while it was read.
 */
static bool
ends_on_timeline(TimeLineID tli, PgqRewindResult *told)
{
	ControlFileData control;

	return (pgq_controlfile_read(PGQ_PARKED_DATA, &control) &&
			control.minRecoveryPointTLI == tli) ||
		pgq_because(told->error, "the source has left timeline %u", tli);
}

static void
note_line(const char *line, void *arg)
{
	PgqRewindResult *told = arg;
	const char *text = strncmp(line, "pg_rewind: ", 11) == 0 ? line + 11 : line;

	if (strncmp(text, "connected to server", 19) == 0)
		told->connected = true;
	else if (strncmp(text, "no rewind required", 18) == 0)
		told->nothing_to_do = true;
	else if (strncmp(text, "need to copy", 12) == 0)
	{
		told->writing = true;
		told->needed_bytes = strtoll(text + 12, NULL, 10) * 1024 * 1024;
	}
	else if (strncmp(text, "error: ", 7) == 0 || strncmp(text, "fatal: ", 7) == 0)
	{
		snprintf(told->error, sizeof(told->error), "pg_rewind: %s", text + 7);
		told->disk_full = strstr(text, ": No space left on device") != NULL;
		note_missing(text + 7, told->missing_segment);
		for (int i = 0; i < (int) lengthof(hopeless_errors); i++)
			told->permanent_failure |= strncmp(text + 7, hopeless_errors[i],
											   strlen(hopeless_errors[i])) == 0;
	}
	ereport(LOG, (errmsg("quorum: pg_rewind: %s", text)));
}

/* name: stays as it is when the error is another one. */
static void
note_missing(const char *error, char *name)
{
	const char *wal = strstr(error, "/" XLOGDIR "/");

	if (wal == NULL || strncmp(error, "could not open file", 19) != 0 ||
		strstr(error, ": No such file or directory") == NULL)
		return;
	wal += strlen("/" XLOGDIR "/");
	if (strspn(wal, "0123456789ABCDEF") == XLOG_FNAME_LEN)
		strlcpy(name, wal, XLOG_FNAME_LEN + 1);
}
