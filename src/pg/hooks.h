/*
 * hooks.h
 *	  Install the PostgreSQL hooks that this library uses.
 */
#ifndef PGQ_HOOKS_H
#define PGQ_HOOKS_H

extern void pgq_hooks_install(bool server_will_run);

#endif							/* PGQ_HOOKS_H */
