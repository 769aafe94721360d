/*
 * terminal.c
 *	  What a terminal shows better than a file: lines that end between words, and colours.
 *
 * Text of users that comes to a terminal stays text.
 *
 * Names, messages and queries of a database come from its users.  A terminal obeys some characters:
 * they move the cursor, overwrite lines, change the title or paste.  So what this command prints to
 * one goes through here, where only colours are left of them.
 */
#include "postgres_fe.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include "common/logging.h"

#include "command.h"

#define COLOUR_MAX	12			/* "\033[1;31m" */
#define ESCAPE		'\033'

/* Columns of the terminal on standard output; 0: it is none, and a program may read the lines. */
int
terminal_width(void)
{
	struct winsize size;

	if (!isatty(STDOUT_FILENO))
		return 0;
	if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col < 40)
		return 0;
	return size.ws_col;
}

/* As https://no-color.org asks: a value of NO_COLOR that is not empty turns colours off. */
const char *
terminal_colour_escape(const char *colour)
{
	const char *off = getenv("NO_COLOR");
	const char *terminal = getenv("TERM");

	if (!isatty(STDOUT_FILENO) || (off != NULL && *off != '\0') ||
		terminal == NULL || strcmp(terminal, "dumb") == 0)
		return "";
	return psprintf("\033[%sm", colour);
}

/* The rest of a line that has so many columns already; further lines begin below it. */
void
terminal_print_wrapped(int indent, const char *text)
{
	int			width = terminal_width() - indent;

	while (width > 0 && (int) strlen(text) > width)
	{
		int			end = width;

		while (end > 0 && text[end] != ' ')
			end--;
		if (end == 0)
			end = (int) strcspn(text, " ");	/* longer than a line: a path that can be copied */
		printf("%.*s\n", end, text);
		text += end + strspn(text + end, " ");
		if (*text == '\0')
			return;
		printf("%*s", indent, "");
	}
	printf("%s\n", text);
}

typedef struct Terminal
{
	int			fd;
	bool		allows_cr;	/* progress is shown there */
	unsigned char last_byte;
} Terminal;

static size_t
colour_escape_length(const char *text, size_t size)
{
	size_t		length = 2;

	if (size < 3 || text[0] != ESCAPE || text[1] != '[')
		return 0;
	while (length < Min(size, COLOUR_MAX) && strchr("0123456789;", text[length]) != NULL &&
		   text[length] != '\0')
		length++;
	return length < size && text[length] == 'm' ? length + 1 : 0;
}

/* Some terminals obey U+0080 to U+009F as well; in UTF-8 these are 0xC2 and one of these bytes. */
static bool
is_unsafe_control_byte(const Terminal *to, unsigned char c)
{
	if (c == '\n' || c == '\t' || (c == '\r' && to->allows_cr))
		return false;
	return c < ' ' || c == 0x7f || (to->last_byte == 0xc2 && c >= 0x80 && c < 0xa0);
}

static bool
write_all(int file, const char *text, size_t size)
{
	while (size > 0)
	{
		ssize_t		written = write(file, text, size);

		if (written < 0 && errno == EINTR)
			continue;
		if (written <= 0)
			return false;
		text += written;
		size -= written;
	}
	return true;
}

static ssize_t
write_sanitized(void *terminal, const char *text, size_t size)
{
	Terminal   *to = terminal;
	char	   *sanitized = pg_malloc(size);
	bool		done;

	for (size_t i = 0; i < size; i++)
	{
		size_t		colour = colour_escape_length(text + i, size - i);

		if (colour > 0)
		{
			memcpy(sanitized + i, text + i, colour);
			i += colour - 1;
		}
		else
			sanitized[i] = is_unsafe_control_byte(to, (unsigned char) text[i]) ? '?' : text[i];
		to->last_byte = (unsigned char) text[i];
	}
	done = write_all(to->fd, sanitized, size);
	free(sanitized);
	return done ? (ssize_t) size : 0;
}

static FILE *
open_sanitizing_stream(FILE *stream, Terminal *terminal, int mode)
{
	cookie_io_functions_t functions = {.write = write_sanitized};
	FILE	   *guarded = isatty(terminal->fd) ? fopencookie(terminal, "w", functions) : NULL;

	if (guarded == NULL)
		return stream;
	fflush(stream);
	setvbuf(guarded, NULL, mode, 0);
	return guarded;
}

void
terminal_sanitize_output(void)
{
	static Terminal out = {STDOUT_FILENO, false, 0};
	static Terminal err = {STDERR_FILENO, true, 0};

	stdout = open_sanitizing_stream(stdout, &out, _IOLBF);
	stderr = open_sanitizing_stream(stderr, &err, _IONBF);
}

void
terminal_clear(void)
{
	static const char clear[] = "\033[H\033[2J";

	fflush(stdout);
	(void) write_all(STDOUT_FILENO, clear, strlen(clear));
}
