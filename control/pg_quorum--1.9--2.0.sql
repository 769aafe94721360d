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

-- ---- quorum.status and quorum.members -----------------------------------------------------------

CREATE FUNCTION quorum.get_reason_kind(reason text) RETURNS int4
LANGUAGE C STABLE STRICT PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_reason_kind';
COMMENT ON FUNCTION quorum.get_reason_kind(text) IS
	'Internal: returns the reason_kind column of the views quorum.status and quorum.members';
GRANT EXECUTE ON FUNCTION quorum.get_reason_kind(text) TO PUBLIC;

CREATE OR REPLACE VIEW quorum.status AS
SELECT s.*, l.lease_length, l.lease_reason, z.survives, z.fatal_zone, n.next_leader, n.next_lacks, n.next_fails,
	quorum.get_reason_kind(s.reason) AS reason_kind
FROM quorum.get_status() s CROSS JOIN quorum.get_lease_length() l CROSS JOIN quorum.get_survival() z
	CROSS JOIN quorum.get_next_leader() n;
COMMENT ON COLUMN quorum.status.reason_kind IS 'Internal: code by which the command pg_quorum recognizes the reason';

CREATE OR REPLACE VIEW quorum.members AS
SELECT m.*, p.zone, p.preferred, p.site, p.upstream, a.data_age, c.lag_cause, c.catch_up_time,
	quorum.get_reason_kind(m.reason) AS reason_kind
FROM quorum.get_members() m LEFT JOIN quorum.get_places() p USING (node_id) LEFT JOIN quorum.get_learners() a USING (node_id)
	LEFT JOIN quorum.get_lag_causes() c USING (node_id);
COMMENT ON COLUMN quorum.members.reason_kind IS 'Internal: code by which the command pg_quorum recognizes the reason';

-- ---- quorum.check() -----------------------------------------------------------------------------

CREATE OR REPLACE FUNCTION quorum.check(
	OUT severity text, OUT topic text, OUT what text, OUT detail text, OUT hint text)
RETURNS SETOF record
LANGUAGE sql VOLATILE PARALLEL UNSAFE ROWS 30
SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET quorum.read_consistency = local SET jit = off
AS $$
WITH role AS MATERIALIZED (
	SELECT quorum.get_stream_role() AS name
), others AS MATERIALIZED (
	SELECT m.name, m.host, quorum.get_addresses(m.host) AS addresses
	FROM quorum.get_members() m WHERE NOT m.is_self AND m.kind <> 'witness'
), pending AS MATERIALIZED (
	SELECT s.name, coalesce((SELECT f.setting FROM pg_file_settings f WHERE f.name = s.name ORDER BY f.seqno DESC LIMIT 1),
		s.boot_val) AS setting
	FROM pg_settings s WHERE s.pending_restart AND s.source NOT IN ('override', 'command line')
), harmful AS MATERIALIZED (
	SELECT name, setting FROM pending
	WHERE CASE WHEN name = 'shared_preload_libraries' THEN setting !~ '(^|[,/" ])pg_quorum($|[,". ])'
		WHEN name = 'wal_level' THEN setting = 'minimal'
		WHEN name IN ('max_wal_senders', 'max_replication_slots') THEN setting ~ '^[0-3]$'
		WHEN name IN ('quorum.node_name', 'quorum.address') THEN setting = ''
		WHEN starts_with(name, 'recovery_target') AND name NOT IN ('recovery_target_action', 'recovery_target_inclusive',
			'recovery_target_timeline') THEN setting <> '' END
)
SELECT * FROM quorum.get_findings()
UNION ALL
SELECT 'error', 'settings', 'the next restart would take this server out of its cluster',
	format('%s is "%s" in the configuration files.', name, setting),
	CASE name WHEN 'shared_preload_libraries' THEN 'Add pg_quorum to that list, and reload, before the next restart.'
		ELSE 'Revert the setting, and reload, before the next restart.' END
FROM harmful
UNION ALL
SELECT 'error', 'libraries', format('the library "%s" is not installed on this host', substr(u.probin, 9)),
	format('%s functions of database "%s" need this library.', u.functions, current_database()),
	'Install the library on this host, as on the other members.'
FROM (SELECT probin, count(*) AS functions FROM pg_proc WHERE probin LIKE '$libdir/%' GROUP BY probin) u
	CROSS JOIN (SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR') c(directory)
-- From PostgreSQL 18 on, the prefix $libdir/ of a function's library stands for dynamic_library_path.
WHERE NOT EXISTS (SELECT FROM string_to_table(CASE WHEN current_setting('server_version_num')::int >= 180000
		THEN current_setting('dynamic_library_path') || ':' ELSE '' END || '$libdir', ':') p(entry)
	WHERE (pg_stat_file(replace(p.entry, '$libdir', c.directory) || substr(u.probin, 8) ||
		CASE WHEN u.probin LIKE '%.so' THEN '' ELSE '.so' END, true)).size IS NOT NULL)
UNION ALL
SELECT 'warning', 'versions', format('extension pg_quorum has version %s, but the installed library has version %s',
		installed_version, default_version),
	NULL, 'When every member has the new library, run on the leader: ALTER EXTENSION pg_quorum UPDATE'
FROM pg_available_extensions
WHERE name = 'pg_quorum' AND installed_version <> default_version
UNION ALL
SELECT 'warning', 'settings', 'some settings take effect only after a restart',
	string_agg(name, ', ' ORDER BY name),
	coalesce((SELECT format('"pg_quorum restart -D %s --pending" restarts each member with pending changes.', current_setting('data_directory'))
		FROM quorum.get_members() WHERE is_self AND NOT EXISTS (SELECT FROM quorum.get_late())), 'Restart this server.')
FROM pending WHERE NOT EXISTS (SELECT FROM harmful)
	-- PostgreSQL also marks a setting whose line is gone although that had the default.
	AND name IN (SELECT string_to_table(quorum.get_restart_reason(), ', '))
HAVING count(*) > 0
UNION ALL
SELECT 'warning', 'settings', format('line %s of "%s" cannot be used', sourceline, sourcefile),
	error, 'Correct the line, and reload.'
FROM pg_file_settings WHERE error IS NOT NULL AND error <> 'setting could not be applied' AND sourceline > 0
UNION ALL
SELECT 'warning', 'access', format('line %s of pg_hba.conf cannot be used', line_number), error,
	CASE WHEN type IS NULL THEN 'Correct the line, and reload. Until then, the server uses the rules that it loaded last.'
		ELSE 'No connection can match this line. Enable the feature that it needs, or remove the line.' END
FROM pg_hba_file_rules WHERE error IS NOT NULL
UNION ALL
SELECT 'warning', 'collations', format('the collation version of database "%s" has changed since the database was created', datname),
	format('The version was %s, and is now %s.', datcollversion, pg_database_collation_actual_version(oid)),
	format('Run in that database on the leader: REINDEX DATABASE %1$I; ALTER DATABASE %1$I REFRESH COLLATION VERSION; Use the same operating system on every member.',
		datname)
FROM pg_database
-- has_database_privilege() returns NULL for a database that was dropped after our snapshot was taken.
-- We ask about PUBLIC because, from PostgreSQL 17 on, it does not look the database up for a superuser.
WHERE CASE WHEN has_database_privilege('public'::name, oid, 'CONNECT') IS NOT NULL
	THEN datcollversion <> pg_database_collation_actual_version(oid) END
UNION ALL
SELECT 'warning', 'slots', format('logical slot "%s" will not survive a leader change', slot_name),
	'The standbys do not copy this slot.',
	'Set quorum.keep_logical_slots = on.'
FROM pg_replication_slots s
WHERE slot_type = 'logical' AND NOT temporary AND NOT pg_is_in_recovery()
	AND NOT coalesce((to_jsonb(s) ->> 'failover')::bool, false)
	AND current_setting('quorum.keep_logical_slots', true) = 'off'
UNION ALL
-- A slow link also delays a message, so each side reports only one that arrived before it was sent.
SELECT 'warning', 'clocks', format('the clocks of this member and of its leader differ by %s s',
		round(extract(epoch FROM last_msg_send_time - last_msg_receipt_time))),
	NULL, 'Synchronize the clocks, for example with NTP. Otherwise now() jumps when the leader changes.'
FROM pg_stat_wal_receiver
WHERE last_msg_send_time > last_msg_receipt_time + interval '5 s'
UNION ALL
SELECT 'warning', 'clocks', format('the clock of %s is ahead by at least %s s', application_name,
		round(extract(epoch FROM reply_time - clock_timestamp()))),
	NULL, 'Synchronize the clocks, for example with NTP. Otherwise now() jumps when the leader changes.'
FROM pg_stat_replication WHERE reply_time > clock_timestamp() + interval '5 s'
UNION ALL
SELECT 'error', 'access', format('role "%s" cannot be used for replication', r.name),
	CASE WHEN s.oid IS NULL THEN 'There is no such role.' ELSE 'The role lacks the LOGIN or REPLICATION attribute.' END,
	format('Run on the leader: %s ROLE %I LOGIN REPLICATION; Or name another role in quorum.conninfo.',
		CASE WHEN s.oid IS NULL THEN 'CREATE' ELSE 'ALTER' END, r.name)
FROM role r LEFT JOIN pg_roles s ON s.rolname = r.name
WHERE r.name IS NOT NULL AND EXISTS (SELECT FROM others)
	AND NOT coalesce(s.rolcanlogin AND (s.rolreplication OR s.rolsuper), false)
UNION ALL
SELECT 'warning', 'access', format('this server cannot resolve the host name of %s', name),
	host, 'Repair name resolution, which is needed at every failover.'
FROM others WHERE addresses IS NULL
$$;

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
						d.defaclnamespace IN (0, 'quorum'::regnamespace) AND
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
				quorum, clock, get_lag_causes, get_learners, get_lease_length, get_next_leader, get_places, get_reason_kind,
				get_survival, get_tablespace_problem, is_leader, lag, lag_interval, leader, outcome, settings_trial, transaction}'::name[]),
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
