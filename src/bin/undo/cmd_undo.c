/*
 * cmd_undo.c
 *	  pg_quorum undo: list accidental drops and deletions, and restore the lost data.
 *
 * This file parses the options and finds a source that still has the data: a delayed standby, or a
 * restored backup (undo_from_backup.c).  accident_list.c implements --list, and restore_objects.c
 * copies the data back.
 */
#include "undo.h"

#include "bin/base/token.h"
#include "bin/cluster/leader_connection.h"
#include "bin/host/member_config_files.h"

static const char help[] =
"pg_quorum undo: recover data as it was before an accidental change.\n\n"
"Usage:\n  pg_quorum undo --list [--rows=NUMBER] [connection options]\n"
"  pg_quorum undo --table=SCHEMA.TABLE --before=TIME|TRANSACTION [--as=NAME]\n"
"                 [connection options]\n"
"  pg_quorum undo --schema=SCHEMA --before=TIME|TRANSACTION [--as=NAME]\n"
"                 [connection options]\n"
"  pg_quorum undo --query=QUERY --before=TIME|TRANSACTION --as=SCHEMA.TABLE\n"
"                 [connection options]\n\n"
"The command needs a delayed standby (see \"join --delay\") or a backup.\n\n"
"      --list             list drops, truncations, and bulk deletes and updates\n"
"      --rows=NUMBER      list changes of at least NUMBER rows in one transaction\n"
"                         (default: 1000)\n"
"      --table=SCHEMA.TABLE  recover this table into a new table\n"
"      --schema=SCHEMA    recover all tables of this schema into a new schema\n"
"      --query=QUERY      run QUERY on the old data, and store the result in a new table;\n"
"                         table names must be schema-qualified\n"
"      --before=TIME      recover the data as of this time: \"10:42\", \"2 hours\" (ago) or\n"
"                         \"2026-12-21 22:00\"\n"
"      --before=TRANSACTION  recover the data as it was before this transaction from --list\n"
"      --as=[SCHEMA.]NAME name of the new table or schema (default: the old name with the\n"
"                         suffix _before; a table stays in its schema)\n\n"
"Without a delayed standby:\n"
"      --restored=DIRECTORY  directory with a base backup that was restored for this purpose\n"
"      --from=COMMAND     restore_command that fetches WAL from the archive (default: the\n"
"                         one that the backup tool configured)\n\n"
COMMON_HELP
"\n-d names the database, unless --table has the form DATABASE.SCHEMA.TABLE, as in --list.\n"
"All forms except --list need a superuser.\n\n"
"Exit codes: 0 success, 1 failed, 2 no leader, 3 no member reachable, 4 invalid options.\n";

/*
 * Print the connection error of each unreachable learner, since any of them may be a delayed
 * standby.  Returns a hint for the user, as a format string that may contain one %s for the program
 * name.
 */
static const char *
report_unreachable_learners(const Survey *survey)
{
	const char *hint = "Restore a backup into an empty directory, and use --restored=DIRECTORY. "
					   "For the future, create a delayed standby with \"%s join --delay=6h\".";
	bool		denied = false;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member->endpoint != NULL || member->error == NULL || strcmp(member->kind, "learner") != 0)
			continue;
		pg_log_error_detail("\"%s\": %s", member->name, member->error);
		if (!denied)
			hint = "If this is a delayed standby, start it: it still has the lost data. Otherwise "
				   "restore a backup into an empty directory, and use --restored=DIRECTORY.";
		if (member->denied && strstr(member->error, "pg_hba.conf") != NULL)
			hint = "Add a rule for this role and host to pg_hba.conf of that member, before the other "
				   "rules, and reload it.";
		else if (member->denied)
			hint = "A delayed standby still has the roles and passwords of the time up to which it "
				   "has replayed. Use a role and password that were valid then.";
		denied |= member->denied;
	}
	return hint;
}

/* Return the member's replay LSN as a number, or 0 if the query fails. */
static double
query_replay_lsn(const Member *member)
{
	const char *lsn = sql_get_value(member->endpoint->conn, "SELECT pg_catalog.pg_last_wal_replay_lsn() - '0/0'");

	return lsn != NULL ? atof(lsn) : 0;
}

/*
 * Among the delayed standbys not tried yet, return the one that has replayed the least WAL and so
 * has the oldest data.  Returns NULL if there is none.
 */
static const Member *
choose_delayed_standby(const Survey *survey, const bool *tried)
{
	const Member *standby = NULL;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (!tried[i] && member_query_is_delayed(survey, member) &&
			(standby == NULL || query_replay_lsn(member) < query_replay_lsn(standby)))
			standby = member;
	}
	return standby;
}

/*
 * Return true if tables can be restored on this leader; otherwise print an error.  A major upgrade
 * makes the old cluster read-only, and clients would not see a table restored there anyway.
 */
static bool
leader_is_writable(PGconn *leader)
{
	char	   *read_only = sql_get_value(leader, "SELECT pg_catalog.current_setting("
										  "'default_transaction_read_only')::pg_catalog.bool");

	if (is_true(read_only))
		return refuse("cannot recover rows here: a major upgrade is in progress, and clients write to another cluster", NULL);
	return read_only != NULL;
}

/*
 * Connect to the leader, in the database to restore into.  If that fails, try "postgres": the first
 * database might have been dropped or be closed to this role, and --list does not need it.
 */
static PGconn *
connect_to_leader(const Undo *undo)
{
	const char *database = undo_target_database(undo);
	PGconn	   *leader =
		leader_connect_database(undo->leader_conninfo, database, STATEMENT_TIMEOUT_MS);

	return leader != NULL || strcmp(database, "postgres") == 0 ? leader :
		leader_connect_database(undo->leader_conninfo, "postgres", STATEMENT_TIMEOUT_MS);
}

/*
 * Return true if the leader is reachable and writable.  If it is read-only, print how to get the
 * data from the standby manually.
 */
static bool
check_restore_target(const Undo *undo, const Member *standby)
{
	PGconn	   *leader = connect_to_leader(undo);
	bool		wanted = leader != NULL && leader_is_writable(leader);

	PQfinish(leader);
	if (leader == NULL || wanted)
		return wanted;
	if (undo->query != NULL)
		pg_log_error_hint("Member \"%s\" still has the old data. Run the query directly on port %s of %s.", standby->name,
						  standby->pg_port, standby->host);
	else
		pg_log_error_hint("Member \"%s\" still has the old data. To recover the rows, copy the %s from that "
						  "member with pg_dump -h %s -p %s %s '%s' DATABASE | psql -h LEADER DATABASE, where "
						  "LEADER is the leader of the cluster that accepts writes.", standby->name,
						  undo->table != NULL ? "table" : "schema", standby->host, standby->pg_port,
						  undo->table != NULL ? "-t" : "-n",
						  undo->table != NULL ? undo->table : undo->schema);
	return false;
}

/*
 * Run --list, or restore the requested data, using one delayed standby.  Returns an exit code, or
 * UNDO_TRY_NEXT_STANDBY if that standby lacks the required WAL.
 */
static int
undo_from_standby(Undo *undo, const Member *standby)
{
	int			code = EXIT_DEGRADED;

	undo->source_name = standby->name;
	undo->extension_db = PQdb(standby->endpoint->conn);
	undo->source_conninfo = build_named_member_conninfo(&undo->common, standby->name, &code);
	if (undo->source_conninfo == NULL)
		return code;
	if (undo->list)
		return undo_print_unreplayed_accidents(undo, standby->endpoint->conn);
	undo->leader_conninfo = leader_conninfo(&undo->common, &code);
	if (undo->leader_conninfo == NULL)
		return code;
	return check_restore_target(undo, standby) ?
		undo_restore_objects_under_new_name(undo) : EXIT_DEGRADED;
}

/*
 * Run --list, or restore the requested data, using the backup given with --restored.  Returns an
 * exit code.
 */
static int
undo_from_backup(Undo *undo)
{
	int			code = EXIT_DEGRADED;
	PGconn	   *leader;
	PGconn	   *standby;

	token_keep_if_root(undo->common.token);
	continue_as_owner("undo", undo->restored.directory, NULL);
	undo->leader_conninfo = leader_conninfo(&undo->common, &code);
	if (undo->leader_conninfo == NULL)
		return code;
	leader = connect_to_leader(undo);
	if (leader != NULL && !undo->list && !leader_is_writable(leader))
	{
		pg_log_error_hint("Instead of -D, use -h with a server of the cluster that accepts writes.");
		return EXIT_DEGRADED;
	}
	standby = leader != NULL ? undo_start_backup_as_delayed_standby(undo, leader) : NULL;
	PQfinish(leader);
	code = EXIT_DEGRADED;
	if (standby != NULL)
	{
		undo->source_name = undo->restored.directory;
		undo->extension_db = PQdb(standby);
		code = undo->list ? undo_print_unreplayed_accidents(undo, standby) :
			undo_restore_objects_under_new_name(undo);
		if (code == UNDO_TRY_NEXT_STANDBY)
			code = EXIT_DEGRADED;
	}
	undo_stop_backup_server(undo);
	return interrupted() ? EXIT_INTERRUPTED : code;
}

/*
 * Replace the -D option with the hosts and ports of all members, so that we connect to them as the
 * role given with -U.  With -D we would connect as the replication role.  After a change of that
 * role's password, a delayed standby rejects it until the change is replayed, which can take hours.
 */
static void
use_member_addresses(CommonOptions *common)
{
	static const char *const kept[][2] = {{"sslmode", "PGSSLMODE"}, {"sslrootcert", "PGSSLROOTCERT"}};
	CommonOptions lookup = {.directory = common->directory, .timeout = common->timeout};
	Survey	   *survey = survey_collect_or_exit(&lookup);
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member->pg_port == NULL || strcmp(member->kind, "witness") == 0)
			continue;
		appendPQExpBuffer(hosts, "%s%s", hosts->len > 0 ? "," : "", member->host);
		appendPQExpBuffer(ports, "%s%s", ports->len > 0 ? "," : "", member->pg_port);
	}
	for (size_t i = 0; i < lengthof(kept); i++)
	{
		if (connspec_get_option(survey->spec, kept[i][0]) != NULL)
			setenv(kept[i][1], connspec_get_option(survey->spec, kept[i][0]), 1);
	}
	endpoints_disconnect_and_clear(&survey->endpoints);
	common->directory = NULL;
	common->host = hosts->data;
	common->port = ports->data;
}

/* Try the delayed standbys in turn until one has the required WAL.  Returns an exit code. */
static int
undo_from_delayed_standbys(Undo *undo)
{
	CommonOptions lookup;
	Survey	   *survey;
	const Member *standby;
	bool		tried[MEMBERS_MAX] = {false};
	int			code = UNDO_TRY_NEXT_STANDBY;

	if (role_needs_tcp_connection(&undo->common))
		use_member_addresses(&undo->common);
	lookup = undo->common;

	/*
	 * Ignore a plain database name when surveying the cluster.  It names the table's database, and
	 * the extension may be in another.
	 */
	if (lookup.dbname != NULL && strchr(lookup.dbname, '=') == NULL &&
		strchr(lookup.dbname, '/') == NULL)
		lookup.dbname = NULL;
	if (lookup.directory != NULL)
		lookup.username = NULL;
	survey = survey_collect_or_exit(&lookup);
	standby = choose_delayed_standby(survey, tried);
	if (standby == NULL)
	{
		pg_log_error("no delayed standby is reachable");
		pg_log_error_hint(report_unreachable_learners(survey), progname);
	}
	for (; standby != NULL && code == UNDO_TRY_NEXT_STANDBY;
		 standby = choose_delayed_standby(survey, tried))
	{
		tried[standby - survey->members] = true;
		code = undo_from_standby(undo, standby);
	}
	return code == UNDO_TRY_NEXT_STANDBY ? EXIT_DEGRADED : code;
}

/*
 * Run "pg_quorum undo" and return its exit code.
 */
int
cmd_undo(int argc, char **argv)
{
	Undo		undo = {.rows = "1000"};
	int			wanted;
	const Option options[] = {
		FLAG("list", 0, &undo.list),
		TEXT("rows", 0, &undo.rows),
		TEXT_ONCE("table", 0, &undo.table),
		TEXT_ONCE("schema", 0, &undo.schema),
		TEXT_ONCE("query", 0, &undo.query),
		TEXT("before", 0, &undo.before),
		TEXT("as", 0, &undo.as),
		DIRECTORY("restored", 0, &undo.restored.directory),
		CUSTOM_OPTION("from", 0, option_set_restore_command, &undo.restore_command),
		COMMON_OPTIONS(&undo.common),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, 0);
	wanted = (undo.table != NULL) + (undo.schema != NULL) + (undo.query != NULL);
	if (undo.list ? wanted != 0 || undo.before != NULL : wanted != 1 || undo.before == NULL)
		return refuse_usage(argv[0], "invalid combination of options",
							"To list changes, use --list. To recover rows, use --before instead, with "
							"exactly one of --table, --schema and --query.");
	if (undo.query != NULL && undo.as == NULL)
		return refuse_usage(argv[0], "--query needs a name for the new table",
							"Use --as=SCHEMA.TABLE.");
	if (undo.rows[0] == '\0' || strspn(undo.rows, "0123456789") != strlen(undo.rows) ||
		strlen(undo.rows) > 18)
		return refuse_usage(argv[0], "invalid value \"%s\" for --rows: a whole number is required",
							NULL, undo.rows);
	return undo.restored.directory != NULL ? undo_from_backup(&undo) :
		undo_from_delayed_standbys(&undo);
}
