/*
 * quorum_degradation.h
 *	  What clients would miss with a member as their leader (E14, G7).
 *
 * The gravest has the highest number, so what two members lack is compared as numbers are.  A
 * member says it of itself; what only others can know the leader adds (quorum_degradation.c).
 */
#ifndef QUORUM_DEGRADATION_H
#define QUORUM_DEGRADATION_H

#include <stdint.h>

typedef uint16_t QuorumDegradation;	/* 0 = nothing that anybody knows of */

#define QUORUM_DEGRADED_SESSIONS	0x8000	/* new sessions are refused, or get no answer */
#define QUORUM_DEGRADED_FOLLOWERS	0x4000	/* too few others could stream from it: nothing commits */
#define QUORUM_DEGRADED_FILES		0x2000	/* no file can be made or written there */
#define QUORUM_DEGRADED_DATABASE	0x1000	/* a database cannot be opened there */

/* Members say so from this minor version of messages on: earlier releases say nothing. */
#define QUORUM_DEGRADATION_MIN_MINOR		3

/* These stop clients.  With the others they are worse off. */
#define QUORUM_DEGRADED_SEVERE		0xFF00

#define QUORUM_DEGRADED_SLOTS		0x0080	/* logical slots of the leader would be lost with it (T8) */
#define QUORUM_DEGRADED_SPACE		0x0040	/* its disk is nearly full */
#define QUORUM_DEGRADED_SETTINGS	0x0020	/* its wal_level is lower than the leader's */
#define QUORUM_DEGRADED_REPLAY		0x0010	/* it has much WAL to replay before it could serve */

/* These count before the length of a log, the others behind it. */
#define QUORUM_DEGRADED_OUTRANKS_WAL		(QUORUM_DEGRADED_SEVERE | QUORUM_DEGRADED_SLOTS)

/* These only its leader can know. */
#define QUORUM_DEGRADED_SET_BY_LEADER		(QUORUM_DEGRADED_FOLLOWERS | QUORUM_DEGRADED_SLOTS)

#endif							/* QUORUM_DEGRADATION_H */
