/*
 * interrupted_clone.h
 *	  A copy that broke off, and what has to happen before another one begins.
 */
#ifndef PGQ_INTERRUPTED_CLONE_H
#define PGQ_INTERRUPTED_CLONE_H

#include "basebackup.h"

/* A copy into empty directories begins: the label that its backup must have. */
extern const char *clone_create_lock_file(const Clone *clone);

/* It is whole. */
extern void clone_remove_lock_file(const Clone *clone);

/*
 * Ends what still works on such a copy, and removes what it has left.  False with a message when
 * another run is making it.
 */
extern bool clone_clean_up_interrupted(const Clone *clone);

#endif							/* PGQ_INTERRUPTED_CLONE_H */
