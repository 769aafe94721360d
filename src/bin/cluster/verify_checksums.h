/*
 * verify_checksums.h
 *	  Verify the data pages on all members ("pg_quorum check --data").
 */
#ifndef PGQ_VERIFY_CHECKSUMS_H
#define PGQ_VERIFY_CHECKSUMS_H

#include "bin/base/check_output.h"
#include "member_survey.h"

#define VERIFY_DEFAULT_RATE_KB	(50 * 1024)

/* Progress of reading the data of one member. */
typedef struct VerifyProgress
{
	const char *action;			/* such as "verifying" */
	const char *name;			/* of the member */
	int64		total_bytes;	/* an estimate */
	int64		done_bytes;
	int64		shown_at_ms;	/* when progress was last shown; 0 = never */
} VerifyProgress;

/* ---- verify_checksums.c ---- */

extern void verify_progress_show(VerifyProgress *progress);

extern void verify_progress_end(const VerifyProgress *progress);

extern void verify_checksums(const Survey *survey, int rate_kb, CheckCounts *report);

/* ---- compare_pages.c ---- */

extern void compare_pages(const Survey *survey, int rate_kb, CheckCounts *report);

#endif							/* PGQ_VERIFY_CHECKSUMS_H */
