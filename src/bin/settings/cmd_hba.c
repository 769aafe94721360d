/*
 * cmd_hba.c
 *	  pg_quorum hba: list, add and remove cluster-wide pg_hba.conf rules.
 *
 * Every reachable member validates a new rule before it is added on the leader.  The servers then
 * update their own pg_hba.conf; a member that is down does so when it rejoins (see
 * src/features/settings).
 */
#include "settings_hba_restart.h"

#include "bin/base/config_syntax.h"
#include "bin/base/file_io.h"
#include "shared/broadcast_limit.h"

/* The change requested on the command line. */
typedef struct HbaChange
{
	bool		adds;			/* add the rules; otherwise remove them */
	const char **rules;
	int			count;			/* 0 = only list the rules */
	bool		first;			/* place the rules before all other cluster-wide rules */
	const char *before;			/* place the rules before this one; NULL = append new rules */
} HbaChange;

static const MemberValuesQuery rules_query = {
	.table_sql = "SELECT place AS name, NULL AS member, rule AS value, state FROM quorum.hba ORDER BY place",
	.delayed_sql = "SELECT name, member, value, quorum.get_hba_state(value) AS state FROM common",
	.next_sql = "SELECT * FROM quorum.get_hidden_hba_rules()"
};

static const char help[] =
"pg_quorum hba: show or change the cluster-wide rules of pg_hba.conf.\n\n"
"Usage:\n  pg_quorum hba [list] [connection options]\n"
"  pg_quorum hba add RULE | --file=FILE [--first | --before=RULE] [connection options]\n"
"  pg_quorum hba remove RULE | --file=FILE [connection options]\n\n"
"RULE is a line of pg_hba.conf, such as \"host shop app 10.0.0.0/24 scram-sha-256\".\n\n"
"  -f, --file=FILE        read rules in the syntax of pg_hba.conf; - is standard input\n"
"      --first            place the rules before all other cluster-wide rules\n"
"      --before=RULE      place the rules before this cluster-wide rule\n\n"
COMMON_HELP
"\nCluster-wide rules are the last lines of pg_hba.conf, so a member's own lines take precedence.\n"
"A \"reject\" rule is refused if an earlier line would accept some of its clients.\n"
"Changes need a superuser: use -D on a member's host, or name one with -U.\n\n"
"Exit codes: 0 success, 1 refused or a member lacks a rule, 2 no leader,\n"
"3 no member reachable, 4 invalid options.\n";

/*
 * Print each rule and the members that lack it.  Returns the exit code, which is EXIT_DEGRADED if a
 * responding member lacks a rule or lags behind, or if no member responded.
 */
static int
print_rules(const Survey *survey, const MemberValues *states)
{
	const PGresult *rows = member_settings_reference_rows(survey, states);
	bool		everywhere = true;

	if (rows == NULL)
		return EXIT_DEGRADED;
	if (PQntuples(rows) == 0)
		puts("there are no cluster-wide access rules");
	for (int i = 0; i < PQntuples(rows); i++)
	{
		const char *differs = member_settings_list_members_in_state(survey, states, rows, i, "differs");
		const char *behind = member_settings_list_members_in_state(survey, states, rows, i, "behind");

		printf(" %s", result_field(rows, i, "value"));
		if (differs != NULL)
			printf("   is missing on %s", differs);
		if (behind != NULL)
			printf("   not yet applied on %s", behind);
		puts("");
		everywhere &= differs == NULL;
	}
	everywhere &= member_settings_warn_silent_or_lagging(survey, states);
	return everywhere ? EXIT_FINE : EXIT_DEGRADED;
}

/* Return the number of the row that holds this rule, ignoring whitespace and comments, or -1. */
static int
find_rule(const PGresult *rows, const char *rule)
{
	int			found = -1;

	for (int i = 0; rows != NULL && i < PQntuples(rows); i++)
	{
		const char *stored = result_field(rows, i, "value");

		if (strcmp(stored, rule) == 0 || (found < 0 && config_hba_rules_equal(stored, rule)))
			found = i;
	}
	return found;
}

/* Return the members that report "state" for the rule, or NULL if there are none. */
static const char *
list_members_with_rule_state(const Survey *survey, const MemberValues *states, const char *rule,
							 const char *state)
{
	const PGresult *rows = member_settings_reference_rows(survey, states);
	int			row = find_rule(rows, rule);

	if (row < 0)
		return NULL;
	return member_settings_list_members_in_state(survey, states, rows, row, state);
}

static bool
change_has_rule(const HbaChange *change, const char *rule)
{
	for (int i = 0; i < change->count; i++)
	{
		if (config_hba_rules_equal(change->rules[i], rule))
			return true;
	}
	return false;
}

/* ---- warnings about hidden rules ---- */

/* Return true if a result of quorum.get_hidden_hba_rules() has the same finding as this row. */
static bool
has_same_finding(const PGresult *findings, const PGresult *rows, int row)
{
	for (int i = 0; findings != NULL && i < PQntuples(findings); i++)
	{
		if (result_rows_equal(findings, i, rows, row, (const char *[]) {"rule", "hidden_by", NULL}))
			return true;
	}
	return false;
}

/* Print the warning for findings[member], row "row", unless an earlier member has it too. */
static void
warn_hidden_rule(const Survey *survey, PGresult *const *findings, int member, int row,
				 const PGresult *cluster_rules)
{
	const char *rule = result_field(findings[member], row, "rule");
	const char *hidden_by = result_field(findings[member], row, "hidden_by");
	const char *members = survey->members[member].name;

	for (int i = 0; i < survey->count; i++)
	{
		if (i == member || !has_same_finding(findings[i], findings[member], row))
			continue;
		if (i < member)
			return;
		members = psprintf("%s, %s", members, survey->members[i].name);
	}
	if (is_true(result_field(findings[member], row, "completely")))
		pg_log_warning("rule \"%s\" has no effect in pg_hba.conf of these members: %s", rule, members);
	else
		pg_log_warning("rule \"%s\" may not reject all matching connections on these members: %s", rule, members);
	pg_log_warning_detail("The earlier rule \"%s\" takes precedence.", hidden_by);
	if (find_rule(cluster_rules, hidden_by) >= 0 && !config_hba_rules_equal(rule, hidden_by))
		pg_log_warning_hint("To change the order: %s",
							command_line_for_hint(psprintf("hba add --before=%s %s", shell_quote_word(hidden_by),
														   shell_quote_word(rule))));
	else
		pg_log_warning_hint("A member's own lines precede the cluster-wide rules. Edit its pg_hba.conf if the order is wrong.");
}

/*
 * Warn about each cluster-wide rule that an earlier line hides completely, and about "reject" rules
 * that it hides in part if the change added one of the two.  A member that cannot run the query,
 * for example one with the SQL objects of 1.3, is skipped.
 */
static void
warn_hidden_rules(const Survey *survey, const MemberValues *states, const HbaChange *change)
{
	const PGresult *rules = member_settings_reference_rows(survey, states);
	PGconn	   *conns[MEMBERS_MAX] = {NULL};
	PGresult   *findings[MEMBERS_MAX];

	for (int i = 0; i < survey->count; i++)
		conns[i] = states->rows[i] != NULL ? survey->members[i].endpoint->conn : NULL;

	/* An error result has no rows. */
	query_each(conns, survey->count, rules_query.next_sql, 0, NULL, survey->spec->timeout_ms,
			   findings);
	for (int i = 0; i < survey->count; i++)
	{
		for (int row = 0; findings[i] != NULL && row < PQntuples(findings[i]); row++)
		{
			if (is_true(result_field(findings[i], row, "completely")) ||
				change_has_rule(change, result_field(findings[i], row, "rule")) ||
				change_has_rule(change, result_field(findings[i], row, "hidden_by")))
				warn_hidden_rule(survey, findings, i, row, rules);
		}
	}
}

/* ---- changing rules ---- */

/* Return the rule as it is spelled in "stored", the leader's rules, or unchanged if it is new. */
static const char *
stored_spelling(const PGresult *stored, const char *rule)
{
	int			row = find_rule(stored, rule);

	return row >= 0 ? result_field(stored, row, "value") : rule;
}

/*
 * Replace the rules in the change by their stored spelling, and translate --first into the rule to
 * place them before.  That remains NULL if there is no other rule.
 */
static void
resolve_change(HbaChange *change, const PGresult *stored)
{
	for (int i = 0; i < change->count; i++)
		change->rules[i] = stored_spelling(stored, change->rules[i]);
	if (change->before != NULL)
		change->before = stored_spelling(stored, change->before);
	for (int i = 0; change->first && change->before == NULL && i < PQntuples(stored); i++)
	{
		if (!change_has_rule(change, result_field(stored, i, "value")))
			change->before = result_field(stored, i, "value");
	}
}

/* Return true if the change requests a position that its rules do not all have in "stored". */
static bool
needs_move(const HbaChange *change, const PGresult *stored)
{
	int			end = change->before != NULL ? find_rule(stored, change->before) :
		PQntuples(stored);
	bool		in_place = end >= change->count;

	for (int i = 0; in_place && i < change->count; i++)
		in_place = find_rule(stored, change->rules[i]) == end - change->count + i;
	return (change->first || change->before != NULL) && !in_place;
}

/* Add, move or remove all rules in one transaction.  Returns false after printing an error. */
static bool
commit_change(PGconn *leader, const HbaChange *change, bool moves, int timeout_ms)
{
	const char *values[] = {build_array_literal(change->rules, change->count), change->before};
	const char *sql = psprintf("SELECT quorum.%s(rule)%s FROM pg_catalog.unnest($1::pg_catalog.text[]) AS rule",
							   change->adds ? "hba_add" : "hba_remove",
							   moves ? ", quorum.hba_move(rule, $2)" : "");

	return leader_make_change(leader, sql, moves ? 2 : 1, values, timeout_ms);
}

/*
 * Validate and commit the change, wait for the members, and print the rules and what has changed.
 * Returns the exit code.
 *
 * An existing rule is added again nevertheless, because that restores it on a member whose file has
 * lost it.
 */
static int
change_rules(const CommonOptions *common, const Survey *survey, HbaChange *change)
{
	int			timeout_ms = change_timeout_ms(survey);
	MemberValues before;
	MemberValues after;
	PGresult   *stored;
	PGconn	   *leader;
	bool		moves;
	bool		changed = false;
	int			code;

	for (int i = 0; change->adds && i < change->count; i++)
	{
		if (!validate_on_members(survey, NULL, "SELECT quorum.hba_try($1)", 1, &change->rules[i]))
		{
			if (change->count > 1 && !interrupted())
				pg_log_error_detail("The rule is \"%s\".", change->rules[i]);
			return EXIT_DEGRADED;
		}
	}
	leader = leader_connect_for_admin_functions(common, &code);
	if (leader == NULL)
		return code;
	member_settings_poll_until_converged(survey, &rules_query, 0, &before);
	stored = survey->leader != NULL ? before.rows[survey->leader - survey->members] : NULL;
	if (stored == NULL)
		stored = leader_execute_change(leader, rules_query.table_sql, 0, NULL, timeout_ms);
	if (stored == NULL)
		return EXIT_DEGRADED;
	resolve_change(change, stored);
	moves = needs_move(change, stored);
	if (!commit_change(leader, change, moves, timeout_ms))
		return EXIT_DEGRADED;
	PQfinish(leader);

	member_settings_poll_until_converged(survey, &rules_query, APPLY_TIMEOUT_MS, &after);
	code = print_rules(survey, &after);
	for (int i = 0; change->adds && i < change->count; i++)
	{
		const char *members = list_members_with_rule_state(survey, &after, change->rules[i], "applied");
		bool		added = find_rule(stored, change->rules[i]) < 0 ||
			list_members_with_rule_state(survey, &before, change->rules[i], "differs") != NULL;

		changed |= added || moves;
		if (members != NULL && (added || moves))
			printf("%s on %s%s%s\n", added ? "added" : "moved", members, change->count > 1 ? ": " : "",
				   change->count > 1 ? change->rules[i] : "");
	}
	if (!change->adds)
		printf("removed %d rule%s\n", change->count, change->count == 1 ? "" : "s");
	else if (!changed)
		printf("nothing changed: the rule%s already in place\n", change->count == 1 ? " was" : "s were");
	warn_hidden_rules(survey, &after, change);
	return code;
}

static int
list_rules(const Survey *survey)
{
	MemberValues states;
	int			code;

	member_settings_poll_until_converged(survey, &rules_query, 0, &states);
	code = print_rules(survey, &states);
	warn_hidden_rules(survey, &states, &(HbaChange) {.count = 0});
	return code;
}

/* ---- command line ---- */

/* Return a command-line argument as one line, without a line ending or surrounding whitespace. */
static char *
normalize_rule_argument(const char *argument)
{
	char	   *text = normalize_text_input(argument, strlen(argument), argument);

	if (text == NULL)
		exit(EXIT_USAGE);
	return config_trim(config_join_continued_lines(text));
}

/* Append a rule to the change, unless it is a duplicate. */
static void
append_rule(HbaChange *change, const char *rule)
{
	if (change_has_rule(change, rule))
		return;
	change->rules = pg_realloc(change->rules, (change->count + 1) * sizeof(char *));
	change->rules[change->count++] = rule;
}

/* Exits if the file has more rules than a cluster can store, before comparing them takes long. */
static void
append_rules_from_file(HbaChange *change, const char *path)
{
	char	   *text = config_join_continued_lines(read_input_file_or_exit(path));
	char	   *line;
	size_t		size = 0;

	while ((line = strsep(&text, "\n")) != NULL)
	{
		if (config_line_is_empty(line))
			continue;
		line = config_trim(line);
		size += strlen(line) + 1;
		if (size >= PGQ_BROADCAST_PAYLOAD_SIZE)
			exit(refuse_exit("the rules in \"%s\" exceed the limit of %d bytes",
							 "Combine rules by networks or groups of roles, or put them into each member's own pg_hba.conf.",
							 path, PGQ_BROADCAST_PAYLOAD_SIZE));
		append_rule(change, line);
	}
}

/*
 * Run "pg_quorum hba [list | add | remove]".  Returns the exit code.
 */
int
cmd_hba(int argc, char **argv)
{
	CommonOptions common = {.configures_members = true};
	HbaChange	change = {0};
	const char *action = "list";
	const char *file = NULL;
	const Option options[] = {
		COMMON_OPTIONS(&common),
		TEXT_ONCE("file", 'f', &file),
		FLAG("first", 0, &change.first),
		TEXT("before", 0, &change.before),
		END_OF_OPTIONS
	};
	int			sources;

	read_options(argc, argv, options, help, ANY_ARGUMENTS);
	if (optind < argc)
		action = argv[optind++];
	sources = argc - optind + (file != NULL);
	change.adds = strcmp(action, "add") == 0;
	if (change.first + (change.before != NULL) > change.adds)
		return refuse_usage("hba", "a position can be given only for \"hba add\", with either "
								   "--first or --before", NULL);
	if (strcmp(action, "list") == 0)
		return sources == 0 ? list_rules(survey_collect_or_exit(&common)) :
			refuse_usage("hba", "\"hba list\" does not accept a rule as an argument", NULL);
	if (!change.adds && strcmp(action, "remove") != 0)
		return refuse_usage("hba", "unknown action \"%s\"", "Use add, remove or list.", action);
	if (sources != 1)
		return refuse_usage("hba", "\"%s\" requires either one rule in quotes, or --file", NULL, action);

	if (file != NULL)
		append_rules_from_file(&change, file);
	else
		append_rule(&change, normalize_rule_argument(argv[optind]));
	if (change.count == 0)
		return refuse_usage("hba", "file \"%s\" contains no rules", NULL, file);
	for (int i = 0; change.adds && i < change.count; i++)
	{
		if (config_hba_rule_has_typographic_quote(change.rules[i]))
			return refuse_usage("hba", "rule \"%s\" contains typographic quotation marks",
								"Replace them with double quotes (\").", change.rules[i]);
	}
	if (change.before != NULL)
		change.before = normalize_rule_argument(change.before);
	if (change.before != NULL && change_has_rule(&change, change.before))
		return refuse_usage("hba", "a rule cannot be placed before itself", NULL);
	return change_rules(&common, leader_survey_before_change(&common, rules_query.table_sql),
						&change);
}
