/*
 * passfile.h
 *	  The password of the members' role in the file that quorum.conninfo names.
 *
 * While it is being changed the file has two: libpq takes the first one, the other is the next try.
 */
#ifndef PGQ_PASSFILE_H
#define PGQ_PASSFILE_H

#include "postgres.h"

#define PGQ_PASSWORD_SIZE	1024

typedef struct PgqPasswords
{
	char		path[MAXPGPATH];	/* empty: quorum.conninfo names no file */
	int			count;			/* 0 to 2 */
	char		text[2][PGQ_PASSWORD_SIZE];
} PgqPasswords;

/* Those for a role, in the order of the file. */
extern void pgq_passfile_read(const char *role, PgqPasswords *passwords);

/* Writes them in the place of the ones that are there; other lines stay.  False, and a message. */
extern bool pgq_passfile_write(const char *role, const PgqPasswords *passwords);

/*
 * If that error is about the password, the next connection takes the other one.  False: there is
 * none, or the error is about something else.
 */
extern bool pgq_passfile_swap_on_auth_error(const char *error);

/* At a boot: libpq ignores a file that its group can read, as Kubernetes may have it. */
extern void pgq_passfile_fix_permissions(void);

#endif							/* PGQ_PASSFILE_H */
