/*
 * walsender_reserve.h
 *	  Reserve one of max_wal_senders for each member.
 */
#ifndef PGQ_WALSENDER_RESERVE_H
#define PGQ_WALSENDER_RESERVE_H

#include "postgres.h"

#include "core/quorum_types.h"

struct Port;

struct Port;
extern void pgq_walsender_reject_if_only_reserved_left(const struct Port *port);

extern void pgq_walsender_terminate_excess_nonmember(const QuorumView *view);

#endif							/* PGQ_WALSENDER_RESERVE_H */
