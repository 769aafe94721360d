/*
 * connspec.c
 *	  The connection parameters that apply to all members, including a prompted password.
 */
#include "connspec.h"

#define PASSWORD_SIZE 1024

static char *prompted_password;	/* in shared memory; "" until entered, NULL until allocated */

/*
 * Set a libpq connection option to a copy of "value", or unset it if "value" is NULL.  Unknown
 * keywords are ignored.
 */
void
connspec_set_option(ConnSpec *spec, const char *keyword, const char *value)
{
	for (PQconninfoOption *o = spec->options; o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, keyword) == 0)
			o->val = value != NULL ? strdup(value) : NULL;
	}
}

/* Set or clear the option "replication", also for the fallback. */
void
connspec_set_replication(ConnSpec *spec, const char *value)
{
	connspec_set_option(spec, "replication", value);
	if (spec->fallback != NULL)
		connspec_set_option(spec->fallback, "replication", value);
}

/*
 * Return the value of a libpq connection option, or NULL if it is unset or empty.
 */
const char *
connspec_get_option(const ConnSpec *spec, const char *keyword)
{
	for (PQconninfoOption *o = spec->options; o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, keyword) == 0)
			return o->val != NULL && o->val[0] != '\0' ? o->val : NULL;
	}
	return NULL;
}

/*
 * Allocate the buffer for the prompted password in shared memory.  Call this before forking, so
 * that a password entered in one child process is available to the others.
 */
void
alloc_shared_password_prompt_buffer(void)
{
	prompted_password = alloc_shared_memory(PASSWORD_SIZE);
}

/* Return the user's password, prompting for it only on the first call. */
const char *
prompt_password_once(const char *user)
{
	if (prompted_password == NULL)
		alloc_shared_password_prompt_buffer();
	if (prompted_password[0] == '\0')
	{
		char	   *answer = ask_text(psprintf("Password for %s: ", user), false);

		if (strlcpy(prompted_password, answer, PASSWORD_SIZE) >= PASSWORD_SIZE)
			pg_fatal("the password is too long (maximum %d bytes)", PASSWORD_SIZE - 1);
		free(answer);
	}
	return prompted_password;
}
