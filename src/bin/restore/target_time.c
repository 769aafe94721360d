/*
 * target_time.c
 *	  Let PostgreSQL parse a recovery target time.
 *
 * We must interpret a time such as "2026-12-31 23:59 Europe/Helsinki" exactly as recovery will.
 * The parser, the time zones and their abbreviations exist only in the server, and a time without a
 * zone depends on its settings.  The backup cannot be queried before recovery, so we create a
 * temporary instance with initdb and run it in single-user mode.
 */
#include "target_time.h"

#include <time.h>

#include "fe_utils/string_utils.h"

#include "bin/base/file_io.h"
#include "bin/host/local_server_control.h"

#define RESULT_PREFIX "moment "

/*
 * Return true if PostgreSQL accepts the text as recovery_target_time.  We use "postgres -C", which
 * validates all settings.  The server's datestyle is not known yet, so any field order is accepted.
 */
bool
target_time_is_valid(const char *text)
{
	static const char *const styles[] = {"datestyle=ISO, MDY", "datestyle=ISO, DMY",
	"datestyle=ISO, YMD"};
	bool		valid = false;

	for (size_t i = 0; i < lengthof(styles) && !valid; i++)
	{
		const char *arguments[] = {program("postgres"), "-C", "recovery_target_time", "-D", "/",
			"-c", "config_file=/dev/null", "-c", styles[i], "-c",
		psprintf("recovery_target_time=%s", text), NULL};

		valid = ask_program(arguments, NULL);
	}
	return valid;
}

/*
 * Return a shell command that makes a single-user server in "directory" print the time in UTC,
 * preceded by RESULT_PREFIX.
 */
static char *
build_conversion_command(const char *text, const char *const *settings, const char *directory)
{
	PQExpBuffer command = createPQExpBuffer();

	appendPQExpBufferStr(command, "echo \"COPY (SELECT '" RESULT_PREFIX "' || to_char("
						 "current_setting('recovery_target_time')::timestamptz AT TIME ZONE 'UTC',"
						 " 'YYYY-MM-DD HH24:MI:SS.US')) TO STDOUT\" | ");
	appendShellString(command, program("postgres"));
	appendPQExpBufferStr(command, " --single -D ");
	appendShellString(command, directory);
	for (; *settings != NULL; settings++)
	{
		appendPQExpBufferStr(command, " -c ");
		appendShellString(command, *settings);
	}
	appendPQExpBufferStr(command, " -c ");
	appendShellString(command, psprintf("recovery_target_time=%s", text));
	appendPQExpBufferStr(command, " postgres 2>/dev/null");
	return command->data;
}

/* Output callback: copy the text after RESULT_PREFIX, if the line has it, to the char * at "arg". */
static bool
extract_timestamp(const char *line, void *arg)
{
	const char *found = strstr(line, RESULT_PREFIX);	/* may follow the single-user prompt */

	if (found != NULL)
		*(char **) arg = pg_strdup(found + strlen(RESULT_PREFIX));
	return true;
}

/*
 * Convert a time to UTC in pg_waldump's format without the zone, such as "2026-12-31
 * 22:59:00.000000".  Logs an error and returns NULL on failure.
 *
 * "settings" is a NULL-terminated array of the NAME=VALUE settings that affect parsing.  A
 * temporary instance is created in "directory" and removed again.
 */
char *
target_time_to_utc(const char *text, const char *const *settings, const char *directory)
{
	const char *make[] = {program("initdb"), "-D", directory, "-A", "trust", "--no-sync",
	"--no-locale", "--no-instructions", NULL};
	char	   *timestamp = NULL;

	(void) remove_tree(directory);
	if (run_program(make, NULL, NULL))
	{
		const char *convert[] = {"/bin/sh", "-c",
		build_conversion_command(text, settings, directory), NULL};

		(void) hear_program(convert, extract_timestamp, &timestamp);
		if (timestamp == NULL && !interrupted())
			pg_log_error("\"%s\" is not a valid time", text);
	}
	(void) remove_tree(directory);
	return timestamp;
}

/*
 * Return a timestamp in the format of target_time_to_utc(), moved back by the given number of
 * seconds.
 */
char *
target_time_subtract_seconds(const char *timestamp, int seconds)
{
	struct tm	utc = {0};
	time_t		at;
	char		text[64];

	if (sscanf(timestamp, "%d-%d-%d %d:%d:%d", &utc.tm_year, &utc.tm_mon, &utc.tm_mday,
			   &utc.tm_hour, &utc.tm_min, &utc.tm_sec) != 6)
		return pg_strdup(timestamp);
	utc.tm_year -= 1900;
	utc.tm_mon--;
	at = timegm(&utc) - seconds;
	(void) strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", gmtime(&at));
	return psprintf("%s%s", text, timestamp + strcspn(timestamp, "."));
}
