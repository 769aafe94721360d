/*
 * passfile_line.h
 *	  Parse a line of a libpq password file, in the server and in the command.
 */
#ifndef PGQ_PASSFILE_LINE_H
#define PGQ_PASSFILE_LINE_H

#include "c.h"

/*
 * How closely a passfile line matches a role, from worst to best.  The lines that pg_quorum writes
 * name the role explicitly.
 */
typedef enum PgqPassfileMatch
{
	MATCH_NONE,
	MATCH_ANY_ROLE_ONE_HOST,	/* any user, but only one host, which need not be a member */
	MATCH_ANY_ROLE_ANY_HOST,	/* wildcard user and wildcard host */
	MATCH_ROLE
} PgqPassfileMatch;

pg_nodiscard extern PgqPassfileMatch pgq_passfile_parse_line(const char *line, const char *role,
															 char *password);
extern char *pgq_passfile_find_password(char *text, const char *role);

#endif							/* PGQ_PASSFILE_LINE_H */
