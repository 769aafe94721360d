/*
 * caller_check.h
 *	  Check the caller of a SQL function for which the EXECUTE privilege must not suffice.
 *
 * A role can get that privilege by accident, as with GRANT ON ALL FUNCTIONS.  Runs in backends.
 */
#ifndef PGQ_CALLER_CHECK_H
#define PGQ_CALLER_CHECK_H

#include "miscadmin.h"

/* Return true for a superuser, and for a role with REPLICATION, as that of the members. */
static inline bool
pgq_role_may_replicate(Oid role)
{
	return superuser_arg(role) || has_rolreplication(role);
}

/* Raise an error unless the current user is such a role. */
static inline void
pgq_require_superuser_or_replication(const char *action)
{
	if (!pgq_role_may_replicate(GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser or have the REPLICATION attribute to %s", action)));
}

/* Raise an error unless the current user is a superuser. */
static inline void
pgq_require_superuser(const char *action)
{
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to %s", action)));
}

#endif							/* PGQ_CALLER_CHECK_H */
