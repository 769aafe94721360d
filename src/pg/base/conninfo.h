/*
 * conninfo.h
 *	  Reads and makes connection strings of libpq's keyword form, such as quorum.conninfo.
 */
#ifndef PGQ_CONNINFO_H
#define PGQ_CONNINFO_H

#include "postgres.h"

#include "utils/guc.h"

#define PGQ_CONNINFO_SETTING_MAX		8191	/* bytes of quorum.conninfo */
#define PGQ_CONNINFO_VALUE_MAX		1023	/* of a value in it; a longer one cannot be used */
#define PGQ_CONNINFO_VALUE_SIZE		(PGQ_CONNINFO_VALUE_MAX + 1)	/* with its NUL */
#define PGQ_CONNINFO_KEYWORD_SIZE	64		/* likewise */

/* Whatever quorum.conninfo says, quoted anew, and what is added to it. */
#define PGQ_CONNINFO_SIZE	(2 * PGQ_CONNINFO_SETTING_MAX + 4096)

/* Can it be used?  why_not and hint say what is wrong; both are constants. */
extern bool pgq_conninfo_is_valid(const char *text, const char **error, const char **hint);

/*
 * Take one keyword and its value off the text, as libpq reads them, and the white space behind
 * them; none may be in front.  False when there is none, or one that is too long.
 */
extern bool pgq_conninfo_parse_next_pair(const char **text, char *keyword, char *value);

/* The value of a keyword, "" when there is none; the last of two equal ones counts. */
extern void pgq_conninfo_get_value(const char *text, const char *keyword, char *value, size_t size);

/*
 * What others must not see, when the connection string is an argument of a program: every user
 * may read those.
 */
typedef struct PgqConninfoSecrets
{
	char		password[PGQ_CONNINFO_VALUE_SIZE];	/* for PGPASSWORD; empty = none */
	char		service[PGQ_CONNINFO_SETTING_MAX + 1];	/* the others: lines of a service file; empty = none */
} PgqConninfoSecrets;

typedef struct PgqConninfo
{
	char		text[PGQ_CONNINFO_SIZE];
	char		options[PGQ_CONNINFO_VALUE_SIZE];	/* the user's own */
	const char *error;		/* it cannot be used; a constant, NULL = it can */
} PgqConninfo;

/*
 * A connection string is made in this order, as the last of two equal keywords counts: begin,
 * with what quorum.conninfo says; add what it may not change; end, with the settings of the
 * session, such as " -c jit=off".  secrets: NULL = they may stay in the text.  False: why_not.
 */
extern void pgq_conninfo_build_start(PgqConninfo *builder, PgqConninfoSecrets *secrets);
extern void pgq_conninfo_add(PgqConninfo *builder, const char *keyword, const char *value);
extern bool pgq_conninfo_build_finish(PgqConninfo *builder, const char *settings);

/* Of quorum.conninfo: what could not be used is refused when it is set in a running server. */
extern bool pgq_conninfo_check_hook(char **value, void **extra, GucSource source);

#endif							/* PGQ_CONNINFO_H */
