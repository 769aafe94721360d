/*
 * try_catch.c
 *	  Runs a part whose error must not end the server.
 *
 * The startup process ends with an ERROR, and its server with it; at the next start it comes to the
 * same record.  Behind a commit record an ERROR is a PANIC.  With exit_on_error each one is FATAL,
 * also where it would be caught, so that setting is left out for a moment.
 *
 * Not here: what the caller does without that part, and what it says about it.
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/memutils.h"

#include "try_catch.h"

const ErrorData *
pgq_try_catch(void (*callback) (void *argument), void *argument)
{
	static MemoryContext error_context = NULL;	/* has room, as there may be no more memory */
	static char no_memory[] = "out of memory";
	static ErrorData oom_error = {.sqlerrcode = ERRCODE_OUT_OF_MEMORY,.message = no_memory};
	MemoryContext caller = CurrentMemoryContext;
	uint32		saved_holdoff_count = InterruptHoldoffCount;	/* an error sets it to 0; each lock counts in it */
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
