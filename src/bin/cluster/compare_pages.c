/*
 * compare_pages.c
 *	  Find pages that a member has lost, by comparing it with the others ("pg_quorum check --data").
 *
 * Checksums accept a page of zeros and a truncated file.  Both also occur in normal operation, and
 * the files of the members differ at any moment.  For each member, the "subject", we therefore:
 *
 * 1. Read the redo LSN of its last checkpoint.  All earlier changes are in its files.
 * 2. List its empty pages: those that are uninitialized, or beyond the end of a relation.
 * 3. Wait until the other members have replayed all WAL so far.  They have then repeated every
 *    truncation and drop that step 2 has seen.
 * 4. Look on the other members for one of those pages with an LSN up to the redo LSN.
 * 5. Wait for replay again, and have the subject read that page once more.  This excludes a
 *    database that is being copied, whose pages keep their old LSNs.
 *
 * If the page is still empty, the subject marks itself as damaged.  The SQL functions are in
 * pg/sql/data_verification.c.
 */
#include "verify_checksums.h"

#define RANGE_PAGES			1024	/* most pages that one query reads */
#define REPLAY_TIMEOUT_MS	30000
#define REPLAY_POLL_MS		20
#define NUMBER_SIZE			24

/* Consecutive pages that are empty on the subject. */
typedef struct EmptyRange
{
	const char *path;			/* points into Comparison.files */
	int64		first;
	int64		count;
} EmptyRange;

/* State of the comparison of one member with the others. */
typedef struct Comparison
{
	const Member *const *members;	/* all that take part; the leader is the last */
	int			member_count;
	const Member *subject;
	int			rate_kb;
	char	   *redo_lsn;
	int64		page_size;
	PGresult   *files;			/* result of quorum.relation_files() */
	EmptyRange *ranges;
	size_t		range_count;
	size_t		range_capacity;
	char	   *error;			/* the first failure, or NULL */
	char	   *finding;		/* description of a lost page, or NULL */
} Comparison;

/* Run a query on a member.  Returns NULL, with comparison->error set, on failure. */
static PGresult *
query_member(Comparison *comparison, const Member *member, const char *sql, int count,
			 const char *const *values)
{
	PGresult   *result = query(member->endpoint->conn, sql, count, values, STATEMENT_TIMEOUT_MS,
							   NULL, NULL);
	const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);

	if (PQresultStatus(result) == PGRES_TUPLES_OK && !interrupted())
		return result;
	comparison->error = psprintf("%s: %s", member->name, message != NULL ? message : "no response");
	PQclear(result);
	return NULL;
}

/* Like query_member(), with the range as $1 to $3, and "lsn" as $4 unless it is NULL. */
static PGresult *
query_range(Comparison *comparison, const Member *member, const char *sql, const EmptyRange *range,
			const char *lsn)
{
	char		first[NUMBER_SIZE];
	char		count[NUMBER_SIZE];
	const char *values[] = {range->path, first, count, lsn};

	snprintf(first, sizeof(first), INT64_FORMAT, range->first);
	snprintf(count, sizeof(count), INT64_FORMAT, range->count);
	return query_member(comparison, member, sql, lsn != NULL ? 4 : 3, values);
}

static int64
get_number(const PGresult *result, int row, int column)
{
	return strtoll(PQgetvalue(result, row, column), NULL, 10);
}

/* Wait until a standby has replayed up to the leader's result of quorum.wal_barrier(). */
static bool
wait_for_barrier(Comparison *comparison, const Member *standby, const PGresult *barrier)
{
	const char *values[] = {PQgetvalue(barrier, 0, 0), PQgetvalue(barrier, 0, 1)};
	int64		deadline = monotonic_ms() + REPLAY_TIMEOUT_MS;

	while (monotonic_ms() < deadline)
	{
		PGresult   *result = query_member(comparison, standby,
										  "SELECT FROM quorum.wal_barrier() WHERE timeline = $1 AND lsn >= $2",
										  lengthof(values), values);
		bool		reached = PQntuples(result) == 1;

		PQclear(result);
		if (reached || comparison->error != NULL)
			return reached;
		sleep_ms(REPLAY_POLL_MS);
	}
	comparison->error = psprintf("%s has not replayed the leader's WAL within %d s", standby->name,
								 REPLAY_TIMEOUT_MS / 1000);
	return false;
}

/* Wait until all members have replayed the WAL that the leader has written so far. */
static bool
wait_for_replay(Comparison *comparison)
{
	const Member *leader = comparison->members[comparison->member_count - 1];
	PGresult   *barrier = query_member(comparison, leader,
									   "SELECT * FROM quorum.wal_barrier() WHERE NOT pg_is_in_recovery()",
									   0, NULL);

	if (barrier != NULL && PQntuples(barrier) != 1)
		comparison->error = psprintf("%s is no longer the leader", leader->name);
	for (int i = 0; i < comparison->member_count - 1 && comparison->error == NULL; i++)
		(void) wait_for_barrier(comparison, comparison->members[i], barrier);
	PQclear(barrier);
	return comparison->error == NULL;
}

static void
add_range(Comparison *comparison, const char *path, int64 first, int64 count)
{
	if (comparison->range_count == comparison->range_capacity)
	{
		comparison->range_capacity = Max(2 * comparison->range_capacity, 1024);
		comparison->ranges = pg_realloc(comparison->ranges,
										comparison->range_capacity * sizeof(EmptyRange));
	}
	comparison->ranges[comparison->range_count++] = (EmptyRange) {path, first, count};
}

/* Read the subject's redo LSN, and then the list of its relations.  Returns false on failure. */
static bool
list_files(Comparison *comparison)
{
	PGresult   *result = query_member(comparison, comparison->subject,
									  "SELECT redo_lsn, current_setting('block_size') FROM pg_control_checkpoint()",
									  0, NULL);

	if (result == NULL)
		return false;
	comparison->redo_lsn = pg_strdup(PQgetvalue(result, 0, 0));
	comparison->page_size = get_number(result, 0, 1);
	PQclear(result);
	comparison->files = query_member(comparison, comparison->subject,
									 "SELECT path, blocks FROM quorum.relation_files()", 0, NULL);
	return comparison->files != NULL;
}

/* Read all pages of the subject at the limited rate, and list the empty ones. */
static bool
list_empty_ranges(Comparison *comparison)
{
	VerifyProgress progress = {.action = "comparing", .name = comparison->subject->name};
	int64		bytes_per_second = (int64) comparison->rate_kb * 1024;
	int64		step = Min(RANGE_PAGES, bytes_per_second / comparison->page_size);
	int64		begin = monotonic_ms();

	for (int i = 0; i < PQntuples(comparison->files); i++)
		progress.total_bytes += get_number(comparison->files, i, 1) * comparison->page_size;
	for (int i = 0; i < PQntuples(comparison->files) && comparison->error == NULL; i++)
	{
		const char *path = PQgetvalue(comparison->files, i, 0);
		int64		pages = get_number(comparison->files, i, 1);

		for (int64 first = 0; first < pages && comparison->error == NULL; first += step)
		{
			EmptyRange	range = {path, first, Min(step, pages - first)};
			PGresult   *empty = query_range(comparison, comparison->subject,
											"SELECT * FROM quorum.empty_pages($1, $2, $3)", &range, NULL);
			int64		ahead_ms;

			for (int j = 0; j < PQntuples(empty); j++)
				add_range(comparison, path, get_number(empty, j, 0), get_number(empty, j, 1));
			PQclear(empty);
			progress.done_bytes += range.count * comparison->page_size;
			verify_progress_show(&progress);
			ahead_ms = begin + progress.done_bytes * 1000 / bytes_per_second - monotonic_ms();
			if (ahead_ms > 0)
				sleep_ms((int) ahead_ms);
		}
		add_range(comparison, path, pages, RANGE_PAGES);
	}
	verify_progress_end(&progress);
	return comparison->error == NULL;
}

/* Set comparison->finding if "other" has a page in the range that the subject should have too. */
static void
compare_range(Comparison *comparison, const Member *other, const EmptyRange *range)
{
	PGresult   *written = query_range(comparison, other,
									  "SELECT quorum.first_written_page($1, $2, $3, $4)", range,
									  comparison->redo_lsn);

	if (written != NULL && !PQgetisnull(written, 0, 0) && wait_for_replay(comparison))
	{
		const char *values[] = {range->path, PQgetvalue(written, 0, 0)};
		PGresult   *lost = query_member(comparison, comparison->subject,
										"SELECT WHERE quorum.report_lost_page($1, $2)",
										lengthof(values), values);

		if (PQntuples(lost) == 1)
			comparison->finding = psprintf("block %s of relation %s is empty or missing, but %s has it",
										   values[1], values[0], other->name);
		PQclear(lost);
	}
	PQclear(written);
}

/* Compare one member with the others until the first lost page, and print the result. */
static void
compare_member(Comparison *comparison, CheckCounts *report)
{
	const char *name = comparison->subject->name;

	if (list_files(comparison) && list_empty_ranges(comparison))
		(void) wait_for_replay(comparison);
	for (int i = 0; i < comparison->member_count; i++)
	{
		if (comparison->members[i] == comparison->subject)
			continue;
		for (size_t j = 0; j < comparison->range_count &&
			 comparison->error == NULL && comparison->finding == NULL; j++)
			compare_range(comparison, comparison->members[i], &comparison->ranges[j]);
	}
	if (comparison->finding != NULL)
		FAIL(report, "%s has lost data: %s - \"%s\" shows how to repair it", name, comparison->finding,
			 command_line_for_hint("status"));
	else if (comparison->error == NULL)
		OK("%s has every page that the other members have", name);
	else if (!interrupted())
		WARN(report, "%s could not be compared with the other members: %s", name, comparison->error);
	PQclear(comparison->files);
	pg_free(comparison->ranges);
}

/* Return true if the member can be compared.  Otherwise print why not, unless it is a witness. */
static bool
can_compare(const Survey *survey, const Member *member)
{
	Comparison	probe = {0};
	const char *reason = NULL;

	if (strcmp(member->kind, "witness") == 0)
		return false;
	if (member_is_delayed(member))
		reason = "it is a delayed standby";
	else if (member->endpoint == NULL)
		reason = "it does not respond";
	else if (member != survey->leader && !member->streaming)
		reason = "it is not streaming WAL";
	else
	{
		PGresult   *result = query_member(&probe, member,
										  "SELECT FROM quorum.wal_barrier()", 0, NULL);

		reason = probe.error;
		PQclear(result);
	}
	if (reason != NULL && !interrupted())
		NOT_TESTED("%s is not compared with the other members: %s", member->name, reason);
	return reason == NULL;
}

/*
 * Compare each member with the others, reading at most rate_kb kilobytes per second, and print one
 * result for each.  A member that has lost a page becomes damaged.  Returns early on interrupt.
 */
void
compare_pages(const Survey *survey, int rate_kb, CheckCounts *report)
{
	const Member *members[MEMBERS_MAX];
	int			count = 0;

	for (int i = 0; i < survey->count; i++)
	{
		if (&survey->members[i] != survey->leader && can_compare(survey, &survey->members[i]))
			members[count++] = &survey->members[i];
	}
	if (survey->leader == NULL || !can_compare(survey, survey->leader) || count == 0)
	{
		NOT_TESTED("the check for zeroed pages and truncated files was skipped, because it needs a "
				   "leader and a standby to compare");
		return;
	}

	/* The leader comes last, because it hands over if it is damaged. */
	members[count++] = survey->leader;
	for (int i = 0; i < count && !interrupted(); i++)
	{
		Comparison	comparison = {
			.members = members, .member_count = count, .subject = members[i], .rate_kb = rate_kb
		};

		compare_member(&comparison, report);
	}
}
