/*
 * skip_atexit.h
 *	  Skip the exit handlers of libraries when a server process exits.
 */
#ifndef PGQ_SKIP_ATEXIT_H
#define PGQ_SKIP_ATEXIT_H

#include "postgres.h"

extern void pgq_install_exit_skipping_lib_cleanup(void);

#endif							/* PGQ_SKIP_ATEXIT_H */
