/*
 * upgrade_checks.h
 *	  What a change to another major release of PostgreSQL needs, and whether it is there.
 */
#ifndef PGQ_UPGRADE_CHECKS_H
#define PGQ_UPGRADE_CHECKS_H

#include "bin/base/check_output.h"
#include "bin/host/local.h"

/* More are not compared while clients wait (large_objects.c): a row if the database has them. */
#define TOO_MANY_LARGE_OBJECTS_SQL \
"SELECT pg_catalog.pg_size_pretty(size) FROM" \
" pg_catalog.pg_relation_size('pg_catalog.pg_largeobject') AS size WHERE size > 100 * 1024 * 1024"

/* Without what this command has made (replica_identity.c, ddl_replication.c); and those that work. */
#define FROM_USER_EVENT_TRIGGERS \
" FROM pg_catalog.pg_event_trigger JOIN pg_catalog.pg_proc p ON p.oid = evtfoid" \
" WHERE p.pronamespace IS DISTINCT FROM pg_catalog.to_regnamespace('quorum_upgrade')"
#define FROM_ENABLED_EVENT_TRIGGERS	FROM_USER_EVENT_TRIGGERS " AND evtenabled <> 'D'"

typedef struct UpgradeEnv
{
	int			new_version;		/* --to */
	const char *new_bindir;			/* of its programs on this host; NULL = not found */
	LocalServer old_server;			/* the member on this host; directory NULL = none was named */
	const char *new_pgdata;			/* --new-pgdata; NULL = beside it */
	bool		in_place;		/* no copy: the server of this host itself (in_place.c) */
	const char *conninfo;		/* leads to the leader */
	PGconn	   *leader;
	bool		icu_version_differs;		/* the new release sorts with another version: collations.c */
	bool		has_equality_fallback;		/* the leader's library does types without an operator */
	int			timeout_ms;
	CheckCounts		report;
} UpgradeEnv;

#define EXTENSION_SCHEMAS_SQL \
"SELECT d.objid FROM pg_depend d" \
" JOIN pg_extension e ON e.oid = d.refobjid WHERE d.classid = 'pg_namespace'::regclass" \
" AND d.refclassid = 'pg_extension'::regclass AND d.deptype = 'e' AND e.extname = 'pg_quorum'"

/* Those of the extension are another cluster's business, and some are made for an upgrade. */
#define IS_USER_RELATION \
"c.oid >= 16384 AND c.relnamespace NOT IN (" EXTENSION_SCHEMAS_SQL ")" \
" AND c.relnamespace IS DISTINCT FROM pg_catalog.to_regnamespace('quorum_upgrade')"

/*
 * Tables of users' whose rows logical replication cannot find by a key.  One that is DEFERRABLE is
 * none for it, and so is an index that has been dropped since it was chosen.
 */
#define KEYLESS_TABLES_SQL \
"SELECT c.oid FROM pg_class c WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND " IS_USER_RELATION \
" AND c.relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid" \
"  AND (c.relreplident = 'i' AND i.indisreplident OR" \
"   c.relreplident = 'd' AND i.indisprimary AND i.indimmediate))"

/* Tables whose owner does not see every row, or may not write to them. */
#define OR_OWNER_LACKS(what) \
"OR NOT pg_catalog.has_table_privilege(c.relowner, c.oid, '" what "')"
#define RESTRICTED_OWNER_TABLES_SQL \
"SELECT c.oid FROM pg_catalog.pg_class c WHERE c.relkind IN ('r', 'p') AND " IS_USER_RELATION \
" AND (c.relforcerowsecurity AND c.relrowsecurity OR c.relacl IS NOT NULL AND (false " \
OR_OWNER_LACKS("SELECT") OR_OWNER_LACKS("INSERT") OR_OWNER_LACKS("UPDATE") OR_OWNER_LACKS("DELETE") \
OR_OWNER_LACKS("TRUNCATE") "))"

/*
 * Generated columns of tables whose rows replication finds by them.  Rows are sent without these
 * columns, so an UPDATE or DELETE of a row with such a key could not be carried out.
 */
#define GENERATED_COLUMNS_SQL \
"SELECT DISTINCT pg_catalog.format('%s.%I', a.attrelid::pg_catalog.regclass, a.attname)" \
" FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_class c ON c.oid = a.attrelid" \
" WHERE a.attgenerated <> '' AND NOT a.attisdropped AND c.relkind = 'r' AND c.relpersistence = 'p' AND " IS_USER_RELATION
#define GENERATED_KEY_COLUMNS_SQL \
GENERATED_COLUMNS_SQL " AND EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = c.oid AND a.attnum = ANY (i.indkey)" \
" AND (c.relreplident = 'i' AND i.indisreplident OR c.relreplident <> 'i' AND i.indisprimary))"

/*
 * A table without a key is known by all of its columns.  From 18 on UPDATE and DELETE fail there
 * unless the generated ones are sent as well, and no subscriber takes these.
 */
#define GENERATED_IDENTITY_CHECK_VERSION 18
#define GENERATED_KEYLESS_COLUMNS_SQL GENERATED_COLUMNS_SQL " AND (c.relreplident = 'f' OR c.oid IN (" KEYLESS_TABLES_SQL "))"

/* Indexes of the database, by name, whose order is that of ICU. */
#define ICU_INDEXES_SQL \
"SELECT i.indexrelid::pg_catalog.regclass::text FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid" \
" WHERE c.relkind = 'i' AND EXISTS (SELECT FROM pg_catalog.unnest(i.indcollation) AS k (id)" \
"  JOIN pg_catalog.pg_collation l ON l.oid = k.id WHERE l.collprovider = 'i' OR l.collprovider = 'd' AND 'i' ="  \
"   (SELECT datlocprovider FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database()))"

/*
 * superuser_session.c: options of a superuser's session in which no trigger of users works, not even at the
 * login.  It may forbid changes of the schema, need a search_path, or write to a table.
 */
extern const char *no_triggers_session_options(int version);
extern PGconn *old_cluster_connect_for_checks(const UpgradeEnv *env, const char *database);

/* database_check.c: what neither pg_upgrade nor logical replication takes along. */
extern void upgrade_check_databases(UpgradeEnv *env);

/* target_version.c: finds the new release on this host, and has it look at the settings and the data. */
extern bool upgrade_find_new_bindir(UpgradeEnv *env, const char *given);
extern void upgrade_check_new_version(UpgradeEnv *env);

/* An empty data directory of the new release that pg_upgrade takes: row of initdb_params_sql. */
extern const char initdb_params_sql[];
extern bool new_version_initdb(const UpgradeEnv *env, const char *directory, const PGresult *row);
extern bool new_version_has_setting(const UpgradeEnv *env, const char *name);

/* pg_upgrade into that directory: NULL when it succeeds, else what it says. */
extern char *pg_upgrade_run_collect_errors(const char *const *arguments, const char *directory,
							   const char *options);

/*
 * test_start.c: whether the new release has the libraries that are preloaded, and starts as it
 * will be configured. Both need an empty data directory of it.
 */
extern bool upgrade_check_preload_libraries(UpgradeEnv *env, const char *directory);
extern void upgrade_check_server_starts(UpgradeEnv *env, const char *directory, const char *sockets,
							const char *owner);

/* service_switch.c: whether the new server can have its place among those that Debian starts. */
extern void upgrade_check_service(UpgradeEnv *env);

/* work_directories.c: room for a second copy, beside a server that goes on. */
extern void upgrade_check_disk_and_memory(UpgradeEnv *env);

#endif							/* PGQ_UPGRADE_CHECKS_H */
