/*
 * Update pg_quorum from 1.3 to 1.4.  CREATE EXTENSION runs the script of 1.0, then each update.
 *
 * Grants, and user-defined views on our objects, must survive the update:
 * - Change a function with CREATE OR REPLACE FUNCTION, which keeps its owner and grants.
 * - A new function needs a COMMENT, REVOKE ALL ... FROM PUBLIC, and its GRANT to pg_monitor, if any.
 * - Append a new column to a view with CREATE OR REPLACE VIEW, and compute it in a new function.
 *   Grant that function to every role that may execute the other functions of the view.
 * - Use neither DROP nor REVOKE ON ALL.
 *
 * No name may depend on the caller's search_path.  Views, defaults and BEGIN ATOMIC bodies are
 * resolved here; a function with a quoted body needs SET search_path = pg_catalog, pg_temp.
 *
 * This script must not change after its release.
 */

\echo Use "ALTER EXTENSION pg_quorum UPDATE TO '1.4'" to load this file. \quit

-- Unlike the version of 1.3, this does not fail if a database is dropped while it runs.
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
), visits AS MATERIALIZED (
	SELECT o.name, o.host, a.address, d.database, (
		SELECT h.auth_method FROM pg_hba_file_rules h
		WHERE h.error IS NULL AND h.type <> 'local'
			AND (h.type <> 'hostnossl' OR current_setting('quorum.conninfo') !~ 'sslmode *= *''?(require|verify-)')
			AND (d.database = ANY (h.database) OR d.database <> 'replication' AND 'all' = ANY (h.database))
			AND EXISTS (SELECT FROM unnest(h.user_name) u WHERE u IN ('all', r.name)
				OR u LIKE '+%' AND EXISTS (SELECT FROM pg_roles g JOIN pg_roles s ON s.rolname = r.name
					WHERE g.rolname = substr(u, 2) AND pg_has_role(s.oid, g.oid, 'MEMBER'))
				OR u LIKE '/%' AND r.name ~ substr(u, 2))
			AND CASE
				WHEN h.netmask IS NOT NULL THEN family(a.address::inet) = family(h.address::inet)
					AND (a.address::inet & h.netmask::inet) = (h.address::inet & h.netmask::inet)
				ELSE h.address IN ('all', 'samehost', 'samenet', o.host)
					OR h.address LIKE '.%' AND right(o.host, length(h.address)) = h.address END
		ORDER BY coalesce((to_jsonb(h) ->> 'rule_number')::int, h.line_number) LIMIT 1) AS method
	FROM others o CROSS JOIN role r CROSS JOIN LATERAL unnest(o.addresses) a(address)
		CROSS JOIN (SELECT 'replication' UNION ALL
			SELECT datname::text FROM pg_database WHERE datallowconn AND NOT datistemplate) d(database)
	WHERE r.name IS NOT NULL
), pending AS MATERIALIZED (
	SELECT s.name, coalesce((SELECT f.setting FROM pg_file_settings f WHERE f.name = s.name ORDER BY f.seqno DESC LIMIT 1),
		s.boot_val) AS setting
	FROM pg_settings s WHERE s.pending_restart AND s.source <> 'override'
), harmful AS MATERIALIZED (
	SELECT name, setting FROM pending
	WHERE CASE WHEN name = 'shared_preload_libraries' THEN setting !~ '(^|[,/" ])pg_quorum($|[," ])'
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
WHERE (pg_stat_file(c.directory || substr(u.probin, 8) || CASE WHEN u.probin LIKE '%.so' THEN '' ELSE '.so' END, true)).size IS NULL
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
SELECT 'warning', 'clocks', format('the clocks of this member and of its leader differ by %s s',
		abs(round(extract(epoch FROM last_msg_receipt_time - last_msg_send_time)))),
	NULL, 'Synchronize the clocks, for example with NTP. Otherwise now() jumps when the leader changes.'
FROM pg_stat_wal_receiver
WHERE abs(extract(epoch FROM last_msg_receipt_time - last_msg_send_time)) > 5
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
UNION ALL
SELECT CASE WHEN coalesce(method, 'reject') <> 'reject' THEN 'ok' ELSE 'error' END, 'access',
	CASE WHEN coalesce(method, 'reject') <> 'reject' THEN format('pg_hba.conf allows %s to stream from this member', v.name)
		ELSE format('pg_hba.conf does not allow %s to stream from this member', v.name) END,
	format('Database %s, role "%s", address %s: %s.', database, r.name, address,
		coalesce(method, 'no line matches')),
	CASE WHEN coalesce(method, 'reject') = 'reject' THEN
		format('Add as the first line of pg_hba.conf, and reload: host %s %s %s scram-sha-256', database, r.name,
			address || CASE family(address::inet) WHEN 4 THEN '/32' ELSE '/128' END) END
FROM visits v CROSS JOIN role r
WHERE database = 'replication'
UNION ALL
SELECT 'warning', 'access',
	format('pg_hba.conf does not allow %s to connect to any database, so it cannot be rewound from this member', v.name),
	format('Role "%s", address %s.', r.name, address),
	format('Add as the first line of pg_hba.conf, and reload: host all %s %s scram-sha-256', r.name,
		address || CASE family(address::inet) WHEN 4 THEN '/32' ELSE '/128' END)
FROM visits v CROSS JOIN role r
WHERE database <> 'replication'
GROUP BY v.name, r.name, address
HAVING bool_and(coalesce(method, 'reject') = 'reject')
$$;

CREATE FUNCTION quorum.clear_damage() RETURNS boolean
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_clear_damage';
COMMENT ON FUNCTION quorum.clear_damage() IS
	'remove the evidence that this member is damaged; returns whether there was any';
REVOKE ALL ON FUNCTION quorum.clear_damage() FROM PUBLIC;

-- Used by "pg_quorum check --data" and by standbys.  Each also requires a superuser or the REPLICATION attribute.
CREATE FUNCTION quorum.relation_files() RETURNS TABLE (path text, blocks bigint)
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_relation_files';
COMMENT ON FUNCTION quorum.relation_files() IS
	'the main forks of the permanent relations on this member, in all databases';

CREATE FUNCTION quorum.empty_pages(path text, start bigint, count bigint)
RETURNS TABLE (first_block bigint, blocks bigint)
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_empty_pages';
COMMENT ON FUNCTION quorum.empty_pages(text, bigint, bigint) IS
	'the runs of uninitialized or missing pages in a range of a relation file';

CREATE FUNCTION quorum.first_written_page(path text, start bigint, count bigint, up_to pg_lsn) RETURNS bigint
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_first_written_page';
COMMENT ON FUNCTION quorum.first_written_page(text, bigint, bigint, pg_lsn) IS
	'the first valid page in a range of a relation file that has not been modified after an LSN';

CREATE FUNCTION quorum.report_lost_page(path text, block bigint) RETURNS boolean
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_report_lost_page';
COMMENT ON FUNCTION quorum.report_lost_page(text, bigint) IS
	'mark this member as damaged if the page is uninitialized or missing; returns whether it is';

CREATE FUNCTION quorum.report_invalid_wal(lsn pg_lsn) RETURNS boolean
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_report_invalid_wal';
COMMENT ON FUNCTION quorum.report_invalid_wal(pg_lsn) IS
	'mark this leader as damaged if its WAL record at the LSN is invalid; returns whether it is';

CREATE FUNCTION quorum.wal_barrier(OUT timeline bigint, OUT lsn pg_lsn)
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_wal_barrier';
COMMENT ON FUNCTION quorum.wal_barrier() IS
	'on the leader, flush all WAL and return its end; on a standby, return the replay position';

REVOKE ALL ON FUNCTION quorum.relation_files(), quorum.empty_pages(text, bigint, bigint),
	quorum.first_written_page(text, bigint, bigint, pg_lsn), quorum.report_lost_page(text, bigint),
	quorum.report_invalid_wal(pg_lsn), quorum.wal_barrier() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.relation_files(), quorum.empty_pages(text, bigint, bigint),
	quorum.first_written_page(text, bigint, bigint, pg_lsn), quorum.report_lost_page(text, bigint),
	quorum.report_invalid_wal(pg_lsn), quorum.wal_barrier() TO pg_monitor;

-- In an encrypted cluster the replication role has these instead of pg_read_binary_file().
CREATE FUNCTION quorum.read_data_file(path text)
RETURNS bytea
LANGUAGE C STRICT VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgq_read_data_file';
CREATE FUNCTION quorum.read_data_file(path text, start bigint, length bigint, missing_ok boolean)
RETURNS bytea
LANGUAGE C STRICT VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgq_read_data_file';
COMMENT ON FUNCTION quorum.read_data_file(text) IS
	'like pg_read_binary_file(), but limited to the data files of PostgreSQL';
COMMENT ON FUNCTION quorum.read_data_file(text, bigint, bigint, boolean) IS
	'like pg_read_binary_file(), but limited to the data files of PostgreSQL';
REVOKE ALL ON FUNCTION quorum.read_data_file(text), quorum.read_data_file(text, bigint, bigint, boolean) FROM PUBLIC;

CREATE FUNCTION quorum.deliver_secret() RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_deliver_secret';
COMMENT ON FUNCTION quorum.deliver_secret() IS
	'on the leader, for "pg_quorum rotate": send the new secret to the nodes; returns those that have not confirmed the current step';
REVOKE ALL ON FUNCTION quorum.deliver_secret() FROM PUBLIC;
COMMENT ON COLUMN quorum.rotation.value IS
	'the step, and the fingerprint of the new secret; without encryption: the new credentials, encrypted with the secret in use';

CREATE FUNCTION quorum.is_encrypted() RETURNS boolean
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_is_encrypted';
COMMENT ON FUNCTION quorum.is_encrypted() IS
	'does this server have the secret of an encrypted cluster, and use TLS on the quorum port?';
REVOKE ALL ON FUNCTION quorum.is_encrypted() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.is_encrypted() TO pg_monitor;

CREATE FUNCTION quorum.encrypt() RETURNS boolean
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_encrypt';
COMMENT ON FUNCTION quorum.encrypt() IS
	'on the leader, for "pg_quorum encrypt": step 1 of a rotation that turns on encryption; false if it is on already';
REVOKE ALL ON FUNCTION quorum.encrypt() FROM PUBLIC;

CREATE FUNCTION quorum.forget_lost_slot(slot_name text) RETURNS boolean
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_forget_lost_slot';
COMMENT ON FUNCTION quorum.forget_lost_slot(text) IS
	'stop reporting that a leader change lost this logical replication slot; returns whether it was reported';
REVOKE ALL ON FUNCTION quorum.forget_lost_slot(text) FROM PUBLIC;

CREATE FUNCTION quorum.get_proxied_sessions(
	OUT pid integer, OUT member text, OUT member_pid integer, OUT client_host text, OUT client_port integer,
	OUT client_ssl boolean)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL SAFE ROWS 100
AS 'MODULE_PATHNAME', 'pgq_get_proxied_sessions';
COMMENT ON FUNCTION quorum.get_proxied_sessions() IS 'the rows of quorum.proxied_sessions';
REVOKE ALL ON FUNCTION quorum.get_proxied_sessions() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_proxied_sessions() TO pg_monitor;

CREATE VIEW quorum.proxied_sessions AS SELECT * FROM quorum.get_proxied_sessions();
COMMENT ON VIEW quorum.proxied_sessions IS
	'sessions that other members have forwarded to this server, with the member and the client';
COMMENT ON COLUMN quorum.proxied_sessions.pid IS 'the backend on this server';
COMMENT ON COLUMN quorum.proxied_sessions.member IS 'the member that the client connected to';
COMMENT ON COLUMN quorum.proxied_sessions.member_pid IS 'the backend on that member';
COMMENT ON COLUMN quorum.proxied_sessions.client_host IS 'the address of the client; [local] for a Unix socket';
COMMENT ON COLUMN quorum.proxied_sessions.client_port IS 'the port of the client; null for a Unix socket';
COMMENT ON COLUMN quorum.proxied_sessions.client_ssl IS 'whether the connection of the client uses TLS';
GRANT SELECT ON quorum.proxied_sessions TO pg_monitor;

CREATE FUNCTION quorum.failover(timeout interval DEFAULT '30s') RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_failover';
COMMENT ON FUNCTION quorum.failover(interval) IS
	'let this member run for election although automatic failover is off; returns the leader';
REVOKE ALL ON FUNCTION quorum.failover(interval) FROM PUBLIC;

-- A role that may end a pause may also request an election.  That includes the members' role.
DO $$
DECLARE
	role regrole;
BEGIN
	FOR role IN
		SELECT a.grantee FROM pg_catalog.pg_proc p, pg_catalog.aclexplode(p.proacl) a
		WHERE p.oid = 'quorum.resume()'::pg_catalog.regprocedure AND a.grantee <> 0
	LOOP
		EXECUTE pg_catalog.format('GRANT EXECUTE ON FUNCTION quorum.failover(interval) TO %s', role);
	END LOOP;
END
$$;

CREATE FUNCTION quorum.hba_move(rule text, before text) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_hba_move';
COMMENT ON FUNCTION quorum.hba_move(text, text) IS
	'on the leader: place a cluster-wide access rule directly before another one, or last if that is null';
REVOKE ALL ON FUNCTION quorum.hba_move(text, text) FROM PUBLIC;

CREATE FUNCTION quorum.get_hidden_hba_rules(OUT rule text, OUT hidden_by text, OUT completely boolean)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10
AS 'MODULE_PATHNAME', 'pgq_get_hidden_hba_rules';
COMMENT ON FUNCTION quorum.get_hidden_hba_rules() IS
	'cluster-wide access rules that an earlier line of this server''s pg_hba.conf hides';
REVOKE ALL ON FUNCTION quorum.get_hidden_hba_rules() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_hidden_hba_rules() TO pg_monitor;

CREATE FUNCTION quorum.rotate_to(secret text) RETURNS boolean
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_rotate_to';
COMMENT ON FUNCTION quorum.rotate_to(text) IS
	'on the leader, for "pg_quorum rotate --secret-file": step 1 of a rotation to this secret; false if it is in use already';
REVOKE ALL ON FUNCTION quorum.rotate_to(text) FROM PUBLIC;
