/*
 * seqlock.h
 *	  Sequence lock for shared memory with one writer and lock-free readers.
 *
 * The writer keeps a counter odd while it modifies the protected data.  A reader copies the data,
 * and retries if the counter was odd or has changed.  Readers never delay the writer.
 */
#ifndef PGQ_SEQLOCK_H
#define PGQ_SEQLOCK_H

#include "host.h"

#define PGQ_SEQLOCK_MAX_TRIES	1000

/*
 * Start modifying the protected data.  The counter may already be odd if a previous writer died, so
 * we set the low bit instead of incrementing.
 */
static inline void
pgq_seqlock_write_begin(uint32 *sequence)
{
	__atomic_store_n(sequence, *sequence | 1, __ATOMIC_RELAXED);
	__atomic_thread_fence(__ATOMIC_SEQ_CST);
}

/* Finish modifying the protected data, making it available to readers again. */
static inline void
pgq_seqlock_write_end(uint32 *sequence)
{
	__atomic_thread_fence(__ATOMIC_SEQ_CST);
	__atomic_store_n(sequence, *sequence + 1, __ATOMIC_RELAXED);
}

/*
 * Copy the protected data.  Returns false if each of PGQ_SEQLOCK_MAX_TRIES attempts overlapped with
 * a write; the copy is then invalid.
 */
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
