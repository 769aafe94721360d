/*
 * verify_checksums.c
 *	  Verify the data checksums on all members ("pg_quorum check --data").
 *
 * Each member takes a base backup to the target "blackhole".  The server then reads its files at a
 * limited rate and verifies every page, but sends only progress reports and warnings.  A failure is
 * also logged and counted on that server, which thereby learns that it is damaged.
 *
 * A base backup skips pages that were modified after its checkpoint.  We start with the leader, so
 * that the standbys have a recent checkpoint record for their restartpoints.
 */
#include "verify_checksums.h"

#include <poll.h>
#include <unistd.h>

#include "port/pg_bswap.h"

#define SILENCE_MAX_MS	(30 * 60 * 1000)	/* the initial checkpoint reports no progress */
#define POLL_MS			200
#define LOG_PROGRESS_MS	60000	/* interval of progress lines if stderr is not a terminal */
#define WARNINGS_MAX	20	/* most warnings shown for one member */
#define DATA_CORRUPTED	"XX001"

#define BACKUP_COMMAND \
	"BASE_BACKUP (LABEL 'pg_quorum check', TARGET 'blackhole', PROGRESS, CHECKPOINT 'fast'," \
	" WAIT false, MAX_RATE %d)"

/* State of the verification of one member. */
typedef struct Verification
{
	const char *name;
	PGconn	   *conn;
	VerifyProgress progress;
	char	   *warnings[WARNINGS_MAX];
	int			warning_count;
	char	   *error;			/* NULL if the backup has succeeded */
	bool		corrupted;		/* "error" reports checksum failures */
} Verification;

static double
megabytes(int64 bytes)
{
	return (double) bytes / (1024 * 1024);
}

/*
 * Show the progress on stderr: in place on a terminal, otherwise as one line every LOG_PROGRESS_MS.
 */
void
verify_progress_show(VerifyProgress *progress)
{
	bool		terminal = isatty(STDERR_FILENO);
	int64		total = Max(Max(progress->total_bytes, progress->done_bytes), 1);

	if (progress->shown_at_ms != 0 &&
		monotonic_ms() - progress->shown_at_ms < (terminal ? POLL_MS : LOG_PROGRESS_MS))
		return;
	progress->shown_at_ms = monotonic_ms();
	fprintf(stderr, "%s     %s %s: %.0f of %.0f MB (%d%%)%s", terminal ? "\r" : "", progress->action,
			progress->name, megabytes(progress->done_bytes), megabytes(total),
			(int) (100 * progress->done_bytes / total), terminal ? "" : "\n");
}

/*
 * Erase the progress line from a terminal.
 */
void
verify_progress_end(const VerifyProgress *progress)
{
	if (progress->shown_at_ms != 0)
		terminal_erase_line();
}

/* Notice receiver that saves the server's warnings, which name the damaged files and blocks. */
static void
save_warning(void *arg, const PGresult *notice)
{
	Verification *run = arg;
	const char *severity = PQresultErrorField(notice, PG_DIAG_SEVERITY_NONLOCALIZED);
	const char *message = PQresultErrorField(notice, PG_DIAG_MESSAGE_PRIMARY);

	if (severity != NULL && message != NULL && strcmp(severity, "WARNING") == 0 &&
		run->warning_count < WARNINGS_MAX)
		run->warnings[run->warning_count++] = pg_strdup(message);
}

/* Save the first line of "message" as the error, unless there is one already.  Returns false. */
static bool
set_error(Verification *run, const char *message)
{
	if (run->error == NULL)
		run->error = pnstrdup(message, strcspn(message, "\n"));
	return false;
}

/* Wait for input from the server and read it.  Returns false, with run->error set, on failure. */
static bool
await_input(Verification *run)
{
	struct pollfd socket = {.fd = PQsocket(run->conn), .events = POLLIN};
	int64		deadline = monotonic_ms() + SILENCE_MAX_MS;

	while (poll(&socket, 1, POLL_MS) <= 0)
	{
		if (interrupted() || monotonic_ms() > deadline)
			return set_error(run, "the server does not respond");
	}
	return (!interrupted() && PQconsumeInput(run->conn)) ||
		set_error(run, PQerrorMessage(run->conn));
}

/* Show the progress messages of the COPY stream until it ends.  Returns false on failure. */
static bool
follow_progress(Verification *run)
{
	char	   *message;
	int			length;

	verify_progress_show(&run->progress);
	while ((length = PQgetCopyData(run->conn, &message, true)) >= 0)
	{
		uint64		done;

		if (length == 0 && !await_input(run))
			return false;
		if (length == 1 + (int) sizeof(done) && message[0] == 'p')
		{
			memcpy(&done, message + 1, sizeof(done));
			run->progress.done_bytes = (int64) pg_ntoh64(done);
			verify_progress_show(&run->progress);
		}
		PQfreemem(message);
	}
	return length == -1 || set_error(run, PQerrorMessage(run->conn));
}

/* Process one result of BASE_BACKUP.  Returns false, with run->error set, on failure. */
static bool
process_result(Verification *run, const PGresult *result)
{
	const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);

	if (PQresultStatus(result) == PGRES_COPY_OUT)
		return follow_progress(run);
	if (PQresultStatus(result) == PGRES_FATAL_ERROR)
	{
		run->corrupted = has_sqlstate(result, DATA_CORRUPTED);
		return set_error(run, message != NULL ? message : PQresultErrorMessage(result));
	}

	/* The list of tablespaces has their sizes in kilobytes. */
	for (int i = 0; i < PQntuples(result) && result_field(result, i, "size") != NULL; i++)
		run->progress.total_bytes += strtoll(result_field(result, i, "size"), NULL, 10) * 1024;
	return true;
}

/* Run the base backup to its end.  Sets run->error if it fails. */
static void
run_backup(Verification *run, int rate_kb)
{
	bool		running = PQsendQuery(run->conn, psprintf(BACKUP_COMMAND, rate_kb)) ||
		set_error(run, PQerrorMessage(run->conn));

	PQsetNoticeReceiver(run->conn, save_warning, run);
	while (running)
	{
		PGresult   *result;

		if (PQisBusy(run->conn))
		{
			running = await_input(run);
			continue;
		}
		result = PQgetResult(run->conn);
		running = result != NULL && process_result(run, result);
		PQclear(result);
	}
	verify_progress_end(&run->progress);
}

static void
report_outcome(const Verification *run, CheckCounts *report)
{
	if (run->corrupted)
		FAIL(report, "%s has pages with wrong checksums - \"%s\" shows how to repair it", run->name,
			 command_line_for_hint("status"));
	else if (run->error != NULL)
		FAIL(report, "the checksums of %s could not be verified: %s", run->name, run->error);
	else
		OK("%s has no checksum failure in %.0f MB", run->name, megabytes(run->progress.done_bytes));
	for (int i = 0; i < run->warning_count; i++)
		print_check_result("", "%s", run->warnings[i]);
}

/* Verify one member over a replication connection, and print the result. */
static void
verify_member(const Survey *survey, const Member *member, int rate_kb, CheckCounts *report)
{
	static Endpoints endpoints;
	const Endpoint *endpoint = &endpoints.list[0];
	Verification run = {
		.name = member->name,
		.progress = {.action = "verifying", .name = member->name}
	};

	if (strcmp(member->kind, "witness") == 0 || interrupted())
		return;
	if (member->pg_port == NULL)
	{
		FAIL(report, "the checksums of %s could not be verified: its port is not known", member->name);
		return;
	}
	endpoints_add(&endpoints, member->host, member->pg_port);
	endpoints_connect_and_query_all(&endpoints, survey->spec, "SHOW data_checksums");
	run.conn = endpoint->conn;
	if (endpoint->error != NULL || endpoint->result_count == 0)
		FAIL(report, "the checksums of %s could not be verified: %s - this needs a replication connection, "
			 "as with -D on the host of a member", member->name,
			 endpoint->error != NULL ? endpoint->error : "no response");
	else if (PQntuples(endpoint->results[0]) != 1 ||
			 strcmp(PQgetvalue(endpoint->results[0], 0, 0), "on") != 0)
		WARN(report, "data checksums are off on %s, so its pages cannot be verified - stop it and run "
			 "\"pg_checksums --enable\"", member->name);
	else
	{
		run_backup(&run, rate_kb);
		if (!interrupted())
			report_outcome(&run, report);
	}
	endpoints_disconnect_and_clear(&endpoints);
}

/*
 * Verify the checksums on one member after the other, each reading at most rate_kb kilobytes per
 * second, and print one result for each.  Progress goes to stderr.  Returns early on interrupt.
 */
void
verify_checksums(const Survey *survey, int rate_kb, CheckCounts *report)
{
	connspec_set_replication(survey->spec, "true");
	if (survey->leader != NULL)
		verify_member(survey, survey->leader, rate_kb, report);
	for (int i = 0; i < survey->count; i++)
	{
		if (&survey->members[i] != survey->leader)
			verify_member(survey, &survey->members[i], rate_kb, report);
	}
	connspec_set_replication(survey->spec, NULL);
}
