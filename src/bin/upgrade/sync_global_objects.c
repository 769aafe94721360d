/*
 * sync_global_objects.c
 *	  Synchronize global objects between the clusters of a major upgrade.
 *
 * Logical replication does not carry roles, memberships, or the privileges, settings, comments and
 * security labels of shared objects.  "pg_quorum upgrade" copies them while it prepares the new
 * cluster, and again at the cutover.
 *
 * One query describes a cluster as a set of "facts", such as "role r exists", each with the
 * commands that establish and remove it.  The target cluster gains the facts that it lacks and
 * loses those that the source lacks, so revocations are copied too.  A database or tablespace that
 * exists in only one cluster is left unchanged.
 */
#include "schema_diff.h"

#define SYNC_PASSES_MAX			12	/* a grant may depend on another one, so we iterate */
#define STATE_COLUMNS_MAX		3

/*
 * Query that describes the global objects of a cluster.  Each row is one "fact", such as "role r
 * exists". $1 and $2 are the major versions of the cluster that we copy from and of the one that we
 * copy to.  The columns are:
 *
 * - place: database or tablespace that must exist for the fact to apply, or NULL
 * - fact: text that is compared between the clusters
 * - make, finish: commands that establish and remove the fact
 * - giver: role that must run these commands, or NULL for the superuser
 * - first, last: sort keys for "make" and "finish"
 *
 * A superuser's per-database "role = none" is left out, because copy_and_recover_to_slot_lsn.c sets it for the
 * apply worker.
 */
#define GLOBAL_FACTS_SQL \
"WITH role AS (SELECT * FROM pg_authid WHERE rolname !~ '^pg_' AND rolname <> ALL (" INTERNAL_ROLES "))," \
" place AS (SELECT 'DATABASE' AS kind, oid, datname AS name, datdba AS owner, 'd'::\"char\" AS letter, datacl AS acl," \
"   'pg_database'::regclass AS class FROM pg_database WHERE datconnlimit <> -2" \
"  UNION ALL SELECT 'TABLESPACE', oid, spcname, spcowner, 't', spcacl, 'pg_tablespace'::regclass FROM pg_tablespace" \
"   WHERE oid >= 16384" \
"  UNION ALL SELECT 'PARAMETER', oid, parname, 10, 'p', paracl, 'pg_parameter_acl'::regclass FROM pg_parameter_acl" \
"  UNION ALL SELECT 'ROLE', oid, rolname, NULL, NULL, NULL, 'pg_authid'::regclass FROM role)," \
" object AS (SELECT *, CASE WHEN kind IN ('DATABASE', 'TABLESPACE') THEN name END AS object FROM place)," \
" member AS (SELECT quote_ident(r.rolname) AS role, quote_ident(m.rolname) AS member, quote_ident(g.rolname) AS giver," \
"   CASE WHEN least($1::int4, $2::int4) >= 16 THEN a.admin_option ELSE bool_or(a.admin_option) OVER pair END AS admin," \
"   CASE WHEN least($1::int4, $2::int4) >= 16 THEN inherits ELSE bool_or(inherits) OVER pair END AS inherits," \
"   coalesce((to_jsonb(a) ->> 'set_option')::bool, true) AS sets" \
"  FROM pg_auth_members a JOIN pg_roles r ON r.oid = a.roleid JOIN role m ON m.oid = a.member" \
"  LEFT JOIN pg_roles g ON g.oid = a.grantor," \
"  LATERAL (SELECT coalesce((to_jsonb(a) ->> 'inherit_option')::bool, m.rolinherit) AS inherits) AS i" \
"  WINDOW pair AS (PARTITION BY a.roleid, a.member))," \
" setting AS (SELECT d.datname, concat_ws(' ', CASE WHEN s.setrole = 0 AND s.setdatabase <> 0 THEN 'ALTER DATABASE'" \
"   ELSE 'ALTER ROLE' END, CASE WHEN s.setrole = 0 AND s.setdatabase = 0 THEN 'ALL' END, quote_ident(r.rolname)," \
"   CASE WHEN s.setrole <> 0 AND s.setdatabase <> 0 THEN 'IN DATABASE' END, quote_ident(d.datname)) AS subject," \
"   split_part(one, '=', 1) AS name, substr(one, strpos(one, '=') + 1) AS value, (SELECT string_agg(quote_ident(word), '.'" \
"    ORDER BY place) FROM regexp_split_to_table(split_part(one, '=', 1), '[.]') WITH ORDINALITY AS w (word, place)) AS quoted" \
"  FROM pg_db_role_setting s CROSS JOIN unnest(s.setconfig) AS one LEFT JOIN role r ON r.oid = s.setrole" \
"  LEFT JOIN pg_database d ON d.oid = s.setdatabase WHERE (s.setrole = 0 OR r.oid IS NOT NULL)" \
"  AND NOT (r.rolsuper IS TRUE AND s.setdatabase <> 0 AND one = 'role=none'))" \
" SELECT NULL::text AS place, 'role ' || rolname AS fact, 'CREATE ROLE ' || quote_ident(rolname) AS make," \
"  'DROP ROLE ' || quote_ident(rolname) AS finish, NULL::name AS giver, 1 AS first, 9 AS last FROM role" \
" UNION ALL SELECT NULL, make, make, NULL, NULL, 2, 0 FROM (SELECT format('ALTER ROLE %I %s CONNECTION LIMIT %s" \
" PASSWORD %L VALID UNTIL %L', rolname, (SELECT string_agg(CASE WHEN yes THEN '' ELSE 'NO' END || word, ' ')" \
"   FROM (VALUES ('SUPERUSER', rolsuper), ('INHERIT', rolinherit), ('CREATEROLE', rolcreaterole)," \
"    ('CREATEDB', rolcreatedb), ('LOGIN', rolcanlogin), ('REPLICATION', rolreplication)," \
"    ('BYPASSRLS', rolbypassrls)) AS a (word, yes)), rolconnlimit, rolpassword," \
"   CASE WHEN isfinite(rolvaliduntil) THEN to_char(rolvaliduntil AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US+00')" \
"    ELSE coalesce(rolvaliduntil::text, 'infinity') END) AS make FROM role) AS r" \
" UNION ALL SELECT NULL, concat_ws(' ', role, 'to', member, admin, CASE WHEN $2::int4 >= 16 THEN inherits END," \
"   CASE WHEN least($1::int4, $2::int4) >= 16 THEN concat(sets, giver) END), format('GRANT %s TO %s', role, member) ||" \
"   CASE WHEN least($1::int4, $2::int4) >= 16 THEN format(' WITH ADMIN %s, INHERIT %s, SET %s GRANTED BY %s', admin, inherits, sets, giver)" \
"    WHEN $2::int4 >= 16 THEN format(' WITH ADMIN %s, INHERIT %s', admin, inherits)" \
"    WHEN admin THEN ' WITH ADMIN OPTION' ELSE '' END," \
"  format('REVOKE %s FROM %s', role, member) || CASE WHEN $2::int4 >= 16 THEN ' GRANTED BY ' || giver ELSE '' END || ' CASCADE'," \
"  NULL, 4, 3 FROM member" \
" UNION ALL SELECT datname, concat_ws(' ', subject, name, value), format('%s SET %s TO %s', subject, quoted," \
"   CASE WHEN name IN ('search_path', 'session_preload_libraries', 'local_preload_libraries', 'temp_tablespaces')" \
"    AND value <> '' THEN (SELECT string_agg(quote_literal(coalesce(replace(w[1], '\"\"', '\"'), w[2])), ', ')" \
"     FROM regexp_matches(value, '\"((?:[^\"]|\"\")*)\"|([^\", ]+)', 'g') AS w) ELSE quote_literal(value) END)," \
"  format('%s RESET %s', subject, quoted), NULL, 4, 3 FROM setting" \
" UNION ALL SELECT object, concat_ws(' ', kind, name, a.privilege_type, taker, is_grantable, g.rolname)," \
"  format('GRANT %s ON %s %I TO %s', a.privilege_type, kind, name, taker) ||" \
"   CASE WHEN is_grantable THEN ' WITH GRANT OPTION' ELSE '' END," \
"  format('REVOKE %s ON %s %I FROM %s CASCADE', a.privilege_type, kind, name, taker)," \
"  CASE WHEN a.grantor <> owner THEN g.rolname END, 4, 3" \
"  FROM object, aclexplode(coalesce(acl, acldefault(letter, owner))) AS a LEFT JOIN pg_roles r ON r.oid = a.grantee" \
"  JOIN pg_roles g ON g.oid = a.grantor, LATERAL (SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(r.rolname) END) AS w (taker)" \
"  WHERE letter IS NOT NULL AND (kind <> 'PARAMETER' OR a.grantee <> owner) AND (a.grantee = 0 OR r.rolname <> ALL (" INTERNAL_ROLES "))" \
" UNION ALL SELECT name, make, make, NULL, NULL, 3, 0 FROM (SELECT name, format('ALTER %s %I OWNER TO %I', kind, name," \
"   pg_get_userbyid(owner)) AS make FROM object WHERE kind IN ('DATABASE', 'TABLESPACE')" \
"  UNION ALL SELECT datname, format('ALTER DATABASE %I CONNECTION LIMIT %s', datname, datconnlimit) FROM pg_database" \
"   WHERE datconnlimit <> -2) AS p" \
" UNION ALL SELECT name, concat_ws(' ', kind, name, option), format('ALTER %s %I SET (%s)', kind, name, option)," \
"  format('ALTER %s %I RESET (%s)', kind, name, split_part(option, '=', 1)), NULL, 4, 3" \
"  FROM object JOIN pg_tablespace s USING (oid), unnest(s.spcoptions) AS option WHERE kind = 'TABLESPACE'" \
" UNION ALL SELECT object, concat_ws(' ', kind, name, description)," \
"  format('COMMENT ON %s %I IS %L', kind, name, description), format('COMMENT ON %s %I IS NULL', kind, name), NULL, 4, 3" \
"  FROM object JOIN pg_shdescription ON objoid = object.oid AND classoid = class" \
" UNION ALL SELECT object, concat_ws(' ', kind, name, provider, label)," \
"  format('SECURITY LABEL FOR %I ON %s %I IS %L', provider, kind, name, label)," \
"  format('SECURITY LABEL FOR %I ON %s %I IS NULL', provider, kind, name), NULL, 4, 3" \
"  FROM object JOIN pg_shseclabel ON objoid = object.oid AND classoid = class"

static const char fact_arrays_sql[] =
"SELECT array_agg(place), array_agg(fact), array_agg(make), array_agg(giver), array_agg(first) FROM (" GLOBAL_FACTS_SQL ") AS f";

#define FACT_ARRAY_COUNT			5

/*
 * Query for the commands, in execution order, that make the global objects of this cluster match
 * those of the other cluster. $3 to $7 are the arrays that fact_arrays_sql returned on the other
 * cluster.
 */
static const char sync_commands_sql[] =
"WITH theirs AS (SELECT * FROM ROWS FROM (unnest($3::text[]), unnest($4::text[]), unnest($5::text[]),"
"  unnest($6::name[]), unnest($7::int4[])) AS t (place, fact, make, giver, first)),"
" mine AS MATERIALIZED (" GLOBAL_FACTS_SQL ")"
" SELECT statement, giver FROM (SELECT finish, giver, last FROM mine WHERE finish IS NOT NULL"
"   AND (place IS NULL OR place IN (SELECT t.place FROM theirs t))"
"   AND NOT EXISTS (SELECT FROM theirs t WHERE t.fact = mine.fact)"
"  UNION SELECT make, giver, first FROM theirs WHERE NOT EXISTS (SELECT FROM mine m WHERE m.fact = theirs.fact)"
"   AND (place IS NULL OR EXISTS (SELECT FROM pg_database WHERE datname = place)"
"    OR EXISTS (SELECT FROM pg_tablespace WHERE spcname = place))) AS d (statement, giver, turn)"
" ORDER BY turn, statement";

/*
 * Format string of a query that generates rename commands for roles or tablespaces.  pg_upgrade
 * preserves their OIDs, so the same OID with another name means that the object was renamed.
 * Renaming it keeps its privileges and contents.  The format arguments are the command templates,
 * the catalog and its name column.
 */
static const char rename_commands_template[] =
"SELECT format(statement, r.%3$s, f.name)"
" FROM ROWS FROM (unnest($1::oid[]), unnest($2::name[])) AS f (id, name) JOIN %2$s r ON r.oid = f.id,"
" LATERAL unnest(ARRAY[%1$s]) AS statement"
" WHERE f.id >= 16384 AND r.%3$s <> ALL ($2::name[]) AND NOT EXISTS (SELECT FROM %2$s WHERE %3$s = f.name)";

#define RENAME_ROLE			"'ALTER ROLE %1$I RENAME TO %2$I', 'ALTER ROLE %2$I SET " FORMER_ROLE_NAME_GUC " = %1$L'"
#define RENAME_TABLESPACE	"'ALTER TABLESPACE %I RENAME TO %I'"

/*
 * Run state_sql in "from", which must return one row of at most STATE_COLUMNS_MAX columns.  Pass
 * them as parameters to commands_sql in "to", and execute the commands that it returns there.
 * Returns false after logging an error on failure.
 */
bool
sync_by_generated_commands(PGconn *from, PGconn *to, const char *state_sql,
						   const char *commands_sql)
{
	PGresult   *row = sql_get_rows(from, state_sql);
	const char *values[STATE_COLUMNS_MAX];
	bool		done = row != NULL;

	for (int i = 0; i < PQnfields(row); i++)
		values[i] = PQgetvalue(row, 0, i);
	done = done && sql_exec_statements_from_query(to, commands_sql, PQnfields(row), values, to);
	PQclear(row);
	return done;
}

/* Rename the roles or tablespaces in "to" that have another name in "from". */
static bool
sync_renamed_objects(PGconn *from, PGconn *to, const char *statements, const char *catalog,
					 const char *column)
{
	return sync_by_generated_commands(from, to, psprintf("SELECT array_agg(oid), array_agg(%s) FROM %s", column, catalog),
									  psprintf(rename_commands_template, statements, catalog,
											   column));
}

/* ---- applying the differences ---- */

static const char drop_role_prefix[] = "DROP ROLE ";

/*
 * Execute a statement as role "grantor", or as the session's role if that is NULL.  Returns NULL on
 * success, otherwise an error result that the caller must clear.
 */
static PGresult *
execute_as_role(PGconn *conn, const char *grantor, const char *statement)
{
	PGresult   *result;

	if (grantor != NULL && !sql_exec(conn, psprintf("SET ROLE %s", escape_identifier(conn, grantor))))
		return PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
	result = query(conn, statement, 0, NULL, STATEMENT_TIMEOUT_MS, NULL, NULL);
	if (grantor != NULL)
		(void) sql_exec(conn, "RESET ROLE");
	if (result == NULL)
		return PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
	if (PQresultStatus(result) != PGRES_COMMAND_OK)
		return result;
	PQclear(result);
	return NULL;
}

/*
 * Prevent logins of a role that has been dropped in the other cluster.  We cannot drop it here yet,
 * because DDL that is still being replicated might need it.  "role" must already be quoted.
 */
static bool
disable_role_login(PGconn *conn, const char *role)
{
	return sql_exec(conn, psprintf("ALTER ROLE %s NOLOGIN PASSWORD NULL", role));
}

/*
 * Handle the failure of a command that copies a global object to cluster "to".  Returns true if the
 * cutover can continue anyway, which is so in two cases:
 *
 * - The command refers to something that does not exist in that cluster.
 * - The command drops a role that still owns objects.  We disable the role's login instead.
 */
static bool
tolerate_sync_error(const Cluster *to, const char *statement, const PGresult *error, bool caught_up)
{
	/* undefined_object: a setting or predefined role that exists in only one of the versions */
	if (has_sqlstate(error, "42704"))
	{
		if (caught_up)
		{
			pg_log_warning("skipped a statement that refers to an object missing in PostgreSQL %d: %s", to->version, statement);
			pg_log_warning_detail("The upgrade was copying roles and their settings. Some settings and predefined "
								  "roles exist in only one of the two releases. The upgrade continues; you need "
								  "to act only if you depend on the skipped statement.");
		}
		return true;
	}
	if (strncmp(statement, drop_role_prefix, strlen(drop_role_prefix)) != 0 ||
		!has_sqlstate(error, "2BP01"))
	{
		report_sql_error(error);
		return false;
	}
	pg_log_warning("could not drop role %s in the PostgreSQL %d cluster, because it owns objects there",
				   statement + strlen(drop_role_prefix), to->version);
	pg_log_warning_detail("The role was kept, but can no longer log in: %s", PQresultErrorField(error, PG_DIAG_MESSAGE_DETAIL));
	pg_log_warning_hint("The role was dropped in the cluster that clients have been writing to, so the upgrade "
						"tried to drop it in the PostgreSQL %d cluster too. Reassign or drop its remaining "
						"objects there, then run DROP ROLE.", to->version);
	return disable_role_login(to->leader, statement + strlen(drop_role_prefix));
}

/*
 * Execute the synchronization commands in "rows", and return how many succeeded.
 *
 * Errors are ignored as long as any command succeeds, because a command may depend on a later one.
 * If none succeeds, all are run again and their errors are examined.  Returns -1 if one of those
 * errors cannot be tolerated.
 */
static int
run_sync_pass(const Cluster *to, const PGresult *rows, bool caught_up)
{
	int			count = 0;
	bool		stuck = false;

	for (int last = 0; last < 2 && count == 0 && !stuck; last++)
	{
		for (int i = 0; i < PQntuples(rows) && !stuck && !interrupted(); i++)
		{
			const char *statement = PQgetvalue(rows, i, 0);
			const char *grantor = PQgetisnull(rows, i, 1) ? NULL : PQgetvalue(rows, i, 1);
			PGresult   *error;

			if (!caught_up && strncmp(statement, drop_role_prefix, strlen(drop_role_prefix)) == 0)
			{
				stuck = last &&
					!disable_role_login(to->leader, statement + strlen(drop_role_prefix));
				continue;
			}
			if (!caught_up && strstr(statement, " RESET " FORMER_ROLE_NAME_GUC) != NULL)
				continue;
			error = execute_as_role(to->leader, grantor, statement);
			if (error == NULL)
				count++;
			else if (last)
				stuck = !tolerate_sync_error(to, statement, error, caught_up);
			PQclear(error);
		}
	}
	return stuck ? -1 : count;
}

/*
 * Report that the clusters still differ after SYNC_PASSES_MAX passes, although commands kept
 * succeeding.  Logs an error and returns -1 if caught_up is true; otherwise warns and returns 0.  A
 * password in the statement is not printed.
 */
static int
report_not_converged(const Cluster *to, const char *statement, bool caught_up)
{
	const enum pg_log_level level = caught_up ? PG_LOG_ERROR : PG_LOG_WARNING;
	const char *secret = strstr(statement, " PASSWORD ");
	int			length = secret != NULL ? (int) (secret - statement) : (int) strlen(statement);

	pg_log_generic(level, PG_LOG_PRIMARY, "could not synchronize roles and privileges to the "
										  "PostgreSQL %d cluster", to->version);
	pg_log_generic(level, PG_LOG_DETAIL, "The roles and privileges still differ after this statement was run: %.*s",
				   length, statement);
	return caught_up ? -1 : 0;
}

/*
 * Make the roles, memberships, and the privileges and settings of shared objects in "to" match
 * those in "from".  Returns false on failure.
 *
 * caught_up means that "to" has applied all replicated DDL, so a role that was dropped in "from"
 * owns nothing and can be dropped.  Otherwise such a role only loses its ability to log in.
 */
bool
sync_roles_and_global_privileges(const Cluster *from, const Cluster *to, bool caught_up)
{
	const char *values[2 + FACT_ARRAY_COUNT] =
		{psprintf("%d", from->version), psprintf("%d", to->version)};
	PGresult   *source_facts;
	int			count = 1;

	/*
	 * Suppress PostgreSQL 18's warning for each MD5 password; precheck_catalogs.c has reported
	 * them.
	 */
	if (!sql_exec(to->leader, "SET client_min_messages = error") ||
		!sync_renamed_objects(from->leader, to->leader, RENAME_ROLE, "pg_roles", "rolname") ||
		!sync_renamed_objects(from->leader, to->leader, RENAME_TABLESPACE, "pg_tablespace", "spcname"))
		return false;
	source_facts = query_checked(from->leader, fact_arrays_sql, 2, values, STATEMENT_TIMEOUT_MS);
	for (int i = 0; source_facts != NULL && i < FACT_ARRAY_COUNT; i++)
		values[2 + i] = PQgetvalue(source_facts, 0, i);
	for (int pass = 0;
		 source_facts != NULL && count > 0 && pass < SYNC_PASSES_MAX && !interrupted(); pass++)
	{
		PGresult   *rows = query_checked(to->leader, sync_commands_sql, 2 + FACT_ARRAY_COUNT,
										 values, STATEMENT_TIMEOUT_MS);

		count = rows != NULL ? run_sync_pass(to, rows, caught_up) : -1;
		if (count > 0 && pass == SYNC_PASSES_MAX - 1)
			count = report_not_converged(to, PQgetvalue(rows, 0, 0), caught_up);
		PQclear(rows);
	}
	PQclear(source_facts);
	return source_facts != NULL && count >= 0 && !interrupted() &&
		sql_exec(to->leader, "SET client_min_messages = warning");
}
