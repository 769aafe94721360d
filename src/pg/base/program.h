/*
 * program.h
 *	  Run programs such as pg_rewind and pg_basebackup as child processes of the server.
 */
#ifndef PGQ_PROGRAM_H
#define PGQ_PROGRAM_H

#include "postgres.h"

#include "compat.h"
#include "conninfo.h"
#include "shared/copy_progress.h"

/*
 * Secrets for which libpq has no environment variable reach the program in a connection service
 * file.  These are the service name, and the inherited descriptor and path of that file.
 */
#define PGQ_PROGRAM_SERVICE			"pg_quorum"
#define PGQ_PROGRAM_SERVICE_FD		99
#define PGQ_PROGRAM_SERVICE_FILE	"/proc/self/fd/" CppAsString2(PGQ_PROGRAM_SERVICE_FD)

/* The application_name with which the programs connect. */
#define PGQ_PROGRAM_NAME	"pg_quorum"

/* Callback that receives one line of the program's output, without the line terminator. */
typedef void (*PgqProgramLineCallback) (const char *line, void *arg);

/* The server to which a client program connects. */
typedef struct PgqProgramServer
{
	const PgqConninfoSecrets *secrets;	/* connection secrets to pass to the program */

	/*
	 * Returns true if the server still responds.  Called when the program has produced no output
	 * for a while.  NULL if the server cannot be checked.
	 */
	bool		(*is_responsive) (const void *arg);

	/*
	 * Returns true if the server was replaced as the leader, and so is probably lost.  A second of
	 * silence then ends the program.  May be NULL.
	 */
	bool		(*is_suspect) (const void *arg);
	const void *arg;
	PgqCopyProgress *progress;	/* ends a copy that has stalled; may be NULL */
} PgqProgramServer;

/*
 * Return true if the program is executable.  A name that is not an absolute path is looked up in
 * the directory of the postgres executable.  The full path is stored in "path" (MAXPGPATH bytes) in
 * either case.
 */
extern bool pgq_program_find(const char *name, char *path);

/*
 * Run a program to completion, and pass each line of its output to "line".  Returns true if it
 * exits with status 0.  Call this in the postmaster before it has children, or in the maintenance
 * worker.
 *
 * "arguments" is NULL-terminated and does not include the program name.  "server" is NULL if the
 * program connects to no server.  Otherwise, if the program stays silent and its server does not
 * respond, or its copy has stalled, the program is killed and "line" receives an error message.
 *
 * On a shutdown request, the program is killed and this process exits.  The next start resumes the
 * work from the rejoin journal.
 */
extern bool pgq_program_run(const char *name, const char *const *arguments,
							const PgqProgramServer *server, PgqProgramLineCallback line, void *arg);

/* A program that has been started.  pid is 0 if that has failed, or if it has been collected. */
typedef struct PgqProgram
{
	const char *name;
	pid_t		pid;
	int			output;
} PgqProgram;

/* The two halves of pgq_program_run().  A program that is not finished must be abandoned. */
extern PgqProgram pgq_program_start(const char *name, const char *const *arguments,
									const PgqProgramServer *server);
extern bool pgq_program_finish(PgqProgram *program, const PgqProgramServer *server,
							   PgqProgramLineCallback line, void *arg);
extern void pgq_program_abandon(PgqProgram *program);

typedef enum PgqProgramOutcome
{
	PGQ_PROGRAM_SUCCEEDED,
	PGQ_PROGRAM_FAILED,
	PGQ_PROGRAM_TIMED_OUT,
	PGQ_PROGRAM_NOT_STARTED		/* this process could not fork, or open a pipe */
} PgqProgramOutcome;

/* Set by a process that may exit in pgq_program_try(), so that it does not delay a shutdown. */
extern bool pgq_program_try_is_interruptible;

/*
 * Run a program that should exit at once, and kill it after ten seconds.  last_line has
 * QUORUM_REASON_SIZE bytes.  By default it processes no interrupt, so any process may call it.
 */
extern PgqProgramOutcome pgq_program_try(const char *name, const char *const *arguments,
										 char *last_line);

/* Like fork(), but on return the child leads its own process group. */
extern pid_t pgq_program_fork(void);

/*
 * Exec a program in a child of pgq_program_fork().  The program is killed if its parent dies.  Its
 * stdout and stderr are redirected to the descriptor "output".
 */
pg_noreturn extern void pgq_program_become(const char **argv, const PgqConninfoSecrets *secrets,
										   int output);

/*
 * Start a detached program that may outlive this server, and do not wait for it.  *input and
 * *output are set to pipes connected to its stdin and stdout; its stderr goes to the server log.
 * On failure, logs a message and returns false.
 */
extern bool pgq_program_send_off(const char *name, const char *const *arguments, int *input,
								 int *output);

/*
 * Sleep for ms milliseconds.  Exits the process on a shutdown request, as pgq_program_run() does.
 */
extern void pgq_program_pause(int ms);

/*
 * Block and unblock signals in the postmaster.  While they are blocked, a shutdown request stays
 * pending until pgq_program_run() or pgq_program_pause() notices it.
 */
extern void pgq_program_hold_signals(void);
extern void pgq_program_release_signals(void);
extern bool pgq_shutdown_is_pending(void);

/*
 * Lock a file to make sure that no program started by an earlier run of this server is still
 * running.  Kills such programs and waits for them to exit.  Programs started afterwards inherit
 * the lock and hold it until they exit.  Signals stay blocked until pgq_program_unlock().  Returns
 * false if the file cannot be opened.
 */
extern bool pgq_program_lock(const char *file);
extern void pgq_program_unlock(void);

/*
 * Send a signal to every process on this host for which is_meant() returns true, and return the
 * number of such processes.  With signal 0 they are only counted.
 */
extern int	pgq_program_signal(bool (*is_meant) (pid_t pid), int signal);

#endif							/* PGQ_PROGRAM_H */
