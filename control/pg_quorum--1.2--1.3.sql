/*
 * pg_quorum 1.2 to 1.3.  CREATE EXTENSION runs the script of 1.0, then each update up to this one.
 *
 * The grants of users and their own views on ours survive:
 * - a body, or a setting of a function: CREATE OR REPLACE FUNCTION, which keeps owner and grants.
 * - a new function: CREATE, COMMENT, REVOKE ALL ON FUNCTION … FROM PUBLIC, and the GRANT to
 *   pg_monitor if it has one.
 * - a new column of a view: from a new function, at the end of the view, by CREATE OR REPLACE VIEW.
 *   Whoever may call the functions behind the view has to be granted the new one.  A function
 *   cannot get another column without a DROP.
 * - no DROP, and no REVOKE ON ALL.
 *
 * No name is left to the search path of the caller.  Views, defaults and bodies in BEGIN ATOMIC are
 * resolved here, where the path is pg_catalog, pg_temp.  A body in quotes is resolved when it
 * runs: such a function has SET search_path = pg_catalog, pg_temp.
 *
 * Once released, this script stays as it is.
 */

\echo Use "ALTER EXTENSION pg_quorum UPDATE TO '1.3'" to load this file. \quit

-- ---- common settings stay in their cluster -------------------------------------------------

-- A dump has none.  Those in a dump of release 1.2 are left out when it is loaded.  Only a table that comes
-- anew has lost its mark for dumps: pg_dump reads each that has one, and whoever owns a database may not.
ALTER EXTENSION pg_quorum DROP TABLE quorum.setting_values;
ALTER EXTENSION pg_quorum ADD TABLE quorum.setting_values;
ALTER EXTENSION pg_quorum DROP TABLE quorum.hba_rules;
ALTER EXTENSION pg_quorum ADD TABLE quorum.hba_rules;
ALTER EXTENSION pg_quorum DROP SEQUENCE quorum.hba_rules_place_seq;
ALTER EXTENSION pg_quorum ADD SEQUENCE quorum.hba_rules_place_seq;

CREATE FUNCTION quorum.skip_loaded() RETURNS trigger
LANGUAGE C AS 'MODULE_PATHNAME', 'pgq_skip_loaded';
COMMENT ON FUNCTION quorum.skip_loaded() IS
	'trigger: leaves out common settings and access rules that a dump or a subscription brings from another cluster';
REVOKE ALL ON FUNCTION quorum.skip_loaded() FROM PUBLIC;

CREATE TRIGGER skip_loaded BEFORE INSERT OR UPDATE OR DELETE ON quorum.setting_values
	FOR EACH ROW EXECUTE FUNCTION quorum.skip_loaded();
CREATE TRIGGER skip_loaded BEFORE INSERT OR UPDATE OR DELETE ON quorum.hba_rules
	FOR EACH ROW EXECUTE FUNCTION quorum.skip_loaded();
ALTER TABLE quorum.setting_values ENABLE ALWAYS TRIGGER skip_loaded;
ALTER TABLE quorum.hba_rules ENABLE ALWAYS TRIGGER skip_loaded;

-- A publication FOR ALL TABLES has those of the extension: nor does a subscriber restart as the publisher does.
CREATE TRIGGER skip_loaded BEFORE INSERT OR UPDATE OR DELETE ON quorum.restart_steps
	FOR EACH ROW EXECUTE FUNCTION quorum.skip_loaded();
CREATE TRIGGER skip_loaded BEFORE INSERT OR UPDATE OR DELETE ON quorum.rotation
	FOR EACH ROW EXECUTE FUNCTION quorum.skip_loaded();
ALTER TABLE quorum.restart_steps ENABLE REPLICA TRIGGER skip_loaded;
ALTER TABLE quorum.rotation ENABLE REPLICA TRIGGER skip_loaded;

-- Both clusters may hold the same names, and set the same keys.
CREATE FUNCTION quorum.take_replicated() RETURNS trigger
LANGUAGE C AS 'MODULE_PATHNAME', 'pgq_take_replicated';
COMMENT ON FUNCTION quorum.take_replicated() IS
	'trigger: keeps the leases and values of this cluster when a subscription brings those of another one';
REVOKE ALL ON FUNCTION quorum.take_replicated() FROM PUBLIC;

CREATE TRIGGER take_replicated BEFORE INSERT OR UPDATE OR DELETE ON quorum.lease_tokens
	FOR EACH ROW EXECUTE FUNCTION quorum.take_replicated();
CREATE TRIGGER take_replicated BEFORE INSERT OR UPDATE OR DELETE ON quorum.config_values
	FOR EACH ROW EXECUTE FUNCTION quorum.take_replicated();
ALTER TABLE quorum.lease_tokens ENABLE REPLICA TRIGGER take_replicated;
ALTER TABLE quorum.config_values ENABLE REPLICA TRIGGER take_replicated;

-- What stands here every member takes as a superuser.  A role may write tables without any grant on them: by
-- pg_write_all_data, or by default privileges of who creates the extension.
ALTER TABLE quorum.setting_values ENABLE ROW LEVEL SECURITY;
ALTER TABLE quorum.hba_rules ENABLE ROW LEVEL SECURITY;
ALTER TABLE quorum.restart_steps ENABLE ROW LEVEL SECURITY;
ALTER TABLE quorum.rotation ENABLE ROW LEVEL SECURITY;

-- What the leader sends is sealed with the secret of the cluster, so the role does not matter.
CREATE FUNCTION quorum.settings_trial(sealed text) RETURNS int8
LANGUAGE C VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_settings_trial';
COMMENT ON FUNCTION quorum.settings_trial(text) IS
	'for the leader: common settings and access rules are in force here until this session ends';
GRANT EXECUTE ON FUNCTION quorum.settings_trial(text) TO PUBLIC;

-- ---- dumps by the owner of a database --------------------------------------------------------

GRANT SELECT ON quorum.lease_tokens, quorum.config_values TO pg_database_owner;

-- ---- what a client can know -------------------------------------------------------------------

CREATE FUNCTION quorum.transaction() RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_transaction';
COMMENT ON FUNCTION quorum.transaction() IS
	'names this transaction for quorum.outcome(), also when its connection is lost during COMMIT';
GRANT EXECUTE ON FUNCTION quorum.transaction() TO PUBLIC;

CREATE FUNCTION quorum.outcome(token text) RETURNS text
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_outcome';
COMMENT ON FUNCTION quorum.outcome(text) IS
	'on any member: is that transaction committed, aborted or in progress?  null: it is too old';
GRANT EXECUTE ON FUNCTION quorum.outcome(text) TO PUBLIC;

CREATE FUNCTION quorum.clock() RETURNS timestamptz
LANGUAGE C VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_clock';
COMMENT ON FUNCTION quorum.clock() IS
	'on the leader: a time that only goes forward in the whole cluster, and is never given out twice';
GRANT EXECUTE ON FUNCTION quorum.clock() TO PUBLIC;

-- ---- late members ----------------------------------------------------------------------------

CREATE FUNCTION quorum.get_learners(OUT node_id int4, OUT data_age interval, OUT becomes text) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 5
AS 'MODULE_PATHNAME', 'pgq_get_learners';
COMMENT ON FUNCTION quorum.get_learners() IS 'how old the data of late members are, and what others become when they have caught up';
GRANT EXECUTE ON FUNCTION quorum.get_learners() TO PUBLIC;

CREATE OR REPLACE VIEW quorum.members AS
SELECT m.*, p.zone, p.preferred, p.site, p.upstream, a.data_age
FROM quorum.get_members() m LEFT JOIN quorum.get_places() p USING (node_id) LEFT JOIN quorum.get_learners() a USING (node_id);
COMMENT ON COLUMN quorum.members.data_age IS
	'how old the data of a late member are, which replays its WAL hours later; null: it replays at once';

CREATE FUNCTION quorum.get_accidents_range(OUT begins timestamptz, OUT ends timestamptz) RETURNS record
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_accidents_range';
COMMENT ON FUNCTION quorum.get_accidents_range() IS
	'the time of which quorum.accidents() knew everything when this session called it last; null: not known';
REVOKE ALL ON FUNCTION quorum.get_accidents_range() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_accidents_range() TO pg_monitor;

CREATE FUNCTION quorum.get_tables_since(OUT database oid, OUT relation oid, OUT filenode oid,
	OUT schema oid, OUT name text, OUT kind text) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 10
AS 'MODULE_PATHNAME', 'pgq_get_tables_since';
COMMENT ON FUNCTION quorum.get_tables_since() IS
	'tables that were made or rewritten in the WAL that quorum.accidents() read when this session called it last';
REVOKE ALL ON FUNCTION quorum.get_tables_since() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_tables_since() TO pg_monitor;

-- ---- who leads next ------------------------------------------------------------------------

CREATE FUNCTION quorum.get_next_leader(OUT next_leader text, OUT next_lacks text, OUT next_fails bool) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_next_leader';
COMMENT ON FUNCTION quorum.get_next_leader() IS 'what view quorum.status says of the next leader';
GRANT EXECUTE ON FUNCTION quorum.get_next_leader() TO PUBLIC;

CREATE OR REPLACE VIEW quorum.status AS
SELECT s.*, l.lease_length, l.lease_reason, z.survives, z.fatal_zone, n.next_leader, n.next_lacks, n.next_fails
FROM quorum.get_status() s CROSS JOIN quorum.get_lease_length() l CROSS JOIN quorum.get_survival() z
	CROSS JOIN quorum.get_next_leader() n;
COMMENT ON COLUMN quorum.status.next_leader IS 'the member that would lead if the leader were lost; null: none could';
COMMENT ON COLUMN quorum.status.next_lacks IS 'what clients would miss with it as their leader; null: nothing';
COMMENT ON COLUMN quorum.status.next_fails IS 'true: clients could not work with it';

-- ---- checks ----------------------------------------------------------------------------------

-- PostgreSQL loads a line that no connection can match, such as hostssl without ssl, and calls that an error: it has a type.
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
SELECT 'error', 'settings', 'the next restart would take this node out of its cluster',
	format('%s is "%s" in the configuration files.', name, setting),
	CASE name WHEN 'shared_preload_libraries' THEN 'Add pg_quorum to that list, and reload, before the next restart.'
		ELSE 'Change it back, and reload, before the next restart.' END
FROM harmful
UNION ALL
SELECT 'error', 'libraries', format('the library "%s" is not installed on this host', substr(u.probin, 9)),
	format('%s functions of database "%s" are in it.', u.functions, current_database()),
	'Install here what the other members have.'
FROM (SELECT probin, count(*) AS functions FROM pg_proc WHERE probin LIKE '$libdir/%' GROUP BY probin) u
	CROSS JOIN (SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR') c(directory)
WHERE (pg_stat_file(c.directory || substr(u.probin, 8) || CASE WHEN u.probin LIKE '%.so' THEN '' ELSE '.so' END, true)).size IS NULL
UNION ALL
SELECT 'warning', 'versions', format('extension pg_quorum is of version %s, the library of %s',
		installed_version, default_version),
	NULL, 'When every member has the new library, run on the leader: ALTER EXTENSION pg_quorum UPDATE'
FROM pg_available_extensions
WHERE name = 'pg_quorum' AND installed_version <> default_version
UNION ALL
SELECT 'warning', 'settings', 'some settings are in force only after a restart',
	string_agg(name, ', ' ORDER BY name),
	coalesce((SELECT format('"pg_quorum restart -D %s --pending" restarts each member that has some.', current_setting('data_directory'))
		FROM quorum.get_members() WHERE is_self AND NOT EXISTS (SELECT FROM quorum.get_late())), 'Restart this server.')
FROM pending WHERE NOT EXISTS (SELECT FROM harmful)
	-- PostgreSQL also marks a setting whose line is gone although that had the default.
	AND name IN (SELECT string_to_table(quorum.get_restart_reason(), ', '))
HAVING count(*) > 0
UNION ALL
SELECT 'warning', 'settings', format('line %s of "%s" cannot be used', sourceline, sourcefile),
	error, 'Correct it, and reload.'
FROM pg_file_settings WHERE error IS NOT NULL AND error <> 'setting could not be applied' AND sourceline > 0
UNION ALL
SELECT 'warning', 'access', format('line %s of pg_hba.conf cannot be used', line_number), error,
	CASE WHEN type IS NULL THEN 'Correct it, and reload: until then the server uses the lines from before the last change.'
		ELSE 'No connection matches it: turn on what it needs, or remove it.' END
FROM pg_hba_file_rules WHERE error IS NOT NULL
UNION ALL
SELECT 'warning', 'collations', format('the collation of database "%s" has another version than when it was made', datname),
	format('It was %s, it is %s.', datcollversion, pg_database_collation_actual_version(oid)),
	format('Run in that database on the leader: REINDEX DATABASE %1$I; ALTER DATABASE %1$I REFRESH COLLATION VERSION; Use the same operating system on every member.',
		datname)
FROM pg_database WHERE datcollversion <> pg_database_collation_actual_version(oid)
UNION ALL
SELECT 'warning', 'slots', format('logical slot "%s" does not survive a change of the leader', slot_name),
	'Its subscriber may also be sent commits that the next leader does not have.',
	'On PostgreSQL 17 or later make it with failover = true, and set sync_replication_slots on every member.'
FROM pg_replication_slots s
WHERE slot_type = 'logical' AND NOT temporary AND NOT pg_is_in_recovery()
	AND NOT coalesce((to_jsonb(s) ->> 'failover')::bool, false)
UNION ALL
SELECT 'warning', 'clocks', format('the clocks of this node and of its leader differ by %s s',
		abs(round(extract(epoch FROM last_msg_receipt_time - last_msg_send_time)))),
	NULL, 'Run a time service: now() jumps when the leader changes.'
FROM pg_stat_wal_receiver
WHERE abs(extract(epoch FROM last_msg_receipt_time - last_msg_send_time)) > 5
UNION ALL
SELECT 'warning', 'clocks', format('the clock of %s is ahead by at least %s s', application_name,
		round(extract(epoch FROM reply_time - clock_timestamp()))),
	NULL, 'Run a time service: now() jumps when the leader changes.'
FROM pg_stat_replication WHERE reply_time > clock_timestamp() + interval '5 s'
UNION ALL
SELECT 'error', 'access', format('role "%s" cannot stream', r.name),
	CASE WHEN s.oid IS NULL THEN 'There is no such role.' ELSE 'It lacks LOGIN, or REPLICATION.' END,
	format('Run on the leader: %s ROLE %I LOGIN REPLICATION; Or name another role in quorum.conninfo.',
		CASE WHEN s.oid IS NULL THEN 'CREATE' ELSE 'ALTER' END, r.name)
FROM role r LEFT JOIN pg_roles s ON s.rolname = r.name
WHERE r.name IS NOT NULL AND EXISTS (SELECT FROM others)
	AND NOT coalesce(s.rolcanlogin AND (s.rolreplication OR s.rolsuper), false)
UNION ALL
SELECT 'warning', 'access', format('the host of %s is not known to this server', name),
	host, 'Repair the name service: it is asked at every failover.'
FROM others WHERE addresses IS NULL
UNION ALL
SELECT CASE WHEN coalesce(method, 'reject') <> 'reject' THEN 'ok' ELSE 'error' END, 'access',
	CASE WHEN coalesce(method, 'reject') <> 'reject' THEN format('pg_hba.conf lets %s stream from here', v.name)
		ELSE format('pg_hba.conf does not let %s stream from here', v.name) END,
	format('Database %s, role "%s", address %s: %s.', database, r.name, address,
		coalesce(method, 'no line fits')),
	CASE WHEN coalesce(method, 'reject') = 'reject' THEN
		format('Add as the first line of pg_hba.conf, and reload: host %s %s %s scram-sha-256', database, r.name,
			address || CASE family(address::inet) WHEN 4 THEN '/32' ELSE '/128' END) END
FROM visits v CROSS JOIN role r
WHERE database = 'replication'
UNION ALL
SELECT 'warning', 'access',
	format('pg_hba.conf does not let %s into any database, so it cannot rewind against this node', v.name),
	format('Role "%s", address %s.', r.name, address),
	format('Add as the first line of pg_hba.conf, and reload: host all %s %s scram-sha-256', r.name,
		address || CASE family(address::inet) WHEN 4 THEN '/32' ELSE '/128' END)
FROM visits v CROSS JOIN role r
WHERE database <> 'replication'
GROUP BY v.name, r.name, address
HAVING bool_and(coalesce(method, 'reject') = 'reject')
$$;
