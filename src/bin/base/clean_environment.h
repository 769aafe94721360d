/*
 * clean_environment.h
 *	  Hide libpq's environment variables from connections that use a member's credentials.
 */
#ifndef PGQ_CLEAN_ENVIRONMENT_H
#define PGQ_CLEAN_ENVIRONMENT_H

extern void libpq_env_hide(void);
extern void libpq_env_restore(void);

extern void libpq_env_clear(void);

#endif							/* PGQ_CLEAN_ENVIRONMENT_H */
