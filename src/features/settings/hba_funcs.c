/*
 * hba_funcs.c
 *	  SQL functions for cluster-wide pg_hba.conf rules.
 *
 * The rules are stored in the table quorum.hba_rules.  At commit, the broadcast record
 * (broadcast/broadcast_record.c) carries them to all members, and hba_file.c writes them to each
 * member's pg_hba.conf.  The functions run in ordinary backends.
 */
#include "postgres.h"

#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/builtins.h"

#include "auth/auth.h"
#include "base/caller_check.h"
#include "settings.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_hba_add);
PG_FUNCTION_INFO_V1(pgq_hba_remove);
PG_FUNCTION_INFO_V1(pgq_hba_move);
PG_FUNCTION_INFO_V1(pgq_hba_try);
PG_FUNCTION_INFO_V1(pgq_hba_state);

/*
 * Run a statement on quorum.hba_rules with the rule as $1, and arrange for the rules to be sent to
 * all members at commit.  Returns the number of rows affected.  Raises an error unless called by a
 * superuser on the leader.
 */
static uint64
modify_hba_rules_table(const char *sql, const char *rule)
{
	static QuorumView view;
	Oid			types[] = {TEXTOID, TEXTOID};
	Datum		values[] = {CStringGetTextDatum(rule),
	CStringGetTextDatum(pgq_change_author_name())};
	uint64		rows;

	pgq_require_superuser("change cluster-wide access rules");
	pgq_require_leader(&view);
	pgq_broadcast_mark_xact_changes_config();
	(void) SPI_connect();
	if (SPI_execute("LOCK TABLE quorum.setting_values, quorum.hba_rules IN SHARE ROW EXCLUSIVE MODE",
					false, 0) != SPI_OK_UTILITY ||
		SPI_execute_with_args(sql, 2, types, values, NULL, false, 0) < 0)
		elog(ERROR, "could not change quorum.hba_rules");
	rows = SPI_processed;
	(void) SPI_finish();
	return rows;
}

/*
 * SQL function quorum.hba_add(rule text): validate a pg_hba.conf line and add it on all members.
 */
Datum
pgq_hba_add(PG_FUNCTION_ARGS)
{
	const char *rule = pgq_text_arg(fcinfo, 0, "rule");

	pgq_hba_validate_rule(rule);
	if (modify_hba_rules_table("INSERT INTO quorum.hba_rules (rule, added_at, added_by)"
							   " VALUES ($1, pg_catalog.clock_timestamp(), $2)"
							   " ON CONFLICT ON CONSTRAINT hba_rules_rule_key DO NOTHING", rule) == 0)
	{
		/*
		 * The rule exists already.  Update its added_at anyway: members then see a change and
		 * rewrite their rules, which repairs any pg_hba.conf that has lost this one.
		 */
		ereport(NOTICE, (errmsg("that cluster-wide access rule already exists")));
		(void) modify_hba_rules_table("UPDATE quorum.hba_rules SET added_at = pg_catalog.clock_timestamp()"
									  " WHERE rule OPERATOR(pg_catalog.=) $1", rule);
	}
	pgq_hba_remember_added_rule(rule);
	PG_RETURN_VOID();
}

static void
report_unknown_rule(const char *rule)
{
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_OBJECT),
			 errmsg("there is no cluster-wide access rule \"%s\"", rule),
			 errhint("The view quorum.hba lists the rules.")));
}

/*
 * SQL function quorum.hba_remove(rule text): remove a rule from all members.  Raises an error if
 * there is no such rule.
 */
Datum
pgq_hba_remove(PG_FUNCTION_ARGS)
{
	const char *rule = pgq_text_arg(fcinfo, 0, "rule");

	if (modify_hba_rules_table("DELETE FROM quorum.hba_rules WHERE rule OPERATOR(pg_catalog.=) $1", rule) == 0)
		report_unknown_rule(rule);
	PG_RETURN_VOID();
}

/* Make the rule the last one.  Raises an error if there is no such rule. */
static void
move_rule_to_end(const char *rule)
{
	if (modify_hba_rules_table("UPDATE quorum.hba_rules SET place = DEFAULT"
							   " WHERE rule OPERATOR(pg_catalog.=) $1", rule) == 0)
		report_unknown_rule(rule);
}

/*
 * SQL function quorum.hba_move(rule text, before text): place a rule directly before another one,
 * or last if "before" is NULL.  Raises an error if either rule does not exist.
 *
 * "place" is an identity column, so a rule can only move to the end.  We move the rule there, and
 * then each rule that must follow it.
 */
Datum
pgq_hba_move(PG_FUNCTION_ARGS)
{
	static const char following_sql[] =
		"SELECT rule FROM quorum.hba_rules WHERE rule OPERATOR(pg_catalog.<>) $1 AND place OPERATOR(pg_catalog.>=)"
		" (SELECT place FROM quorum.hba_rules WHERE rule OPERATOR(pg_catalog.=) $2) ORDER BY place";
	const char *rule = pgq_text_arg(fcinfo, 0, "rule");
	const char *before = PG_ARGISNULL(1) ? NULL : pgq_text_arg(fcinfo, 1, "before");
	Oid			types[] = {TEXTOID, TEXTOID};
	Datum		values[] = {PG_GETARG_DATUM(0), PG_GETARG_DATUM(1)};
	const SPITupleTable *following;

	if (before != NULL && strcmp(rule, before) == 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("an access rule cannot be placed before itself")));
	move_rule_to_end(rule);
	if (before == NULL)
		PG_RETURN_VOID();
	(void) SPI_connect();
	if (SPI_execute_with_args(following_sql, 2, types, values, NULL, false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read quorum.hba_rules");
	following = SPI_tuptable;
	if (following->numvals == 0)
		report_unknown_rule(before);
	for (uint64 i = 0; i < following->numvals; i++)
		move_rule_to_end(SPI_getvalue(following->vals[i], following->tupdesc, 1));
	(void) SPI_finish();
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.hba_try(rule text): raise an error if this server could not use the rule.
 * Changes nothing.
 */
Datum
pgq_hba_try(PG_FUNCTION_ARGS)
{
	pgq_require_superuser_or_replication(PGQ_TEST_CONFIGURATION);
	pgq_hba_validate_rule(pgq_text_arg(fcinfo, 0, "rule"));
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.get_hba_state(rule text): return "applied" if this server's pg_hba.conf
 * contains the cluster-wide rule, otherwise "differs".
 */
Datum
pgq_hba_state(PG_FUNCTION_ARGS)
{
	const char *rule = pgq_text_arg(fcinfo, 0, "rule");

	PG_RETURN_TEXT_P(cstring_to_text(pgq_hba_file_has_rule(rule) ? "applied" : "differs"));
}
