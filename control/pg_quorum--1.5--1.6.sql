/*
 * Update pg_quorum from 1.5 to 1.6.  CREATE EXTENSION runs the script of 1.0, then each update.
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

\echo Use "ALTER EXTENSION pg_quorum UPDATE TO '1.6'" to load this file. \quit

-- The leader seals the argument with the cluster secret, so the role does not matter.
CREATE FUNCTION quorum.get_tablespace_problem(sealed text) RETURNS text
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_get_tablespace_problem';
COMMENT ON FUNCTION quorum.get_tablespace_problem(text) IS
	'internal: why this server could not replay CREATE TABLESPACE with a location, or null';
GRANT EXECUTE ON FUNCTION quorum.get_tablespace_problem(text) TO PUBLIC;

-- Real connections decide whether pg_hba.conf admits the other members (topic "ways").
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
$$;
