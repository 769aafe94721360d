/*
 * journal.c
 *	  Keeps the durable note of a rewind under way, so that whoever boots next knows
 *	  what the data directory is worth.
 *
 * It does not know what to do about it (rejoin.c).  A text file, so that a person can
 * read it; a checksum in its last line tells a whole one.
 *
 * Rules: R1, R11, H64.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "common/file_perm.h"
#include "storage/fd.h"

#include "base/files.h"
#include "rejoin_data_files.h"
#include "net/crc32c.h"

#define JOURNAL_FILE	PGQ_REJOIN_DIR "/journal"
#define JOURNAL_TEMP	JOURNAL_FILE ".tmp"
#define JOURNAL_TITLE	"pg_quorum rewind journal 1"
#define JOURNAL_SIZE	2048
#define CLONED_LINE		"cloned\n"
#define UNASKED_LINE	"unasked %d\n"
#define REPAIR_LINE		"repair\n"
#define UNUSABLE_LINE	"unusable %u\n"

static const char *const phase_names[] = {"none", "failed", "hopeless", "requested", "parking", "rewinding",
"rewound", "placed", "wants-clone", "needs-clone"};

static bool parse(char *text, PgqJournal *journal);
static bool parse_phase(const char *name, PgqRejoinPhase *phase);

const char *
pgq_journal_phase_name(PgqRejoinPhase phase)
{
	return phase_names[phase];
}

bool
pgq_journal_read(PgqJournal *journal)
{
	char		text[JOURNAL_SIZE];

	memset(journal, 0, sizeof(*journal));
	return pgq_file_read(JOURNAL_FILE, text, sizeof(text)) < 0 ? errno == ENOENT :
		parse(text, journal);
}

bool
pgq_journal_write(const PgqJournal *journal)
{
	char		text[JOURNAL_SIZE];
	char		unasked[32] = "";
	char		unusable[32 * PGQ_UNUSABLE_CLONES_MAX] = "";
	int			length;

	if (journal->unreachable_count > 0)
		snprintf(unasked, sizeof(unasked), UNASKED_LINE, journal->unreachable_count);
	for (int i = 0; i < journal->unusable_count; i++)
		snprintf(unusable + strlen(unusable), sizeof(unusable) - strlen(unusable), UNUSABLE_LINE,
				 journal->unusable_sources[i]);
	if (mkdir(PGQ_REJOIN_DIR, pg_dir_create_mode) == 0 && !pgq_directory_sync("pg_quorum"))
	{
		(void) rmdir(PGQ_REJOIN_DIR);	/* the next attempt must sync it again */
		return false;
	}
	length = snprintf(text, sizeof(text),
					  JOURNAL_TITLE "\n"
					  "phase %s\nterm %u\nsource %u %s %s %u\nattempts %d\nasked " INT64_FORMAT "\n"
					  "end %u %X/%X\nfork %u %X/%X\n%s%s%s%sreason %s\n",
					  phase_names[journal->phase], journal->term,
					  journal->source, journal->source_name, journal->source_host,
					  journal->source_port, journal->attempts, journal->requested_at,
					  journal->end.tli, LSN_FORMAT_ARGS(journal->end.lsn),
					  journal->fork.tli, LSN_FORMAT_ARGS(journal->fork.lsn),
					  journal->cloned ? CLONED_LINE : "", unasked,
					  journal->repairs_at_boot ? REPAIR_LINE : "", unusable, journal->reason);
	length += snprintf(text + length, sizeof(text) - length, "checksum %08X\n",
					   pgq_crc32c(text, length));
	return pgq_file_replace(JOURNAL_FILE, text, length);
}

void
pgq_journal_remove(void)
{
	(void) unlink(JOURNAL_TEMP);
	(void) unlink(PGQ_CLONE_COMMAND_MARKER);
	if (unlink(JOURNAL_FILE) != 0 && errno != ENOENT)
		(void) pgq_file_complain("remove file", JOURNAL_FILE);
	(void) rmdir(PGQ_REJOIN_DIR);
	(void) fsync_fname_ext("pg_quorum", true, false, LOG);
}

static bool
parse(char *text, PgqJournal *journal)
{
	char		phase[32];
	unsigned int source_port;
	unsigned int end_hi,
				end_lo,
				fork_hi,
				fork_lo;
	unsigned int crc;
	int			used = 0;
	char	   *rest;
	char	   *line;

	line = strstr(text, "\nchecksum ");
	if (line == NULL || sscanf(line + 1, "checksum %8X", &crc) != 1 ||
		pgq_crc32c(text, line + 1 - text) != (pg_crc32c) crc)
		return false;
	*line = '\0';

	StaticAssertStmt(QUORUM_NAME_SIZE == 64 && QUORUM_HOST_SIZE == 128, "widths below");
	if (sscanf(text,
			   JOURNAL_TITLE "\n"
			   "phase %31s term %u source %u %63s %127s %u attempts %d asked " INT64_FORMAT
			   " end %u %X/%X fork %u %X/%X %n",
			   phase, &journal->term, &journal->source, journal->source_name,
			   journal->source_host, &source_port, &journal->attempts, &journal->requested_at,
			   &journal->end.tli, &end_hi, &end_lo, &journal->fork.tli, &fork_hi, &fork_lo,
			   &used) != 14 || used == 0)
		return false;
	journal->source_port = (uint16) source_port;
	journal->end.lsn = ((uint64) end_hi << 32) | end_lo;
	journal->fork.lsn = ((uint64) fork_hi << 32) | fork_lo;
	rest = text + used;
	journal->cloned = strncmp(rest, CLONED_LINE, strlen(CLONED_LINE)) == 0;
	if (journal->cloned)
		rest += strlen(CLONED_LINE);
	if (sscanf(rest, UNASKED_LINE "%n", &journal->unreachable_count, &used) == 1)
		rest += used;
	journal->repairs_at_boot = strncmp(rest, REPAIR_LINE, strlen(REPAIR_LINE)) == 0;
	if (journal->repairs_at_boot)
		rest += strlen(REPAIR_LINE);
	while (journal->unusable_count < (int) lengthof(journal->unusable_sources) &&
		   sscanf(rest, UNUSABLE_LINE "%n", &journal->unusable_sources[journal->unusable_count],
				  &used) == 1)
	{
		journal->unusable_count++;
		rest += used;
	}
	if (strncmp(rest, "reason", 6) != 0)
		return false;
	rest += 6;
	strlcpy(journal->reason, *rest == ' ' ? rest + 1 : rest, sizeof(journal->reason));
	return parse_phase(phase, &journal->phase);
}

static bool
parse_phase(const char *name, PgqRejoinPhase *phase)
{
	for (int i = PGQ_REJOIN_FAILED; i < (int) lengthof(phase_names); i++)
	{
		if (strcmp(name, phase_names[i]) == 0)
		{
			*phase = (PgqRejoinPhase) i;
			return true;
		}
	}
	return false;
}
