/*
 * fuzz_target.c
 *	  Fuzz target: parsing of recovery targets (src/bin/restore/recovery_stop_rules.c,
 *	  target_time.c).
 *
 * A target must survive a round trip through PostgreSQL's recovery settings.  Recovery must stop
 * either before or after the target record, never both.  A timestamp must be quoted as one shell
 * word, and any output of the server that converts it must be handled safely.
 */
#include "../../src/bin/restore/recovery_stop_rules.c"	/* NOLINT(bugprone-suspicious-include) */

#include "fuzz.h"

#include "../../src/bin/restore/target_time.c"	/* NOLINT(bugprone-suspicious-include) */

char *
program(const char *name)
{
	return psprintf("/bin dir/%s", name);
}

bool
ask_program(const char *const *arguments, char **answer)
{
	return strspn(strchr(arguments[10], '=') + 1, "0123456789-:.+ ") == strlen(strchr(arguments[10], '=') + 1);
}

bool
check_no_newline(const char *what, const char *value)
{
	return strpbrk(value, "\r\n") == NULL;
}

const char *
settings_get(const Settings *settings, const char *name)
{
	for (int i = settings->count - 1; i >= 0; i--)
		if (pg_strcasecmp(settings->names[i], name) == 0)
			return settings->values[i];
	return NULL;
}

void
settings_add(Settings *settings, const char *name, const char *value)
{
	fuzz_require(settings->count < (int) lengthof(settings->names));
	settings->names[settings->count] = name;
	settings->values[settings->count++] = value;
}

static const char *
nothing(const char *name, void *arg)
{
	return "";
}

/*
 * Split the timestamp conversion command as a shell would, and check that the text stays one word.
 */
static void
check_question(const char *text)
{
	const char *settings[] = {"datestyle=ISO, DMY", NULL};
	const char *command = build_conversion_command(text, settings, "/new");
	char	   *word[3] = {pg_malloc0(strlen(command) + 1), pg_malloc0(strlen(command) + 1),
	pg_malloc0(strlen(command) + 1)};
	size_t		length = 0;
	char		quote = '\0';

	for (const char *c = command; *c != '\0'; c++)
	{
		if (quote != '\0' ? *c == quote : *c == '\'' || *c == '"')
			quote = quote != '\0' ? '\0' : *c;
		else if (quote == '\0' && *c == ' ')
		{
			char	   *oldest = word[0];

			word[0] = word[1];
			word[1] = word[2];
			word[2] = memset(oldest, 0, strlen(command) + 1);
			length = 0;
		}
		else
			word[2][length++] = *c;
	}
	fuzz_require(quote == '\0' && strcmp(word[2], "2>/dev/null") == 0);
	fuzz_require(strcmp(word[0], psprintf("recovery_target_time=%s", text)) == 0);
}

/* Check the round trip and the stop rules of a recovery target.  Exits if the target is invalid. */
static void
check(void *until)
{
	const char *name = target_setting_for_argument(until);
	Settings	asked = {.count = 0};
	Settings	written = {.count = 0};
	RecoveryTarget		target;
	RecoveryTarget		again;
	WalRecordInfo		record;

	if (name == NULL)
		exit(1);
	settings_add(&asked, name, until);
	settings_add(&asked, "Recovery_Target_Inclusive", strlen(until) % 2 ? "of" : "true");
	if (!target_resolve(&target, &asked, nothing, NULL))
		exit(1);
	fuzz_require(is_recovery_target_setting(name) && strcmp(name, recovery_target_settings[target.kind]) == 0);
	fuzz_require(strstr(target_describe(&target), until) != NULL);
	target_add_settings(&target, &written);
	fuzz_require(target_resolve(&again, &written, nothing, NULL));
	fuzz_require(again.kind == target.kind && again.lsn == target.lsn);
	fuzz_require(again.exclusive == target.exclusive && strcmp(again.value, target.value) == 0);
	target.time = until;
	record = (WalRecordInfo) {.lsn = target.lsn, .time = until, .is_commit = true, .restore_point = until};
	fuzz_require(target.kind == TARGET_TIME ? target_stops_before(&target, &record) == target.exclusive :
				 target_stops_before(&target, &record) != target_stops_after(&target, &record));
	if (target.kind == TARGET_TIME)
		check_question(until);
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char	   *until = strndup((const char *) bytes, size);
	char	   *moment = NULL;
	bool		valid = fuzz_survives(check, until);

	(void) extract_timestamp(until, &moment);
	fuzz_require(moment == NULL || strcmp(until + strlen(until) - strlen(moment), moment) == 0);
	free(until);
	fuzz_release();
	return valid;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"2026-12-31 23:59:00+01", "0/5016F90", "FFFFFFFF/FFFFFFFF", "before the release", "12:30", "x' \"$(date)\\",
		"backend> moment 2026-12-31 22:59:00.000000"
	};

	return fuzz_text(texts, number, bytes);
}

/* Invalid inputs: a malformed time, a newline, and LSNs that are out of range. */
size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {"25:00 o'clock", "a\nb", "123456789/0", "0/123456789"};

	return fuzz_text(texts, number, bytes);
}
