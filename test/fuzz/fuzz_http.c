/*
 * fuzz_http.c
 *	  Fuzz target: parsing of HTTP requests (src/http/http_request.c) and listen addresses.
 */
#include "http/http.h"

#include <stdio.h>
#include <string.h>

#include "fuzz.h"

static void
check_parameters(const HttpRequest *request)
{
	char		value[HTTP_QUERY_SIZE];

	fuzz_require(memchr(request->path, '\0', sizeof(request->path)) != NULL);
	fuzz_require(memchr(request->query, '\0', sizeof(request->query)) != NULL);
	fuzz_require(request->path[0] == '/' && strchr(request->path, '?') == NULL);
	if (http_request_get_parameter(request, "lag", value, sizeof(value)))
		fuzz_require(strlen(value) <= strlen(request->query));
	(void) http_request_get_parameter(request, "lag", value, 2);
}

/* Parse the start of the input as a list of listen addresses. */
static void
check_addresses(const uint8_t *bytes, size_t size)
{
	HttpAddress addresses[HTTP_ADDRESSES_MAX];
	char		text[256] = "";
	int			count;

	memcpy(text, bytes, size < sizeof(text) ? size : sizeof(text) - 1);
	count = http_address_parse_list(text, addresses);
	fuzz_require(count >= -1 && count <= HTTP_ADDRESSES_MAX);
	for (int i = 0; i < count; i++)
		fuzz_require(strlen(addresses[i].host) < sizeof(addresses[i].host) &&
					 strlen(addresses[i].port) > 0);
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	HttpRequest request;
	HttpRequest again;
	size_t		used = 0;
	size_t		used_again = 0;
	int			status = http_request_parse((const char *) bytes, size, &request, &used);

	check_addresses(bytes, size);
	fuzz_require(status == 0 || (status >= 200 && status <= 505));
	fuzz_require(status != 0 || size < HTTP_REQUEST_MAX);
	if (status != 200)
		return false;
	fuzz_require(used > 0 && used <= size && used <= HTTP_REQUEST_MAX);
	check_parameters(&request);

	/* Trailing bytes must not affect the result, and a truncated request must be incomplete. */
	fuzz_require(http_request_parse((const char *) bytes, used, &again, &used_again) == 200);
	fuzz_require(used_again == used && again.method == request.method &&
				 again.keep_alive == request.keep_alive && strcmp(again.path, request.path) == 0 &&
				 strcmp(again.query, request.query) == 0);
	fuzz_require(http_request_parse((const char *) bytes, used - 1, &again, &used_again) == 0);
	return true;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const seeds[] = {
		"GET / HTTP/1.0\r\n\r\n",
		"OPTIONS * HTTP/1.0\n\n",
		"HEAD /replica?lag=10%4DB&mode=a+b HTTP/1.1\r\nHost: n1:8008\r\nConnection: keep-alive, x\r\n\r\n",
		"GET http://n1:8008/metrics?lag=1 HTTP/1.1\r\nContent-Length: 0\r\nConnection: close\r\n\r\nGET",
	};

	return fuzz_text(seeds, number, bytes);
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const refused[] = {
		"GET / HTTP/1.1\r\nContent-Length: 1\r\n\r\n",
		"GET / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n",
		"GET / HTTP/1.1\r\nA:\x01\r\n\r\n",
		"POST / HTTP/1.1\r\n\r\n",
	};

	return fuzz_text(refused, number, bytes);
}
