/*
 * wal_space.h
 *	  How much room this server has for WAL, and below which marks it does something about it.
 */
#ifndef PGQ_WAL_SPACE_H
#define PGQ_WAL_SPACE_H

#include "postgres.h"

#include "access/xlogdefs.h"

/* In bytes.  Below each mark something more is done, in this order (O2). */
typedef struct PgqRoom
{
	int64		left;			/* where the WAL is */
	int64		is_short;
	int64		scarce;
	int64		tight;
	int64		hand_over;		/* a leader gives its term to somebody else; 0 = never */
} PgqRoom;

/* From _PG_init in the postmaster. */
extern void pgq_room_init(void);

/* From the worker, once a second: how fast WAL is written. */
extern void pgq_room_measure(void);
extern void pgq_room_look(PgqRoom *room);

/* In how many seconds so much WAL will be written, by the last hour; PG_INT64_MAX = not known. */
extern int64 pgq_room_seconds(int64 bytes);

/* "in 9 hours"; false: not within a week. */
extern bool pgq_room_when(int64 seconds, char *text, size_t size);

/* Is there no room for more WAL?  From the process that receives it. */
extern bool pgq_room_is_full(void);

/* What was written here, or received, ends there. */
extern XLogRecPtr pgq_room_wal_end(void);

#endif							/* PGQ_WAL_SPACE_H */
