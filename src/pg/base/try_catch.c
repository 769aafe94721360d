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
pgq_caught(void (*part) (void *argument), void *argument)
{
	static MemoryContext words = NULL;	/* has room, as there may be no more memory */
	static char no_memory[] = "out of memory";
	static ErrorData no_words = {.sqlerrcode = ERRCODE_OUT_OF_MEMORY,.message = no_memory};
	MemoryContext caller = CurrentMemoryContext;
	uint32		held = InterruptHoldoffCount;	/* an error sets it to 0; each lock counts in it */
	bool		exits = ExitOnAnyError;
	ErrorData  *volatile error = NULL;

	ExitOnAnyError = false;
	PG_TRY();
	{
		if (words == NULL)
			words = AllocSetContextCreate(TopMemoryContext, "pg_quorum errors", 8192, 8192, 8192);
		part(argument);
	}
	PG_CATCH();
	{
		error = &no_words;
		if (words != NULL)
		{
			MemoryContextReset(words);
			MemoryContextSwitchTo(words);
			error = CopyErrorData();
		}
		FlushErrorState();
		InterruptHoldoffCount = held;
	}
	PG_END_TRY();
	MemoryContextSwitchTo(caller);
	ExitOnAnyError = exits;
	return error;
}
