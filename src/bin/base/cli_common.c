/*
 * cli_common.c
 *	  The command's name, its usage errors and its interrupt flag.
 *
 * main() sets the variables and installs the signal handlers.  The witness does not link this file.
 */
#include "cli_common.h"

#include <sys/mman.h>

const char *progname;
char	   *program_path;

/* Print the "Try --help" hint, and return EXIT_USAGE. */
int
usage_error(const char *subcommand)
{
	if (subcommand != NULL)
		pg_log_error_hint("Try \"%s %s --help\" for more information.", progname, subcommand);
	else
		pg_log_error_hint("Try \"%s --help\" for more information.", progname);
	return EXIT_USAGE;
}

/*
 * Log an error about invalid options, with an optional hint, and refer to the subcommand's --help.
 * The variable arguments are formatted into the message.  Returns EXIT_USAGE.
 */
int
refuse_usage(const char *subcommand, const char *message, const char *hint,...)
{
	va_list		values;

	va_start(values, hint);
	pg_log_generic_v(PG_LOG_ERROR, PG_LOG_PRIMARY, message, values);
	va_end(values);
	if (hint != NULL)
		pg_log_error_hint("%s", hint);
	return usage_error(subcommand);
}

/* Return true after SIGINT, SIGTERM or SIGHUP. */
bool
interrupted(void)
{
	return CancelRequested;
}

/*
 * Clear the interrupt flag so that cleanup can run after an interrupt.  A second interrupt aborts
 * the cleanup too.
 */
void
forget_interrupt(void)
{
	CancelRequested = false;
}

/* Return zeroed memory that later child processes share.  Exits on failure. */
void *
alloc_shared_memory(size_t size)
{
	void	   *memory = mmap(NULL, size, PROT_READ | PROT_WRITE,
							  MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (memory == MAP_FAILED)
		pg_fatal("out of memory");
	return memory;
}
