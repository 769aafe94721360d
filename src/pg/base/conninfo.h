/*
 * conninfo.h
 *	  Parse and build libpq keyword/value connection strings, such as quorum.conninfo.
 */
#ifndef PGQ_CONNINFO_H
#define PGQ_CONNINFO_H

#include "postgres.h"

#include "utils/guc.h"

#define PGQ_CONNINFO_SETTING_MAX	8191	/* maximum length of quorum.conninfo */
#define PGQ_CONNINFO_VALUE_MAX		1023	/* maximum length of one value in it */
#define PGQ_CONNINFO_VALUE_SIZE		(PGQ_CONNINFO_VALUE_MAX + 1)	/* buffer size for a value */
#define PGQ_CONNINFO_KEYWORD_SIZE	64	/* buffer size for a keyword */

/* Buffer size for a built connection string: quorum.conninfo fully escaped, plus our additions. */
#define PGQ_CONNINFO_SIZE	(2 * PGQ_CONNINFO_SETTING_MAX + 4096)

extern bool pgq_conninfo_is_valid(const char *text, const char **error, const char **hint);

extern bool pgq_conninfo_get_value(const char *text, const char *keyword, char *value, size_t size);

/*
 * The secret parts of a connection string.  They are kept out of the string when it is passed as a
 * command-line argument, because every user on the host can read those.
 */
typedef struct PgqConninfoSecrets
{
	char		password[PGQ_CONNINFO_VALUE_SIZE];	/* value for PGPASSWORD; empty if none */
	char		service[PGQ_CONNINFO_SETTING_MAX + 1];	/* other secrets, as lines of a service
														 * file; empty if none */
} PgqConninfoSecrets;

typedef struct PgqConninfo
{
	char		text[PGQ_CONNINFO_SIZE];	/* the string being built; see
											 * pgq_conninfo_build_start() */
	char		options[PGQ_CONNINFO_VALUE_SIZE];	/* "options" value from quorum.conninfo */
	const char *error;			/* constant string that explains why the result is unusable; NULL if
								 * it is usable */
} PgqConninfo;

extern void pgq_conninfo_build_start(PgqConninfo *builder, PgqConninfoSecrets *secrets);
extern void pgq_conninfo_add(PgqConninfo *builder, const char *keyword, const char *value);
extern bool pgq_conninfo_build_finish(PgqConninfo *builder, const char *settings);

extern bool pgq_conninfo_check_hook(char **value, void **extra, GucSource source);

#endif							/* PGQ_CONNINFO_H */
