/*
 * inherit_attributes.h
 *	  Carry a member's kind, site, zone and leader preference over to its replacement.
 */
#ifndef PGQ_INHERIT_ATTRIBUTES_H
#define PGQ_INHERIT_ATTRIBUTES_H

#include "bin/cluster/member_survey.h"
#include "clone_by_basebackup.h"

typedef struct MemberAttributes
{
	const char *kind;			/* "voter" or "learner" */
	const char *site;			/* data center; NULL = same site as the voters */
	const char *zone;			/* NULL = no zone */
	bool		preferred;
} MemberAttributes;

extern MemberAttributes member_attributes_get(const Survey *survey, const Member *member);

extern MemberAttributes member_attributes_normalize(const Survey *survey,
													MemberAttributes attributes);

extern void member_attributes_save(const MemberAttributes *attributes, const Clone *clone);
extern bool member_attributes_load(MemberAttributes *attributes, const Clone *clone);
extern void member_attributes_remove_file(const Clone *clone);

extern const char *member_attributes_initial_kind(const MemberAttributes *attributes);

extern bool member_attributes_apply(const MemberAttributes *attributes, const char *name,
									PGconn *leader, int seconds, void (*on_wait) (void *));

extern char *member_attributes_format_set_command(const MemberAttributes *attributes,
												  const char *name);

extern PGresult *change_membership_with_retry(PGconn *leader, const char *sql, int count,
											  const char *const *values, int seconds,
											  void (*on_wait) (void *));

#endif							/* PGQ_INHERIT_ATTRIBUTES_H */
