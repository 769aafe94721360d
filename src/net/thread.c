/*
 * thread.c
 *	  Start a thread for a system call that may block.
 */
#include "host.h"
#include "thread.h"

#include <pthread.h>
#include <signal.h>

/*
 * Run "function" in a detached thread with all signals blocked.  It must call no PostgreSQL
 * function.  Returns false, with errno set, if no thread can be started.
 */
bool
pgq_start_thread(void *(*function) (void *), void *arg, size_t stack_size)
{
	pthread_attr_t attributes;
	pthread_t	thread;
	sigset_t	all;
	sigset_t	saved;
	int			error = pthread_attr_init(&attributes);

	if (error == 0)
	{
		(void) pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
		(void) pthread_attr_setstacksize(&attributes, stack_size);
		sigfillset(&all);
		(void) pthread_sigmask(SIG_SETMASK, &all, &saved);
		error = pthread_create(&thread, &attributes, function, arg);
		(void) pthread_sigmask(SIG_SETMASK, &saved, NULL);
		(void) pthread_attr_destroy(&attributes);
	}
	errno = error;
	return error == 0;
}
