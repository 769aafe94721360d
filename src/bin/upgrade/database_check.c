/*
 * database_check.c
 *	  What in the databases stands in the way of another major release, or does not come along.
 *
 * Whoever owns a database may be a stranger: only catalogs are read, with an empty search_path.
 * What pg_upgrade would refuse is not repeated here: it is asked itself (target_version.c).
 */
#include "upgrade_checks.h"

#include "bin/cluster/leader.h"

#define NAMES_MAX	"5"			/* as many are named, the others are counted */

typedef enum Weight
{
	NOTED,						/* to be thought of on the way */
	WARNED,						/* needs a decision before */
	REFUSED,					/* the change would fail */
	SETTING						/* it would, too: each line has NAME=VALUE for "settings" behind a tab */
} Weight;

/* The statement gives one line of text for each thing that was found. */
typedef struct Question
{
	Weight		weight;
	const char *what;			/* before the names */
	const char *hint;
	const char *sql;
} Question;

/*
 * Without a key a row is found by comparing all of its columns, for which their types need an
 * operator class: so does each part of an array, a domain and a composite type.  An owner may have
 * chosen that, as readers of changes like to have the whole row.  Some types have none, and
 * replication finds their values all the same (src/features/upgrade/keyless_tables.c).
 */
#define COMPARABLE	" AND a.atttypid <> ALL ('{json,point,lseg,path,box,polygon,line,circle}'::regtype[])"

#define NOT_COMPARABLE(but) \
"WITH RECURSIVE part (relation, name, type) AS (" \
" SELECT a.attrelid, a.attname, a.atttypid FROM pg_attribute a WHERE a.attnum > 0" \
"  AND NOT a.attisdropped AND a.attgenerated = ''" but " AND a.attrelid IN (" KEYLESS \
"  UNION SELECT c.oid FROM pg_class c WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND c.relreplident = 'f' AND " OF_USERS \
"   AND NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary AND i.indimmediate))" \
" UNION" \
" SELECT p.relation, p.name, inner_type FROM part p JOIN pg_type t ON t.oid = p.type," \
" LATERAL (SELECT t.typbasetype WHERE t.typtype = 'd'" \
"  UNION ALL SELECT t.typelem WHERE t.typcategory = 'A' AND t.typelem <> 0" \
"  UNION ALL SELECT a.atttypid FROM pg_attribute a WHERE t.typtype = 'c'" \
"   AND a.attrelid = t.typrelid AND a.attnum > 0 AND NOT a.attisdropped) AS x (inner_type))" \
" SELECT DISTINCT format('%s.%I (%s)', p.relation::regclass, p.name, t.oid::regtype)" \
" FROM part p JOIN pg_type t ON t.oid = p.type WHERE t.typtype = 'b' AND t.typcategory <> 'A'" \
" AND NOT EXISTS (SELECT FROM pg_opclass o JOIN pg_am m ON m.oid = o.opcmethod" \
"  WHERE o.opcdefault AND m.amname IN ('btree', 'hash') AND (o.opcintype = t.oid OR o.opcintype IN" \
"   (SELECT k.casttarget FROM pg_cast k WHERE k.castsource = t.oid AND k.castmethod = 'b'" \
"    AND k.castcontext = 'i')))"

/* Functions that PostgreSQL calls when it writes to a table: p, and the name of the table. */
#define CALLED_BY_TABLES \
"SELECT DISTINCT c.oid::regclass::text FROM pg_class c JOIN pg_roles r ON r.oid = c.relowner, LATERAL (" \
" SELECT 'pg_constraint'::regclass, k.oid FROM pg_constraint k WHERE k.conrelid = c.oid OR k.contypid IN" \
"  (SELECT a.atttypid FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND a.atttypid <> 0)" \
" UNION ALL SELECT 'pg_attrdef'::regclass, a.oid FROM pg_attrdef a WHERE a.adrelid = c.oid" \
" UNION ALL SELECT 'pg_class'::regclass, i.indexrelid FROM pg_index i WHERE i.indrelid = c.oid" \
" UNION ALL SELECT 'pg_trigger'::regclass, t.oid FROM pg_trigger t WHERE t.tgrelid = c.oid" \
"  AND t.tgenabled IN ('A', 'R')) AS part (class, id)" \
" JOIN pg_depend d ON d.classid = part.class AND d.objid = part.id" \
" LEFT JOIN pg_operator o ON d.refclassid = 'pg_operator'::regclass AND o.oid = d.refobjid" \
" JOIN pg_proc p ON p.oid = o.oprcode OR d.refclassid = 'pg_proc'::regclass AND p.oid = d.refobjid" \
" JOIN pg_roles w ON w.oid = p.proowner" \
" WHERE c.relkind IN ('r', 'p') AND " OF_USERS

/*
 * Where the old release follows after the change, its worker runs what belongs to a table as the
 * superuser that has made the subscription: before 16 PostgreSQL does not become the owner.  Later
 * ones do that as well, but not in every database (physical_copy.c).
 */
#define RUN_AS_SUPERUSER \
CALLED_BY_TABLES " AND NOT r.rolsuper AND NOT w.rolsuper" \
" AND (current_setting('server_version_num')::int4 < 160000 OR EXISTS (" LIMITED_OWNERS "))"

/* That worker has an empty search_path.  Those of an extension are made for any. */
#define WITHOUT_PATH \
CALLED_BY_TABLES " AND part.class <> 'pg_trigger'::regclass AND p.oid >= 16384 AND p.prosqlbody IS NULL" \
" AND p.prolang IN (SELECT oid FROM pg_language WHERE lanname IN ('sql', 'plpgsql'))" \
" AND NOT EXISTS (SELECT FROM unnest(p.proconfig) AS one WHERE one ~ '^search_path=')" \
" AND NOT EXISTS (SELECT FROM pg_depend e WHERE e.classid = 'pg_proc'::regclass AND e.objid = p.oid AND e.deptype = 'e')"

/*
 * A subscription, its copy of tables, and pg_dump lock each table until their transaction ends.
 * This is how many locks PostgreSQL keeps room for (InitLocks).
 */
#define MORE_THAN_LOCKS \
"SELECT format(E'%s tables, max_locks_per_transaction = %s, at least %s\\tmax_locks_per_transaction=%3$s'," \
"  tables, locks, tables / sessions + 1)" \
" FROM (SELECT count(*) AS tables FROM pg_class c WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't') AS c," \
" (SELECT current_setting('max_locks_per_transaction')::int8 AS locks, (sum(setting::int8) + 1)::int8 AS sessions FROM pg_settings" \
"  WHERE name IN ('max_connections', 'autovacuum_max_workers', 'max_worker_processes', 'max_wal_senders'," \
"   'max_prepared_transactions')) AS s WHERE tables > locks * sessions"

static const Question of_database_to_18[] = {
	{REFUSED, "generated columns in tables without a primary key, or with REPLICA IDENTITY FULL",
		"from PostgreSQL 18 on UPDATE and DELETE would fail there: give each table a key and REPLICA IDENTITY DEFAULT, "
		"or use --in-place",
	GENERATED_WITHOUT_KEY},
};

/* In a cluster that runs 1.2, and in later ones. */
#define INCOMPARABLE(but) \
	{REFUSED, "columns that cannot be compared, in tables without a primary key", \
		"replication would end at the first UPDATE or DELETE there: give each table a primary key", \
	NOT_COMPARABLE(but)}
static const Question incomparable[] = {INCOMPARABLE(""), INCOMPARABLE(COMPARABLE)};

static const char compares_question[] =
"SELECT pg_catalog.string_to_array(pg_catalog.substring(quorum.library_version(), '^[0-9]+[.][0-9]+'), '.')"
"::pg_catalog.int4[] OPERATOR(pg_catalog.>=) '{1,3}'";

static const Question of_database[] = {
	{REFUSED, "generated columns in a key",
		"they are not replicated, so UPDATE and DELETE would fail there: give each table a key of other columns, or use --in-place",
	GENERATED_KEYS},
	{WARNED, "tables without a primary key",
		"they get REPLICA IDENTITY FULL, so UPDATE and DELETE write more WAL, and the other release reads "
		"the whole table for each row: a key avoids both",
	"SELECT k.oid::regclass::text FROM (" KEYLESS ") k"},
	{WARNED, "tables that run functions of roles without superuser rights, for a check, an index or a trigger",
		"the release that follows runs these as a superuser: trust the owners, or use --in-place",
	RUN_AS_SUPERUSER},
	{WARNED, "tables that run functions without a search_path of their own, for a check or an index",
		"rows are replicated with an empty one, and would not arrive if a function needs it: ALTER FUNCTION … SET search_path",
	WITHOUT_PATH},
	{WARNED, "domains with a constraint that is NOT VALID",
		"replication would end at an UPDATE of a row that breaks it: correct these rows, and ALTER DOMAIN … VALIDATE CONSTRAINT",
		"SELECT format('%s (%I)', contypid::regtype, conname) FROM pg_constraint"
	" WHERE contypid <> 0 AND NOT convalidated"},
	{WARNED, "columns with numbers of transactions or positions in the WAL",
		"after the way back they are lower than before it: programs that continue behind such a number may miss rows then",
		"SELECT format('%s.%I', c.oid::regclass, a.attname) FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid"
		" LEFT JOIN pg_attrdef f ON f.adrelid = c.oid AND f.adnum = a.attnum WHERE c.relkind IN ('r', 'p') AND " OF_USERS
		" AND a.attnum > 0 AND NOT a.attisdropped AND (a.atttypid IN ('xid'::regtype, 'xid8'::regtype, 'pg_snapshot'::regtype,"
		"  'txid_snapshot'::regtype, 'pg_lsn'::regtype) OR pg_get_expr(f.adbin, f.adrelid) ~"
	"  'txid_current|pg_current_(xact_id|snapshot|wal)')"},
	{REFUSED, "extensions that make tables without a command", "the copy would not have these tables: use --in-place",
	"SELECT extname::text FROM pg_extension WHERE extname = 'timescaledb'"},
	{SETTING, "more tables than can be locked at a time",
		"changes that with a restart of each member",
	MORE_THAN_LOCKS},
	{REFUSED, "more large objects than can be copied while clients wait",
		"use --in-place, or VACUUM FULL pg_largeobject if most of them are deleted",
	MANY_LARGE_OBJECTS},
	{NOTED, "large objects", "the change copies those that are new or different",
	"SELECT oid::text FROM pg_largeobject_metadata"},
	{NOTED, "triggers that work on replicated rows as well", "they work only where clients write",
		"SELECT format('%I on %s', tgname, tgrelid::regclass) FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid"
	" WHERE tgenabled IN ('A', 'R') AND NOT tgisinternal AND " OF_USERS},
	{WARNED, "subscriptions to other servers",
		"before the change disable them, and lead them over: docs/upgrade.md, \"Your own subscriptions\"",
		"SELECT subname::text FROM pg_subscription WHERE subdbid ="
	" (SELECT oid FROM pg_database WHERE datname = current_database())"},
	/* Neither an unlogged nor a partitioned table is in the list that a subscription gets. */
	{WARNED, "tables whose foreign key is in the way of TRUNCATE",
		"replication would end at a TRUNCATE of the table that it refers to: use DELETE there as long as a copy follows",
		"SELECT DISTINCT c.oid::regclass::text FROM pg_constraint k JOIN pg_class c ON c.oid = k.conrelid"
		" JOIN pg_class r ON r.oid = k.confrelid WHERE k.contype = 'f' AND k.conparentid = 0 AND (c.relkind = 'p'"
	" AND r.relkind = 'p' OR c.relpersistence = 'u' AND r.relpersistence = 'p') AND " OF_USERS},
	{NOTED, "unlogged tables", "they are empty after the change, as after a failover",
		"SELECT c.oid::regclass::text FROM pg_class c WHERE c.relkind = 'r' AND c.relpersistence = 'u'"
	" AND " OF_USERS},
	{NOTED, "materialized views", "refresh them after the change",
	"SELECT c.oid::regclass::text FROM pg_class c WHERE c.relkind = 'm' AND " OF_USERS},
};

/* Of a copy, and in place. */
static const Question sorted_by_icu[] = {
	{NOTED, "indexes in an order of ICU, of which the new release has another version", "the copy builds them again",
	SORTED_BY_ICU},
	{WARNED, "indexes in an order of ICU, of which the new release has another version",
		"REINDEX them as soon as it accepts writes: until then queries may miss rows, and a key may come twice",
	SORTED_BY_ICU},
};

#define COLLATIONS \
	{WARNED, "databases with collations of another version of the operating system", \
		"REINDEX what is sorted by them, then ALTER DATABASE … REFRESH COLLATION VERSION", \
		"SELECT datname::text FROM pg_database" \
	" WHERE datcollversion <> pg_database_collation_actual_version(oid)"}

/* Backup tools and pg_receivewal have such slots, and members their own. */
#define PHYSICAL_SLOTS \
	{NOTED, "slots of programs that receive WAL", "they do not come along: begin with a base backup of the new " \
		"cluster, and make new slots there", \
		"SELECT slot_name::text FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary" \
	" AND slot_name !~ '^quorum_([0-9]+|upgrade)$'"}

/* Two clusters must not write into one. */
#define NO_ARCHIVE \
	{WARNED, "the new cluster has no archive", "configure another one for it, and make a base backup", \
		"SELECT format('archive_mode = %s', setting) FROM pg_settings WHERE name = 'archive_mode'" \
	" AND setting <> 'off'"}

#define MD5_PASSWORDS \
	{NOTED, "roles with an MD5 password", "they can connect to PostgreSQL 18, and a later release will not know " \
		"such passwords: set them again", \
	"SELECT rolname::text FROM pg_authid WHERE rolpassword ~ '^md5'"}

/* pg_upgrade takes along whatever replication would not. */
static const Question in_place[] = {
	{WARNED, "logical replication slots", "they do not come along before PostgreSQL 17: their readers "
		"have to begin again",
		"SELECT slot_name::text FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary"
	" AND current_setting('server_version_num')::int4 < 170000"},
	PHYSICAL_SLOTS,
	NO_ARCHIVE,
	MD5_PASSWORDS,
	COLLATIONS,
};

static const Question of_cluster[] = {
	{SETTING, "the setting has to change", "does it with a restart of each member",
		"SELECT format(E'wal_level = %s\\twal_level=logical', setting) FROM pg_settings WHERE name = 'wal_level'"
	" AND setting <> 'logical'"},
	{SETTING, "the setting has to name pg_quorum as well", "changes it without a restart: the copy receives only what "
		"a majority has, so it can continue after a failover",
		"SELECT format(E'output_plugin_libraries = %L\\toutput_plugin_libraries=%s', setting,"
		"  concat_ws(', ', nullif(setting, ''), 'pg_quorum')) FROM pg_settings"
		" WHERE name = 'output_plugin_libraries' AND current_setting('server_version_num')::int4 < 170000"
	" AND NOT 'pg_quorum' = ANY (regexp_split_to_array(setting, '[\", ]+'))"},
	{SETTING, "settings that are too small for so many databases, each of which needs a slot and a worker",
		"changes them with a restart of each member",
		"SELECT format(E'%s = %s, at least %s\\t%1$s=%3$s', name, setting, least) FROM (SELECT count(*) AS n FROM pg_database"
		" WHERE NOT datistemplate AND datallowconn AND datconnlimit <> -2) AS d, LATERAL (VALUES"
		" ('max_replication_slots', n + 1 + (SELECT count(*) FROM pg_replication_slots"
		"  WHERE slot_name !~ '^quorum_(to_[0-9]+_|upgrade$)')),"
		" ('max_wal_senders', n + 2 + (SELECT count(*) FROM pg_stat_replication WHERE usename <> 'quorum_upgrade')),"
		/* one more copies a table; the launcher and the workers of this extension */
		" ('max_logical_replication_workers', n + 1 + (SELECT count(*) FROM pg_subscription"
		"  WHERE subenabled AND subname <> 'quorum_upgrade')),"
		/* from 18 on; for the way back */
		" ('max_active_replication_origins', n + (SELECT count(*) FROM pg_subscription"
		"  WHERE subname <> 'quorum_upgrade')),"
	" ('max_worker_processes', n + 4)) AS v (name, least) JOIN pg_settings USING (name) WHERE setting::int8 < least"},
	{REFUSED, "databases whose CONNECTION LIMIT has no room for the copy", "it reads each database in two sessions:"
		" ALTER DATABASE … CONNECTION LIMIT",
		"SELECT format('%s (%s)', datname, datconnlimit) FROM pg_database d WHERE datallowconn AND NOT datistemplate"
		" AND datconnlimit BETWEEN 0 AND 1 + (SELECT count(*) FROM pg_stat_activity a WHERE a.datid = d.oid"
	"  AND a.backend_type IN ('client backend', 'walsender') AND a.usename <> 'quorum_upgrade')"},
	{REFUSED, "prepared transactions", "a slot waits for their end: COMMIT or ROLLBACK PREPARED",
	"SELECT format('%s since %s', gid, prepared::timestamp(0)) FROM pg_prepared_xacts"},
	{WARNED, "transactions that have been writing for more than a minute", "a slot waits for their end",
		"SELECT format('process %s since %s', pid, xact_start::timestamp(0)) FROM pg_stat_activity"
	" WHERE backend_xid IS NOT NULL AND xact_start < now() - interval '1 minute'"},
	{NOTED, "logical replication slots", "they do not come along: their readers need new ones before "
		"\"pg_quorum upgrade --finish\", and get all changes from the old ones until then",
		"SELECT slot_name::text FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary"
	" AND slot_name !~ '^quorum_to_[0-9]+_'"},
	PHYSICAL_SLOTS,
	NO_ARCHIVE,
	MD5_PASSWORDS,
	COLLATIONS,
	{NOTED, "tablespaces", "each needs a second place, as tables are copied",
	"SELECT spcname::text FROM pg_tablespace WHERE oid >= 16384"},
};

static void
report_found(Major *major, const Question *question, const char *database, const PGresult *rows)
{
	PQExpBuffer names = createPQExpBuffer();
	PQExpBuffer typed = createPQExpBuffer();
	int			others = atoi(PQgetvalue(rows, 0, 0)) - PQntuples(rows);
	bool		sets = question->weight == SETTING;
	char	   *text;

	if (sets)
		appendPQExpBuffer(typed, "\"%s", command_line_for_hint("settings"));
	for (int i = 0; i < PQntuples(rows); i++)
	{
		char	   *found = PQgetvalue(rows, i, 1);
		size_t		length = sets ? strcspn(found, "\t") : strlen(found);

		appendPQExpBuffer(names, "%s%.*s", i > 0 ? ", " : "", (int) length, found);
		if (sets)
			appendPQExpBuffer(typed, " %s", shell_quote_word(found + length + 1));
	}
	if (sets)
		appendPQExpBufferStr(typed, "\" ");
	if (others > 0)
		appendPQExpBuffer(names, " and %d more", others);
	text = psprintf("%s%s%s: %s - %s%s", database != NULL ? database : "",
					database != NULL ? ": " : "", question->what, names->data, typed->data,
					question->hint);
	if (question->weight >= REFUSED)
		FAIL(&major->report, "%s", text);
	else if (question->weight == WARNED)
		WARN(&major->report, "%s", text);
	else
		NOTE("%s", text);
	destroyPQExpBuffer(names);
	destroyPQExpBuffer(typed);
	free(text);
}

static void
ask(Major *major, PGconn *conn, const char *database, const Question *questions, int count)
{
	for (int i = 0; i < count && !interrupted(); i++)
	{
		char	   *sql = psprintf("SELECT count(*) OVER () AS count, which FROM (%s) AS found (which)"
								   " ORDER BY which LIMIT " NAMES_MAX, questions[i].sql);
		PGresult   *rows = query_checked(conn, sql, 0, NULL, major->timeout_ms);

		if (rows == NULL)
			WARN(&major->report, "%s%s%s could not be looked for", database != NULL ? database : "",
				 database != NULL ? ": " : "", questions[i].what);
		else if (PQntuples(rows) > 0)
			report_found(major, &questions[i], database, rows);
		PQclear(rows);
		free(sql);
	}
}

/* Whoever only looks may have no right to.  A copy is made by a superuser, who needs it. */
static void
report_closed(Major *major, const char *database)
{
	const char *super = PQparameterStatus(major->leader, "is_superuser");

	if (super != NULL && strcmp(super, "on") == 0)
		FAIL(&major->report, "%s: the leader lets no superuser into this database from here", database);
	else
		WARN(&major->report, "%s: this database could not be looked at", database);
}

static void
ask_database(Major *major, const char *database)
{
	PGconn	   *conn = major_session(major, database);

	if (conn == NULL)
		report_closed(major, database);
	else
	{
		if (major->other_icu)
			ask(major, conn, database, &sorted_by_icu[major->in_place], 1);
		if (!major->in_place)
		{
			ask(major, conn, database, &incomparable[major->compares], 1);
			ask(major, conn, database, of_database, lengthof(of_database));
		}
		if (!major->in_place && major->release >= GENERATED_WANTED_SINCE)
			ask(major, conn, database, of_database_to_18, lengthof(of_database_to_18));
	}
	PQfinish(conn);
}

void
major_check_databases(Major *major)
{
	PGresult   *databases;

	if (major->in_place)
		ask(major, major->leader, NULL, in_place, lengthof(in_place));
	else
		ask(major, major->leader, NULL, of_cluster, lengthof(of_cluster));
	if (major->in_place && !major->other_icu)
		return;
	major->compares = is_true(query_value(major->leader, compares_question, 0, NULL,
										  major->timeout_ms));
	databases = query_checked(major->leader, "SELECT datname FROM pg_catalog.pg_database"
						 " WHERE datallowconn AND datname <> 'template0' ORDER BY datname",
						 0, NULL, major->timeout_ms);
	for (int i = 0; databases != NULL && i < PQntuples(databases) && !interrupted(); i++)
		ask_database(major, PQgetvalue(databases, i, 0));
	PQclear(databases);
}
