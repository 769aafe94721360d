/*
 * history.c
 *	  Tells the story of this node, event by event, in the server log as well as in
 *	  a small file that survives restarts.
 *
 * The file is for people: nothing is decided from it, so it is written without fsync
 * and a line that cannot be written is only said in the log.  One event is one line,
 * appended with one write; fields are separated by tabs, "-" is an absent one.
 *
 * Not here: which events there are (the core's notes, and what other files tell), and their
 * words (story.c).
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file_perm.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/datetime.h"
#include "utils/timestamp.h"

#include "core/quorum_words.h"
#include "files.h"
#include "guc.h"
#include "history.h"
#include "net/story.h"
#include "shmem.h"

#define HISTORY_DIR			"pg_quorum"
#define HISTORY_FILE		HISTORY_DIR "/history"
#define HISTORY_TEMP		HISTORY_DIR "/history.tmp"
#define LINES_KEPT			1000
#define MEMBER_LINES_KEPT	250	/* at least, in addition; see copy_newest_lines() */
#define LINES_MAX			1500
#define LINE_SIZE			512
#define OUTAGE_MAX_MS		1e12	/* a longer one is unknown */
#define READ_BYTES_MAX		(1024 * 1024)	/* nobody reads more, whoever wrote it */

/* Of the worker process. */
static uint64 previous_phase_at = 0;	/* mono microseconds; 0 = no election under way */
static QuorumTerm recorded_term = 0;	/* of the last event leader_changed */
static int	file_lines = -1;	/* -1 = not counted yet */
static bool file_torn = false;	/* the last line has no end */

static void write_event(TimestampTz at, const char *event, QuorumTerm term, const char *node,
						char *detail, double ms);
static double phase_ms(const PgqStory *story);
static void append_line(const char *line);
static void count_lines(void);
static void trim(void);
static bool parse_line(char *line, PgqHistoryEntry *entry);

static void
say_why_diverged(PgqStory *story)
{
	if (pgq_shared == NULL)
		return;
	SpinLockAcquire(&pgq_shared->stream_mutex);
	if (pgq_shared->stream.diverged_term != 0)
		memcpy(story->detail, pgq_shared->stream.reason, QUORUM_REASON_SIZE);
	SpinLockRelease(&pgq_shared->stream_mutex);
}

/* Convert the length of an outage for write_event(). */
static double
outage_ms(QuorumTime length_us)
{
	return length_us / 1000.0 < OUTAGE_MAX_MS ? length_us / 1000.0 : -1;
}

/* Whoever is elected has heard before how the last leader ended. */
static void
count_unplanned(const QuorumNote *note)
{
	static bool planned = false;

	if (note->type == QUORUM_NOTE_LEADER_LOST)
		planned = note->why == QUORUM_LOSS_HANDED_OVER || note->why == QUORUM_LOSS_CLOSING;
	else if (note->type == QUORUM_NOTE_ELECTED && !planned)
		(void) pg_atomic_fetch_add_u64(&pgq_shared->event_counters.unplanned_failovers, 1);
}

void
pgq_history_note(const QuorumNote *note, const QuorumMemberSet *members, QuorumTime outage_us)
{
	PgqStory	story;
	double		ms;

	pgq_story_tell(&story, note, members);
	count_unplanned(note);
	if (note->type == QUORUM_NOTE_DIVERGED)
		say_why_diverged(&story);
	if (story.starts_clock_if_idle)
		story.starts_clock = previous_phase_at == 0;
	ereport(LOG, (errmsg("quorum: %s", story.text)));
	ms = phase_ms(&story);
	if (note->type == QUORUM_NOTE_LEADER_LOST || note->type == QUORUM_NOTE_GATE_CLOSED)
		ms = outage_ms(outage_us);
	write_event(GetCurrentTimestamp(), story.event, note->term,
				note->peer == QUORUM_NO_NODE ? "" : pgq_story_name(note->peer, members),
				story.detail, ms);
}

void
pgq_history_record_outage(const QuorumOutage *outage, const char *leader)
{
	char		detail[PGQ_HISTORY_DETAIL_SIZE];
	const char *reason = quorum_lost_leader_text(outage->why);

	if (outage->term == recorded_term)
		return;
	recorded_term = outage->term;
	if (strcmp(outage->leader, leader) == 0)
		snprintf(detail, sizeof(detail), "was elected again (%s)", reason);
	else
		snprintf(detail, sizeof(detail), "took over from %s (%s)", outage->leader, reason);
	write_event(time_t_to_timestamptz(0) + outage->ended_at, "leader_changed", outage->term, leader,
				detail, outage_ms(outage->length_us));
}

/*
 * Callback for pgq_history_read().  If all processes died while there was a leader, no event shows
 * when that happened, and the length remains unknown.
 */
static void
replay_outage(const PgqHistoryEntry *entry, void *arg)
{
	QuorumOutage *outage = arg;

	if (strcmp(entry->event, "leader_changed") == 0)
		recorded_term = entry->term;
	else if (strcmp(entry->event, "leader_found") == 0 || strcmp(entry->event, "gate_open") == 0)
	{
		*outage = (QuorumOutage) {.term = entry->term, .length_us = QUORUM_NEVER};
		strlcpy(outage->leader, entry->node[0] != '\0' ? entry->node : pgq_node_name,
				QUORUM_NAME_SIZE);
	}
	else if ((strcmp(entry->event, "leader_lost") == 0 || strcmp(entry->event, "gate_closed") == 0) &&
			 entry->phase_ms >= 0 && entry->phase_ms < OUTAGE_MAX_MS &&
			 entry->at <= GetCurrentTimestamp())
		outage->length_us = GetCurrentTimestamp() - entry->at +
			(QuorumTime) (entry->phase_ms * 1000);
}

void
pgq_history_restore_outage(void *outage)
{
	pgq_history_read(replay_outage, outage);
}

void
pgq_history_tell(const char *event, QuorumTerm term, const char *node, const char *detail,
				 double ms)
{
	char		copy[PGQ_HISTORY_DETAIL_SIZE];

	strlcpy(copy, detail, sizeof(copy));
	write_event(GetCurrentTimestamp(), event, term, node, copy, ms);
}

/* For monitoring, which cannot count lines of a file that is shortened. */
static void
count_event(const char *event)
{
	PgqEventCounters *counts = &pgq_shared->event_counters;
	const struct
	{
		const char *event;
		pg_atomic_uint64 *count;
	}			counted[] = {
		{"candidate", &counts->candidacies},
		{"elected", &counts->elections_won},
		{"leader_lost", &counts->leaders_lost},
		{"failover_withheld", &counts->withheld_failovers},
		{"rewound", &counts->rewinds},
		{"cloned", &counts->clones},
	};

	for (size_t i = 0; i < lengthof(counted); i++)
		if (strcmp(event, counted[i].event) == 0)
			(void) pg_atomic_fetch_add_u64(counted[i].count, 1);
}

/* detail is changed; what is empty, 0 or negative is written as absent. */
static void
write_event(TimestampTz at, const char *event, QuorumTerm term, const char *node, char *detail,
			double ms)
{
	char		line[LINE_SIZE];
	char		ms_text[32] = "-";
	char		term_text[16] = "-";
	struct pg_tm tm;
	fsec_t		fsec;

	count_event(event);
	if (ms >= 0)
		snprintf(ms_text, sizeof(ms_text), "%.3f", ms);
	if (term != 0)
		snprintf(term_text, sizeof(term_text), "%u", term);
	for (char *p = detail; *p != '\0'; p++)
		if (*p == '\t' || *p == '\n')
			*p = ' ';
	if (timestamp2tm(at, NULL, &tm, &fsec, NULL, NULL) != 0)
		return;
	snprintf(line, sizeof(line), "%04d-%02d-%02dT%02d:%02d:%02d.%06dZ\t%s\t%s\t%s\t%s\t%s\n",
			 tm.tm_year, tm.tm_mon, tm.tm_mday, tm.tm_hour, tm.tm_min, tm.tm_sec, (int) fsec,
			 event, term_text, node[0] == '\0' ? "-" : node, detail[0] == '\0' ? "-" : detail,
			 ms_text);
	append_line(line);
}

void
pgq_history_forget(void)
{
	if (unlink(HISTORY_FILE) != 0 && errno != ENOENT)
		(void) pgq_file_complain("remove file", HISTORY_FILE);
	file_lines = -1;
	previous_phase_at = 0;
}

/* Time since the previous event of the same election; negative when there was none. */
static double
phase_ms(const PgqStory *story)
{
	uint64		now = pgq_now_mono();
	double		result = -1;

	if (previous_phase_at != 0 && !story->starts_clock)
		result = (now - previous_phase_at) / 1000.0;
	if (story->starts_clock || previous_phase_at != 0)
		previous_phase_at = now;
	if (story->stops_clock)
		previous_phase_at = 0;
	return result;
}

static void
append_line(const char *line)
{
	char		whole[LINE_SIZE + 1];
	size_t		length;
	int			fd;
	bool		written;

	if (file_lines < 0)
		count_lines();
	if (file_lines >= LINES_MAX && MyProcPid == pgq_shared->worker_pid)
		trim();

	snprintf(whole, sizeof(whole), "%s%s", file_torn ? "\n" : "", line);
	length = strlen(whole);
	fd = open(HISTORY_FILE, O_WRONLY | O_APPEND | O_CREAT | PG_BINARY, pg_file_create_mode);
	if (fd < 0 && errno == ENOENT && mkdir(HISTORY_DIR, pg_dir_create_mode) == 0)
		fd = open(HISTORY_FILE, O_WRONLY | O_APPEND | O_CREAT | PG_BINARY, pg_file_create_mode);
	errno = 0;
	written = fd >= 0 && write(fd, whole, length) == (ssize_t) length;
	if (!written)
	{
		if (errno == 0)
			errno = ENOSPC;
		ereport(LOG,
				(errcode_for_file_access(),
				 errmsg("could not write to file \"%s\": %m", HISTORY_FILE),
				 errdetail("The event is not recorded in quorum.history.")));
		file_lines = -1;		/* look again what the file holds */
	}
	else
	{
		file_lines++;
		file_torn = false;
	}
	if (fd >= 0)
		close(fd);
}

static void
count_lines(void)
{
	char		block[4096];
	ssize_t		length;
	int			fd = open(HISTORY_FILE, O_RDONLY | PG_BINARY);

	file_lines = 0;
	file_torn = false;
	if (fd < 0)
		return;
	while ((length = read(fd, block, sizeof(block))) > 0)
	{
		for (ssize_t i = 0; i < length; i++)
			file_lines += block[i] == '\n';
		file_torn = block[length - 1] != '\n';
	}
	close(fd);
}

/* Return true if the line is an event that a member causes whenever it fails or returns. */
static bool
is_member_event(const char *line)
{
	static const char *const events[] = {"\tproblem_began\t", "\tproblem_ended\t", "\tleft_out\t",
		"\ttaken_in\t", "\tmembers_changed\t", "\trefused\t", "\twal_low\t", "\tsite_given_up\t",
	"\tsite_caught_up\t"};
	const char *event = strchr(line, '\t');

	for (size_t i = 0; i < lengthof(events) && event != NULL; i++)
		if (strncmp(event, events[i], strlen(events[i])) == 0)
			return true;
	return false;
}

/*
 * Copy the newest lines.  The events of members have a limit of their own, so that a flapping
 * member displaces no leader change.  Returns the number of lines, or -1 after an error.
 */
static int
copy_newest_lines(FILE *from, FILE *to)
{
	char		line[LINE_SIZE];
	int			left[2] = {0};	/* lines that are yet to be read, by is_member_event() */
	int			limit[2];
	int			copied = 0;

	while (fgets(line, sizeof(line), from) != NULL)
		left[is_member_event(line)]++;
	if (ferror(from) || fseek(from, 0, SEEK_SET) != 0)
		return -1;
	limit[false] = LINES_KEPT;
	limit[true] = Max(MEMBER_LINES_KEPT, LINES_KEPT - left[false]);
	while (fgets(line, sizeof(line), from) != NULL)
	{
		bool		of_member = is_member_event(line);

		if (left[of_member]-- > limit[of_member])
			continue;
		if (fputs(line, to) == EOF)
			return -1;
		copied++;
	}
	return ferror(from) ? -1 : copied;
}

/* Keep the newest lines.  Whatever fails: the file stays as it is. */
static void
trim(void)
{
	FILE	   *from = fopen(HISTORY_FILE, PG_BINARY_R);
	FILE	   *to = fopen(HISTORY_TEMP, PG_BINARY_W);

	file_lines = from != NULL && to != NULL ? copy_newest_lines(from, to) : -1;
	if (from != NULL)
		fclose(from);
	if ((to != NULL && fclose(to) != 0) || file_lines < 0 ||
		rename(HISTORY_TEMP, HISTORY_FILE) != 0)
	{
		(void) pgq_file_complain("truncate file", HISTORY_FILE);
		unlink(HISTORY_TEMP);
		file_lines = LINES_KEPT;	/* try again only after many more events */
	}
}

void
pgq_history_read(void (*fn) (const PgqHistoryEntry *entry, void *arg), void *arg)
{
	char		line[LINE_SIZE];
	FILE	   *file = AllocateFile(HISTORY_FILE, PG_BINARY_R);
	struct stat status;

	if (file == NULL)
	{
		if (errno == ENOENT)
			return;
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", HISTORY_FILE)));
	}
	if (fstat(fileno(file), &status) == 0 && status.st_size > READ_BYTES_MAX)
		fseek(file, -READ_BYTES_MAX, SEEK_END);
	while (fgets(line, sizeof(line), file) != NULL)
	{
		PgqHistoryEntry entry;

		if (parse_line(line, &entry))
			fn(&entry, arg);
	}
	FreeFile(file);
}

static bool
parse_line(char *line, PgqHistoryEntry *entry)
{
	char	   *fields[6];
	char	   *rest = line;
	int			year,
				month,
				day,
				hour,
				minute,
				second,
				us;

	memset(entry, 0, sizeof(*entry));
	line[strcspn(line, "\n")] = '\0';
	for (int i = 0; i < 6; i++)
	{
		fields[i] = strsep(&rest, "\t");
		if (fields[i] == NULL)
			return false;
	}
	if (sscanf(fields[0], "%4d-%2d-%2dT%2d:%2d:%2d.%6dZ", &year, &month, &day, &hour, &minute,
			   &second, &us) != 7)
		return false;
	if (year < 2000 || month < 1 || month > 12 || day < 1 || day > 31 || hour < 0 || hour > 23 ||
		minute < 0 || minute > 59 || second < 0 || second > 60 || us < 0)
		return false;
	entry->at = (TimestampTz) (date2j(year, month, day) - POSTGRES_EPOCH_JDATE) * USECS_PER_DAY +
		((hour * MINS_PER_HOUR + minute) * SECS_PER_MINUTE + second) * USECS_PER_SEC + us;
	strlcpy(entry->event, fields[1], sizeof(entry->event));
	entry->term = strtoul(fields[2], NULL, 10);
	if (strcmp(fields[3], "-") != 0)
		strlcpy(entry->node, fields[3], sizeof(entry->node));
	if (strcmp(fields[4], "-") != 0)
		strlcpy(entry->detail, fields[4], sizeof(entry->detail));
	entry->phase_ms = strcmp(fields[5], "-") == 0 ? -1 : strtod(fields[5], NULL);
	return true;
}
