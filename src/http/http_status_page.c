/*
 * http_status_page.c
 *	  Render the HTML status page.
 *
 * The page shows the cluster's health, its problems, its members and the recent changes of leader.
 * It consists of plain tables and lists and is readable without JavaScript; the script (page.js)
 * only reloads it.  Every string that comes from the cluster must be added with add_value()
 * or http_buf_append_html_escaped().
 */
#include "http_status_page.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/quorum_members.h"
#include "http.h"
#include "problems/reason_texts.h"

/*
 * Table elements have explicit ARIA roles, because narrow screens lay them out as blocks, which
 * drops their implicit roles.
 */
#define COLUMN(name)	"<th scope=\"col\" role=\"columnheader\">" name "</th>"

#define STALLED_HEADLINE	"Not known: the main worker of this member has stalled"
#define STARTING_HEADLINE	"Starting: this member does not know the leader yet"

#define CHECK_STALE_US		(5 * INT64_C(60000000))
#define DRILL_EFFECT_US		(2 * INT64_C(60000000))	/* a later change has another cause */
#define FAILOVERS_SHOWN		5
#define FAILOVERS_EXPANDED	2
#define LAG_WARNING_BYTES	(16 * 1024 * 1024)	/* highlight the lag bar from this size on */

/* Append a size in the most readable unit, from bytes to TB. */
static void
add_size(HttpBuffer *body, int64_t bytes)
{
	static const char *const units[] = {"bytes", "kB", "MB", "GB", "TB"};
	double		size = (double) bytes;
	int			unit = 0;

	while (size >= 1000 && unit < 4)
	{
		size /= 1024;
		unit++;
	}
	http_buf_printf(body, unit == 0 || size >= 100 ? "%.0f %s" : "%.1f %s", size, units[unit]);
}

/* Append a string that comes from the cluster, escaped, between two pieces of markup. */
static void
add_value(HttpBuffer *body, const char *before, const char *value, const char *after)
{
	http_buf_append(body, before);
	http_buf_append_html_escaped(body, value);
	http_buf_append(body, after);
}

/* Append a text, with each command in double quotes set as code. */
static void
add_text_with_commands(HttpBuffer *body, const char *text)
{
	char		part[PGQ_PROBLEM_SIZE];
	const char *begin;
	const char *end;

	while ((begin = strstr(text, "\"pg_quorum ")) != NULL && (end = strchr(begin + 1, '"')) != NULL)
	{
		(void) snprintf(part, sizeof(part), "%.*s", (int) (begin - text), text);
		http_buf_append_html_escaped(body, part);
		(void) snprintf(part, sizeof(part), "%.*s", (int) (end - begin - 1), begin + 1);
		add_value(body, "<code>", part, "</code>");
		text = end + 1;
	}
	http_buf_append_html_escaped(body, text);
}

/* ---- health summary ---- */

static const char *const health_css_classes[] = {"healthy", "degraded", "down", "alone"};

/* Append a one-line health summary, for use in the page heading and the window title. */
static void
add_headline(const HttpSnapshot *snapshot, const PgqHealthReport *report, HttpBuffer *body)
{
	static const char *const words[] = {"Healthy: ", "Degraded: ", "Down: ", ""};

	http_buf_append(body, words[report->health]);
	if (report->health == PGQ_DOWN && report->leader == NULL && snapshot->view.removed)
	{
		http_buf_append(body, "this member " PGQ_REMOVED_TEXT);
		return;
	}
	http_buf_append_html_escaped(body, report->health == PGQ_STANDALONE ? snapshot->name :
								 report->leader != NULL ? report->leader : "no leader");
	if (report->health == PGQ_STANDALONE)
		http_buf_append(body, snapshot->membership == NULL ||
						strcmp(snapshot->membership, "none") == 0 ?
						" is not a member of a cluster" : " is inactive in its cluster");
	else if (report->leader != NULL)
		http_buf_append(body, report->health == PGQ_DOWN ? " is the leader, but rejects clients" : " leads");
}

/* Return true if another member would take over now, without an operator, if the leader failed. */
static bool
fails_over_automatically(const QuorumView *view)
{
	return view->outlook.works && !view->manual_failover;
}

/*
 * Append a paragraph on what the cluster can do and tolerate.  A server that has just died counts
 * as reachable for one more lease, so the count is omitted while a member receives no WAL.
 */
static void
add_summary(const QuorumView *view, const PgqHealthReport *report, HttpBuffer *body)
{
	const QuorumOutlook *forecast = &view->outlook;
	int			spare = forecast->reachable - forecast->needed;

	if (report->health == PGQ_DOWN)
	{
		http_buf_append(body, "<p>Writes are refused.</p>\n");
		return;
	}
	for (int i = 0; i < report->member_problem_count; i++)
		if (report->problems[i].kind == PGQ_PROBLEM_NO_WAL ||
			report->problems[i].kind == PGQ_PROBLEM_HANDED_OVER)
			return;
	http_buf_printf(body, "<p>%d of %d voters %s reachable.", forecast->reachable, forecast->voters,
					forecast->reachable == 1 ? "is" : "are");
	if (forecast->heir != QUORUM_NO_NODE && (spare <= 0 || fails_over_automatically(view)))
		http_buf_printf(body, " The cluster can tolerate the loss of %d of them.", spare > 0 ? spare : 0);
	http_buf_append(body, "</p>\n");
}

/* Append a problem with its advice.  The key lets page.js keep the item while the list changes. */
static void
add_problem(const HttpSnapshot *snapshot, const PgqProblem *problem, HttpBuffer *body)
{
	char		text[4 * PGQ_PROBLEM_SIZE];

	http_buf_printf(body, "<li data-key=\"%d\"><strong>", problem->kind);

	/* This text is the member's own reason, which calls the member "it". */
	if (problem->kind == PGQ_PROBLEM_NO_LEADER)
		add_value(body, "", snapshot->name, ": ");
	add_text_with_commands(body, problem->text);
	http_buf_append(body, "</strong>. ");
	if (pgq_problem_advice(problem, text) != NULL)
		add_text_with_commands(body, text);
	if (pgq_problem_command(problem, "DIRECTORY", text, sizeof(text)) != NULL)
		add_value(body, " <code>", text, "</code>");
	http_buf_append(body, "</li>\n");
}

static bool
report_contains_text(const PgqHealthReport *report, const char *text)
{
	for (int i = 0; i < report->problem_count; i++)
		if (strstr(report->problems[i].text, text) != NULL)
			return true;
	return false;
}

/* Append links to the other members' pages.  page.css shows them while this one has no verdict. */
static void
add_links_to_other_pages(const HttpSnapshot *snapshot, HttpBuffer *body)
{
	int			count = 0;

	for (int i = 0; i < snapshot->view.member_count && snapshot->is_member; i++)
	{
		const QuorumMemberView *member = &snapshot->view.members[i];
		bool		is_ipv6 = strchr(member->member.host, ':') != NULL;

		if (member->is_self || member->report.software.http_port == 0)
			continue;
		http_buf_printf(body, "%s<a href=\"http://%s",
						count++ == 0 ? "<p class=\"others\">Other members: " : ", ", is_ipv6 ? "[" : "");
		http_buf_append_html_escaped(body, member->member.host);
		http_buf_printf(body, "%s:%d/status\">", is_ipv6 ? "]" : "", member->report.software.http_port);
		http_buf_append_html_escaped(body, member->member.name);
		http_buf_append(body, "</a>");
	}
	if (count > 0)
		http_buf_append(body, "</p>\n");
}

/*
 * Append the page header: the health summary, the current problems with advice, and the time of the
 * snapshot.
 */
static void
add_health_banner(const HttpSnapshot *snapshot, const PgqHealthReport *report, HttpBuffer *body)
{
	http_buf_printf(body, "<header class=\"%s\">\n<h1 aria-live=\"polite\">", health_css_classes[report->health]);
	add_headline(snapshot, report, body);
	http_buf_append(body, "</h1>\n");
	if (snapshot->is_member && !snapshot->view.removed)
		add_summary(&snapshot->view, report, body);
	http_buf_append(body, "<ul>");
	for (int i = 0; i < report->problem_count; i++)
		add_problem(snapshot, &report->problems[i], body);
	if (snapshot->restart_progress[0] != '\0')
		add_value(body, "<li>Rolling restart: ", snapshot->restart_progress, "</li>\n");
	if (snapshot->notice.text[0] != '\0' && !report_contains_text(report, snapshot->notice.text))
	{
		add_value(body, "<li>", snapshot->name, ": ");
		add_text_with_commands(body, snapshot->notice.text);
		http_buf_append(body, "</li>\n");
	}
	http_buf_append(body, "</ul>\n");
	add_links_to_other_pages(snapshot, body);
	http_buf_append(body, "<p class=\"quiet\">");
	if (snapshot->is_member)
		http_buf_printf(body, "Term %" PRIu32 ", ", snapshot->view.term);
	add_value(body, "as ", snapshot->name, " reports it at ");
	http_buf_append_timestamp(body, snapshot->taken_at, 0);
	http_buf_append(body, " UTC</p>\n</header>\n");
}

/* Append the page header of a member that cannot tell the health of the cluster. */
static void
add_banner_without_verdict(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
						   HttpBuffer *body)
{
	http_buf_append(body, live->worker_alive ?
					"<header class=\"unknown\">\n<h1 aria-live=\"polite\">" STARTING_HEADLINE "</h1>\n" :
					"<header class=\"down unknown\">\n<h1 aria-live=\"polite\">" STALLED_HEADLINE "</h1>\n"
					"<p>Open the page of another member, and see the server log of this one.</p>\n");
	add_links_to_other_pages(snapshot, body);
	http_buf_append(body, "</header>\n");
}

/* "report" is NULL if the health is not known. */
static void
add_html_head(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
			  const PgqHealthReport *report, HttpBuffer *body)
{
	http_buf_append(body, "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n"
					"<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<title>");
	if (report != NULL)
		add_headline(snapshot, report, body);
	else
		http_buf_append(body, live->worker_alive ? STARTING_HEADLINE : STALLED_HEADLINE);
	http_buf_append(body, " - pg_quorum</title>\n<link rel=\"icon\" href=\"data:,\">\n"
					"<noscript><meta http-equiv=\"refresh\" content=\"5\"></noscript>\n<style>\n");
	http_buf_append(body, PAGE_STYLE);
	http_buf_append(body, "</style>\n</head>\n<body>\n<main>\n");
}

/* ---- members ------------------------------------------------------------------------------- */

/* Return the width of the lag bar in percent, on a logarithmic scale from 1 kB to 1 GB. */
static int
lag_bar_percent(int64_t bytes)
{
	int			percent = 0;

	for (int64_t limit = 1024; limit <= INT64_C(1) << 30 && bytes >= limit; limit *= 2)
		percent += 5;
	return percent > 100 ? 100 : bytes > 0 && percent == 0 ? 2 : percent;
}

/* Append a standby's lag with a bar or, if only the time is known, the age of its data. */
static void
add_lag_cell(const HttpMemberStats *stats, HttpBuffer *body)
{
	if (!stats->lag.bytes_known && stats->lag.time_known)
	{
		http_buf_append(body, "<div>data of ");
		http_buf_append_duration(body, stats->lag.time_us);
		http_buf_append(body, " ago</div>");
		return;
	}
	if (!stats->lag.bytes_known)
	{
		http_buf_append(body, "<div class=\"quiet\">not known</div>");
		return;
	}
	http_buf_append(body, "<div>");
	add_size(body, stats->lag.bytes);
	if (stats->lag.time_known && stats->lag.time_us >= 1000)
	{
		http_buf_append(body, ", ");
		http_buf_append_duration(body, stats->lag.time_us);
	}
	http_buf_printf(body, "<span class=\"bar%s\" aria-hidden=\"true\"><i%s style=\"width:%d%%\"></i></span></div>",
					stats->lag.bytes == 0 ? " none" : "",
					stats->lag.bytes >= LAG_WARNING_BYTES ? " class=\"far\"" : "",
					lag_bar_percent(stats->lag.bytes));
}

/* If a standby lags, append why, and when it will have caught up. */
static void
add_lag_cause(const QuorumLag *lag, HttpBuffer *body)
{
	if (lag->cause == QUORUM_LAG_NONE)
		return;
	http_buf_printf(body, "<div class=\"quiet\">%s", quorum_lag_cause_name(lag->cause));
	if (lag->catch_up_known)
	{
		http_buf_append(body, ", ");
		http_buf_append_duration(body, lag->catch_up_us);
		http_buf_append(body, " left");
	}
	http_buf_append(body, "</div>");
}

static void
add_member_row(const HttpSnapshot *snapshot, const HttpLiveStatus *live, int index,
			   HttpBuffer *body)
{
	static const char *const states[] = {
		"waits", "serves", "streams, commits do not wait for it", "streams", "streams", "votes",
		"read-only for an upgrade"
	};
	static const char *const kinds[] = {"", "standby", "witness", "learner"};
	const QuorumMemberView *member = &snapshot->view.members[index];
	HttpRole	role = http_health_member_role(snapshot, live, index);
	bool		reachable = member->is_self || (member->heard && !member->has_left);
	const char *state = member->has_left ? "stopped or restarting" :
		!reachable ? "unreachable" : member->diverged ? "needs a rewind" :
		member->recovering ? "recovering" : member->member.left_out ? "out of sync" :
		http_member_lacks_stream(snapshot, live, index) ? "waits" :
		member->report.data_age_us > 0 ? "replays its WAL late" : states[role];

	add_value(body, "<tr role=\"row\"><th scope=\"row\" role=\"rowheader\">", member->member.name, "");
	add_value(body, "<small>", member->member.host, "");
	if (member->member.pg_port != 0)
		http_buf_printf(body, ":%d", member->member.pg_port);
	http_buf_printf(body, "</small></th><td role=\"cell\" data-name=\"Role\"><div>%s</div></td>",
					member->is_leader ? "leader" :
					member->report.data_age_us > 0 ? "delayed standby" :
					!reachable && member->member.kind == QUORUM_VOTER ? "unknown" :
					kinds[member->member.kind]);
	http_buf_printf(body, "<td role=\"cell\" data-name=\"State\"><div class=\"%s\">%s</div></td><td role=\"cell\" data-name=\"Behind\">",
					!reachable || member->diverged ? "error" : role == HTTP_NOT_READY ||
					member->member.left_out ||
					http_member_lacks_stream(snapshot, live, index) ? "warning" : "ok", state);
	if (member->member.kind == QUORUM_WITNESS)
		http_buf_append(body, "<div class=\"quiet\">has no data</div>");
	else if (member->is_leader)
		http_buf_append(body, "<div class=\"quiet\">the leader</div>");
	else
		add_lag_cell(&snapshot->members[index], body);
	if (!member->has_left)
		add_lag_cause(&snapshot->members[index].lag, body);
	http_buf_append(body, "</td></tr>\n");
}

static void
add_members_section(const HttpSnapshot *snapshot, const HttpLiveStatus *live, HttpBuffer *body)
{
	http_buf_append(body, "<section aria-labelledby=\"members\">\n<h2 id=\"members\">Members</h2>\n<table role=\"table\">\n"
					"<thead role=\"rowgroup\"><tr role=\"row\">" COLUMN("Name") COLUMN("Role") COLUMN("State")
					COLUMN("Behind the leader") "</tr></thead>\n<tbody role=\"rowgroup\">\n");
	for (int i = 0; i < snapshot->view.member_count; i++)
		add_member_row(snapshot, live, i, body);
	http_buf_append(body, "</tbody>\n</table>\n");
	if (snapshot->lease_reason != NULL)
	{
		http_buf_append(body, fails_over_automatically(&snapshot->view) ?
						"<p>An unresponsive leader is replaced after " :
						"<p>If the leader failed now, no member would take over automatically. "
						"The leader's lease lasts ");
		http_buf_append_duration(body, snapshot->view.lease_us);
		add_value(body, ": ", snapshot->lease_reason, ".</p>\n");
	}
	http_buf_append(body, "</section>\n");
}

/* ---- changes of leader ---- */

/* Return true if the leader change at this index is the effect of a drill. */
static bool
follows_drill(const HttpSnapshot *snapshot, int index)
{
	const HttpEvent *change = &snapshot->events[index];

	return index > 0 && strcmp(change[-1].event, "drill") == 0 &&
		change->at - change[-1].at - change->phase_ms * 1000 < DRILL_EFFECT_US;
}

/* Append the leader_changed event at this index.  Every member has the same figures. */
static void
add_failover(const HttpSnapshot *snapshot, int index, HttpBuffer *body)
{
	const HttpEvent *change = &snapshot->events[index];

	http_buf_append(body, "<div class=\"failover\">\n<p>");
	if (follows_drill(snapshot, index))
		add_value(body, "Drill (", change[-1].detail, "): ");
	add_value(body, "<strong>", change->node, "</strong> ");
	add_value(body, "", change->detail, ". Writes stopped for <strong>");
	if (change->phase_ms >= 0)
		http_buf_append_duration(body, (int64_t) (change->phase_ms * 1000));
	else
		http_buf_append(body, "an unknown time");
	http_buf_append(body, "</strong>.</p>\n<p class=\"quiet\">They resumed at ");
	http_buf_append_timestamp(body, change->at, 0);
	http_buf_printf(body, " UTC, in term %" PRIu32 ".</p>\n</div>\n", change->term);
}

static void
add_failovers_section(const HttpSnapshot *snapshot, HttpBuffer *body)
{
	int			count = 0;

	http_buf_append(body, "<section aria-labelledby=\"changes\">\n<h2 id=\"changes\">Recent leader changes</h2>\n");
	for (int i = snapshot->event_count - 1; i >= 0 && count < FAILOVERS_SHOWN; i--)
	{
		if (strcmp(snapshot->events[i].event, "leader_changed") != 0)
			continue;
		if (count++ == FAILOVERS_EXPANDED)
			http_buf_append(body, "<details><summary>Older ones</summary>\n");
		add_failover(snapshot, i, body);
	}
	if (count > FAILOVERS_EXPANDED)
		http_buf_append(body, "</details>\n");
	http_buf_printf(body, "<p class=\"quiet\">%s</p>\n</section>\n",
					count == 0 ? "This server has not seen a leader change." :
					"If this server was down, changes may be missing. <code>pg_quorum history -D DIRECTORY</code> has all, with their steps.");
}

/* ---- problems ------------------------------------------------------------------------------ */

/*
 * Append a table with the findings that have passed, or with the others.  Returns the number of
 * rows, which is 0 if the findings are outdated.
 */
static int
add_findings_table(const HttpSnapshot *snapshot, bool passed, HttpBuffer *body)
{
	int			count = 0;

	http_buf_append(body, "<table role=\"table\"><tbody role=\"rowgroup\">\n");
	for (int i = 0; i < snapshot->finding_count && !snapshot->findings_outdated; i++)
	{
		const HttpFinding *finding = &snapshot->findings[i];
		const char *severity = passed ? "ok" : strcmp(finding->severity, "error") == 0 ? "error" : "warning";

		if (finding->what[0] == '\0' || strcmp(finding->severity, severity) != 0)
			continue;
		count++;
		http_buf_printf(body, "<tr role=\"row\"><th scope=\"row\" role=\"rowheader\" class=\"%s\">%s</th><td role=\"cell\"><div>", severity, severity);
		add_text_with_commands(body, finding->what);
		http_buf_append(body, "</div></td></tr>\n");
	}
	http_buf_append(body, "</tbody></table>\n");
	return count;
}

/*
 * Append the findings of quorum.check() with their age.  That function runs only while its results
 * are being requested and a background worker slot is free.
 */
static void
add_findings_section(const HttpSnapshot *snapshot, const PgqHealthReport *report, HttpBuffer *body)
{
	int64_t		age = snapshot->taken_at - snapshot->checked_at;

	http_buf_append(body, "<section aria-labelledby=\"findings\">\n<h2 id=\"findings\">Checks</h2>\n");
	if (snapshot->checked_at == 0)
	{
		http_buf_append(body, "<p class=\"quiet\">quorum.check() has not run yet.</p>\n</section>\n");
		return;
	}
	if (snapshot->findings_outdated)
		http_buf_append(body, "<p class=\"quiet\">The cluster has changed, so the checks are being repeated.</p>\n");
	else if (add_findings_table(snapshot, false, body) == 0)
		add_value(body, report->problem_count == 0 ? "<p class=\"ok\">No problems were found on " :
				  "<p class=\"quiet\">No other problems were found on ", snapshot->name,
				  ". The other members have their own checks.</p>\n");
	http_buf_printf(body, "<p data-key=\"age\" class=\"%s\">quorum.check() ran ",
					age < CHECK_STALE_US ? "quiet" : "warning");
	http_buf_append_duration(body, age > 0 ? age : 0);
	http_buf_printf(body, " ago. %sFor values, details and hints, run <code>pg_quorum check -D DIRECTORY</code>.</p>\n"
					"<details><summary>Checks that passed</summary>\n", age < CHECK_STALE_US ? "" :
					"If it does not run within two minutes, raise max_worker_processes. ");
	(void) add_findings_table(snapshot, true, body);
	http_buf_append(body, "</details>\n</section>\n");
}

static void
add_sections(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
			 const PgqHealthReport *report, HttpBuffer *body)
{
	add_health_banner(snapshot, report, body);
	if (snapshot->server.present)
		add_findings_section(snapshot, report, body);
	if (snapshot->is_member)
		add_members_section(snapshot, live, body);
	if (snapshot->server.present)
		add_failovers_section(snapshot, body);
}

/*
 * Render the complete HTML status page.  This is the response to /status.  The view of a stalled
 * worker is old, and that of a member that has just started is incomplete, so neither is shown.
 */
void
http_render_status_page(const HttpSnapshot *snapshot, const HttpLiveStatus *live, HttpBuffer *body)
{
	bool		has_verdict = live->worker_alive &&
		!(snapshot->is_member && snapshot->view.is_starting && !snapshot->view.removed);
	PgqHealthReport report;

	http_build_health_report(snapshot, live, &report);
	for (int i = 0; i < snapshot->view.member_count && snapshot->is_member; i++)
		if (snapshot->members[i].lag.cause == QUORUM_LAG_PAUSED)
			pgq_report_add(&report, PGQ_PROBLEM_REPLAY_PAUSED,
						   snapshot->view.members[i].member.name, NULL);
	add_html_head(snapshot, live, has_verdict ? &report : NULL, body);
	if (has_verdict)
		add_sections(snapshot, live, &report, body);
	else
		add_banner_without_verdict(snapshot, live, body);
	http_buf_append(body, "</main>\n<script>");
	http_buf_append(body, PAGE_SCRIPT);
	http_buf_append(body, "</script>\n</body>\n</html>\n");
}
