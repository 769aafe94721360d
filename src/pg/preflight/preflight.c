/*
 * preflight.c
 *	  Whether this server could start again.
 *
 * A server that runs goes on when somebody spoils its files: a reload leaves out what it cannot
 * use.  One that starts ends over the same line, which may be on every node.
 *
 * Only what people get wrong is looked at.  Here: lines, names, values, pg_hba.conf, the mode of
 * the data directory.  Not here: what values that are fine by themselves need (preflight_settings.c),
 * libraries and certificates (preflight_libraries.c), another PostgreSQL (preflight_binary.c).
 *
 * Rules: H242.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "common/file_perm.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "storage/fd.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "core/quorum_types.h"
#include "preflight.h"

/* What these include wants the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/hba.h"
#include "libpq/libpq.h"

static bool settings_usable(const ConfigVariable *changes, char *problem);
static bool is_overruled(const ConfigVariable *setting);
static bool setting_usable(const ConfigVariable *setting, char *problem);
static bool memory_usable(const char *buffers, char *problem);
static bool directory_usable(char *problem);

bool
pgq_start_possible(char *problem)
{
	return pgq_start_possible_with(NULL, problem) && pgq_installed_usable(problem);
}

static bool
files_usable(const ConfigVariable *changes, char *problem)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "configuration files",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext previous = MemoryContextSwitchTo(context);
	bool		usable = settings_usable(changes, problem) && directory_usable(problem) &&
		pgq_hba_usable(HbaFileName, problem);

	MemoryContextSwitchTo(previous);
	MemoryContextDelete(context);
	return usable;
}

static emit_log_hook_type next_hook = NULL;

/* An error may end this process, and is always told. */
static void
say_nothing(ErrorData *message)
{
	if (message->elevel < ERROR)
		message->output_to_server = false;
	else if (next_hook != NULL)
		next_hook(message);
}

static bool
usable_in_silence(const ConfigVariable *changes, char *problem)
{
	bool		usable = false;

	next_hook = emit_log_hook;
	emit_log_hook = say_nothing;
	PG_TRY();
	{
		usable = files_usable(changes, problem);
	}
	PG_FINALLY();
	{
		emit_log_hook = next_hook;
	}
	PG_END_TRY();
	return usable;
}

/*
 * The functions of the server log what they find.  Some processes ask once a second until it is
 * mended, so that is looked for in silence, and again when it is another problem than last time.
 */
bool
pgq_start_possible_with(const ConfigVariable *changes, char *problem)
{
	static char said[QUORUM_REASON_SIZE] = "";
	bool		usable = usable_in_silence(changes, problem);

	if (!usable && strcmp(problem, said) != 0)
		(void) files_usable(changes, problem);
	strlcpy(said, usable ? "" : problem, sizeof(said));
	return usable;
}

/* A reason has room for little. */
static const char *
file_name(const char *path)
{
	return last_dir_separator(path) != NULL ? last_dir_separator(path) + 1 : path;
}

/* As if the changes were written into postgresql.auto.conf, of which these are the lines. */
static ConfigVariable *
change(ConfigVariable *lines, const ConfigVariable *changes)
{
	ConfigVariable *first = NULL;

	for (; changes != NULL; changes = changes->next)
	{
		for (ConfigVariable *line = lines; line != NULL; line = line->next)
		{
			if (line->name != NULL && pg_strcasecmp(line->name, changes->name) == 0)
				line->name = NULL;
		}
		if (changes->value == NULL)
			continue;
		first = pgq_config_prepend(changes->name, changes->value, first);
		first->filename = changes->filename;
		if (first->filename == NULL)
			first->filename = pstrdup(PG_AUTOCONF_FILENAME);
	}
	return first;
}

/* The server log has the reason of each error that is found here. */
static bool
settings_usable(const ConfigVariable *changes, char *problem)
{
	ConfigVariable *settings = NULL;
	ConfigVariable *last = NULL;
	ConfigVariable *before;

	if (pgq_config_auto_is_unreadable())
		return pgq_because(problem, "%s cannot be read: %s", PG_AUTOCONF_FILENAME, strerror(errno));
	(void) ParseConfigFile(ConfigFileName, true, NULL, 0, 0, LOG, &settings, &last);
	before = last;
	(void) ParseConfigFile(PG_AUTOCONF_FILENAME, false, NULL, 0, 0, LOG, &settings, &last);
	if (last != NULL)
		last->next = change(before != NULL ? before->next : settings, changes);
	for (const ConfigVariable *setting = settings; setting != NULL; setting = setting->next)
	{
		if (setting->errmsg != NULL)
			return pgq_because(problem, "line %d of %s: %s", setting->sourceline,
							   file_name(setting->filename ? setting->filename : ConfigFileName),
							   setting->errmsg);
		if (setting->name != NULL && !is_overruled(setting) && !setting_usable(setting, problem))
			return false;
	}
	return pgq_config_needs_met(settings, problem) && pgq_config_loads(settings, problem);
}

/* The server looks at the last line for each setting only. */
static bool
is_overruled(const ConfigVariable *setting)
{
	for (const ConfigVariable *later = setting->next; later != NULL; later = later->next)
	{
		if (later->name != NULL && pg_strcasecmp(later->name, setting->name) == 0)
			return true;
	}
	return false;
}

static bool
setting_usable(const ConfigVariable *setting, char *problem)
{
	/*
	 * Nothing is changed: the value is only looked at, as a starting server would.  That goes on
	 * with any setting of a library, which it has not loaded yet.
	 */
	if (strchr(setting->name, '.') == NULL &&
		set_config_option(setting->name, setting->value, PGC_POSTMASTER, PGC_S_FILE,
						  GUC_ACTION_SET, false, LOG, false) == 0)
	{
		if (GetConfigOption(setting->name, true, false) == NULL)
			snprintf(problem, QUORUM_REASON_SIZE, "line %d of %s: there is no setting %s",
					 setting->sourceline, file_name(setting->filename), setting->name);
		else
			snprintf(problem, QUORUM_REASON_SIZE, "line %d of %s: %s cannot be \"%s\"",
					 setting->sourceline, file_name(setting->filename), setting->name,
					 setting->value);
		return false;
	}
	if (pg_strcasecmp(setting->name, "shared_buffers") == 0)
		return memory_usable(setting->value, problem);
	return true;
}

/* What a slip of the finger asks for: the kernel gives no more than there is. */
static bool
memory_usable(const char *buffers, char *problem)
{
	double		size = (double) sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
	int			blocks;

	if (!parse_int(buffers, &blocks, GUC_UNIT_BLOCKS, NULL) || (double) blocks * BLCKSZ <= size)
		return true;
	return pgq_because(problem, "shared_buffers is \"%s\", this host has %.0f MB", buffers,
					   size / (1024 * 1024));
}

/* A "chmod -R" that was meant well. */
static bool
directory_usable(char *problem)
{
	struct stat st;

	if (stat(DataDir, &st) != 0 || (st.st_mode & PG_MODE_MASK_GROUP) == 0)
		return true;
	return pgq_because(problem, "the mode of the data directory is %04o, not 0700 or 0750",
					   (unsigned int) st.st_mode & 07777);
}

bool
pgq_hba_usable(const char *path, char *problem)
{
	FILE	   *file = pgq_hba_open(path);
	List	   *lines = NIL;
	ListCell   *cell;
	char		why[QUORUM_REASON_SIZE] = "";

	if (file != NULL)
		pgq_hba_read(path, file, &lines);
	if (lines == NIL)
		snprintf(why, sizeof(why), "%s is empty, or cannot be read", file_name(HbaFileName));
	foreach(cell, lines)
	{
		TokenizedAuthLine *line = lfirst(cell);

		if (line->err_msg == NULL && parse_hba_line(line, LOG) != NULL)
			continue;
		snprintf(why, sizeof(why), "line %d of %s: %s", line->line_num, file_name(HbaFileName),
				 line->err_msg ? line->err_msg : "it cannot be used");
		break;
	}
	if (file != NULL)
		pgq_hba_close(file);
	if (why[0] != '\0' && problem != NULL)
		strlcpy(problem, why, QUORUM_REASON_SIZE);
	return why[0] == '\0';
}
