/*
 * libpq_backend.h
 *	  PostgreSQL's headers for the client connection and its authentication.
 *
 * They would include the GSSAPI headers, which may not be installed.  struct Port has the same
 * layout without them.
 */
#ifndef PGQ_LIBPQ_BACKEND_H
#define PGQ_LIBPQ_BACKEND_H

#undef ENABLE_GSS
#include "libpq/auth.h"
#include "libpq/libpq.h"
#include "libpq/scram.h"

#endif							/* PGQ_LIBPQ_BACKEND_H */
