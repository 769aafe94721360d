/*
 * walsender_reserve.h
 *	  Keeps a place among max_wal_senders for each member.
 */
#ifndef PGQ_WALSENDER_RESERVE_H
#define PGQ_WALSENDER_RESERVE_H

#include "postgres.h"

#include "core/quorum_types.h"

struct Port;

/* From a walsender that begins, and is no member's: ends it when members need the places left. */
struct Port;
extern void pgq_walsender_check_admission(const struct Port *port);

/* From the worker, now and then. */
extern void pgq_walsender_enforce_reserve(const QuorumView *view);

#endif							/* PGQ_WALSENDER_RESERVE_H */
