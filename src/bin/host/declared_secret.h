/*
 * declared_secret.h
 *	  Derive the cluster's credentials from a secret file that the user supplies.
 */
#ifndef PGQ_DECLARED_SECRET_H
#define PGQ_DECLARED_SECRET_H

#include "bin/base/cli_common.h"

extern char *declared_secret_read(const char *path);
extern bool declared_secret_warn_if_guessable(const char *path);
extern char *declared_secret_password(const char *secret);
extern bool declared_secret_differs(const char *directory, const char *secret);
extern void declared_secret_record_path(const char *directory, const char *path);
extern const char *declared_secret_recorded_path(const char *directory);

#endif							/* PGQ_DECLARED_SECRET_H */
