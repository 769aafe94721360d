/*
 * passthrough_options.c
 *	  Hands options on to initdb and pg_basebackup, which know best what is right for them.
 */
#include "command.h"

bool
pass_on(const Option *option, char *value)
{
	Passed	   *passed = option->into;

	if (passed->count == PASSED_MAX)
		pg_fatal("too many options");
	passed->arguments[passed->count++] = value == NULL ? psprintf("--%s", option->name) :
		psprintf("--%s=%s", option->name, value);
	return true;
}

bool
pass_path(const Option *option, char *value)
{
	return pass_on(option, absolute_path(value));
}

/* The copy is made as plain files: only the way to here can be compressed. */
bool
pass_compression(const Option *option, char *value)
{
	return pass_on(option, strncmp(value, "server-", 7) == 0 ? value : psprintf("server-%s", value));
}
