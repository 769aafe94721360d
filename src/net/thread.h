/*
 * thread.h
 *	  Start a thread for a system call that may block.
 */
#ifndef PGQ_THREAD_H
#define PGQ_THREAD_H

extern bool pgq_start_thread(void *(*function) (void *), void *arg);

#endif							/* PGQ_THREAD_H */
