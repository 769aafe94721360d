/*
 * transport_duplicate_id.h
 *	  Notices that two servers say they are the same member.
 */
#ifndef PGQ_TRANSPORT_DUPLICATE_ID_H
#define PGQ_TRANSPORT_DUPLICATE_ID_H

#include "transport_peers.h"

/*
 * May this server be heard as that member?  PGQ_VERDICT_OBSOLETE: it may ask again soon, when the
 * one that was heard before has answered, or not, or its connection has ended.  from: where it is,
 * for the log.
 */
extern PgqVerdict pgq_duplicate_id_check(const PgqIdentity *identity, const PgqSocket *sock,
								 const char *from, uint64 now);

#endif							/* PGQ_TRANSPORT_DUPLICATE_ID_H */
