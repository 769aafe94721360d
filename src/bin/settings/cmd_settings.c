/*
 * cmd_settings.c
 *	  pg_quorum settings: show and change cluster-wide settings.
 *
 * Every reachable member validates new values before any of them is set on the leader.  The servers
 * then update their own postgresql.auto.conf; a member that is down does so when it rejoins (see
 * src/features/settings).  If a parameter needs a restart, a rolling restart follows.
 */
#include "settings_hba_restart.h"
#include "offline_settings_repair.h"
#include "bin/host/member_config_files.h"

#define RESETS_MAX			32
#define ALL_ROLES			"all roles"	/* names a setting of ALTER ROLE ALL */
#define ALIGNED_WIDTH_MAX	50	/* longer settings do not widen the other rows of the list */
#define SETTING_TEST_MS		1000	/* the leader runs a trial start for each setting */

/* The change requested on the command line. */
typedef struct Change
{
	Settings	settings;
	const char *resets[RESETS_MAX];
	int			reset_count;
	const char *member;			/* member to change; NULL for all */
	bool		yes;
	bool		restarts;		/* do a rolling restart if the change needs one */
} Change;

static const char help[] =
"pg_quorum settings: show or change cluster-wide settings.\n\n"
"Usage:\n  pg_quorum settings [connection options]\n"
"  pg_quorum settings NAME=VALUE... [--member=NAME] [--yes] [connection options]\n"
"  pg_quorum settings --file=FILE [--member=NAME] [--yes] [connection options]\n"
"  pg_quorum settings --reset=NAME [--member=NAME] [--yes] [connection options]\n"
"  pg_quorum settings --own -D DIRECTORY\n\n"
"A setting can also be written as in postgresql.conf: \"search_path = 'app, public'\".\n\n"
"  -f, --file=FILE        read settings in the syntax of postgresql.conf; - is standard input\n"
"      --member=NAME      change only this member; overrides the cluster-wide value\n"
"      --reset=NAME       remove this setting; may be repeated\n"
"      --own              remove cluster-wide settings and rules from the files of the\n"
"                         server in -D; works even if that server rejects all clients\n"
"      --no-restart       do not restart members; run \"restart --pending\" later\n"
"  -y, --yes              do not ask for confirmation\n\n"
COMMON_HELP
"\nWithout arguments, the command lists the settings, and the members that have not applied them.\n"
"Changes need a superuser: use -D on a member's host, or name one with -U.\n\n"
"Exit codes: 0 success, 1 refused or not applied on a member, 2 no leader,\n"
"3 no member reachable, 4 invalid options.\n";

/*
 * Build a query for the settings in "rows" (a table or subquery) and their state on this member.
 * For a parameter that pg_quorum itself forces to another value, regardless of the configuration
 * files, the state becomes "keeps <value>" (src/pg/base/guc.c).  "exceptions" lists the roles and
 * databases that have a value of their own.
 */
#define WITH_OVERRIDE_STATE(rows) \
"SELECT name, member, value, CASE WHEN state IN ('applied', 'overridden')" \
" AND kept OPERATOR(pg_catalog.<>) value THEN pg_catalog.concat('keeps ', kept) ELSE state END AS state," \
" (SELECT string_agg(coalesce(nullif(concat_ws(' in ', 'role ' || rolname, 'database ' || datname), '')," \
"  '" ALL_ROLES "'), ', ' ORDER BY setrole, setdatabase) FROM pg_db_role_setting" \
"  LEFT JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase," \
"  unnest(setconfig) AS c WHERE starts_with(lower(c), lower(name) || '=')) AS exceptions" \
" FROM " rows " LEFT JOIN (SELECT name, pg_catalog.current_setting(name) AS kept" \
" FROM pg_catalog.pg_settings WHERE source OPERATOR(pg_catalog.=) 'override'" \
" AND context OPERATOR(pg_catalog.<>) 'postmaster') AS managed USING (name)" \
" ORDER BY name, member NULLS FIRST"

/*
 * Subquery for the cluster-wide settings and their state on a delayed standby.  Such a standby
 * cannot lower a limit such as max_connections while the old WAL that it is replaying requires a
 * higher value.  A restart would not help then, so the state is "replays with <value>" instead of
 * "needs restart" (see src/features/rolling_restart/restart_plan_funcs.c).
 */
#define DELAYED_STANDBY_ROWS \
"(SELECT name, member, value, CASE WHEN state = 'needs restart' AND source <> 'command line'" \
" AND NOT name = ANY (string_to_array(coalesce(quorum.get_restart_reason(), ''), ', '))" \
" THEN 'replays with ' || setting ELSE state END AS state" \
" FROM (SELECT *, CASE WHEN member = current_setting('quorum.node_name') OR member IS NULL" \
"  AND name NOT IN (SELECT name FROM common WHERE member = current_setting('quorum.node_name'))" \
"  THEN quorum.get_setting_state(name, value) END AS state FROM common) AS given" \
" LEFT JOIN pg_settings USING (name)) AS late"

static const MemberValuesQuery settings_query = {
	.table_sql = WITH_OVERRIDE_STATE("quorum.settings"),
	.delayed_sql = WITH_OVERRIDE_STATE(DELAYED_STANDBY_ROWS)
};

/* ---- showing settings ---- */

/*
 * Print one setting and the members on which it is not in effect.  Returns false if a member has a
 * different value.  If "restarted" is true, meaning that a rolling restart has just finished, also
 * returns false if a member still needs a restart.
 */
static bool
print_setting_row(const Survey *survey, const MemberValues *states, const PGresult *rows, int row,
				  int width, bool restarted)
{
	const char *name = result_field(rows, row, "name");
	const char *member = result_field(rows, row, "member");
	const char *restart = member_settings_list_members_in_state(survey, states, rows, row, "needs restart");
	const char *differs = member_settings_list_members_in_state(survey, states, rows, row, "differs");
	const char *behind = member_settings_list_members_in_state(survey, states, rows, row, "behind");
	const char *overridden =
		member_settings_list_members_in_state(survey, states, rows, row, "overridden");
	const char *keeps = member_settings_find_state_by_prefix(survey, states, rows, row, "keeps ");
	const char *replays = member_settings_find_state_by_prefix(survey, states, rows, row, "replays with ");
	char	   *setting = psprintf("%s = %s", name, result_field(rows, row, "value"));

	printf(" %-*s  %-12s", width, setting, member != NULL ? member : "all");
	if (restart != NULL)
		printf(restarted ? " not applied on %s" : " after a restart of %s", restart);
	if (differs != NULL)
		printf("%s differs on %s", restart != NULL ? ";" : "", differs);
	if (behind != NULL)
		printf("%s not yet applied on %s", restart != NULL || differs != NULL ? ";" : "", behind);
	if (keeps != NULL)
		printf(" %s on %s, because pg_quorum manages it", keeps + strlen("keeps "),
			   member_settings_list_members_in_state(survey, states, rows, row, keeps));
	if (replays != NULL)
		printf("%s %s on %s, which needs that value to replay older WAL", restart != NULL || differs != NULL || behind != NULL ? ";" : "",
			   replays + strlen("replays with "),
			   member_settings_list_members_in_state(survey, states, rows, row, replays));
	if (overridden != NULL)
		printf("%s overridden on %s",
			   restart != NULL || differs != NULL || behind != NULL || replays != NULL ? ";" : "",
			   overridden);
	if (result_field(rows, row, "exceptions") != NULL)
		printf(" (set separately for %s)", result_field(rows, row, "exceptions"));
	puts("");
	return differs == NULL && overridden == NULL && (restart == NULL || !restarted);
}

/*
 * If a member's configuration files have a different value for this setting, print the commands
 * that resolve the difference.
 */
static void
print_drift_hint(const Survey *survey, const MemberValues *states, const PGresult *rows, int row)
{
	const char *name = result_field(rows, row, "name");
	const char *member = result_field(rows, row, "member");
	const char *differs = member_settings_list_members_in_state(survey, states, rows, row, "differs");
	const char *value;

	if (differs == NULL)
		return;
	value = shell_quote_word(psprintf("%s=%s", name, result_field(rows, row, "value")));
	printf("\n %s has a different value of %s in its configuration files. To apply the "
		   "cluster-wide value:\n   %s\n", differs, name,
		   command_line_for_hint(psprintf("settings %s%s%s%s", member != NULL ? "--member=" : "",
										  member != NULL ? member : "", member != NULL ? " " : "",
										  value)));
	if (member == NULL)
		printf(" To keep the member's value: %s\n",
			   command_line_for_hint(psprintf("settings --member=NAME %s=VALUE", name)));
}

/* If this setting is overridden on a member, print the source and the remedy. */
static void
print_override_hint(const Survey *survey, const MemberValues *states, const PGresult *rows, int row)
{
	const char *name = result_field(rows, row, "name");
	const char *exceptions = result_field(rows, row, "exceptions");
	const char *members = member_settings_list_members_in_state(survey, states, rows, row, "overridden");

	if (members != NULL && exceptions != NULL && strstr(exceptions, ALL_ROLES) == exceptions)
		printf("\n A setting for all roles overrides %s. Run on the leader: ALTER ROLE ALL RESET %s\n", name, name);
	else if (members != NULL)
		printf("\n The command line of %s overrides %s. Remove the setting there, then stop and start "
			   "the server.\n", members, name);
}

/*
 * Print all cluster-wide settings with their state on the members.  Returns the exit code, which is
 * EXIT_DEGRADED if a responding member deviates or lags behind, or if no member responded.
 */
static int
print_settings(const Survey *survey, const MemberValues *states, bool restarted)
{
	const PGresult *rows = member_settings_reference_rows(survey, states);
	bool		everywhere = true;
	int			width = 0;

	if (rows == NULL)
		return EXIT_DEGRADED;
	if (PQntuples(rows) == 0)
		puts("there are no cluster-wide settings");
	for (int i = 0; i < PQntuples(rows); i++)
	{
		int			length = (int) (strlen(result_field(rows, i, "name")) + strlen(" = ") +
									strlen(result_field(rows, i, "value")));

		if (length <= ALIGNED_WIDTH_MAX)
			width = Max(width, length);
	}
	for (int i = 0; i < PQntuples(rows); i++)
		everywhere &= print_setting_row(survey, states, rows, i, width, restarted);
	for (int i = 0; i < PQntuples(rows); i++)
	{
		print_drift_hint(survey, states, rows, i);
		print_override_hint(survey, states, rows, i);
	}
	everywhere &= member_settings_warn_silent_or_lagging(survey, states);
	return everywhere ? EXIT_FINE : EXIT_DEGRADED;
}

/* ---- changing settings ---- */

/*
 * Have each affected member check that it could start with the new values.  Returns false after
 * printing an error.
 */
static bool
validate_change_on_members(const Survey *survey, const Change *change)
{
	const char *values[] = {build_array_literal(change->settings.names, change->settings.count),
	build_array_literal(change->settings.values, change->settings.count)};

	/* Allow resetting the leftover values of a member that has been removed. */
	if (change->member != NULL && survey_find_member(survey, change->member) == NULL)
		return change->settings.count == 0 || report_unknown_member(change->member);
	return validate_on_members(survey, change->member, "SELECT quorum.settings_try($1, $2)", 2, values);
}

/*
 * Return true if the change sets or resets a parameter that takes effect only at server start.  The
 * server that the user has named is usually the nearest one.
 */
static bool
change_needs_restart(const Survey *survey, const Change *change)
{
	const Endpoint *named = &survey->endpoints.list[0];
	const char *names[] = {build_array_literal(change->settings.names, change->settings.count),
	build_array_literal(change->resets, change->reset_count)};

	return query_value(named->error == NULL ? named->conn : survey->reference->conn,
					   "SELECT name FROM pg_settings, unnest($1::text[] || $2::text[]) AS given"
					   " WHERE context = 'postmaster' AND lower(name) = lower(given)",
					   2, names, survey->spec->timeout_ms) != NULL;
}

static bool
confirm_change(const Change *change)
{
	const char *where = change->member != NULL ? change->member : "every member";

	for (int i = 0; i < change->settings.count; i++)
		printf("  %s = %s on %s\n", change->settings.names[i], change->settings.values[i], where);
	for (int i = 0; i < change->reset_count; i++)
		printf("  %s: reset on %s\n", change->resets[i], where);
	if (change->restarts)
		printf("  Then %s, because the change needs a restart.\n", change->member != NULL ?
			   "this member restarts" : "the members restart one at a time, the leader last");
	return change->yes || ask_yes("Make these changes?");
}

/*
 * Return true if resetting this parameter can be skipped because it has no cluster-wide value.  As
 * with ALTER SYSTEM RESET, repeating a reset is not an error.
 *
 * Returns false for an invalid parameter name, so that the caller attempts the reset and the server
 * reports the error.  Any name with a prefix unknown to the server, such as "app.user", counts as
 * valid.
 */
static bool
is_reset_redundant(PGconn *leader, const char *name, const char *member, int timeout_ms)
{
	static const char sql[] =
		"SELECT FROM quorum.settings WHERE pg_catalog.lower(name) OPERATOR(pg_catalog.=) pg_catalog.lower($1)"
		" AND coalesce(member, '') OPERATOR(pg_catalog.=) coalesce($2, '') UNION ALL"
		" SELECT WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_settings"
		"  WHERE pg_catalog.lower(name) OPERATOR(pg_catalog.=) pg_catalog.lower($1))"
		" AND (pg_catalog.strpos($1, '.') OPERATOR(pg_catalog.=) 0 OR EXISTS (SELECT FROM pg_catalog.pg_settings"
		"  WHERE pg_catalog.split_part(name, '.', 1) OPERATOR(pg_catalog.=)"
		"   pg_catalog.lower(pg_catalog.split_part($1, '.', 1))))";
	const char *values[] = {name, member};
	PGresult   *result = query_checked(leader, sql, 2, values, timeout_ms);
	bool		unset = result != NULL && PQntuples(result) == 0;

	PQclear(result);
	return unset;
}

/*
 * Return true if, according to "states", the parameter already has this cluster-wide value and no
 * member deviates from it.  A NULL value asks whether the parameter has no cluster-wide value.
 */
static bool
is_already_set(const Survey *survey, const MemberValues *states, const char *member,
			   const char *name, const char *value)
{
	const PGresult *rows = member_settings_reference_rows(survey, states);

	for (int i = 0; rows != NULL && i < PQntuples(rows); i++)
	{
		const char *scope = result_field(rows, i, "member");

		if (pg_strcasecmp(result_field(rows, i, "name"), name) == 0 &&
			strcmp(scope != NULL ? scope : "", member != NULL ? member : "") == 0)
			return value != NULL && strcmp(result_field(rows, i, "value"), value) == 0 &&
				member_settings_list_members_in_state(survey, states, rows, i, "differs") == NULL;
	}
	return rows != NULL && value == NULL;
}

/* Print which parameters a committed change has affected.  "before" is the state before it. */
static void
print_changed_names(const Survey *survey, const MemberValues *before, const Change *change)
{
	int			changed = 0;

	for (int i = 0; i < change->settings.count + change->reset_count; i++)
	{
		bool		reset = i >= change->settings.count;
		const char *name = reset ? change->resets[i - change->settings.count] :
			change->settings.names[i];
		const char *value = reset ? NULL : change->settings.values[i];

		if (!is_already_set(survey, before, change->member, name, value))
			printf("%s%s", changed++ == 0 ? "changed: " : ", ", name);
	}
	puts(changed > 0 ? "" : "nothing changed: the settings already had these values");
}

/* Warn for each witness if the change affects a setting that witnesses have in witness.conf. */
static void
warn_about_witness_settings(const Survey *survey, const Change *change)
{
	for (int i = 0; change->member == NULL && i < change->settings.count + change->reset_count; i++)
	{
		const char *name = i < change->settings.count ? change->settings.names[i] :
			change->resets[i - change->settings.count];

		if (pg_strcasecmp(name, "quorum.lease_duration") != 0 && pg_strcasecmp(name, "quorum.death_proof") != 0)
			continue;
		for (int m = 0; m < survey->count; m++)
		{
			if (strcmp(survey->members[m].kind, "witness") != 0)
				continue;
			pg_log_warning("witness \"%s\" does not receive the cluster-wide setting %s", survey->members[m].name, name);
			pg_log_warning_hint("Set %s in its witness.conf too.", strchr(name, '.') + 1);
		}
	}
}

/*
 * Apply all new values and resets in one transaction on the leader.  Without resets, that is a
 * single statement.  Returns false after printing an error.
 */
static bool
commit_change(PGconn *leader, const Change *change, int timeout_ms)
{
	const char *settings[] = {build_array_literal(change->settings.names, change->settings.count),
	build_array_literal(change->settings.values, change->settings.count), change->member};
	bool		done = change->reset_count == 0 || query_command(leader, "BEGIN", 0, NULL, timeout_ms);

	if (done && change->settings.count > 0)
		done = leader_make_change(leader, "SELECT quorum.settings_set(name, value, $3)"
								  " FROM unnest($1::text[], $2::text[]) AS given(name, value)", 3, settings, timeout_ms);
	for (int i = 0; done && i < change->reset_count; i++)
	{
		const char *reset[] = {change->resets[i], change->member};

		if (is_reset_redundant(leader, reset[0], change->member, timeout_ms))
			printf("%s is not set%s%s\n", reset[0], change->member != NULL ? " for " : "",
				   change->member != NULL ? change->member : "");
		else
			done = leader_make_change(leader, "SELECT quorum.settings_set($1, NULL, $2)", 2, reset, timeout_ms);
	}
	return done &&
		(change->reset_count == 0 || leader_make_change(leader, "COMMIT", 0, NULL, timeout_ms));
}

/*
 * Wait for any running rolling restart, then restart the members that have changes pending.
 * Returns the exit code.
 */
static int
restart_pending_members(const CommonOptions *common, Survey *survey)
{
	RestartRequest restart = {.count = 0};

	if (restart_wait_for_running_plan(&survey) != EXIT_FINE)
		return EXIT_INTERRUPTED;
	puts("Restarting the members that have pending changes:");
	if (!restart_add_pending_members(&restart, survey))
		return EXIT_DEGRADED;
	return restart.count > 0 ?
		restart_requested_then_still_pending(common, survey, &restart) : EXIT_FINE;
}

/*
 * Validate, confirm and commit the change, if there is one, and restart members as needed.  Then
 * print the settings and return the exit code.
 */
static int
show_or_change_settings(const CommonOptions *common, Change *change)
{
	bool		changes = change->settings.count + change->reset_count > 0;
	Survey	   *survey = !changes ? survey_collect_or_exit(common) :
		leader_survey_before_change(common, change->yes ? settings_query.table_sql : NULL);
	MemberValues states;
	PGconn	   *leader;
	int			code = EXIT_DEGRADED;

	if (!changes)
	{
		member_settings_poll_until_converged(survey, &settings_query, 0, &states);
		return print_settings(survey, &states, false);
	}
	settings_warn_about_unknown(&change->settings, survey->reference->conn);
	change->restarts = change->restarts && change_needs_restart(survey, change);
	if (!validate_change_on_members(survey, change) || !confirm_change(change))
		return EXIT_DEGRADED;
	leader = leader_connect_for_admin_functions(common, &code);
	if (leader == NULL)
		return code;
	member_settings_poll_until_converged(survey, &settings_query, 0, &states);
	if (!commit_change(leader, change,
					   change_timeout_ms(survey) + change->settings.count * SETTING_TEST_MS))
		return EXIT_DEGRADED;
	PQfinish(leader);
	print_changed_names(survey, &states, change);
	warn_about_witness_settings(survey, change);
	member_settings_poll_until_converged(survey, &settings_query, APPLY_TIMEOUT_MS, &states);
	if (change->restarts)
	{
		code = restart_pending_members(common, survey);
		if (code != EXIT_FINE)
			return code;
		survey = survey_recollect_from_known_servers(survey);
		member_settings_poll_until_converged(survey, &settings_query, APPLY_TIMEOUT_MS, &states);
	}
	return print_settings(survey, &states, change->restarts);
}

static bool
parse_reset_option(const Option *option, char *value)
{
	Change	   *change = option->target;

	if (change->reset_count == RESETS_MAX)
		return refuse("--reset can be given at most %d times", NULL, RESETS_MAX);
	change->resets[change->reset_count++] = value;
	return true;
}

/* Option handler for --file: append the settings in the file to the Settings at option->target. */
static bool
parse_file_option(const Option *option, char *path)
{
	Settings   *settings = option->target;
	int			count = settings->count;

	settings_add_from_file_text(settings, read_input_file_or_exit(path), path);
	return settings->count > count || refuse("file \"%s\" contains no settings", NULL, path);
}

/*
 * Run "pg_quorum settings".  Returns the exit code.
 */
int
cmd_settings(int argc, char **argv)
{
	CommonOptions common = {.configures_members = true};
	Change		change = {0};
	bool		no_restart = false;
	bool		own = false;
	const Option options[] = {
		COMMON_OPTIONS(&common),
		REPEATABLE("file", 'f', parse_file_option, &change.settings),
		TEXT_ONCE("member", 0, &change.member),
		REPEATABLE("reset", 0, parse_reset_option, &change),
		FLAG("no-restart", 0, &no_restart),
		FLAG("own", 0, &own),
		FLAG("yes", 'y', &change.yes),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, ANY_ARGUMENTS);
	change.restarts = !no_restart;
	while (optind < argc)
		settings_add_from_assignment(&change.settings, argv[optind++]);
	change.settings = settings_without_overridden(&change.settings);
	if (change.member != NULL && change.settings.count + change.reset_count == 0)
		return refuse_usage("settings", "nothing to change on \"%s\"", NULL, change.member);
	if (own && (common.directory == NULL || change.settings.count + change.reset_count > 0))
		return refuse_usage("settings", "--own requires -D, and cannot be combined with other changes", NULL);
	return own ? remove_cluster_wide_config_from_datadir(common.directory) :
		show_or_change_settings(&common, &change);
}
