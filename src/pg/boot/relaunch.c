/*
 * relaunch.c
 *	  Starts the server again inside its own process, as it was started the first time.
 *
 * It does not decide when (restart.c).  The working directory is the data directory
 * by now, so a path that was given relative to the first one has to be made absolute,
 * on the command line or in a file: the absolute form is appended, later arguments win.
 */
#include "postgres.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "miscadmin.h"
#include "utils/guc.h"

#include "base/config_file.h"
#include "base/files.h"
#include "base/program.h"
#include "boot.h"

/* Options of the postmaster that take a value, as in PostmasterMain(). */
#define VALUE_OPTIONS "BCcDdfhkNprStW"

/* How long children may take to end by themselves, and then to die. */
#define CHILDREN_END_MS 5000

extern char **environ;

/* They lie beside the configuration unless they are given; the last one is new in 19. */
static const char *const beside[] = {"hba_file", "ident_file", "hosts_file"};

/* The last value given for each path; NULL = not given. */
typedef struct GivenPaths
{
	const char *directory;		/* -D, or else PGDATA */
	const char *config_file;
	const char *data_directory;
	const char *beside[3];		/* as in the list of that name */
	bool		prints;			/* -C: prints a setting, then ends */
} GivenPaths;

/* NULL-terminated, malloc'd: must outlive every memory context. */
static char **arguments = NULL;
static int	argument_count = 0;

static bool read_arguments(void);
static void find_configured(GivenPaths *given);
static void find_paths(GivenPaths *given);
static void note_option(GivenPaths *given, char option, const char *value);
static void note_setting(GivenPaths *given, const char *assignment);
static void note_beside(GivenPaths *given, const char *name, const char *value);
static bool is_relative(const char *path);
static void append_argument(const char *first, const char *second);
static void append_setting(const char *name, const char *value);
static void append_file(const char *name);
static int	signal_children(int signal);
static bool runs_our_program(pid_t pid);
static void close_on_exec(void);
static void forget_signals(void);

bool
pgq_relaunch_keep_arguments(void)
{
	GivenPaths	given = {0};
	char		configdir[MAXPGPATH];
	char		directory[MAXPGPATH];

	if (!read_arguments())
		return true;
	find_configured(&given);
	find_paths(&given);
	if (given.prints)
		return false;

	strlcpy(configdir, ConfigFileName, sizeof(configdir));
	get_parent_directory(configdir);

	if (is_relative(given.config_file))
		append_setting("config_file", ConfigFileName);
	for (int i = 0; i < (int) lengthof(beside); i++)
		if (is_relative(given.beside[i]))
			append_file(beside[i]);

	/* without a config_file, -D is where the configuration is, else only where the data are */
	if (is_relative(given.directory) || given.directory == NULL)
	{
		append_argument("-D", given.config_file ? DataDir : configdir);
		for (int i = 0; i < (int) lengthof(beside); i++)
			if (given.config_file && !given.beside[i])
				append_file(beside[i]);
		given.directory = given.config_file ? DataDir : configdir;
	}

	/* where -D does not say where the data are, a file does, maybe by a relative path */
	strlcpy(directory, given.directory, sizeof(directory));
	canonicalize_path(directory);
	if (is_relative(given.data_directory) ||
		(given.data_directory == NULL &&
		 (given.config_file != NULL || strcmp(directory, DataDir) != 0)))
		append_setting("data_directory", DataDir);
	return true;
}

/* /proc gives them as the kernel got them: spaces and quotes in values need no parsing. */
static bool
read_arguments(void)
{
	int			fd = open("/proc/self/cmdline", O_RDONLY);
	char	   *text = NULL;
	size_t		size = 0;
	ssize_t		got = 0;

	while (fd >= 0)
	{
		char	   *larger = realloc(text, size + 4096);

		if (larger == NULL)
			break;
		text = larger;
		got = read(fd, text + size, 4096);
		if (got <= 0)
			break;
		size += got;
	}
	if (fd >= 0)
		close(fd);
	if (fd < 0 || got != 0 || size == 0 || text[size - 1] != '\0')
	{
		free(text);
		ereport(LOG,
				(errmsg("quorum: could not read \"/proc/self/cmdline\", so this server cannot restart itself"),
				 errdetail("The server needs its original command line to restart automatically."),
				 errhint("Make sure that /proc is mounted, and readable by the user that runs "
						 "PostgreSQL.")));
		return false;
	}

	/* it may have been found through PATH or a relative path: my_exec_path is absolute */
	append_argument(my_exec_path, NULL);
	for (char *p = text + strlen(text) + 1; p < text + size; p += strlen(p) + 1)
		append_argument(p, NULL);
	free(text);
	return true;
}

/*
 * What a file says, as it stands there: the settings have been made absolute.  The server has
 * complained about these files already.
 */
static void
find_configured(GivenPaths *given)
{
	for (ConfigVariable *line = pgq_config_read_files(); line != NULL; line = line->next)
	{
		if (line->name != NULL) /* else an error */
			note_beside(given, line->name, line->value);
	}
}

static void
find_paths(GivenPaths *given)
{
	given->directory = getenv("PGDATA");

	for (int i = 1; i < argument_count; i++)
	{
		const char *argument = arguments[i];

		if (argument[0] != '-')
			continue;
		if (argument[1] == '-')
		{
			note_setting(given, argument + 2);
			continue;
		}
		for (const char *option = argument + 1; *option != '\0'; option++)
		{
			if (strchr(VALUE_OPTIONS, *option) == NULL)
				continue;
			if (option[1] != '\0')
				note_option(given, *option, option + 1);
			else if (i + 1 < argument_count)
				note_option(given, *option, arguments[++i]);
			break;
		}
	}
}

static void
note_option(GivenPaths *given, char option, const char *value)
{
	if (option == 'D')
		given->directory = value;
	else if (option == 'c')
		note_setting(given, value);
	else if (option == 'N')
		pgq_config_note_command_line("max_connections", value);
	else if (option == 'C')
		given->prints = true;
}

/* As ParseLongOption(): "name=value", where '-' in the name stands for '_'. */
static void
note_setting(GivenPaths *given, const char *assignment)
{
	char		name[NAMEDATALEN];
	size_t		length = strcspn(assignment, "=");
	const char *value = assignment + length + 1;

	if (assignment[length] != '=' || length >= sizeof(name))
		return;
	for (size_t i = 0; i < length; i++)
		name[i] = assignment[i] == '-' ? '_' : (char) pg_tolower((unsigned char) assignment[i]);
	name[length] = '\0';
	pgq_config_note_command_line(name, value);

	if (strcmp(name, "config_file") == 0)
		given->config_file = value;
	else if (strcmp(name, "data_directory") == 0)
		given->data_directory = value;
	else
		note_beside(given, name, value);
}

static void
note_beside(GivenPaths *given, const char *name, const char *value)
{
	for (int i = 0; i < (int) lengthof(beside); i++)
		if (pg_strcasecmp(name, beside[i]) == 0)
			given->beside[i] = value;
}

static bool
is_relative(const char *path)
{
	return path != NULL && !is_absolute_path(path);
}

static void
append_argument(const char *first, const char *second)
{
	char	  **larger = realloc(arguments, (argument_count + 3) * sizeof(char *));

	if (larger != NULL)
	{
		arguments = larger;
		arguments[argument_count++] = strdup(first);
		if (second != NULL)
			arguments[argument_count++] = strdup(second);
		arguments[argument_count] = NULL;
	}
	if (larger == NULL || arguments[argument_count - 1] == NULL)
		ereport(FATAL, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
}

static void
append_setting(const char *name, const char *value)
{
	char		assignment[MAXPGPATH + NAMEDATALEN];

	snprintf(assignment, sizeof(assignment), "%s=%s", name, value);
	append_argument("-c", assignment);
	pgq_config_note_command_line(name, value);
}

/* Where the server has found it; nothing on a release without that setting. */
static void
append_file(const char *name)
{
	const char *path = GetConfigOption(name, true, false);

	if (path != NULL && path[0] != '\0')
		append_setting(name, path);
}

void
pgq_relaunch_block_signals(void)
{
	sigset_t	all;

	(void) sigfillset(&all);
	(void) sigprocmask(SIG_SETMASK, &all, NULL);
}

/* What is ignored does not stay pending, even when it is blocked. */
void
pgq_relaunch_forget_signal(int number)
{
	(void) signal(number, SIG_IGN);
	(void) signal(number, SIG_DFL);
}

/*
 * They hold the old shared memory, which would keep the new server from starting, and
 * do not notice that their postmaster is gone, as its process is not.
 */
void
pgq_relaunch_end_children(void)
{
	for (int ms = 0; signal_children(ms == 0 ? SIGQUIT : 0) > 0 && ms < CHILDREN_END_MS; ms += 10)
		pg_usleep(10000);
	for (int ms = 0; signal_children(SIGKILL) > 0 && ms < CHILDREN_END_MS; ms += 10)
		pg_usleep(10000);
}

/* Reap, then signal the rest (0: only count them). */
static int
signal_children(int signal)
{
	while (waitpid(-1, NULL, WNOHANG) > 0)
		;
	return pgq_program_signal(pgq_relaunch_is_child, signal);
}

/* Only the log collector ignores SIGQUIT: it goes on until its pipe is closed. */
bool
pgq_relaunch_is_child(pid_t pid)
{
	char		path[64];
	char		text[4096];
	char	   *line;

	snprintf(path, sizeof(path), "/proc/%d/status", (int) pid);
	(void) pgq_file_read(path, text, sizeof(text));

	line = strstr(text, "\nSigIgn:");
	if (line != NULL && (strtoull(line + 8, NULL, 16) & (UINT64CONST(1) << (SIGQUIT - 1))) != 0)
		return false;
	line = strstr(text, "\nPPid:");
	return line != NULL && atoi(line + 6) == PostmasterPid && runs_our_program(pid);
}

/*
 * As process 1 of a container, or started by a shell that had other jobs, the server is
 * the parent of processes that are none of its own.
 */
static bool
runs_our_program(pid_t pid)
{
	char		path[64];
	char		theirs[MAXPGPATH];
	char		ours[MAXPGPATH];
	ssize_t		length;

	snprintf(path, sizeof(path), "/proc/%d/exe", (int) pid);
	length = readlink(path, theirs, sizeof(theirs));
	return length > 0 && length == readlink("/proc/self/exe", ours, sizeof(ours)) &&
		memcmp(theirs, ours, length) == 0;
}

void
pgq_relaunch(void)
{
	if (arguments == NULL)
	{
		errno = ENOEXEC;
		return;
	}

	/* what died in the last life must not look like a crash in the next one */
	while (waitpid(-1, NULL, WNOHANG) > 0)
		;
	close_on_exec();
	forget_signals();
	(void) execv(my_exec_path, arguments);
}

/* Not closed at once: if the exec fails the exit goes on and needs them. */
static void
close_on_exec(void)
{
	foreach_readable_dir_entry(entry, "/proc/self/fd")
	{
		int			fd = atoi(entry->d_name);

		if (fd > STDERR_FILENO)
			(void) fcntl(fd, F_SETFD, FD_CLOEXEC);
	}
}

/*
 * Signals of the last life, those of our dead children above all, are not for the
 * next one.  All are blocked until it has its own handlers; a shutdown that an
 * operator asked for in the meantime is pending and reaches it then.
 */
static void
forget_signals(void)
{
	static const int forgotten[] = {SIGCHLD, SIGUSR1, SIGUSR2, SIGHUP, SIGALRM};

	for (int i = 0; i < (int) lengthof(forgotten); i++)
		pgq_relaunch_forget_signal(forgotten[i]);
}
