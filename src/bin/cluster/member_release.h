/*
 * member_release.h
 *	  Find out which release of pg_quorum each member runs.
 */
#ifndef PGQ_MEMBER_RELEASE_H
#define PGQ_MEMBER_RELEASE_H

#include "member_survey.h"

/*
 * COMPAT 2.0: an SQL condition that is true in both clusters of an unfinished upgrade with a copy,
 * and what to do then.  That upgrade creates its role first, and drops it last.
 */
#define UPGRADED_COPY_EXISTS_SQL \
"EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'quorum_upgrade' AND rolreplication AND rolbypassrls)"
#define UPGRADED_COPY_TEXT	"a major upgrade with a copy is unfinished, and this release cannot continue it"
#define UPGRADED_COPY_STEP	"pg_quorum 2.0 on all members of both clusters, and end the upgrade with " \
"\"pg_quorum upgrade --finish\" or \"--remove\""

pg_nodiscard extern bool refuse_if_upgraded_copy_exists(PGconn *leader);

extern bool member_release_is_rejected(const Survey *survey, const Member *member);

extern const char *member_release_query(const Survey *survey, const Member *member);

extern bool member_release_require_supported(const Survey *survey, const Member *member);

extern void member_release_add_problems(Survey *survey);

#endif							/* PGQ_MEMBER_RELEASE_H */
