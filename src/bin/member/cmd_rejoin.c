/*
 * cmd_rejoin.c
 *	  pg_quorum rejoin: a member whose data or operating system were moved takes part again.
 *
 * With a leader nothing has to be believed: it removes the member and adds this server, which
 * streams what it lacks.  Without one a person has to say that these are the newest data of the
 * member and that no other copy runs; the members that can be asked are asked first.
 *
 * Rules: F3, M8 (docs/internals/protocol.md).
 */
#include "bin/cluster/leader.h"
#include "bin/cluster/admin_call.h"
#include "bin/host/local.h"
#include "member_attributes.h"

#define RESTART_MS		60000
#define TWIN_MS			5000

/* Whose state the directory has, and where the others were. */
typedef struct Record
{
	char	   *name;
	Seat		seat;			/* when it was a member */
	char	   *hosts;			/* lists as in a connection string; NULL = none */
	char	   *ports;
} Record;

static const char help[] =
"pg_quorum rejoin: let a member in again whose data or operating system were moved.\n\n"
"Usage:\n  pg_quorum rejoin [-D DIRECTORY] [OPTION]... [connection options]\n\n"
"  -y, --yes              do not ask\n"
"      --wait=SECONDS     how long it may take (default: 60)\n"
"\nFor a server whose status is \"foreign copy\". If there is a leader, the server becomes a\n"
"member again and receives what it lacks. If there is none, because the same happened on\n"
"several hosts, run this on each of them: it asks whether these are the newest data of the\n"
"member. As soon as a majority is back, a leader is elected.\n"
"Exit codes: 0 done, 1 refused or failed, 4 invalid options.\n\n"
COMMON_HELP;

/* ---- what the directory says ----------------------------------------------------------------- */

static bool
take_line(const char *line, void *arg)
{
	Record	   *record = arg;
	char		word[256];
	char		port[16];

	if (sscanf(line, "self %255s", word) == 1)
		record->name = pg_strdup(word);
	else if (sscanf(line, "kind %255s", word) == 1)
		record->seat.kind = pg_strdup(word);
	else if (sscanf(line, "site %255s", word) == 1)
		record->seat.site = pg_strdup(word);
	else if (sscanf(line, "zone %255s", word) == 1)
		record->seat.zone = pg_strdup(word);
	else if (strcmp(line, "preferred yes") == 0)
		record->seat.preferred = true;
	else if (sscanf(line, "member %255s %15s", word, port) == 2)
	{
		record->hosts = psprintf("%s%s%s", record->hosts ? record->hosts : "",
								 record->hosts ? "," : "", word);
		record->ports = psprintf("%s%s%s", record->ports ? record->ports : "",
								 record->ports ? "," : "", port);
	}
	else
		return false;
	return true;
}

static bool
run_claim(const char *what, const char *directory, Record *record)
{
	const char *arguments[] = {program("pg_quorum_witness"), what, directory, NULL};

	return run_program(arguments, take_line, record);
}

/* A server of that name that others hear.  They do so for a moment after it has stopped. */
static Survey *
ask_for_twin(const CommonOptions *common, const Record *record, const Member **twin)
{
	int64		give_up_at = monotonic_ms() + TWIN_MS;

	for (;;)
	{
		Survey	   *survey = survey_collect_with_hosts(common, record->hosts, record->ports);

		*twin = survey->reference != NULL ? survey_find_member(survey, record->name) : NULL;
		if (*twin != NULL && !(*twin)->reachable)
			*twin = NULL;
		if (*twin == NULL || interrupted() || monotonic_ms() >= give_up_at)
			return survey;
		survey_free(survey);
		pg_usleep(200 * 1000);
	}
}

/* ---- with a leader --------------------------------------------------------------------------- */

/* An earlier run may have removed the member, and have got no further. */
static int
join_again(const AdminOptions *admin, const Survey *survey, const Record *record)
{
	const char *name = record->name;
	const Member *old = survey_find_member(survey, name);
	Seat		seat = old != NULL ? seat_of(survey, old) : seat_for(survey, record->seat);
	PGconn	   *leader = survey->leader->endpoint->conn;
	int			seconds = admin->seconds > 0 ? admin->seconds : 60;
	PGresult   *own = query_checked(survey->endpoints.list[0].conn,
							   "SELECT pg_catalog.current_setting('quorum.address') AS address,"
							   " pg_catalog.current_setting('quorum.node_name') AS name", 0, NULL,
							   survey->spec->timeout_ms);
	const char *values[4] = {name, psprintf("%d s", seconds)};
	PGresult   *added;
	bool		lost;

	if (own == NULL ||
		(old != NULL &&
		 admin_call_function(leader, "SELECT quorum.remove_member($1, $2::interval)", 2, values,
					(seconds + 5) * 1000, &lost) == NULL))
		return EXIT_DEGRADED;
	values[0] = result_field(own, 0, "name");
	values[1] = result_field(own, 0, "address");
	values[2] = seat_first_kind(&seat);
	values[3] = psprintf("%d s", seconds);
	/* the leader may take the vote of a witness first, as a server has just left */
	added = change_members(leader, "SELECT quorum.add_member($1, $2, $3, $4::interval)", 4, values,
						   seconds, NULL);
	if (admin_check_result(leader, added, &lost) == NULL)
	{
		const char *then = seat_command(&seat, values[0]);

		pg_log_error_hint(then != NULL ? "Run the same command again, then \"%s\"." :
						  "Run the same command again.", then);
		return EXIT_DEGRADED;
	}
	if (!seat_take(&seat, values[0], leader, seconds))
	{
		pg_log_error_hint("It is a member again. Run \"%s\".", seat_command(&seat, values[0]));
		return EXIT_DEGRADED;
	}
	printf("%s is a member again\n", values[0]);
	return EXIT_FINE;
}

/* ---- without one ----------------------------------------------------------------------------- */

static bool
ask_person(const Survey *survey, const char *name)
{
	char	   *answer;

	printf("This directory has the data of member \"%s\". No leader was found that could check them.\n",
		   name);
	for (int i = 1; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];

		if (e->error != NULL)
			printf("  %s could not be asked: %s\n", endpoint_name(e), e->error);
	}
	printf("If they are not its newest data, commits may be lost. If another copy of them runs, there may be\n"
		   "two leaders.\n");
	answer = ask_text("If they are the newest, and no other copy runs, type the name of the member: ", true);
	if (answer != NULL && strcmp(answer, name) == 0)
		return true;
	return refuse("not confirmed, nothing was changed", NULL);
}

/*
 * A server that refuses this host runs: it may lead, or be the original.  The first one that was
 * asked is that of the directory, and so is one behind a socket.
 */
static const Endpoint *
find_refusing(const Survey *survey)
{
	for (int i = 1; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];

		if (e->error != NULL && e->denied && e->host != NULL && e->host[0] != '/')
			return e;
	}
	return NULL;
}

/* The word of a person is for members that are gone.  --yes alone is none about one that runs. */
static bool
may_ask_person(const Survey *survey, bool yes)
{
	const Endpoint *refusing = find_refusing(survey);

	if (survey->leader != NULL)
		return refuse("member \"%s\" leads, but could not be asked: %s",
					  "Let this host connect to that server, then run the same command again.",
					  survey->leader->name,
					  survey->leader->error != NULL ? survey->leader->error : "no answer");
	if (!yes || refusing == NULL)
		return true;
	pg_log_error("%s runs, but refuses this host: it may know a leader", endpoint_name(refusing));
	pg_log_error_detail("%s", refusing->error);
	pg_log_error_hint("%s", endpoint_error_hint(survey->spec, refusing));
	return false;
}

static bool
is_copy(const Endpoint *e)
{
	const char *membership = e->error == NULL ? result_field(e->results[0], 0, "membership") : NULL;

	return membership != NULL && strcmp(membership, "foreign copy") == 0;
}

/* The server sees the new state within a second, and restarts in place. */
static int
wait_for_member(const CommonOptions *common, const Record *record)
{
	int64		give_up_at = monotonic_ms() + RESTART_MS;

	while (!interrupted() && monotonic_ms() < give_up_at)
	{
		Survey	   *survey = survey_collect_with_hosts(common, record->hosts, record->ports);
		const Member *self = survey->reference != NULL ? survey_find_member(survey, record->name) : NULL;

		if (self != NULL && self->endpoint != NULL)
		{
			printf("%s takes part again\n", record->name);
			for (int i = 1; i < survey->endpoints.count; i++)
				if (is_copy(&survey->endpoints.list[i]))
					printf("Run the same command on the host of %s.\n",
						   endpoint_name(&survey->endpoints.list[i]));
			return EXIT_FINE;
		}
		survey_free(survey);
		pg_usleep(200 * 1000);
	}
	return refuse_exit("the server does not take part yet", "Its log says why.");
}

int
cmd_rejoin(int argc, char **argv)
{
	AdminOptions		admin = {0};
	Record		record = {0};
	Survey	   *survey;
	const Member *twin;
	const Option options[] = {CHANGE_OPTIONS(&admin), END_OF_OPTIONS};

	read_options(argc, argv, options, help, 0);
	if (admin.common.directory == NULL)
		admin.common.directory = getenv("PGDATA");
	if (admin.common.directory == NULL)
		admin.common.directory = default_to_local_server(&admin.common)->directory;
	if (admin.common.directory == NULL)
		return refuse_usage("rejoin", "no data directory given", "Use -D.");
	if (!run_claim("--whose", admin.common.directory, &record) || record.name == NULL)
		return EXIT_DEGRADED;
	survey = ask_for_twin(&admin.common, &record, &twin);
	if (interrupted())
		return EXIT_INTERRUPTED;
	if (twin != NULL)
		return refuse_exit("member \"%s\" runs at %s: this server is a copy of it",
						   psprintf("Let this server join with another name: \"%s join\".", progname),
						   record.name, twin->host);
	if (survey->leader != NULL && survey->leader->endpoint != NULL)
		return join_again(&admin, survey, &record);
	if (!may_ask_person(survey, admin.yes) || (!admin.yes && !ask_person(survey, record.name)))
		return EXIT_DEGRADED;
	if (!run_claim("--claim", admin.common.directory, &record))
		return EXIT_DEGRADED;
	return wait_for_member(&admin.common, &record);
}
