/*
 * recovery_target.c
 *	  Where a recovery is to end, and whether it ends at a record, as PostgreSQL decides it.
 *
 * The decisions are those of recoveryStopsBefore() and recoveryStopsAfter() in xlogrecovery.c.
 */
#include "archive_end.h"

#include <ctype.h>

#include "target_time.h"

#define LSN_DIGITS	8			/* on each side, at most */

/* In the order of TargetKind; what is behind them belongs to each of them. */
const char *const recovery_target_settings[] = {
	"recovery_target", "recovery_target_time", "recovery_target_lsn", "recovery_target_name",
	"recovery_target_xid", "recovery_target_inclusive", "recovery_target_timeline", NULL
};

bool
is_recovery_target_setting(const char *name)
{
	for (int i = 0; recovery_target_settings[i] != NULL; i++)
	{
		if (pg_strcasecmp(name, recovery_target_settings[i]) == 0)
			return true;
	}
	return false;
}

static bool
is_lsn(const char *text)
{
	static const char digits[] = "0123456789ABCDEFabcdef";
	size_t		high = strspn(text, digits);

	return high > 0 && text[high] == '/' && text[high + 1] != '\0' &&
		strspn(text + high + 1, digits) == strlen(text + high + 1);
}

const char *
target_setting_for_argument(const char *until)
{
	if (until[0] == '\0' || !check_no_newline("the target", until))
		return NULL;
	if (is_lsn(until))
		return recovery_target_settings[TARGET_LSN];
	if (!isdigit((unsigned char) until[0]) || strchr(until, ':') == NULL)
		return recovery_target_settings[TARGET_NAME];
	if (target_time_is_valid(until))
		return recovery_target_settings[TARGET_TIME];
	pg_log_error("\"%s\" is not a time", until);
	pg_log_error_hint("Write 2026-12-31 23:59:00+01, or 2026-12-31 23:59:00 Europe/Helsinki.");
	return NULL;
}

/* ---- what was asked for ------------------------------------------------------------------- */

/* The last one counts; NULL = nothing was. */
static const char *
get_requested_value(const Settings *requested, const char *name)
{
	for (int i = requested->count - 1; i >= 0; i--)
	{
		if (pg_strcasecmp(requested->names[i], name) == 0)
			return requested->values[i];
	}
	return NULL;
}

/* As PostgreSQL reads a boolean: any beginning of a word that is no other's. */
static bool
is_false_value(const char *value)
{
	size_t		length = strlen(value);

	return length > 0 && (strcmp(value, "0") == 0 || pg_strncasecmp(value, "false", length) == 0 ||
						  pg_strncasecmp(value, "no", length) == 0 ||
						  (length > 1 && pg_strncasecmp(value, "off", length) == 0));
}

static bool
parse_target_value(RecoveryTarget *target)
{
	uint32		high;
	uint32		low;

	if (target->kind == TARGET_XID)
		target->xid = (uint32) strtoull(target->value, NULL, 0);
	if (target->kind == TARGET_LSN)
	{
		if (!is_lsn(target->value) || strcspn(target->value, "/") > LSN_DIGITS ||
			strlen(strchr(target->value, '/') + 1) > LSN_DIGITS ||
			sscanf(target->value, "%X/%X", &high, &low) != 2)
			return refuse("\"%s\" is not an LSN", NULL, target->value);
		target->lsn = (uint64) high << 32 | low;
	}
	if (!target->exclusive || target->kind == TARGET_TIME || target->kind == TARGET_LSN ||
		target->kind == TARGET_XID)
		return true;
	/* to PostgreSQL the setting means nothing then */
	target->exclusive = false;
	return true;
}

bool
target_resolve(RecoveryTarget *target, const Settings *requested,
			const char *(*read) (const char *name, void *arg), void *arg)
{
	const char *inclusive = get_requested_value(requested, "recovery_target_inclusive");
	bool		replaced = false;

	*target = (RecoveryTarget) {.kind = TARGET_NONE, .value = ""};
	for (int kind = 0; kind < TARGET_NONE; kind++)
		replaced |= get_requested_value(requested, recovery_target_settings[kind]) != NULL;
	for (int kind = 0; kind < TARGET_NONE; kind++)
	{
		const char *value = replaced ? get_requested_value(requested, recovery_target_settings[kind]) :
			read(recovery_target_settings[kind], arg);

		if (value == NULL || value[0] == '\0')
			continue;
		if (target->kind != TARGET_NONE)
			return refuse("there is more than one target: %s and %s",
						  NULL, recovery_target_settings[target->kind], recovery_target_settings[kind]);
		target->kind = (TargetKind) kind;
		target->value = value;
	}
	target->exclusive = is_false_value(inclusive != NULL ? inclusive :
							   read("recovery_target_inclusive", arg));
	target->timeline = get_requested_value(requested, "recovery_target_timeline");
	if (target->timeline == NULL)
		target->timeline = read("recovery_target_timeline", arg);
	return parse_target_value(target);
}

char *
target_describe(const RecoveryTarget *target)
{
	static const char *const what[] = {"the end of the backup", "", "", "", "transaction "};
	bool		has_value = target->kind != TARGET_NONE && target->kind != TARGET_IMMEDIATE;
	bool		latest = target->timeline[0] == '\0' || strcmp(target->timeline, "latest") == 0;

	return psprintf("%s%s%s%s%s", target->exclusive ? "just before " : "",
					target->kind != TARGET_NONE ? what[target->kind] : "",
					has_value ? target->value : "",
					latest ? "" : target->kind == TARGET_NONE ? "the end of timeline " :
					" on timeline ", latest ? "" : target->timeline);
}

/*
 * All kinds are written, for another file may have one.  The empty ones come first: to PostgreSQL a
 * second kind is an error even when it is set to nothing.
 */
void
target_add_settings(const RecoveryTarget *target, Settings *settings)
{
	for (int kind = 0; kind < TARGET_NONE; kind++)
	{
		if (kind != (int) target->kind)
			settings_add(settings, recovery_target_settings[kind], "");
	}
	if (target->time != NULL)
		settings_add(settings, recovery_target_settings[TARGET_TIME], psprintf("%s+00", target->time));
	else if (target->kind != TARGET_NONE)
		settings_add(settings, recovery_target_settings[target->kind], target->value);
	settings_add(settings, "recovery_target_inclusive", target->exclusive ? "off" : "on");
	if (target->timeline[0] != '\0')
		settings_add(settings, "recovery_target_timeline", target->timeline);
}

/* ---- a record ------------------------------------------------------------------------------- */

/* Many transactions may have ended at one moment: before the first, or behind the last of them. */
bool
target_stops_before(const RecoveryTarget *target, const WalRecordInfo *record)
{
	int			order;

	if (target->kind == TARGET_LSN)
		return target->exclusive && record->lsn >= target->lsn;
	if (record->time == NULL)
		return false;
	if (target->kind == TARGET_XID)
		return target->exclusive && record->xid == target->xid;
	if (target->kind != TARGET_TIME)
		return false;
	order = strcmp(record->time, target->time);
	return target->exclusive ? order >= 0 : order > 0;
}

bool
target_stops_after(const RecoveryTarget *target, const WalRecordInfo *record)
{
	if (target->kind == TARGET_NAME)
		return record->restore_point != NULL && strcmp(record->restore_point, target->value) == 0;
	if (target->exclusive)
		return false;
	return (target->kind == TARGET_LSN && record->lsn >= target->lsn) ||
		(target->kind == TARGET_XID && record->time != NULL && record->xid == target->xid);
}
