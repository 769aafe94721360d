/*
 * clean_environment.h
 *	  Keeps libpq's environment variables away from connections as a member.
 */
#ifndef PGQ_BIN_ENVIRONMENT_H
#define PGQ_BIN_ENVIRONMENT_H

/* In pairs: between the two nothing of libpq is in the environment. */
extern void libpq_env_hide(void);
extern void libpq_env_restore(void);

/* For good, but for PGPORT, which a server reads as well: this program makes the server. */
extern void libpq_env_clear(void);

#endif							/* PGQ_BIN_ENVIRONMENT_H */
