/*
 * upgrade_checks.h
 *	  What a change to another major release of PostgreSQL needs, and whether it is there.
 */
#ifndef PGQ_UPGRADE_CHECKS_H
#define PGQ_UPGRADE_CHECKS_H

#include "bin/base/check_output.h"
#include "bin/host/local.h"

/* More are not compared while clients wait (large_objects.c): a row if the database has them. */
#define MANY_LARGE_OBJECTS \
"SELECT pg_catalog.pg_size_pretty(size) FROM" \
" pg_catalog.pg_relation_size('pg_catalog.pg_largeobject') AS size WHERE size > 100 * 1024 * 1024"

/* Without what this command has made (replica_identity.c, ddl_replication.c); and those that work. */
#define OF_EVENT_TRIGGERS \
" FROM pg_catalog.pg_event_trigger JOIN pg_catalog.pg_proc p ON p.oid = evtfoid" \
" WHERE p.pronamespace IS DISTINCT FROM pg_catalog.to_regnamespace('quorum_upgrade')"
#define EVENT_TRIGGERS	OF_EVENT_TRIGGERS " AND evtenabled <> 'D'"

typedef struct Major
{
	int			release;		/* --to */
	const char *bindir;			/* of its programs on this host; NULL = not found */
	LocalServer server;			/* the member on this host; directory NULL = none was named */
	const char *target;			/* --new-pgdata; NULL = beside it */
	bool		in_place;		/* no copy: the server of this host itself (in_place.c) */
	const char *conninfo;		/* leads to the leader */
	PGconn	   *leader;
	bool		other_icu;		/* the new release sorts with another version: collations.c */
	bool		compares;		/* the leader's library does types without an operator */
	int			timeout_ms;
	CheckCounts		report;
} Major;

#define NAMESPACE_OF_EXTENSION \
"SELECT d.objid FROM pg_depend d" \
" JOIN pg_extension e ON e.oid = d.refobjid WHERE d.classid = 'pg_namespace'::regclass" \
" AND d.refclassid = 'pg_extension'::regclass AND d.deptype = 'e' AND e.extname = 'pg_quorum'"

/* Those of the extension are another cluster's business, and some are made for an upgrade. */
#define OF_USERS \
"c.oid >= 16384 AND c.relnamespace NOT IN (" NAMESPACE_OF_EXTENSION ")" \
" AND c.relnamespace IS DISTINCT FROM pg_catalog.to_regnamespace('quorum_upgrade')"

/*
 * Tables of users' whose rows logical replication cannot find by a key.  One that is DEFERRABLE is
 * none for it, and so is an index that has been dropped since it was chosen.
 */
#define KEYLESS \
"SELECT c.oid FROM pg_class c WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND " OF_USERS \
" AND c.relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid" \
"  AND (c.relreplident = 'i' AND i.indisreplident OR" \
"   c.relreplident = 'd' AND i.indisprimary AND i.indimmediate))"

/* Tables whose owner does not see every row, or may not write to them. */
#define OWNER_MAY_NOT(what) \
"OR NOT pg_catalog.has_table_privilege(c.relowner, c.oid, '" what "')"
#define LIMITED_OWNERS \
"SELECT c.oid FROM pg_catalog.pg_class c WHERE c.relkind IN ('r', 'p') AND " OF_USERS \
" AND (c.relforcerowsecurity AND c.relrowsecurity OR c.relacl IS NOT NULL AND (false " \
OWNER_MAY_NOT("SELECT") OWNER_MAY_NOT("INSERT") OWNER_MAY_NOT("UPDATE") OWNER_MAY_NOT("DELETE") \
OWNER_MAY_NOT("TRUNCATE") "))"

/*
 * Generated columns of tables whose rows replication finds by them.  Rows are sent without these
 * columns, so an UPDATE or DELETE of a row with such a key could not be carried out.
 */
#define GENERATED_COLUMNS \
"SELECT DISTINCT pg_catalog.format('%s.%I', a.attrelid::pg_catalog.regclass, a.attname)" \
" FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_class c ON c.oid = a.attrelid" \
" WHERE a.attgenerated <> '' AND NOT a.attisdropped AND c.relkind = 'r' AND c.relpersistence = 'p' AND " OF_USERS
#define GENERATED_KEYS \
GENERATED_COLUMNS " AND EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = c.oid AND a.attnum = ANY (i.indkey)" \
" AND (c.relreplident = 'i' AND i.indisreplident OR c.relreplident <> 'i' AND i.indisprimary))"

/*
 * A table without a key is known by all of its columns.  From 18 on UPDATE and DELETE fail there
 * unless the generated ones are sent as well, and no subscriber takes these.
 */
#define GENERATED_WANTED_SINCE 18
#define GENERATED_WITHOUT_KEY GENERATED_COLUMNS " AND (c.relreplident = 'f' OR c.oid IN (" KEYLESS "))"

/* Indexes of the database, by name, whose order is that of ICU. */
#define SORTED_BY_ICU \
"SELECT i.indexrelid::pg_catalog.regclass::text FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid" \
" WHERE c.relkind = 'i' AND EXISTS (SELECT FROM pg_catalog.unnest(i.indcollation) AS k (id)" \
"  JOIN pg_catalog.pg_collation l ON l.oid = k.id WHERE l.collprovider = 'i' OR l.collprovider = 'd' AND 'i' ="  \
"   (SELECT datlocprovider FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database()))"

/*
 * superuser_session.c: options of a superuser's session in which no trigger of users works, not even at the
 * login.  It may forbid changes of the schema, need a search_path, or write to a table.
 */
extern const char *session_quietly(int release);
extern PGconn *major_session(const Major *major, const char *database);

/* database_check.c: what neither pg_upgrade nor logical replication takes along. */
extern void major_check_databases(Major *major);

/* target_version.c: finds the new release on this host, and has it look at the settings and the data. */
extern bool major_find_release(Major *major, const char *given);
extern void major_check_release(Major *major);

/* An empty data directory of the new release that pg_upgrade takes: row of major_data_question. */
extern const char major_data_question[];
extern bool major_make_empty(const Major *major, const char *directory, const PGresult *row);
extern bool major_knows_setting(const Major *major, const char *name);

/* pg_upgrade into that directory: NULL when it succeeds, else what it says. */
extern char *major_run_upgrade(const char *const *arguments, const char *directory,
							   const char *options);

/*
 * test_start.c: whether the new release has the libraries that are preloaded, and starts as it
 * will be configured. Both need an empty data directory of it.
 */
extern bool major_check_libraries(Major *major, const char *directory);
extern void major_try_start(Major *major, const char *directory, const char *sockets,
							const char *owner);

/* service_switch.c: whether the new server can have its place among those that Debian starts. */
extern void service_check(Major *major);

/* work_directories.c: room for a second copy, beside a server that goes on. */
extern void major_check_host(Major *major);

#endif							/* PGQ_UPGRADE_CHECKS_H */
