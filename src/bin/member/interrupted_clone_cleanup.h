/*
 * interrupted_clone_cleanup.h
 *	  Clean up after an interrupted base backup.
 */
#ifndef PGQ_INTERRUPTED_CLONE_CLEANUP_H
#define PGQ_INTERRUPTED_CLONE_CLEANUP_H

#include "clone_by_basebackup.h"

extern const char *clone_lock_and_make_backup_label(const Clone *clone);

extern bool clone_is_own_backup_label(const Clone *clone, const char *text);
extern void clone_remove_lock_file(const Clone *clone);
extern bool clone_lock_file_exists(const Clone *clone);

extern void kill_processes_with_file_open(int file);

extern void clone_delete_incomplete_backup(const Clone *clone);
extern bool clone_kill_and_remove_interrupted_backup(const Clone *clone);

#endif							/* PGQ_INTERRUPTED_CLONE_CLEANUP_H */
