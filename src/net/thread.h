/*
 * thread.h
 *	  Start a thread for a system call that may block.
 */
#ifndef PGQ_THREAD_H
#define PGQ_THREAD_H

/* Enough for file operations.  glibc keeps the stack mapped when the thread has ended. */
#define PGQ_THREAD_STACK_SIZE	((size_t) 256 * 1024)

extern bool pgq_start_thread(void *(*function) (void *), void *arg, size_t stack_size);

#endif							/* PGQ_THREAD_H */
