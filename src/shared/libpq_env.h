/*
 * libpq_env.h
 *	  Hide libpq's environment variables from connections that use a member's credentials.
 */
#ifndef PGQ_LIBPQ_ENV_H
#define PGQ_LIBPQ_ENV_H

extern void libpq_env_hide(void);
extern void libpq_env_hide_variable(const char *name);
extern bool libpq_env_has_hidden(void);
extern void libpq_env_restore(void);
extern void libpq_env_unset_permanently(void);
extern void libpq_env_drop_port_list(void);
extern void libpq_env_drop_inaccessible_home(void);

#endif							/* PGQ_LIBPQ_ENV_H */
