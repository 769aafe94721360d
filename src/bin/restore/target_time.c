/*
 * target_time.c
 *	  Has PostgreSQL read a time as people write it.
 *
 * "2026-12-31 23:59 Europe/Helsinki" is a moment only to PostgreSQL: its parser, its zones and their
 * abbreviations are in the server alone, and a text without a zone depends on settings.  A backup
 * that was not recovered yet cannot be asked, so an empty server is made for the question.
 */
#include "target_time.h"

#include <time.h>

#include "fe_utils/string_utils.h"

#include "bin/host/local.h"

#define RESULT_PREFIX "moment "

/* -C prints a setting, and checks all of them; the order of day and month is not known here. */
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

static char *
run_conversion_command(const char *command)
{
	FILE	   *output = popen(command, "r");
	char		line[1024];
	char	   *timestamp = NULL;

	while (output != NULL && fgets(line, sizeof(line), output) != NULL)
	{
		char	   *answer = strstr(line, RESULT_PREFIX);	/* behind a prompt */

		if (answer != NULL)
			timestamp = pnstrdup(answer + strlen(RESULT_PREFIX), strcspn(answer + strlen(RESULT_PREFIX), "\n"));
	}
	if (output != NULL)
		(void) pclose(output);
	return timestamp;
}

char *
target_time_to_utc(const char *text, const char *const *settings, const char *directory)
{
	const char *clean[] = {"/bin/rm", "-rf", directory, NULL};
	const char *make[] = {program("initdb"), "-D", directory, "-A", "trust", "--no-sync",
	"--no-locale", "--no-instructions", NULL};
	char	   *timestamp = NULL;

	(void) run_program(clean, NULL, NULL);
	if (run_program(make, NULL, NULL))
	{
		timestamp = run_conversion_command(build_conversion_command(text, settings, directory));
		if (timestamp == NULL && !interrupted())
			pg_log_error("\"%s\" is not a time", text);
	}
	(void) run_program(clean, NULL, NULL);
	return timestamp;
}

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
