/*
 * hide_libpq_env.h
 *	  Hide libpq's environment variables from connections between members.
 */
#ifndef PGQ_HIDE_LIBPQ_ENV_H
#define PGQ_HIDE_LIBPQ_ENV_H

extern void pgq_environment_hide_libpq_vars(void);

#endif							/* PGQ_HIDE_LIBPQ_ENV_H */
