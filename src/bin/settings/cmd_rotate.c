/*
 * cmd_rotate.c
 *	  pg_quorum rotate: replace the cluster secret and the replication role's password.
 *
 * A rotation has three steps: the new credentials are accepted, then they are used, and finally the
 * old ones are rejected.  Members receive each step through the WAL
 * (src/features/settings/secret_rotation_apply.c), and this subcommand waits for all of them before
 * it starts the next.  While a member is down, the old credentials therefore stay valid.  In an
 * encrypted cluster the secret itself travels over the quorum port, and witnesses take part too.
 *
 * If the wait times out, running the subcommand again completes the unfinished rotation.  It then
 * offers to start a new one, because months may have passed and the credentials of the first
 * attempt may have leaked.
 */
#include "settings_hba_restart.h"

#include "bin/host/declared_secret.h"

#define ROTATION_STEPS			3
#define POLL_INTERVAL_MS		100
#define RECONNECT_DELAY_MS		1000
#define DELIVERY_TIMEOUT_MS		10000	/* the leader waits for other nodes within one statement */
#define ROTATION_STEP_SQL		"SELECT quorum.get_rotation_step()"

/* Progress messages, indexed by the step that all members have completed. */
static const char *const step_messages[ROTATION_STEPS + 1] = {
	NULL, "every member accepts the new credentials", "the new credentials are in use",
	"the old credentials are revoked"
};

static const char help[] =
"pg_quorum rotate: replace the cluster secret and the replication password.\n\n"
"Usage:\n  pg_quorum rotate [--secret-file=FILE] [--wait=SECONDS] [--yes] [connection options]\n\n"
"      --secret-file=FILE derive both from this file, as \"pg_quorum up\" does\n"
"      --wait=SECONDS     time to wait for an unreachable member (default: 15)\n"
"  -y, --yes              do not ask for confirmation\n\n"
COMMON_HELP
"\nForwarded sessions and those of the replication role are terminated at the end. Other\n"
"clients are not affected. The old secret and password remain valid while a member is\n"
"unreachable: increase --wait, or run the command again when the member is back.\n"
"Changes need a superuser: use -D on a member's host, or name one with -U.\n\n"
"Exit codes: 0 success, 1 refused or a member is unreachable, 2 no leader,\n"
"3 no member reachable, 4 invalid options.\n";

/* Session on the leader that all steps share; NULL if there is none. */
static PGconn *leader_session = NULL;

/* Open leader_session unless it is open.  On failure, returns false with the exit code in *code. */
static bool
open_leader_session(const CommonOptions *common, int *code)
{
	if (leader_session == NULL)
		leader_session = leader_connect_for_admin_functions(common, code);
	return leader_session != NULL;
}

static void
close_leader_session(void)
{
	PQfinish(leader_session);
	leader_session = NULL;
}

/*
 * Store the rotation step in effect on each member in steps[]: 0 if there is none, or -1 if the
 * member does not respond or the query fails.  No failure is logged.
 */
static void
query_rotation_steps(const Survey *survey, int *steps)
{
	enum pg_log_level level = __pg_log_level;
	PGconn	   *conns[MEMBERS_MAX];
	PGresult   *results[MEMBERS_MAX];

	survey_get_connections(survey, conns);
	pg_logging_set_level(PG_LOG_OFF);
	query_in_parallel(conns, survey->count, ROTATION_STEP_SQL, survey->spec->timeout_ms, results);
	pg_logging_set_level(level);
	for (int i = 0; i < survey->count; i++)
	{
		steps[i] = results[i] != NULL ? atoi(PQgetvalue(results[i], 0, 0)) : -1;
		PQclear(results[i]);
	}
}

/* Return the leader's WAL flush LSN, or 0 if it cannot be determined. */
static uint64
query_leader_flush_lsn(const Survey *survey)
{
	PGresult   *result = survey->leader == NULL || survey->leader->endpoint == NULL ? NULL :
		query_quietly(survey->leader->endpoint->conn, "SELECT pg_catalog.pg_current_wal_flush_lsn() AS lsn",
					  survey->spec->timeout_ms);
	uint64		end = pgq_parse_lsn(result_field(result, 0, "lsn"));

	PQclear(result);
	return end;
}

/*
 * Return true if this is a delayed standby that rejects our password but has received the WAL up to
 * LSN *end, which is set to the leader's position if it is 0.  Such a standby counts as having
 * completed the current step of the rotation.
 *
 * We cannot query it until it has replayed the last password change, hours later.  However, it
 * applies each rotation step as soon as it receives the WAL, without waiting for replay
 * (src/features/delayed_standby/apply_broadcast_on_receipt.c).  Its WAL position is therefore
 * sufficient proof.
 */
static bool
delayed_standby_received_step(const Survey *survey, const Member *member, uint64 *end)
{
	if (!member_is_delayed_and_rejects_password(member))
		return false;
	if (*end == 0)
		*end = query_leader_flush_lsn(survey);
	return *end != 0 && pgq_parse_lsn(member->lsn) >= *end;
}

/*
 * Return a comma-separated list of the members that have not applied the step, or NULL if all have.
 * For step 0, list the members that are still in an earlier rotation.
 */
static char *
list_members_missing_step(const Survey *survey, int step, uint64 *end)
{
	PQExpBuffer names = createPQExpBuffer();
	int			steps[MEMBERS_MAX];

	if (survey->leader == NULL)
		return pg_strdup("there is no leader");	/* without a leader the member list is not
												 * reliable */
	query_rotation_steps(survey, steps);
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];
		int			taken = strcmp(member->kind, "witness") == 0 ? step : steps[i];

		if ((step == 0 ? taken > 0 : taken < step) &&
			!delayed_standby_received_step(survey, member, end))
			appendPQExpBuffer(names, "%s%s", names->len > 0 ? ", " : "", member->name);
	}
	return names->len > 0 ? names->data : NULL;
}

/*
 * Have the leader send the new secret and the current step to the nodes that lack them.  Returns a
 * comma-separated list of the nodes that have not confirmed the step, or NULL if all have.  In a
 * cluster without encryption there is nothing to send, and the result is always NULL.
 */
static char *
deliver_secret(const CommonOptions *common, const Survey *survey)
{
	int			code;
	PGresult   *result;
	const char *names;
	char	   *missing;

	if (survey->leader == NULL)
		return pg_strdup("there is no leader");
	if (!open_leader_session(common, &code))
	{
		sleep_ms(RECONNECT_DELAY_MS);
		return pg_strdup("there is no connection to the leader");
	}
	result = query_quietly(leader_session, "SELECT quorum.deliver_secret() AS missing",
						   survey->spec->timeout_ms + DELIVERY_TIMEOUT_MS);
	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		names = result_field(result, 0, "missing");
	else if (result != NULL && (has_sqlstate(result, "42883") || has_sqlstate(result, "42501")))
		names = NULL;			/* an extension before 1.4; or the next step reports that we are no
								 * superuser */
	else
	{
		names = "the leader has changed, or does not respond";
		close_leader_session();
	}
	missing = names != NULL ? pg_strdup(names) : NULL;
	PQclear(result);
	return missing;
}

/*
 * Return a description of a host that is currently being cloned to join the cluster, or NULL.  We
 * detect it by its temporary replication slot on the member being cloned (member/cmd_join.c).
 *
 * A rotation must wait for such a host.  It has only the old credentials, from its join token, and
 * these work only until the new ones are in use.  It receives the new ones once it is a member.
 */
static char *
find_joining_host(const Survey *survey)
{
	PGconn	   *conns[MEMBERS_MAX];
	PGresult   *clients[MEMBERS_MAX];

	survey_get_connections(survey, conns);
	query_each(conns, survey->count, "SELECT pg_catalog.concat_ws(', ', a.client_addr, 'process ' || a.pid)"
			   " FROM pg_catalog.pg_replication_slots s JOIN pg_catalog.pg_stat_activity a"
			   " ON a.pid = s.active_pid WHERE s.slot_name ~ '^pg_quorum_join_' AND s.temporary",
			   0, NULL, survey->spec->timeout_ms, clients);
	for (int i = 0; i < survey->count; i++)
	{
		if (PQntuples(clients[i]) > 0)
			return psprintf("a new member (%s) that is still copying its data from %s",
							PQgetvalue(clients[i], 0, 0), survey->members[i].name);
	}
	return NULL;
}

/*
 * Return true if there is a leader and we have a working connection to every member except
 * witnesses.
 */
static bool
has_all_connections(const Survey *survey)
{
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (strcmp(member->kind, "witness") != 0 &&
			(member->endpoint == NULL || PQstatus(member->endpoint->conn) != CONNECTION_OK))
			return false;
	}
	return survey->leader != NULL;
}

/*
 * Wait up to "seconds" until all members have applied the step; in step 1, also wait for joining
 * hosts.  Returns false after printing an error.
 *
 * *survey is replaced as needed, because a member that was down has no connection and the password
 * may have changed in the meantime.
 */
static bool
wait_for_step_on_members(const CommonOptions *common, Survey **survey, int step, int seconds)
{
	int64		deadline = monotonic_ms() +
		(seconds + 3 * link_allowance_seconds()) * INT64CONST(1000);
	uint64		end = 0;
	bool		reconnects = step == ROTATION_STEPS;	/* that step terminates our sessions */
	char	   *joining;
	char	   *missing;

	for (;;)
	{
		char	   *undelivered;

		if (reconnects)
		{
			survey_free(*survey);
			*survey = survey_collect(common);
		}
		joining = step == 1 ? find_joining_host(*survey) : NULL;
		undelivered = step > 0 ? deliver_secret(common, *survey) : NULL;
		missing = joining != NULL ? joining :
			undelivered != NULL ? undelivered : list_members_missing_step(*survey, step, &end);
		if (missing == NULL || monotonic_ms() >= deadline || interrupted())
			break;
		pg_usleep(POLL_INTERVAL_MS * 1000);
		reconnects = joining != NULL || !has_all_connections(*survey);
	}
	if (missing == NULL)
	{
		if (step_messages[step] != NULL)
			puts(step_messages[step]);
		return true;
	}
	pg_log_error("the rotation is still waiting for: %s", missing);
	pg_log_error_detail("%s", step == 0 || step == ROTATION_STEPS ? "The new credentials are in use." :
						"The old secret and password remain valid until every member has the new ones.");
	if (joining != NULL)
		pg_log_error_hint("Run the same command again when the new member has joined. If no join is in "
						  "progress, the process named above is left over from an earlier join. Terminate it with "
						  "pg_terminate_backend() on the member that it copies from.");
	else
		pg_log_error_hint("Run the same command when every member is healthy again. Restart a "
						  "healthy member that does not catch up, and remove a lost member with "
						  "\"%s\".",
						  command_line_for_hint("remove NAME"));
	return false;
}

/* Call quorum.rotate(step) on the leader, and return the exit code. */
static int
start_step_on_leader(const CommonOptions *common, int step, int timeout_ms)
{
	const char *values[] = {psprintf("%d", step)};
	int			code;

	if (!open_leader_session(common, &code))
		return code;
	return leader_make_change(leader_session, "SELECT quorum.rotate($1)", 1, values,
							  timeout_ms + DELIVERY_TIMEOUT_MS) ? EXIT_FINE : EXIT_DEGRADED;
}

/*
 * Start a rotation to the given secret on the leader, and return the exit code.  *started is set to
 * false if the cluster uses that secret already.
 */
static int
start_rotation_to_secret(const CommonOptions *common, const char *secret, int timeout_ms,
						 bool *started)
{
	/*
	 * Keep the secret out of the server log.  A plan contains it as a constant, so plans must not
	 * be logged at all.  The settings of a module that is not loaded are accepted as placeholders.
	 */
	static const char *const hide_parameters[] = {
		"SET log_parameter_max_length = 0",
		"SET log_parameter_max_length_on_error = 0",
		"SET debug_print_plan = off",
		"SET auto_explain.log_min_duration = -1",
		"SET pgaudit.log_parameter = off"
	};
	int			code;
	PGresult   *result = NULL;

	if (!open_leader_session(common, &code))
		return code;
	if (sql_exec_list(leader_session, hide_parameters, lengthof(hide_parameters)))
		result = leader_execute_change(leader_session, "SELECT quorum.rotate_to($1)", 1, &secret,
									   timeout_ms + DELIVERY_TIMEOUT_MS);
	*started = result != NULL && is_true(PQgetvalue(result, 0, 0));
	code = result != NULL ? EXIT_FINE : EXIT_DEGRADED;
	PQclear(result);
	return code;
}

/* Return true if the member that described the cluster uses a format 2 secret. */
bool
cluster_is_encrypted(const Survey *survey)
{
	return is_true(query_value_if_possible(survey->reference, "SELECT quorum.is_encrypted()",
										   survey->spec->timeout_ms));
}

/*
 * Log an error and return false if the cluster has a witness but no encryption.  A rotation would
 * then change only the password, and a leaked secret would stay valid.
 */
static bool
check_witnesses_can_rotate(const Survey *survey)
{
	for (int i = 0; i < survey->count; i++)
	{
		if (strcmp(survey->members[i].kind, "witness") != 0 || cluster_is_encrypted(survey))
			continue;
		pg_log_error("cannot change the cluster secret, because witness \"%s\" cannot receive a new one",
					 survey->members[i].name);
		pg_log_error_detail("In a cluster without encryption, a new cluster secret is sent through the WAL, "
							"which a witness does not receive.");
		pg_log_error_hint("Run \"%s\", which also replaces the secret and the password. Alternatively, remove the "
						  "witness, run this command again, and add a new witness.", command_line_for_hint("encrypt"));
		return false;
	}
	return true;
}

/*
 * Complete a rotation whose given step has been started: wait for all members, start the next step,
 * and repeat.  Returns the exit code.
 */
int
rotation_complete(const CommonOptions *common, Survey **survey, int step, int seconds)
{
	int			timeout_ms = change_timeout_ms(*survey);
	int			code = EXIT_FINE;

	for (; code == EXIT_FINE && step <= ROTATION_STEPS; step++)
	{
		if (!wait_for_step_on_members(common, survey, step, seconds))
			return EXIT_DEGRADED;
		code = start_step_on_leader(common, step + 1, timeout_ms);
	}
	close_leader_session();
	return code;
}

/*
 * Complete a rotation that an earlier command has begun, and set *begun if there was one.  Returns
 * the exit code.
 */
int
rotation_complete_if_begun(const CommonOptions *common, Survey **survey, int seconds, bool *begun)
{
	int			steps[MEMBERS_MAX];
	int			step;

	query_rotation_steps(*survey, steps);
	step = (*survey)->leader != NULL ? steps[(*survey)->leader - (*survey)->members] : 0;
	*begun = step > 0;
	return *begun ? rotation_complete(common, survey, step, seconds) : EXIT_FINE;
}

/*
 * Wait until all members have replayed the end of the previous rotation.  A member that has not
 * would still report a step of that rotation, and we would mistake that for progress in the next
 * one.  Returns false after printing an error.
 */
bool
rotation_wait_for_previous(const CommonOptions *common, Survey **survey, int seconds)
{
	return wait_for_step_on_members(common, survey, 0, seconds);
}

/*
 * Complete any unfinished rotation, then ask for confirmation and perform a new one.  "secret" is
 * the new secret, or NULL for a random one.  Returns the exit code.
 */
static int
run_rotation(const CommonOptions *common, const char *secret, int seconds, bool yes)
{
	CommonOptions rotating = *common;
	Survey	   *survey = leader_survey_before_change(common, ROTATION_STEP_SQL);
	int			timeout_ms = change_timeout_ms(survey);
	bool		resumed;
	bool		started = true;
	int			code;

	rotating.rotating_passwords = true;
	code = rotation_complete_if_begun(&rotating, &survey, seconds, &resumed);
	if (code != EXIT_FINE)
		return code;
	if (resumed)
		puts("Completed the rotation of the secret and password that an earlier command had started.");
	if (!check_witnesses_can_rotate(survey))
		return EXIT_DEGRADED;
	if (!yes && !ask_yes("Give every member a new secret and password?"))
		return resumed ? EXIT_FINE : EXIT_DEGRADED;
	if (!rotation_wait_for_previous(&rotating, &survey, seconds))
		return EXIT_DEGRADED;
	code = secret == NULL ? start_step_on_leader(&rotating, 1, timeout_ms) :
		start_rotation_to_secret(&rotating, secret, timeout_ms, &started);
	if (code == EXIT_FINE && !started)
		puts("the cluster already uses this secret");
	return code == EXIT_FINE && started ? rotation_complete(&rotating, &survey, 1, seconds) : code;
}

/*
 * Run "pg_quorum rotate".  Returns the exit code.
 */
int
cmd_rotate(int argc, char **argv)
{
	CommonOptions common = {.configures_members = true};
	int			seconds = ROTATION_WAIT_SECONDS;
	bool		yes = false;
	const char *secret_file = NULL;
	const char *secret = NULL;
	const Option options[] = {
		COMMON_OPTIONS(&common),
		TEXT("secret-file", 0, &secret_file),
		SECONDS("wait", 0, &seconds),
		FLAG("yes", 'y', &yes),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, 0);
	if (secret_file != NULL && (secret = declared_secret_read(secret_file)) == NULL)
		return EXIT_USAGE;
	if (secret != NULL && declared_secret_warn_if_guessable(secret_file))
		return refuse_usage("rotate", "cannot change to the secret in \"%s\"", NULL, secret_file);
	return run_rotation(&common, secret, seconds, yes);
}
