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

#define ANSWER "moment "

/* -C prints a setting, and checks all of them; the order of day and month is not known here. */
bool
moment_is_valid(const char *text)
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
make_question(const char *text, const char *const *settings, const char *directory)
{
	PQExpBuffer command = createPQExpBuffer();

	appendPQExpBufferStr(command, "echo \"COPY (SELECT '" ANSWER "' || to_char("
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
ask(const char *question)
{
	FILE	   *output = popen(question, "r");
	char		line[1024];
	char	   *moment = NULL;

	while (output != NULL && fgets(line, sizeof(line), output) != NULL)
	{
		char	   *answer = strstr(line, ANSWER);	/* behind a prompt */

		if (answer != NULL)
			moment = pnstrdup(answer + strlen(ANSWER), strcspn(answer + strlen(ANSWER), "\n"));
	}
	if (output != NULL)
		(void) pclose(output);
	return moment;
}

char *
moment_read(const char *text, const char *const *settings, const char *directory)
{
	const char *clean[] = {"/bin/rm", "-rf", directory, NULL};
	const char *make[] = {program("initdb"), "-D", directory, "-A", "trust", "--no-sync",
	"--no-locale", "--no-instructions", NULL};
	char	   *moment = NULL;

	(void) run_program(clean, NULL, NULL);
	if (run_program(make, NULL, NULL))
	{
		moment = ask(make_question(text, settings, directory));
		if (moment == NULL && !interrupted())
			pg_log_error("\"%s\" is not a time", text);
	}
	(void) run_program(clean, NULL, NULL);
	return moment;
}

char *
moment_before(const char *moment, int seconds)
{
	struct tm	utc = {0};
	time_t		at;
	char		text[64];

	if (sscanf(moment, "%d-%d-%d %d:%d:%d", &utc.tm_year, &utc.tm_mon, &utc.tm_mday,
			   &utc.tm_hour, &utc.tm_min, &utc.tm_sec) != 6)
		return pg_strdup(moment);
	utc.tm_year -= 1900;
	utc.tm_mon--;
	at = timegm(&utc) - seconds;
	(void) strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", gmtime(&at));
	return psprintf("%s%s", text, moment + strcspn(moment, "."));
}
