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

static bool check_all_settings(const ConfigVariable *changes, char *problem);
static bool is_overridden_by_later_line(const ConfigVariable *setting);
static bool check_setting_value(const ConfigVariable *setting, char *problem);
static bool shared_buffers_fit_in_ram(const char *buffers, char *problem);
static bool check_datadir_permissions(char *problem);

bool
pgq_preflight_can_start(char *problem)
{
	return pgq_preflight_check_config(NULL, problem) && pgq_preflight_check_binary(problem);
}

static bool
check_config_files(const ConfigVariable *changes, char *problem)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "configuration files",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext previous = MemoryContextSwitchTo(context);
	bool		usable = check_all_settings(changes, problem) && check_datadir_permissions(problem) &&
		pgq_preflight_check_hba(HbaFileName, problem);

	MemoryContextSwitchTo(previous);
	MemoryContextDelete(context);
	return usable;
}

static emit_log_hook_type next_hook = NULL;

/* An error may end this process, and is always told. */
static void
suppress_log_hook(ErrorData *message)
{
	if (message->elevel < ERROR)
		message->output_to_server = false;
	else if (next_hook != NULL)
		next_hook(message);
}

static bool
check_config_files_silently(const ConfigVariable *changes, char *problem)
{
	bool		usable = false;

	next_hook = emit_log_hook;
	emit_log_hook = suppress_log_hook;
	PG_TRY();
	{
		usable = check_config_files(changes, problem);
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
pgq_preflight_check_config(const ConfigVariable *changes, char *problem)
{
	static char last_problem[QUORUM_REASON_SIZE] = "";
	bool		usable = check_config_files_silently(changes, problem);

	if (!usable && strcmp(problem, last_problem) != 0)
		(void) check_config_files(changes, problem);
	strlcpy(last_problem, usable ? "" : problem, sizeof(last_problem));
	return usable;
}

/* A reason has room for little. */
static const char *
base_name(const char *path)
{
	return last_dir_separator(path) != NULL ? last_dir_separator(path) + 1 : path;
}

/* As if the changes were written into postgresql.auto.conf, of which these are the lines. */
static ConfigVariable *
overlay_auto_conf_changes(ConfigVariable *lines, const ConfigVariable *changes)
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
check_all_settings(const ConfigVariable *changes, char *problem)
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
		last->next = overlay_auto_conf_changes(before != NULL ? before->next : settings, changes);
	for (const ConfigVariable *setting = settings; setting != NULL; setting = setting->next)
	{
		if (setting->errmsg != NULL)
			return pgq_because(problem, "line %d of %s: %s", setting->sourceline,
							   base_name(setting->filename ? setting->filename : ConfigFileName),
							   setting->errmsg);
		if (setting->name != NULL && !is_overridden_by_later_line(setting) && !check_setting_value(setting, problem))
			return false;
	}
	return pgq_preflight_check_requirements(settings, problem) && pgq_preflight_check_libs_and_ssl(settings, problem);
}

/* The server looks at the last line for each setting only. */
static bool
is_overridden_by_later_line(const ConfigVariable *setting)
{
	for (const ConfigVariable *later = setting->next; later != NULL; later = later->next)
	{
		if (later->name != NULL && pg_strcasecmp(later->name, setting->name) == 0)
			return true;
	}
	return false;
}

static bool
check_setting_value(const ConfigVariable *setting, char *problem)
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
					 setting->sourceline, base_name(setting->filename), setting->name);
		else
			snprintf(problem, QUORUM_REASON_SIZE, "line %d of %s: %s cannot be \"%s\"",
					 setting->sourceline, base_name(setting->filename), setting->name,
					 setting->value);
		return false;
	}
	if (pg_strcasecmp(setting->name, "shared_buffers") == 0)
		return shared_buffers_fit_in_ram(setting->value, problem);
	return true;
}

/* What a slip of the finger asks for: the kernel gives no more than there is. */
static bool
shared_buffers_fit_in_ram(const char *buffers, char *problem)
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
check_datadir_permissions(char *problem)
{
	struct stat st;

	if (stat(DataDir, &st) != 0 || (st.st_mode & PG_MODE_MASK_GROUP) == 0)
		return true;
	return pgq_because(problem, "the mode of the data directory is %04o, not 0700 or 0750",
					   (unsigned int) st.st_mode & 07777);
}

bool
pgq_preflight_check_hba(const char *path, char *problem)
{
	FILE	   *file = pgq_hba_open(path);
	List	   *lines = NIL;
	ListCell   *cell;
	char		reason[QUORUM_REASON_SIZE] = "";

	if (file != NULL)
		pgq_hba_read(path, file, &lines);
	if (lines == NIL)
		snprintf(reason, sizeof(reason), "%s is empty, or cannot be read", base_name(HbaFileName));
	foreach(cell, lines)
	{
		TokenizedAuthLine *line = lfirst(cell);

		if (line->err_msg == NULL && parse_hba_line(line, LOG) != NULL)
			continue;
		snprintf(reason, sizeof(reason), "line %d of %s: %s", line->line_num, base_name(HbaFileName),
				 line->err_msg ? line->err_msg : "it cannot be used");
		break;
	}
	if (file != NULL)
		pgq_hba_close(file);
	if (reason[0] != '\0' && problem != NULL)
		strlcpy(problem, reason, QUORUM_REASON_SIZE);
	return reason[0] == '\0';
}
