/*
 * environment.h
 *	  Hide libpq's environment variables from connections between members.
 */
#ifndef PGQ_ENVIRONMENT_H
#define PGQ_ENVIRONMENT_H

extern void pgq_environment_hide_libpq_vars(void);

#endif							/* PGQ_ENVIRONMENT_H */
