/*
 * Update pg_quorum from 1.9 to 2.0.  Make each change in pg_quorum.sql too.
 *
 * Grants, and user-defined views on our objects, must survive the update:
 * - Change a function with CREATE OR REPLACE FUNCTION, which keeps its owner and grants.
 * - A new function needs a COMMENT, REVOKE ALL ... FROM PUBLIC, and its GRANT to pg_monitor, if any.
 * - Append a new column to a view with CREATE OR REPLACE VIEW, and compute it in a new function.
 *   Grant that function to PUBLIC, so that all readers of the view can execute it.
 * - Never grant to a user's role.  List each grant in the last statement too.
 * - Use neither DROP nor REVOKE ON ALL.
 *
 * No name may depend on the caller's search_path.  Views, defaults and BEGIN ATOMIC bodies are
 * resolved here; a function with a quoted body needs SET search_path = pg_catalog, pg_temp.
 *
 * This script must not change after its release.
 */

\echo Use "ALTER EXTENSION pg_quorum UPDATE TO '2.0'" to load this file. \quit

-- ---- privileges ---------------------------------------------------------------------------------

-- Revoke what default privileges granted when a release before 1.9 created the objects.
--
-- No catalog records the origin of a grant, so we look for two traces, for each kind of object.  An ACL
-- lists its items in the order of their creation, and only default privileges precede our own grant to
-- pg_monitor.  A dump loses that order, so a default privilege that still exists also counts, if the role
-- has it on an object for which the manual describes no grant.
--
-- Such a role's deliberate grants look the same.  It keeps those that an application needs.  Roles with
-- REPLICATION keep all, because the members need theirs.
DO $$
DECLARE
	g record;
BEGIN
	FOR g IN
		WITH objects (classid, objid, name, owner, acl, kind, keyword) AS (
			SELECT tableoid, oid, proname, proowner, proacl, 'f', 'FUNCTION' FROM pg_catalog.pg_proc
			UNION ALL SELECT tableoid, oid, relname, relowner, relacl, CASE relkind WHEN 'S' THEN 'S' ELSE 'r' END, 'TABLE'
			FROM pg_catalog.pg_class
			UNION ALL SELECT tableoid, oid, nspname, nspowner, nspacl, 'n', 'SCHEMA' FROM pg_catalog.pg_namespace
		), grants AS (
			SELECT o.*, a.*, i.initprivs @> makeaclitem(a.grantee, a.grantor, a.privilege_type, false) AS is_initial,
				a.privilege_type IN ('EXECUTE', 'SELECT', 'USAGE') AND
					o.name = ANY ('{quorum, acquire, renew, release, assert_lease, get_lease, leases, config, config_set}')
					AS is_for_applications
			FROM objects o JOIN pg_catalog.pg_depend d USING (classid, objid)
				JOIN pg_catalog.pg_extension e ON e.tableoid = d.refclassid AND e.oid = d.refobjid
				JOIN pg_catalog.pg_init_privs i ON i.classoid = o.classid AND i.objoid = o.objid AND i.objsubid = 0,
				aclexplode(o.acl) WITH ORDINALITY a (grantor, grantee, privilege_type, is_grantable, place)
			WHERE e.extname = 'pg_quorum' AND d.deptype = 'e'
		), added AS (
			SELECT * FROM grants x
			WHERE NOT is_initial AND NOT is_for_applications AND grantor = owner AND grantee <> owner AND
				NOT EXISTS (SELECT FROM pg_catalog.pg_roles r WHERE r.oid = x.grantee AND r.rolreplication)
		), reached AS (
			SELECT DISTINCT grantee, kind FROM added x
			WHERE EXISTS (SELECT FROM grants m WHERE (m.classid, m.objid) = (x.classid, x.objid) AND m.is_initial AND
					m.grantee = 'pg_monitor'::regrole AND m.place > x.place)
				OR (kind IN ('S', 'n') OR name = ANY ('{skip_loaded, take_replicated, get_restart_turns, deliver_secret,
						stop_replay, read_data_file, setting_values, hba_rules, restart_steps, rotation}'))
					AND EXISTS (SELECT FROM pg_catalog.pg_default_acl d WHERE d.defaclobjtype::text = x.kind AND
						d.defaclacl @> makeaclitem(x.grantee, d.defaclrole, x.privilege_type, false))
		)
		SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS grantee,
			string_agg(format('REVOKE %s ON %s %s FROM %s CASCADE;', privilege_type, keyword,
				(pg_identify_object(classid, objid, 0)).identity,
				CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), ' ') AS statements
		FROM added JOIN reached USING (grantee, kind) GROUP BY added.grantee
	LOOP
		EXECUTE g.statements;
		RAISE WARNING 'revoked the administrative privileges of role % in schema quorum', g.grantee
			USING DETAIL = 'ALTER DEFAULT PRIVILEGES had granted them.',
				HINT = 'If the role needs a view or function, grant it again.';
	END LOOP;
END
$$;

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
			(0::oid, '{
				quorum, clock, get_lag_causes, get_learners, get_lease_length, get_next_leader, get_places, get_survival,
				get_tablespace_problem, is_leader, lag, lag_interval, leader, outcome, settings_trial, transaction}'::name[]),
			('pg_monitor'::regrole::oid, '{
				quorum, accidents, check, empty_pages, first_written_page, get_accidents_range, get_configuration,
				get_findings, get_hba_state, get_hidden_hba_rules, get_history, get_late, get_lease, get_members,
				get_proxied_sessions, get_restart_plan, get_restart_reason, get_rollback_transactions, get_rollbacks,
				get_rotation_step, get_setting_state, get_sites, get_status, get_stream, get_stream_role, get_tables_since,
				get_transport, get_turn, get_upstream, get_wal_directory, hba, hba_try, health, history, is_encrypted,
				is_leader, lag, lag_interval, leader, leases, library_version, members, proxied_sessions, relation_files,
				relation_of, replication, report_invalid_wal, report_lost_page, restarts, rollback_transactions, rollbacks,
				settings, settings_try, sites, status, transport, undo_point, wal_barrier}'),
			('pg_database_owner'::regrole::oid, '{config_values, lease_tokens}')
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
