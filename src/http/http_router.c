/*
 * http_router.c
 *	  Finds who answers a request, and puts the head of HTTP before what they say.
 */
#include "http.h"

#include <string.h>
#include <time.h>

#include "http_page.h"

#define JSON	"application/json"
#define PLAIN	"text/plain; charset=utf-8"

static const struct
{
	const char *path;
	const char *type;
	HttpNeed	need;
	void		(*write) (const HttpSnapshot *snapshot, const HttpLive *live, HttpText *body);
}			documents[] = {
	{"/patroni", JSON, HTTP_NEED_STATE, http_json_node},
	{"/cluster", JSON, HTTP_NEED_STATE, http_json_cluster},
	{"/metrics", "text/plain; version=0.0.4; charset=utf-8", HTTP_NEED_CHECKUP, http_metrics},
	{"/status", "text/html; charset=utf-8", HTTP_NEED_CHECKUP, http_page},
};

#define DOCUMENTS	(sizeof(documents) / sizeof(documents[0]))

static const char *
status_text(int status)
{
	switch (status)
	{
		case 200:
			return "OK";
		case 400:
			return "Bad Request";
		case 404:
			return "Not Found";
		case 405:
			return "Method Not Allowed";
		case 408:
			return "Request Timeout";
		case 414:
			return "URI Too Long";
		case 431:
			return "Request Header Fields Too Large";
		case 501:
			return "Not Implemented";
		case 505:
			return "HTTP Version Not Supported";
		default:
			return "Service Unavailable";
	}
}

static void
write_head(int status, const char *type, size_t length, bool keep_alive, HttpText *answer)
{
	http_text_format(answer, "HTTP/1.1 %d %s\r\nDate: ", status, status_text(status));
	http_text_date(answer, time(NULL));
	http_text_format(answer, "\r\nContent-Type: %s\r\nContent-Length: %zu\r\nConnection: %s\r\n",
					 type, length, keep_alive ? "keep-alive" : "close");
	http_text_add(answer, "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n");
	if (status == 405)
		http_text_add(answer, "Allow: GET, HEAD, OPTIONS\r\n");
	if (strncmp(type, "text/html", 9) == 0)
		http_text_add(answer, "Content-Security-Policy: " HTTP_PAGE_POLICY "\r\n");
	http_text_add(answer, "\r\n");
}

static int
find_document(const char *path)
{
	int			found = 0;

	while (found < (int) DOCUMENTS && strcmp(documents[found].path, path) != 0)
		found++;
	return found;
}

HttpNeed
http_answer_need(const HttpRequest *request)
{
	int			found = find_document(request->path);

	if (found < (int) DOCUMENTS)
		return documents[found].need;
	return http_health_is_live(request) && request->method == HTTP_OPTIONS ? HTTP_NEED_LIVE :
		HTTP_NEED_STATE;
}

void
http_answer(const HttpRequest *request, const HttpSnapshot *snapshot, const HttpLive *live,
			HttpText *answer)
{
	static char bytes[HTTP_ANSWER_MAX - 1024];
	static const HttpSnapshot nothing = {.kind = "", .version = "", .membership = "not known"};
	int			found = find_document(request->path);
	int			status = 200;
	const char *type = found < (int) DOCUMENTS ? documents[found].type : JSON;
	HttpText	body;

	http_text_init(&body, bytes, sizeof(bytes));
	if (found == (int) DOCUMENTS)
		status = http_health_status(request, snapshot != NULL ? snapshot : &nothing, live);
	else if (snapshot == NULL)
		status = 503;
	if (status == 0)
	{
		status = 404;
		type = PLAIN;
		http_text_add(&body, "There is nothing of this name.\n");
	}
	else if (snapshot == NULL)
		http_text_format(&body, "{\"state\": \"%s\"}\n", live->serves ? "running" : "not known");
	else
		(found == (int) DOCUMENTS ? http_json_node :
		 documents[found].write) (snapshot, live, &body);
	if (body.full)
	{
		status = 503;
		type = PLAIN;
		body.length = 0;
	}
	/* HEAD tells how long the answer to GET would be, OPTIONS has an answer of its own: none */
	if (request->method == HTTP_OPTIONS)
		body.length = 0;
	write_head(status, type, body.length, request->keep_alive, answer);
	if (request->method == HTTP_GET)
		http_text_add_bytes(answer, body.bytes, body.length);
}

void
http_answer_refuse(int status, HttpMethod method, HttpText *answer)
{
	const char *text = status_text(status);

	write_head(status, PLAIN, strlen(text) + 1, false, answer);
	if (method != HTTP_HEAD)
		http_text_format(answer, "%s\n", text);
}
