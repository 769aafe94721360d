/*
 * caller_check.h
 *	  Check the caller of a SQL function for which the EXECUTE privilege must not suffice.
 *
 * A role can get that privilege by accident, as with GRANT ON ALL FUNCTIONS.  Runs in backends.
 */
#ifndef PGQ_CALLER_CHECK_H
#define PGQ_CALLER_CHECK_H

#include "miscadmin.h"

/* Raise an error unless the current user is a superuser or has REPLICATION, as members do. */
static inline void
pgq_require_superuser_or_replication(const char *action)
{
	if (!superuser() && !has_rolreplication(GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser or have the REPLICATION attribute to %s", action)));
}

#endif							/* PGQ_CALLER_CHECK_H */
