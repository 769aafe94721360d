/*
 * verify_checksums.h
 *	  Verify the data checksums on all members ("pg_quorum check --data").
 */
#ifndef PGQ_VERIFY_CHECKSUMS_H
#define PGQ_VERIFY_CHECKSUMS_H

#include "bin/base/check_output.h"
#include "member_survey.h"

#define VERIFY_DEFAULT_RATE_KB	(50 * 1024)

extern bool option_set_verify_rate(const Option *option, char *value);

extern void verify_checksums(const Survey *survey, int rate_kb, CheckCounts *report);

#endif							/* PGQ_VERIFY_CHECKSUMS_H */
