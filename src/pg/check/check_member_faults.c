/*
 * check_member_faults.c
 *	  Checks of quorum.check() for degraded, duplicated and misconfigured members.
 *
 * Reports members that lack files or would serve clients poorly as leader, node IDs that two
 * servers claim, members with a different cluster secret, and a Patroni that manages this member.
 */
#include "postgres.h"

#include "catalog/pg_tablespace_d.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "utils/lsyscache.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "check.h"
#include "core/quorum_words.h"
#include "health/health.h"
#include "net/messages_matched_by_cli.h"
#include "problems/reason_texts.h"
#include "sql/sql.h"

#define INSPECTION_WAIT_US	UINT64CONST(10000000)
#define INSPECTION_POLL_MS	5

/*
 * How long the result of an inspection is reused, as a multiple of its duration: by a session that
 * could not wait for a new one, and by the periodic check for the HTTP metrics, which must not add
 * to the cost of an idle server.
 */
#define SESSION_REUSE_FACTOR	10
#define PERIODIC_REUSE_FACTOR	5000

/* The quorum worker reports that it is alive about once a second. */
#define WORKER_STALL_US			UINT64CONST(3000000)

/* Return true if the quorum worker, which starts inspections, has stopped working. */
static bool
quorum_worker_is_stalled(void)
{
	uint64		alive_at = pg_atomic_read_u64(&pgq_shared->worker_alive_at);

	return alive_at != 0 && pgq_now_mono() > alive_at + WORKER_STALL_US;
}

/*
 * Have all databases inspected unless a recent result can be reused, and copy the result.  Returns
 * false if no inspection has ended in time.  The periodic check does not wait.
 */
static bool
inspect_databases(PgqInspectionResult *result)
{
	bool		is_periodic = MyBackendType == B_BG_WORKER;
	uint64		begin = pgq_now_mono();
	uint64		reuse_factor;
	uint32		ticket;

	pgq_inspection_get_result(result);
	reuse_factor = is_periodic ? PERIODIC_REUSE_FACTOR :
		result->duration_us > INSPECTION_WAIT_US ? SESSION_REUSE_FACTOR : 0;
	if (result->completed_at != 0 &&
		begin < result->completed_at + reuse_factor * result->duration_us)
		return true;
	ticket = pgq_inspection_request_full();
	pgq_shmem_wake_worker();
	while (!is_periodic && !pgq_inspection_is_complete(ticket) &&
		   pgq_now_mono() - begin < INSPECTION_WAIT_US && !quorum_worker_is_stalled())
	{
		pgq_latch_sleep(INSPECTION_POLL_MS);
	}
	pgq_inspection_get_result(result);
	return is_periodic || pgq_inspection_is_complete(ticket);
}

/* Report each database that needs a file which this server lacks. */
static void
check_database_files(PgqReportFinding report, const QuorumMemberView *self)
{
	PgqInspectionResult result;
	bool		is_complete = inspect_databases(&result);

	/* Hundreds of databases outlast a check.  Damage is reported as soon as it is found. */
	if (!is_complete && pgq_inspection_makes_progress())
		report("ok", NULL, NULL, "the files of the databases on %s are being inspected in the background",
			   self->member.name);
	else if (!is_complete)
		report("warning", "The inspection continues in the background.", "Run the check again later.",
			   "the files of the databases on %s have not been inspected yet", self->member.name);
	else if (result.skipped > 0)
		report("warning", "A catalog was locked, the login failed, or no background worker was free.",
			   "See the server log, and run the check again.",
			   "the files of %d of the databases on %s could not be inspected", result.skipped,
			   self->member.name);
	for (int i = 0; i < result.count; i++)
	{
		const PgqDatabaseProblem *problem = &result.problems[i];

		report(problem->is_damage ? "error" : "warning",
			   problem->is_damage ? "Logins or statements fail on this member." :
			   "Statements that use this object fail on this member.",
			   problem->is_damage && OidIsValid(problem->database) ?
			   pgq_damage_repair_hint(PGQ_DAMAGE_DATABASE_FILE) :
			   "Install the missing file on this host, as on the other members.",
			   "%s lacks a file: %s", self->member.name, problem->text);
	}
}

/*
 * Return a sentence on how to name the relation whose file is mentioned in "text", or an empty
 * string.  We do not look it up, because it may be in another database, or be a damaged catalog.
 */
static const char *
name_damaged_relation(const char *text)
{
	const char *in_base = strstr(text, "base/");
	const char *in_tablespace = strstr(text, "pg_tblspc/");
	Oid			tablespace = InvalidOid;
	Oid			database = InvalidOid;
	Oid			file = InvalidOid;
	const char *name;

	if (in_tablespace != NULL)
		(void) sscanf(in_tablespace, "pg_tblspc/%u/%*[^/]/%u/%u", &tablespace, &database, &file);
	else if (in_base != NULL && sscanf(in_base, "base/%u/%u", &database, &file) == 2)
		tablespace = DEFAULTTABLESPACE_OID;
	name = OidIsValid(file) ? get_database_name(database) : NULL;
	return name == NULL ? "" :
		psprintf("In database \"%s\", \"SELECT pg_filenode_relation(%u, %u)\" names the table or index. ",
				 name, tablespace, file);
}

/* Report this server's evidence of damage, except for files that check_database_files() names. */
static void
check_own_damage(PgqReportFinding report, const QuorumMemberView *self)
{
	char		detail[QUORUM_REASON_SIZE];

	for (PgqDamageKind kind = 0; kind < PGQ_DAMAGE_KIND_COUNT; kind++)
	{
		if (pgq_damage_get_detail_if_recorded(kind, detail) &&
			(kind != PGQ_DAMAGE_DATABASE_FILE || !pgq_inspection_found_damage()))
			report("error", psprintf("%sThis member becomes the leader only if no undamaged member can.",
									 kind == PGQ_DAMAGE_PAGE ? name_damaged_relation(detail) : ""),
				   pgq_damage_repair_hint(kind),
				   "%s is damaged (%s): %s", self->member.name, pgq_damage_kind_name(kind), detail);
	}
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	strlcpy(detail, pgq_health_shared->outdated_index, sizeof(detail));
	LWLockRelease(pgq_shared->lock);
	if (detail[0] != '\0')
		report("warning", "Queries that use the index may return wrong results on this member.",
			   pgq_damage_repair_hint(PGQ_DAMAGE_COLLATION), "%s has a different collation library version: %s",
			   self->member.name, detail);
}

/* Report that the voter serves clients in a degraded way as leader, or would do so. */
static void
report_degradation(PgqReportFinding report, const QuorumMemberView *member, QuorumDegradation flags)
{
	char		description[2 * QUORUM_REASON_SIZE];
	char		cause[QUORUM_REASON_SIZE] = "";
	bool		is_limit = (flags & QUORUM_DEGRADED_SEVERE) == QUORUM_DEGRADED_LIMIT;
	const char *detail = !member->is_leader ? "Members with fewer problems are preferred in an election." :
		is_limit ? "A leader change would not help." :
		"The leader will hand over as soon as a member without this problem is ready.";

	quorum_lacks_text(flags, description, sizeof(description));
	if (member->is_self)
		pgq_health_describe_worst_fault_cause(flags, cause);
	report((flags & QUORUM_DEGRADED_SEVERE) != 0 && member->is_leader ? "error" : "warning",
		   cause[0] != '\0' ? psprintf("Cause: %s. %s", cause, detail) : detail,
		   is_limit ? NULL : "See the server log of that member for details.",
		   member->is_leader ? "%s is the leader, but cannot serve clients fully: %s" :
		   "%s could not serve clients fully as the leader: %s", member->member.name, description);
}

/*
 * Report, under the topic "clients", damaged members, the files that this server lacks, and each
 * voter that serves clients in a degraded way as leader, or would do so.  Elections prefer other
 * members, but choose a degraded one if they must (rule E14).
 */
void
pgq_check_voters_degraded_as_leader(PgqReportFinding report, const QuorumView *view)
{
	pgq_health_check_wal_level_and_locales();
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		QuorumDegradation flags = member->is_self ?
			member->lacks | pgq_health_wal_level_and_locale_problems() :
			view->role == QUORUM_ROLE_LEADER ? member->lacks & QUORUM_DEGRADED_FOLLOWERS : 0;

		if (member->is_self && !pgq_shared->is_delayed)
			check_database_files(report, member);
		if (member->is_self)
			check_own_damage(report, member);
		else if (view->role == QUORUM_ROLE_LEADER && member->heard &&
				 (member->lacks & QUORUM_DEGRADED_ANY_DAMAGE) != 0)
			report("error", NULL, "Run the check on that member for the cause and the repair.",
				   "%s" PGQ_REPORTS_DAMAGE, member->member.name);

		/* Damage and libraries are reported above, and an untested member has no known fault. */
		flags &= ~(QUORUM_DEGRADED_ANY_DAMAGE | QUORUM_DEGRADED_LIBRARIES |
				   QUORUM_DEGRADED_UNTESTED);
		if (flags != 0 && member->member.kind == QUORUM_VOTER)
			report_degradation(report, member, flags);
	}
}

/*
 * Report, under the topic "members", each member that two servers claim to be or that has a
 * different cluster secret.
 */
void
pgq_check_duplicate_members_and_secrets(PgqReportFinding report, const QuorumView *view)
{
	for (int i = 0; i < view->member_count; i++)
	{
		const char *name = view->members[i].member.name;

		if (pgq_member_is_claimed_by_two_servers(view, &view->members[i]))
			report("error", "One of the servers is a copy, possibly of the whole machine. The "
							"server log shows its address.",
				   "Stop the copy. Then restart the original if it is also refused.",
				   PGQ_DUPLICATE_ID_TEXT " %s", name);
		if (pgq_member_has_rejected_secret(view, i))
			report("error", "This server will refuse the next connection from that member.",
				   "Use the same secret file on all members, and reload.", "%s has another secret", name);
	}
}

/*
 * Warn if Patroni has a session on this member.  It cannot promote a member, but once resumed it
 * would stop the leader and drop the members' slots.  Any role can choose its application_name, so
 * only superusers count.
 */
void
pgq_check_patroni_session(PgqReportFinding report)
{
	for (int i = 1; i <= pgstat_fetch_stat_numbackends(); i++)
	{
		const PgBackendStatus *backend = &pgq_backend_status(i)->backendStatus;

		if ((strcmp(backend->st_appname, "Patroni") != 0 &&
			 strncmp(backend->st_appname, "Patroni ", strlen("Patroni ")) != 0) ||
			!superuser_arg(backend->st_userid))
			continue;
		report("warning", "Unless Patroni is paused, it stops a leader that it has not chosen, and "
						  "drops the replication slots of the members.",
			   "Keep Patroni paused, and stop it as soon as all standbys have joined.",
			   "Patroni is connected to this member");
		return;
	}
}
