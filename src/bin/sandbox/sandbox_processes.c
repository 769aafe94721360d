/*
 * sandbox_processes.c
 *	  Start the processes of "pg_quorum sandbox", and remove everything when the command ends.
 *
 *	  original process			only receives signals and waits
 *		keeper					adopts all orphans, and cleans up
 *		  command				stays in the caller's process group, for the terminal's sake
 *		  relay process			sandbox_relay.c
 *		  drill process			sandbox_drill.c
 *		  three supervisors		sandbox_member.c; each is the parent of a server
 *
 * The keeper has its own session, so it still cleans up after a SIGKILL of the original process or
 * its group.  If the keeper is killed too, the kernel signals each process when its parent dies.
 *
 * If root runs the sandbox, the command and the keeper remain root.  The keeper reads the servers'
 * files only with their owner's privileges, and follows no symbolic link when it removes them.
 */
#include "sandbox.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "shared/directory_scan.h"

#define GRACE_MS	5000		/* time for a process to exit after a signal */

/* The keeper's state.  "command" and "drill" are 0 once these processes have exited. */
typedef struct Keeper
{
	pid_t		parent;
	pid_t		command;
	pid_t		drill;
	pid_t		relay;
	pid_t		supervisors[SANDBOX_MEMBERS];
	int			messages[2];	/* pipe for the supervisors' stderr */
	int			command_code;
	bool		failed;			/* the cluster or the drill */
} Keeper;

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

/* Like fork_tied_child(), for a child of the keeper. */
static pid_t
fork_child(const struct passwd *user, int death_signal)
{
	pid_t		pid = fork_tied_child(user, death_signal);

	if (pid == 0)
		set_stop_action((struct sigaction) {.sa_handler = SIG_DFL});
	return pid;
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
	{
		sandbox_wait_for(&progress->ready);
		sandbox_environment_exec(sandbox);
	}
	(void) setsid();
	(void) dup2(null, STDIN_FILENO);
	(void) dup2(null, STDOUT_FILENO);
	setenv("HOME", sandbox->directory, 1);	/* hides ~/.postgresql */
	if ((keeper->relay = fork_child(&sandbox->owner, SIGKILL)) == 0)
		sandbox_relay_run(sandbox);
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
		if (pid == keeper->relay)
			keeper->failed = !refuse("the relay of the sandbox has stopped", NULL);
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

/*
 * Remove a file, or a directory with its contents.  Returns false, with errno set, on failure.
 *
 * Unlike rmtree(), this is safe for root in another user's directory: it follows no symbolic link,
 * even one that replaces a directory meanwhile.  It does not enter a mount point either, for which
 * the first attempt fails with EBUSY.
 */
static bool
remove_at(int parent, const char *name)
{
	DIR		   *directory;
	int			fd;

	if (unlinkat(parent, name, 0) == 0 || unlinkat(parent, name, AT_REMOVEDIR) == 0 ||
		errno == ENOENT)
		return true;
	if ((errno != ENOTEMPTY && errno != EEXIST) ||
		(fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW)) < 0 ||
		(directory = fdopendir(fd)) == NULL)
		return false;
	(void) fchmod(fd, S_IRWXU); /* the command may have made it read-only */
	for (const struct dirent *entry; (entry = readdir(directory)) != NULL;)
		if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
			(void) remove_at(fd, entry->d_name);
	closedir(directory);
	return unlinkat(parent, name, AT_REMOVEDIR) == 0;
}

/* Deleting synced files mostly waits for the disk, so one process deletes those of each member. */
static bool
remove_directory(const Sandbox *sandbox)
{
	pid_t		pids[SANDBOX_MEMBERS] = {0};
	int			fd = open(sandbox->directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);

	for (int i = 0; fd >= 0 && i < SANDBOX_MEMBERS; i++)
		if ((pids[i] = fork()) == 0)
			_exit(remove_at(fd, sandbox->members[i].name) ? EXIT_FINE : EXIT_DEGRADED);
	for (int i = 0; i < SANDBOX_MEMBERS; i++)
		(void) pgq_wait_for_child(pids[i]);
	if (fd >= 0)
		close(fd);
	return remove_at(AT_FDCWD, sandbox->directory) ||
		refuse("could not remove directory \"%s\": %m", NULL, sandbox->directory);
}

/* Remove what the stopped members and the command have left.  Returns false after an error. */
static bool
remove_files(const Sandbox *sandbox)
{
	bool		is_root = geteuid() == 0;

	if (is_root)
		switch_effective_user(&sandbox->owner);
	for (int i = 0; i < SANDBOX_MEMBERS; i++)
		sandbox_member_release_memory(&sandbox->members[i]);
	if (is_root)
		switch_effective_user(NULL);
	if (sandbox->keep)
		pg_log_info("the data and logs of the stopped servers are in \"%s\"", sandbox->directory);
	return sandbox->keep || remove_directory(sandbox);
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
