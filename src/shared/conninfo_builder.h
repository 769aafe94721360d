/*
 * conninfo_builder.h
 *	  Build the libpq connection string for a connection between members.
 */
#ifndef PGQ_CONNINFO_BUILDER_H
#define PGQ_CONNINFO_BUILDER_H

#define PGQ_CONNINFO_SETTING_MAX	8191	/* maximum length of quorum.conninfo */
#define PGQ_CONNINFO_VALUE_MAX		1023	/* maximum length of one value in it */
#define PGQ_CONNINFO_VALUE_SIZE		(PGQ_CONNINFO_VALUE_MAX + 1)	/* buffer size for a value */
#define PGQ_CONNINFO_KEYWORD_SIZE	64	/* buffer size for a keyword */

/* Buffer size for a built connection string: quorum.conninfo fully escaped, plus our additions. */
#define PGQ_CONNINFO_SIZE	(2 * PGQ_CONNINFO_SETTING_MAX + 4096)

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
	char		text[PGQ_CONNINFO_SIZE];	/* the string being built */
	const char *error;			/* constant string that explains why the result is unusable; NULL if
								 * it is usable */
} PgqConninfo;

extern void pgq_conninfo_init(PgqConninfo *builder, const char *base, const char *const *omitted,
							  PgqConninfoSecrets *secrets);
extern void pgq_conninfo_add(PgqConninfo *builder, const char *keyword, const char *value);
extern void pgq_conninfo_add_server(PgqConninfo *builder, const char *host, int port,
									const char *addresses);

#endif							/* PGQ_CONNINFO_BUILDER_H */
