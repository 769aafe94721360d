/*
 * environment.h
 *	  Keeps libpq's environment variables away from connections between members.
 */
#ifndef PGQ_ENVIRONMENT_H
#define PGQ_ENVIRONMENT_H

/* In this process, and in programs that it starts: before it connects to a member. */
extern void pgq_environment_hide_libpq_vars(void);

/* Before this process becomes a command of the user's: that has every variable again. */
extern void pgq_environment_restore(void);

/* Was there anything to hide? */
extern bool pgq_environment_has_hidden_vars(void);

#endif							/* PGQ_ENVIRONMENT_H */
