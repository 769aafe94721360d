/*
 * try_catch.h
 *	  Runs a part whose error must not end the server.
 */
#ifndef PGQ_TRY_CATCH_H
#define PGQ_TRY_CATCH_H

#include "postgres.h"

/*
 * NULL when the part has come to its end; else what went wrong, until the next call.  Locks that
 * the part has taken are still held then.
 */
extern const ErrorData *pgq_try_catch(void (*callback) (void *argument), void *argument);

#endif							/* PGQ_TRY_CATCH_H */
