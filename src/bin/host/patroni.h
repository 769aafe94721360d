/*
 * patroni.h
 *	  Detect whether Patroni manages a server that is about to become a member.
 */
#ifndef PGQ_PATRONI_H
#define PGQ_PATRONI_H

#include "bin/base/cli_common.h"

extern bool patroni_allows_init(PGconn *conn, const char *directory);
extern bool patroni_allows_join(const char *directory);

#endif							/* PGQ_PATRONI_H */
