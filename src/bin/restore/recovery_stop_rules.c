/*
 * recovery_stop_rules.c
 *	  Resolve a recovery target, and decide whether recovery stops at a given WAL record.
 *
 * The decisions must match PostgreSQL's recoveryStopsBefore() and recoveryStopsAfter() in
 * xlogrecovery.c.
 */
#include "archive_scan.h"

#include <ctype.h>

#include "target_time.h"

#define LSN_DIGITS	8			/* maximum hex digits on each side of the slash */

/*
 * Names of PostgreSQL's recovery target settings.  The first five are indexed by TargetKind.  The
 * last two apply to all kinds of target.
 */
const char *const recovery_target_settings[] = {
	"recovery_target", "recovery_target_time", "recovery_target_lsn", "recovery_target_name",
	"recovery_target_xid", "recovery_target_inclusive", "recovery_target_timeline", NULL
};

/*
 * Return true if "name" is in recovery_target_settings, ignoring case.
 */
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

/*
 * Return the recovery target setting that a value of --until stands for, depending on whether it
 * looks like an LSN, a time or a restore point name.  Returns NULL if the value is empty or
 * invalid; an invalid value is logged.
 */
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
	pg_log_error("\"%s\" is not a valid time", until);
	pg_log_error_hint("Use a form such as 2026-12-31 23:59:00+01, or 2026-12-31 23:59:00 Europe/Helsinki.");
	return NULL;
}

/* ---- resolving the target ---- */

/*
 * Return true if PostgreSQL would parse the value as boolean false.  Like parse_bool(), we accept
 * any unambiguous prefix.
 */
static bool
is_false_value(const char *value)
{
	size_t		length = strlen(value);

	return length > 0 && (strcmp(value, "0") == 0 || pg_strncasecmp(value, "false", length) == 0 ||
						  pg_strncasecmp(value, "no", length) == 0 ||
						  (length > 1 && pg_strncasecmp(value, "off", length) == 0));
}

/* Parse the value of an XID or LSN target.  Logs an error and returns false for an invalid LSN. */
static bool
parse_target_value(RecoveryTarget *target)
{
	if (target->kind == TARGET_XID)
		target->xid = (uint32) strtoull(target->value, NULL, 0);
	else if (target->kind == TARGET_LSN)
	{
		if (!is_lsn(target->value) || strcspn(target->value, "/") > LSN_DIGITS ||
			strlen(strchr(target->value, '/') + 1) > LSN_DIGITS)
			return refuse("\"%s\" is not a valid LSN", NULL, target->value);
		target->lsn = pgq_parse_lsn(target->value);
	}
	else if (target->kind != TARGET_TIME)
		target->exclusive = false;	/* PostgreSQL ignores recovery_target_inclusive there */
	return true;
}

/*
 * Fill in *target from the "requested" settings (options and --set) and, for the rest, from the
 * configuration, which we look up with read(name, arg).  A requested target replaces a configured
 * one of any kind.
 *
 * Logs an error and returns false if there is more than one target or its value is invalid.
 */
bool
target_resolve(RecoveryTarget *target, const Settings *requested,
			   const char *(*read) (const char *name, void *arg), void *arg)
{
	const char *inclusive = settings_get(requested, "recovery_target_inclusive");
	bool		replaced = false;

	*target = (RecoveryTarget) {.kind = TARGET_NONE, .value = ""};
	for (int kind = 0; kind < TARGET_NONE; kind++)
		replaced |= settings_get(requested, recovery_target_settings[kind]) != NULL;
	for (int kind = 0; kind < TARGET_NONE; kind++)
	{
		const char *value = replaced ?
			settings_get(requested, recovery_target_settings[kind]) :
			read(recovery_target_settings[kind], arg);

		if (value == NULL || value[0] == '\0')
			continue;
		if (target->kind != TARGET_NONE)
			return refuse("more than one recovery target is set: %s and %s",
						  NULL, recovery_target_settings[target->kind],
						  recovery_target_settings[kind]);
		target->kind = (TargetKind) kind;
		target->value = value;
	}
	target->exclusive = is_false_value(inclusive != NULL ? inclusive :
									   read("recovery_target_inclusive", arg));
	target->timeline = settings_get(requested, "recovery_target_timeline");
	if (target->timeline == NULL)
		target->timeline = read("recovery_target_timeline", arg);
	return parse_target_value(target);
}

/*
 * Describe the target for messages, for example "just before 0/5016F90 on timeline 1".  Returns ""
 * for a recovery to the end of the latest timeline.
 */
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
 * Append the settings that make PostgreSQL stop recovery at this target.
 *
 * We set the other recovery_target* kinds to empty, to override other configuration files.  The
 * empty assignments must come first: once one target is set, PostgreSQL rejects any assignment to
 * another kind, even an empty one.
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

/* ---- stopping at a record ---- */

/*
 * Return true if recovery stops before applying this record, as in recoveryStopsBefore().  Many
 * transactions can have the same timestamp: an exclusive time target stops before the first of
 * them, an inclusive one after the last.
 */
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

/*
 * Return true if recovery stops after applying this record, as in recoveryStopsAfter().
 */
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
