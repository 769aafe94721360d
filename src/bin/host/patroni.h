/*
 * patroni.h
 *	  Detect whether Patroni manages a server that is about to become a member.
 */
#ifndef PGQ_PATRONI_H
#define PGQ_PATRONI_H

#include "bin/base/cli_common.h"

/* Patroni puts this line into each file that it writes. */
#define PATRONI_COMMENT	"# It will be overwritten by Patroni!"

extern bool patroni_allows_init(PGconn *conn, const char *directory);
extern bool patroni_allows_join(const char *directory);
extern bool patroni_has_written(const char *config_file);

#endif							/* PGQ_PATRONI_H */
