/*
 * revocation.h
 *	  Terminate the sessions that rely on a removed member or on replaced credentials.
 */
#ifndef PGQ_REVOCATION_H
#define PGQ_REVOCATION_H

#include "base/shmem.h"

struct Port;

extern const PgqBlock pgq_revocation_block;

extern bool pgq_revocation_track_session(QuorumNodeId member);
extern void pgq_revocation_track_login(const struct Port *port, const char *proxy_role)
			pg_attribute_hot;
extern void pgq_revocation_request(void);
extern pid_t pgq_revocation_pending_requester(void);
extern void pgq_revocation_terminate_all(pid_t requester);
extern void pgq_revocation_terminate_removed(const QuorumView *view);

#endif							/* PGQ_REVOCATION_H */
