/*
 * http_buffer.c
 *	  Fixed-size output buffer with JSON, HTML and Prometheus escaping.
 *
 * An append that does not fit sets the "overflowed" flag, so callers need to check only once, at
 * the end.  Strings that come from the cluster must be added through one of the escaping functions,
 * which also replace invalid UTF-8 with "?".
 */
#include "http.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

/*
 * Initialize an empty buffer that uses the caller's memory.
 */
void
http_buf_init(HttpBuffer *buf, char *bytes, size_t size)
{
	buf->bytes = bytes;
	buf->size = size;
	buf->length = 0;
	buf->overflowed = false;
}

/*
 * Append raw bytes.  If they do not fit, appends nothing and marks the buffer as overflowed.
 */
void
http_buf_append_bytes(HttpBuffer *buf, const char *data, size_t length)
{
	if (buf->overflowed || length > buf->size - buf->length)
	{
		buf->overflowed = true;
		return;
	}
	memcpy(buf->bytes + buf->length, data, length);
	buf->length += length;
}

/*
 * Append a null-terminated string without escaping it.
 */
void
http_buf_append(HttpBuffer *buf, const char *data)
{
	http_buf_append_bytes(buf, data, strlen(data));
}

/*
 * Append printf-style formatted text without escaping it.  A result of more than 511 bytes marks
 * the buffer as overflowed.
 */
void
http_buf_printf(HttpBuffer *buf, const char *format,...)
{
	char		line[512];
	va_list		args;
	int			length;

	va_start(args, format);
	length = vsnprintf(line, sizeof(line), format, args);
	va_end(args);
	if (length < 0 || (size_t) length >= sizeof(line))
		buf->overflowed = true;
	else
		http_buf_append_bytes(buf, line, (size_t) length);
}

/*
 * Return the length of the UTF-8 character at this position, or 0 if it is invalid.  Host names and
 * operating system messages may be in another encoding, which JSON parsers would reject.
 */
static size_t
utf8_char_length(const unsigned char *at)
{
	size_t		length = at[0] < 0x80 ? 1 : at[0] < 0xC2 ? 0 : at[0] < 0xE0 ? 2 :
		at[0] < 0xF0 ? 3 : at[0] < 0xF5 ? 4 : 0;

	for (size_t i = 1; i < length; i++)
		if ((at[i] & 0xC0) != 0x80)
			return 0;
	if ((at[0] == 0xE0 && at[1] < 0xA0) || (at[0] == 0xED && at[1] > 0x9F) ||
		(at[0] == 0xF0 && at[1] < 0x90) || (at[0] == 0xF4 && at[1] > 0x8F))
		return 0;
	return length;
}

/*
 * Overwrite each byte that is not valid UTF-8 with "?".  Returns its argument.
 */
char *
http_replace_invalid_utf8(char *text)
{
	for (unsigned char *at = (unsigned char *) text; *at != '\0'; at += utf8_char_length(at))
	{
		if (utf8_char_length(at) == 0)
			*at = '?';
	}
	return text;
}

/*
 * Append a string, passing each ASCII character through "escape", which returns a replacement or
 * NULL to keep the character.  Bytes that are not valid UTF-8 become "?".
 */
static void
append_escaped(HttpBuffer *buf, const char *value,
			   const char *(*escape) (unsigned char c, char *buffer))
{
	const unsigned char *at = (const unsigned char *) value;
	char		buffer[8];

	while (*at != '\0')
	{
		size_t		length = utf8_char_length(at);
		const char *replacement = length == 1 ? escape(*at, buffer) : length == 0 ? "?" : NULL;

		if (replacement != NULL)
			http_buf_append(buf, replacement);
		else
			http_buf_append_bytes(buf, (const char *) at, length);
		at += length == 0 ? 1 : length;
	}
}

static const char *
escape_json(unsigned char c, char *buffer)
{
	if (c == '"')
		return "\\\"";
	if (c == '\\')
		return "\\\\";
	if (c >= 0x20 && c != 0x7F)
		return NULL;
	snprintf(buffer, 8, "\\u%04x", c);
	return buffer;
}

static const char *
escape_label(unsigned char c, char *buffer)
{
	return c == '"' ? "\\\"" : c == '\\' ? "\\\\" : c == '\n' ? "\\n" : c < 0x20 ? "?" : NULL;
}

static const char *
escape_html(unsigned char c, char *buffer)
{
	return c == '<' ? "&lt;" : c == '>' ? "&gt;" : c == '&' ? "&amp;" : c == '"' ? "&quot;" :
		c == '\'' ? "&#39;" : c < 0x20 || c == 0x7F ? " " : NULL;
}

/*
 * Append a value escaped for use inside a JSON string.  The caller adds the quotes.
 */
void
http_buf_append_json_escaped(HttpBuffer *buf, const char *value)
{
	append_escaped(buf, value, escape_json);
}

/*
 * Append a value escaped for use as a Prometheus label value.  The caller adds the quotes.
 */
void
http_buf_append_prometheus_escaped(HttpBuffer *buf, const char *value)
{
	append_escaped(buf, value, escape_label);
}

/*
 * Append a value escaped for use in HTML text or a quoted attribute.
 */
void
http_buf_append_html_escaped(HttpBuffer *buf, const char *value)
{
	append_escaped(buf, value, escape_html);
}

/*
 * Append a duration in the most readable units, from milliseconds to hours.
 */
void
http_buf_append_duration(HttpBuffer *buf, int64_t us)
{
	int64_t		seconds = us / 1000000;

	if (seconds < 1)
		http_buf_printf(buf, "%" PRId64 " ms", (us + 500) / 1000);
	else if (seconds < 120)
		http_buf_printf(buf, "%.1f s", (double) us / 1000000);
	else if (seconds < 120 * 60)
		http_buf_printf(buf, "%" PRId64 " min %" PRId64 " s", seconds / 60, seconds % 60);
	else
		http_buf_printf(buf, "%" PRId64 " h %" PRId64 " min", seconds / 3600, seconds / 60 % 60);
}

/*
 * Append a time, given in microseconds since the Unix epoch, as "YYYY-MM-DD HH:MM:SS" in UTC with 0
 * to 6 fractional digits.
 */
void
http_buf_append_timestamp(HttpBuffer *buf, int64_t wall_us, int digits)
{
	time_t		seconds = (time_t) (wall_us / 1000000);
	int			fraction = (int) (wall_us % 1000000);
	struct tm	tm;
	char		second[32];

	memset(&tm, 0, sizeof(tm));
	(void) gmtime_r(&seconds, &tm);
	(void) strftime(second, sizeof(second), "%Y-%m-%d %H:%M:%S", &tm);
	http_buf_append(buf, second);
	for (int i = digits; i < 6; i++)
		fraction /= 10;
	if (digits > 0)
		http_buf_printf(buf, ".%0*d", digits, fraction);
}

/*
 * Append a time in the format of the HTTP Date header.  We avoid strftime(), because its day and
 * month names depend on the locale.
 */
void
http_buf_append_http_date(HttpBuffer *buf, time_t at)
{
	static const char names[] = "SunMonTueWedThuFriSat";
	static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
	struct tm	tm;

	memset(&tm, 0, sizeof(tm));
	(void) gmtime_r(&at, &tm);
	http_buf_printf(buf, "%.3s, %02d %.3s %04d %02d:%02d:%02d GMT", names + 3 * tm.tm_wday,
					tm.tm_mday, months + 3 * tm.tm_mon, tm.tm_year + 1900, tm.tm_hour, tm.tm_min,
					tm.tm_sec);
}
