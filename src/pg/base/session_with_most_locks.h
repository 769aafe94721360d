/*
 * session_with_most_locks.h
 *	  Find the session that holds the most heavyweight locks.
 */
#ifndef PGQ_SESSION_WITH_MOST_LOCKS_H
#define PGQ_SESSION_WITH_MOST_LOCKS_H

#include "postgres.h"

/*
 * The holders of the entries of the lock table.  Fast-path locks need no entry and are not counted,
 * but a session that has only those can be top_pid.
 */
typedef struct PgqLockHolders
{
	int			total;			/* all locks that are held or awaited */
	int			prepared;		/* those of prepared transactions */
	pid_t		top_pid;		/* the session to terminate first; 0 if no session has any */
	int			top_count;		/* its locks, including those of its parallel workers */
} PgqLockHolders;

extern PgqLockHolders pgq_count_locks_by_holder(void);
extern bool pgq_lock_table_has_room(int wanted);
extern bool pgq_lock_holders_has_hoarder(const PgqLockHolders *holders, int wanted);
extern void pgq_lock_holders_terminate_top(const PgqLockHolders *holders);

#endif							/* PGQ_SESSION_WITH_MOST_LOCKS_H */
