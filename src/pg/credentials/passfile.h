/*
 * passfile.h
 *	  Read and update the replication role's password in the passfile named by quorum.conninfo.
 */
#ifndef PGQ_PASSFILE_H
#define PGQ_PASSFILE_H

#include "postgres.h"

#define PGQ_PASSWORD_SIZE	1024

/* The passwords of one role in the passfile.  There are two while the password is being changed. */
typedef struct PgqPasswords
{
	char		path[MAXPGPATH];	/* the passfile; empty if quorum.conninfo names none */
	int			count;			/* number of passwords, 0 to 2 */
	char		text[2][PGQ_PASSWORD_SIZE];
} PgqPasswords;

extern bool pgq_passfile_try_read_role_passwords(const char *role, PgqPasswords *passwords);
extern void pgq_passfile_read_role_passwords(const char *role, PgqPasswords *passwords);

extern bool pgq_passfile_replace_role_passwords(const char *role, const PgqPasswords *passwords);

extern bool pgq_passfile_swap_on_auth_error(const char *error);

extern void pgq_passfile_fix_permissions(void);

#endif							/* PGQ_PASSFILE_H */
