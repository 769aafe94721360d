/*
 * hooks.h
 *	  The hooks of PostgreSQL, and which parts of this library they call.
 */
#ifndef PGQ_HOOKS_H
#define PGQ_HOOKS_H

/* From _PG_init.  `serves`: not only shared memory is wanted, as sessions and recovery will run. */
extern void pgq_hooks_install(bool server_will_run);

#endif							/* PGQ_HOOKS_H */
