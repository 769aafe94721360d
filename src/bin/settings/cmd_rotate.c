/*
 * cmd_rotate.c
 *	  pg_quorum rotate: a new secret of the quorum ports, and a new password of the members' role.
 *
 * Three steps, each of which waits for every member: the new ones are accepted, then in use, then
 * the only ones.  The members have them from the WAL (src/features/settings/rotation_apply.c).  One that is
 * away keeps the old ones in force: this command waits for it, or continues when it is run again.
 * Who runs it again may want new ones, months later, and gets them: others may know the first ones.
 */
#include "cluster_settings.h"

#define ROTATION_STEPS		3
#define DEFAULT_WAIT_SECONDS	15		/* how long members may take for a step */
#define POLL_INTERVAL_MS		100

static const char *const step_messages[ROTATION_STEPS + 1] = {
	NULL, "every member accepts the new ones", "the new ones are in use", "the old ones are refused"
};

static const char help[] =
"pg_quorum rotate: a new secret and a new password for all members.\n\n"
"Usage:\n  pg_quorum rotate [--wait=SECONDS] [--yes] [connection options]\n\n"
"      --wait=SECONDS     how long to wait for a member that is away (default: 15)\n"
"  -y, --yes              do not ask\n\n"
COMMON_HELP
"\nIt changes the secret of the quorum ports and the password of the members' role.\n"
"Clients notice nothing. While a member is away, the old ones stay in force: run the\n"
"command again when it is back, or let it wait. To change them, be a superuser of the server\n"
"in -D, or name one of the leader with -U.\n"
"\nExit codes: 0 done, 1 refused, or a member is missing, 2 no leader,\n"
"3 no member answers, 4 wrong options.\n";

/* 0 = none is under way there; -1 = it does not answer, or cannot tell. */
static int
query_rotation_step(const Member *member, int timeout_ms)
{
	PGresult   *result;
	const char *step;
	int			number;

	if (member->endpoint == NULL)
		return -1;
	result = query(member->endpoint->conn, "SELECT quorum.get_rotation_step() AS step", 0, NULL, timeout_ms,
				   NULL, NULL);
	if (result == NULL || PQresultStatus(result) != PGRES_TUPLES_OK)
	{
		PQclear(result);
		return -1;
	}
	step = result_field(result, 0, "step");
	number = step != NULL ? atoi(step) : 0;
	PQclear(result);
	return number;
}

static uint64
parse_lsn(const char *lsn)
{
	uint32		high;
	uint32		low;

	return lsn != NULL && sscanf(lsn, "%X/%X", &high, &low) == 2 ? (uint64) high << 32 | low : 0;
}

/* Where the leader's WAL ends; 0 = not known. */
static uint64
query_leader_flush_lsn(const Survey *survey)
{
	PGresult   *result = survey->leader == NULL || survey->leader->endpoint == NULL ? NULL :
		query(survey->leader->endpoint->conn, "SELECT pg_catalog.pg_current_wal_flush_lsn() AS lsn", 0,
			  NULL, survey->spec->timeout_ms, NULL, NULL);
	bool		ok = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK;
	uint64		end = ok ? parse_lsn(result_field(result, 0, "lsn")) : 0;

	PQclear(result);
	return end;
}

/*
 * A late member cannot be asked before it has replayed the last new password, hours later.  It
 * takes each step when the WAL with it comes (src/features/delayed_standby/delayed_broadcast.c).
 */
static bool
delayed_standby_received_step(const Member *member, uint64 end)
{
	return end != 0 && member_has_old_password(member) && parse_lsn(member->lsn) >= end;
}

/*
 * The members that have not taken the step, whose WAL ends there, or for 0 have not ended an
 * earlier change; NULL = each one has.
 */
static char *
list_members_missing_step(const Survey *survey, int step, uint64 end)
{
	PQExpBuffer names = createPQExpBuffer();

	if (survey->leader == NULL)
		return pg_strdup("there is no leader");	/* who is a member nobody can tell for sure */
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];
		int			taken = strcmp(member->kind, "witness") == 0 ? step :
			query_rotation_step(member, survey->spec->timeout_ms);

		if ((step == 0 ? taken > 0 : taken < step) && !delayed_standby_received_step(member, end))
			appendPQExpBuffer(names, "%s%s", names->len > 0 ? ", " : "", member->name);
	}
	return names->len > 0 ? names->data : NULL;
}

/*
 * A host that joins has the secrets of its token, and can connect with them until the new ones are
 * in use.  It takes those as a member.  Until then it has a slot where it is copied (cmd_join.c).
 */
static char *
find_joining_host(const Survey *survey)
{
	char	   *joining = NULL;

	for (int i = 0; i < survey->count && joining == NULL; i++)
	{
		const Member *member = &survey->members[i];
		PGresult   *result = member->endpoint == NULL ? NULL :
			query(member->endpoint->conn, "SELECT pg_catalog.concat_ws(', ', a.client_addr, 'process ' || a.pid) AS client"
				  " FROM pg_catalog.pg_replication_slots s JOIN pg_catalog.pg_stat_activity a"
				  " ON a.pid = s.active_pid WHERE s.slot_name ~ '^pg_quorum_join_' AND s.temporary", 0, NULL,
				  survey->spec->timeout_ms, NULL, NULL);

		if (result != NULL && PQntuples(result) > 0)
			joining = psprintf("a new member (%s), which is copied from %s", result_field(result, 0, "client"),
								member->name);
		PQclear(result);
	}
	return joining;
}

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

/* Who was away has no connection, and the password may be another one by now. */
static bool
wait_for_step_on_members(const CommonOptions *common, Survey **survey, int step, int seconds)
{
	int64		deadline = monotonic_ms() + seconds * INT64CONST(1000);
	uint64		end = query_leader_flush_lsn(*survey);
	bool		waits_for_join;
	char	   *missing;

	for (;;)
	{
		char	   *joining = step == 1 ? find_joining_host(*survey) : NULL;

		waits_for_join = joining != NULL;
		missing = joining != NULL ? joining : list_members_missing_step(*survey, step, end);
		if (missing == NULL || monotonic_ms() >= deadline || interrupted())
			break;
		pg_usleep(POLL_INTERVAL_MS * 1000);
		if (joining == NULL && has_all_connections(*survey))
			continue;
		survey_free(*survey);
		*survey = survey_collect(common);
		if (end == 0)
			end = query_leader_flush_lsn(*survey);
	}
	if (missing == NULL)
	{
		if (step_messages[step] != NULL)
			puts(step_messages[step]);
		return true;
	}
	pg_log_error("not yet: %s", missing);
	pg_log_error_detail("%s", step == 0 || step == ROTATION_STEPS ? "The new ones are in use." :
						"The old secret and password stay in force until every member has the new ones.");
	if (waits_for_join)
		pg_log_error_hint("Run the same command when it has joined. If nobody lets a server join, end that process with pg_terminate_backend().");
	else
		pg_log_error_hint("Run the same command when every member is healthy again. If a healthy one stays behind, restart it; \"%s\" gives up one that is gone.",
						  command_line_for_hint("remove NAME"));
	return false;
}

/* Another member may lead by now. */
static int
start_step_on_leader(const CommonOptions *common, int step, int timeout_ms)
{
	const char *values[] = {psprintf("%d", step)};
	int			code = EXIT_DEGRADED;
	PGconn	   *leader = leader_connect(common, &code);
	PGresult   *result;

	if (leader == NULL)
		return code;
	result = leader_execute_change(leader, "SELECT quorum.rotate($1)", 1, values, timeout_ms);
	PQclear(result);
	PQfinish(leader);
	return result != NULL ? EXIT_FINE : EXIT_DEGRADED;
}

static void
warn_about_witnesses(const Survey *survey)
{
	for (int i = 0; i < survey->count; i++)
	{
		if (strcmp(survey->members[i].kind, "witness") == 0)
			pg_log_warning("the secret stays as it is, only the password changes: witness \"%s\" has a file of its own",
						   survey->members[i].name);
	}
}

/* From a step that has begun to the end. */
static int
complete_rotation(const CommonOptions *common, Survey **survey, int step, int seconds)
{
	int			timeout_ms = (*survey)->spec->timeout_ms * 3;
	int			code = EXIT_FINE;

	for (; code == EXIT_FINE && step <= ROTATION_STEPS; step++)
	{
		if (!wait_for_step_on_members(common, survey, step, seconds))
			return EXIT_DEGRADED;
		code = start_step_on_leader(common, step + 1, timeout_ms);
	}
	return code;
}

static int
run_rotation(const CommonOptions *common, int seconds, bool yes)
{
	CommonOptions		rotating = *common;
	Survey	   *survey = survey_collect_or_exit(common);
	int			timeout_ms = survey->spec->timeout_ms;
	int			current_step = survey->leader != NULL ? query_rotation_step(survey->leader, timeout_ms) : 0;
	int			code;

	rotating.rotating_passwords = true;
	if (current_step > 0)
	{
		code = complete_rotation(&rotating, &survey, current_step, seconds);
		if (code != EXIT_FINE)
			return code;
		puts("This was the change that an earlier command had begun.");
	}
	warn_about_witnesses(survey);
	if (!yes && !ask_yes("Give every member a new secret and password?"))
		return current_step > 0 ? EXIT_FINE : EXIT_DEGRADED;

	/* Who has not replayed the end of an earlier change seems to have taken these steps. */
	if (!wait_for_step_on_members(&rotating, &survey, 0, seconds))
		return EXIT_DEGRADED;
	code = start_step_on_leader(&rotating, 1, timeout_ms * 3);
	return code == EXIT_FINE ? complete_rotation(&rotating, &survey, 1, seconds) : code;
}

int
cmd_rotate(int argc, char **argv)
{
	CommonOptions		common = {0};
	int			seconds = DEFAULT_WAIT_SECONDS;
	bool		yes = false;
	const Option options[] = {
		COMMON_OPTIONS(&common),
		SECONDS("wait", 0, &seconds),
		FLAG("yes", 'y', &yes),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, 0);
	return run_rotation(&common, seconds, yes);
}
