/*
 * interrupted_clone.h
 *	  Clean up after an interrupted base backup.
 */
#ifndef PGQ_INTERRUPTED_CLONE_H
#define PGQ_INTERRUPTED_CLONE_H

#include "basebackup.h"

extern const char *clone_create_lock_file(const Clone *clone);

extern void clone_remove_lock_file(const Clone *clone);

extern bool clone_clean_up_interrupted(const Clone *clone);

#endif							/* PGQ_INTERRUPTED_CLONE_H */
