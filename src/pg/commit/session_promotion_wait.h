/*
 * session_promotion_wait.h
 *	  Delay new sessions on a member that is about to become the leader.
 */
#ifndef PGQ_SESSION_PROMOTION_WAIT_H
#define PGQ_SESSION_PROMOTION_WAIT_H

#include "postgres.h"

#include "access/xact.h"

#include "core/quorum_types.h"

extern void pgq_session_wait_arm_for_startup_xact(void) pg_attribute_hot;
extern void pgq_session_wait_for_promotion(XactEvent event) pg_attribute_hot;

extern bool pgq_session_is_admin_or_monitor(void);

extern void pgq_session_wait_while_becoming_leader(void);

extern void pgq_session_wait_note_handover(uint64 at);
extern void pgq_session_wait_publish_becoming_leader(const QuorumView *view);

#endif							/* PGQ_SESSION_PROMOTION_WAIT_H */
