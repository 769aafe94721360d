/*
 * quick_exit.c
 *	  Ends processes of the server without the clean-up of their libraries.
 *
 * OpenSSL and others give back, piece by piece, what a process has inherited from the postmaster.
 * The kernel takes it back anyway, and each page that they write to on the way is copied before.
 * That is most of what the end of a process costs, and when a leader dies all of its processes
 * end at once, while another one may be promoted on the same machine.
 *
 * What PostgreSQL itself does at the end of a process is over by then.  What was registered in the
 * process, such as by a library that a session has loaded, runs before this.
 */
#include "postgres.h"

#include <unistd.h>

#include "miscadmin.h"
#include "storage/ipc.h"

#include "quick_exit.h"

#ifdef __GLIBC__
static void
exit_without_library_cleanup(int status, void *arg pg_attribute_unused())
{
	if (!proc_exit_inprogress || !IsUnderPostmaster)
		return;
	(void) fflush(NULL);
	_exit(status);
}
#endif

void
pgq_quick_exit_init(void)
{
#ifdef __GLIBC__
	(void) on_exit(exit_without_library_cleanup, NULL);	/* atexit() would not tell the status */
#endif
}
