/*
 * quick_exit.h
 *	  Ends processes of the server without the clean-up of their libraries.
 */
#ifndef PGQ_QUICK_EXIT_H
#define PGQ_QUICK_EXIT_H

#include "postgres.h"

/* For all children of the postmaster; from _PG_init there. */
extern void pgq_quick_exit_init(void);

#endif							/* PGQ_QUICK_EXIT_H */
