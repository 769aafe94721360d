/*
 * http_buffer.c
 *	  Text of limited size, and what makes text of others safe in JSON, HTML and metrics.
 */
#include "http.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

void
http_buf_init(HttpBuffer *buf, char *bytes, size_t size)
{
	buf->bytes = bytes;
	buf->size = size;
	buf->length = 0;
	buf->overflowed = false;
}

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

void
http_buf_append(HttpBuffer *buf, const char *data)
{
	http_buf_append_bytes(buf, data, strlen(data));
}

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
 * How many bytes the character here has; 0 = this is no UTF-8.  Names of hosts and messages of the
 * operating system may be in another encoding, which a reader of JSON refuses.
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

/* escape returns what stands for a character, NULL: the character itself. */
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
	(void) buffer;
	return c == '"' ? "\\\"" : c == '\\' ? "\\\\" : c == '\n' ? "\\n" : c < 0x20 ? "?" : NULL;
}

static const char *
escape_html(unsigned char c, char *buffer)
{
	(void) buffer;
	return c == '<' ? "&lt;" : c == '>' ? "&gt;" : c == '&' ? "&amp;" : c == '"' ? "&quot;" :
		c == '\'' ? "&#39;" : c < 0x20 || c == 0x7F ? " " : NULL;
}

void
http_buf_append_json(HttpBuffer *buf, const char *value)
{
	append_escaped(buf, value, escape_json);
}

void
http_buf_append_label(HttpBuffer *buf, const char *value)
{
	append_escaped(buf, value, escape_label);
}

void
http_buf_append_html(HttpBuffer *buf, const char *value)
{
	append_escaped(buf, value, escape_html);
}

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

/* By hand, since strftime() names the days in the language of the host. */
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
