/*
 * preflight_binary.c
 *	  Whether the PostgreSQL that a restart would load could take the place of this one.
 *
 * Packages replace the program while this server runs.  Minor releases work together, standbys
 * first, but for a few: their release notes say that a standby can crash again and again behind a
 * leader of an older one.  A program that does not run at all is found here as well, while the
 * server still has the old one.
 */
#include "postgres.h"

#include <unistd.h>

#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/guc.h"

#include "base/files.h"
#include "preflight.h"

typedef struct PgVersion
{
	int			major;
	int			minor;
} PgVersion;

/*
 * Minor releases that fail to replay what an older one has written, from the first to the last.
 * The next one has the correction: its release notes say so.
 */
static const struct
{
	int			major;
	int			first;
	int			last;
}			replay_bug_versions[] = {
	/* "failure after replaying a multixid truncation record": 15.18, 16.14, 17.10, 18.4 */
	{15, 16, 17}, {16, 12, 13}, {17, 8, 9}, {18, 2, 3},
	/* a deadlock in replay: 15.19, 16.15 */
	{15, 18, 18}, {16, 14, 14},
};

static bool
parse_version(const char *text, PgVersion *version)
{
	return sscanf(text, "%*[^0-9]%d.%d", &version->major, &version->minor) == 2;
}

/* Has its file another content by now? */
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

static bool
get_installed_version(PgVersion *version)
{
	char		command[MAXPGPATH + 32];
	char		line[256] = "";
	FILE	   *output;

	snprintf(command, sizeof(command), "\"%s\" --version 2>/dev/null", my_exec_path);
	output = OpenPipeStream(command, "r");
	if (output == NULL)
		return false;
	if (fgets(line, sizeof(line), output) == NULL)
		line[0] = '\0';
	return ClosePipeStream(output) == 0 && parse_version(line, version);
}

/* The first release from `next` on that replays what `now` writes. */
static int
first_compatible_minor(const PgVersion *running, const PgVersion *installed)
{
	int			minor = installed->minor;

	for (size_t i = 0; i < lengthof(replay_bug_versions); i++)
	{
		if (installed->major == replay_bug_versions[i].major && running->minor < replay_bug_versions[i].first &&
			minor >= replay_bug_versions[i].first && minor <= replay_bug_versions[i].last)
			minor = replay_bug_versions[i].last + 1;
	}
	return minor;
}

bool
pgq_preflight_check_binary(char *problem)
{
	PgVersion		running;
	PgVersion		installed;

	/* a beta has no minor number */
	if (!is_executable_replaced() ||
		!parse_version(psprintf(" %s", GetConfigOption("server_version", false, false)), &running))
		return true;
	if (!get_installed_version(&installed))
		return pgq_because(problem, "the installed program \"postgres\" does not run");
	if (installed.major != running.major)
		return pgq_because(problem, "PostgreSQL %d is installed, the data are of %d", installed.major,
						   running.major);
	if (first_compatible_minor(&running, &installed) == installed.minor)
		return true;
	return pgq_because(problem, "PostgreSQL %d.%d is installed, which can crash or stop behind a leader with %d.%d; "
					   "install %d.%d or later", installed.major, installed.minor, running.major, running.minor, installed.major,
					   first_compatible_minor(&running, &installed));
}
