/*
 * password_policy.h
 *	  Explain what pg_quorum needs from a password policy, such as credcheck.
 *
 * We set only hashed passwords, which keeps them out of the server log.  A policy cannot judge a
 * hash and may refuse it.  Only the administrator may relax the policy.
 */
#ifndef PGQ_PASSWORD_POLICY_H
#define PGQ_PASSWORD_POLICY_H

#include <stdbool.h>
#include <string.h>

#define PGQ_PASSWORD_POLICY_HINT \
	"A password policy must allow this role a hashed password that never expires. For credcheck, " \
	"set credcheck.encrypted_password_allowed = on, and add the role to credcheck.whitelist."

/* Return true if an error of CREATE ROLE or ALTER ROLE has a SQLSTATE that a policy may use. */
static inline bool
pgq_password_policy_may_raise(const char *sqlstate)
{
	/* Exclude a read-only transaction, a deadlock, a lack of resources, a lock and a cancel. */
	return sqlstate != NULL && strncmp(sqlstate, "25", 2) != 0 && strncmp(sqlstate, "40", 2) != 0 &&
		sqlstate[0] != '5';
}

#endif							/* PGQ_PASSWORD_POLICY_H */
