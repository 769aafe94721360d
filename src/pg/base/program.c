/*
 * program.c
 *	  Runs one of PostgreSQL's own programs as a child of this process, to its end.
 *
 * It does not know what the programs are for (rejoin_peer.c, rejoin.c).
 *
 * Before the server starts this process is the postmaster, later a background worker
 * (blocking_tasks_worker.c), which ends like any other one.
 *
 * The postmaster is not in its loop yet: it is kept from its signals from lock to unlock,
 * so that a shutdown request waits to be found pending.  A postmaster that is killed takes
 * the program with it (PR_SET_PDEATHSIG); should the program outlive it nevertheless, because
 * it is frozen, or a child of it, the next postmaster ends it, and waits for the lock that
 * it inherited.
 */
#include "postgres.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "libpq/pqsignal.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/pmsignal.h"

#include "compat.h"
#include "hide_libpq_env.h"
#include "notify.h"
#include "program.h"

#include "core/quorum_types.h"
#include "files.h"
#include "net/clock.h"
#include "shared/libpq_env.h"
#include "shared/processes.h"

#ifndef MFD_NOEXEC_SEAL
#define MFD_NOEXEC_SEAL	0x0008U
#endif

#define LINE_SIZE		1024
#define POLL_MS			50
#define LOCK_SAY_MS		5000
#define TRY_LIMIT_US	UINT64CONST(10000000)

/* A program that says nothing: its server is asked for an answer, and without one it is ended. */
#define SILENT_MS		5000
#define SILENT_MAX_MS	15000
#define SUSPECT_MS		1000
#define ASK_AGAIN_MS	1000

static int	lock_fd = -1;
static sigset_t mask_before;	/* signals were held back */
static pid_t waiting_pid = 0;	/* the program that runs while its server is asked */
static uint64 try_until = 0;	/* when pgq_program_try() kills its program; 0 = not in it */

bool		pgq_program_try_is_interruptible = false;

static const char **make_argv(const char *path, const char *const *arguments);
static void pass_secrets(const PgqConninfoSecrets *secrets);
static int	read_output(const char *name, int input, pid_t pid, const PgqProgramServer *server,
						PgqProgramLineCallback line, void *arg);
static bool is_suspect(const PgqProgramServer *server);
static bool is_stuck(const PgqProgramServer *server, pid_t pid, uint64 *heard);
static void end_if_stalled(const char *name, pid_t pid, PgqCopyProgress *progress,
						   PgqProgramLineCallback line, void *arg);
static size_t give_lines(char *text, size_t length, PgqProgramLineCallback line, void *arg);
static void look_around(pid_t pid);
static void end_holders(int lock);
pg_noreturn static void end_server(pid_t pid);

bool
pgq_program_find(const char *name, char *path)
{
	char	   *slash;

	if (name[0] == '/')
	{
		strlcpy(path, name, MAXPGPATH);
		return access(path, X_OK) == 0;
	}
	strlcpy(path, my_exec_path, MAXPGPATH);
	slash = strrchr(path, '/');
	if (slash != NULL)
		slash[1] = '\0';
	strlcat(path, name, MAXPGPATH);
	return access(path, X_OK) == 0;
}

PgqProgram
pgq_program_start(const char *name, const char *const *arguments, const PgqProgramServer *server)
{
	char		path[MAXPGPATH];
	const char **argv;
	int			ends[2];
	pid_t		pid;

	if (!pgq_program_find(name, path) || pipe(ends) != 0)
	{
		(void) pgq_file_complain("execute", path);
		return (PgqProgram) {0};
	}
	argv = make_argv(path, arguments);
	pid = pgq_program_fork();
	if (pid == 0)
	{
		close(ends[0]);
		pgq_program_become(argv, server ? server->secrets : NULL, ends[1]);
	}
	close(ends[1]);
	pfree(argv);
	if (pid < 0)
	{
		ereport(LOG, (errmsg("could not fork: %m")));
		close(ends[0]);
		return (PgqProgram) {0};
	}
	return (PgqProgram) {.name = name, .pid = pid, .output = ends[0]};
}

bool
pgq_program_finish(PgqProgram *program, const PgqProgramServer *server,
				   PgqProgramLineCallback line, void *arg)
{
	int			status;

	if (program->pid == 0)
		return false;
	status = read_output(program->name, program->output, program->pid, server, line, arg);
	close(program->output);
	program->pid = 0;
	if (WIFSIGNALED(status))
		ereport(LOG,
				(errmsg("quorum: %s was terminated by signal %d", program->name, WTERMSIG(status))));
	return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

void
pgq_program_abandon(PgqProgram *program)
{
	if (program->pid == 0)
		return;
	(void) kill(-program->pid, SIGKILL);
	(void) pgq_wait_for_child(program->pid);
	close(program->output);
	program->pid = 0;
}

bool
pgq_program_run(const char *name, const char *const *arguments, const PgqProgramServer *server,
				PgqProgramLineCallback line, void *arg)
{
	PgqProgram	program = pgq_program_start(name, arguments, server);

	return pgq_program_finish(&program, server, line, arg);
}

/* The line before PostgreSQL's summary of a configuration file names the setting. */
static void
keep_last_line(const char *line, void *last)
{
	if (*(char *) last == '\0' || strstr(line, "\" contains errors") == NULL)
		strlcpy(last, line, QUORUM_REASON_SIZE);
}

PgqProgramOutcome
pgq_program_try(const char *name, const char *const *arguments, char *last_line)
{
	uint64		until = try_until = pgq_now_mono() + TRY_LIMIT_US;
	PgqProgram	program = pgq_program_start(name, arguments, NULL);
	bool		started = program.pid != 0;
	char		path[MAXPGPATH];
	bool		succeeded;

	last_line[0] = '\0';
	succeeded = pgq_program_finish(&program, NULL, keep_last_line, last_line);
	try_until = 0;
	if (!started && pgq_program_find(name, path))
		return PGQ_PROGRAM_NOT_STARTED;
	return succeeded ? PGQ_PROGRAM_SUCCEEDED :
		pgq_now_mono() < until ? PGQ_PROGRAM_FAILED : PGQ_PROGRAM_TIMED_OUT;
}

/* A clone has one for each tablespace. */
static const char **
make_argv(const char *path, const char *const *arguments)
{
	const char **argv;
	int			count = 0;

	while (arguments[count] != NULL)
		count++;
	argv = palloc((count + 2) * sizeof(char *));
	argv[0] = path;
	memcpy(argv + 1, arguments, (count + 1) * sizeof(char *));
	return argv;
}

/* Between fork and exec; nothing of the postmaster's may be touched. */
static void
leave_server(int output, int errors)
{
	sigset_t	none;

	/* handlers end with exec, what is ignored or blocked does not */
	for (int i = 1; i < NSIG; i++)
		(void) signal(i, SIG_DFL);
	sigemptyset(&none);
	(void) sigprocmask(SIG_SETMASK, &none, NULL);

	(void) dup2(output, STDOUT_FILENO);
	(void) dup2(errors, STDERR_FILENO);
	for (int fd = STDERR_FILENO + 1; fd < 1024; fd++)
	{
		if (fd != lock_fd)
			(void) close(fd);
	}
	(void) setenv("LC_ALL", "C", 1);	/* we read what it says */
	(void) unsetenv("PG_COLOR");	/* its marks would stand between the words */
	(void) setenv("TZ", "UTC", 1);
	(void) unsetenv("NOTIFY_SOCKET");
}

pid_t
pgq_program_fork(void)
{
	pid_t		pid;

	fflush(NULL);
	pid = fork();

	/*
	 * Either process may run first, so both create the group.  Otherwise kill(-pid) could miss a
	 * child that has not been scheduled yet, and the parent would wait for it indefinitely.
	 */
	if (pid >= 0)
		(void) setpgid(pid, pid);
	return pid;
}

void
pgq_program_become(const char **argv, const PgqConninfoSecrets *secrets, int output)
{
	(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (getppid() != MyProcPid)
		_exit(127);
	leave_server(output, output);
	if (secrets != NULL)
	{
		pgq_environment_hide_libpq_vars();
		(void) setenv("PGAPPNAME", "pg_quorum", 1);
		pass_secrets(secrets);
	}
	else
		libpq_env_restore();

	(void) execv(argv[0], unconstify(char *const *, (const char *const *) argv));
	_exit(127);
}

/* The process between them leaves at once, so that the program is no child of this server. */
bool
pgq_program_send_off(const char *name, const char *const *arguments, int *input, int *output)
{
	char		path[MAXPGPATH];
	const char **argv;
	int			to[2] = {-1, -1};
	int			from[2] = {-1, -1};
	pid_t		pid = -1;

	if (pgq_program_find(name, path) && pipe(to) == 0 && pipe(from) == 0)
	{
		argv = make_argv(path, arguments);
		fflush(NULL);
		pid = fork();
		if (pid == 0)
		{
			if (fork() != 0)
				_exit(0);
			(void) setsid();
			(void) dup2(to[0], STDIN_FILENO);
			leave_server(from[1], STDERR_FILENO);
			libpq_env_restore();
			(void) execv(argv[0], unconstify(char *const *, (const char *const *) argv));
			_exit(127);
		}
		pfree(argv);
	}
	if (pid < 0)
		ereport(LOG, (errmsg("could not start \"%s\": %m", path)));
	(void) pgq_wait_for_child(pid);
	close(to[0]);
	close(from[1]);
	*input = to[1];
	*output = from[0];
	if (pid > 0)
		return true;
	close(to[1]);
	close(from[0]);
	*input = *output = -1;
	return false;
}

/*
 * Where only this server's user may read them.  libpq takes most of them from a service file alone:
 * this one has no name, and is gone with the last process that has it open.
 */
static void
pass_secrets(const PgqConninfoSecrets *secrets)
{
	int			file;

	if (secrets->password[0] != '\0')
		(void) setenv("PGPASSWORD", secrets->password, 1);
	if (secrets->service[0] == '\0')
		return;

	/* some systems refuse one that could be executed, older ones do not know the flag */
	file = memfd_create("pg_quorum", MFD_NOEXEC_SEAL);
	if (file < 0)
		file = memfd_create("pg_quorum", 0);
	if (file < 0 || dprintf(file, "[" PGQ_PROGRAM_SERVICE "]\n%s", secrets->service) < 0 ||
		dup2(file, PGQ_PROGRAM_SERVICE_FD) < 0)
	{
		dprintf(STDERR_FILENO, "error: the secrets in quorum.conninfo could not be passed on: %s\n",
				strerror(errno));
		_exit(127);
	}
	(void) setenv("PGSERVICEFILE", PGQ_PROGRAM_SERVICE_FILE, 1);
}

/*
 * Returns the status of waitpid.  The program's end counts, not that of its output: one that
 * is killed may leave a child behind, as pg_basebackup does, which would stream for ever.
 */
static int
read_output(const char *name, int input, pid_t pid, const PgqProgramServer *server,
			PgqProgramLineCallback line, void *arg)
{
	uint64		heard = pgq_now_mono();
	char		text[LINE_SIZE];
	size_t		length = 0;
	int			status = 0;
	bool		ended = false;

	for (;;)
	{
		struct pollfd waiting = {.fd = input, .events = POLLIN};
		ssize_t		got;

		look_around(pid);
		if (!ended && waitpid(pid, &status, WNOHANG) == pid)
		{
			ended = true;
			(void) kill(-pid, SIGKILL);
		}
		if (poll(&waiting, 1, ended ? 0 : POLL_MS) <= 0)
		{
			if (ended)
				break;
			if (server != NULL && is_stuck(server, pid, &heard))
			{
				char		error[LINE_SIZE];

				(void) kill(-pid, SIGKILL);
				snprintf(error, sizeof(error), "%s: error: its server does not answer%s", name,
						 is_suspect(server) ? ", and another leader has been elected" : "");
				line(error, arg);
			}
			else if (server != NULL && server->progress != NULL)
				end_if_stalled(name, pid, server->progress, line, arg);
			continue;
		}
		heard = pgq_now_mono();
		got = read(input, text + length, sizeof(text) - 1 - length);
		if (got < 0 && errno == EINTR)
			continue;
		if (got <= 0)
			break;
		length = give_lines(text, length + got, line, arg);
	}
	if (length > 0 && line != NULL)
	{
		text[length] = '\0';
		line(text, arg);
	}
	while (!ended && waitpid(pid, &status, WNOHANG) == 0)
	{
		look_around(pid);
		pg_usleep(1000);
	}
	return status;
}

static bool
is_suspect(const PgqProgramServer *server)
{
	return server->is_suspect != NULL && server->is_suspect(server->arg);
}

/*
 * A frozen server keeps its connections, and a program waits for it for ever.  heard: when the
 * program, or its server, has last given a sign of life.
 */
static bool
is_stuck(const PgqProgramServer *server, pid_t pid, uint64 *heard)
{
	uint64		silent_ms = (pgq_now_mono() - *heard) / 1000;
	bool		answers;

	if (silent_ms >= SILENT_MAX_MS || (silent_ms >= SUSPECT_MS && is_suspect(server)))
	{
		*heard = pgq_now_mono();
		return true;
	}
	if (silent_ms < SILENT_MS || server->is_responsive == NULL)
		return false;
	waiting_pid = pid;
	answers = server->is_responsive(server->arg);
	if (answers)
		*heard = pgq_now_mono();
	else
		pgq_program_pause(ASK_AGAIN_MS);
	waiting_pid = 0;
	return false;
}

/* Kill a program that has made no progress for too long. */
static void
end_if_stalled(const char *name, pid_t pid, PgqCopyProgress *progress, PgqProgramLineCallback line,
			   void *arg)
{
	int			seconds;

	waiting_pid = pid;
	seconds = pgq_copy_progress_stalled_seconds(progress, pid);
	waiting_pid = 0;
	if (seconds == 0)
		return;
	(void) kill(-pid, SIGKILL);
	line(psprintf("%s: error: " PGQ_COPY_STALLED_TEXT " for %d s", name, seconds), arg);
}

/* Returns how much of the text waits for the rest of its line. */
static size_t
give_lines(char *text, size_t length, PgqProgramLineCallback line, void *arg)
{
	size_t		start = 0;

	for (size_t i = 0; i < length; i++)
	{
		if (text[i] != '\n' && text[i] != '\r')
			continue;
		text[i] = '\0';
		if (i > start && line != NULL)
			line(text + start, arg);
		start = i + 1;
	}

	/* a line without an end in sight is cut */
	if (start == 0 && length == LINE_SIZE - 1)
	{
		text[length] = '\0';
		if (line != NULL)
			line(text, arg);
		return 0;
	}
	memmove(text, text + start, length - start);
	return length - start;
}

void
pgq_program_pause(int ms)
{
	for (; ms > 0; ms -= POLL_MS)
	{
		look_around(0);
		(void) poll(NULL, 0, Min(ms, POLL_MS));
	}
}

/* What must not wait for a program.  pid: of the one that runs; 0 = none. */
static void
look_around(pid_t pid)
{
	if (try_until != 0 && pgq_now_mono() >= try_until)
		(void) kill(-pid, SIGKILL);
	if (try_until != 0 && !pgq_program_try_is_interruptible)
		return;
	if (pgq_shutdown_is_pending())
		end_server(pid);
	if (MyProcPid == PostmasterPid)
		pgq_notify_busy();
	else
		CHECK_FOR_INTERRUPTS();
}

/* Return true if this process is to stop.  The postmaster must have blocked its signals. */
bool
pgq_shutdown_is_pending(void)
{
	sigset_t	pending;

	if (MyProcPid != PostmasterPid)
		return ShutdownRequestPending || !PostmasterIsAlive();
	return sigpending(&pending) == 0 &&
		(sigismember(&pending, SIGTERM) || sigismember(&pending, SIGINT) ||
		 sigismember(&pending, SIGQUIT));
}

/* 0: no program runs, but for one whose server is asked. */
static void
end_server(pid_t pid)
{
	if (waiting_pid != 0)
		(void) kill(-waiting_pid, SIGKILL);
	if (pid != 0)
	{
		(void) kill(-pid, SIGKILL);
		(void) pgq_wait_for_child(pid);
	}
	if (MyProcPid != PostmasterPid)
		proc_exit(0);
	ereport(LOG,
			(errmsg("quorum: shutting down on request before the rewind or clone is complete"),
			 errdetail("The rewind or clone will continue at the next server start.")));
	proc_exit(0);
}

/* Up to 15 they are blocked until the loop anyway. */
void
pgq_program_hold_signals(void)
{
	(void) sigprocmask(SIG_SETMASK, &BlockSig, &mask_before);
}

void
pgq_program_release_signals(void)
{
	pgq_notify_done();
	(void) sigprocmask(SIG_SETMASK, &mask_before, NULL);
}

bool
pgq_program_lock(const char *file)
{
	int			waited = 0;

	pgq_program_hold_signals();
	lock_fd = open(file, O_RDWR | O_CREAT, S_IRUSR | S_IWUSR);
	if (lock_fd < 0)
		return pgq_file_complain("open file", file);
	while (flock(lock_fd, LOCK_EX | LOCK_NB) != 0)
	{
		if (waited % LOCK_SAY_MS == 0)
		{
			ereport(LOG,
					(errmsg("quorum: a program started for an earlier rewind or clone of this "
							"server is still running"),
					 errhint("The server is waiting for the program to exit. If the wait "
							 "continues, terminate the process that has file \"%s\" open.", file)));
			end_holders(lock_fd);
		}
		pgq_program_pause(POLL_MS);
		waited += POLL_MS;
	}
	return true;
}

int
pgq_program_signal(bool (*is_meant) (pid_t pid), int signal)
{
	int			count = 0;

	foreach_readable_dir_entry(entry, "/proc")
	{
		pid_t		pid = atoi(entry->d_name);

		if (pid <= 0 || !is_meant(pid))
			continue;
		count++;
		if (signal != 0)
			(void) kill(pid, signal);
	}
	return count;
}

/*
 * Whoever has our lock open belongs to a postmaster that is gone, as this one has its lock
 * file, and works for nobody.
 */
static void
end_holders(int lock)
{
	struct stat ours;

	if (fstat(lock, &ours) != 0)
		return;
	foreach_readable_dir_entry(entry, "/proc")
	{
		pid_t		pid = atoi(entry->d_name);

		if (!pgq_process_has_file_open(pid, &ours))
			continue;
		ereport(LOG, (errmsg("quorum: killing process %d, which was left over from an earlier "
							 "rewind or clone", (int) pid)));
		(void) kill(pid, SIGKILL);
	}
}

void
pgq_program_unlock(void)
{
	if (lock_fd >= 0)
		close(lock_fd);
	lock_fd = -1;
	pgq_program_release_signals();
}
