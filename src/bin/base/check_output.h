/*
 * check_output.h
 *	  One line for each finding of a check: ok, WARN or FAIL, and what to do about it.
 */
#ifndef PGQ_CHECK_OUTPUT_H
#define PGQ_CHECK_OUTPUT_H

#include "command.h"

/* How many there were. */
typedef struct Report
{
	int			warnings;
	int			failures;
} Report;

extern void finding(const char *level, const char *format,...) pg_attribute_printf(2, 3);

#define OK(...) finding("ok", __VA_ARGS__)
#define NOTE(...) finding("note", __VA_ARGS__)
#define NOT_TESTED(...) finding("--", __VA_ARGS__)
#define WARN(report, ...) ((report)->warnings++, finding("WARN", __VA_ARGS__))
#define FAIL(report, ...) ((report)->failures++, finding("FAIL", __VA_ARGS__))

/* The last line, and the exit code that goes with it. */
extern int	findings_end(const Report *report);

#endif							/* PGQ_CHECK_OUTPUT_H */
