/*
 * terminal_text_formatting.c
 *	  Terminal output: word wrapping, colours, and filtering of control characters.
 *
 * Wrapping and colours are used only if stdout is a terminal, so that files and pipes get plain
 * lines.
 *
 * We print names, messages and queries that untrusted database users control.  Control characters
 * in them could move the cursor, overwrite lines, change the window title or inject input.  All
 * output to a terminal therefore passes through a filter that replaces control characters by "?"
 * and lets only colour sequences through.
 */
#include "postgres_fe.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include "file_io.h"

#define COLOUR_MAX	12	/* length limit for a colour sequence such as "\033[1;31m" */
#define ESCAPE		'\033'

/*
 * Return the width of the terminal on stdout, in columns.  Returns 0, meaning that lines must not
 * be wrapped, if stdout is not a terminal or is narrower than 40 columns.
 */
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

/*
 * Return the escape sequence that selects a COLOUR_* value.  Returns "" if stdout is not a colour
 * terminal, or if NO_COLOR is set to a non-empty value (see https://no-color.org).
 */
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

/*
 * Print text and a newline, wrapping at spaces to fit the terminal.  The caller has already printed
 * "indent" columns of the first line; continuation lines are indented to match.
 */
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
			end = (int) strcspn(text, " ");	/* do not split an overlong word: it may be a path to
											 * copy */
		printf("%.*s\n", end, text);
		text += end + strspn(text + end, " ");
		if (*text == '\0')
			return;
		printf("%*s", indent, "");
	}
	printf("%s\n", text);
}

/* State of the control character filter for one output stream. */
typedef struct Terminal
{
	int			fd;
	bool		allows_cr;		/* allow carriage returns, for progress output */
	unsigned char last_byte;
} Terminal;

/*
 * Return the length of the colour escape sequence at the start of "text", or 0 if there is none.
 * Only reset, bold and the foreground colours other than black count; others could hide text.
 */
static size_t
colour_escape_length(const char *text, size_t size)
{
	size_t		length = 2;

	if (size < 3 || text[0] != ESCAPE || text[1] != '[')
		return 0;
	for (int parameter = 0; length < Min(size, COLOUR_MAX); length++)
	{
		if (text[length] >= '0' && text[length] <= '9' && parameter < 10)
			parameter = parameter * 10 + (text[length] - '0');
		else if (parameter > 1 && (parameter < 31 || parameter > 37))
			return 0;
		else if (text[length] == ';')
			parameter = 0;
		else
			return text[length] == 'm' ? length + 1 : 0;
	}
	return 0;
}

/*
 * Return true if a terminal could interpret this byte as a command.  That includes the C1 controls
 * U+0080 to U+009F, which UTF-8 encodes as 0xC2 followed by a byte from 0x80 to 0x9F.
 */
static bool
is_unsafe_control_byte(const Terminal *to, unsigned char c)
{
	if (c == '\n' || c == '\t' || (c == '\r' && to->allows_cr))
		return false;
	return c < ' ' || c == 0x7f || (to->last_byte == 0xc2 && c >= 0x80 && c < 0xa0);
}

/*
 * Write callback for fopencookie(): write the text with unsafe control bytes replaced by "?".
 * Colour sequences are preserved.
 */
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

/*
 * Return a filtering replacement for "stream" if it is a terminal, otherwise "stream" itself.
 * "mode" is the buffering mode for setvbuf().
 */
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

/*
 * Replace stdout and stderr, if they are terminals, by streams that filter out control characters.
 * Called once at the start of main().
 */
void
terminal_install_control_char_filter(void)
{
	static Terminal out = {STDOUT_FILENO, false, 0};
	static Terminal err = {STDERR_FILENO, true, 0};

	stdout = open_sanitizing_stream(stdout, &out, _IOLBF);
	stderr = open_sanitizing_stream(stderr, &err, _IONBF);
}

/*
 * Clear the screen, for displays that refresh periodically.  Writes to the file descriptor
 * directly, because the filter on stdout would block the escape sequence.
 */
void
terminal_clear(void)
{
	static const char clear[] = "\033[H\033[2J";

	fflush(stdout);
	(void) write_all(STDOUT_FILENO, clear, strlen(clear));
}

/* If stderr is a terminal, erase the progress line on it.  Bypasses the filter, as above. */
void
terminal_erase_line(void)
{
	static const char erase[] = "\r\033[K";

	if (isatty(STDERR_FILENO))
		(void) write_all(STDERR_FILENO, erase, strlen(erase));
}

/*
 * Quote a word for a POSIX shell.  Returns the argument itself if it needs no quoting.
 */
const char *
shell_quote_word(const char *word)
{
	PQExpBuffer text = createPQExpBuffer();

	if (word[0] != '\0' && word[strspn(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
									 "0123456789_@%+=:,./-")] == '\0')
		return word;
	appendPQExpBufferChar(text, '\'');
	for (; *word != '\0'; word++)
		appendPQExpBuffer(text, *word == '\'' ? "'\\''" : "%c", *word);
	appendPQExpBufferChar(text, '\'');
	return text->data;
}
