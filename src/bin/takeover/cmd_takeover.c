/*
 * cmd_takeover.c
 *	  pg_quorum takeover: move the leader and the votes to another site (data center).
 *
 * If the cluster has a leader, the takeover is planned and loses no commits: we switch over to a
 * member at the new site, make that site's learners voters, and take the votes from the voters
 * elsewhere.  Each step is safe on its own, and the next step is derived from the current
 * membership, so an interrupted run can simply be repeated.
 *
 * If there is no leader, the takeover is forced with quorum.takeover(), after we have shown the
 * operator the possible data loss and the risk of split brain.
 */
#include "bin/base/config_syntax.h"
#include "bin/cluster/admin_function_call.h"
#include "bin/cluster/best_copy.h"
#include "bin/member/inherit_attributes.h"

#define FOLLOW_TIMEOUT_SECONDS	10	/* how long to wait for learners to stream from the new
									 * leader */

static const char help[] =
"pg_quorum takeover: move the leader and the votes to another site (data centre).\n\n"
"Usage:\n  pg_quorum takeover --site=SITE [OPTION]... [connection options]\n\n"
"      --site=SITE        the site that takes over\n"
"  -y, --yes              do not ask for confirmation, even if commits may be lost\n"
"      --wait=SECONDS     time limit for each step (default: 60)\n\n"
"Run the command on a member at SITE. If the leader is running, it switches over, and no commit\n"
"is lost. If the leader's site is lost, the command shows the maximum data loss, and asks for\n"
"confirmation. After an interruption, run the command again to continue.\n\n"
"Exit codes: 0 success, 1 refused or failed, 2 no leader, 3 no member reachable,\n"
"4 invalid options.\n\n"
COMMON_HELP;

/* Return true if the member is at the given site and is not a witness. */
static bool
is_data_member_at_site(const Member *member, const char *site)
{
	const char *own = member_get_members_view_column(member, "site");

	return own != NULL && strcmp(own, site) == 0 && strcmp(member->kind, "witness") != 0;
}

/*
 * Return the reachable member at "site" that has the most WAL.  If voters_first is true, any voter
 * is preferred to a learner.  Logs an error and returns NULL if there is no candidate.
 *
 * Delayed standbys are not candidates, because they would have to replay hours of WAL first.
 */
static const Member *
choose_leader_at_site(const Survey *survey, const char *site, bool voters_first)
{
	const Member *best = NULL;
	const Member *delayed = NULL;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];
		bool		votes = strcmp(member->kind, "voter") == 0;

		if (!is_data_member_at_site(member, site) || member->endpoint == NULL)
			continue;
		if (member_query_is_delayed(survey, member))
			delayed = member;
		else if (best == NULL ||
				 (voters_first && votes != (strcmp(best->kind, "voter") == 0) ? votes :
				  member_has_more_wal(member, best) ||
				  (!member_has_more_wal(best, member) && member_is_damaged(survey, best))))
			best = member;
	}
	if (best == NULL && delayed != NULL)
	{
		pg_log_error("\"%s\" is the only reachable member at site \"%s\", and it is a delayed standby", delayed->name, site);
		pg_log_error_hint("Set quorum.replay_delay to 0 on that member, and restart it. Then run "
						  "the command again.");
	}
	else if (best == NULL)
	{
		pg_log_error("no member at site \"%s\" is reachable", site);
		pg_log_error_hint("Run the command on a host at that site. \"%s\" shows the site of each member.", command_line_for_hint("status"));
	}
	return best;
}

/* ---- planned takeover: the cluster has a leader ---- */

/*
 * Run a membership function on the leader, with "name" as $1 and the --wait timeout as $2.  Logs an
 * error and returns false on failure.
 */
static bool
change_membership_step(const AdminOptions *admin, PGconn *leader, const char *sql, const char *name)
{
	int			seconds = admin->seconds > 0 ? admin->seconds : 60;
	const char *values[] = {name, psprintf("%d s", seconds)};
	PGresult   *result = change_membership_with_retry(leader, sql, 2, values, seconds, NULL);

	return admin_result_or_report_error(leader, result, NULL) != NULL;
}

/*
 * Choose the best member at the site that is taking over, make it a voter if necessary, and switch
 * over to it.  If the cluster is configured with "pg_quorum survive zone", first change that to
 * "survive server".  Returns false on failure.
 */
static bool
switch_over_to_site(AdminOptions *admin, const Survey *survey, PGconn *leader)
{
	const Member *next = choose_leader_at_site(survey, admin->site, true);

	if (next == NULL)
		return false;
	if (is_same_value(result_field(survey->reference->results[0], 0, "survives"), "zone"))
	{
		printf("the cluster no longer survives the loss of a zone; run \"%s\" afterwards\n",
			   command_line_for_hint("survive zone"));
		if (!change_membership_step(admin, leader, "SELECT quorum.survive($1, $2::interval)", "server"))
			return false;
	}
	if (strcmp(next->kind, "voter") != 0)
	{
		printf("%s becomes a voter\n", next->name);
		if (!change_membership_step(admin, leader, "SELECT quorum.takeover_vote($1, true, $2::interval)", next->name))
			return false;
	}
	admin->to = pg_strdup(next->name);
	return admin_switchover(admin, 0) != NULL;
}

/*
 * Return true if the member is a learner at the new site that should become a voter.  Delayed
 * standbys never vote.
 */
static bool
needs_promotion_to_voter(const AdminOptions *admin, const Survey *survey, const Member *member)
{
	return is_data_member_at_site(member, admin->site) && strcmp(member->kind, "learner") == 0 &&
		!member_query_is_delayed(survey, member) && !member_is_delayed(member);
}

/*
 * Report the completion of a planned takeover, with a warning for each member at the new site that
 * is still without a vote.
 */
static void
print_takeover_result(const AdminOptions *admin, const Survey *survey)
{
	bool		all = true;

	for (int i = 0; i < survey->count; i++)
	{
		if (!needs_promotion_to_voter(admin, survey, &survey->members[i]))
			continue;
		pg_log_warning("member \"%s\" does not follow the new leader yet, so it was not made a voter",
					   survey->members[i].name);
		pg_log_warning_hint("Run the same command again when the member is healthy.");
		all = false;
	}
	printf(all ? "the leader and the voters are now at site %s; no commit was lost\n" :
		   "the leader is now at site %s; no commit was lost\n", admin->site);
}

/*
 * Make the next membership change of a planned takeover, once the leader is at the new site (data
 * center).  Sets *done if no change is left; returns false on failure.
 *
 * The new site's learners become voters first.  Then the voters at other sites lose their votes,
 * starting with those that are unreachable.
 */
static bool
move_next_vote_to_site(const AdminOptions *admin, const Survey *survey, PGconn *leader, bool *done)
{
	static int64 begun_at = 0;
	const Member *next = NULL;
	bool		awaiting_stream = false;

	if (begun_at == 0)
		begun_at = monotonic_ms();

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member->reachable && needs_promotion_to_voter(admin, survey, member) &&
			!member->streaming)
			awaiting_stream = true;
		else if (member->reachable && needs_promotion_to_voter(admin, survey, member))
		{
			printf("%s becomes a voter\n", member->name);
			return change_membership_step(admin, leader, "SELECT quorum.set_member_kind($1, 'voter', $2::interval)",
										  member->name);
		}
		if (!is_data_member_at_site(member, admin->site) && strcmp(member->kind, "voter") == 0 &&
			(next == NULL || (next->reachable && !member->reachable)))
			next = member;
	}
	if (awaiting_stream && monotonic_ms() < begun_at + FOLLOW_TIMEOUT_SECONDS * 1000)
	{
		pg_usleep(200 * 1000);
		return true;
	}
	*done = next == NULL;
	if (*done)
		print_takeover_result(admin, survey);
	return *done ||
		change_membership_step(admin, leader, "SELECT quorum.takeover_vote($1, false, $2::interval)", next->name);
}

/*
 * Carry out a planned takeover step by step, querying the cluster again after each step.  Returns
 * the exit code.
 */
static int
take_over_planned(AdminOptions *admin)
{
	bool		done = false;

	while (!done)
	{
		Survey	   *survey;
		PGconn	   *leader = survey_connect_leader_or_exit(&survey, &admin->common, 30);
		bool		fine = is_data_member_at_site(survey->leader, admin->site) ?
			move_next_vote_to_site(admin, survey, leader, &done) :
			switch_over_to_site(admin, survey, leader);

		survey_free(survey);
		if (interrupted())
			return EXIT_INTERRUPTED;
		if (!fine)
		{
			pg_log_error_hint("The cluster is serving clients. Run the command again to finish the takeover.");
			return EXIT_DEGRADED;
		}
	}
	return EXIT_FINE;
}

/* ---- forced takeover: the leader's data center is down ---- */

/*
 * Print how many commits a forced takeover by "next" would lose at most.  "found" is the result of
 * quorum.check_takeover().
 */
static void
print_data_loss_estimate(const PGresult *found, const Member *next)
{
	const char *seconds = result_field(found, 0, "lost_seconds");
	const char *last = result_field(found, 0, "last_commit");

	if (seconds != NULL)
		printf("at most %s s of commits (%s) will be lost", seconds, result_field(found, 0, "lost_size"));
	else
		printf("the data loss is unknown, because %s has not caught up with the last leader", next->name);
	printf(last != NULL ? "; the last commit at this site is from %s\n" : "\n", last);
	if (seconds != NULL && !is_true(result_field(found, 0, "certain")))
		printf("  This assumes that the leader failed at its last contact, %s. Later commits "
			   "are\n  also lost.\n", result_field(found, 0, "heard"));
}

/*
 * Return the comma-separated list of member names "names" without the witnesses.  The result lists
 * the servers that the operator must shut down or isolate; witnesses serve no clients and can keep
 * running.
 */
static const char *
filter_out_witnesses(const Survey *survey, const char *names)
{
	PQExpBuffer servers = createPQExpBuffer();
	char	   *name;

	while (names != NULL && (name = next_name(&names)) != NULL)
	{
		const Member *member = survey_find_member(survey, name);

		if (member == NULL || strcmp(member->kind, "witness") != 0)
			appendPQExpBuffer(servers, "%s%s", servers->len > 0 ? ", " : "", name);
	}
	return servers->data;
}

/*
 * Print which voters and witnesses confirm that there is no leader.  Also print the unreachable
 * servers that the operator must shut down or isolate from clients, to prevent split brain.
 * "found" is the result of quorum.check_takeover().
 */
static void
print_split_brain_risk(const Survey *survey, const PGresult *found)
{
	const char *answered = result_field(found, 0, "answered");
	const char *silent = filter_out_witnesses(survey, result_field(found, 0, "silent"));

	if (answered != NULL)
		printf("%s: reachable, but has no contact with a leader either\n", answered);
	else
		printf("No voter or witness is reachable. If the old leader is still running, it cannot be "
			   "fenced,\nand there will be two leaders (split brain).\n");
	if (silent[0] != '\0')
		printf("Make sure that these servers are off, or stay cut off from all clients: %s\n", silent);
}

/*
 * Force the member with the most WAL at the new site to become the leader, after showing the risks
 * and asking for confirmation.  Returns the exit code.
 */
static int
take_over_forced(const AdminOptions *admin, const Survey *survey)
{
	const Member *next = choose_leader_at_site(survey, admin->site, false);
	const char *values[] = {admin->site};
	PGconn	   *session;
	PGresult   *found;

	if (next == NULL)
		return EXIT_DEGRADED;
	session = admin_get_conn_with_execute_privilege(survey, next, "quorum.takeover(text, interval)",
													psprintf("takeover --site=%s", admin->site));
	if (session == NULL)
		return EXIT_DEGRADED;
	found = admin_call_function(session,
								"SELECT answered, silent, pg_catalog.to_char(last_heard, 'HH24:MI:SS') AS heard,"
								" pg_catalog.ceil(lost_seconds * 10) / 10 AS lost_seconds,"
								" pg_catalog.pg_size_pretty(lost_bytes) AS lost_size, certain, pg_catalog.to_char("
								"pg_catalog.pg_last_xact_replay_timestamp(), 'HH24:MI:SS') AS last_commit"
								" FROM quorum.check_takeover($1)", 1, values, 20000, NULL);
	if (found == NULL)
		return EXIT_DEGRADED;
	best_copy_warn_unless_chosen(survey, next);
	printf("%s would become the leader, with WAL up to %s on timeline %s\n", next->name,
		   next->lsn ? next->lsn : "?", next->timeline ? next->timeline : "?");
	print_data_loss_estimate(found, next);
	print_split_brain_risk(survey, found);
	if (!admin->yes && !is_same_value(ask_text("To continue, type the name of the site: ", true), admin->site))
		return refuse_exit("not confirmed, nothing was changed", NULL);
	if (!best_copy_make_leader(session, next, "takeover", admin->site))
		return EXIT_DEGRADED;
	printf("; the other members of site %s will vote when they have caught up\n", admin->site);
	return EXIT_FINE;
}

/* ---- entry point ---- */

/*
 * Entry point of "pg_quorum takeover".  Returns the exit code.
 */
int
cmd_takeover(int argc, char **argv)
{
	AdminOptions admin = {0};
	Survey	   *survey;
	int			members = 0;
	const Option options[] = {CHANGE_OPTIONS(&admin), TEXT("site", 0, &admin.site), END_OF_OPTIONS};

	read_options(argc, argv, options, help, 0);
	if (admin.site == NULL)
		return refuse_usage("takeover", "no site given",
							"Use --site=SITE to name the site that takes over.");
	survey = survey_collect_or_exit(&admin.common);
	for (int i = 0; i < survey->count; i++)
		members += is_data_member_at_site(&survey->members[i], admin.site);
	if (members == 0)
		return refuse_exit("site \"%s\" has no member that stores data",
						   psprintf("\"%s\" shows the site of each member.", command_line_for_hint("status")),
						   admin.site);
	return survey->leader != NULL ? take_over_planned(&admin) : take_over_forced(&admin, survey);
}
