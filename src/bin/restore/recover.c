/*
 * recover.c
 *	  Recovers a restored server, and looks at the end of the archive before the server leads.
 *
 * To recovery a segment that is missing in the middle is the end of the archive, and so is one that
 * is damaged, or an archive that does not answer.  Reading all of it before would take as long as
 * recovery does.  So restore_command waits at the first segment that it does not bring, until this
 * command has looked behind that one.  Recovery that has ended asks for the history of a new
 * timeline, before it writes anything: then this command looks, too.
 *
 * Not here: what is looked at (archive_end.c).
 */
#include "restore.h"

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "common/controldata_utils.h"
#include "fe_utils/string_utils.h"

#define MISSING_SEGMENT_FILE	"pg_quorum.no_segment"	/* which one; to be removed as the answer */
#define RESTORE_PID_FILE	"pg_quorum.restore_pid" /* who answers */
#define TIMELINE_DIGITS 8		/* with which the name of a segment begins */

/* ---- restore_command ------------------------------------------------------------------------ */

/*
 * PostgreSQL takes a status above 125 for an error, any other one for the end of the archive.  The
 * history of a timeline that it reads already may be missing, too: that is no end.
 */
#define WAIT_IF_MISSING_SCRIPT \
	" && { case %f in *.history) ;; *) echo %f >" LAST_SEGMENT_FILE ";; esac; :; }" \
	" || { s=$?; case %f in *.history) [ -e " LAST_SEGMENT_FILE " ] &&" \
	" LC_ALL=C expr x%f \\> x$(cat " LAST_SEGMENT_FILE ") >/dev/null || exit $s;; esac;" \
	" [ $s -le 125 ] || exit $s;" \
	" { echo %f >" MISSING_SEGMENT_FILE ".new && mv " MISSING_SEGMENT_FILE ".new " MISSING_SEGMENT_FILE "; } || exit 126;" \
	" while [ -e " MISSING_SEGMENT_FILE " ]; do" \
	" kill -0 $(cat " RESTORE_PID_FILE ") 2>/dev/null || exit 126; sleep 0.1; done; "

char *
restore_build_waiting_command(const char *from)
{
	PQExpBuffer text = createPQExpBuffer();

	appendPQExpBufferStr(text, "sh -c ");
	appendShellString(text, from);
	appendPQExpBufferStr(text, WAIT_IF_MISSING_SCRIPT "sh -c ");
	appendShellString(text, from);	/* it may have come meanwhile */
	appendPQExpBufferStr(text, "; }");
	return text->data;
}

/* ---- progress ------------------------------------------------------------------------------- */

static void
show_recovery_spinner(void)
{
	static int	turn;

	if (isatty(STDERR_FILENO))
		fprintf(stderr, "\r  recovering %c", "|/-\\"[turn++ % 4]);
}

/* One that is stopped any earlier may go on with the timeline that it was restored from. */
static bool
is_primary(const Restore *restore)
{
	const char *status = pid_file_line(restore->setup.server.directory, 8);

	return access(restore_path(restore, "recovery.signal"), F_OK) != 0 && status != NULL &&
		strncmp(status, "ready", 5) == 0;
}

static void
clear_progress(void)
{
	if (isatty(STDERR_FILENO))
		fprintf(stderr, "\r%-40s\r", "");
}

/* ---- the end of the archive ----------------------------------------------------------------- */

void
restore_print_archive_problems(const Restore *restore, const ArchiveScanResult *found)
{
	if (found->unreachable)
		printf("archive    does not answer: it has brought WAL before, and now it does not\n");
	if (found->nothing_fetched)
		printf("archive    has not brought any WAL\n");
	if (found->stopped_early)
		printf("unread     WAL behind %s: recovery ended there, though the archive has more\n",
			   found->missing_segment);
	else if (found->damaged)
		printf("damaged    %s: recovery ends there, though there is more WAL\n", found->missing_segment);
	else if (found->missing_count > 0)
		printf("missing    %s%s: recovery ends there, though there is more WAL behind it\n",
			   found->missing_segment, found->missing_count == 1 ? "" :
			   psprintf(" and up to %d more", found->missing_count - 1));
	if (!found->target_reached)
		printf("target     %s is not in the archive: recovery would end with an error.\n"
			   "           If the old cluster runs: SELECT pg_switch_wal() on its leader, then again\n",
			   restore->target_description);
	else if (!found->consistent &&
			 (restore->marker == NULL || restore->target.kind == TARGET_NONE))
		printf("target     %s is before the end of the backup: restore an older backup\n",
			   restore->target_description[0] != '\0' ? restore->target_description : "the end of the archive");
}

/* Recovery takes another way than people may think. */
void
restore_print_excluded_commits(const ArchiveScanResult *found)
{
	if (found->bypassed_timeline != 0)
		printf("timeline   an earlier restore ended %s. What came later is on --timeline=%u\n",
			   found->bypass_reason, found->bypassed_timeline);
	if (found->skewed_commit_lsn[0] != '\0')
		printf("clocks     differed: commits from before this time come later. --until=%s has them, too\n",
			   found->skewed_commit_lsn);
}

/*
 * Who read the time in the log of the leader whose clock was wrong means the first place, others
 * mean the last one.  --yes speaks of the old cluster only.
 */
bool
restore_confirm_ambiguous_time(const Restore *restore, const ArchiveScanResult *found)
{
	if (found->skewed_commit_lsn[0] == '\0' || restore->dry_run)
		return true;
	if (!restore->setup.yes && isatty(STDIN_FILENO))
		return ask_yes("Restore without these commits?");
	return refuse("this time occurs more than once in the WAL",
				  psprintf("The clock of a leader was wrong, or was set. Use --until=%s for the last "
						   "occurrence, or --until=%s --exclusive for the first.",
						   found->skewed_commit_lsn, found->first_stop_lsn));
}

/* What is behind missing WAL is lost to the new cluster.  --yes speaks of the old one only. */
bool
restore_confirm_missing_wal(const Restore *restore, const ArchiveScanResult *found)
{
	if (found->missing_count == 0 && !found->unreachable && !found->nothing_fetched)
		return true;
	if (restore->dry_run || found->unreachable)
		return false;
	if (restore->allow_missing_wal)
		return true;
	if (!restore->setup.yes && isatty(STDIN_FILENO))
		return ask_yes("Restore only what is before the missing WAL?");
	return refuse("the restore would lack all that is behind the missing WAL",
				  "If the archive will never have it, use --without-missing-wal.");
}

/* False: recovery is not to end there.  *ends: it is.  read: it has ended behind that segment. */
static bool
check_end_of_archive(const Restore *restore, const char *name, bool already_replayed, bool *ends)
{
	BackupInfo		backup = {0};
	ArchiveScanResult		found;

	if (!backup_read_info(&backup, restore->setup.server.directory, true) ||
		!archive_scan_end(restore->setup.server.directory, restore->restore_command, &backup,
						  &restore->target, name, already_replayed, &found))
		return false;
	if (found.segment_available)
		return true;
	clear_progress();
	printf("WAL        to %X/%X of timeline %u\n", LSN_FORMAT_ARGS(found.end_lsn), found.timeline);
	if (found.last_commit_time[0] != '\0')
		printf("commits    up to %s\n", found.last_commit_time);
	restore_print_archive_problems(restore, &found);
	*ends = found.consistent && restore_confirm_missing_wal(restore, &found);
	if (!*ends && (found.missing_count > 0 || found.unreachable || found.nothing_fetched) && !interrupted())
		printf("When the archive has it, run the same command again: it continues.\n");
	return *ends;
}

/* The name in a file that restore_command has left; NULL = there is none. */
static char *
read_wal_name_from_file(const Restore *restore, const char *file)
{
	char	   *name = file_read(restore_path(restore, file));

	if (name != NULL)
		name[strcspn(name, "\n")] = '\0';
	return name;
}

/*
 * Recovery waits when it lacks a segment, of which it asks for the files of several timelines.
 * False when it must not go on without that.
 */
static bool
handle_missing_segment_request(const Restore *restore)
{
	static char end[XLOG_FNAME_LEN + 1] = "";	/* the segment that recovery may do without */
	char	   *name = read_wal_name_from_file(restore, MISSING_SEGMENT_FILE);
	bool		already_replayed = name != NULL && strstr(name, ".history") != NULL;
	bool		ends = false;

	if (name == NULL)
		return true;
	if (already_replayed)
		name = read_wal_name_from_file(restore, LAST_SEGMENT_FILE);
	if (name == NULL || strlen(name) != XLOG_FNAME_LEN)
		return refuse("restore_command has left no name of a segment", NULL);

	/* a segment that came late lets recovery go on behind that end */
	if (end[0] == '\0' || strcmp(name + TIMELINE_DIGITS, end + TIMELINE_DIGITS) > 0)
	{
		if (!check_end_of_archive(restore, name, already_replayed, &ends))
			return false;
		strlcpy(end, ends ? name : "", sizeof(end));
	}
	(void) unlink(restore_path(restore, MISSING_SEGMENT_FILE));
	return true;
}

/* ---- the server ----------------------------------------------------------------------------- */

/* In a process of its own: a server has started when it has read its first WAL, or waits for it. */
static pid_t
start_server_in_background(const Restore *restore)
{
	pid_t		starter;

	(void) unlink(restore_path(restore, MISSING_SEGMENT_FILE));
	(void) unlink(restore_path(restore, LAST_SEGMENT_FILE));
	fflush(NULL);
	starter = fork();
	if (starter < 0)
		pg_fatal("could not fork: %m");
	if (starter == 0)
	{
		bool		started = server_start(&restore->setup.server);

		fflush(NULL);
		_exit(started ? 0 : 1);
	}
	return starter;
}

/*
 * Recovery ends at a prepared transaction that the backup's settings have no room for.  By then
 * pg_control knows what the old cluster had.
 */
static bool
raise_max_prepared_transactions(const Restore *restore)
{
	static const char *const name[] = {"max_prepared_transactions", NULL};
	Settings	settings = {0};
	bool		intact;
	ControlFileData *control = get_controlfile(restore->setup.server.directory, &intact);

	if (!intact || control->max_prepared_xacts <= atoi(restore_get_configured_setting(restore, name[0])))
		return false;
	settings_add(&settings, name[0], psprintf("%d", control->max_prepared_xacts));
	conf_update_file(restore_path(restore, AUTO_CONF), name, &settings);
	printf("%s is %s now, as it was after the backup\n", name[0], settings.values[0]);
	return true;
}

/* Until the server is a primary; *starter: who starts it, 0 = nobody any more. */
static bool
wait_for_primary(const Restore *restore, pid_t *starter)
{
	const char *directory = restore->setup.server.directory;
	int			status = 0;
	char	   *host;
	char	   *port;

	while (!is_primary(restore) && !interrupted())
	{
		if (*starter != 0 && waitpid(*starter, &status, WNOHANG) == *starter)
			*starter = 0;
		if (*starter == 0 && !server_address(directory, &host, &port) &&
			raise_max_prepared_transactions(restore))
			*starter = start_server_in_background(restore);
		else if (*starter == 0 && !server_address(directory, &host, &port))
			return status == 0 &&
				refuse("the server ended before the end of recovery",
					   "Its log says why. Use --dry-run to see what the archive holds.");
		if (!handle_missing_segment_request(restore))
			return false;
		show_recovery_spinner();
		pg_usleep(200 * 1000);
	}
	return !interrupted();
}

bool
restore_run_recovery(const Restore *restore)
{
	const char *directory = restore->setup.server.directory;
	pid_t		starter = 0;
	bool		done;
	char	   *host;
	char	   *port;

	printf("recovering%s%s\n", restore->target_description[0] != '\0' ? " to " : "", restore->target_description);
	file_write(restore_path(restore, RESTORE_PID_FILE), psprintf("%d\n", (int) getpid()));
	if (!server_address(directory, &host, &port))
		starter = start_server_in_background(restore);
	done = wait_for_primary(restore, &starter);
	clear_progress();
	if (starter != 0 && !done)
		(void) kill(starter, SIGINT);
	if (starter != 0)
		(void) waitpid(starter, NULL, 0);
	/* the same command may go on where this one was interrupted */
	if (!done && !interrupted() && server_address(directory, &host, &port))
		(void) server_stop(&restore->setup.server);
	/* recovery that is still asked about would take its file for an answer */
	if (done)
	{
		(void) unlink(restore_path(restore, MISSING_SEGMENT_FILE));
		(void) unlink(restore_path(restore, LAST_SEGMENT_FILE));
	}
	(void) unlink(restore_path(restore, RESTORE_PID_FILE));
	return done;
}
