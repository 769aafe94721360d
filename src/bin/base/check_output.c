/*
 * check_output.c
 *	  One line for each finding of a check: ok, WARN or FAIL, and what to do about it.
 */
#include "check_output.h"

#include "command.h"

void
finding(const char *level, const char *format,...)
{
	const char *colour = strcmp(level, "FAIL") == 0 ? SCREEN_BAD :
		strcmp(level, "WARN") == 0 ? SCREEN_WARNING : SCREEN_PLAIN;
	char		text[2048];
	va_list		args;

	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	printf("%s%-5s%s", screen_colour(colour), level, screen_colour(SCREEN_PLAIN));
	screen_text(5, text);
}

int
findings_end(const Report *report)
{
	printf("%d failures, %d warnings\n", report->failures, report->warnings);
	return report->failures + report->warnings > 0 ? EXIT_DEGRADED : EXIT_FINE;
}
