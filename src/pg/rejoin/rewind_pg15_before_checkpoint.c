/*
 * rewind_pg15_before_checkpoint.c
 *	  Let pg_rewind 15 run before the new leader's first checkpoint.
 *
 * pg_rewind 15 takes a server's timeline from the last checkpoint in pg_control (hazard H46).  A
 * new leader's first checkpoint must sync all files created since its last restartpoint, which
 * takes many seconds with thousands of tables.  From version 16 on, pg_rewind also considers the
 * timeline on which recovery ended, and this file does nothing.
 *
 * The leader's backend therefore serves pg_rewind a pg_control that names the new timeline.  The
 * file on disk is not changed, because recovery would look for the checkpoint on that timeline.
 * For the same reason, the rejoining member's postmaster restores the checkpoint's real timeline in
 * the rewound data.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "common/controldata_utils.h"
#include "parser/analyze.h"
#include "parser/parser.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"

#include "base/compat.h"
#include "base/files.h"
#include "datadir/rejoin_data_files.h"
#include "rejoin.h"
#include "net/crc32c.h"
#include "wal/controlfile.h"
#include "wal/timeline.h"

/* Query with which pg_rewind reads a whole file from the source. */
#define READ_FILE_QUERY	"SELECT pg_read_binary_file($1)"

/*
 * Replacement for READ_FILE_QUERY that returns the patched contents for pg_control.  It reveals
 * nothing new, because the session's role has REPLICATION and can read all data files.
 */
#define REPLACEMENT_SQL \
	"SELECT CASE WHEN $1 = 'global/pg_control' THEN decode('%s' || repeat('00', %d), 'hex')" \
	" ELSE pg_read_binary_file($1) END"

#define PARKED_BACKUP_LABEL			PGQ_PARKED_DATA "/backup_label"

static bool advance_checkpoint_timeline(ControlFileData *control);
static bool fix_backup_label_timeline(const PgqTimelines *history);

/* ---- in a backend of the leader ------------------------------------------------------------- */

/*
 * If "text" is pg_rewind's query for a file and the last checkpoint is still on an older timeline,
 * overwrite *query so that it returns a patched pg_control, and return true.  Called from
 * post_parse_analyze_hook in the session of a member's pg_rewind.  Takes ControlFileLock.
 */
bool
pgq_rewind_replace_read_file_query(const char *text, Query *query)
{
	ControlFileData control;
	char		hex[2 * sizeof(control) + 1];
	Oid			types[] = {TEXTOID};
	const char *sql;
	bool		crc_ok;

	if (PGQ_REWIND_KNOWS_REPLAYED_TIMELINE || strcmp(text, READ_FILE_QUERY) != 0 ||
		RecoveryInProgress())
		return false;
	LWLockAcquire(ControlFileLock, LW_SHARED);
	crc_ok = pgq_controlfile_read(DataDir, &control);
	LWLockRelease(ControlFileLock);
	if (!crc_ok || !advance_checkpoint_timeline(&control))
		return false;
	control.crc = pgq_crc32c(&control, offsetof(ControlFileData, crc));
	hex[hex_encode((const char *) &control, sizeof(control), hex)] = '\0';
	sql = psprintf(REPLACEMENT_SQL, hex, (int) (PG_CONTROL_FILE_SIZE - sizeof(control)));
	*query = *parse_analyze_fixedparams(linitial_node(RawStmt,
													  raw_parser(sql, RAW_PARSE_DEFAULT)),
										sql, types, lengthof(types), NULL);
	return true;
}

/*
 * Set the checkpoint's timeline in *control to the timeline of the minimum recovery point.  Returns
 * false, and changes nothing, if that timeline is not newer.
 */
static bool
advance_checkpoint_timeline(ControlFileData *control)
{
	if (control->minRecoveryPointTLI <= control->checkPointCopy.ThisTimeLineID)
		return false;
	control->checkPointCopy.ThisTimeLineID = control->minRecoveryPointTLI;
	return true;
}

/* ---- in the postmaster of the rejoining member ------------------------------------------- */

/*
 * Before pg_rewind runs, make the pg_control in PGQ_PARKED_DATA name the timeline on which the
 * local WAL ends.  If there is no checkpoint on that timeline yet, pg_rewind would otherwise choose
 * the wrong point of divergence or do nothing.  If the rewind is abandoned, the saved pg_control is
 * restored.
 */
void
pgq_rewind_patch_target_timeline(void)
{
	ControlFileData control;

	if (!PGQ_REWIND_KNOWS_REPLAYED_TIMELINE && pgq_controlfile_read(PGQ_PARKED_DATA, &control) &&
		advance_checkpoint_timeline(&control))
		update_controlfile(PGQ_PARKED_DATA, &control, true);
}

/*
 * After pg_rewind, write the real timeline of the checkpoint to pg_control and backup_label in
 * PGQ_PARKED_DATA.  pg_rewind 15 may have been shown a newer one (see the file header).  The real
 * one is looked up in the history file of the leader's timeline, "term".  Returns false on failure.
 */
bool
pgq_rewind_restore_checkpoint_tli(QuorumTerm term)
{
	static PgqTimelines history;
	ControlFileData control;

	if (PGQ_REWIND_KNOWS_REPLAYED_TIMELINE)
		return true;
	if (!pgq_timeline_load_from(&history, PGQ_PARKED_DATA "/" XLOGDIR, term) ||
		!pgq_controlfile_read(PGQ_PARKED_DATA, &control) || !fix_backup_label_timeline(&history))
		return false;
	control.checkPointCopy.ThisTimeLineID = pgq_timeline_of(&history, control.checkPoint + 1);
	update_controlfile(PGQ_PARKED_DATA, &control, true);
	return true;
}

/*
 * Overwrite the timeline in the segment name in backup_label with that of the checkpoint.  Recovery
 * takes the checkpoint's timeline from this name.
 */
static bool
fix_backup_label_timeline(const PgqTimelines *history)
{
	FILE	   *label = fopen(PARKED_BACKUP_LABEL, "r+");
	uint32		high;
	uint32		low;
	int			name_offset = 0;
	bool		good;

	if (label == NULL)
		return pgq_file_complain("open file", PARKED_BACKUP_LABEL);
	good = fscanf(label, "START WAL LOCATION: %*X/%*X (file %n", &name_offset) == 0 && name_offset > 0 &&
		fscanf(label, "%*s CHECKPOINT LOCATION: %X/%X", &high, &low) == 2 &&
		fseek(label, name_offset, SEEK_SET) == 0 &&
		fprintf(label, "%08X", pgq_timeline_of(history, ((uint64) high << 32 | low) + 1)) == 8;
	good = fclose(label) == 0 && good;
	return good || pgq_file_complain("write file", PARKED_BACKUP_LABEL);
}
