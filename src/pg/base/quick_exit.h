/*
 * quick_exit.h
 *	  Skip the exit handlers of libraries when a server process exits.
 */
#ifndef PGQ_QUICK_EXIT_H
#define PGQ_QUICK_EXIT_H

#include "postgres.h"

extern void pgq_quick_exit_init(void);

#endif							/* PGQ_QUICK_EXIT_H */
