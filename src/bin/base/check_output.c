/*
 * check_output.c
 *	  One line for each finding of a check: ok, WARN or FAIL, and what to do about it.
 */
#include "check_output.h"

#include "command.h"

void
print_check_result(const char *level, const char *format,...)
{
	const char *colour = strcmp(level, "FAIL") == 0 ? COLOUR_BAD :
		strcmp(level, "WARN") == 0 ? COLOUR_WARNING : COLOUR_PLAIN;
	char		text[2048];
	va_list		args;

	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	printf("%s%-5s%s", terminal_colour_escape(colour), level, terminal_colour_escape(COLOUR_PLAIN));
	terminal_print_wrapped(5, text);
}

int
print_check_summary(const CheckCounts *report)
{
	printf("%d failures, %d warnings\n", report->failures, report->warnings);
	return report->failures + report->warnings > 0 ? EXIT_DEGRADED : EXIT_FINE;
}
