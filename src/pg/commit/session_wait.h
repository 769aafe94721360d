/*
 * session_wait.h
 *	  Lets a new session wait on a node that takes over, until it may write there.
 */
#ifndef PGQ_SESSION_WAIT_H
#define PGQ_SESSION_WAIT_H

#include "postgres.h"

#include "access/xact.h"

#include "core/quorum_types.h"

/* From a session of a client that begins, and from its transactions. */
extern void pgq_session_wait_on_client_auth(void);
extern void pgq_session_wait_xact_callback(XactEvent event) pg_attribute_hot;

/* Waits while this node takes over, for some seconds at most. */
extern void pgq_session_wait_for_gate(void);

/* In the worker, behind the gate: does this node take over? */
extern void pgq_session_wait_publish_takeover(const QuorumView *view);

#endif							/* PGQ_SESSION_WAIT_H */
