/*
 * The last statement of the newest update script.  assemble.pl fills in the list of grants from the
 * GRANT statements of pg_quorum.sql.  The list has no arguments, so overloaded functions must have
 * the same grants.
 */

-- Default privileges have applied to each object that this command has created, also in the scripts of
-- earlier releases.  Revoke them there.  On older objects they cannot be told from a user's own grants.
--
-- A GRANT or REVOKE in an extension script records the object's whole ACL in pg_init_privs.  pg_dump then
-- omits the grants of users, and names roles that may have been dropped.  So record what CREATE EXTENSION
-- grants instead.  This statement must be the last.
DO $$
DECLARE
	o record;
	unwanted record;
BEGIN
	FOR o IN
		WITH grants (grantee, names) AS (VALUES
			@GRANTS@
		), objects (classid, objid, name, owner, acl, kind, keyword, privilege) AS (
			SELECT tableoid, oid, proname, proowner, proacl, 'f', 'FUNCTION', 'EXECUTE' FROM pg_catalog.pg_proc
			UNION ALL SELECT tableoid, oid, relname, relowner, relacl, 'r', 'TABLE', 'SELECT'
			FROM pg_catalog.pg_class WHERE relkind IN ('r', 'v')
			UNION ALL SELECT tableoid, oid, relname, relowner, relacl, 's', 'SEQUENCE', NULL
			FROM pg_catalog.pg_class WHERE relkind = 'S'
			UNION ALL SELECT tableoid, oid, nspname, nspowner, nspacl, 'n', 'SCHEMA', 'USAGE' FROM pg_catalog.pg_namespace
		), ours AS (
			-- This command has updated the extension's row, so that row has its transaction ID.
			SELECT objects.*, d.xmin = e.xmin AS is_new
			FROM objects JOIN pg_catalog.pg_depend d USING (classid, objid)
				JOIN pg_catalog.pg_extension e ON e.tableoid = d.refclassid AND e.oid = d.refobjid
			WHERE e.extname = 'pg_quorum' AND d.deptype = 'e'
		)
		SELECT x.*, ARRAY(
				SELECT a FROM unnest(acldefault(x.kind::"char", x.owner)) a WHERE NOT a = makeaclitem(0, x.owner, 'EXECUTE', false)
				UNION ALL
				SELECT makeaclitem(g.grantee, x.owner, x.privilege, false) FROM grants g WHERE x.name = ANY (g.names)) AS initial,
			-- The update to 1.4 grants failover() to the roles that may call resume().
			ARRAY(SELECT makeaclitem(a.grantee, x.owner, 'EXECUTE', false) FROM ours r, aclexplode(r.acl) a
				WHERE x.name = 'failover' AND r.name = 'resume' AND NOT r.is_new AND a.grantee <> 0) AS derived
		FROM ours x
	LOOP
		FOR unwanted IN
			SELECT DISTINCT a.privilege_type, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee,
				(o.initial || o.derived) @> makeaclitem(a.grantee, o.owner, a.privilege_type, false) AS is_named
			FROM pg_catalog.pg_default_acl d, aclexplode(d.defaclacl) a
			WHERE o.is_new AND d.defaclrole = o.owner AND d.defaclnamespace IN (0, 'quorum'::regnamespace)
				AND lower(d.defaclobjtype::text) = o.kind AND a.grantee <> o.owner
		LOOP
			EXECUTE format('REVOKE %s %s ON %s %s FROM %s', CASE WHEN unwanted.is_named THEN 'GRANT OPTION FOR' END,
				unwanted.privilege_type, o.keyword, (pg_identify_object(o.classid, o.objid, 0)).identity, unwanted.grantee);
		END LOOP;
		UPDATE pg_catalog.pg_init_privs SET initprivs = o.initial WHERE classoid = o.classid AND objoid = o.objid AND objsubid = 0;

		-- From PostgreSQL 17 on, each role in pg_init_privs has a dependency, which would prevent DROP ROLE.
		DELETE FROM pg_catalog.pg_shdepend s USING pg_catalog.pg_database b
		WHERE b.datname = current_database() AND s.dbid = b.oid AND s.deptype = 'i'
			AND s.classid = o.classid AND s.objid = o.objid AND s.objsubid = 0 AND s.refobjid <> o.owner;
	END LOOP;
END
$$;
