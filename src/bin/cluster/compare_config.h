/*
 * compare_config.h
 *	  Compare the members' configuration for "pg_quorum check".
 */
#ifndef PGQ_COMPARE_CONFIG_H
#define PGQ_COMPARE_CONFIG_H

#include "bin/base/check_output.h"
#include "member_survey.h"

extern char *compare_config_sql(void);
extern void compare_member_config(const Survey *survey, PGconn *const *conns, CheckCounts *report);

#endif							/* PGQ_COMPARE_CONFIG_H */
