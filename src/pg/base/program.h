/*
 * program.h
 *	  Runs one of PostgreSQL's own programs as a child of this process, to its end.
 */
#ifndef PGQ_PROGRAM_H
#define PGQ_PROGRAM_H

#include "postgres.h"

#include "compat.h"
#include "conninfo.h"

/* The name under which a program finds the secrets that have no variable of the environment. */
#define PGQ_PROGRAM_SERVICE	"pg_quorum"
#define PGQ_PROGRAM_SERVICE_FD	99
#define PGQ_PROGRAM_SERVICE_FILE	"/proc/self/fd/" CppAsString2(PGQ_PROGRAM_SERVICE_FD)

/* As which it connects. */
#define PGQ_PROGRAM_NAME	"pg_quorum"

/* One line of what the program says, without its end. */
typedef void (*PgqProgramLineCallback) (const char *line, void *arg);

/* Whom a client program talks to. */
typedef struct PgqProgramServer
{
	const PgqConninfoSecrets *secrets;	/* for libpq */

	/* Is it there?  Asked when the program has been silent for a while; NULL = of no use to ask. */
	bool		(*is_responsive) (const void *arg);
	const void *arg;
} PgqProgramServer;

/*
 * Is it installed beside the server, or where a whole path says?  path (MAXPGPATH bytes) says where
 * it was looked for.
 */
extern bool pgq_program_find(const char *name, char *path);

/*
 * In the postmaster, before it has children, or in an errand (maintenance_worker.c).  arguments:
 * NULL-terminated, without the program's own name.  server: NULL for a program that needs none;
 * one that neither says anything nor has a server that answers is ended, and line is told an
 * error.  A shutdown signal ends the program, then this process; the next start finds the
 * journal.  True when the program ended with status 0.
 */
extern bool pgq_program_run(const char *name, const char *const *arguments,
							const PgqProgramServer *server, PgqProgramLineCallback line, void *arg);

/*
 * In a child that was forked just now: become that program, which dies with its parent.
 * output: where all that it says goes.
 */
pg_noreturn extern void pgq_program_become(const char **argv, const PgqConninfoSecrets *secrets,
										   int output);

/*
 * Starts a program that outlives this server, and waits for nothing.  It reads *input and writes to
 * *output; what it complains of is in the server log.  False: a message was logged.
 */
extern bool pgq_program_send_off(const char *name, const char *const *arguments, int *input,
								 int *output);

/* Wait, in the same way. */
extern void pgq_program_pause(int ms);

/* In the postmaster: what asks it to stop is found there, and nowhere else. */
extern void pgq_program_hold_signals(void);
extern void pgq_program_release_signals(void);

/*
 * No program of an earlier life of this server may still be at work; waits until it has
 * ended.  Programs run from here on hold the lock as long as they live.
 */
extern bool pgq_program_lock(const char *file);
extern void pgq_program_unlock(void);

/* Signals each process of this host that is meant (0: none); returns how many those are. */
extern int	pgq_program_signal(bool (*is_meant) (pid_t pid), int signal);

#endif							/* PGQ_PROGRAM_H */
