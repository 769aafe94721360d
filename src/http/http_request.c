/*
 * http_request.c
 *	  Parse HTTP/1.0 and HTTP/1.1 requests.
 *
 * All endpoints are read-only, so a request with a body is rejected without reading the body.  The
 * parser keeps no state between calls.  An incomplete request is parsed again from the start when
 * more data arrives; HTTP_REQUEST_MAX limits the cost of that.
 */
#include "http.h"

#include <string.h>
#include <strings.h>

/*
 * A slice of the request buffer, such as a line without its terminator.  It is not null-terminated.
 */
typedef struct Line
{
	const char *bytes;
	size_t		length;
} Line;

/* Return the value of a hexadecimal digit, or -1 if the character is not one. */
static int
hex_digit_value(char c)
{
	if (c >= '0' && c <= '9')
		return c - '0';
	if (c >= 'a' && c <= 'f')
		return c - 'a' + 10;
	if (c >= 'A' && c <= 'F')
		return c - 'A' + 10;
	return -1;
}

/*
 * Extract the next line from *rest and advance *rest past it.  Returns 1 on success, 0 if the line
 * is incomplete, or -1 if it contains a forbidden control character.
 */
static int
next_line(Line *rest, Line *line)
{
	const char *end = memchr(rest->bytes, '\n', rest->length);
	size_t		length = end == NULL ? rest->length : (size_t) (end - rest->bytes);

	line->bytes = rest->bytes;
	line->length = length;
	if (length > 0 && line->bytes[length - 1] == '\r')
		line->length--;
	for (size_t i = 0; i < line->length; i++)
	{
		unsigned char c = (unsigned char) line->bytes[i];

		if ((c < 0x20 && c != '\t') || c == 0x7F)
			return -1;
	}
	if (end == NULL)
		return 0;
	rest->bytes += length + 1;
	rest->length -= length + 1;
	return 1;
}

static bool
equals_ignore_case(const char *bytes, size_t length, const char *word)
{
	return length == strlen(word) && strncasecmp(bytes, word, length) == 0;
}

/* Return the part of the line before the first space, and advance the line past that space. */
static Line
next_word(Line *line)
{
	const char *end = memchr(line->bytes, ' ', line->length);
	Line		word = {line->bytes, end == NULL ? line->length : (size_t) (end - line->bytes)};
	size_t		taken = word.length + (end != NULL);

	line->bytes += taken;
	line->length -= taken;
	return word;
}

/* Reduce a request target of the form "http://host/path" to "/path". */
static void
strip_scheme_and_host(Line *target)
{
	const char *slash;

	if (target->length < 7 || strncasecmp(target->bytes, "http://", 7) != 0)
		return;
	slash = memchr(target->bytes + 7, '/', target->length - 7);
	if (slash == NULL)
		return;
	target->length -= (size_t) (slash - target->bytes);
	target->bytes = slash;
}

/* Split the request target into path and query string.  Returns 200, or the HTTP error status. */
static int
parse_request_target(Line target, HttpRequest *request)
{
	const char *question_mark;
	size_t		length;

	strip_scheme_and_host(&target);
	if (equals_ignore_case(target.bytes, target.length, "*") && request->method == HTTP_OPTIONS)
		target.bytes = "/";
	if (target.length == 0 || target.bytes[0] != '/')
		return 400;
	question_mark = memchr(target.bytes, '?', target.length);
	length = question_mark == NULL ? target.length : (size_t) (question_mark - target.bytes);
	if (length >= sizeof(request->path))
		return 404;				/* none of our paths is that long */
	memcpy(request->path, target.bytes, length);
	request->path[length] = '\0';
	length = question_mark == NULL ? 0 : target.length - length - 1;
	if (length >= sizeof(request->query))
		return 414;
	if (question_mark != NULL)
		memcpy(request->query, question_mark + 1, length);
	request->query[length] = '\0';
	return 200;
}

/* Parse the method, target and protocol version.  Returns 200, or the HTTP error status. */
static int
parse_request_line(Line line, HttpRequest *request)
{
	static const struct
	{
		const char *name;
		bool		taken;
		HttpMethod	method;
	}			methods[] = {
		{"GET", true, HTTP_GET}, {"HEAD", true, HTTP_HEAD}, {"OPTIONS", true, HTTP_OPTIONS},
		{"POST", false, HTTP_GET}, {"PUT", false, HTTP_GET}, {"PATCH", false, HTTP_GET},
		{"DELETE", false, HTTP_GET}, {"CONNECT", false, HTTP_GET}, {"TRACE", false, HTTP_GET},
	};
	Line		method = next_word(&line);
	Line		target = next_word(&line);

	if (method.length == 0 || target.length == 0 || line.length != 8 ||
		memcmp(line.bytes, "HTTP/", 5) != 0 || line.bytes[6] != '.')
		return 400;
	if (line.bytes[5] != '1' || line.bytes[7] < '0' || line.bytes[7] > '9')
		return 505;
	request->keep_alive = line.bytes[7] != '0';
	for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]); i++)
	{
		if (method.length != strlen(methods[i].name) ||
			memcmp(method.bytes, methods[i].name, method.length) != 0)
			continue;
		request->method = methods[i].method;
		return methods[i].taken ? parse_request_target(target, request) : 405;
	}
	return 501;
}

/*
 * Return true if a comma-separated header value such as "keep-alive, Upgrade" contains the token,
 * ignoring case.
 */
static bool
list_has_token(Line value, const char *word)
{
	while (value.length > 0)
	{
		const char *comma = memchr(value.bytes, ',', value.length);
		size_t		length = comma == NULL ? value.length : (size_t) (comma - value.bytes);
		size_t		taken = length + (comma != NULL);
		const char *start = value.bytes;

		while (length > 0 && (*start == ' ' || *start == '\t'))
			start++, length--;
		while (length > 0 && (start[length - 1] == ' ' || start[length - 1] == '\t'))
			length--;
		if (equals_ignore_case(start, length, word))
			return true;
		value.bytes += taken;
		value.length -= taken;
	}
	return false;
}

/*
 * Return true if a Content-Length value is zero.  A list such as "0, 0" is accepted, because a
 * proxy may have merged duplicate headers.
 */
static bool
is_zero_content_length(Line value)
{
	char		last = ',';

	for (size_t i = 0; i < value.length; i++)
	{
		char		c = value.bytes[i];

		if (c == ' ' || c == '\t')
			continue;
		if (c != '0' && (c != ',' || last == ','))
			return false;
		last = c;
	}
	return last == '0';
}

/*
 * Process one header line.  Returns 200, or 400 if it is malformed, announces a request body, or is
 * a second Host header.  We do not require a Host header: some load balancers omit it from their
 * HTTP/1.1 checks, and we do not use it.
 */
static int
parse_header(Line line, HttpRequest *request, bool *has_host)
{
	const char *colon = memchr(line.bytes, ':', line.length);
	size_t		name = colon == NULL ? 0 : (size_t) (colon - line.bytes);
	Line		value = {line.bytes + name + 1, line.length - name - 1};

	if (name == 0 || memchr(line.bytes, ' ', name) != NULL ||
		memchr(line.bytes, '\t', name) != NULL)
		return 400;
	if (equals_ignore_case(line.bytes, name, "Connection"))
	{
		if (list_has_token(value, "close"))
			request->keep_alive = false;
		else if (list_has_token(value, "keep-alive"))
			request->keep_alive = true;
	}
	else if (equals_ignore_case(line.bytes, name, "Transfer-Encoding"))
		return 400;
	else if (equals_ignore_case(line.bytes, name, "Content-Length") && !is_zero_content_length(value))
		return 400;
	else if (equals_ignore_case(line.bytes, name, "Host"))
	{
		if (*has_host)
			return 400;
		*has_host = true;
	}
	return 200;
}

/*
 * Parse the request at the start of the buffer.
 *
 * Returns 200 and sets *used to the length of the request if it is complete and valid, or 0 if more
 * data is needed.  Any other result is the HTTP error status to respond with.  The connection must
 * then be closed, because the start of the next request is unknown.
 */
int
http_request_parse(const char *bytes, size_t length, HttpRequest *request, size_t *used)
{
	Line		rest = {bytes, length < HTTP_REQUEST_MAX ? length : HTTP_REQUEST_MAX};
	Line		line;
	int			seen;
	int			status;
	bool		has_host = false;

	memset(request, 0, sizeof(*request));
	/* Skip leading empty lines, which some clients send after the previous request. */
	while (rest.length > 0 && (*rest.bytes == '\r' || *rest.bytes == '\n'))
		rest.bytes++, rest.length--;
	seen = next_line(&rest, &line);
	if (seen < 0)
		return 400;
	if (seen > 0 && (status = parse_request_line(line, request)) != 200)
		return status;
	while (seen > 0)
	{
		seen = next_line(&rest, &line);
		if (seen < 0)
			return 400;
		if (seen > 0 && line.length == 0)
		{
			*used = (size_t) (rest.bytes - bytes);
			return 200;
		}
		if (seen > 0 && (status = parse_header(line, request, &has_host)) != 200)
			return status;
	}
	return length >= HTTP_REQUEST_MAX ? 431 : 0;
}

/*
 * Decode the %XX escapes and plus signs of a query parameter into "value".  Returns false if an
 * escape is invalid or encodes a zero byte, or if the result does not fit.
 */
static bool
url_decode(const char *from, size_t length, char *value, size_t size)
{
	size_t		written = 0;

	for (size_t i = 0; i < length; i++)
	{
		char		c = from[i] == '+' ? ' ' : from[i];

		if (c == '%')
		{
			int			high = i + 2 < length ? hex_digit_value(from[i + 1]) : -1;
			int			low = high < 0 ? -1 : hex_digit_value(from[i + 2]);

			if (low < 0 || high * 16 + low == 0)
				return false;
			c = (char) (high * 16 + low);
			i += 2;
		}
		if (written + 1 >= size)
			return false;
		value[written++] = c;
	}
	value[written] = '\0';
	return true;
}

/*
 * Copy the decoded value of a query parameter into "value".  Returns false if the parameter is
 * absent, malformed or too long.
 */
bool
http_request_get_parameter(const HttpRequest *request, const char *name, char *value, size_t size)
{
	const char *at = request->query;
	size_t		name_length = strlen(name);

	while (*at != '\0')
	{
		size_t		length = strcspn(at, "&");

		if (length > name_length && at[name_length] == '=' && memcmp(at, name, name_length) == 0)
			return url_decode(at + name_length + 1, length - name_length - 1, value, size);
		at += length + (at[length] == '&');
	}
	return false;
}
