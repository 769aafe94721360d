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
screen_width(void)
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
screen_colour(const char *colour)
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
screen_text(int indent, const char *text)
{
	int			room = screen_width() - indent;

	while (room > 0 && (int) strlen(text) > room)
	{
		int			end = room;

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
	int			file;
	bool		rewrites_line;	/* progress is shown there */
	unsigned char last;
} Terminal;

static size_t
colour_at(const char *text, size_t size)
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
is_obeyed(const Terminal *to, unsigned char c)
{
	if (c == '\n' || c == '\t' || (c == '\r' && to->rewrites_line))
		return false;
	return c < ' ' || c == 0x7f || (to->last == 0xc2 && c >= 0x80 && c < 0xa0);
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
print(void *terminal, const char *text, size_t size)
{
	Terminal   *to = terminal;
	char	   *plain = pg_malloc(size);
	bool		done;

	for (size_t i = 0; i < size; i++)
	{
		size_t		colour = colour_at(text + i, size - i);

		if (colour > 0)
		{
			memcpy(plain + i, text + i, colour);
			i += colour - 1;
		}
		else
			plain[i] = is_obeyed(to, (unsigned char) text[i]) ? '?' : text[i];
		to->last = (unsigned char) text[i];
	}
	done = write_all(to->file, plain, size);
	free(plain);
	return done ? (ssize_t) size : 0;
}

static FILE *
guard(FILE *stream, Terminal *terminal, int mode)
{
	cookie_io_functions_t functions = {.write = print};
	FILE	   *guarded = isatty(terminal->file) ? fopencookie(terminal, "w", functions) : NULL;

	if (guarded == NULL)
		return stream;
	fflush(stream);
	setvbuf(guarded, NULL, mode, 0);
	return guarded;
}

void
terminal_guard(void)
{
	static Terminal out = {STDOUT_FILENO, false, 0};
	static Terminal err = {STDERR_FILENO, true, 0};

	stdout = guard(stdout, &out, _IOLBF);
	stderr = guard(stderr, &err, _IONBF);
}

void
terminal_clear(void)
{
	static const char clear[] = "\033[H\033[2J";

	fflush(stdout);
	(void) write_all(STDOUT_FILENO, clear, strlen(clear));
}
