/*
 * preflight_binary.c
 *	  Check that the installed postgres executable can replace the running one.
 *
 * A package update replaces the executable while the server runs.  Minor versions are normally
 * compatible if standbys are updated first, but according to the release notes a few of them crash
 * repeatedly when replaying the WAL of an older leader.  This check also detects an executable that
 * does not run at all, while the old one is still serving.
 */
#include "postgres.h"

#include <unistd.h>

#include "miscadmin.h"
#include "utils/guc.h"

#include "base/files.h"
#include "preflight.h"

typedef struct PgVersion
{
	int			major;
	int			minor;
} PgVersion;

/*
 * Ranges of minor versions, from first to last, that fail to replay WAL written by an older minor
 * version.  The release notes of the following version describe the fix.
 */
static const struct
{
	int			major;
	int			first;
	int			last;
}			replay_bug_versions[] = {
	/*
	 * failure after replaying a multixid truncation record; fixed in 15.18, 16.14, 17.10 and 18.4
	 */
	{15, 16, 17}, {16, 12, 13}, {17, 8, 9}, {18, 2, 3},
	/* deadlock during replay; fixed in 15.19 and 16.15 */
	{15, 18, 18}, {16, 14, 14},
};

/* Parse the first "major.minor" in a string that starts with at least one non-digit. */
static bool
parse_version(const char *text, PgVersion *version)
{
	return sscanf(text, "%*[^0-9]%d.%d", &version->major, &version->minor) == 2;
}

/*
 * Return true if the executable file of this process was deleted or replaced after the server
 * started.
 */
static bool
is_executable_replaced(void)
{
	static const char gone[] = " (deleted)";
	char		path[MAXPGPATH + sizeof(gone)];
	ssize_t		length = readlink("/proc/self/exe", path, sizeof(path) - 1);

	if (length < (ssize_t) sizeof(gone))
		return false;
	path[length] = '\0';
	return strcmp(path + length - strlen(gone), gone) == 0;
}

/*
 * Return the lowest minor version, not below the installed one, that can replay WAL written by the
 * running version.
 */
static int
first_compatible_minor(const PgVersion *running, const PgVersion *installed)
{
	int			minor = installed->minor;

	for (size_t i = 0; i < lengthof(replay_bug_versions); i++)
	{
		if (installed->major == replay_bug_versions[i].major &&
			running->minor < replay_bug_versions[i].first &&
			minor >= replay_bug_versions[i].first && minor <= replay_bug_versions[i].last)
			minor = replay_bug_versions[i].last + 1;
	}
	return minor;
}

/*
 * Return true if the postgres executable that a restart would load runs, has the same major
 * version, and can replay the WAL of the running version.  Otherwise "problem" (QUORUM_REASON_SIZE
 * bytes) receives the reason.
 */
bool
pgq_preflight_check_binary(char *problem)
{
	PgVersion	running;
	PgVersion	installed;
	char		line[QUORUM_REASON_SIZE];
	PgqProgramOutcome outcome;

	/*
	 * Nothing to check if the executable is unchanged, or if this is a beta, which has no minor
	 * version.
	 */
	if (!is_executable_replaced() ||
		!parse_version(psprintf(" %s", GetConfigOption("server_version", false, false)), &running))
		return true;
	outcome = pgq_program_try(my_exec_path, (const char *const[]) {"--version", NULL}, line);
	if (outcome == PGQ_PROGRAM_TIMED_OUT || outcome == PGQ_PROGRAM_NOT_STARTED)
		return true;			/* the host may only be busy; local_probe.c reports it */
	if (outcome == PGQ_PROGRAM_FAILED || !parse_version(line, &installed))
		return pgq_because(problem, "the installed program \"postgres\" does not run");
	if (installed.major != running.major)
		return pgq_because(problem, "PostgreSQL %d is installed, but the data directory is of version %d", installed.major,
						   running.major);
	if (first_compatible_minor(&running, &installed) == installed.minor)
		return true;
	return pgq_because(problem, "PostgreSQL %d.%d is installed, which can crash or stall as a "
								"standby of a leader with %d.%d; install %d.%d or later", installed.major, installed.minor, running.major, running.minor,
					   installed.major, first_compatible_minor(&running, &installed));
}
