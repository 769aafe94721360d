/*
 * cmd_history.c
 *	  pg_quorum history: print the events of all members in chronological order.
 *
 * Each member records its own events (quorum.history) with timestamps from its own clock.  This
 * subcommand queries all members and merges the results.  The leader changes come last, in the same
 * format, so that a script can read every line alike.
 */
#include "bin/base/parse_timestamp_argument.h"
#include "bin/cluster/member_survey.h"
#include "core/quorum_words.h"
#include "http/http.h"

#include <time.h>

#define DEFAULT_SINCE	"1 day"

/* One row of a member's quorum.history. */
typedef struct Event
{
	double		at;				/* seconds since the Unix epoch, by the member's clock */
	const char *member;
	const PGresult *rows;
	int			row;
} Event;

static const char help[] =
"pg_quorum history: list the events of all members in chronological order.\n\n"
"Usage:\n  pg_quorum history [--since=TIME] [--json] [connection options]\n\n"
"      --since=TIME       show events since TIME, such as \"8 hours\", \"yesterday\" or\n"
"                         \"2026-12-21 22:00\" (default: the last day)\n"
"      --json             print a JSON array with the columns of quorum.history as keys\n\n"
COMMON_HELP
"\nTimes are shown in this host's time zone. The last lines summarize each leader change.\n\n"
"Exit codes: 0 success, 1 a member did not respond, 3 no member reachable, 4 invalid options.\n";

/* ---- collecting and printing events ---- */

/*
 * qsort comparator: order events by time.  Ties keep their order within one member, and are
 * otherwise ordered by member name.
 */
static int
compare_events_by_time(const void *a, const void *b)
{
	const Event *left = a;
	const Event *right = b;

	if (left->at != right->at)
		return left->at < right->at ? -1 : 1;
	if (left->rows == right->rows)
		return left->row - right->row;
	return strcmp(left->member, right->member);
}

static const char *
get_event_field(const Event *event, const char *column)
{
	const char *value = result_field(event->rows, event->row, column);

	return value != NULL ? value : "";
}

/* Return the detail of an event, in words if its stored value would mislead. */
static const char *
describe_detail(const Event *event)
{
	const char *name = get_event_field(event, "event");
	const char *detail = get_event_field(event, "detail");

	if (strcmp(name, "members_changed") == 0)
		return psprintf("revision %s of the member list; every election also creates one", detail);
	if (strcmp(name, "leader_lost") == 0 && strcmp(detail, quorum_loss_text(QUORUM_LOSS_RESIGNED)) == 0)
		return quorum_lost_leader_text(QUORUM_LOSS_RESIGNED);
	return detail;
}

static bool
is_leader_change(const Event *event)
{
	return strcmp(get_event_field(event, "event"), "leader_changed") == 0;
}

/* Print one line.  All members have the same leader change, so it is shown as the new leader's. */
static void
print_event(const Event *event, int member_width)
{
	char		clock[32];
	time_t		seconds = (time_t) event->at;
	const char *ms = get_event_field(event, "phase_ms");
	PQExpBuffer line = createPQExpBuffer();

	strftime(clock, sizeof(clock), "%Y-%m-%d %H:%M:%S", localtime(&seconds));
	appendPQExpBuffer(line, "%s.%03d  %-*s  %-17s", clock,
					  (int) ((event->at - (double) seconds) * 1000), member_width,
					  is_leader_change(event) ? get_event_field(event, "node") : event->member,
					  get_event_field(event, "event"));
	if (get_event_field(event, "term")[0] != '\0')
		appendPQExpBuffer(line, " term %s", get_event_field(event, "term"));
	if (get_event_field(event, "node")[0] != '\0')
		appendPQExpBuffer(line, " %s", get_event_field(event, "node"));
	if (get_event_field(event, "detail")[0] != '\0')
		appendPQExpBuffer(line, ": %s", describe_detail(event));
	if (is_leader_change(event))
	{
		char		duration[32] = "";
		HttpBuffer	buf;

		http_buf_init(&buf, duration, sizeof(duration) - 1);
		http_buf_append_duration(&buf, (int64) (atof(ms) * 1000));
		appendPQExpBuffer(line, "; writes stopped for %s", ms[0] != '\0' ? duration : "an unknown time");
	}
	else if (ms[0] != '\0')
		appendPQExpBuffer(line, " (%.0f ms)", atof(ms));
	puts(line->data);
	destroyPQExpBuffer(line);
}

static void
print_events(const Event *events, int count, bool json)
{
	int			width = 0;
	double		last_change_at = 0;

	for (int i = 0; i < count; i++)
		width = Max(width, (int) strlen(events[i].member));
	for (int i = 0; i < count; i++)
	{
		if (json)
			printf("%s%s", i == 0 ? "[" : ",\n ",
				   http_replace_invalid_utf8(pg_strdup(get_event_field(&events[i], "json"))));
		else if (!is_leader_change(&events[i]))
			print_event(&events[i], width);
	}
	for (int i = 0; i < count && !json; i++)
	{
		if (!is_leader_change(&events[i]) || events[i].at == last_change_at)
			continue;
		last_change_at = events[i].at;
		print_event(&events[i], width);
	}
	if (json)
		puts(count == 0 ? "[]" : "]");
	else if (count == 0)
		pg_log_warning("no events in this period");
}

/*
 * Fetch the events at or after "since" from every member that responds, and return their number.
 * If a member other than a witness does not respond, print a warning and set *missing.
 */
static int
collect_events(const Survey *survey, double since, Event **events, bool *missing)
{
	PGconn	   *conns[MEMBERS_MAX];
	PGresult   *results[MEMBERS_MAX];
	int			count = 0;
	const char *sql = psprintf(
		"SELECT extract(epoch FROM h.at) AS epoch, h.event, h.term, h.node, h.detail, h.phase_ms,"
		" pg_catalog.json_build_object('at', h.at, 'member', s.node_name, 'event', h.event,"
		" 'term', h.term, 'node', h.node, 'detail', h.detail, 'phase_ms', h.phase_ms) AS json"
		" FROM quorum.history h CROSS JOIN quorum.status s"
		" WHERE h.at OPERATOR(pg_catalog.>=) pg_catalog.to_timestamp(%.6f)", since);

	survey_get_connections(survey, conns);
	query_in_parallel(conns, survey->count, sql, survey->spec->timeout_ms, results);
	for (int i = 0; i < survey->count; i++)
		count += results[i] != NULL ? PQntuples(results[i]) : 0;
	*events = pg_malloc0((count + 1) * sizeof(Event));
	count = 0;
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (results[i] == NULL && strcmp(member->kind, "witness") != 0)
		{
			*missing = true;
			pg_log_warning("the history of \"%s\" is missing: %s", member->name,
						   member->error != NULL ? member->error : "it does not respond");
			pg_log_warning_detail("Each member records its own events, so the list lacks the events of "
								  "this member.");
		}
		for (int row = 0; results[i] != NULL && row < PQntuples(results[i]); row++)
			(*events)[count++] = (Event) {atof(result_field(results[i], row, "epoch")), member->name,
			results[i], row};
	}
	return count;
}

/* Print the merged history from the given time on, and return the exit code. */
static int
show_history(const CommonOptions *common, const char *since_text, bool json)
{
	Survey	   *survey = spec_check_local_server(common) ?
		survey_collect_from_any_member(common) : NULL;
	Event	   *events;
	int			count;
	double		since;
	bool		missing = false;

	if (interrupted())
		return EXIT_INTERRUPTED;
	if (survey == NULL || survey->reference == NULL)
	{
		if (json)
			print_events(NULL, 0, json);
		if (survey != NULL)
			survey_report_unreachable(survey);
		return EXIT_UNREACHABLE;
	}
	if (!parse_time_argument(survey->reference->conn, since_text, survey->spec->timeout_ms, &since))
		return EXIT_USAGE;
	count = collect_events(survey, since, &events, &missing);
	qsort(events, count, sizeof(Event), compare_events_by_time);
	print_events(events, count, json);
	return missing ? EXIT_DEGRADED : EXIT_FINE;
}

/*
 * Run "pg_quorum history".  Returns the exit code, which is EXIT_DEGRADED if a member's history is
 * missing.
 */
int
cmd_history(int argc, char **argv)
{
	CommonOptions common = {0};
	const char *since = DEFAULT_SINCE;
	bool		json = false;
	const Option options[] = {COMMON_OPTIONS(&common), FLAG("json", 0, &json),
	TEXT("since", 0, &since), END_OF_OPTIONS};

	read_options(argc, argv, options, help, 0);
	if (json)
		endpoints_request_utf8();
	return show_history(&common, since, json);
}
