/*
 * skip_atexit.c
 *	  Skip the exit handlers of libraries when a server process exits.
 *
 * At exit, OpenSSL and other libraries free the memory that the process inherited from the
 * postmaster.  The kernel would reclaim it anyway, and each page that they modify must first be
 * copied.  This accounts for most of the cost of a process exit.  The cost matters when a leader
 * dies: all of its processes exit at once, possibly while another server on the same host is being
 * promoted.
 *
 * Our handler runs after PostgreSQL's own exit callbacks, and after handlers that were registered
 * later, such as those of a library loaded by the session.  It requires glibc.
 */
#include "postgres.h"

#include <unistd.h>

#include "miscadmin.h"
#include "storage/ipc.h"

#include "skip_atexit.h"

#ifdef __GLIBC__
/*
 * Exit handler: in a postmaster child that is in proc_exit(), flush stdio and skip the remaining
 * handlers.
 */
static void
exit_without_library_cleanup(int status, void *arg pg_attribute_unused())
{
	if (!proc_exit_inprogress || !IsUnderPostmaster)
		return;
	(void) fflush(NULL);
	_exit(status);
}
#endif

/*
 * Register the exit handler.  Called from _PG_init() in the postmaster; all children inherit it.
 */
void
pgq_install_exit_skipping_lib_cleanup(void)
{
#ifdef __GLIBC__
	(void) on_exit(exit_without_library_cleanup, NULL);	/* unlike atexit(), this passes the exit
														 * status */
#endif
}
