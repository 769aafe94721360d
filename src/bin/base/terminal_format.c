/*
 * terminal_format.c
 *	  What a terminal shows better than a file: lines that end between words, and colours.
 */
#include "postgres_fe.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include "common/logging.h"
#include "command.h"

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
