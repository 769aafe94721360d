/*
 * sandbox_processes.c
 *	  Start the processes of "pg_quorum sandbox", and remove everything when the command ends.
 *
 *	  original process			only receives signals and waits
 *		keeper					adopts all orphans, and cleans up
 *		  command				stays in the caller's process group, for the terminal's sake
 *		  drill process			sandbox_drill.c
 *		  three supervisors		sandbox_member.c; each is the parent of a server
 *
 * The keeper has its own session, so it still cleans up after a SIGKILL of the original process or
 * its group.  If the keeper is killed too, the kernel signals each process when its parent dies.
 *
 * If root runs the sandbox, the command and the keeper remain root.  The keeper accesses the
 * servers' files only with their owner's privileges.
 */
#include "sandbox.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bin/base/child_command_watchdog.h"
#include "shared/directory_scan.h"

#define GRACE_MS	5000		/* time for a process to exit after a signal */

/* The keeper's state.  "command" and "drill" are 0 once these processes have exited. */
typedef struct Keeper
{
	pid_t		parent;
	pid_t		command;
	pid_t		drill;
	pid_t		supervisors[SANDBOX_MEMBERS];
	int			messages[2];	/* pipe for the supervisors' stderr */
	int			command_code;
	bool		failed;			/* the cluster or the drill */
} Keeper;

static const char things_to_try[] =
"A cluster of three is running. It stops when you leave this shell. Try:\n\n"
"  pg_quorum status\n"
"  psql -c 'SELECT name, role, lag_bytes FROM quorum.members'\n"
"  psql -c \"SELECT quorum.drill('kill')\"\n"
"  pg_quorum history\n"
"  pg_quorum drill\n"
"  echo $DATABASE_URL\n\n";

static volatile SandboxProgress *progress;

static int
exit_code_of(int status)
{
	return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

/* Ctrl-C has reached the command too, which decides: psql, for example, only cancels a query. */
static void
note_stop_signal(int number, siginfo_t *info, void *context)
{
	if (info->si_code != SI_KERNEL || number == SIGHUP || !progress->ready ||
		progress->command_ended)
		progress->stop_signal = number;
}

/* Set the action for the signals that end a sandbox, except those that are ignored, as by nohup. */
static void
set_stop_action(struct sigaction action)
{
	static const int numbers[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};
	struct sigaction old;

	for (size_t i = 0; i < lengthof(numbers); i++)
		if (sigaction(numbers[i], NULL, &old) == 0 && old.sa_handler != SIG_IGN)
			(void) sigaction(numbers[i], &action, NULL);
}

/* Like sandbox_fork(), for a child of the keeper. */
static pid_t
fork_child(const struct passwd *user, int death_signal)
{
	pid_t		pid = sandbox_fork(user, death_signal);

	if (pid == 0)
		set_stop_action((struct sigaction) {.sa_handler = SIG_DFL});
	return pid;
}

static void
exec_command_when_ready(char **command)
{
	char	   *shell[] = {getenv("SHELL"), NULL};

	sandbox_wait_for(&progress->ready);
	if (shell[0] == NULL || shell[0][0] == '\0')
		shell[0] = "/bin/sh";
	if (command[0] == NULL)
		fputs(things_to_try, stderr);
	(void) signal(SIGPIPE, SIG_DFL);
	exec_command_or_exit(command[0] != NULL ? command : shell);
}

/* The supervisors write to a pipe, so that they draw no progress bars and are silent at the end. */
static void
start_children(const Sandbox *sandbox, Keeper *keeper)
{
	int			null = open("/dev/null", O_RDWR | O_CLOEXEC);

	if (null < 0 || prctl(PR_SET_CHILD_SUBREAPER, 1) != 0 ||
		pipe2(keeper->messages, O_CLOEXEC | O_NONBLOCK) != 0)
		pg_fatal("could not prepare the processes of the sandbox: %m");
	if ((keeper->command = fork_child(NULL, SIGKILL)) == 0)
		exec_command_when_ready(sandbox->command);
	(void) setsid();
	(void) dup2(null, STDIN_FILENO);
	(void) dup2(null, STDOUT_FILENO);
	setenv("HOME", sandbox->directory, 1);	/* hides ~/.postgresql */
	if ((keeper->drill = fork_child(&sandbox->owner, SIGKILL)) == 0)
		exit(sandbox_drill_run(sandbox) ? EXIT_FINE : EXIT_DEGRADED);
	for (int i = 0; i < SANDBOX_MEMBERS; i++)
	{
		if ((keeper->supervisors[i] = fork_child(&sandbox->owner, SIGKILL)) != 0)
			continue;
		(void) dup2(keeper->messages[1], STDERR_FILENO);
		exit(sandbox_member_run(sandbox, i) ? EXIT_FINE : EXIT_DEGRADED);
	}
}

/* Record the children that have exited, and print the supervisors' messages. */
static void
collect_from_children(Keeper *keeper)
{
	char		text[1024];
	int			status;

	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
	{
		if (pid == keeper->command)
		{
			keeper->command = 0;
			keeper->command_code = exit_code_of(status);
			progress->command_ended = true;
		}
		if (pid == keeper->drill)
		{
			keeper->drill = 0;
			keeper->failed |= status != 0;
		}
		for (int i = 0; i < SANDBOX_MEMBERS; i++)
			keeper->failed |= pid == keeper->supervisors[i] && !progress->joined[i];
	}
	for (ssize_t length; (length = read(keeper->messages[0], text, sizeof(text))) > 0;)
		(void) fwrite(text, 1, length, stderr);
}

/* Wait until the sandbox has to end, and return its exit code. */
static int
wait_for_end(Keeper *keeper)
{
	int			stop_signal;

	while ((keeper->command != 0 || keeper->drill != 0) &&
		   keeper->command_code != EXIT_INTERRUPTED &&
		   !keeper->failed && progress->stop_signal == 0 && getppid() == keeper->parent)
	{
		sleep_ms(SANDBOX_POLL_MS);
		collect_from_children(keeper);
	}
	stop_signal = progress->stop_signal;
	if (stop_signal != 0 && keeper->command != 0)
	{
		Retry		retry = retry_for(GRACE_MS, SANDBOX_POLL_MS);

		/* The command may need the cluster for its own cleanup. */
		(void) kill(keeper->command, stop_signal);
		while (keeper->command != 0 && retry_next(&retry))
			collect_from_children(keeper);
		if (keeper->command != 0)
			(void) kill(keeper->command, SIGKILL);
	}
	if (keeper->command_code != 0)
		return keeper->command_code;
	return stop_signal != 0 ? 128 + stop_signal : keeper->failed ? EXIT_DEGRADED : EXIT_FINE;
}

/*
 * Terminate all descendants.  Each becomes our child when its parent has exited, and the ID of a
 * child cannot belong to another process until we have reaped it.
 */
static void
terminate_descendants(void)
{
	int64		kill_at = monotonic_ms() + GRACE_MS;

	while (waitpid(-1, NULL, WNOHANG) >= 0 && monotonic_ms() < kill_at + GRACE_MS)
	{
		foreach_readable_dir_entry(entry, "/proc")
		{
			pid_t		pid = atoi(entry->d_name);

			if (pid <= 0 || waitpid(pid, NULL, WNOHANG) != 0)
				continue;
			(void) kill(pid, monotonic_ms() < kill_at ? SIGTERM : SIGKILL);
			(void) kill(pid, SIGCONT);
		}
		sleep_ms(SANDBOX_POLL_MS);
	}
}

/* Deleting synced files mostly waits for the disk, so one process deletes those of each member. */
static void
empty_directory(const Sandbox *sandbox)
{
	pid_t		pids[SANDBOX_MEMBERS] = {0};
	struct stat status;

	for (int i = 0; i < SANDBOX_MEMBERS; i++)
	{
		const char *path = sandbox->members[i].directory;

		/* rmtree() would follow a symbolic link in its argument. */
		if (lstat(path, &status) == 0 && S_ISDIR(status.st_mode) && (pids[i] = fork()) == 0)
			_exit(rmtree(path, true) ? EXIT_FINE : EXIT_DEGRADED);
	}
	for (int i = 0; i < SANDBOX_MEMBERS; i++)
		if (pids[i] > 0)
			(void) waitpid(pids[i], NULL, 0);
	(void) rmtree(sandbox->directory, false);
}

/* Remove what the stopped members have left.  Returns false after logging an error. */
static bool
remove_files(const Sandbox *sandbox)
{
	bool		is_root = geteuid() == 0;

	if (is_root)
		switch_effective_user(&sandbox->owner);
	for (int i = 0; i < SANDBOX_MEMBERS; i++)
		sandbox_member_release_memory(&sandbox->members[i]);
	if (sandbox->keep)
		pg_log_info("the data and logs of the stopped servers are in \"%s\"", sandbox->directory);
	else
		empty_directory(sandbox);
	if (is_root)
		switch_effective_user(NULL);
	return sandbox->keep || rmdir(sandbox->directory) == 0 || errno == ENOENT ||
		refuse("could not remove directory \"%s\": %m", NULL, sandbox->directory);
}

static int
keeper_main(const Sandbox *sandbox, pid_t parent)
{
	Keeper		keeper = {.parent = parent};
	int			code;

	start_children(sandbox, &keeper);
	code = wait_for_end(&keeper);
	terminate_descendants();
	if (keeper.failed && !progress->ready)
		pg_log_error("could not start the sandbox");
	progress->cleaned_up = true;
	return remove_files(sandbox) ? code : Max(code, EXIT_DEGRADED);
}

/*
 * Create the cluster in the sandbox's empty directory, run the command, and remove the directory.
 * Returns the exit code.
 */
int
sandbox_run(const Sandbox *sandbox)
{
	struct sigaction note = {.sa_sigaction = note_stop_signal, .sa_flags = SA_SIGINFO | SA_RESTART};
	pid_t		self = getpid();
	pid_t		keeper;
	int			status = W_EXITCODE(EXIT_DEGRADED, 0);

	progress = sandbox->progress;
	(void) signal(SIGCHLD, SIG_DFL);
	set_stop_action(note);
	(void) prctl(PR_SET_CHILD_SUBREAPER, 1);
	keeper = interrupted() ? -1 : fork();
	if (keeper == 0)
		exit(keeper_main(sandbox, self));
	if (keeper > 0)
		(void) waitpid(keeper, &status, 0);
	else if (!interrupted())
		pg_log_error("could not start another process: %m");

	/* Normally this is the keeper's job, because we may have inherited children from the caller. */
	if (!progress->cleaned_up)
	{
		terminate_descendants();
		(void) remove_files(sandbox);
	}
	return exit_code_of(status);
}
