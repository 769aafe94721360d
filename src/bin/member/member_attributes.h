/*
 * member_attributes.h
 *	  What a member is beside its data: where it is, whether it votes, and whether it shall lead.
 */
#ifndef PGQ_MEMBER_ATTRIBUTES_H
#define PGQ_MEMBER_ATTRIBUTES_H

#include "bin/cluster/survey.h"

typedef struct Seat
{
	const char *kind;			/* voter or learner */
	const char *site;			/* NULL = that of the voters */
	const char *zone;			/* NULL = none */
	bool		preferred;
} Seat;

/* That of a member, as its leader says; it outlives the survey. */
extern Seat seat_of(const Survey *survey, const Member *member);

/* One that was noted earlier, for the cluster as it is now. */
extern Seat seat_for(const Survey *survey, Seat seat);

/* As what the next one is added: a vote may need a zone first. */
extern const char *seat_first_kind(const Seat *seat);

/* The next one has been added so, and gets the rest.  False with a message. */
extern bool seat_take(const Seat *seat, const char *name, PGconn *leader, int seconds);

/* What to type where that was interrupted; NULL = nothing. */
extern char *seat_command(const Seat *seat, const char *name);

/*
 * A function that changes the member set, which does so one step at a time: asks again while
 * another change is under way.  The last answer; on_wait: see query().
 */
extern PGresult *change_members(PGconn *leader, const char *sql, int count,
								const char *const *values, int seconds, void (*on_wait) (void *));

#endif							/* PGQ_MEMBER_ATTRIBUTES_H */
