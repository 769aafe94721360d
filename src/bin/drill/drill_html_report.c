/*
 * drill_html_report.c
 *	  Render the results of "pg_quorum drill" as an HTML page, with a chart of each failover.
 *
 * The page has no external resources and no scripts, so it can be archived for an audit.  The
 * phases in each chart are also given as a list.  All strings that come from the cluster must go
 * through html_escaped().
 */
#include "cmd_drill.h"

#include "drill_report_style.h"
#include "http/http.h"

/*
 * HTML table markup.  It has explicit ARIA roles, because on narrow screens the style sheet
 * displays tables as blocks, and screen readers would no longer recognize them.
 */
#define COLUMN(name)	"<th scope=\"col\" role=\"columnheader\">" name "</th>"
#define TABLE(columns)	"<table role=\"table\">\n<thead role=\"rowgroup\"><tr role=\"row\">" columns \
	"</tr></thead>\n<tbody role=\"rowgroup\">\n"
#define TABLE_END		"</tbody>\n</table>\n"

#define LABEL_NAME_LENGTH		14	/* member names in a chart are truncated to this length */
#define MERGE_DISTANCE_PERCENT	0.5	/* commits closer than this (in % of the chart width) are drawn
									 * as one mark */

static const char html_head[] =
"<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n"
"<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n"
"<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n";

static const char html_style[] = "<style>\n" PAGE_STYLE "</style>\n";

/* ---- text formatting ---- */

/*
 * Format a duration in microseconds as a newly allocated string: "83 ms", "2.1 s" or "3 min".
 */
char *
drill_format_duration(int64 us)
{
	char		text[32];
	HttpBuffer	buf;

	http_buf_init(&buf, text, sizeof(text));
	http_buf_append_duration(&buf, us);
	return pnstrdup(text, buf.length);
}

/* Return the text, which may be NULL, escaped for HTML content or a quoted attribute. */
static const char *
html_escaped(const char *text)
{
	HttpBuffer	buf;
	size_t		size;

	if (text == NULL)
		return "";
	size = strlen(text) * strlen("&quot;") + 1;
	http_buf_init(&buf, pg_malloc0(size), size);
	http_buf_append_html_escaped(&buf, text);
	return buf.bytes;
}

static char *
format_utc_time(int64 wall_us)
{
	char		text[32];
	HttpBuffer	buf;

	http_buf_init(&buf, text, sizeof(text));
	http_buf_append_timestamp(&buf, wall_us, 0);
	return pnstrdup(text, buf.length);
}

static void
append_table_cell(PQExpBuffer page, const char *column, const char *text)
{
	appendPQExpBuffer(page, "<td role=\"cell\" data-name=\"%s\">%s</td>", column, html_escaped(text));
}

/* ---- SVG chart ---- */

/*
 * Convert a time relative to the start of the write downtime into an x coordinate, in percent of
 * the chart width.  The downtime spans 20% to 80%.
 */
static double
time_to_x_percent(const DrillRound *round, int64 at)
{
	return 20 + 60.0 * at / Max(round->gap_us, 1);
}

static void
append_svg_rect(PQExpBuffer page, const char *class, double from, double to, int y, int height)
{
	appendPQExpBuffer(page, "<rect class=\"%s\" x=\"%.2f%%\" width=\"%.2f%%\" y=\"%d\" height=\"%d\"/>",
					  class, from, Max(to - from, 0.25), y, height);
}

/* Draw a mark for each acknowledged row, merging marks that are close together. */
static void
append_ack_marks(PQExpBuffer page, const DrillRound *round)
{
	double		from = 0;
	double		to = -1;

	for (int i = 0; i <= round->plotted_count; i++)
	{
		double		next = i < round->plotted_count ?
			time_to_x_percent(round, round->plotted_acks[i].at) : 1000;

		if (to >= 0 && next - to > MERGE_DISTANCE_PERCENT)
			append_svg_rect(page, to <= 20.01 ? "old" : "new", from, to, 22, 22);
		if (to < 0 || next - to > MERGE_DISTANCE_PERCENT)
			from = next;
		to = next;
	}
}

static void
append_svg_label(PQExpBuffer page, const char *x, const char *anchor, int y, const char *text)
{
	appendPQExpBuffer(page, "<text x=\"%s\" y=\"%d\" text-anchor=\"%s\">%s</text>", x, y, anchor,
					  html_escaped(text));
}

static char *
truncate_name(const char *name)
{
	return strlen(name) <= LABEL_NAME_LENGTH ? pg_strdup(name) :
		psprintf("%.*s…", LABEL_NAME_LENGTH, name);
}

static void
append_round_chart(PQExpBuffer page, const DrillRound *round)
{
	int64		at = 0;

	appendPQExpBuffer(page, "<svg role=\"img\" aria-label=\"%s acknowledged writes; writes then stopped "
					  "for %s, until %s acknowledged them.\">", html_escaped(round->old_leader),
					  drill_format_duration(round->gap_us), html_escaped(round->new_leader));
	append_svg_label(page, "0", "start", 14, psprintf("writes on %s", truncate_name(round->old_leader)));
	append_svg_label(page, "100%", "end", 14, psprintf("writes on %s", truncate_name(round->new_leader)));
	append_svg_rect(page, "gap", 20, 80, 32, 2);
	append_ack_marks(page, round);
	for (int i = 0; i < round->phase_count; i++)
	{
		append_svg_rect(page, psprintf("c c%d", i), time_to_x_percent(round, at),
						time_to_x_percent(round, at + round->phases[i].duration_us), 56, 22);
		at += round->phases[i].duration_us;
	}
	append_svg_label(page, "20%", "middle", 100, "0");
	append_svg_label(page, "80%", "middle", 100, drill_format_duration(round->gap_us));
	appendPQExpBufferStr(page, "</svg>\n");
}

/* ---- page sections ---- */

static void
append_page_header(PQExpBuffer page, const DrillReport *report)
{
	const PGconn *leader = report->initial_survey->leader->endpoint->conn;
	const char *word = report->passed ? "passed" : "not passed";

	appendPQExpBufferStr(page, html_head);
	appendPQExpBuffer(page, "<title>Failover drill: %s</title>\n%s</head>\n<body>\n<main>\n", word,
					  html_style);
	appendPQExpBuffer(page, "<header>\n<h1>Failover drill: <span class=\"%s\">%s</span></h1>\n<p>%s.</p>\n",
					  report->passed ? "ok" : "error", word, html_escaped(report->summary));
	appendPQExpBuffer(page, "<p>" DRILL_CAVEAT "</p>\n<p class=\"quiet\">%s to %s UTC, ",
					  format_utc_time(report->started_at), format_utc_time(report->ended_at));
	appendPQExpBuffer(page, "by role %s in database %s, with pg_quorum " PGQ_VERSION "</p>\n</header>\n",
					  html_escaped(PQuser(leader)), html_escaped(PQdb(leader)));
}

static void
append_summary_table(PQExpBuffer page, const DrillReport *report)
{
	appendPQExpBufferStr(page, "<section aria-labelledby=\"rounds\">\n<h2 id=\"rounds\">Rounds</h2>\n"
						 TABLE(COLUMN("Round") COLUMN("Fault") COLUMN("Leader") COLUMN("Next leader")
							   COLUMN("Write downtime") COLUMN("Lost rows") COLUMN("Old leader back after")));
	for (int i = 0; i < report->count; i++)
	{
		const DrillRound *round = &report->rounds[i];

		appendPQExpBuffer(page, "<tr role=\"row\"><th scope=\"row\" role=\"rowheader\"><a href=\"#r%d\">%d</a></th>",
						  i + 1, i + 1);
		append_table_cell(page, "Fault", drill_fault_names[round->fault]);
		append_table_cell(page, "Leader", round->old_leader);
		append_table_cell(page, "Next leader", round->new_leader);
		append_table_cell(page, "Write downtime", drill_format_duration(round->gap_us));
		append_table_cell(page, "Lost rows", psprintf(INT64_FORMAT, round->lost));
		append_table_cell(page, "Old leader back after", drill_format_duration(round->recovery_us));
		appendPQExpBufferStr(page, "</tr>\n");
	}
	appendPQExpBufferStr(page, TABLE_END "</section>\n");
}

static void
append_round_section(PQExpBuffer page, const DrillRound *round, int number)
{
	static const char *const words[DRILL_FAULTS] = {"switches over", "is killed", "is frozen"};
	int64		since = 0;		/* time since the start of the downtime, as in the chart */

	appendPQExpBuffer(page, "<section aria-labelledby=\"r%d\">\n<h2 id=\"r%d\">Round %d: %s %s</h2>\n",
					  number, number, number, html_escaped(round->old_leader), words[round->fault]);
	appendPQExpBuffer(page, "<p>No write was acknowledged for <strong>%s</strong>. Then %s accepted writes.</p>\n",
					  drill_format_duration(round->gap_us), html_escaped(round->new_leader));
	append_round_chart(page, round);
	appendPQExpBufferStr(page, "<ol>");
	for (int i = 0; i < round->phase_count; i++)
	{
		since += round->phases[i].duration_us;
		appendPQExpBuffer(page, "<li class=\"c%d\">%s <span class=\"quiet\">after %s</span></li>", i,
						  round->phases[i].name, drill_format_duration(since));
	}
	appendPQExpBuffer(page, "</ol>\n<p class=\"quiet\">%s", format_utc_time(round->at));
	appendPQExpBuffer(page, " UTC. " INT64_FORMAT " rows were acknowledged, %s lost. ", round->rows,
					  round->lost == 0 ? "none was" : psprintf(INT64_FORMAT " were", round->lost));
	appendPQExpBuffer(page, "%s was healthy again after %s.", html_escaped(round->old_leader),
					  drill_format_duration(round->recovery_us));
	if (round->later_gap_us > round->gap_us)
		appendPQExpBuffer(page, " Later, writes stopped again for %s.", drill_format_duration(round->later_gap_us));
	appendPQExpBufferStr(page, "</p>\n</section>\n");
}

static void
append_members_table(PQExpBuffer page, const Survey *survey)
{
	appendPQExpBufferStr(page, "<section aria-labelledby=\"members\">\n<h2 id=\"members\">Members</h2>\n"
						 TABLE(COLUMN("Name") COLUMN("Kind") COLUMN("Host") COLUMN("PostgreSQL")));
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		appendPQExpBuffer(page, "<tr role=\"row\"><th scope=\"row\" role=\"rowheader\">%s</th>",
						  html_escaped(member->name));
		append_table_cell(page, "Kind", member->kind);
		append_table_cell(page, "Host", member->host);
		append_table_cell(page, "PostgreSQL",
						  member->endpoint != NULL ? member_get_status_view_column(member, "version") :
						  "none");
		appendPQExpBufferStr(page, "</tr>\n");
	}
	appendPQExpBufferStr(page, TABLE_END "</section>\n");
}

/*
 * Return the complete HTML page as a newly allocated string.  Exits if out of memory.
 */
char *
drill_render_html_report(const DrillReport *report)
{
	PQExpBuffer page = createPQExpBuffer();

	append_page_header(page, report);
	append_summary_table(page, report);
	for (int i = 0; i < report->count; i++)
		append_round_section(page, &report->rounds[i], i + 1);
	append_members_table(page, report->initial_survey);
	appendPQExpBuffer(page, "<section aria-labelledby=\"how\">\n<h2 id=\"how\">How it was measured</h2>\n"
					  "<p>One client wrote up to %d rows a second, each in a transaction of its own. It noted "
					  "every acknowledgement. After each round the table was read, and compared with that "
					  "list. The phases come from the history of the new leader.</p>\n</section>\n"
					  "</main>\n</body>\n</html>\n", DRILL_RATE);
	if (PQExpBufferBroken(page))
		pg_fatal("out of memory");
	return page->data;
}
