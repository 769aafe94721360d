/*
 * cmd_drill_report.c
 *	  The report of a drill: one page in HTML, with a picture of each failover.
 *
 * It needs nothing from elsewhere, and runs nothing, so that it can be attached to an audit and
 * read years later.  What a picture shows stands in a list below it as well.  Every text that comes
 * from the cluster goes through add_text().
 */
#include "cmd_drill.h"

#include <time.h>

#include "drill_report_style.h"

/* Tables say what they are, since on a narrow screen they are laid out as blocks. */
#define COLUMN(name)	"<th scope=\"col\" role=\"columnheader\">" name "</th>"
#define TABLE(columns)	"<table role=\"table\">\n<thead role=\"rowgroup\"><tr role=\"row\">" columns \
	"</tr></thead>\n<tbody role=\"rowgroup\">\n"
#define TABLE_END		"</tbody>\n</table>\n"

#define NAME_SHOWN		14		/* characters of a name in a picture */
#define APART			0.5		/* percent of the width: rows that are nearer are one mark */

static const char head[] =
"<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n"
"<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n"
"<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n";

static const char style[] = "<style>\n" PAGE_STYLE "</style>\n";

/* ---- text ------------------------------------------------------------------------------------ */

char *
drill_duration(int64 us)
{
	if (us < 1000000)
		return psprintf(INT64_FORMAT " ms", (us + 500) / 1000);
	if (us < 120 * INT64CONST(1000000))
		return psprintf("%.1f s", us / 1000000.0);
	return psprintf(INT64_FORMAT " min", us / 60000000);
}

/* Whatever it holds, it stays text: in elements and between quotes. */
static void
add_text(PQExpBuffer page, const char *text)
{
	for (; text != NULL && *text != '\0'; text++)
	{
		if (strchr("&<>\"'", *text) != NULL)
			appendPQExpBuffer(page, "&#%d;", *text);
		else if ((unsigned char) *text >= ' ')
			appendPQExpBufferChar(page, *text);
	}
}

static void
add_time(PQExpBuffer page, int64 wall_us)
{
	time_t		seconds = (time_t) (wall_us / 1000000);
	struct tm	parts;
	char		text[32];

	(void) strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", gmtime_r(&seconds, &parts));
	appendPQExpBufferStr(page, text);
}

static void
add_cell(PQExpBuffer page, const char *column, const char *text)
{
	appendPQExpBuffer(page, "<td role=\"cell\" data-name=\"%s\">", column);
	add_text(page, text);
	appendPQExpBufferStr(page, "</td>");
}

/* ---- the picture ----------------------------------------------------------------------------- */

/* Percent of the width: a third of the gap is shown on both sides of it. */
static double
place_of(const DrillRound *round, int64 at)
{
	return 20 + 60.0 * at / Max(round->gap, 1);
}

static void
add_box(PQExpBuffer page, const char *class, double from, double to, int y, int height)
{
	appendPQExpBuffer(page, "<rect class=\"%s\" x=\"%.2f%%\" width=\"%.2f%%\" y=\"%d\" height=\"%d\"/>",
					  class, from, Max(to - from, 0.25), y, height);
}

/* A mark for each row that was acknowledged, or for several that are next to each other. */
static void
add_rows(PQExpBuffer page, const DrillRound *round)
{
	double		from = 0;
	double		to = -1;

	for (int i = 0; i <= round->shown_count; i++)
	{
		double		next = i < round->shown_count ? place_of(round, round->shown[i].at) : 1000;

		if (to >= 0 && next - to > APART)
			add_box(page, to <= 20.01 ? "old" : "new", from, to, 22, 22);
		if (to < 0 || next - to > APART)
			from = next;
		to = next;
	}
}

static void
add_label(PQExpBuffer page, const char *x, const char *anchor, int y, const char *text)
{
	appendPQExpBuffer(page, "<text x=\"%s\" y=\"%d\" text-anchor=\"%s\">", x, y, anchor);
	add_text(page, text);
	appendPQExpBufferStr(page, "</text>");
}

static char *
short_name(const char *name)
{
	return strlen(name) <= NAME_SHOWN ? pg_strdup(name) : psprintf("%.*s…", NAME_SHOWN, name);
}

static void
add_picture(PQExpBuffer page, const DrillRound *round)
{
	int64		at = 0;

	appendPQExpBufferStr(page, "<svg role=\"img\" aria-label=\"");
	add_text(page, psprintf("Rows are acknowledged by %s, then none for %s, then by %s.", round->old,
							drill_duration(round->gap), round->new));
	appendPQExpBufferStr(page, "\">");
	add_label(page, "0", "start", 14, psprintf("rows to %s", short_name(round->old)));
	add_label(page, "100%", "end", 14, psprintf("rows to %s", short_name(round->new)));
	add_box(page, "gap", 20, 80, 32, 2);
	add_rows(page, round);
	for (int i = 0; i < round->phase_count; i++)
	{
		add_box(page, psprintf("c c%d", i), place_of(round, at),
				place_of(round, at + round->phases[i].length), 56, 22);
		at += round->phases[i].length;
	}
	add_label(page, "20%", "middle", 100, "0");
	add_label(page, "80%", "middle", 100, drill_duration(round->gap));
	appendPQExpBufferStr(page, "</svg>\n");
}

/* ---- the parts of the page ------------------------------------------------------------------ */

static void
add_head(PQExpBuffer page, const DrillReport *report)
{
	const char *word = report->passed ? "passed" : "not passed";

	appendPQExpBufferStr(page, head);
	appendPQExpBuffer(page, "<title>Failover drill: %s</title>\n%s</head>\n<body>\n<main>\n", word,
					  style);
	appendPQExpBuffer(page, "<header>\n<h1>Failover drill: <span class=\"%s\">%s</span></h1>\n<p>",
					  report->passed ? "ok" : "error", word);
	add_text(page, report->verdict);
	appendPQExpBufferStr(page, ".</p>\n<p class=\"quiet\">");
	add_time(page, report->begun_at);
	appendPQExpBufferStr(page, " to ");
	add_time(page, report->ended_at);
	appendPQExpBufferStr(page, " UTC, by role ");
	add_text(page, report->role);
	appendPQExpBufferStr(page, " in database ");
	add_text(page, report->database);
	appendPQExpBufferStr(page, ", with pg_quorum " PGQ_VERSION "</p>\n</header>\n");
}

static void
add_summary(PQExpBuffer page, const DrillReport *report)
{
	appendPQExpBufferStr(page, "<section aria-labelledby=\"rounds\">\n<h2 id=\"rounds\">Rounds</h2>\n"
						 TABLE(COLUMN("Round") COLUMN("Fault") COLUMN("Leader") COLUMN("Next leader")
							   COLUMN("No write for") COLUMN("Lost rows") COLUMN("Old leader back after")));
	for (int i = 0; i < report->count; i++)
	{
		const DrillRound *round = &report->rounds[i];

		appendPQExpBuffer(page, "<tr role=\"row\"><th scope=\"row\" role=\"rowheader\"><a href=\"#r%d\">%d</a></th>",
						  i + 1, i + 1);
		add_cell(page, "Fault", drill_fault_names[round->fault]);
		add_cell(page, "Leader", round->old);
		add_cell(page, "Next leader", round->new);
		add_cell(page, "No write for", drill_duration(round->gap));
		add_cell(page, "Lost rows", psprintf(INT64_FORMAT, round->lost));
		add_cell(page, "Back after", drill_duration(round->back));
		appendPQExpBufferStr(page, "</tr>\n");
	}
	appendPQExpBufferStr(page, TABLE_END "</section>\n");
}

static void
add_round(PQExpBuffer page, const DrillRound *round, int number)
{
	static const char *const words[DRILL_FAULTS] = {"hands over", "is killed", "is frozen"};
	int64		since = 0;		/* the fault, as the axis of the picture */

	appendPQExpBuffer(page, "<section aria-labelledby=\"r%d\">\n<h2 id=\"r%d\">Round %d: ", number,
					  number, number);
	add_text(page, psprintf("%s %s", round->old, words[round->fault]));
	appendPQExpBuffer(page, "</h2>\n<p>No write was acknowledged for <strong>%s</strong>. Then ",
					  drill_duration(round->gap));
	add_text(page, round->new);
	appendPQExpBufferStr(page, " served.</p>\n");
	add_picture(page, round);
	appendPQExpBufferStr(page, "<ol>");
	for (int i = 0; i < round->phase_count; i++)
	{
		since += round->phases[i].length;
		appendPQExpBuffer(page, "<li class=\"c%d\">%s <span class=\"quiet\">after %s</span></li>", i,
						  round->phases[i].name, drill_duration(since));
	}
	appendPQExpBufferStr(page, "</ol>\n<p class=\"quiet\">");
	add_time(page, round->at);
	appendPQExpBuffer(page, " UTC. " INT64_FORMAT " rows were acknowledged, %s lost. ", round->rows,
					  round->lost == 0 ? "none is" : psprintf(INT64_FORMAT " are", round->lost));
	add_text(page, round->old);
	appendPQExpBuffer(page, " was back after %s.", drill_duration(round->back));
	if (round->later > round->gap)
		appendPQExpBuffer(page, " Later writes stood still for %s.", drill_duration(round->later));
	appendPQExpBufferStr(page, "</p>\n</section>\n");
}

static void
add_members(PQExpBuffer page, const Survey *known)
{
	appendPQExpBufferStr(page, "<section aria-labelledby=\"members\">\n<h2 id=\"members\">Members</h2>\n"
						 TABLE(COLUMN("Name") COLUMN("Kind") COLUMN("Host") COLUMN("PostgreSQL")));
	for (int i = 0; i < known->count; i++)
	{
		const Member *member = &known->members[i];

		appendPQExpBufferStr(page, "<tr role=\"row\"><th scope=\"row\" role=\"rowheader\">");
		add_text(page, member->name);
		appendPQExpBufferStr(page, "</th>");
		add_cell(page, "Kind", member->kind);
		add_cell(page, "Host", member->host);
		add_cell(page, "PostgreSQL", member->endpoint != NULL ? member_status_field(member, "version") : "none");
		appendPQExpBufferStr(page, "</tr>\n");
	}
	appendPQExpBufferStr(page, TABLE_END "</section>\n");
}

char *
drill_report(const DrillReport *report)
{
	PQExpBuffer page = createPQExpBuffer();

	add_head(page, report);
	add_summary(page, report);
	for (int i = 0; i < report->count; i++)
		add_round(page, &report->rounds[i], i + 1);
	add_members(page, report->known);
	appendPQExpBuffer(page, "<section aria-labelledby=\"how\">\n<h2 id=\"how\">How it was measured</h2>\n"
					  "<p>One client wrote up to %d rows a second, each in a transaction of its own. It noted "
					  "every acknowledgement. After each round the table was read, and compared with that "
					  "list. The phases come from the history of the new leader.</p>\n</section>\n"
					  "</main>\n</body>\n</html>\n", DRILL_RATE);
	if (PQExpBufferBroken(page))
		pg_fatal("out of memory");
	return page->data;
}
