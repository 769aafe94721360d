/*
 * best_copy.h
 *	  Compare the members' copies of the data when an operator has to choose a leader.
 */
#ifndef PGQ_BEST_COPY_H
#define PGQ_BEST_COPY_H

#include "member_survey.h"

extern bool member_has_more_wal(const Member *one, const Member *other);

extern bool member_is_damaged(const Survey *survey, const Member *member);

extern const Member *best_copy_to_force(const Survey *survey);

extern void best_copy_warn_unless_chosen(const Survey *survey, const Member *chosen);

extern bool best_copy_make_leader(PGconn *session, const Member *chosen, const char *function,
								  const char *confirmation);

extern void best_copy_advise(Survey *survey, PgqProblemKind kind);

#endif							/* PGQ_BEST_COPY_H */
