/*
 * member_attributes.h
 *	  What a member is beside its data: where it is, whether it votes, and whether it shall lead.
 */
#ifndef PGQ_MEMBER_ATTRIBUTES_H
#define PGQ_MEMBER_ATTRIBUTES_H

#include "bin/cluster/survey.h"

typedef struct MemberAttributes
{
	const char *kind;			/* voter or learner */
	const char *site;			/* NULL = that of the voters */
	const char *zone;			/* NULL = none */
	bool		preferred;
} MemberAttributes;

/* That of a member, as its leader says; it outlives the survey. */
extern MemberAttributes member_attributes_get(const Survey *survey, const Member *member);

/* One that was noted earlier, for the cluster as it is now. */
extern MemberAttributes member_attributes_normalize(const Survey *survey, MemberAttributes attributes);

/* As what the next one is added: a vote may need a zone first. */
extern const char *member_attributes_initial_kind(const MemberAttributes *attributes);

/* The next one has been added so, and gets the rest.  False with a message. */
extern bool member_attributes_apply(const MemberAttributes *attributes, const char *name, PGconn *leader, int seconds);

/* What to type where that was interrupted; NULL = nothing. */
extern char *member_attributes_set_command(const MemberAttributes *attributes, const char *name);

/*
 * A function that changes the member set, which does so one step at a time: asks again while
 * another change is under way.  The last answer; on_wait: see query().
 */
extern PGresult *change_membership_with_retry(PGconn *leader, const char *sql, int count,
								const char *const *values, int seconds, void (*on_wait) (void *));

#endif							/* PGQ_MEMBER_ATTRIBUTES_H */
