/*
 * watchdog.c
 *	  Runs a command that has to end in time, whatever becomes of this program.
 *
 * Two processes watch over the command: this one, which learns how long it may run, and the
 * guard, its parent, which does nothing else than to end it.  When this one is stopped or
 * killed, the guard gets no new limit.  When the guard is killed, the kernel kills the command,
 * and this one the rest of its group.
 *
 * What is guarded is the process group of the command: a program that leaves it to become a
 * daemon is not.
 */
#include "watchdog.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "connect.h"

#define EXIT_CANNOT_RUN	126		/* as shells have them */
#define EXIT_NOT_FOUND	127

/* ---- the command -------------------------------------------------------------------------- */

/* Whoever has the terminal hands it on: Ctrl-C is for the command, which may also read. */
static void
hand_terminal_to(pid_t group)
{
	(void) signal(SIGTTOU, SIG_IGN);
	(void) tcsetpgrp(STDIN_FILENO, group);
	(void) signal(SIGTTOU, SIG_DFL);
}

/* execvp() says EACCES of a directory of PATH, too, that this user may not search. */
static bool
is_there(const char *command)
{
	char	   *path = pg_strdup(getenv("PATH") != NULL ? getenv("PATH") : "");
	char	   *next = path;
	const char *directory;

	if (strchr(command, '/') != NULL)
		return access(command, F_OK) == 0;
	while ((directory = strsep(&next, ":")) != NULL)
	{
		if (access(psprintf("%s/%s", directory[0] == '\0' ? "." : directory, command), F_OK) == 0)
			return true;
	}
	return false;
}

/* Does not return. */
static void
run_command(char **command, pid_t guard, bool has_terminal)
{
	sigset_t	none;
	int			code;

	(void) setpgid(0, 0);
	if (has_terminal)
		hand_terminal_to(getpid());
	(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (getppid() != guard)		/* it has died before the kernel was told */
		_exit(EXIT_CANNOT_RUN);
	(void) signal(SIGINT, SIG_DFL);
	(void) signal(SIGTERM, SIG_DFL);
	(void) signal(SIGPIPE, SIG_DFL);
	(void) sigemptyset(&none);
	(void) sigprocmask(SIG_SETMASK, &none, NULL);
	execvp(command[0], command);
	code = errno;
	if (code == EACCES && !is_there(command[0]))
		code = ENOENT;
	errno = code;
	pg_log_error("could not run \"%s\": %m", command[0]);
	code = code == ENOENT ? EXIT_NOT_FOUND : EXIT_CANNOT_RUN;
	_exit(code);
}

/* ---- the guard ---------------------------------------------------------------------------- */

typedef struct Watch
{
	pid_t		command;
	GuardLimit	limit;
	bool		asked;			/* to end */
	bool		killed;
	int			orders;			/* -1 = nobody gives any more */
	int			timer;
	int			children;		/* readable when one has changed */
} Watch;

static void
set_timer(const Watch *watch)
{
	uint64		next = watch->asked ? watch->limit.kill_at : watch->limit.term_at;
	struct itimerspec at = {0};

	next = watch->killed ? 0 : Max(next, 1);	/* 0 turns it off */
	at.it_value.tv_sec = next / 1000000;
	at.it_value.tv_nsec = next % 1000000 * 1000;
	(void) timerfd_settime(watch->timer, TFD_TIMER_ABSTIME, &at, NULL);
}

/* The end of this pipe is the end of who gives orders: no renewal will come. */
static void
take_order(Watch *watch)
{
	GuardLimit	limit;
	ssize_t		got = read(watch->orders, &limit, sizeof(limit));

	if (got == sizeof(limit))
		watch->limit = limit;
	else if (got == 0)
	{
		watch->limit.term_at = 0;
		watch->orders = -1;
	}
}

static void
enforce(Watch *watch)
{
	uint64		now = boot_clock();

	if (now >= watch->limit.kill_at)
	{
		(void) kill(-watch->command, SIGKILL);
		watch->killed = true;
	}
	else if (now >= watch->limit.term_at && !watch->asked)
	{
		(void) kill(-watch->command, SIGTERM);
		(void) kill(-watch->command, SIGCONT);	/* one that is stopped has to hear it */
		watch->asked = true;
	}
}

/* Its status when it has ended.  Nobody could wake one that Ctrl-Z has stopped: it goes on. */
static bool
has_ended(const Watch *watch, int *status)
{
	pid_t		pid = waitpid(watch->command, status, WNOHANG | WUNTRACED);

	if (pid != watch->command)
		return false;
	if (!WIFSTOPPED(*status))
		return true;
	if (WSTOPSIG(*status) == SIGTSTP)
		(void) kill(-watch->command, SIGCONT);
	return false;
}

static int
watch_over(Watch *watch)
{
	int			status;

	while (!has_ended(watch, &status))
	{
		struct pollfd fds[] = {{watch->orders, POLLIN, 0}, {watch->timer, POLLIN, 0},
		{watch->children, POLLIN, 0}};
		struct signalfd_siginfo unused;

		set_timer(watch);
		(void) poll(fds, lengthof(fds), -1);
		if (fds[0].revents != 0)
			take_order(watch);
		if (fds[2].revents != 0)
			(void) !read(watch->children, &unused, sizeof(unused));
		enforce(watch);
	}

	/* What it has left in its group would go on without a lease. */
	(void) kill(-watch->command, SIGKILL);
	while (waitpid(-watch->command, NULL, 0) > 0)
		continue;
	return status;
}

/* Does not return. */
static void
be_guard(int orders, int answers, char **command, GuardLimit limit, bool has_terminal)
{
	static const int deaf_to[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGTTOU, SIGPIPE};
	Watch		watch = {.limit = limit, .orders = orders};
	pid_t		self = getpid();
	sigset_t	child;
	int			status;

	(void) prctl(PR_SET_CHILD_SUBREAPER, 1);	/* to see the end of the whole group */
	(void) sigemptyset(&child);
	(void) sigaddset(&child, SIGCHLD);
	(void) sigprocmask(SIG_BLOCK, &child, NULL);
	watch.children = signalfd(-1, &child, SFD_CLOEXEC);
	watch.timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
	if (watch.children < 0 || watch.timer < 0)
		pg_fatal("could not watch over a command: %m");
	watch.command = fork();
	if (watch.command < 0)
		pg_fatal("could not start another process: %m");
	if (watch.command == 0)
		run_command(command, self, has_terminal);
	(void) setpgid(watch.command, watch.command);
	(void) setpgid(0, 0);		/* Ctrl-C and Ctrl-Z are not for the guard */
	for (size_t i = 0; i < lengthof(deaf_to); i++)
		(void) signal(deaf_to[i], SIG_IGN);
	(void) !write(answers, &watch.command, sizeof(watch.command));
	status = watch_over(&watch);
	(void) !write(answers, &status, sizeof(status));
	_exit(0);
}

/* ---- who gives the orders ----------------------------------------------------------------- */

void
guard_start(Guard *guard, char **command, GuardLimit limit)
{
	int			orders[2];
	int			answers[2];

	if (pipe2(orders, O_CLOEXEC) != 0 || pipe2(answers, O_CLOEXEC) != 0)
		pg_fatal("could not create a pipe: %m");
	guard->has_terminal = isatty(STDIN_FILENO) && tcgetpgrp(STDIN_FILENO) == getpgrp();
	fflush(NULL);
	guard->pid = fork();
	if (guard->pid < 0)
		pg_fatal("could not start another process: %m");
	if (guard->pid == 0)
	{
		close(orders[1]);
		close(answers[0]);
		be_guard(orders[0], answers[1], command, limit, guard->has_terminal);
	}
	close(orders[0]);
	close(answers[1]);
	guard->orders = orders[1];
	guard->answers = answers[0];
	guard->limit = limit;
	if (read(guard->answers, &guard->command, sizeof(guard->command)) != sizeof(guard->command))
		pg_fatal("could not start \"%s\"", command[0]);
}

void
guard_extend(Guard *guard, GuardLimit limit)
{
	guard->limit = limit;
	(void) !write(guard->orders, &limit, sizeof(limit));
}

bool
guard_ended(const Guard *guard, int ms)
{
	struct pollfd fd = {guard->answers, POLLIN, 0};

	/* the guard does so itself, unless somebody has stopped it */
	if (boot_clock() >= guard->limit.kill_at)
		(void) kill(-guard->command, SIGKILL);
	return poll(&fd, 1, ms) > 0;
}

int
guard_finish(Guard *guard)
{
	int			status = SIGKILL;

	/* without an answer the guard was killed, and its command with it, but not the group of that */
	if (!guard_ended(guard, 0) || read(guard->answers, &status, sizeof(status)) != sizeof(status))
	{
		(void) kill(-guard->command, SIGKILL);
		(void) kill(guard->pid, SIGKILL);
	}
	(void) waitpid(guard->pid, NULL, 0);
	close(guard->orders);
	close(guard->answers);
	if (guard->has_terminal)
		hand_terminal_to(getpgrp());
	return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}
