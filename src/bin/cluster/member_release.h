/*
 * member_release.h
 *	  Find out which release of pg_quorum each member runs.
 */
#ifndef PGQ_MEMBER_RELEASE_H
#define PGQ_MEMBER_RELEASE_H

#include "member_survey.h"

extern bool member_release_is_rejected(const Survey *survey, const Member *member);

extern const char *member_release_query(const Survey *survey, const Member *member);

extern bool member_release_require_supported(const Survey *survey, const Member *member);

extern void member_release_add_problems(Survey *survey);

#endif							/* PGQ_MEMBER_RELEASE_H */
