/*
 * fuzz_http_response.c
 *	  Fuzz target: HTTP responses (src/http).  Arbitrary names and messages must be escaped
 *	  correctly in JSON, in Prometheus labels and in the HTML status page.
 */
#include "http/http.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fuzz.h"

static const uint8_t *at;
static size_t left;

static uint64_t
number(int width)
{
	uint64_t	value = 0;

	for (; width > 0; width--)
	{
		value = value << 8 | (left > 0 ? *at : 0);
		if (left > 0)
			at++, left--;
	}
	return value;
}

static void
text(char *to, size_t size)
{
	size_t		length = number(1) * 2;

	length = length < size ? length : size - 1;
	length = length < left ? length : left;
	memcpy(to, at, length);
	to[length] = '\0';
	at += length;
	left -= length;

	/* The page sets a quoted command as code, which adds tags. */
	for (char *command = to; (command = strstr(command, "pg_quorum")) != NULL;)
		*command = 'x';
}

static void
fill_members(HttpSnapshot *s)
{
	static const char *const wal[] = {NULL, "reserved", "lost"};
	QuorumView *view = &s->view;

	for (int i = 0; i < view->member_count; i++)
	{
		QuorumMemberView *m = &view->members[i];
		HttpMemberStats *more = &s->members[i];
		uint64_t	f = number(2);

		m->member.id = (QuorumNodeId) i + 1;
		m->member.kind = (QuorumMemberKind) (f % 3);
		m->member.left_out = f & 4;
		m->member.pg_port = (uint16_t) number(2);
		m->is_self = i == 0;
		m->is_leader = m->member.id == view->leader;
		m->heard = f & 8;
		m->diverged = f & 16;
		m->recovering = f & 32;
		m->in_sync_rule = f & 64;
		m->position.tli = (uint32_t) number(1);
		m->position.lsn = number(8);
		m->replay_lsn = number(8);
		more->lag.bytes_known = f & 128;
		more->lag.bytes = (int64_t) (number(8) >> 1);
		more->lag.time_known = f & 256;
		more->lag.time_us = (int64_t) (number(8) >> 1);
		more->walsender_state = f & 512 ? "streaming" : NULL;
		more->wal_status = wal[f >> 10 & 1 ? 2 : f >> 11 & 1];
		more->wal_limited = f & 4096;
		more->wal_left = (int64_t) number(8);
		text(m->member.name, sizeof(m->member.name));
		text(m->member.host, sizeof(m->member.host));
	}
}

static void
fill_story(HttpSnapshot *s)
{
	static const char *const events[] = {"leader_changed", "drill", "hand_over_failed"};
	static const char *const severities[] = {"ok", "warning", "error"};

	s->event_count = (int) (number(1) % (HTTP_EVENTS_MAX + 1));
	for (int i = 0; i < s->event_count; i++)
	{
		HttpEvent  *e = &s->events[i];

		snprintf(e->event, sizeof(e->event), "%s", events[number(1) % 3]);
		e->phase_ms = (double) number(4) - 1;
		e->at = (int64_t) number(7);
		e->term = (QuorumTerm) number(4);
		text(e->node, sizeof(e->node));
		text(e->detail, sizeof(e->detail));
	}
	s->checked_at = (int64_t) number(1);
	s->finding_count = (int) (number(1) % (HTTP_FINDINGS_MAX + 1));
	for (int i = 0; i < s->finding_count; i++)
	{
		HttpFinding *f = &s->findings[i];

		snprintf(f->severity, sizeof(f->severity), "%s", severities[number(1) % 3]);
		text(f->what, sizeof(f->what));
	}
}

/* A prefix that makes the notice unique.  The page omits a notice that repeats another text. */
#define NOTICE			"qzx "
#define NOTICE_LENGTH	(sizeof(NOTICE) - 1)

static void
fill(HttpSnapshot *s, HttpLiveStatus *live)
{
	uint64_t	flags = number(4);
	QuorumView *view = &s->view;

	memset(s, 0, sizeof(*s));
	memset(live, 0, sizeof(*live));
	s->kind = flags & 1 ? "member" : "witness";
	s->version = "1.1";
	s->membership = "member";
	s->is_member = (flags & 6) != 0;
	s->server.present = (flags & 24) != 0;
	s->server.accepts_queries = flags & 32;
	s->server.recovery = flags & 64;
	s->server.streams = flags & 128;
	s->server.archives = flags & 256;
	s->server.archive_known = flags & 512;
	s->server.replayed_at = (int64_t) number(7);
	s->server.started_at = (int64_t) number(7);
	s->server.flushed = number(8);
	s->server.replayed = number(8);
	s->taken_at = (int64_t) number(7);
	live->serves = flags & 1024;
	live->worker_alive = flags & 2048;
	live->lease_left_us = (int64_t) number(3);
	view->role = (QuorumRole) (flags >> 12 & 3);
	view->term = (QuorumTerm) number(4);
	view->paused_until = flags & 16384 ? (QuorumTime) number(7) : 0;
	view->member_count = (int) (number(1) % (QUORUM_MAX_NODES + 1));
	view->leader = (QuorumNodeId) (number(1) % (QUORUM_MAX_NODES + 1));
	text(s->name, sizeof(s->name));
	text(s->notice.text + NOTICE_LENGTH, sizeof(s->notice.text) - NOTICE_LENGTH);
	if (s->notice.text[NOTICE_LENGTH] != '\0')
		memcpy(s->notice.text, NOTICE, NOTICE_LENGTH);
	fill_members(s);
	fill_story(s);
}

/* Replace a nonempty string with one that needs no escaping. */
static void
tame_one(char *value)
{
	if (value[0] != '\0')
	{
		value[0] = 'x';
		value[1] = '\0';
	}
}

static void
tame(HttpSnapshot *s)
{
	tame_one(s->name);
	if (s->notice.text[0] != '\0')
		s->notice.text[NOTICE_LENGTH] = '\0';
	for (int i = 0; i < s->view.member_count; i++)
	{
		tame_one(s->view.members[i].member.name);
		tame_one(s->view.members[i].member.host);
	}
	for (int i = 0; i < s->event_count; i++)
	{
		tame_one(s->events[i].node);
		tame_one(s->events[i].detail);
	}
	for (int i = 0; i < s->finding_count; i++)
		tame_one(s->findings[i].what);
}

/* ---- Syntax checks of the responses -------------------------------------------------------- */

static void
check_utf8(const char *body)
{
	const unsigned char *c = (const unsigned char *) body;

	while (*c != '\0')
	{
		int			more = *c < 0x80 ? 0 : *c >= 0xC2 && *c < 0xE0 ? 1 : *c >= 0xE0 && *c < 0xF0 ? 2 :
			*c >= 0xF0 && *c < 0xF5 ? 3 : -1;

		fuzz_require(more >= 0);
		fuzz_require(*c >= 0x20 || *c == '\n' || *c == '\t');
		for (c++; more > 0; more--, c++)
			fuzz_require((*c & 0xC0) == 0x80);
	}
}

static const char *json(const char *c);

static const char *
json_text(const char *c)
{
	fuzz_require(*c++ == '"');
	for (; *c != '"'; c++)
	{
		fuzz_require((unsigned char) *c >= 0x20);
		if (*c != '\\')
			continue;
		c++;
		fuzz_require(*c == '"' || *c == '\\' || *c == 'u');
		if (*c == 'u')
		{
			fuzz_require(strspn(c + 1, "0123456789abcdef") >= 4);
			c += 4;
		}
	}
	return c + 1;
}

static const char *
blanks(const char *c)
{
	return c + strspn(c, " \n");
}

static const char *
json_list(const char *c, char end)
{
	c = blanks(c + 1);
	while (*c != end)
	{
		if (end == '}')
		{
			c = blanks(json_text(c));
			fuzz_require(*c++ == ':');
			c = blanks(c);
		}
		c = blanks(json(c));
		fuzz_require(*c == ',' || *c == end);
		if (*c == ',')
		{
			c = blanks(c + 1);
			fuzz_require(*c != end);
		}
	}
	return c + 1;
}

static const char *
json(const char *c)
{
	static const char *const words[] = {"true", "false", "null"};
	size_t		length = strspn(c, "-0123456789");

	if (*c == '{' || *c == '[')
		return json_list(c, *c == '{' ? '}' : ']');
	if (*c == '"')
		return json_text(c);
	for (int i = 0; i < 3; i++)
		if (strncmp(c, words[i], strlen(words[i])) == 0)
			return c + strlen(words[i]);
	fuzz_require(length > 0);
	fuzz_require(length == 1 || c[0] != '0');
	return c + length;
}

/* Check that each line is a comment or has the Prometheus form name{label="value",...} number. */
static void
check_metrics(const char *c)
{
	while (*c != '\0')
	{
		const char *end = strchr(c, '\n');
		char	   *rest;

		fuzz_require(end != NULL);
		if (*c != '#')
		{
			c += strspn(c, "abcdefghijklmnopqrstuvwxyz_");
			while (*c == '{' || *c == ',')
			{
				c++;
				c += strspn(c, "abcdefghijklmnopqrstuvwxyz_");
				fuzz_require(c[0] == '=' && c[1] == '"');
				for (c += 2; *c != '"'; c++)
				{
					fuzz_require(*c != '\n' && *c != '\0');
					if (*c == '\\')
						c++, fuzz_require(*c == '\\' || *c == '"' || *c == 'n');
				}
				c++;
			}
			if (*c == '}')
				c++;
			fuzz_require(*c == ' ');
			(void) strtod(c + 1, &rest);
			fuzz_require(rest == end);
		}
		c = end + 1;
	}
}

/* Check that the page has the same HTML tags as the page built from harmless strings. */
static void
check_page(const char *page, const char *tame_page)
{
	for (;;)
	{
		size_t		length;

		page = strpbrk(page, "<>");
		tame_page = strpbrk(tame_page, "<>");
		fuzz_require((page == NULL) == (tame_page == NULL));
		if (page == NULL)
			return;
		length = strcspn(page, ">");
		fuzz_require(length == strcspn(tame_page, ">") && memcmp(page, tame_page, length) == 0);
		page += length + (page[length] != '\0');
		tame_page += length + (tame_page[length] != '\0');
	}
}

/* Build the response for a path, check its headers, and return its body. */
static const char *
ask(const char *path, const HttpSnapshot *s, const HttpLiveStatus *live, char *bytes)
{
	HttpRequest request = {.method = HTTP_GET};
	HttpBuffer	answer;
	char	   *body;
	char	   *length;

	snprintf(request.path, sizeof(request.path), "%s", path);
	http_buf_init(&answer, bytes, HTTP_RESPONSE_MAX);
	http_build_response(&request, s, live, &answer);
	fuzz_require(!answer.overflowed);
	bytes[answer.length] = '\0';
	fuzz_require(strlen(bytes) == answer.length);
	body = strstr(bytes, "\r\n\r\n");
	length = strstr(bytes, "Content-Length: ");
	fuzz_require(body != NULL && length != NULL && length < body);
	fuzz_require(strtoul(length + 16, NULL, 10) == strlen(body + 4));
	/* Even the largest cluster and history must fit into the response buffer. */
	fuzz_require(strncmp(bytes, "HTTP/1.1 200 ", 13) == 0);
	return body + 4;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	static HttpSnapshot s;
	static char answer[HTTP_RESPONSE_MAX + 1];
	static char other[HTTP_RESPONSE_MAX + 1];
	HttpLiveStatus	live;
	const char *body;

	at = bytes;
	left = size;
	fill(&s, &live);
	body = ask("/patroni", &s, &live, answer);
	check_utf8(body);
	fuzz_require(*blanks(json(body)) == '\0');
	body = ask("/cluster", &s, &live, answer);
	check_utf8(body);
	fuzz_require(*blanks(json(body)) == '\0');
	body = ask("/metrics", &s, &live, answer);
	check_utf8(body);
	check_metrics(body);
	body = ask("/status", &s, &live, answer);
	check_utf8(body);
	tame(&s);
	check_page(body, ask("/status", &s, &live, other));
	return true;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char from_right[] = {(char) 0xe2, (char) 0x80, (char) 0xae, '\0'};
	static const char *const nasty[] = {"<script>alert(1)</script>", "a\"b\\c\n", "\xf0\x9f\x98\x80", from_right, "&amp;'\x7f\x01"};
	size_t		used = 0;

	if (number >= 8)
		return 0;
	fuzz_dice((uint64_t) number);
	while (used < (size_t) (number + 1) * 1900)
	{
		const char *one = nasty[fuzz_some(0, 4)];
		size_t		length = strlen(one);

		if (fuzz_some(0, 1) == 0)
			bytes[used++] = (uint8_t) fuzz_some(0, 255);
		else
		{
			bytes[used++] = (uint8_t) (length / 2);
			for (; *one != '\0'; one++)
				bytes[used++] = (uint8_t) *one;
		}
	}
	return used;
}
