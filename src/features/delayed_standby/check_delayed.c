/*
 * check_delayed.c
 *	  State of a delayed standby, for quorum.check() and quorum.status.
 *
 * Reports whether replay is delayed, stopped or stalled, and whether "pg_quorum undo" would be able
 * to log in.  Runs in the calling backend.
 */
#include "postgres.h"

#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/guc.h"

#include "delayed.h"
#include "problems/reason_texts.h"

static const char *
replay_delay_string(void)
{
	return GetConfigOptionByName("quorum.replay_delay", NULL, false);
}

/*
 * Set *reason to the replay state of this delayed standby.
 */
void
pgq_delayed_describe_replay_state(QuorumReason *reason)
{
	int			stalled_s = pgq_delayed_replay_stalled_seconds();

	if (stalled_s > 0)
		pgq_reason_set(reason, PGQ_PROBLEM_REPLAY_STALLED, PGQ_REPLAY_STALLED_TEXT " for %d s", stalled_s);
	else if (pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0 &&
			 pg_atomic_read_u64(&pgq_delayed->stop_lsn) == 0)
		pgq_reason_set(reason, PGQ_PROBLEM_OTHER, "replays its WAL without delay: disk space is low");
	else
		pgq_reason_set(reason, PGQ_PROBLEM_OTHER, "replays its WAL %s late", replay_delay_string());
}

/*
 * Query that lists the members from whose hosts no superuser could log in to this server.
 *
 * No real connection can test this, and a backend cannot call PostgreSQL's matching.  A line with a
 * host name, group or pattern is therefore assumed to match only if it would admit the role.
 */
static const char locked_out_members_sql[] =
"SELECT string_agg(m.name, ', ' ORDER BY m.name) FROM quorum.get_members() m"
" WHERE NOT m.is_self AND m.kind <> 'witness' AND NOT EXISTS (SELECT FROM pg_authid r"
"  CROSS JOIN unnest(quorum.get_addresses(m.host)) a(address)"
"  JOIN (VALUES ('{host,hostnossl,hostnogssenc}'::text[], true), ('{hostgssenc}', true),"
"   ('{host,hostssl,hostnogssenc}', current_setting('ssl')::bool)) t(types, available) ON t.available"
"  WHERE r.rolsuper AND r.rolcanlogin AND coalesce(r.rolvaliduntil > now(), true) AND ("
"  SELECT admits FROM pg_hba_file_rules h, LATERAL (SELECT CASE WHEN h.auth_method IN ('md5', 'password', 'scram-sha-256')"
"    THEN coalesce(r.rolpassword LIKE 'SCRAM-%' OR h.auth_method <> 'scram-sha-256' AND r.rolpassword <> '', false)"
"    ELSE h.auth_method <> 'reject' END) x(admits) WHERE h.error IS NULL AND h.type = ANY (t.types)"
"   AND (h.database && ARRAY['all', current_database()::text] OR admits AND array_to_string(h.database, ',') ~ '(^|,)(/|same)')"
"   AND (h.user_name && ARRAY['all', r.rolname::text] OR admits AND array_to_string(h.user_name, ',') ~ '(^|,)[+/]')"
"   AND CASE WHEN h.netmask IS NULL THEN h.address = 'all' OR admits WHEN family(a.address::inet) = family(h.address::inet)"
"    THEN (a.address::inet & h.netmask::inet) = (h.address::inet & h.netmask::inet) END"
"   ORDER BY coalesce((to_jsonb(h) ->> 'rule_number')::int4, h.line_number) LIMIT 1))";

/*
 * Warn if "pg_quorum undo" could not log in as a superuser from the host of some member.  The
 * operator should learn this long before a table is lost.
 */
static void
check_superuser_access(PgqReportFinding found)
{
	char	   *names = NULL;
	int			level;

	if (!superuser())
		return;					/* quorum.check() normally runs as its superuser owner */
	level = NewGUCNestLevel();
	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION,
							 GUC_ACTION_SAVE, true, 0, false);
	(void) SPI_connect();
	if (SPI_execute(locked_out_members_sql, true, 1) == SPI_OK_SELECT && SPI_processed == 1)
		names = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
	if (names != NULL)
		found("warning", psprintf("No superuser has a password and a pg_hba.conf rule that allow "
								  "it to connect from the host of %s. This member has the roles "
								  "and passwords of %s ago.",
								  names, replay_delay_string()),
			  "Create such a role on the leader, and add a rule with \"pg_quorum hba add\"; see docs/undo.md.",
			  "\"pg_quorum undo\" could not connect to this delayed standby");
	(void) SPI_finish();
	AtEOXact_GUC(true, level);
}

/*
 * Report the findings of quorum.check() for topic "replay": login problems, and whether replay is
 * delayed, stopped by an undo, or running without delay for lack of disk space.  Reports nothing
 * unless this is a delayed standby.
 */
void
pgq_check_delayed_standby(PgqReportFinding found, const QuorumView *view)
{
	if (!pgq_delayed_is_active())
		return;
	check_superuser_access(found);
	if (pg_atomic_read_u32(&pgq_delayed->stopped_by) != 0)
		found("warning", "WAL replay resumes one hour after that session ends.", NULL,
			  "WAL replay on this member is paused by \"pg_quorum undo\" (process %u)",
			  pg_atomic_read_u32(&pgq_delayed->stopped_by));
	else if (pg_atomic_read_u64(&pgq_delayed->stop_lsn) != 0)
		found("ok", NULL, NULL,
			  "replay stays paused for one hour after the last \"pg_quorum undo\"");
	else if (pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0)
		found("warning", "There is not enough disk space to retain the WAL for the whole delay.",
			  "Free disk space, or reduce quorum.replay_delay.",
			  "this delayed standby replays its WAL without delay");
	else
		found("ok", NULL, NULL, "this member is a delayed standby with a replay delay of %s", replay_delay_string());
}
