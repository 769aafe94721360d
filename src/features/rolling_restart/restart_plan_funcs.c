/*
 * restart_plan_funcs.c
 *	  SQL functions that create and stop a rolling restart, and report why a server needs a
 *	  restart.
 *
 * A plan is a list of rows in quorum.restart_steps, executed by restart_worker.c.  Normally the
 * standbys restart first, and then the leader hands over.
 *
 * Five parameters, called "limits" here, must not be lower on a hot standby than on its primary:
 * max_connections, max_worker_processes, max_wal_senders, max_prepared_transactions and
 * max_locks_per_transaction.  A standby therefore starts with at least the values recorded in the
 * WAL.  Raising a limit works with the normal order.  To lower one, a standby restarts with
 * hot_standby off, which permits the lower value, and becomes the next leader.  Its WAL then
 * records the lower value, and the other members restart afterwards.  A leader without a possible
 * successor restarts with hot_standby off itself.
 *
 * The code runs in ordinary backends, and in the rolling restart worker when it rebuilds a plan.
 */
#include "postgres.h"

#include <unistd.h>

#include "catalog/pg_type.h"
#include "datatype/timestamp.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/caller_check.h"
#include "base/config_file.h"
#include "base/guc.h"
#include "boot/boot.h"
#include "features/settings/settings.h"
#include "preflight/preflight.h"
#include "rolling_restart.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_restart);
PG_FUNCTION_INFO_V1(pgq_restart_stop);
PG_FUNCTION_INFO_V1(pgq_restart_reason);

bool		pgq_rolling_has_pending_settings = false;

/* Working state while the steps of a plan are inserted. */
typedef struct RollingPlan
{
	const QuorumView *view;
	bool		included[QUORUM_MAX_NODES];	/* members to restart, indexed like view->members */
	int			seconds;
	int			steps;
} RollingPlan;

/*
 * Append the restart of one member to quorum.restart_steps.  "successor" is the member that a
 * leader hands over to, or NULL.  If "smaller" is true, the member restarts with hot_standby off,
 * which lets it start with a lower max_connections etc.  than its primary.
 *
 * A member executes each step number only once, so we derive the number from the clock to avoid
 * those of earlier rolling restarts.
 */
static void
add_step(RollingPlan *plan, const QuorumMemberView *member, const QuorumMemberView *successor,
		 bool smaller)
{
	static const char insert[] =
		"INSERT INTO quorum.restart_steps (step, member, successor, smaller, seconds)"
		" SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::int8 + $5, $1, $2, $3, $4";
	Oid			types[] = {TEXTOID, TEXTOID, BOOLOID, INT4OID, INT4OID};
	Datum		values[] = {CStringGetTextDatum(member->member.name),
		successor != NULL ? CStringGetTextDatum(successor->member.name) : (Datum) 0,
	BoolGetDatum(smaller), Int32GetDatum(plan->seconds), Int32GetDatum(plan->steps++)};
	const char *nulls = successor != NULL ? NULL : " n   ";

	if (SPI_execute_with_args(insert, 5, types, values, nulls, false, 0) != SPI_OK_INSERT)
		elog(ERROR, "could not change quorum.restart_steps");
}

/* ---- order of the steps ---- */

/*
 * Determine whether a restart of this server would raise or lower any of the parameters that a hot
 * standby must not set lower than its primary (max_connections etc.).
 */
static void
detect_limit_changes(bool *larger, bool *smaller)
{
	ConfigVariable *settings = pgq_config_read_for_next_start();
	ConfigVariable *pending = pgq_config_list_pending_restart();

	*larger = *smaller = false;
	for (int i = 0; i < PGQ_RECOVERY_SETTINGS; i++)
	{
		const char *name = pgq_recovery_settings[i];
		const char *value = pgq_config_find_value(settings, name);
		int			now = atoi(GetConfigOption(name, false, false));
		int			next;

		if (!pgq_config_list_has(pending, name) || !parse_int(value, &next, 0, NULL))
			continue;
		*larger |= next > now;
		*smaller |= next < now;
	}
}

/*
 * Choose the standby that becomes the first leader to run with a lowered max_connections or similar
 * parameter.  This is the reachable voter with the highest priority among the members to be
 * restarted.  Returns NULL if there is none.
 */
static const QuorumMemberView *
choose_successor(const RollingPlan *plan)
{
	const QuorumMemberView *best = NULL;

	for (int i = 0; i < plan->view->member_count; i++)
	{
		const QuorumMemberView *member = &plan->view->members[i];

		if (plan->included[i] && !member->is_self && member->member.kind == QUORUM_VOTER &&
			member->heard && (best == NULL || member->priority > best->priority))
			best = member;
	}
	return best;
}

/* Append a step for each standby in the plan other than "except", which may be NULL. */
static void
add_standby_steps(RollingPlan *plan, const QuorumMemberView *except)
{
	for (int i = 0; i < plan->view->member_count; i++)
	{
		const QuorumMemberView *member = &plan->view->members[i];

		if (plan->included[i] && !member->is_self && member != except)
			add_step(plan, member, NULL, false);
	}
}

/*
 * Insert the steps of a rolling restart in execution order.  Normally that is the standbys and then
 * the leader.
 *
 * Lowering max_connections or a similar parameter needs another order, because a hot standby cannot
 * have a lower value than its primary:
 * 1. One standby restarts with the lower value and hot_standby off.
 * 2. The leader hands over to that standby.
 * 3. The other standbys restart.
 * 4. The old leader restarts once more.
 *
 * If another such parameter is raised at the same time, the other standbys also restart before step
 * 1.
 */
static void
build_plan_steps(RollingPlan *plan)
{
	const QuorumMemberView *self = NULL;
	const QuorumMemberView *successor = NULL;
	bool		only_voter = false;
	bool		larger;
	bool		smaller;

	for (int i = 0; i < plan->view->member_count; i++)
	{
		if (plan->included[i] && plan->view->members[i].is_self)
			self = &plan->view->members[i];
	}
	detect_limit_changes(&larger, &smaller);
	if (self != NULL && smaller)
	{
		/*
		 * To lower max_connections or a similar parameter, all members must restart.  Leave out
		 * delayed standbys: they are still replaying WAL that requires the higher value, so a
		 * restart would not lower it.
		 */
		for (int i = 0; i < plan->view->member_count; i++)
			plan->included[i] |= plan->view->members[i].member.kind != QUORUM_WITNESS &&
				!plan->view->members[i].report.late;
		successor = choose_successor(plan);
		only_voter = pgq_rolling_is_only_voter(plan->view);
	}
	if ((successor == NULL && !only_voter) || larger)
		add_standby_steps(plan, successor);
	if (successor != NULL)
		add_step(plan, successor, NULL, true);
	if (self != NULL)
		add_step(plan, self, successor, only_voter);
	if (successor != NULL || only_voter)
		add_standby_steps(plan, successor);
	if (successor != NULL)
		add_step(plan, self, NULL, false);
}

/* ---- creating and stopping a plan ---- */

/*
 * Mark the named members as included in the plan, or all members except witnesses if names is NULL.
 * Raises an error for an unknown name, a witness or an empty array.
 */
static void
choose_members(RollingPlan *plan, ArrayType *names)
{
	Datum	   *elements = NULL;
	bool	   *nulls = NULL;
	int			count = 0;

	for (int i = 0; i < plan->view->member_count && names == NULL; i++)
		plan->included[i] = plan->view->members[i].member.kind != QUORUM_WITNESS;
	if (names != NULL)
		deconstruct_array(names, TEXTOID, -1, false, TYPALIGN_INT, &elements, &nulls, &count);
	for (int i = 0; i < count; i++)
	{
		const char *name = nulls[i] ? "" : TextDatumGetCString(elements[i]);
		const QuorumMemberView *member = pgq_require_member(plan->view, name);

		if (member->member.kind == QUORUM_WITNESS)
			ereport(ERROR,
					(errcode(ERRCODE_WRONG_OBJECT_TYPE),
					 errmsg("cannot restart member \"%s\" because it is a witness", name),
					 errhint("Restart the witness service on its host.")));
		plan->included[member - plan->view->members] = true;
	}
	if (names != NULL && count == 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("no member was specified"),
				 errdetail("The list of members to restart is empty."),
				 errhint("Name at least one member.")));
}

/*
 * Rebuild the unfinished part of a rolling restart if a failover has invalidated it.  Called on a
 * server that became the leader during the rolling restart, in a transaction connected to SPI.
 *
 * A plan that lowers max_connections or a similar parameter relies on one chosen standby becoming
 * the leader with the lower value.  If a server with the higher value leads instead, its WAL forces
 * that value on every member that restarts.  We then plan the remaining steps again for this
 * leader.
 *
 * This also applies if the original leader is elected again, after it has restarted for its own
 * step but before that step was marked done.
 *
 * If the chosen standby leads and still has the higher value, a library enforces that value.  A new
 * plan would then fail in the same way, without end.
 */
void
pgq_rolling_replan_if_lowering_limits(const QuorumView *view)
{
	static const char unfinished[] = "state IN ('waiting', 'restarting')";
	static const char sql[] =
		"SELECT max(seconds) FILTER (WHERE %s) FROM quorum.restart_steps"
		" HAVING bool_or(successor IS NOT NULL AND (member <> %s OR state = 'done'"
		" OR (state = 'restarting' AND left(life, 16) <> '%08x%08x')))";
	RollingPlan plan = {.view = view};
	const char *seconds = NULL;
	bool		larger;
	bool		smaller;

	detect_limit_changes(&larger, &smaller);
	if (!smaller || pgq_fallback_is_lowering_limits())
		return;
	if (SPI_execute(psprintf(sql, unfinished, quote_literal_cstr(pgq_node_name),
							 (uint32) (pgq_shared->boot_nonce >> 32),
							 (uint32) pgq_shared->boot_nonce), true, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not read quorum.restart_steps");
	if (SPI_processed > 0)
		seconds = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
	if (seconds == NULL)
		return;
	plan.seconds = atoi(seconds);
	choose_members(&plan, NULL);
	if (SPI_execute(psprintf("DELETE FROM quorum.restart_steps WHERE %s", unfinished), false, 0) !=
		SPI_OK_DELETE)
		elog(ERROR, "could not change quorum.restart_steps");
	build_plan_steps(&plan);
	pgq_broadcast_mark_xact_changes_config();
	ereport(LOG,
			(errmsg("quorum: updated the plan of the rolling restart for the current leader"),
			 errdetail("An election took place during the rolling restart, so the remaining steps "
					   "were planned again. Their order can depend on which member is the leader, "
					   "for example when max_connections is lowered. No action is needed.")));
}

/*
 * SQL function quorum.restart(members text[], timeout interval).
 *
 * Create a rolling restart plan for the named members, or for all members with data if the array is
 * NULL.  timeout applies to each step.  Returns without waiting for the restarts.  Requires a
 * superuser on the leader, and raises an error if a plan is still running.
 */
Datum
pgq_restart(PG_FUNCTION_ARGS)
{
	static QuorumView view;
	RollingPlan plan = {.view = &view};
	static const char running_sql[] =
		"SELECT FROM quorum.restart_steps WHERE state IN ('waiting', 'restarting')";

	pgq_require_superuser("restart members");
	pgq_require_leader(&view);
	plan.seconds = (int) Max(pgq_timeout_arg(fcinfo, 1) / USECS_PER_SEC, 1);
	choose_members(&plan, PG_ARGISNULL(0) ? NULL : PG_GETARG_ARRAYTYPE_P(0));

	(void) SPI_connect();
	if (SPI_execute("LOCK TABLE quorum.restart_steps IN SHARE ROW EXCLUSIVE MODE", false, 0) !=
		SPI_OK_UTILITY || SPI_execute(running_sql, false, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not read quorum.restart_steps");
	if (SPI_processed > 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("a rolling restart is in progress"),
				 errhint("The view quorum.restarts shows the progress of the rolling restart, and "
						 "quorum.restart_stop() cancels it.")));
	if (SPI_execute("DELETE FROM quorum.restart_steps", false, 0) != SPI_OK_DELETE)
		elog(ERROR, "could not change quorum.restart_steps");
	build_plan_steps(&plan);
	(void) SPI_finish();
	pgq_broadcast_mark_xact_changes_config();
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.restart_stop(): cancel the steps that have not started, and return their
 * number.  A member that is already restarting continues.  Requires a superuser on the leader.
 */
Datum
pgq_restart_stop(PG_FUNCTION_ARGS)
{
	static QuorumView view;
	static const char cancel[] =
		"UPDATE quorum.restart_steps SET state = 'canceled', ended_at = clock_timestamp(),"
		" reason = 'stopped by ' || session_user WHERE state = 'waiting'"
		" OR (state = 'done' AND starts_with(reason, '" REASON_NOT_RUNNING "')"
		" AND EXISTS (SELECT FROM quorum.restart_steps WHERE state IN ('waiting', 'restarting')))";
	int64		count;

	pgq_require_superuser("restart members");
	pgq_require_leader(&view);
	(void) SPI_connect();
	if (SPI_execute(cancel, false, 0) != SPI_OK_UPDATE)
		elog(ERROR, "could not change quorum.restart_steps");
	count = (int64) SPI_processed;
	(void) SPI_finish();
	if (count > 0)
		pgq_broadcast_mark_xact_changes_config();
	PG_RETURN_INT64(count);
}

/* ---- reasons for a pending restart ---- */

/*
 * Append the names of the server executable and libraries that have been replaced on disk since
 * this process mapped them, as a package update does.  Relies on /proc/self/maps.
 */
static void
append_replaced_files(StringInfo text)
{
	FILE	   *maps = fopen("/proc/self/maps", "r");
	char		line[MAXPGPATH + 128];
	char		last[MAXPGPATH] = "";

	while (maps != NULL && fgets(line, sizeof(line), maps) != NULL)
	{
		char	   *path = strchr(line, '/');
		char	   *end = strstr(line, " (deleted)\n");

		if (path == NULL || end == NULL)
			continue;
		*end = '\0';
		if ((strcmp(path, my_exec_path) != 0 &&
			 strncmp(path, pkglib_path, strlen(pkglib_path)) != 0) || strcmp(path, last) == 0 ||
			access(path, F_OK) != 0)
			continue;
		strlcpy(last, path, sizeof(last));
		appendStringInfo(text, "%s%s", text->len > 0 ? ", " : "", strrchr(path, '/') + 1);
	}
	if (maps != NULL)
		fclose(maps);
}

/*
 * Return true if a restart would not lower this pending parameter, because the WAL requires the
 * higher running value regardless of the configuration.
 */
static bool
is_held_up_by_wal(const ConfigVariable *settings, const ConfigVariable *pending)
{
	bool		raised = pgq_recovery_keeps(pending->name) ||
		(strcmp(PGQ_ORIGINS_SETTING, pending->name) == 0 && pgq_config_is_raised(pending->name));
	const char *value = pgq_config_find_value(settings, pending->name);
	int			next;

	return raised && value != NULL && parse_int(value, &next, 0, NULL) &&
		next < atoi(pending->value);
}

/* Append the names of the parameters that a restart of this server would change. */
static void
append_pending_settings(StringInfo text)
{
	const ConfigVariable *settings = pgq_config_read_for_next_start();

	for (const ConfigVariable *setting = pgq_config_list_pending_restart(); setting != NULL;
		 setting = setting->next)
	{
		if (!is_held_up_by_wal(settings, setting))
			appendStringInfo(text, "%s%s", text->len > 0 ? ", " : "", setting->name);
	}
}

/*
 * Update pgq_rolling_has_pending_settings.  The quorum worker calls this once a second.  It must
 * not access files in a steady state, so they are read only after its start and after a reload.
 */
void
pgq_rolling_watch_pending_settings(const QuorumView *view)
{
	static TimestampTz seen_reload = -1;
	MemoryContext caller;
	StringInfoData names;

	if (seen_reload == PgReloadTime)
		return;
	seen_reload = PgReloadTime;
	caller = MemoryContextSwitchTo(AllocSetContextCreate(CurrentMemoryContext, "pending settings",
														 ALLOCSET_DEFAULT_SIZES));
	initStringInfo(&names);
	append_pending_settings(&names);
	pgq_rolling_has_pending_settings = names.len > 0;
	MemoryContextDelete(MemoryContextSwitchTo(caller));
}

/*
 * SQL function quorum.get_restart_reason(): return a comma-separated list of the changed parameters
 * and replaced files that a restart of this server would pick up, or NULL if there are none.
 */
Datum
pgq_restart_reason(PG_FUNCTION_ARGS)
{
	StringInfoData text;

	initStringInfo(&text);
	append_pending_settings(&text);
	append_replaced_files(&text);
	if (text.len == 0)
		PG_RETURN_NULL();
	PG_RETURN_DATUM(pgq_valid_text_datum(text.data));
}
