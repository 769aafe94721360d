/*
 * test_http.c
 *	  Test the HTTP server without sockets: request parsing, responses and escaping.
 */
#include "harness.h"

#include <stdlib.h>

#include "core/quorum_words.h"
#include "http/http.h"
#include "problems/reason_texts.h"

#define NASTY "<script>alert(\"1\")</script>'&\\\n\xff"

static HttpSnapshot snapshot;
static HttpLiveStatus live;
static char answered[HTTP_RESPONSE_MAX + 1];

/*
 * Parse one request.  Returns the HTTP status, 0 if the request is incomplete, or -1 if input is
 * left over.
 */
static int
parse(const char *text, HttpRequest *request)
{
	size_t		used = 0;
	int			status = http_request_parse(text, strlen(text), request, &used);

	return status == 200 && used != strlen(text) ? -1 : status;
}

static int
parse_line(const char *line)
{
	HttpRequest request;
	char		text[512];

	snprintf(text, sizeof(text), "%s\r\n\r\n", line);
	return parse(text, &request);
}

/* Parse a request with the given method and a path that exceeds the length limit. */
static int
parse_line_as(const char *method, HttpRequest *request)
{
	char		text[512];

	snprintf(text, sizeof(text), "%s /%0*d HTTP/1.1\r\n\r\n", method, HTTP_PATH_SIZE, 0);
	return parse(text, request);
}

static void
test_requests(void)
{
	static const char whole[] = "GET /replica?lag=1%4dB&x=a+b HTTP/1.1\r\nHost: a\r\nAccept: */*\r\n\r\n";
	static const char two[] = "GET / HTTP/1.1\n\nHEAD /primary HTTP/1.1\r\n\r\n";
	HttpRequest request;
	size_t		used = 0;
	char		value[8];
	bool		early = false;

	test_claim(parse(whole, &request) == 200 && request.method == HTTP_GET && request.keep_alive &&
			   strcmp(request.path, "/replica") == 0, "a request is read");
	test_claim(http_request_get_parameter(&request, "lag", value, sizeof(value)) &&
			   strcmp(value, "1MB") == 0 && http_request_get_parameter(&request, "x", value, sizeof(value)) &&
			   strcmp(value, "a b") == 0 && !http_request_get_parameter(&request, "la", value, sizeof(value)) &&
			   !http_request_get_parameter(&request, "lag", value, 3), "... and its parameters");
	for (size_t length = 0; length + 1 < sizeof(whole); length++)
		early |= http_request_parse(whole, length, &request, &used) != 0;
	test_claim(!early, "no part of a request is taken for one");
	test_claim(http_request_parse(two, sizeof(two) - 1, &request, &used) == 200 && used == 16 &&
			   parse(two + used, &request) == 200 && request.method == HTTP_HEAD,
			   "one request ends where the next begins");
	test_claim(parse("GET / HTTP/1.0\r\n\r\n", &request) == 200 && !request.keep_alive &&
			   parse("GET / HTTP/1.0\r\nconnection: Keep-Alive\r\n\r\n", &request) == 200 &&
			   request.keep_alive &&
			   parse("GET / HTTP/1.1\r\nConnection: x, close\r\n\r\n", &request) == 200 &&
			   !request.keep_alive, "a connection stays open when both versions of HTTP say so");
	test_claim(parse("OPTIONS * HTTP/1.0\r\n\r\n", &request) == 200 && strcmp(request.path, "/") == 0 &&
			   parse("GET http://host:1/health HTTP/1.1\r\n\r\n", &request) == 200 &&
			   strcmp(request.path, "/health") == 0, "proxies may name the host in the first line");
}

static void
test_refused(void)
{
	static const struct
	{
		const char *line;
		int			status;
	}			bad[] = {
		{"GET", 400}, {"GET /", 400}, {"GET  / HTTP/1.1", 400}, {"GET x HTTP/1.1", 400},
		{"GET / HTTP/1.1 x", 400}, {"GET / HTTP/2.0", 505}, {"POST / HTTP/1.1", 405},
		{"DELETE / HTTP/1.1", 405}, {"get / HTTP/1.1", 501}, {"BREW / HTTP/1.1", 501}, {"GET /\x01 HTTP/1.1", 400}, {"GET / HTTP/1.1\r\nx", 400},
		{"GET / HTTP/1.1\r\na b: c", 400}, {"GET / HTTP/1.1\r\n: c", 400},
		{"GET / HTTP/1.1\r\nContent-Length: 5", 400}, {"GET / HTTP/1.1\r\nContent-Length: 0", 200},
		{"GET / HTTP/1.1\r\nContent-Length: 5, 0", 400}, {"GET / HTTP/1.1\r\nContent-Length: 0, 0", 200},
		{"GET / HTTP/1.1\r\nContent-Length:", 400}, {"GET / HTTP/1.1\r\nContent-Length: 0,", 400},
		{"GET / HTTP/1.1\r\nHost: a", 200}, {"GET / HTTP/1.1\r\nHost: a\r\nhost: a", 400},
		{"GET / HTTP/1.1\r\nTransfer-Encoding: chunked", 400},
		{"GET /aaaaaaaaaabbbbbbbbbbccccccccccddddddddddeeeeeeeeeeffffffffffgggggggggg HTTP/1.1", 404},
	};
	static char endless[HTTP_REQUEST_MAX + 1];
	HttpRequest request;
	int			wrong = 0;

	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		if (parse_line(bad[i].line) != bad[i].status)
		{
			printf("# %s: %d\n", bad[i].line, parse_line(bad[i].line));
			wrong++;
		}
	test_claim(wrong == 0, "what is no request is refused with the right status");
	snprintf(endless, sizeof(endless), "GET / HTTP/1.1\r\n%0*d", HTTP_REQUEST_MAX - 16, 0);
	test_claim(parse(endless, &request) == 431, "a request without an end is refused");
}

static void
test_addresses(void)
{
	HttpAddress found[HTTP_ADDRESSES_MAX];

	test_claim(http_address_parse_list("", found) == 0 && http_address_parse_list(" *:8008 , [::1]:9 ", found) == 2 &&
			   found[0].host[0] == '\0' && strcmp(found[0].port, "8008") == 0 &&
			   strcmp(found[1].host, "::1") == 0, "addresses are read");
	test_claim(http_address_parse_list("a", found) < 0 && http_address_parse_list("a:", found) < 0 &&
			   http_address_parse_list("a:0", found) < 0 && http_address_parse_list("a:65536", found) < 0 &&
			   http_address_parse_list("::1:80", found) < 0 && http_address_parse_list("a:1,", found) < 0 &&
			   http_address_parse_list("a:1,,b:1", found) < 0 && http_address_parse_list(":80", found) < 0 &&
			   http_address_parse_list("a b:80", found) < 0 && http_address_parse_list("a:8x", found) < 0,
			   "what is no address is refused");
}

/* ---- Responses in a cluster of three members ---------------------------------------------- */

/* Fill the snapshot with a healthy cluster as node "self" sees it.  Node 1 is the leader. */
static void
fill(int self, const char *name)
{
	QuorumView *view = &snapshot.view;

	memset(&snapshot, 0, sizeof(snapshot));
	memset(&live, 0, sizeof(live));
	snapshot.kind = "member";
	snapshot.version = "1";
	snapshot.membership = "member";
	snprintf(snapshot.name, sizeof(snapshot.name), "%s", name);
	pgq_reason_set(&snapshot.notice, PGQ_PROBLEM_OTHER, "%s", name);
	snapshot.is_member = true;
	snapshot.server = (HttpPostgresStatus) {.present = true, .accepts_queries = true, .recovery = self != 1,
		.streams = self != 1, .counts_for_quorum = self != 1, .flushed = 1000, .received = 1000, .replayed = 900};
	live.serves = self == 1;
	live.worker_alive = true;
	view->node_id = (QuorumNodeId) self;
	view->role = self == 1 ? QUORUM_ROLE_LEADER : QUORUM_ROLE_FOLLOWER;
	view->leader = 1;
	view->leader_serves = self != 1;
	view->term = 7;
	view->member_count = 3;
	view->outlook = (QuorumOutlook) {.voters = 3, .needed = 2, .reachable = 3, .votes = 2, .heir = 2, .works = true};
	for (int i = 0; i < 3; i++)
	{
		QuorumMemberView *member = &view->members[i];

		member->member.id = (QuorumNodeId) i + 1;
		member->member.kind = QUORUM_VOTER;
		snprintf(member->member.name, sizeof(member->member.name), "%s", name);
		snprintf(member->member.host, sizeof(member->member.host), "%s", name);
		member->is_self = i + 1 == self;
		member->is_leader = i == 0;
		member->heard = true;
		snapshot.members[i].lag.bytes_known = true;
		snapshot.members[i].lag.bytes = i == 0 ? 0 : 2048;
	}
}

static int
ask(const char *method, const char *target)
{
	HttpRequest request;
	HttpBuffer	text;
	char		line[256];

	snprintf(line, sizeof(line), "%s %s HTTP/1.1\r\n\r\n", method, target);
	if (parse(line, &request) != 200)
		return -1;
	http_buf_init(&text, answered, HTTP_RESPONSE_MAX);
	http_build_response(&request, &snapshot, &live, &text);
	answered[text.length] = '\0';
	return text.overflowed ? -1 : atoi(answered + strlen("HTTP/1.1 "));
}

/*
 * Request each of the space-separated paths, and return true if the status codes match "expected",
 * such as "200 503".
 */
static bool
answers(const char *paths, const char *expected)
{
	char		list[256];
	char		got[256] = "";
	char	   *rest = NULL;

	snprintf(list, sizeof(list), "%s", paths);
	for (char *path = strtok_r(list, " ", &rest); path != NULL; path = strtok_r(NULL, " ", &rest))
		snprintf(got + strlen(got), sizeof(got) - strlen(got), "%s%d", got[0] ? " " : "",
				 ask("GET", path));
	if (strcmp(got, expected) != 0)
		printf("# %s: %s\n", paths, got);
	return strcmp(got, expected) == 0;
}

static void
test_health(void)
{
	fill(1, "a");
	test_claim(answers("/ /primary /replica /read-only /quorum /health /readiness",
					   "200 200 503 200 503 200 200"), "a leader that serves is the primary");
	live.serves = false;
	test_claim(answers("/ /primary /master /read-write /leader /read-only /replica /readiness /health",
					   "503 503 503 503 503 503 503 503 200"),
			   "without a lease it is nothing, whatever else is known of it");
	fill(2, "a");
	test_claim(answers("/primary /replica /quorum /synchronous /asynchronous /readiness",
					   "503 200 200 503 503 200"), "of two followers one has to hold a commit");
	test_claim(answers("/replica?lag=2kB /replica?lag=2047 /replica?lag=1.9kB /replica?lag=.002MB /replica?lag=1e9TB",
					   "200 503 503 200 200"), "a follower may be so far behind and no further");
	test_claim(answers("/replica?lag=-1 /replica?lag=much /replica?lag=2XB /replica?lag= /replica?lag=.",
					   "200 200 200 200 200") && answers("/readiness?lag=much&mode=x", "200"),
			   "what is no size is no limit, as with Patroni");
	snapshot.view.members[1].report.late = true;
	test_claim(answers("/replica /read-only /quorum /replica?replication_state=streaming /replica?lag=2kB /health",
					   "503 503 503 503 200 200"), "readers who do not say how old data may be do not get a late member");
	snapshot.view.members[1].report.late = false;
	snapshot.view.members[1].report.read_obstacle = QUORUM_READS_PAUSED;
	test_claim(answers("/replica /read-only /replica?lag=2kB /readiness", "503 503 200 200"),
			   "a standby with paused replay passes only a check with a lag limit");
	snapshot.view.members[1].report.read_obstacle = QUORUM_READS_EXCLUDED;
	test_claim(answers("/replica /read-only /quorum /replica?lag=2kB /health /readiness", "503 503 503 503 200 200"),
			   "a standby that is excluded from reads is still healthy and ready");
	snapshot.view.members[1].report.read_obstacle = QUORUM_READS_FIT;
	snapshot.view.members[0].heard = false;
	test_claim(answers("/replica /replica?lag=2kB", "503 503"), "a standby must hear its leader");
	snapshot.view.members[0].heard = true;
	snapshot.members[1].lag.time_known = true;
	snapshot.members[1].lag.time_us = 1500000;
	test_claim(answers("/replica?lag=2s /replica?lag=1500ms /replica?lag=1s /replica?lag=.02min /readiness?lag=1h",
					   "200 200 503 503 200"), "a limit may be a time");
	snapshot.members[1].lag.bytes_known = snapshot.members[1].lag.time_known = false;
	test_claim(answers("/replica /replica?lag=1TB /replica?lag=1h", "200 503 503"),
			   "what is not known is not near");
	snapshot.view.member_count = 2;
	test_claim(answers("/synchronous /quorum", "200 200"), "the only follower has to hold every commit");
	snapshot.server.counts_for_quorum = false;
	test_claim(answers("/synchronous /quorum /async", "503 503 200"), "... unless it acknowledges none");
	snapshot.view.leader = QUORUM_NO_NODE;
	test_claim(answers("/replica /read-only /health", "503 503 200"), "who follows nobody is no replica");
	fill(2, "a");
	snapshot.server.accepts_queries = false;
	test_claim(answers("/replica /health /liveness", "503 503 200"), "who does not take queries lives");
	live.worker_alive = false;
	test_claim(answers("/liveness", "503"), "... until its worker stands still");
}

/* Test the tag_* query parameters that clients of Patroni's API may send. */
static void
test_tags(void)
{
	fill(1, "a");
	test_claim(answers("/?tag_x=y /primary?tag_x=y /leader?tag_x=y /read-write?a=b&tag_x=y",
					   "200 200 200 200"), "who looks for the leader finds it whatever its tags");
	test_claim(answers("/read-only?tag_x=y /read-only-sync?a=b&tag_x=y /read-only-quorum?tag_x=y /health?tag_x=y",
					   "503 503 503 503"), "who looks for a tag does not get the leader instead");
	test_claim(answers("/read-only-sync /read-only-synchronous /read-only?xtag_x=y", "200 200 200"),
			   "both names of a path");
	fill(2, "a");
	test_claim(answers("/replica?tag_x=y /read-only?tag_x=y", "503 503"), "no standby has a tag");
}

/* Test the WAL positions and lags that a standby with a replay backlog reports. */
static void
test_positions(void)
{
	fill(2, "a");
	snapshot.view.members[0].position.lsn = 5000;
	snapshot.server.received = 5000;
	snapshot.server.replayed = 3000;
	snapshot.members[1].lag.bytes = 2000;
	snapshot.members[2].lag.unreceived_bytes = 1000;
	snapshot.view.members[2].position.lsn = 4000;
	snapshot.view.members[2].replay_lsn = 2952;
	(void) ask("GET", "/cluster");
	test_claim(strstr(answered, "\"lsn\": \"0/1388\", \"lag\": 0, \"receive_lsn\": \"0/1388\", "
					  "\"receive_lag\": 0, \"replay_lsn\": \"0/BB8\", \"replay_lag\": 2000") != NULL,
			   "WAL that waits for its replay is not missing");
	test_claim(strstr(answered, "\"lsn\": \"0/FA0\", \"lag\": 1000, \"receive_lsn\": \"0/FA0\", "
					  "\"receive_lag\": 1000, \"replay_lsn\": \"0/B88\", \"replay_lag\": 2048") != NULL,
			   "WAL that has not arrived is");
	snapshot.members[2].lag.bytes_known = false;
	snapshot.view.members[2].replay_lsn = 0;
	(void) ask("GET", "/cluster");
	test_claim(strstr(answered, "\"lag\": \"unknown\", \"receive_lsn\": \"0/FA0\", \"receive_lag\": \"unknown\", "
					  "\"replay_lsn\": \"unknown\", \"replay_lag\": \"unknown\"") != NULL,
			   "what is not known is said to be");
	snapshot.server.started_at = INT64_C(1724873966352526);
	(void) ask("GET", "/patroni");
	test_claim(strstr(answered, "\"postmaster_start_time\": \"2024-08-28 19:39:26.352526+00:00\"") != NULL &&
			   strstr(answered, "\"pg_quorum\": {\"version\": \"1\"}, \"patroni\": {\"version\": \"4.") != NULL,
			   "a moment has the form of Patroni, and so has the version");
}

static void
test_head(void)
{
	static char refused[512];
	HttpBuffer	text;
	HttpRequest request;

	(void) ask("GET", "/patroni");
	test_claim(strstr(answered, "\r\nDate: ") != NULL && strstr(answered, " GMT\r\n") != NULL,
			   "an answer has a date");
	http_buf_init(&text, refused, sizeof(refused));
	http_buf_append_http_date(&text, 784111777);
	test_claim(strcmp(refused, "Sun, 06 Nov 1994 08:49:37 GMT") == 0, "... as HTTP writes it");
	for (int i = 0; i < 2; i++)
	{
		int			status = parse_line_as(i == 0 ? "HEAD" : "GET", &request);

		memset(refused, 0, sizeof(refused));
		http_buf_init(&text, refused, sizeof(refused));
		http_build_error_response(status, request.method, &text);
		test_claim(status == 404 && (strstr(refused, "\r\n\r\n")[4] == '\0') == (i == 0) &&
				   strstr(refused, "Content-Length: 10\r\n") != NULL,
				   i == 0 ? "HEAD gets no content, also when it is refused" : "... GET does");
	}
}

static void
test_documents(void)
{
	static const char *const documents[] = {"/patroni", "/cluster", "/metrics", "/status"};
	bool		escaped = true;
	bool		same = true;

	fill(1, NASTY);
	snapshot.event_count = 1;
	snprintf(snapshot.events[0].event, sizeof(snapshot.events[0].event), "%s", "leader_changed");
	snprintf(snapshot.events[0].node, sizeof(snapshot.events[0].node), "%s", "<script>alert(2)</script>");
	snprintf(snapshot.events[0].detail, sizeof(snapshot.events[0].detail), "%s", NASTY);
	snapshot.checked_at = snapshot.finding_count = 1;
	snprintf(snapshot.findings[0].severity, sizeof(snapshot.findings[0].severity), "%s", "error");
	snprintf(snapshot.findings[0].what, sizeof(snapshot.findings[0].what), "%s", NASTY);
	for (int i = 0; i < 4; i++)
	{
		char	   *length;

		escaped &= ask("GET", documents[i]) == 200 && strchr(answered, '\xff') == NULL &&
			strstr(answered, "alert(\"1\")") == NULL &&
			strstr(answered, "<script") == strstr(answered, i < 3 ? "<script" : "<script>// The page");
		length = strstr(answered, "Content-Length: ");
		same &= atoi(length + 16) == (int) strlen(strstr(answered, "\r\n\r\n") + 4);
		same &= ask("HEAD", documents[i]) == 200 && strstr(answered, "\r\n\r\n")[4] == '\0' &&
			atoi(strstr(answered, "Content-Length: ") + 16) > 0;
	}
	same &= ask("OPTIONS", "/patroni") == 200 && strstr(answered, "Content-Length: 0\r\n") != NULL;
	test_claim(escaped, "text of the cluster stays text in every document");
	test_claim(same, "an answer is as long as it says, and HEAD says the same");
	test_claim(answers("/nothing /patroni/x //", "404 404 404"), "nothing else is there");
}

/* Return true if the status page contains the texts in this order.  The list ends with NULL. */
static bool
page_has(const char *const *texts)
{
	const char *at = ask("GET", "/status") == 200 ? strstr(answered, "<header") : NULL;

	for (; *texts != NULL; texts++)
	{
		at = at != NULL ? strstr(at, *texts) : NULL;
		if (at == NULL)
		{
			printf("# missing: %s\n", *texts);
			return false;
		}
	}
	return true;
}

#define PAGE_HAS(...) page_has((const char *const[]) {__VA_ARGS__, NULL})

static void
find(int number, const char *severity, const char *topic, const char *what)
{
	HttpFinding *finding = &snapshot.findings[number];

	snapshot.checked_at = snapshot.taken_at = 1;
	snapshot.finding_count = number + 1;
	snprintf(finding->severity, sizeof(finding->severity), "%s", severity);
	snprintf(finding->topic, sizeof(finding->topic), "%s", topic);
	snprintf(finding->what, sizeof(finding->what), "%s", what);
}

static void
test_witness_without_vote(void)
{
	fill(1, "a");
	snapshot.notice = (QuorumReason) {0};
	snapshot.members[1].walsender_state = "streaming";
	snapshot.members[2].walsender_state = NULL;
	snapshot.view.members[2].member.kind = QUORUM_LEARNER;
	test_claim(PAGE_HAS("receives no WAL"), "a learner is expected to receive WAL");
	snapshot.view.members[2].member.becomes = QUORUM_WITNESS;
	test_claim(PAGE_HAS("a leads") && strstr(answered, "receives no WAL") == NULL,
			   "a witness without a vote is not expected to receive WAL");
}

static void
test_lease_reason(void)
{
	fill(1, "a");
	snapshot.members[1].walsender_state = snapshot.members[2].walsender_state = "streaming";
	snapshot.lease_reason = "quorum.lease_duration is auto";
	test_claim(PAGE_HAS("is replaced after", "quorum.lease_duration is auto"),
			   "the page gives the reason for the length of the lease");
	snapshot.view.manual_failover = true;
	test_claim(PAGE_HAS("3 of 3 voters are reachable.", "no member would take over automatically") &&
			   strstr(answered, "is replaced") == NULL, "with manual failover, it promises no replacement");
	snapshot.view.manual_failover = snapshot.view.outlook.works = false;
	test_claim(PAGE_HAS("3 of 3 voters are reachable.", "no member would take over automatically") &&
			   strstr(answered, "is replaced") == NULL, "nor if an election would fail");
	snapshot.view.members[2].heard = false;
	find(0, "ok", "settings", "all is well");
	test_claim(PAGE_HAS("Degraded: ", "class=\"quiet\">No other problems", "<div>unknown</div>", "unreachable"),
			   "an unreachable voter is not called a standby, and the checks are not green");
}

static void
test_verdict(void)
{
	fill(1, "a");
	snprintf(snapshot.view.members[1].member.name, QUORUM_NAME_SIZE, "b");
	snprintf(snapshot.view.members[2].member.name, QUORUM_NAME_SIZE, "c");
	snapshot.notice = (QuorumReason) {0};
	snapshot.members[1].walsender_state = snapshot.members[2].walsender_state = "streaming";
	find(0, "warning", "settings", "a warning");
	test_claim(PAGE_HAS("class=\"healthy\"", "Healthy: a leads", "3 of 3 voters are reachable. The cluster can tolerate the loss of 1 of them",
						"Checks", "a warning", "Members", "Recent leader changes"),
			   "first how the cluster is, then what is wrong, members, and old changes last");
	snprintf(snapshot.restart_progress, sizeof(snapshot.restart_progress), "1 of 3 done, b restarts now");
	test_claim(PAGE_HAS("Healthy: a leads", "Rolling restart: 1 of 3 done, b restarts now"), "and how far a rolling restart is");
	snapshot.restart_progress[0] = '\0';
	find(1, "error", "ways", "an error");
	test_claim(PAGE_HAS("class=\"healthy\"", "a warning", "an error"), "what quorum.check() finds stands below the verdict");
	snapshot.taken_at = snapshot.checked_at + INT64_C(600) * 1000000;
	test_claim(PAGE_HAS("an error", "class=\"warning\">quorum.check() ran 10 min 0 s ago"), "... with its age");
	snapshot.findings_outdated = true;
	test_claim(PAGE_HAS("are being repeated") && strstr(answered, "an error") == NULL, "... unless the cluster has changed since");
	snapshot.findings_outdated = live.worker_alive = false;
	test_claim(ask("GET", "/status/") == 200 && strstr(answered, "<title>Not known: ") != NULL &&
			   strstr(answered, "a leads") == NULL, "the view of a stalled worker is not shown");
	live.worker_alive = true;
	snapshot.taken_at = snapshot.checked_at;
	snprintf(snapshot.successor_problems, sizeof(snapshot.successor_problems), "no file can be made");
	test_claim(PAGE_HAS("class=\"degraded\"", "if a fails, b will become the leader, but cannot serve clients fully: no file"),
			   "a successor with which clients could not work makes it degraded");
	snapshot.successor_problems[0] = '\0';
	pgq_reason_set(&snapshot.notice, PGQ_PROBLEM_OTHER, PGQ_ADDRESS_MISMATCH_TEXT " a new fault");
	test_claim(PAGE_HAS("Degraded: a leads", "<strong>a: quorum.address is a new fault"), "so does any reason of the leader");
	pgq_reason_set(&snapshot.notice, PGQ_PROBLEM_ADDRESS_MISMATCH, "any words");
	test_claim(PAGE_HAS("Healthy: a leads"), "... unless it is known to be harmless");
	snapshot.notice = (QuorumReason) {0};
	snapshot.view.paused_until = INT64_C(1700000000) * 1000000;
	test_claim(PAGE_HAS("paused until 2023-11-14 22:13:20 UTC", "<code>pg_quorum resume -D DIRECTORY</code>"),
			   "a command is set as code");
	snapshot.view.paused_until = 0;
	snapshot.members[2].lag.cause = QUORUM_LAG_PAUSED;
	test_claim(PAGE_HAS("Healthy: a leads", "WAL replay is paused on c", "run on c: <code>SELECT pg_wal_replay_resume()") &&
			   strstr(answered, "No problems") == NULL, "paused replay is shown with its remedy");
	snapshot.members[2].lag.cause = QUORUM_LAG_NONE;
	snapshot.members[2].walsender_state = NULL;
	snapshot.view.members[2].handed_over = true;
	test_claim(PAGE_HAS("Degraded: a leads", "c has handed over", "This is normal") &&
			   strstr(answered, "receives no WAL") == NULL, "a former leader is not blamed for its restart");
	snapshot.view.members[2].handed_over = false;
	pgq_reason_set(&snapshot.view.members[2].reason, PGQ_PROBLEM_OTHER, "cannot follow a: no password");
	test_claim(PAGE_HAS("Degraded: a leads", "c receives no WAL: cannot follow a: no password") &&
			   strstr(answered, "voters are reachable") == NULL,
			   "so does a standby that receives no WAL, which may be dead");
	snapshot.members[2].walsender_state = "streaming";
	snapshot.view.members[1].heard = false;
	snapshot.view.outlook.reachable = 2;
	test_claim(PAGE_HAS("Degraded: a leads", "2 of 3 voters are reachable. The cluster can tolerate the loss of 0 of them",
						"b is unreachable", "Start the member",
						"one more of the 2 reachable voters"),
			   "who is missing is named, with what to do");
	snapshot.view.members[1].member.left_out = true;
	test_claim(PAGE_HAS("<strong>b is unreachable, and is out of sync</strong>"), "a lost server that is out of sync has not caught up");
	live.serves = false;
	test_claim(PAGE_HAS("class=\"down\"", "Down: a is the leader, but rejects clients"), "without a lease nobody serves");
}

/* Test the verdict on the page of a standby, and of a server outside a cluster. */
static void
test_verdict_without_leadership(void)
{
	fill(2, "a");
	snapshot.view.leader_serves = false;
	test_claim(PAGE_HAS("class=\"down\"", "Down: a is the leader, but rejects clients", "waits"),
			   "a follower says so, too, of a leader that waits");
	fill(2, "b");
	snapshot.view.leader = QUORUM_NO_NODE;
	snapshot.view.members[0].is_leader = snapshot.view.members[0].heard = snapshot.view.members[2].heard = false;
	snapshot.view.outlook.reachable = 1;
	snprintf(snapshot.view.members[2].member.name, QUORUM_NAME_SIZE, "c");
	test_claim(PAGE_HAS("Down: no leader", "Writes are refused", "b is unreachable", "c is unreachable", "<strong>b: b</strong>",
						"<code>pg_quorum status -D DIRECTORY</code> on their hosts"),
			   "without a majority it says which members are missing");
	snapshot.notice = (QuorumReason) {0};
	test_claim(PAGE_HAS("1 of 3 voters is reachable, 2 are needed") &&
			   strstr(strstr(answered, "2 are needed") + 1, "2 are needed") == NULL, "... and once how many");
	snapshot.is_member = false;
	snapshot.membership = "none";
	test_claim(PAGE_HAS("class=\"alone\"", "b is not a member of a cluster"), "a server alone is no cluster");
	snapshot.membership = "foreign copy";
	test_claim(PAGE_HAS("class=\"alone\"", "b is inactive in its cluster"), "a copy of a member is none either");
}

/*
 * Test how a standby's status page presents its own problems and those that the leader reports,
 * also if that runs another release.
 */
static void
test_problem_kinds(void)
{
	static const struct
	{
		int			kind;
		QuorumNodeId member;
		const char *advice;
	}			reports[] = {
		{PGQ_PROBLEM_DAMAGE, 3, "<code>pg_quorum rejoin --clone -D DIRECTORY</code>"},
		{PGQ_PROBLEM_NO_WAL, 3, "Its server log"},
		{PGQ_PROBLEM_UNELECTABLE, 3, "</strong>. </li>"},
		{PGQ_PROBLEM_REPLAY_STALLED, 3, "If a session blocks replay"},
		{PGQ_PROBLEM_PAUSED - 1, 3, "</strong>. </li>"},
		{200, 3, "</strong>. </li>"},
		{PGQ_PROBLEM_LOST_SLOT, 1, "forget_lost_slot"},
	};

	/* Only the standby itself knows these reasons why it cannot be elected. */
	static const char *const obstacles[] = {
		QUORUM_FSYNC_TEXT, QUORUM_HUNG_TEXT, QUORUM_SMART_STOP_TEXT, QUORUM_HISTORY_TEXT, QUORUM_TERMS_TEXT
	};
	int			rows = 0;

	fill(2, "b");
	snprintf(snapshot.view.members[0].member.name, QUORUM_NAME_SIZE, "a");
	snprintf(snapshot.view.members[1].member.name, QUORUM_NAME_SIZE, "b");
	snprintf(snapshot.view.members[2].member.name, QUORUM_NAME_SIZE, "c");
	snapshot.notice = (QuorumReason) {0};
	for (size_t i = 0; i < sizeof(reports) / sizeof(reports[0]); i++)
	{
		QuorumReason *report = &snapshot.view.members[reports[i].member - 1].leader_report;

		*report = (QuorumReason) {(uint8_t) reports[i].kind, reports[i].member, "other words"};
		test_claim(PAGE_HAS("Degraded: ", "other words", reports[i].advice), "the kind alone selects the advice");
		*report = (QuorumReason) {0};
	}
	for (size_t i = 0; i < sizeof(obstacles) / sizeof(obstacles[0]); i++)
	{
		pgq_reason_set(&snapshot.notice, pgq_reason_kind_of_text(obstacles[i]), "%s", obstacles[i]);
		test_claim(PAGE_HAS("Degraded: ", "b: ", obstacles[i]),
				   "a standby that knows that it cannot be elected degrades the cluster");
	}
	snapshot.notice = (QuorumReason) {0};
	snapshot.view.leader = QUORUM_NO_NODE;
	snapshot.view.members[0].is_leader = snapshot.view.members[0].heard = false;
	snapshot.view.members[1].member.left_out = true;
	snapshot.view.members[2].member.kind = QUORUM_WITNESS;
	snapshot.view.outlook.reachable = 2;
	test_claim(PAGE_HAS("Down: ", "may lack commits that a has", "Start a."), "the only server that can lead is named");
	for (int kind = 0; kind < PGQ_PROBLEM_KIND_COUNT; kind++)
	{
		const char *words = pgq_problem_types[kind].reason;

		if (words != NULL && (int) pgq_reason_kind_of_text(words) != kind)
			test_claim(false, "no other kind claims the words of a kind");
		rows += pgq_problem_types[kind].text != NULL;
	}
	test_claim(rows == 64, "every kind has a text");
	test_claim(PGQ_PROBLEM_NO_CLONE_SOURCE == 25 && PGQ_PROBLEM_STANDBY_CLUSTER == 73 && PGQ_PROBLEM_COPY == 106 &&
			   PGQ_PROBLEM_NO_WAL == 139, "the numbers that other members receive have not changed");
}

/* Test that the metrics count the findings of quorum.check() by topic, including zero counts. */
static void
test_findings(void)
{
	fill(1, "a");
	(void) ask("GET", "/metrics");
	test_claim(strstr(answered, "pg_quorum_check_") == NULL, "a check that has not run has no metrics");
	snapshot.view.members[1].replay.time_us = 87500000;
	(void) ask("GET", "/metrics");
	test_claim(strstr(answered, "\npg_quorum_failover_replay_seconds 87.5\n") != NULL,
			   "the replay time of the next leader needs no check");
	find(0, "error", "ways", "x");
	find(1, "warning", "disk", "x");
	find(2, "error", "ways", "x");
	find(3, "ok", "access", "x");
	(void) ask("GET", "/metrics");
	test_claim(strstr(answered, "pg_quorum_check_findings{severity=\"error\",topic=\"ways\"} 2\n"
					  "pg_quorum_check_findings{severity=\"warning\",topic=\"ways\"} 0\n"
					  "pg_quorum_check_findings{severity=\"error\",topic=\"disk\"} 0\n"
					  "pg_quorum_check_findings{severity=\"warning\",topic=\"disk\"} 1\n"
					  "pg_quorum_check_findings{severity=\"error\",topic=\"access\"} 0\n"
					  "pg_quorum_check_findings{severity=\"warning\",topic=\"access\"} 0\n") != NULL,
			   "what quorum.check() finds is counted by topic");
}

static void
test_failovers(void)
{
	fill(1, "a");
	snapshot.events[0] = (HttpEvent) {1000000, 2, 179000, "leader_changed", "b", "took over from a"};
	snapshot.events[1] = (HttpEvent) {62000000, 3, 5712, "leader_changed", "c", "took over from b"};
	snapshot.events[2] = (HttpEvent) {63000000, 3, -1, "drill", "c", "kill"};
	snapshot.event_count = 3;
	(void) ask("GET", "/status");
	test_claim(PAGE_HAS("took over from b", "5.7 s", "1970-01-01 00:01:02", "took over from a", "2 min 59 s", "may be missing"),
			   "the page lists the newest change first, with its duration and its end");
	(void) ask("GET", "/metrics");
	test_claim(strstr(answered, "last_takeover_gap_seconds 5.712\n") != NULL, "the metric has the same duration");
	snapshot.events[1].phase_ms = -1;
	(void) ask("GET", "/metrics");
	test_claim(strstr(answered, "last_takeover_gap_seconds") == NULL, "... and none if that is unknown");
}

/* Return how many changes of leader the page marks as drills, given these events. */
static int
count_drills(const char *events, int64_t interval_us)
{
	int			count = 0;
	int			length;

	fill(1, "a");
	for (int i = 0; sscanf(events, "%20s%n", snapshot.events[i].event, &length) == 1; i++)
	{
		snapshot.events[i].at = i * interval_us;
		snapshot.event_count = i + 1;
		events += length;
	}
	(void) ask("GET", "/status");
	for (const char *at = answered; (at = strstr(at, "Drill (")) != NULL; at++)
		count++;
	return count;
}

static void
test_drills(void)
{
	test_claim(count_drills("drill leader_changed leader_changed", 1) == 1,
			   "the page marks a drill, but not the next failure");
	test_claim(count_drills("drill hand_over_failed leader_changed", 1) == 0 &&
			   count_drills("drill leader_changed", 600000000) == 0, "... but not a drill without effect");
}

static void
test_remaining_voters(void)
{
	test_claim(pgq_warning_about_remaining_voters(3, 3, 2) == NULL &&
			   pgq_warning_about_remaining_voters(5, 4, 4) == NULL,
			   "a change that leaves a spare voter and a successor needs no warning");
	test_claim(pgq_warning_about_remaining_voters(2, 2, 2) != NULL, "two voters do");
	test_claim(pgq_warning_about_remaining_voters(4, 3, 3) != NULL, "... and so does a bare majority");
	test_claim(pgq_warning_about_remaining_voters(3, 3, 1) != NULL, "... or one server with witnesses");
}

int
main(void)
{
	test_requests();
	test_refused();
	test_remaining_voters();
	test_addresses();
	test_health();
	test_tags();
	test_positions();
	test_head();
	test_documents();
	test_witness_without_vote();
	test_lease_reason();
	test_verdict();
	test_verdict_without_leadership();
	test_problem_kinds();
	test_findings();
	test_failovers();
	test_drills();
	return test_done();
}
