/*
 * check_output.c
 *	  Print the results of checks, one ok, WARN or FAIL line each.
 *
 * Used by the subcommands that run a list of checks, such as "pg_quorum check" and "pg_quorum
 * upgrade".
 */
#include "check_output.h"

#include "cli_common.h"

/*
 * Print one check result to stdout: the level label, then the formatted message, wrapped to the
 * terminal width.  FAIL and WARN are coloured.  Callers normally use the macros in check_output.h.
 */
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

/*
 * Print the number of failures and warnings.  Returns the exit code: EXIT_FINE if both are zero,
 * otherwise EXIT_DEGRADED.
 */
int
print_check_summary(const CheckCounts *report)
{
	printf("%d failure%s, %d warning%s\n", report->failures, report->failures == 1 ? "" : "s",
		   report->warnings, report->warnings == 1 ? "" : "s");
	return report->failures + report->warnings > 0 ? EXIT_DEGRADED : EXIT_FINE;
}
