/*
 * sync_large_objects.c
 *	  Copy large objects at the cutover, since logical replication does not carry them.
 *
 * To find the differences, every large object is read in both clusters while writes are blocked.
 * This is feasible only for a small volume.  For more, the pre-upgrade check recommends --in-place.
 */
#include "upgrade.h"

/* Subquery with a row per large object: its OID, and its owner, ACL, comment and content hash. */
#define LARGE_OBJECT_DIGESTS_SQL \
"(SELECT m.oid, pg_catalog.concat_ws(' ', m.lomowner::pg_catalog.regrole, m.lomacl," \
"  pg_catalog.obj_description(m.oid, 'pg_largeobject')," \
"  (SELECT pg_catalog.sum(pg_catalog.hashtextextended(pg_catalog.encode(l.data, 'hex'), l.pageno))" \
"   FROM pg_catalog.pg_largeobject l WHERE l.loid = m.oid))" \
" FROM pg_catalog.pg_largeobject_metadata m)"

/*
 * Return the large objects that differ between the two databases, or NULL on error.  Each row has
 * the OID, and whether the object no longer exists in "from".
 */
static PGresult *
find_differing_large_objects(PGconn *from, PGconn *to)
{
	PGresult   *rows = sql_get_rows(from, "SELECT coalesce(pg_catalog.array_agg(d.id), '{}') AS ids,"
									" coalesce(pg_catalog.array_agg(d.digest), '{}') AS digests"
									" FROM " LARGE_OBJECT_DIGESTS_SQL " AS d (id, digest)");
	const char *values[2];
	PGresult   *different;

	if (rows == NULL)
		return NULL;
	values[0] = result_field(rows, 0, "ids");
	values[1] = result_field(rows, 0, "digests");
	different = query_checked(to, "SELECT coalesce(f.id, t.id) AS id, f.id IS NULL AS gone"
							  " FROM ROWS FROM (pg_catalog.unnest($1::oid[]), pg_catalog.unnest($2::text[]))"
							  "  AS f (id, digest) FULL JOIN " LARGE_OBJECT_DIGESTS_SQL " AS t (id, digest) ON t.id = f.id"
							  " WHERE f.digest IS DISTINCT FROM t.digest ORDER BY 1", 2, values, STATEMENT_TIMEOUT_MS);
	PQclear(rows);
	return different;
}

/*
 * Copy a large object's owner, privileges and comment.  sync_global_objects.c has created the
 * roles.
 */
static bool
copy_large_object_metadata(PGconn *from, PGconn *to, const char *id)
{
	static const char sql[] =
		"SELECT pg_catalog.format('ALTER LARGE OBJECT %s OWNER TO %s', oid, lomowner::pg_catalog.regrole),"
		" 0 AS place FROM pg_catalog.pg_largeobject_metadata WHERE oid = $1::oid"
		" UNION ALL SELECT pg_catalog.format('GRANT %s ON LARGE OBJECT %s TO %s%s', a.privilege_type, m.oid,"
		"  CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::pg_catalog.regrole::text END,"
		"  CASE WHEN a.is_grantable THEN ' WITH GRANT OPTION' END), 1"
		" FROM pg_catalog.pg_largeobject_metadata m, pg_catalog.aclexplode(m.lomacl) a"
		" WHERE m.oid = $1::oid AND a.grantee <> m.lomowner"
		" UNION ALL SELECT pg_catalog.format('COMMENT ON LARGE OBJECT %s IS %L', $1::oid, c), 2"
		" FROM pg_catalog.obj_description($1::oid, 'pg_largeobject') c WHERE c IS NOT NULL ORDER BY place";

	return sql_exec_statements_from_query(from, sql, 1, &id, to);
}

static bool
copy_large_object(PGconn *from, PGconn *to, const char *id)
{
	char	   *data = query_value(from, "SELECT pg_catalog.lo_get($1::oid)", 1, &id, STATEMENT_TIMEOUT_MS);
	const char *values[] = {id, data};
	bool		created = data != NULL &&
		query_command(to, "SELECT pg_catalog.lo_from_bytea($1::oid, $2::bytea)", 2, values, STATEMENT_TIMEOUT_MS);

	free(data);
	return created && copy_large_object_metadata(from, to, id);
}

static bool
unlink_large_object(PGconn *to, const char *id)
{
	return sql_exec(to, psprintf("SELECT pg_catalog.lo_unlink(oid) FROM pg_catalog.pg_largeobject_metadata"
								 " WHERE oid = %s", id));
}

/*
 * Make the large objects in database "to" match those in "from", with one transaction per differing
 * object.  Returns false on failure, or if pg_largeobject is too large to compare.
 */
bool
sync_large_objects(PGconn *from, PGconn *to)
{
	PGresult   *rows;
	char	   *too_many;
	bool		done;

	if (!sql_get_optional_value(from, TOO_MANY_LARGE_OBJECTS_SQL, &too_many))
		return false;
	if (too_many != NULL)
		return refuse("database \"%s\" has too many large objects to copy during the cutover, while clients wait",
					  "Cancel this upgrade with --remove, then upgrade with --in-place.",
					  PQdb(from));
	rows = find_differing_large_objects(from, to);
	done = rows != NULL;
	for (int i = 0; done && i < PQntuples(rows) && !interrupted(); i++)
	{
		const char *id = PQgetvalue(rows, i, 0);

		done = sql_exec(to, "BEGIN") && unlink_large_object(to, id) &&
			(is_true(PQgetvalue(rows, i, 1)) || copy_large_object(from, to, id)) &&
			sql_exec(to, "COMMIT");
	}
	PQclear(rows);
	return done && !interrupted();
}
