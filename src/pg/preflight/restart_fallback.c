/*
 * restart_fallback.c
 *	  A planned restart, and the way back to the old settings when this server is not healthy.
 *
 * What can be tried before a restart is tried (preflight.c).  The rest shows when the server
 * starts: memory that the kernel does not give, a library that ends the server, a standby that does
 * not stream any more.  Nobody may be there to see it.  So the settings that were in force are
 * noted before the restart.  A postmaster that ends by itself, or is not healthy in time, writes
 * them into postgresql.auto.conf and starts once more.  If it does not start with these either,
 * something else is wrong, such as a port that is taken: then the new ones stand there again.
 *
 * The same goes for the next start after common settings were written that wait for one: it may
 * come unplanned, on all hosts at once.  A life that is on trial itself neither ends the trial of
 * the next one nor goes back from it: its worker may start again at any time, after a crash.
 *
 * Not here: whose turn it is (settings/restart_step.c).
 *
 * Rules: H275.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/lwlock.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/config_file.h"
#include "base/files.h"
#include "base/shmem.h"
#include "base/try_catch.h"
#include "preflight.h"

/*
 * "<number> <seconds> <smaller> <trial>", then a line for each setting: name, tab, value; the name
 * alone for one that has no line of its own
 */
#define NOTE_FILE	"pg_quorum/restart"
#define LINE_SIZE	8192

typedef enum Trial
{
	TRIAL_OVER,
	TRIAL_NEXT,					/* the next boot */
	TRIAL_FAILED,				/* the next boot has the old settings; the new ones are noted */
	TRIAL_NOW					/* this life; the next one, too, if it ends before it was healthy */
} Trial;

typedef struct Note
{
	PgqTurn		turn;
	Trial		trial;
	ConfigVariable *before;		/* what was in force, or tried */
} Note;

static bool on_trial = false;	/* this life, as noted when it began */
static bool tries_addresses = false;
static bool went_back = false;
static bool smaller = false;
static int	seconds = 0;

/* In the current memory context.  What has no line break only was noted. */
static bool
read_note(Note *note)
{
	FILE	   *file = AllocateFile(NOTE_FILE, "r");
	char		line[LINE_SIZE];
	int			is_smaller = 0;
	int			trial = TRIAL_OVER;
	bool		found;

	memset(note, 0, sizeof(*note));
	if (file == NULL)
		return false;
	found = fgets(line, sizeof(line), file) != NULL &&
		sscanf(line, UINT64_FORMAT " %d %d %d", &note->turn.number, &note->turn.seconds,
			   &is_smaller, &trial) == 4;
	note->turn.smaller = is_smaller != 0;
	note->trial = (Trial) trial;
	while (found && fgets(line, sizeof(line), file) != NULL)
	{
		char	   *tab = strchr(line, '\t');
		char	   *end = strchr(line, '\n');
		ConfigVariable *setting;

		if (end == NULL || end == line || tab == line)
			continue;
		*end = '\0';
		if (tab != NULL)
			*tab = '\0';
		setting = palloc0(sizeof(ConfigVariable));
		setting->name = pstrdup(line);
		setting->value = tab != NULL ? pstrdup(tab + 1) : NULL;
		setting->next = note->before;
		note->before = setting;
	}
	FreeFile(file);
	return found;
}

static bool
write_note(const PgqTurn *turn, Trial trial, const ConfigVariable *before)
{
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfo(&text, UINT64_FORMAT " %d %d %d\n", turn->number, turn->seconds, turn->smaller,
					 (int) trial);
	for (; before != NULL; before = before->next)
	{
		if (before->value == NULL)
			appendStringInfo(&text, "%s\n", before->name);
		else if (strchr(before->value, '\n') == NULL && strlen(before->value) < LINE_SIZE / 2)
			appendStringInfo(&text, "%s\t%s\n", before->name, before->value);
	}
	return pgq_file_replace(NOTE_FILE, text.data, text.len);
}

uint64
pgq_trial_boot_last(void)
{
	Note		note;

	return read_note(&note) ? note.turn.number : 0;
}

bool
pgq_trial_boot_prepare(const PgqTurn *turn)
{
	return write_note(turn, TRIAL_NEXT, pgq_config_list_pending_restart());
}

bool
pgq_trial_boot_note(const PgqTurn *turn)
{
	return write_note(turn, TRIAL_OVER, NULL);
}

/*
 * Only a start that fails goes back, whenever it comes: there is no limit in time.  To release 1.2
 * no seconds would be no time.
 */
void
pgq_trial_boot_expect(void)
{
	PgqTurn		turn = {.number = pgq_trial_boot_last(), .seconds = INT_MAX};
	ConfigVariable *before = pgq_config_list_pending_restart();

	if (before != NULL)
		(void) write_note(&turn, TRIAL_NEXT, before);
}

bool
pgq_trial_boot_stay(const PgqTurn *turn)
{
	PgqTurn		next = {.number = turn->number, .seconds = INT_MAX};
	ConfigVariable *before = pgq_config_list_pending_restart();

	return write_note(&next, before != NULL ? TRIAL_NEXT : TRIAL_OVER, before);
}

void
pgq_trial_boot_init(void)
{
	Note		note;

	if (!read_note(&note))
		return;
	if (note.trial == TRIAL_NEXT && write_note(&note.turn, TRIAL_NOW, note.before))
		note.trial = TRIAL_NOW;
	on_trial = note.trial == TRIAL_NOW;
	for (const ConfigVariable *setting = note.before; setting != NULL; setting = setting->next)
		tries_addresses |= strcmp(setting->name, "listen_addresses") == 0;
	tries_addresses &= on_trial;
	went_back = note.trial == TRIAL_FAILED;
	seconds = note.turn.seconds;
	smaller = on_trial && note.turn.smaller;
	if (smaller)
		SetConfigOption("hot_standby", "off", PGC_POSTMASTER, PGC_S_OVERRIDE);
}

uint64
pgq_trial_boot_mark(uint64 life)
{
	return went_back ? (life & ~UINT64CONST(0xFFFF)) | UINT64CONST(0xBACC) : life;
}

bool
pgq_trial_boot_tries_addresses(void)
{
	return tries_addresses;
}

bool
pgq_trial_boot_is_smaller(void)
{
	return smaller;
}

typedef struct Exchange
{
	const ConfigVariable *wanted;
	ConfigVariable *found;		/* what stood there for the same settings */
} Exchange;

static void
exchange(void *argument)
{
	Exchange   *lines = argument;
	const ConfigVariable *file = pgq_config_read_auto_file();

	for (const ConfigVariable *line = lines->wanted; line != NULL; line = line->next)
		lines->found = pgq_config_prepend(line->name, pgq_config_find_value(file, line->name),
										   lines->found);
	pgq_config_update_auto_file(lines->wanted);
}

/*
 * True when there was something to go back to.  The note keeps that until it is written.  An error
 * in a postmaster that ends cannot be caught, and ends it as well.
 */
static bool
go_back(const char *why)
{
	Note		note;
	Exchange	lines = {0};
	const ErrorData *error;
	StringInfoData names;

	if (!read_note(&note) || note.trial != TRIAL_NOW || note.before == NULL)
		return false;
	lines.wanted = note.before;
	error = pgq_try_catch(exchange, &lines);
	if (error != NULL)
		ereport(WARNING,
				(errmsg("quorum: this server cannot go back to its settings from before the restart"),
				 errdetail("%s.", error->message)));
	if (error != NULL || !write_note(&note.turn, TRIAL_FAILED, lines.found))
		return false;
	initStringInfo(&names);
	for (const ConfigVariable *setting = note.before; setting != NULL; setting = setting->next)
		appendStringInfo(&names, "%s%s = %s", names.len > 0 ? ", " : "", setting->name,
						 setting->value != NULL ? setting->value : "not set here");
	ereport(WARNING,
			(errmsg("quorum: this server goes back to its settings from before the restart"),
			 errdetail("%s: %s.", why, names.data),
			 errhint("\"pg_quorum settings -D %s\" shows where members differ.", DataDir)));
	return true;
}

/* The next start tries them once more: nothing was wrong with them. */
static void
take_new_again(void)
{
	Note		note;
	Exchange	lines = {0};

	if (!read_note(&note) || note.trial != TRIAL_FAILED || note.before == NULL)
		return;
	lines.wanted = note.before;
	note.turn.smaller = false;
	note.turn.seconds = INT_MAX;
	if (pgq_try_catch(exchange, &lines) == NULL && write_note(&note.turn, TRIAL_NEXT, lines.found))
		ereport(WARNING,
				(errmsg("quorum: this server keeps its new settings, as it does not start with the old ones either")));
}

bool
pgq_trial_boot_failed(void)
{
	if (went_back)
		take_new_again();
	if (!on_trial)
		return false;
	on_trial = false;
	return go_back("It did not start with the new ones");
}

/* H242.  A server that is not healthy is still more than one that does not start. */
static bool
could_go_back(void)
{
	static char said[QUORUM_REASON_SIZE] = "";
	char		problem[QUORUM_REASON_SIZE];
	Note		note;

	if (!read_note(&note) || (pgq_start_possible_with(note.before, problem) &&
							  pgq_installed_usable(problem)))
		return true;
	if (strcmp(problem, said) != 0)
		ereport(WARNING,
				(errmsg("quorum: this server is not healthy after a planned restart, and cannot go back to its old settings"),
				 errdetail("It could not start with them: %s.", problem),
				 errhint("Correct that: the server then restarts automatically.")));
	strlcpy(said, problem, sizeof(said));
	return false;
}

/* An ALTER SYSTEM that is under way is waited for until the next step. */
static void
go_back_while_running(void)
{
	MemoryContext caller = CurrentMemoryContext;
	MemoryContext scratch = AllocSetContextCreate(caller, "settings before a restart",
												  ALLOCSET_DEFAULT_SIZES);
	bool		back = false;

	MemoryContextSwitchTo(scratch);
	if (could_go_back() && LWLockConditionalAcquire(AutoFileLock, LW_EXCLUSIVE))
	{
		on_trial = false;
		back = go_back("It was not healthy in time with the new ones");
		LWLockRelease(AutoFileLock);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	if (back)
		pgq_request_restart(PGQ_RESTART_FAST, "it was not healthy in time after a planned restart");
}

/* Replay of what is here takes as long as it takes, whatever the settings are. */
static bool
replay_gets_on(void)
{
	static XLogRecPtr before = InvalidXLogRecPtr;
	XLogRecPtr	now = RecoveryInProgress() ? GetXLogReplayRecPtr(NULL) : before;
	bool		more = now > before;

	before = now;
	return more;
}

void
pgq_trial_boot_step(bool healthy, bool has_leader)
{
	static int	waited = 0;
	static bool begun = false;
	Note		note;

	/* it runs with the old settings, so the new ones were the reason */
	if (went_back && !begun && read_note(&note) && note.trial == TRIAL_FAILED)
		(void) pgq_trial_boot_note(&note.turn);
	begun = true;
	if (!on_trial)
		return;
	if (healthy)
	{
		on_trial = false;
		if (read_note(&note) && note.trial == TRIAL_NOW)
			(void) pgq_trial_boot_note(&note.turn);
	}
	else if (!replay_gets_on() && has_leader && seconds > 0 && seconds < INT_MAX &&
			 ++waited > seconds)
		go_back_while_running();
}
