/*
 * settings_funcs.c
 *	  SQL functions for cluster-wide settings.
 *
 * The settings are stored in the table quorum.setting_values.  This file decides which parameters
 * and values may be set cluster-wide, and changes the table.  At commit, the broadcast record
 * (broadcast/broadcast_record.c) carries the settings to all members, and settings_apply.c writes
 * them to postgresql.auto.conf.  The functions run in ordinary backends.
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"

#include "auth/auth.h"
#include "base/caller_check.h"
#include "base/compat.h"
#include "base/config_file.h"
#include "maintenance/blocking_tasks_and_probes.h"
#include "settings.h"
#include "shared/setting_classes.h"
#include "sql/sql.h"

/* ---- parameters and values that cannot be set cluster-wide ---- */

/* Raise the error for a parameter or value that cannot be set cluster-wide. */
static void
reject_setting(const char *name, const char *detail, const char *hint)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("\"%s\" cannot be a cluster-wide setting", name),
			 errdetail("%s", detail),
			 hint != NULL ? errhint("%s", hint) : 0));
}

/* Return a hint that names the setting to use in place of one that a member ignores, or NULL. */
static const char *
hint_at_replacement(const char *name)
{
	if (pg_strcasecmp(name, "restore_command") == 0)
		return "Use quorum.restore_command instead.";
	if (pg_strcasecmp(name, "recovery_min_apply_delay") == 0)
		return "To delay a learner, set quorum.replay_delay on it with ALTER SYSTEM.";
	return NULL;
}

/*
 * Return true if the text after "=" or a separator is a literal that could be a secret.  An empty
 * value, an absolute path, a shell expansion or a % placeholder is not.
 */
static bool
is_literal_value(const char *value)
{
	value += strspn(value, " '\"");
	return *value != '\0' && strchr("/$`%", *value) == NULL;
}

/*
 * Return true if the "=" at position "end" in text appears to assign a secret, as in
 * AWS_SECRET_ACCESS_KEY=abc.  A name ending in "password" always counts; the other suffixes count
 * only if a literal value follows.
 */
static bool
is_secret_assignment(const char *text, const char *end)
{
	static const char *const words[] = {"passwd", "passphrase", "pass", "pwd", "secret", "token",
	"key"};

	while (end > text && end[-1] == ' ')
		end--;
	if (end - text >= 8 && pg_strncasecmp(end - 8, "password", 8) == 0)
		return true;
	if (!is_literal_value(end + strspn(end, " =")))
		return false;
	for (int i = 0; i < (int) lengthof(words); i++)
	{
		size_t		length = strlen(words[i]);

		if ((size_t) (end - text) >= length && pg_strncasecmp(end - length, words[i], length) == 0)
			return true;
	}
	return false;
}

/* Return true if the value contains a command like "curl -u user:password". */
static bool
has_curl_password(const char *value)
{
	if (strstr(value, "curl") == NULL)
		return false;
	for (const char *option = strstr(value, " -"); option != NULL; option = strstr(option + 1, " -"))
	{
		const char *user = option + (strncmp(option, " --user", 7) == 0 ? 7 : 3);

		if (option[2] != 'u' && user != option + 7)
			continue;
		user += strspn(user, " ='\"");
		user += strcspn(user, " :");
		if (*user == ':' && user[1] != ' ' && is_literal_value(user + 1))
			return true;
	}
	return false;
}

/* Return true if the value contains a URI like "postgresql://user:password@host". */
static bool
has_uri_password(const char *value)
{
	for (const char *user = strstr(value, "://"); user != NULL; user = strstr(user, "://"))
	{
		size_t		length = strcspn(user += 3, "@ ");

		if (user[length] == '@' && memchr(user, ':', length) != NULL)
			return true;
	}
	return false;
}

/*
 * Return true if a setting's value appears to contain a password: in a connection string, a URI, a
 * command-line option or an environment variable.  This is a heuristic.
 */
static bool
has_password(const char *value)
{
	for (const char *c = strchr(value, '='); c != NULL; c = strchr(c + 1, '='))
	{
		if (is_secret_assignment(value, c))
			return true;
	}
	return has_curl_password(value) || has_uri_password(value);
}

/* Return true if each entry in a value of quorum.http_address has the form *:PORT. */
static bool
is_wildcard_address(const char *value)
{
	return value[strspn(value, "*:0123456789, ")] == '\0';
}

/*
 * Raise an error if this parameter or value cannot be set cluster-wide.  A reset (NULL value) is
 * always allowed, also for a parameter that an earlier release has stored.
 */
static void
require_setting_allowed(const PgqBroadcastItem *setting)
{
	static const char local_hint[] = "Set the parameter on each member with ALTER SYSTEM.";
	const struct config_generic *guc = pgq_find_setting(setting->name);

	if (setting->value == NULL)
		return;
	if (strpbrk(setting->name, "\t\n ='\"#") != NULL || strchr(setting->value, '\n') != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the parameter name or value cannot be stored in a configuration file"),
				 errdetail("A name may contain only letters, digits, \"_\" and \".\". A value must "
						   "not contain a line break.")));
	pgq_settings_require_known(setting->name);
	if (pg_strcasecmp(setting->name, "quorum.http_address") == 0 && !is_wildcard_address(setting->value))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the cluster-wide value of \"%s\" cannot contain a host name or address", setting->name),
				 errhint("Use the form *:PORT, which is valid on every host. To listen on a "
						 "specific address, set the parameter on each member with ALTER SYSTEM.")));
	if (pgq_setting_is(setting->name, SETTINGS_IGNORED | SETTINGS_MANAGED))
		reject_setting(setting->name, "pg_quorum manages this parameter on each member.",
					   hint_at_replacement(setting->name));
	if (pgq_setting_is(setting->name, SETTINGS_PER_HOST))
		reject_setting(setting->name, "Each host has its own value of this parameter.", local_hint);
	if (pgq_setting_is(setting->name, SETTINGS_PER_SESSION))
		reject_setting(setting->name, "This parameter applies to a single session.", NULL);
	if (pgq_setting_is(setting->name, SETTINGS_SECRET) || has_password(setting->value))
		reject_setting(setting->name,
					   "The value may contain a password, which would be stored in every backup and standby.",
					   local_hint);
	if (guc != NULL && (guc->context == PGC_INTERNAL ||
						(guc->flags & (GUC_DISALLOW_IN_FILE | GUC_DISALLOW_IN_AUTO_FILE)) != 0))
		ereport(ERROR,
				(errcode(ERRCODE_CANT_CHANGE_RUNTIME_PARAM),
				 errmsg("parameter \"%s\" cannot be changed", setting->name)));
}

/* ---- SQL functions ---- */

PG_FUNCTION_INFO_V1(pgq_settings_set);
PG_FUNCTION_INFO_V1(pgq_settings_try_all);
PG_FUNCTION_INFO_V1(pgq_skip_loaded);
PG_FUNCTION_INFO_V1(pgq_setting_state);

static const char *canonical_setting_name(const char *name);
static void store_setting_row(const PgqBroadcastItem *setting);

/*
 * SQL function quorum.settings_set(name text, value text, member text DEFAULT NULL).
 *
 * Set a parameter for all members or for the named one; a NULL value resets it.  The change is
 * tested and distributed at commit.  Requires a superuser on the leader.
 */
Datum
pgq_settings_set(PG_FUNCTION_ARGS)
{
	static QuorumView view;
	PgqBroadcastItem setting = {"", canonical_setting_name(pgq_text_arg(fcinfo, 0, "name")), "", NULL};

	pgq_require_superuser("change cluster-wide settings");
	pgq_require_leader(&view);
	if (!PG_ARGISNULL(1))
		setting.value = text_to_cstring(PG_GETARG_TEXT_PP(1));
	if (!PG_ARGISNULL(2))
	{
		setting.member = text_to_cstring(PG_GETARG_TEXT_PP(2));
		/* A reset may name a member that has already been removed. */
		if (setting.value != NULL)
			(void) pgq_require_member(&view, setting.member);
	}
	require_setting_allowed(&setting);

	/*
	 * Validate a new value now if it applies to this server.  The effect of a reset depends on the
	 * other changes in the transaction, so canary.c validates that at commit.
	 */
	if (setting.value != NULL &&
		(setting.member[0] == '\0' ||
		 strcmp(setting.member, GetConfigOption("quorum.node_name", false, false)) == 0))
		pgq_settings_require_startable_with_changes(list_make1(&setting));
	pgq_broadcast_mark_xact_changes_config();
	store_setting_row(&setting);
	PG_RETURN_VOID();
}

/*
 * Trigger function quorum.skip_loaded(): keep rows from other clusters out of the tables whose
 * contents are distributed to all members, such as quorum.setting_values.
 *
 * We assume that a row not written by one of our SQL functions comes from another cluster, through
 * a dump or a subscription.  Such rows are skipped with a NOTICE, because an error would stop a
 * subscription permanently.  A direct UPDATE raises an error, so that even a role with BYPASSRLS
 * cannot avoid the checks in settings_set() and hba_add().  A direct DELETE is allowed.
 *
 * On quorum.restart_steps and quorum.rotation the trigger is ENABLE REPLICA, and filters only
 * changes from subscriptions.
 */
Datum
pgq_skip_loaded(PG_FUNCTION_ARGS)
{
	const TriggerData *trigger = (const TriggerData *) fcinfo->context;
	bool		is_update;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_BEFORE(trigger->tg_event))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("quorum.skip_loaded() can only be called by triggers of the pg_quorum extension")));
	is_update = TRIGGER_FIRED_BY_UPDATE(trigger->tg_event);
	if (pgq_broadcast_xact_changes_config() ||
		(!IsLogicalWorker() && (TRIGGER_FIRED_BY_DELETE(trigger->tg_event) ||
								trigger->tg_trigger->tgenabled == TRIGGER_FIRES_ON_REPLICA)))
		PG_RETURN_POINTER(is_update ? trigger->tg_newtuple : trigger->tg_trigtuple);
	if (is_update && !IsLogicalWorker())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the tables of cluster-wide settings and access rules cannot be modified directly"),
				 errhint("Use \"pg_quorum settings\" or \"pg_quorum hba\".")));
	ereport(NOTICE,
			(errmsg("skipping a cluster-wide setting or access rule that was copied from another cluster"),
			 errhint("Rows that arrive from a dump or through logical replication are not "
					 "applied. If this cluster needs the setting or rule, add it with "
					 "\"pg_quorum settings\" or \"pg_quorum hba\".")));
	PG_RETURN_POINTER(NULL);
}

/*
 * Return PostgreSQL's spelling of a parameter name, for example "TimeZone" for "timezone".  An
 * unknown name is returned unchanged.
 */
static const char *
canonical_setting_name(const char *name)
{
	const char *proper = NULL;

	(void) GetConfigOptionByName(name, &proper, true);
	return proper != NULL ? proper : name;
}

/*
 * Insert or update the setting's row in quorum.setting_values, or delete it if the value is NULL.
 * Raises an error if there is no row to delete.
 *
 * We lock the table to serialize writers.  Each commit sends the whole table to all members, so
 * concurrent writers would overwrite each other's changes there.
 */
static void
store_setting_row(const PgqBroadcastItem *setting)
{
	static const char set[] =
		"INSERT INTO quorum.setting_values AS s (name, member, version, value, changed_at, changed_by)"
		" VALUES ($1, $2, 1, $3, pg_catalog.clock_timestamp(), $4)"
		" ON CONFLICT ON CONSTRAINT setting_values_pkey DO UPDATE SET"
		" version = s.version OPERATOR(pg_catalog.+) 1, value = excluded.value,"
		" changed_at = excluded.changed_at, changed_by = excluded.changed_by";
	static const char reset[] =
		"DELETE FROM quorum.setting_values"
		" WHERE name OPERATOR(pg_catalog.=) $1 AND member OPERATOR(pg_catalog.=) $2";
	Oid			types[] = {TEXTOID, TEXTOID, TEXTOID, TEXTOID};
	Datum		values[] = {CStringGetTextDatum(setting->name),
		CStringGetTextDatum(setting->member),
		setting->value != NULL ? CStringGetTextDatum(setting->value) : (Datum) 0,
	CStringGetTextDatum(pgq_change_author_name())};
	bool		is_set = setting->value != NULL;

	(void) SPI_connect();
	if (SPI_execute("LOCK TABLE quorum.setting_values IN SHARE ROW EXCLUSIVE MODE", false, 0) !=
		SPI_OK_UTILITY)
		elog(ERROR, "could not lock quorum.setting_values");
	if (SPI_execute_with_args(is_set ? set : reset, is_set ? 4 : 2, types, values, NULL, false,
							  0) < 0)
		elog(ERROR, "could not change quorum.setting_values");
	if (SPI_processed == 0)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("there is no cluster-wide setting \"%s\"%s%s", setting->name,
						setting->member[0] != '\0' ? " of member " : "", setting->member),
				 errhint("The view quorum.settings lists the cluster-wide settings.")));
	(void) SPI_finish();
}

/*
 * SQL function quorum.settings_try(names text[], vals text[]).
 *
 * Raise an error if this server could not start with the given settings; nothing is changed.  With
 * empty arrays, run the check that precedes a restart, which also covers the installed binaries.
 */
Datum
pgq_settings_try_all(PG_FUNCTION_ARGS)
{
	char		problem[QUORUM_REASON_SIZE];
	List	   *settings = NIL;
	Datum	   *columns[2];
	bool	   *nulls[2];
	int			counts[2];

	pgq_require_superuser_or_replication(PGQ_TEST_CONFIGURATION);
	for (int i = 0; i < 2; i++)
		deconstruct_array(PG_GETARG_ARRAYTYPE_P(i), TEXTOID, -1, false, TYPALIGN_INT, &columns[i],
						  &nulls[i], &counts[i]);
	if (counts[0] != counts[1])
		ereport(ERROR,
				(errcode(ERRCODE_ARRAY_SUBSCRIPT_ERROR),
				 errmsg("number of parameter names (%d) does not match number of values (%d)", counts[0], counts[1])));
	for (int i = 0; i < counts[0]; i++)
	{
		PgqBroadcastItem *setting = palloc0(sizeof(PgqBroadcastItem));

		if (nulls[0][i] || nulls[1][i])
			continue;
		setting->name = canonical_setting_name(TextDatumGetCString(columns[0][i]));
		setting->value = TextDatumGetCString(columns[1][i]);
		require_setting_allowed(setting);
		settings = lappend(settings, setting);
	}

	/* The test is that of a member, which an ordinary server would fail for other reasons. */
	if (settings != NIL && pgq_shared == NULL)
		pgq_require_worker();
	if (settings != NIL)
		pgq_settings_require_startable_with_changes(settings);
	else if (!pgq_local_probe_can_restart(problem))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server would fail to start after a restart"),
				 errdetail("%s.", problem)));
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.get_setting_state(name text, value text).
 *
 * Return "applied", "needs restart", "overridden" or "differs", according to whether the value is
 * in effect on this server.  We compare with the configuration files, because the session's value
 * may come from a per-role setting.
 */
Datum
pgq_setting_state(PG_FUNCTION_ARGS)
{
	const char *name = text_to_cstring(PG_GETARG_TEXT_PP(0));
	const char *wanted = text_to_cstring(PG_GETARG_TEXT_PP(1));
	const struct config_generic *guc = pgq_find_setting(name);
	const char *file_value = pgq_config_find_value(pgq_config_read_files(), name);
	const char *remedy;

	if (pgq_settings_find_override(name, wanted, &remedy) != NULL)
		PG_RETURN_TEXT_P(cstring_to_text("overridden"));
	if (file_value == NULL || !pgq_config_values_equal(name, file_value, wanted))
		PG_RETURN_TEXT_P(cstring_to_text("differs"));
	if (guc != NULL && guc->context == PGC_POSTMASTER &&
		!pgq_config_values_equal(name, GetConfigOption(name, false, false), wanted))
		PG_RETURN_TEXT_P(cstring_to_text("needs restart"));
	PG_RETURN_TEXT_P(cstring_to_text("applied"));
}
