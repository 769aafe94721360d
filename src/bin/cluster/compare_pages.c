/*
 * compare_pages.c
 *	  Find a member whose pages differ from those of the others ("pg_quorum check --data").
 *
 * Checksums accept an outdated page, a page of zeros and a truncated file.  Only the other members
 * can reveal those, but under writes the members differ at any moment.  We therefore:
 *
 * 1. Read a digest of every page on every member.  A page on which they differ is a suspect.
 * 2. Wait until all members have replayed the WAL so far, and read the suspects again.  A page that
 *    has changed on any member is in use, and is not compared.  Each member had an unchanged page
 *    at the WAL position that we waited for, so the members differ at the same position.
 * 3. Have the leader look up the relation.  Some operations write a file at another time than its
 *    WAL: a truncation, a drop, and the build of a new relation.  The lookup waits for a
 *    truncation, and finds no relation in the other cases.
 * 4. Repeat step 2.
 *
 * Two versions of a page differ only if both their LSNs and their masked contents do.  A full-page
 * image for a hint may advance the LSN on the standbys alone.  With equal LSNs, the contents of
 * sequences, metapages and deleted index pages differ in ways that no generic mask hides.
 *
 * The SQL functions are in pg/sql/data_verification.c.
 */
#include "verify_checksums.h"

#include "shared/page_digest.h"

#define BATCH_PAGES			1024	/* most pages that one query reads */
#define SUSPECTS_MAX		16384	/* are collected, because each wait lasts for the replay lag */
#define REPLAY_TIMEOUT_MS	30000
#define REPLAY_POLL_MS		20

#define DIGESTS_SQL \
	"SELECT quorum.page_digests(path, start, count)" \
	" FROM unnest($1::text[], $2::int8[], $3::int8[]) WITH ORDINALITY AS r (path, start, count, n) ORDER BY n"

#define REMEDY	"check the storage of its host, and then run \"pg_quorum rejoin --clone\" there"

typedef struct RelationFile
{
	const char *path;
	int64		pages;
} RelationFile;

/* One page, with its version on each member. */
typedef struct Page
{
	const char *path;			/* pages of one relation share this pointer */
	int64		block;
	PgqPageDigest digests[MEMBERS_MAX];
} Page;

typedef struct Comparison
{
	const Member *members[MEMBERS_MAX]; /* all that take part; the leader is the last */
	int			member_count;
	int			majority;		/* of the members that should have current data */

	int64		page_size;
	int64		bytes_per_second;
	int			batch_pages;

	Page	   *suspects;
	int			suspect_count;
	const char *ignored_path;	/* the last file that belonged to no relation */

	Page		wrong_pages[MEMBERS_MAX];	/* the first of each member */
	char	   *wrong_places[MEMBERS_MAX];	/* describes that page; NULL if there is none */
	char	   *dispute;		/* describes the first difference without a majority, or NULL */
	char	   *error;			/* the first failure, or NULL */
} Comparison;

/* ---- querying the members ---- */

static char *
describe_failure(const PGresult *result)
{
	const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);

	return pg_strdup(message != NULL ? message : "no response");
}

/* Run a query on a member.  Returns NULL, with comparison->error set, on failure. */
static PGresult *
query_member(Comparison *comparison, const Member *member, const char *sql, int count,
			 const char *const *values)
{
	PGresult   *result = query(member->endpoint->conn, sql, count, values, STATEMENT_TIMEOUT_MS,
							   NULL, NULL);

	if (PQresultStatus(result) == PGRES_TUPLES_OK && !interrupted())
		return result;
	comparison->error = psprintf("%s: %s", member->name, describe_failure(result));
	PQclear(result);
	return NULL;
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

/* Return how many of the "count" pages follow each other in one relation, from the first on. */
static int
count_adjacent(const Page *pages, int count)
{
	int			length = 1;

	while (length < count && pages[length].path == pages->path &&
		   pages[length].block == pages->block + length)
		length++;
	return length;
}

/* Store one member's result of DIGESTS_SQL in the pages. */
static void
store_digests(const PGresult *result, int member, Page *pages, int count)
{
	for (int row = 0, first = 0; first < count; row++)
	{
		int			length = count_adjacent(&pages[first], count - first);
		const PgqPageDigest *digests = (const PgqPageDigest *) PQgetvalue(result, row, 0);
		bool		has_file = PQgetlength(result, row, 0) == length * (int) sizeof(PgqPageDigest);

		for (int i = 0; i < length; i++)
			pages[first++].digests[member] =
				has_file ? digests[i] : (PgqPageDigest) {.kind = PGQ_PAGE_UNLOGGED};
	}
}

/* Fill in the digests of the pages, at the limited rate.  Returns false on failure. */
static bool
read_digests(Comparison *comparison, Page *pages, int count)
{
	PQExpBufferData arrays[3];
	const char *values[lengthof(arrays)];

	for (int i = 0; i < (int) lengthof(arrays); i++)
		initPQExpBuffer(&arrays[i]);
	for (int first = 0, length; first < count; first += length)
	{
		char		separator = first == 0 ? '{' : ',';

		length = count_adjacent(&pages[first], count - first);
		appendPQExpBuffer(&arrays[0], "%c%s", separator, pages[first].path);
		appendPQExpBuffer(&arrays[1], "%c" INT64_FORMAT, separator, pages[first].block);
		appendPQExpBuffer(&arrays[2], "%c%d", separator, length);
	}
	for (int i = 0; i < (int) lengthof(arrays); i++)
	{
		appendPQExpBufferChar(&arrays[i], '}');
		values[i] = arrays[i].data;
	}
	for (int i = 0; i < comparison->member_count && comparison->error == NULL; i++)
	{
		int64		next_ms = monotonic_ms() + 1 +
			count * comparison->page_size * 1000 / comparison->bytes_per_second;
		PGresult   *result = query_member(comparison, comparison->members[i], DIGESTS_SQL,
										  lengthof(values), values);
		int64		ahead_ms = next_ms - monotonic_ms();

		if (result != NULL)
			store_digests(result, i, pages, count);
		PQclear(result);
		if (ahead_ms > 0)
			sleep_ms((int) ahead_ms);
	}
	for (int i = 0; i < (int) lengthof(arrays); i++)
		termPQExpBuffer(&arrays[i]);
	return comparison->error == NULL;
}

/*
 * Wait for replay and read the pages again.  Move those that are unchanged on all members to the
 * front, and return their number.  Returns 0 on failure.
 */
static int
keep_unchanged(Comparison *comparison, Page *pages, int count)
{
	static Page again[BATCH_PAGES];
	int			kept = 0;

	if (count == 0 || !wait_for_replay(comparison))
		return 0;
	for (int first = 0; first < count; first += comparison->batch_pages)
	{
		int			length = Min(comparison->batch_pages, count - first);

		memcpy(again, &pages[first], length * sizeof(Page));
		if (!read_digests(comparison, again, length))
			return 0;
		for (int i = 0; i < length; i++)
		{
			if (memcmp(again[i].digests, pages[first + i].digests, sizeof(again[i].digests)) == 0)
				pages[kept++] = again[i];
		}
	}
	return kept;
}

/* ---- judging a page ---- */

static bool
has_contents(const PgqPageDigest *digest)
{
	return digest->kind == PGQ_PAGE_BLANK || digest->kind == PGQ_PAGE_FILLED;
}

/* Return true if two sound members cannot have these versions at the same WAL position. */
static bool
versions_differ(const PgqPageDigest *a, const PgqPageDigest *b)
{
	if (!has_contents(a))
		return has_contents(b) && versions_differ(b, a);
	if (has_contents(b))
		return memcmp(a->lsn, b->lsn, sizeof(a->lsn)) != 0 &&
			memcmp(a->crc, b->crc, sizeof(a->crc)) != 0;

	/* A hash index grows by a blank page, which it writes independently of its WAL record. */
	return b->kind == PGQ_PAGE_INVALID ||
		(b->kind == PGQ_PAGE_ABSENT && a->kind == PGQ_PAGE_FILLED);
}

/*
 * Return true if the member's version of the page is wrong: it is invalid although another member
 * has the page, or it differs from a majority.  Members that lack the page form no majority,
 * because the only copy must not be replaced.
 */
static bool
is_wrong(const Comparison *comparison, const Page *page, int member)
{
	const PgqPageDigest *own = &page->digests[member];

	for (int i = 0; i < comparison->member_count; i++)
	{
		int			votes = 0;

		if (!has_contents(&page->digests[i]) || !versions_differ(own, &page->digests[i]))
			continue;
		for (int j = 0; j < comparison->member_count; j++)
			votes += has_contents(&page->digests[j]) && versions_differ(own, &page->digests[j]) &&
				!versions_differ(&page->digests[i], &page->digests[j]);
		if (votes >= comparison->majority ||
			(own->kind == PGQ_PAGE_INVALID && page->digests[i].kind == PGQ_PAGE_FILLED))
			return true;
	}
	return false;
}

/* Find two members that differ on the page, although neither is wrong, or return false. */
static bool
find_dispute(const Comparison *comparison, const Page *page, int *first, int *second)
{
	for (*first = 0; *first < comparison->member_count; (*first)++)
	{
		for (*second = *first + 1; *second < comparison->member_count; (*second)++)
		{
			if (versions_differ(&page->digests[*first], &page->digests[*second]) &&
				!is_wrong(comparison, page, *first) && !is_wrong(comparison, page, *second))
				return true;
		}
	}
	return false;
}

/* Return true if the members differ on the page in a way that would add to the findings. */
static bool
is_suspect(const Comparison *comparison, const Page *page)
{
	int			first;
	int			second;

	if (page->path == comparison->ignored_path)
		return false;
	for (int i = 0; i < comparison->member_count; i++)
	{
		if (comparison->wrong_places[i] == NULL && is_wrong(comparison, page, i))
			return true;
	}
	return comparison->dispute == NULL && find_dispute(comparison, page, &first, &second);
}

/* Add a confirmed difference to the findings. */
static void
record_difference(Comparison *comparison, const Page *page, const char *relation)
{
	char	   *place = psprintf("block " INT64_FORMAT " of %s (file %s)", page->block, relation, page->path);
	int			first;
	int			second;

	for (int i = 0; i < comparison->member_count; i++)
	{
		if (comparison->wrong_places[i] == NULL && is_wrong(comparison, page, i))
		{
			comparison->wrong_pages[i] = *page;
			comparison->wrong_places[i] = place;
		}
	}
	if (comparison->dispute == NULL && find_dispute(comparison, page, &first, &second))
		comparison->dispute = psprintf("%s and %s differ in %s", comparison->members[first]->name,
									   comparison->members[second]->name, place);
}

/*
 * Return the result of quorum.file_relation(), or NULL on failure.  The leader's catalogs may be
 * what is damaged, so the standbys are asked if it fails.  They replay the lock of a truncation.
 */
static PGresult *
look_up_relation(Comparison *comparison, const char *path)
{
	PGresult   *result = NULL;

	for (int i = comparison->member_count - 1; i >= 0 && result == NULL && !interrupted(); i--)
	{
		comparison->error = NULL;
		result = query_member(comparison, comparison->members[i], "SELECT quorum.file_relation($1)", 1, &path);
	}
	return result;
}

/* Take steps 2 to 4 for the suspects, and empty their list. */
static void
confirm_suspects(Comparison *comparison)
{
	int			count = keep_unchanged(comparison, comparison->suspects, comparison->suspect_count);

	comparison->suspect_count = 0;
	for (int i = 0; i < count && comparison->error == NULL; i++)
	{
		Page	   *page = &comparison->suspects[i];
		PGresult   *relation;

		if (!is_suspect(comparison, page))
			continue;
		relation = look_up_relation(comparison, page->path);
		if (relation != NULL && PQgetisnull(relation, 0, 0))
			comparison->ignored_path = page->path;
		else if (relation != NULL && keep_unchanged(comparison, page, 1) == 1)
			record_difference(comparison, page, PQgetvalue(relation, 0, 0));
		PQclear(relation);
	}
}

/* ---- comparing all pages ---- */

/* Order by path, and then the longest first. */
static int
compare_files(const void *left, const void *right)
{
	const RelationFile *a = left;
	const RelationFile *b = right;
	int			order = strcmp(a->path, b->path);

	return order != 0 ? order : (a->pages < b->pages) - (a->pages > b->pages);
}

/* Return the relations of all members, each with its greatest length. */
static RelationFile *
list_files(Comparison *comparison, size_t *count)
{
	RelationFile *files = NULL;
	size_t		listed = 0;

	for (int i = 0; i < comparison->member_count && comparison->error == NULL; i++)
	{
		PGresult   *result = query_member(comparison, comparison->members[i],
										  "SELECT path, blocks FROM quorum.relation_files() WHERE blocks > 0",
										  0, NULL);

		files = pg_realloc(files, (listed + PQntuples(result)) * sizeof(RelationFile));
		for (int row = 0; row < PQntuples(result); row++)
			files[listed++] = (RelationFile) {pg_strdup(PQgetvalue(result, row, 0)),
											  get_number(result, row, 1)};
		PQclear(result);
	}
	if (listed > 0)
		qsort(files, listed, sizeof(RelationFile), compare_files);
	*count = 0;
	for (size_t i = 0; i < listed; i++)
	{
		if (*count == 0 || strcmp(files[i].path, files[*count - 1].path) != 0)
			files[(*count)++] = files[i];
	}
	return files;
}

/* Take step 1 for the pages, and the other steps if enough suspects have been collected. */
static void
compare_batch(Comparison *comparison, Page *pages, int count)
{
	if (!read_digests(comparison, pages, count))
		return;
	for (int i = 0; i < count; i++)
	{
		if (is_suspect(comparison, &pages[i]))
			comparison->suspects[comparison->suspect_count++] = pages[i];
	}
	if (comparison->suspect_count > SUSPECTS_MAX - BATCH_PAGES)
		confirm_suspects(comparison);
}

static void
compare_all_files(Comparison *comparison)
{
	static Page batch[BATCH_PAGES];
	VerifyProgress progress = {.action = "comparing", .name = "the members"};
	size_t		file_count;
	RelationFile *files = list_files(comparison, &file_count);
	int			count = 0;

	for (size_t i = 0; i < file_count; i++)
		progress.total_bytes += files[i].pages * comparison->page_size;
	for (size_t i = 0; i < file_count; i++)
	{
		for (int64 block = 0; block < files[i].pages && comparison->error == NULL; block++)
		{
			batch[count++] = (Page) {.path = files[i].path, .block = block};
			progress.done_bytes += comparison->page_size;
			if (count < comparison->batch_pages && progress.done_bytes < progress.total_bytes)
				continue;
			compare_batch(comparison, batch, count);
			verify_progress_show(&progress);
			count = 0;
		}
	}
	if (comparison->error == NULL)
		confirm_suspects(comparison);
	verify_progress_end(&progress);
	pg_free(files);
}

/* Mark the member as damaged, and print that. */
static void
report_wrong_member(Comparison *comparison, int member, CheckCounts *report)
{
	const Page *page = &comparison->wrong_pages[member];
	const char *values[] = {page->path, psprintf(INT64_FORMAT, page->block)};
	PGresult   *marked = query_member(comparison, comparison->members[member],
									  "SELECT WHERE quorum.report_damaged_page($1, $2)",
									  lengthof(values), values);

	FAIL(report, "%s %s: %s %s - " REMEDY, comparison->members[member]->name,
		 PQntuples(marked) == 1 ? "is damaged" : "is damaged, but could not be marked",
		 comparison->wrong_places[member],
		 has_contents(&page->digests[member]) ? "differs from a majority of the members" :
		 "is empty, invalid or missing");
	PQclear(marked);
}

/* Print the findings.  The leader comes last, because it hands over if it is damaged. */
static void
report_findings(Comparison *comparison, CheckCounts *report)
{
	bool		is_conclusive = comparison->error == NULL && comparison->dispute == NULL;

	if (comparison->error != NULL)
		WARN(report, "the comparison of the members' pages is incomplete: %s", comparison->error);
	if (comparison->dispute != NULL)
		FAIL(report, "%s, and no majority shows which is right - find the member with the wrong data, " REMEDY,
			 comparison->dispute);
	for (int i = 0; i < comparison->member_count; i++)
	{
		if (comparison->wrong_places[i] != NULL)
			report_wrong_member(comparison, i, report);
		else if (is_conclusive)
			OK("%s agrees with the other members on every page that was compared", comparison->members[i]->name);
	}
}

/* Add the member to the comparison if possible.  Otherwise print why not, and return false. */
static bool
add_member(Comparison *comparison, const Survey *survey, const Member *member)
{
	const char *reason = NULL;

	if (member_is_delayed(member))
		reason = "it is a delayed standby";
	else if (member->endpoint == NULL)
		reason = "it does not respond";
	else if (member != survey->leader && !member->streaming)
		reason = "it is not streaming WAL";
	else
	{
		PGresult   *result = query(member->endpoint->conn,
								   "SELECT current_setting('block_size'), quorum.page_digests('global/0', 0, 0)",
								   0, NULL, STATEMENT_TIMEOUT_MS, NULL, NULL);

		if (PQntuples(result) == 1)
			comparison->page_size = get_number(result, 0, 0);
		else
			reason = has_sqlstate(result, "42883") ? "its library or the extension is older than 2.1" :
				describe_failure(result);
		PQclear(result);
	}
	if (reason == NULL)
		comparison->members[comparison->member_count++] = member;
	else if (!interrupted())
		NOT_TESTED("%s is not compared with the other members: %s", member->name, reason);
	return reason == NULL;
}

/*
 * Compare the pages of the members, reading at most rate_kb kilobytes per second on all of them
 * together, and print the findings.  A member with a wrong page becomes damaged.  Returns early on
 * interrupt.
 */
void
compare_pages(const Survey *survey, int rate_kb, CheckCounts *report)
{
	Comparison	comparison = {.bytes_per_second = (int64) rate_kb * 1024};
	int			copies = 0;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (strcmp(member->kind, "witness") == 0)
			continue;
		copies += !member_is_delayed(member);
		if (member != survey->leader)
			(void) add_member(&comparison, survey, member);
	}
	if (survey->leader == NULL || !add_member(&comparison, survey, survey->leader) ||
		comparison.member_count < 2)
	{
		NOT_TESTED("the comparison of pages was skipped, because it needs a leader and a standby");
		return;
	}
	comparison.majority = copies / 2 + 1;
	comparison.batch_pages = (int) Min(BATCH_PAGES,
									   comparison.bytes_per_second / comparison.page_size);
	comparison.suspects = pg_malloc(SUSPECTS_MAX * sizeof(Page));
	if (wait_for_replay(&comparison))
		compare_all_files(&comparison);
	if (!interrupted())
		report_findings(&comparison, report);
	pg_free(comparison.suspects);
}
