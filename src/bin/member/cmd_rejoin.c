/*
 * cmd_rejoin.c
 *	  pg_quorum rejoin: readmit a member whose data directory or operating system was moved.
 *
 * A server that finds itself on a different file system or machine reports the membership state
 * "foreign copy" and does not vote, because it might be an outdated or duplicate copy of the
 * member.
 *
 * If the cluster has a leader, we need not trust the copy: the leader removes the member and adds
 * this server, which then streams the WAL that it lacks.  Without a leader, the operator must
 * confirm that this is the member's newest data and that no other copy is running.  In both cases
 * we first query the reachable members for such a copy (rules F3, M8).
 *
 * The option --clone is implemented in reclone.c.
 */
#include "bin/base/token.h"
#include "bin/cluster/leader_connection.h"
#include "bin/cluster/admin_function_call.h"
#include "bin/host/local_server_control.h"
#include "bin/host/setup.h"
#include "inherit_attributes.h"
#include "reclone.h"

#define RESTART_TIMEOUT_MS		60000

/* How long a stopped server may still appear to be alive to the other members. */
#define DUPLICATE_GRACE_MS			5000

/*
 * The member's identity, and the addresses of the other members, as stored in the data directory.
 */
typedef struct StoredMembership
{
	char	   *name;
	MemberAttributes attributes;	/* the attributes that it had as a member */
	char	   *hosts;			/* comma-separated, as for libpq; NULL = none */
	char	   *ports;
	const char *own_address;	/* quorum.address of the local server; NULL = unknown */
} StoredMembership;

static const char help[] =
"pg_quorum rejoin: readmit a member whose data was moved, or replace damaged data.\n\n"
"Usage:\n  pg_quorum rejoin [-D DIRECTORY] [OPTION]... [connection options]\n\n"
"      --clone            replace the data of a damaged member with a copy of a healthy one\n"
UNIT_HELP
"  -y, --yes              do not ask for confirmation\n"
"      --wait=SECONDS     time limit (default: 60, or one day with --clone)\n\n"
"A server has the status \"foreign copy\" after its data directory was copied or its operating\n"
"system was reinstalled. If the cluster has a leader, this command makes the server a member\n"
"again. If there is no leader because several servers have this status, run the command on\n"
"each of them, and confirm that it has the member's newest data. A leader is elected as soon\n"
"as a majority has rejoined.\n\n"
"With --clone, a leader switches over first, and a stopped server is started. The old data is\n"
"kept until the copy has been verified, unless there is not enough disk space for both.\n\n"
"Exit codes: 0 success, 1 refused or failed, 4 invalid options.\n\n"
COMMON_HELP;

/* ---- reading the stored state ---- */

/*
 * Output callback for "pg_quorum_witness --whose": parse one line into the StoredMembership at
 * "arg".  Returns false for an unknown line.
 */
static bool
parse_membership_line(const char *line, void *arg)
{
	StoredMembership *stored = arg;
	char		word[256];
	char		port[16];
	char		quorum_port[16];
	bool		is_origin = sscanf(line, "origin %255s %15s %15s", word, port, quorum_port) == 3;

	/* If this server has another address, the original may still be running at the stored one. */
	if (is_origin && (stored->own_address == NULL ||
					  strcmp(stored->own_address, format_address(word, atoi(quorum_port))) == 0))
		return true;
	if (sscanf(line, "self %255s", word) == 1)
		stored->name = pg_strdup(word);
	else if (sscanf(line, "kind %255s", word) == 1)
		stored->attributes.kind = pg_strdup(word);
	else if (sscanf(line, "site %255s", word) == 1)
		stored->attributes.site = pg_strdup(word);
	else if (sscanf(line, "zone %255s", word) == 1)
		stored->attributes.zone = pg_strdup(word);
	else if (strcmp(line, "preferred yes") == 0)
		stored->attributes.preferred = true;
	else if (is_origin || sscanf(line, "member %255s %15s", word, port) == 2)
	{
		stored->hosts = psprintf("%s%s%s", stored->hosts ? stored->hosts : "",
								 stored->hosts ? "," : "", word);
		stored->ports = psprintf("%s%s%s", stored->ports ? stored->ports : "",
								 stored->ports ? "," : "", port);
	}
	else
		return strncmp(line, "id ", 3) == 0;
	return true;
}

/*
 * Run pg_quorum_witness on the consensus state file of a data directory.  Mode "--whose" reads the
 * membership of a foreign copy into *stored, and "--members" that of a valid member.  Mode "--claim"
 * also marks the state as belonging to this directory and host, so that the server stops treating
 * it as a foreign copy.  Logs an error and returns false on failure.
 */
static bool
run_witness_state_tool(const char *mode, const char *directory, StoredMembership *stored)
{
	const char *arguments[] = {program("pg_quorum_witness"), mode, directory, NULL};

	return run_program(arguments, parse_membership_line, stored);
}

/*
 * Query the cluster, and look for another running server with this member's name.  Returns the
 * survey.  *duplicate is set to that member if other members are in contact with it, otherwise to
 * NULL.  If there is one, we retry for DUPLICATE_GRACE_MS, in case it has only just stopped.
 */
static Survey *
survey_for_running_duplicate(const CommonOptions *common, const StoredMembership *stored,
							 const Member **duplicate)
{
	int64		deadline = monotonic_ms() + DUPLICATE_GRACE_MS;

	for (;;)
	{
		Survey	   *survey = survey_collect_with_hosts(common, stored->hosts, stored->ports);

		*duplicate = survey_find_member(survey, stored->name);
		if (*duplicate != NULL && !(*duplicate)->reachable)
			*duplicate = NULL;
		if (*duplicate == NULL || interrupted() || monotonic_ms() >= deadline)
			return survey;
		survey_free(survey);
		pg_usleep(200 * 1000);
	}
}

/*
 * Log that this server has the data of a member that is running.  If it is configured as
 * another member, that member's data was overwritten.  Returns the exit code.
 */
static int
report_duplicate(const Survey *survey, const LocalServer *server, const Member *duplicate)
{
	const char *hint = psprintf("Add this server under another name with \"%s join\". If it has overwritten "
								"the data of another member, use \"%s replace\".", progname, progname);
	const char *name = server_setting(server, "quorum.node_name");
	const Member *overwritten = name != NULL ? survey_find_member(survey, name) : NULL;

	/* advice: rejoin-overwritten */
	if (overwritten != NULL && overwritten != duplicate && overwritten->pg_port != NULL)
		hint = psprintf("Stop this server, and run \"%s replace %s -D %s -p %s --address=%s --overwrite @token\", with "
						"the token that \"%s token\" prints on another member.", progname, name,
						shell_quote_word(server->directory), overwritten->pg_port,
						shell_quote_word(server_setting(server, "quorum.address")), progname);
	return refuse_exit("member \"%s\" is already running at %s, and this server is a copy of it",
					   psprintf("Two servers cannot be the same member. %s", hint), duplicate->name, duplicate->host);
}

/* ---- rejoining through a leader ---- */

/*
 * Have the leader remove the old member and add this server with the same attributes.  If an
 * earlier run has already removed the member, we use the attributes stored in the data directory.
 * Returns the exit code.
 */
static int
remove_and_readd_member(const AdminOptions *admin, const Survey *survey,
						const StoredMembership *stored)
{
	const char *name = stored->name;
	const Member *old = survey_find_member(survey, name);
	MemberAttributes attributes = old != NULL ? member_attributes_get(survey, old) :
		member_attributes_normalize(survey, stored->attributes);
	PGconn	   *leader = survey->leader->endpoint->conn;
	int			seconds = admin->seconds > 0 ? admin->seconds : 60;
	PGresult   *local = query_checked(survey->endpoints.list[0].conn,
									  "SELECT pg_catalog.current_setting('quorum.address') AS address,"
									  " pg_catalog.current_setting('quorum.node_name') AS name", 0, NULL,
									  survey->spec->timeout_ms);
	const char *values[4] = {name, psprintf("%d s", seconds)};
	PGresult   *added;
	bool		lost;

	if (local == NULL ||
		(old != NULL &&
		 admin_call_function(leader, "SELECT quorum.remove_member($1, $2::interval)", 2, values,
							 (seconds + 5) * 1000, &lost) == NULL))
		return EXIT_DEGRADED;
	values[0] = result_field(local, 0, "name");
	values[1] = result_field(local, 0, "address");
	values[2] = member_attributes_initial_kind(&attributes);
	values[3] = psprintf("%d s", seconds);
	/*
	 * Retry while the leader is busy with another membership change.  After the removal, it might
	 * first have to take away a witness's vote.
	 */
	added = change_membership_with_retry(leader, "SELECT quorum.add_member($1, $2, $3, $4::interval)", 4, values,
										 seconds, NULL);
	if (admin_result_or_report_error(leader, added, &lost) == NULL)
	{
		const char *set_command = member_attributes_format_set_command(&attributes, values[0]);

		pg_log_error_hint(set_command != NULL ? "Run the same command again, then \"%s\"." :
						  "Run the same command again.", set_command);
		return EXIT_DEGRADED;
	}
	if (!member_attributes_apply(&attributes, values[0], leader, seconds, NULL))
	{
		pg_log_error_hint("The server is a member again. Run \"%s\".", member_attributes_format_set_command(&attributes, values[0]));
		return EXIT_DEGRADED;
	}
	printf("%s is a member again\n", values[0]);
	return EXIT_FINE;
}

/* ---- rejoining without a leader ---- */

/*
 * Explain the risks, and ask the operator to confirm by typing the member's name that this is its
 * newest data and only running copy.  Returns true if confirmed.
 */
static bool
confirm_newest_data(const Survey *survey, const char *name)
{
	char	   *answer;

	printf("This directory contains the data of member \"%s\". There is no leader that could "
		   "verify that the data is current.\n",
		   name);
	for (int i = 1; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];

		if (e->error != NULL)
			printf("  %s could not be queried: %s\n", endpoint_name(e), e->error);
	}
	printf("If this is not the member's newest data, commits may be lost. If another copy of it is "
		   "running,\nthere may be two leaders.\n");
	answer = ask_text("If this is the newest data, and no other copy is running, type the name of the member: ",
					  true);
	if (answer != NULL && strcmp(answer, name) == 0)
		return true;
	return refuse("not confirmed, nothing was changed", NULL);
}

/*
 * Return a remote server that is running but rejected our connection, or NULL.  Such a server could
 * be the leader, or the server from which our data directory was copied.  The first endpoint and
 * Unix sockets are skipped, because they are the local server.
 */
static const Endpoint *
find_refusing_endpoint(const Survey *survey)
{
	for (int i = 1; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];

		if (e->error != NULL && e->denied && e->host != NULL && e->host[0] != '/')
			return e;
	}
	return NULL;
}

/*
 * Check that a rejoin without a leader is acceptable.  It relies on the operator's word that this
 * is the member's newest data, which is meant only for when the other members are down.  Logs an
 * error and returns false if a leader exists but cannot be queried, or if --yes was given and some
 * running server rejects our connections.
 */
static bool
check_leaderless_rejoin_allowed(const Survey *survey, bool yes)
{
	const Endpoint *refusing = find_refusing_endpoint(survey);

	if (survey->leader != NULL)
		return refuse("member \"%s\" is the leader, but could not be queried: %s",
					  "Allow connections from this host to that server, then run the same command again.",
					  survey->leader->name,
					  survey->leader->error != NULL ? survey->leader->error : "no answer");
	if (!yes || refusing == NULL)
		return true;
	pg_log_error("%s is running, but rejects connections from this host, so it is unknown whether "
				 "the cluster has a leader",
				 endpoint_name(refusing));
	pg_log_error_detail("%s", refusing->error);
	pg_log_error_hint("%s", endpoint_error_hint(survey->spec, refusing));
	return false;
}

static bool
reports_foreign_copy(const Endpoint *e)
{
	return is_same_value(endpoint_status_field(e, "membership"), "foreign copy");
}

/*
 * Wait until the local server responds as a member, and return the exit code.  The server notices
 * within a second that "pg_quorum_witness --claim" has updated its state file, and restarts itself.
 */
static int
wait_until_member_again(const CommonOptions *common, const StoredMembership *stored)
{
	for (Retry retry = retry_for(RESTART_TIMEOUT_MS, 200); retry_next(&retry);)
	{
		Survey	   *survey = survey_collect_with_hosts(common, stored->hosts, stored->ports);
		const Member *self = survey_find_member(survey, stored->name);

		if (self != NULL && self->endpoint != NULL)
		{
			printf("%s participates in the cluster again\n", stored->name);
			for (int i = 1; i < survey->endpoints.count; i++)
				if (reports_foreign_copy(&survey->endpoints.list[i]))
					printf("Run the same command on the host of %s.\n",
						   endpoint_name(&survey->endpoints.list[i]));
			return EXIT_FINE;
		}
		survey_free(survey);
	}
	return refuse_exit("the server does not participate in the cluster yet",
					   "The command has stopped waiting for the server to respond as a member. "
					   "The server log shows the reason.");
}

/*
 * Entry point of "pg_quorum rejoin".  Returns the exit code.
 */
int
cmd_rejoin(int argc, char **argv)
{
	AdminOptions admin = {0};
	StoredMembership stored = {0};
	Survey	   *survey;
	const Member *duplicate;
	const char *secret_file;
	bool		clone = false;
	LocalServer server = {0};
	const Option options[] = {
		CHANGE_OPTIONS(&admin),
		FLAG("clone", 0, &clone),
		UNIT_OPTION(&server),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, 0);
	if (admin.common.directory == NULL)
		admin.common.directory = getenv("PGDATA");
	if (admin.common.directory == NULL)
		admin.common.directory = options_with_local_datadir_default(&admin.common)->directory;
	if (admin.common.directory == NULL)
		return refuse_usage("rejoin", "no data directory given", "Specify the data directory with -D.");
	spec_require_local_server();
	token_keep_if_root(admin.common.token);
	server.directory = admin.common.directory;
	continue_as_owner("rejoin", server.directory, NULL);
	find_config_directory(&server);
	stored.own_address = server_setting(&server, "quorum.address");
	if (!run_witness_state_tool(clone ? "--members" : "--whose", admin.common.directory, &stored) ||
		stored.name == NULL)
		return EXIT_DEGRADED;
	if (clone)
		return reclone_member(&admin, &server, stored.name, stored.hosts, stored.ports);

	/* advice: rejoin-without-keys */
	secret_file = server_setting(&server, "quorum.secret_file");
	if (secret_file != NULL && !file_exists(resolve_in_directory(server.directory, secret_file)))
		return refuse_exit("this copy of member \"%s\" cannot rejoin, because file \"%s\" is missing",
						   psprintf(PGQ_COPY_WITHOUT_KEYS_HINT, shell_quote_word(server.directory)),
						   stored.name, secret_file);
	survey = survey_for_running_duplicate(&admin.common, &stored, &duplicate);
	if (interrupted())
		return EXIT_INTERRUPTED;
	if (duplicate != NULL)
		return report_duplicate(survey, &server, duplicate);
	if (survey->leader != NULL && survey->leader->endpoint != NULL)
		return remove_and_readd_member(&admin, survey, &stored);
	if (!check_leaderless_rejoin_allowed(survey, admin.yes) ||
		(!admin.yes && !confirm_newest_data(survey, stored.name)))
		return EXIT_DEGRADED;
	if (!run_witness_state_tool("--claim", admin.common.directory, &stored))
		return EXIT_DEGRADED;
	return wait_until_member_again(&admin.common, &stored);
}
