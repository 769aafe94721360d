/*
 * link_limit.h
 *	  Ask the kernel whether the link limits what a walsender can send.
 */
#ifndef PGQ_LINK_LIMIT_H
#define PGQ_LINK_LIMIT_H

#include "postgres.h"

extern bool pgq_link_is_limit(int sock);

#endif							/* PGQ_LINK_LIMIT_H */
