/*
 * quick_exit.h
 *	  Skip the exit handlers of libraries when a server process exits.
 */
#ifndef PGQ_QUICK_EXIT_H
#define PGQ_QUICK_EXIT_H

#include "postgres.h"

extern void pgq_install_exit_skipping_lib_cleanup(void);

#endif							/* PGQ_QUICK_EXIT_H */
