/*
 * http_router.c
 *	  Route an HTTP request to its handler and assemble the response.
 *
 * The paths in documents[] have their own renderers.  All other paths are passed to the health
 * checks in http_health_check.c.
 */
#include "http.h"

#include <string.h>
#include <time.h>

#include "http_status_page.h"

#define JSON	"application/json"
#define PLAIN	"text/plain; charset=utf-8"

static const struct
{
	const char *path;
	const char *type;
	HttpSnapshotLevel need;
	void		(*write) (const HttpSnapshot *snapshot, const HttpLiveStatus *live,
						  HttpBuffer *body);
}			documents[] = {
	{"/patroni", JSON, HTTP_SNAPSHOT_BASIC, http_render_node_json},
	{"/cluster", JSON, HTTP_SNAPSHOT_BASIC, http_render_cluster_json},
	{"/metrics", "text/plain; version=0.0.4; charset=utf-8", HTTP_SNAPSHOT_WITH_CHECK, http_render_metrics},
	{"/status", "text/html; charset=utf-8", HTTP_SNAPSHOT_WITH_CHECK, http_render_status_page},
	{"/status/", "text/html; charset=utf-8", HTTP_SNAPSHOT_WITH_CHECK, http_render_status_page},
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
write_response_header(int status, const char *type, size_t length, bool keep_alive,
					  HttpBuffer *response)
{
	http_buf_printf(response, "HTTP/1.1 %d %s\r\nDate: ", status, status_text(status));
	http_buf_append_http_date(response, time(NULL));
	http_buf_printf(response, "\r\nContent-Type: %s\r\nContent-Length: %zu\r\nConnection: %s\r\n",
					type, length, keep_alive ? "keep-alive" : "close");
	http_buf_append(response, "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n");
	if (status == 405)
		http_buf_append(response, "Allow: GET, HEAD, OPTIONS\r\n");
	if (strncmp(type, "text/html", 9) == 0)
		http_buf_append(response, "Content-Security-Policy: " HTTP_PAGE_POLICY "\r\n");
	http_buf_append(response, "\r\n");
}

/* Return the index of the path in documents[], or DOCUMENTS if it is not there. */
static int
find_document(const char *path)
{
	int			found = 0;

	while (found < (int) DOCUMENTS && strcmp(documents[found].path, path) != 0)
		found++;
	return found;
}

/*
 * Return how much of a snapshot is needed to respond to the request.  Only an OPTIONS request can
 * do without one, because its response has no body.
 */
HttpSnapshotLevel
http_required_snapshot_level(const HttpRequest *request)
{
	int			found = find_document(request->path);

	if (found < (int) DOCUMENTS)
		return documents[found].need;
	return http_health_status_needs_no_snapshot(request) &&
		request->method == HTTP_OPTIONS ? HTTP_SNAPSHOT_NONE :
		HTTP_SNAPSHOT_BASIC;
}

/*
 * Append the complete response to a valid request, including its header.  snapshot is NULL if it is
 * unavailable or not needed; paths that depend on it then return 503.  A body that exceeds the
 * buffer also results in 503.
 */
void
http_build_response(const HttpRequest *request, const HttpSnapshot *snapshot,
					const HttpLiveStatus *live, HttpBuffer *response)
{
	char		bytes[HTTP_RESPONSE_MAX - 1024];
	static const HttpSnapshot empty_snapshot = {.kind = "", .version = "", .membership = "not known"};
	int			found = find_document(request->path);
	int			status = 200;
	const char *type = found < (int) DOCUMENTS ? documents[found].type : JSON;
	HttpBuffer	body;

	http_buf_init(&body, bytes, sizeof(bytes));
	if (found == (int) DOCUMENTS)
		status = http_health_status_code(request, snapshot != NULL ? snapshot : &empty_snapshot,
										 live);
	else if (snapshot == NULL)
		status = 503;
	if (status == 0)
	{
		status = 404;
		type = PLAIN;
		http_buf_append(&body, "Not found.\n");
	}
	else if (snapshot == NULL)
		http_buf_printf(&body, "{\"state\": \"%s\"}\n", live->serves ? "running" : "not known");
	else
		(found == (int) DOCUMENTS ? http_render_node_json :
		 documents[found].write) (snapshot, live, &body);
	if (body.overflowed)
	{
		status = 503;
		type = PLAIN;
		body.length = 0;
	}

	/*
	 * The response to OPTIONS has no body at all, whereas HEAD reports the length that GET would
	 * return.
	 */
	if (request->method == HTTP_OPTIONS)
		body.length = 0;
	write_response_header(status, type, body.length, request->keep_alive, response);
	if (request->method == HTTP_GET)
		http_buf_append_bytes(response, body.bytes, body.length);
}

/*
 * Append the response to an invalid request.  It announces that the connection will be closed.
 */
void
http_build_error_response(int status, HttpMethod method, HttpBuffer *response)
{
	const char *text = status_text(status);

	write_response_header(status, PLAIN, strlen(text) + 1, false, response);
	if (method != HTTP_HEAD)
		http_buf_printf(response, "%s\n", text);
}
