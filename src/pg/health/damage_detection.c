/*
 * damage_detection.c
 *	  Find evidence of damage on this member, and notice when it is gone.
 *
 * Invalid pages are reported by the process that reads them, through emit_log_hook.  As in
 * session_errors.c, a message counts only if the right source file of PostgreSQL raised it.  Short
 * reads and inconsistent indexes do not count, because a role can provoke them with an index
 * expression.  The health probe tests the files that the server needs to start, and inspections
 * find missing database files.
 *
 * Missing files stop counting when they are back.  An invalid page counts until the member is
 * cloned or an operator clears it, because other pages may be invalid too.  Implements rule G10.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "catalog/pg_authid_d.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "utils/guc.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "base/compat.h"
#include "base/files.h"
#include "health.h"
#include "net/crc32c.h"
#include "problems/reason_texts.h"
#include "state/damage_marker_files.h"

/* Detail of PGQ_DAMAGE_PAGE if the page is known.  Other members parse it. */
#define PAGE_DETAIL_FORMAT	"block %u of relation %s is invalid"
#define RELATION_PATH_SIZE	100

/* A page that is being written may look invalid, so it is read several times. */
#define PAGE_READS		5
#define PAGE_REREAD_US	100000

#define FIRST_INSPECTION_US	UINT64CONST(5000000)	/* lets a start or promotion finish first */

/* Inspections that may clear evidence repeat at this interval plus a multiple of their cost. */
#define REINSPECTION_US		UINT64CONST(5000000)
#define REINSPECTION_FACTOR	100

/* ---- invalid pages ---- */

/* Return the start of the first path of a relation file in the text, or NULL. */
static const char *
find_relation_path(const char *text)
{
	const char *path = strstr(text, "pg_tblspc/");

	if (path == NULL)
		path = strstr(text, "base/");
	return path != NULL ? path : strstr(text, "global/");
}

/*
 * Extract the relation path, without a segment number, and the block number from a message.  The
 * message may be translated, so we take the first number outside the path as the block.
 */
static bool
parse_page_location(const char *message, char *path, BlockNumber *block)
{
	const char *start = find_relation_path(message);
	const char *number = message + strcspn(message, "0123456789");
	const char *end;

	if (start == NULL)
		return false;
	end = start + strspn(start, "abcdefghijklmnopqrstuvwxyzPG0123456789_/");
	if (end - start >= RELATION_PATH_SIZE)
		return false;
	strlcpy(path, start, end - start + 1);
	if (number > start)
	{
		number = end + strspn(end, ".0123456789");
		number += strcspn(number, "0123456789");
	}
	*block = (BlockNumber) strtoul(number, NULL, 10);
	if (*end == '.')
		*block = (BlockNumber) strtoul(end + 1, NULL, 10) * RELSEG_SIZE + *block % RELSEG_SIZE;
	return *number != '\0';
}

/*
 * Record an invalid or lost page, unless one is recorded already: each change costs an fsync.
 */
void
pgq_damage_record_page(const char *path, BlockNumber block)
{
	char		detail[QUORUM_REASON_SIZE];

	if (pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_PAGE, detail) &&
		find_relation_path(detail) != NULL)
		return;
	snprintf(detail, sizeof(detail), PAGE_DETAIL_FORMAT, block, path);
	pgq_damage_record(PGQ_DAMAGE_PAGE, detail);
}

static bool
is_raised_in(const ErrorData *edata, const char *file, const char *message_start)
{
	return edata->filename != NULL && strcmp(edata->filename, file) == 0 &&
		edata->message_id != NULL &&
		strncmp(edata->message_id, message_start, strlen(message_start)) == 0;
}

static bool
reports_invalid_page(const ErrorData *edata)
{
	/* PostgreSQL 18 reports each page, and then a summary with a range of blocks. */
	if (edata->sqlerrcode == ERRCODE_DATA_CORRUPTED && strstr(edata->message, "..") == NULL &&
		(is_raised_in(edata, "bufmgr.c", "") || is_raised_in(edata, "storage.c", "")))
		return true;
	if (edata->sqlerrcode == ERRCODE_IO_ERROR && is_raised_in(edata, "md.c", "could not read"))
		return true;
	return is_raised_in(edata, "basebackup.c", "checksum verification failed");
}

/*
 * Return true if a login failed on the relation map of the shared catalogs.  The health probe
 * cannot test that file, because its own login fails in the same way.
 */
static bool
reports_unusable_shared_map(const ErrorData *edata)
{
	return edata->elevel == FATAL && !IsNormalProcessingMode() && is_raised_in(edata, "relmapper.c", "") &&
		pgq_health_is_storage_error(edata) && strstr(edata->message, "global/") != NULL;
}

/*
 * Disregard the checksum failures that the statistics have counted so far.
 */
void
pgq_damage_ignore_past_checksum_failures(void)
{
	pg_atomic_write_u64(&pgq_health_shared->checksums_dismissed_at, (uint64) GetCurrentTimestamp());
}

/*
 * Record the damage that a message reports.  Called from emit_log_hook for every message, in any
 * process that has shared memory.
 */
void
pgq_damage_record_from_log_message(const ErrorData *edata)
{
	char		path[RELATION_PATH_SIZE];
	BlockNumber block;

	if (pgq_health_shared == NULL || edata->message == NULL)
		return;
	if (reports_invalid_page(edata) && parse_page_location(edata->message, path, &block))
	{
		/* A crash may tear a page of these maps, and PostgreSQL then rebuilds it. */
		if (strstr(path, "_fsm") != NULL || strstr(path, "_vm") != NULL)
			pgq_damage_ignore_past_checksum_failures();
		else
			pgq_damage_record_page(path, block);
	}
	else if (edata->sqlerrcode == ERRCODE_IO_ERROR && is_raised_in(edata, "basebackup.c", ""))
		pgq_damage_record(PGQ_DAMAGE_COPY, edata->message);
	else if (reports_unusable_shared_map(edata) &&
			 !pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_STARTUP_FILE, NULL))
		pgq_damage_record(PGQ_DAMAGE_STARTUP_FILE, edata->message);
	else if (is_raised_in(edata, "bufpage.c", "page verification failed"))
		pg_atomic_write_u32(&pgq_health_shared->probe_wanted, 1);	/* it reads the statistics */
}

/*
 * Record the checksum failures that the statistics have counted in a database since this server
 * started.  InvalidOid stands for the shared catalogs.  This covers errors that were caught,
 * ignored or not logged.
 */
void
pgq_damage_record_from_checksum_stats(Oid database)
{
	TimestampTz dismissed_at = pg_atomic_read_u64(&pgq_health_shared->checksums_dismissed_at);
	PgStat_StatDBEntry *entry;

	if (!DataChecksumsEnabled() || pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_PAGE, NULL))
		return;
	pgstat_clear_snapshot();
	entry = pgstat_fetch_stat_dbentry(database);
	if (entry != NULL && entry->last_checksum_failure > Max(PgStartTime, dismissed_at))
		pgq_damage_record(PGQ_DAMAGE_PAGE, "pg_stat_database counts checksum failures");
}

/* Return true if the block exists, but cannot be read or fails PostgreSQL's verification. */
static bool
page_is_invalid(const char *path, BlockNumber block)
{
	const char *file = block < RELSEG_SIZE ? path : psprintf("%s.%u", path, block / RELSEG_SIZE);
	int			fd = open(file, O_RDONLY | O_CLOEXEC);
	bool		invalid = fd >= 0;

	for (int i = 0; i < PAGE_READS && invalid; i++)
	{
		PGAlignedBlock page;
		ssize_t		length;

		if (i > 0)
			pg_usleep(PAGE_REREAD_US);
		length = pread(fd, page.data, BLCKSZ, (off_t) (block % RELSEG_SIZE) * BLCKSZ);
		invalid = length < 0 ? errno == EIO :
			length == BLCKSZ && !pgq_page_is_verified(page.data, block);
	}
	if (fd >= 0)
		close(fd);
	return invalid;
}

/*
 * Verify this member's copy of the page that another member has found invalid, and record it if it
 * is invalid here too.  "detail" is that member's detail of PGQ_DAMAGE_PAGE.
 */
void
pgq_damage_record_if_page_bad_here_too(const char *detail)
{
	char		path[RELATION_PATH_SIZE];
	BlockNumber block;

	if (parse_page_location(detail, path, &block) && page_is_invalid(path, block))
		pgq_damage_record_page(path, block);
}

/* ---- files that the server needs to start ---- */

static bool
control_file_is_valid(void)
{
	PGAlignedBlock contents;
	const ControlFileData *control = (const ControlFileData *) contents.data;

	if (pgq_file_read("global/pg_control", contents.data, BLCKSZ) < (ssize_t) sizeof(*control))
		return false;
	return EQ_CRC32C(pgq_crc32c(control, offsetof(ControlFileData, crc)), control->crc);
}

/* Return a description of a file or directory that would prevent a start or a login, or NULL. */
static const char *
find_unusable_startup_file(void)
{
	static const char *const directories[] = {
		"global", "pg_commit_ts", "pg_logical/mappings", "pg_logical/snapshots",
		"pg_multixact/members", "pg_multixact/offsets", "pg_notify", "pg_replslot", "pg_subtrans",
		"pg_tblspc", "pg_twophase", "pg_wal", "pg_xact"
	};
	const char *const files[] = {
		"PG_VERSION", "global/pg_control", "global/pg_filenode.map", ConfigFileName, HbaFileName
	};

	for (int i = 0; i < (int) lengthof(directories); i++)
	{
		if (access(directories[i], R_OK | X_OK) != 0)
			return psprintf("could not access directory \"%s\": %m", directories[i]);
	}
	for (int i = 0; i < (int) lengthof(files); i++)
	{
		char		start[2];
		ssize_t		length = pgq_file_read(files[i], start, sizeof(start));

		/* Clients can use up file descriptors and memory. */
		if (length < 0 && (errno == EMFILE || errno == ENFILE || errno == ENOMEM))
			return NULL;
		if (length < 0)
			return psprintf("could not read file \"%s\": %m", files[i]);
		if (length == 0 && files[i] != ConfigFileName)
			return psprintf("file \"%s\" is empty", files[i]);
	}

	/* That role cannot be dropped.  Without roles, no session could examine this member. */
	if (!SearchSysCacheExists1(AUTHOID, ObjectIdGetDatum(BOOTSTRAP_SUPERUSERID)))
		return "catalog \"pg_authid\" has lost the bootstrap superuser";
	return control_file_is_valid() ? NULL : "file \"global/pg_control\" has a wrong checksum";
}

/*
 * Test the files that the server needs to start, and record or clear the evidence.  Called by the
 * health probe, in a transaction.  Two probes in a row must fail, because a file may be in the
 * middle of an update.
 */
void
pgq_damage_update_from_startup_files(void)
{
	const char *problem = find_unusable_startup_file();
	bool		failed_before = pg_atomic_exchange_u32(&pgq_health_shared->startup_file_failed,
													   problem != NULL) != 0;

	if (problem == NULL && pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_STARTUP_FILE, NULL))
		(void) pgq_damage_clear(PGQ_DAMAGE_STARTUP_FILE);
	else if (problem != NULL && failed_before)
		pgq_damage_record(PGQ_DAMAGE_STARTUP_FILE, problem);
	if (problem != NULL)
		pg_atomic_write_u32(&pgq_health_shared->probe_wanted, 1);
}

/* ---- inspections ---- */

/*
 * Request an inspection of all databases once after the start, when the host may have changed, and
 * then as long as only an inspection can clear the evidence.  Called by the quorum worker.
 */
void
pgq_damage_request_inspection_if_needed(bool can_read_catalogs)
{
	static uint64 requested_at = 0;
	static uint64 started_at = 0;
	uint64		now = pgq_now_mono();
	PgqInspectionResult result;

	if (started_at == 0)
		started_at = now;
	if (!can_read_catalogs || now - started_at < FIRST_INSPECTION_US)
		return;
	if (requested_at == 0)
	{
		/* An inspection for another reason, such as quorum.check(), counts as the first one. */
		pgq_inspection_get_result(&result);
		requested_at = result.completed_at;
	}
	if (requested_at != 0)
	{
		if (!pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_COLLATION, NULL) &&
			(!pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_DATABASE_FILE, NULL) ||
			 pgq_inspection_found_damage()))
			return;
		pgq_inspection_get_result(&result);
		if (now < Max(requested_at, result.completed_at) + REINSPECTION_US +
			REINSPECTION_FACTOR * result.duration_us)
			return;
	}
	requested_at = now;
	(void) pgq_inspection_request_full();
}

/*
 * Return true if the evidence of a missing file or of a collation mismatch names this database.
 */
bool
pgq_damage_names_database(const char *name)
{
	char	   *words = psprintf("database \"%s\"", name);
	char		file[QUORUM_REASON_SIZE];
	char		collation[QUORUM_REASON_SIZE];

	pgq_health_replace_unprintable(words);
	(void) pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_DATABASE_FILE, file);
	(void) pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_COLLATION, collation);
	return strstr(file, words) != NULL || strstr(collation, words) != NULL;
}

/*
 * Record or clear the evidence after an inspection.  Called in its coordinator.  "had_damage" is the
 * state before it.  "covers_evidence" is true if it was a full inspection that has not skipped a
 * database named by the evidence.  Other skipped databases do not count, because the owner of one
 * could otherwise keep a repaired member damaged.
 */
void
pgq_damage_update_after_inspection(bool had_damage, bool covers_evidence)
{
	PgqInspectionResult result;

	pgq_inspection_get_result(&result);
	for (int i = 0; i < result.count; i++)
	{
		if (!result.problems[i].is_damage)
			continue;
		pgq_damage_record(PGQ_DAMAGE_DATABASE_FILE, result.problems[i].text);
		return;
	}
	if (had_damage || covers_evidence)
		(void) pgq_damage_clear(PGQ_DAMAGE_DATABASE_FILE);
	if (covers_evidence && pg_atomic_read_u32(&pgq_health_shared->collation_mismatch_seen) == 0)
		(void) pgq_damage_clear(PGQ_DAMAGE_COLLATION);
}

/*
 * Return the QUORUM_DEGRADED_* flags for the recorded evidence.  Reads only shared memory.
 */
QuorumDegradation
pgq_damage_get_degraded_flags(void)
{
	uint32		kinds = pgq_damage_recorded_kinds_mask();
	uint32		collation = PGQ_DAMAGE_BIT(PGQ_DAMAGE_COLLATION);

	return ((kinds & ~collation) != 0 ? QUORUM_DEGRADED_DAMAGE : 0) |
		((kinds & collation) != 0 ? QUORUM_DEGRADED_COLLATION : 0);
}

/*
 * Return the hint that tells an operator how to end damage of this kind.
 */
const char *
pgq_damage_repair_hint(PgqDamageKind kind)
{
	switch (kind)
	{
		case PGQ_DAMAGE_COLLATION:
			return "Use the same collation library on all members. If it is a new one, run REINDEX and then REFRESH the collation version on the leader; see \"Corruption\" in the manual.";
		case PGQ_DAMAGE_DATABASE_FILE:
		case PGQ_DAMAGE_STARTUP_FILE:
			return "Restore the file, or run \"pg_quorum " PGQ_RECLONE_COMMAND "\" on this member when another member is the leader.";
		default:
			return "Run \"pg_quorum " PGQ_RECLONE_COMMAND "\" on this member when another member "
														  "is the leader. If you have repaired the "
														  "damage in another way, run \"SELECT "
														  "quorum.clear_damage()\" on this member.";
	}
}
