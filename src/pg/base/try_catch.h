/*
 * try_catch.h
 *	  Run a callback and capture its ERROR.
 */
#ifndef PGQ_TRY_CATCH_H
#define PGQ_TRY_CATCH_H

#include "postgres.h"

extern const ErrorData *pgq_try_catch(void (*callback) (void *argument), void *argument);

#endif							/* PGQ_TRY_CATCH_H */
