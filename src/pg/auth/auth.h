/*
 * auth.h
 *	  Refuses a password for the members' role that the members themselves do not have.
 */
#ifndef PGQ_AUTH_H
#define PGQ_AUTH_H

#include "postgres.h"

#include "libpq/crypt.h"

struct Port;

/* ---- protect_password.c ------------------------------------------------- */

/* From a session that is about to give `role` another password. */
extern void pgq_password_check_change(const char *role, const char *new_password, PasswordType type);

/* What this server has to compare a password with; NULL: none, or it has expired. */
extern char *pgq_password_get_verifier(const char *role);

/* On a late member, once a client has proved its password: an error if that was replaced since. */
extern void pgq_password_on_client_auth(struct Port *port);

/*
 * In a transaction: has the members' role another password than this server would send?  role:
 * PGQ_CONNINFO_VALUE_SIZE bytes; place: MAXPGPATH + 16, where that one is.
 */
extern bool pgq_password_differs_from_catalog(char *role, char *source);

/* ---- protect_role.c ----------------------------------------------------- */

/* From a session that has just altered a role. */
extern void pgq_role_check_alter(Oid role);
extern void pgq_role_check_drop(Oid role);

/* ---- delegated_auth.c --------------------------------------------------- */

/* From _PG_init in the postmaster, before the prefix of the settings is reserved. */
extern void pgq_delegated_auth_init(void);

/* In a session that was let in. */
extern void pgq_delegated_auth_on_client_auth(struct Port *port);

#endif							/* PGQ_AUTH_H */
