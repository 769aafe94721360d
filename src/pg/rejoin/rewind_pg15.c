/*
 * rewind_pg15.c
 *	  Before PostgreSQL 16: a rewind need not wait for a checkpoint on the newest timeline.
 *
 * pg_rewind takes the timeline of a log from the last checkpoint in pg_control.  A new leader makes
 * its first one when all files are synced that were made since its last restartpoint: thousands of
 * tables take many seconds.  From 16 on pg_rewind looks where recovery has ended, too.
 *
 * So the leader shows it a pg_control that names the timeline.  The file on its disk stays as it
 * is: recovery would look for the checkpoint on that timeline.  This is also why the rewound data
 * get the timeline of their checkpoint back, when pg_rewind is done with them.
 *
 * Rule: H46.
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
#include "datadir/datadir.h"
#include "rejoin.h"
#include "wal/controlfile.h"
#include "wal/timeline.h"

/* How pg_rewind asks for a file. */
#define READ_FILE_QUERY	"SELECT pg_read_binary_file($1)"

/* Who gets here may stream, and so read everything. */
#define REPLACEMENT_SQL \
	"SELECT CASE WHEN $1 = 'global/pg_control' THEN decode('%s' || repeat('00', %d), 'hex')" \
	" ELSE pg_read_binary_file($1) END"

#define PARKED_BACKUP_LABEL			PGQ_PARKED_DATA "/backup_label"

static bool advance_checkpoint_timeline(ControlFileData *control);
static bool fix_backup_label_timeline(const PgqTimelines *history);

/* ---- in a backend of the leader ------------------------------------------------------------- */

bool
pgq_rewind_replace_read_file_query(const char *text, Query *query)
{
	ControlFileData control;
	char		hex[2 * sizeof(control) + 1];
	Oid			types[] = {TEXTOID};
	const char *sql;
	bool		crc_ok;

	if (PGQ_REWIND_KNOWS_REPLAYED_TIMELINE || strcmp(text, READ_FILE_QUERY) != 0 || RecoveryInProgress())
		return false;
	LWLockAcquire(ControlFileLock, LW_SHARED);
	crc_ok = pgq_controlfile_read(DataDir, &control);
	LWLockRelease(ControlFileLock);
	if (!crc_ok || !advance_checkpoint_timeline(&control))
		return false;
	INIT_CRC32C(control.crc);
	COMP_CRC32C(control.crc, &control, offsetof(ControlFileData, crc));
	FIN_CRC32C(control.crc);
	hex[hex_encode((const char *) &control, sizeof(control), hex)] = '\0';
	sql = psprintf(REPLACEMENT_SQL, hex, (int) (PG_CONTROL_FILE_SIZE - sizeof(control)));
	*query = *parse_analyze_fixedparams(linitial_node(RawStmt,
													  raw_parser(sql, RAW_PARSE_DEFAULT)),
										sql, types, lengthof(types), NULL);
	return true;
}

/* False when the last checkpoint names the newest one already. */
static bool
advance_checkpoint_timeline(ControlFileData *control)
{
	if (control->minRecoveryPointTLI <= control->checkPointCopy.ThisTimeLineID)
		return false;
	control->checkPointCopy.ThisTimeLineID = control->minRecoveryPointTLI;
	return true;
}

/* ---- in the postmaster of the member that comes back ---------------------------------------- */

/*
 * Whoever left the log on a timeline on which it has no checkpoint yet would be rewound to the
 * wrong place, or not at all.  Data that are moved back get their own pg_control again.
 */
void
pgq_rewind_patch_target_timeline(void)
{
	ControlFileData control;

	if (!PGQ_REWIND_KNOWS_REPLAYED_TIMELINE && pgq_controlfile_read(PGQ_PARKED_DATA, &control) &&
		advance_checkpoint_timeline(&control))
		update_controlfile(PGQ_PARKED_DATA, &control, true);
}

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

/* Recovery takes the timeline of the checkpoint from the name of the segment. */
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
