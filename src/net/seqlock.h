/*
 * seqlock.h
 *	  A structure in shared memory that one process writes, and others read without a lock.
 *
 * The counter is odd while the structure is written.  A reader that saw it change reads again.
 */
#ifndef PGQ_SEQLOCK_H
#define PGQ_SEQLOCK_H

#include "host.h"

#define PGQ_SEQLOCK_MAX_TRIES	1000

/* A writer that ended in the middle has left an odd number. */
static inline void
pgq_seqlock_write_begin(uint32 *sequence)
{
	__atomic_store_n(sequence, *sequence | 1, __ATOMIC_RELAXED);
	__atomic_thread_fence(__ATOMIC_SEQ_CST);
}

static inline void
pgq_seqlock_write_end(uint32 *sequence)
{
	__atomic_thread_fence(__ATOMIC_SEQ_CST);
	__atomic_store_n(sequence, *sequence + 1, __ATOMIC_RELAXED);
}

/* False: it was written each time. */
static inline bool
pgq_seqlock_read(const uint32 *sequence, void *copy, const void *from, size_t size)
{
	for (int tries = 0; tries < PGQ_SEQLOCK_MAX_TRIES; tries++)
	{
		uint32		before = __atomic_load_n(sequence, __ATOMIC_RELAXED);

		__atomic_thread_fence(__ATOMIC_SEQ_CST);
		memcpy(copy, from, size);
		__atomic_thread_fence(__ATOMIC_SEQ_CST);
		if (before % 2 == 0 && __atomic_load_n(sequence, __ATOMIC_RELAXED) == before)
			return true;
	}
	return false;
}

#endif							/* PGQ_SEQLOCK_H */
