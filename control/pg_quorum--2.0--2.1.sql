/*
 * Update pg_quorum from 2.0 to 2.1.  Make each change in pg_quorum.sql too.
 *
 * Grants, and user-defined views on our objects, must survive the update:
 * - Change a function with CREATE OR REPLACE FUNCTION, which keeps its owner and grants.
 * - A new function needs a COMMENT, REVOKE ALL ... FROM PUBLIC, and its GRANT to pg_monitor, if any.
 * - Append a new column to a view with CREATE OR REPLACE VIEW.
 * - Never grant to a user's role.  List each grant in the last statement too.
 * - Use neither DROP nor REVOKE ON ALL.
 *
 * No name may depend on the caller's search_path.  Views, defaults and BEGIN ATOMIC bodies are
 * resolved here; a function with a quoted body needs SET search_path = pg_catalog, pg_temp.
 *
 * This script must not change after its release.
 */

\echo Use "ALTER EXTENSION pg_quorum UPDATE TO '2.1'" to load this file. \quit

-- ---- quorum.status and quorum.members -----------------------------------------------------------

CREATE OR REPLACE FUNCTION quorum.get_status(
	OUT node_name text, OUT node_id int4, OUT membership text, OUT role text, OUT phase text,
	OUT term int8, OUT leader text, OUT leader_id int4, OUT timeline int8,
	OUT lease_left interval, OUT gate text, OUT sync_need int4, OUT sync_members text[],
	OUT electable bool, OUT reason text, OUT voters int4, OUT quorum int4, OUT member_set text,
	OUT set_committed bool, OUT needs_rewind bool, OUT worker_pid int4,
	OUT paused_until timestamptz)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_status_columns';
COMMENT ON FUNCTION quorum.get_status() IS
	'Internal: returns the first columns of the view quorum.status, whose readers need the privilege to execute it';

CREATE FUNCTION quorum.get_status_columns() RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_status_columns';
COMMENT ON FUNCTION quorum.get_status_columns() IS
	'Internal: returns those columns of the view quorum.status that the column definition list names';
GRANT EXECUTE ON FUNCTION quorum.get_status_columns() TO PUBLIC;

CREATE OR REPLACE VIEW quorum.status AS SELECT * FROM quorum.get_status_columns() AS s (
	node_name text, node_id int4, membership text, role text, phase text, term int8, leader text, leader_id int4,
	timeline int8, lease_left interval, gate text, sync_need int4, sync_members text[], electable bool, reason text,
	voters int4, quorum int4, member_set text, set_committed bool, needs_rewind bool, worker_pid int4,
	paused_until timestamptz, lease_length interval, lease_reason text, survives text, fatal_zone text,
	next_leader text, next_lacks text, next_fails bool, reason_kind int4);

CREATE OR REPLACE FUNCTION quorum.get_members(
	OUT node_id int4, OUT name text, OUT kind text, OUT host text, OUT quorum_port int4,
	OUT pg_port int4, OUT role text, OUT is_self bool, OUT reachable bool,
	OUT last_heard interval, OUT priority int4, OUT timeline int8, OUT flush_lsn pg_lsn,
	OUT replay_lsn pg_lsn, OUT lag_bytes int8, OUT lag_interval interval, OUT in_sync_rule bool,
	OUT left_out bool, OUT wal_status text, OUT safe_wal_size int8, OUT electable bool,
	OUT reason text)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 3
AS 'MODULE_PATHNAME', 'pgq_get_member_columns';
COMMENT ON FUNCTION quorum.get_members() IS
	'Internal: returns the first columns of the view quorum.members, whose readers need the privilege to execute it';

CREATE OR REPLACE FUNCTION quorum.get_learners(OUT node_id int4, OUT data_age interval, OUT becomes text) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 5
AS 'MODULE_PATHNAME', 'pgq_get_member_columns';

CREATE FUNCTION quorum.get_member_columns() RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 3
AS 'MODULE_PATHNAME', 'pgq_get_member_columns';
COMMENT ON FUNCTION quorum.get_member_columns() IS
	'Internal: returns those columns of the view quorum.members that the column definition list names';
GRANT EXECUTE ON FUNCTION quorum.get_member_columns() TO PUBLIC;

CREATE OR REPLACE VIEW quorum.members AS SELECT * FROM quorum.get_member_columns() AS m (
	node_id int4, name text, kind text, host text, quorum_port int4, pg_port int4, role text, is_self bool,
	reachable bool, last_heard interval, priority int4, timeline int8, flush_lsn pg_lsn, replay_lsn pg_lsn,
	lag_bytes int8, lag_interval interval, in_sync_rule bool, left_out bool, wal_status text, safe_wal_size int8,
	electable bool, reason text, zone text, preferred bool, site text, upstream text, data_age interval,
	lag_cause text, catch_up_time interval, reason_kind int4);

-- ---- application locks and quorum.config --------------------------------------------------------

CREATE OR REPLACE VIEW quorum.leases WITH (security_barrier) AS
SELECT l.name, l.holder, l.token, l.ttl, l.since, s.until, s.waiting
FROM quorum.lease_tokens l CROSS JOIN LATERAL quorum.get_lease(l.name, l.token, l.ttl) s
WHERE l.holder IS NOT NULL AND (s.until IS NULL OR s.until > clock_timestamp())
	AND starts_with(l.name, coalesce(current_setting('quorum.name_prefix', true), ''));

CREATE OR REPLACE VIEW quorum.config WITH (security_barrier) AS
SELECT key, value, version, changed_at, changed_by FROM quorum.config_values
WHERE value IS NOT NULL AND starts_with(key, coalesce(current_setting('quorum.name_prefix', true), ''));

CREATE OR REPLACE FUNCTION quorum.forget(older_than interval DEFAULT '30 days') RETURNS int8
LANGUAGE sql VOLATILE PARALLEL UNSAFE
BEGIN ATOMIC
	WITH leases AS (
		DELETE FROM quorum.lease_tokens t
		WHERE t.since < now() - greatest(older_than, '1 day')
			AND starts_with(t.name, coalesce(current_setting('quorum.name_prefix', true), ''))
			AND NOT EXISTS (SELECT FROM quorum.leases l WHERE l.name = t.name)
		RETURNING 1
	), removed AS (
		DELETE FROM quorum.config_values c
		WHERE c.value IS NULL AND c.key <> '' AND c.changed_at < now() - greatest(older_than, '1 day')
		RETURNING c.version
	), highest AS (
		INSERT INTO quorum.config_values AS c (key, value, version, changed_at, changed_by)
		SELECT '', NULL, max(r.version), now(), session_user FROM removed r HAVING count(*) > 0
		ON CONFLICT ON CONSTRAINT config_values_pkey DO UPDATE
		SET version = greatest(c.version, excluded.version), changed_at = excluded.changed_at,
			changed_by = excluded.changed_by
		RETURNING 1
	)
	SELECT (SELECT count(*) FROM leases) + (SELECT count(*) FROM removed);
END;

-- ---- logical slots ------------------------------------------------------------------------------

COMMENT ON FUNCTION quorum.forget_lost_slot(text) IS
	'Dismisses the report that this logical replication slot was lost, and returns true if there was such a report. '
	'Run it on the member that reports the loss';

-- ---- internal: verifying data -------------------------------------------------------------------

CREATE FUNCTION quorum.page_digests(path text, start bigint, count bigint) RETURNS text
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_page_digests';
COMMENT ON FUNCTION quorum.page_digests(text, bigint, bigint) IS
	'Internal: returns the digests of a range of pages in a relation file';
REVOKE ALL ON FUNCTION quorum.page_digests(text, bigint, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.page_digests(text, bigint, bigint) TO pg_monitor;

CREATE FUNCTION quorum.file_relation(path text) RETURNS text
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_file_relation';
COMMENT ON FUNCTION quorum.file_relation(text) IS
	'Internal: describes the committed and valid relation that has the file, or returns NULL if there is none';
REVOKE ALL ON FUNCTION quorum.file_relation(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.file_relation(text) TO pg_monitor;

CREATE FUNCTION quorum.report_damaged_page(path text, block bigint) RETURNS boolean
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_report_damaged_page';
COMMENT ON FUNCTION quorum.report_damaged_page(text, bigint) IS
	'Internal: marks this member as damaged, and returns whether it was marked';
REVOKE ALL ON FUNCTION quorum.report_damaged_page(text, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.report_damaged_page(text, bigint) TO pg_monitor;

-- ---- removed functions --------------------------------------------------------------------------

-- If an object of a user depends on a function, it only leaves the extension, so that dumps include it.
DO $$
DECLARE
	signature text;
BEGIN
	FOREACH signature IN ARRAY ARRAY['quorum.decline_turn(int8, interval)', 'quorum.expect_clients()',
		'quorum.get_lease_length()', 'quorum.get_survival()', 'quorum.get_next_leader()', 'quorum.get_reason_kind(text)',
		'quorum.get_places()', 'quorum.get_lag_causes()']
	LOOP
		BEGIN
			EXECUTE 'DROP FUNCTION ' || signature;
		EXCEPTION WHEN dependent_objects_still_exist THEN
			EXECUTE 'ALTER EXTENSION pg_quorum DROP FUNCTION ' || signature;
		END;
	END LOOP;
END
$$;

COMMENT ON FUNCTION quorum.demote_cluster(int8, interval) IS
	'Internal: makes this cluster read-only for a major upgrade';
COMMENT ON FUNCTION quorum.promote_cluster(int8, interval) IS
	'Internal: makes a demoted cluster writable again';
COMMENT ON FUNCTION quorum.get_turn() IS
	'Internal: returns whether this cluster is demoted, and the number of its latest demotion or promotion';

-- ---- privileges ---------------------------------------------------------------------------------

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
				quorum, clock, get_learners, get_member_columns, get_status_columns, get_tablespace_problem, is_leader, lag,
				lag_interval, leader, outcome, settings_trial, transaction}'::name[]),
			('pg_monitor'::regrole::oid, '{
				quorum, accidents, check, empty_pages, first_written_page, get_accidents_range, get_configuration,
				get_findings, get_hba_state, get_hidden_hba_rules, get_history, get_late, get_lease, get_members,
				get_proxied_sessions, get_restart_plan, get_restart_reason, get_rollback_transactions, get_rollbacks,
				get_rotation_step, get_setting_state, get_sites, get_status, get_stream, get_stream_role, get_tables_since,
				get_transport, get_turn, get_upstream, get_wal_directory, hba, hba_try, health, history, is_encrypted,
				is_leader, lag, lag_interval, leader, leases, library_version, members, proxied_sessions, relation_files,
				relation_of, replication, report_invalid_wal, report_lost_page, restarts, rollback_transactions, rollbacks,
				settings, settings_try, sites, status, transport, undo_point, wal_barrier,
				file_relation, page_digests, report_damaged_page}'),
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
