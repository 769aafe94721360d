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

typedef struct Release
{
	int			major;
	int			minor;
} Release;

/*
 * Minor releases that fail to replay what an older one has written, from the first to the last.
 * The next one has the correction: its release notes say so.
 */
static const struct
{
	int			major;
	int			first;
	int			last;
}			failing[] = {
	/* "failure after replaying a multixid truncation record": 15.18, 16.14, 17.10, 18.4 */
	{15, 16, 17}, {16, 12, 13}, {17, 8, 9}, {18, 2, 3},
	/* a deadlock in replay: 15.19, 16.15 */
	{15, 18, 18}, {16, 14, 14},
};

static bool
read_release(const char *text, Release *release)
{
	return sscanf(text, "%*[^0-9]%d.%d", &release->major, &release->minor) == 2;
}

/* Has its file another content by now? */
static bool
is_replaced(void)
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
ask_program(Release *release)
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
	return ClosePipeStream(output) == 0 && read_release(line, release);
}

/* The first release from `next` on that replays what `now` writes. */
static int
first_fit(const Release *now, const Release *next)
{
	int			minor = next->minor;

	for (size_t i = 0; i < lengthof(failing); i++)
	{
		if (next->major == failing[i].major && now->minor < failing[i].first &&
			minor >= failing[i].first && minor <= failing[i].last)
			minor = failing[i].last + 1;
	}
	return minor;
}

bool
pgq_installed_usable(char *problem)
{
	Release		now;
	Release		next;

	/* a beta has no minor number */
	if (!is_replaced() ||
		!read_release(psprintf(" %s", GetConfigOption("server_version", false, false)), &now))
		return true;
	if (!ask_program(&next))
		return pgq_because(problem, "the installed program \"postgres\" does not run");
	if (next.major != now.major)
		return pgq_because(problem, "PostgreSQL %d is installed, the data are of %d", next.major,
						   now.major);
	if (first_fit(&now, &next) == next.minor)
		return true;
	return pgq_because(problem, "PostgreSQL %d.%d is installed, which can crash or stop behind a leader with %d.%d; "
					   "install %d.%d or later", next.major, next.minor, now.major, now.minor, next.major,
					   first_fit(&now, &next));
}
