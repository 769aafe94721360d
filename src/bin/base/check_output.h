/*
 * check_output.h
 *	  Print the results of checks, one ok, WARN or FAIL line each.
 */
#ifndef PGQ_CHECK_OUTPUT_H
#define PGQ_CHECK_OUTPUT_H

#include "cli_common.h"

/* Number of warnings and failures printed so far with WARN() and FAIL(). */
typedef struct CheckCounts
{
	int			warnings;
	int			failures;
} CheckCounts;

extern void print_check_result(const char *level, const char *format,...) pg_attribute_printf(2, 3);

#define OK(...) print_check_result("ok", __VA_ARGS__)
#define NOTE(...) print_check_result("note", __VA_ARGS__)
#define NOT_TESTED(...) print_check_result("--", __VA_ARGS__)
#define WARN(report, ...) ((report)->warnings++, print_check_result("WARN", __VA_ARGS__))
#define FAIL(report, ...) ((report)->failures++, print_check_result("FAIL", __VA_ARGS__))

extern int	print_check_summary(const CheckCounts *report);

#endif							/* PGQ_CHECK_OUTPUT_H */
