/*
 * try_catch.c
 *	  Run a callback and capture its ERROR.
 *
 * This is for optional work in places where an error would take down the server.  An ERROR in the
 * startup process stops the server, and the next start would fail on the same WAL record.  An ERROR
 * after the commit record is written becomes a PANIC.  The caller decides how to report the error
 * and how to continue.
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/memutils.h"

#include "try_catch.h"

/*
 * Call callback(argument).  Returns NULL on success, or the error data, which is valid until the
 * next call.
 *
 * No transaction is aborted, and locks that the callback has taken remain held.  exit_on_error is
 * disabled during the call, because it would turn the ERROR into a FATAL that cannot be caught.
 */
const ErrorData *
pgq_try_catch(void (*callback) (void *argument), void *argument)
{
	static MemoryContext error_context = NULL;	/* preallocated, in case we run out of memory */
	static char no_memory[] = "out of memory";
	static ErrorData oom_error = {.sqlerrcode = ERRCODE_OUT_OF_MEMORY,.message = no_memory};
	MemoryContext caller = CurrentMemoryContext;
	uint32		saved_holdoff_count = InterruptHoldoffCount;	/* ERROR resets this count, which
																 * includes held LWLocks */
	bool		saved_exit_on_error = ExitOnAnyError;
	ErrorData  *volatile error = NULL;

	ExitOnAnyError = false;
	PG_TRY();
	{
		if (error_context == NULL)
			error_context = AllocSetContextCreate(TopMemoryContext, "pg_quorum errors", 8192, 8192, 8192);
		callback(argument);
	}
	PG_CATCH();
	{
		error = &oom_error;
		if (error_context != NULL)
		{
			MemoryContextReset(error_context);
			MemoryContextSwitchTo(error_context);
			error = CopyErrorData();
		}
		FlushErrorState();
		InterruptHoldoffCount = saved_holdoff_count;
	}
	PG_END_TRY();
	MemoryContextSwitchTo(caller);
	ExitOnAnyError = saved_exit_on_error;
	return error;
}
