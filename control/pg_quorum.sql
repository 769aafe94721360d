/*
 * The SQL objects of the current version of pg_quorum.  This file is installed as
 * pg_quorum--VERSION.sql, and is the only script that CREATE EXTENSION runs.
 *
 * The public objects (docs/sql.md) come first; a view follows the functions and tables that it
 * reads.  The internal objects (docs/internals/functions.md) come last.
 *
 * Make each change in the newest update script too.  sql/07_update.sql compares the results.
 *
 * Use only ASCII, because PostgreSQL reads the script in the encoding of the database.
 *
 * No name may depend on the caller's search_path.  Views, defaults and BEGIN ATOMIC bodies are
 * resolved here; a function with a quoted body needs SET search_path = pg_catalog, pg_temp.
 */

\echo Use "CREATE EXTENSION pg_quorum" to load this file. \quit

CREATE SCHEMA quorum;
COMMENT ON SCHEMA quorum IS 'pg_quorum: who leads, who follows, how far behind';
GRANT USAGE ON SCHEMA quorum TO pg_monitor, PUBLIC;

-- ---- read-only functions ------------------------------------------------------------------------

CREATE FUNCTION quorum.is_leader() RETURNS bool
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_is_leader';
COMMENT ON FUNCTION quorum.is_leader() IS
	'does this node lead and serve; false on a server that is no member';
GRANT EXECUTE ON FUNCTION quorum.is_leader() TO pg_monitor, PUBLIC;

CREATE FUNCTION quorum.leader() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_leader';
COMMENT ON FUNCTION quorum.leader() IS
	'name of the leader this node accepts; null: none known, or no member';
GRANT EXECUTE ON FUNCTION quorum.leader() TO pg_monitor, PUBLIC;

-- Passing a name requires a grant other than the one to PUBLIC.  The same holds for lag_interval().
CREATE FUNCTION quorum.lag(member text DEFAULT NULL) RETURNS int8
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_lag';
COMMENT ON FUNCTION quorum.lag(text) IS
	'bytes of WAL not replayed: of a member or standby; without a name on a standby its own, on a '
	'primary the largest; null: not known';
GRANT EXECUTE ON FUNCTION quorum.lag(text) TO pg_monitor, PUBLIC;

CREATE FUNCTION quorum.lag_interval(member text DEFAULT NULL) RETURNS interval
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_lag_interval';
COMMENT ON FUNCTION quorum.lag_interval(text) IS
	'the same as quorum.lag(), as time; null: not known';
GRANT EXECUTE ON FUNCTION quorum.lag_interval(text) TO pg_monitor, PUBLIC;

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

CREATE FUNCTION quorum.library_version() RETURNS text
LANGUAGE C STABLE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_library_version';
COMMENT ON FUNCTION quorum.library_version() IS
	'release and protocol of the library that runs on this node';
REVOKE ALL ON FUNCTION quorum.library_version() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.library_version() TO pg_monitor;

-- get_findings() does the checks that need no query.  PostgreSQL reports a line of pg_hba.conf that no
-- connection can match as an error too; unlike an invalid line, that one has a type.
CREATE FUNCTION quorum.check(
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
COMMENT ON FUNCTION quorum.check() IS
	'would a failover work now, who would win, what is wrong, as this node sees it; severity is ok, '
	'warning or error';
REVOKE ALL ON FUNCTION quorum.check() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.check() TO pg_monitor;

-- ---- functions that change the cluster ----------------------------------------------------------

CREATE FUNCTION quorum.bootstrap(timeout interval DEFAULT '60s') RETURNS int4
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_bootstrap';
COMMENT ON FUNCTION quorum.bootstrap(interval) IS
	'make this running primary the leader of a new cluster of one; returns its node id';
REVOKE ALL ON FUNCTION quorum.bootstrap(interval) FROM PUBLIC;

CREATE FUNCTION quorum.add_member(
	name text, address text, kind text DEFAULT 'voter', timeout interval DEFAULT '60s')
RETURNS int4
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_add_member';
COMMENT ON FUNCTION quorum.add_member(text, text, text, interval) IS
	'on the leader: let a running standby made by pg_basebackup join; returns its node id';
REVOKE ALL ON FUNCTION quorum.add_member(text, text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.remove_member(name text, timeout interval DEFAULT '60s')
RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_remove_member';
COMMENT ON FUNCTION quorum.remove_member(text, interval) IS
	'on the leader: a member, dead or alive, leaves the cluster; not the leader itself';
REVOKE ALL ON FUNCTION quorum.remove_member(text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.switchover(target text DEFAULT NULL, timeout interval DEFAULT '5s')
RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_switchover';
COMMENT ON FUNCTION quorum.switchover(text, interval) IS
	'on the leader: hand its term over to a voter; returns who; this server restarts as a standby';
REVOKE ALL ON FUNCTION quorum.switchover(text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.drill(fault text DEFAULT 'switchover', dry_run bool DEFAULT false)
RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_drill';
COMMENT ON FUNCTION quorum.drill(text, bool) IS
	'on the leader, where quorum.allow_drills is on: switchover, kill or freeze this server';
REVOKE ALL ON FUNCTION quorum.drill(text, bool) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_kind(name text, kind text, timeout interval DEFAULT '60s')
RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_kind';
COMMENT ON FUNCTION quorum.set_member_kind(text, text, interval) IS
	'on the leader: a voter becomes a learner, or a learner a voter; not the leader itself';
REVOKE ALL ON FUNCTION quorum.set_member_kind(text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_address(
	name text, address text, timeout interval DEFAULT '60s')
RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_address';
COMMENT ON FUNCTION quorum.set_member_address(text, text, interval) IS
	'on the leader: where the others find a member from now on; its quorum.address says the same';
REVOKE ALL ON FUNCTION quorum.set_member_address(text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.survive(what text, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_survive';
COMMENT ON FUNCTION quorum.survive(text, interval) IS
	'on the leader: the cluster is to survive the loss of a zone, or of a server; an error when it could not';
REVOKE ALL ON FUNCTION quorum.survive(text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_zone(name text, zone text, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_zone';
COMMENT ON FUNCTION quorum.set_member_zone(text, text, interval) IS
	'on the leader: the zone of a member, which fails as a whole; null: none';
REVOKE ALL ON FUNCTION quorum.set_member_zone(text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_site(name text, site text, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_site';
COMMENT ON FUNCTION quorum.set_member_site(text, text, interval) IS
	'on the leader: the site of a learner, or that of all voters; null: where the voters are';
REVOKE ALL ON FUNCTION quorum.set_member_site(text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_preferred(name text, preferred bool DEFAULT true,
	timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_preferred';
COMMENT ON FUNCTION quorum.set_member_preferred(text, bool, interval) IS
	'on the leader: this member takes the leadership back when it has been healthy for a while; false: no more';
REVOKE ALL ON FUNCTION quorum.set_member_preferred(text, bool, interval) FROM PUBLIC;

CREATE FUNCTION quorum.pause(duration interval DEFAULT '1 hour') RETURNS timestamptz
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_pause';
COMMENT ON FUNCTION quorum.pause(interval) IS
	'on the leader: nobody takes over by itself for a while; returns when the pause ends';
REVOKE ALL ON FUNCTION quorum.pause(interval) FROM PUBLIC;

CREATE FUNCTION quorum.resume() RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_resume';
COMMENT ON FUNCTION quorum.resume() IS
	'end a pause: on the leader for all; where no leader is known this node may take over';
REVOKE ALL ON FUNCTION quorum.resume() FROM PUBLIC;

CREATE FUNCTION quorum.failover(timeout interval DEFAULT '30s') RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_failover';
COMMENT ON FUNCTION quorum.failover(interval) IS
	'let this member run for election although automatic failover is off; returns the leader';
REVOKE ALL ON FUNCTION quorum.failover(interval) FROM PUBLIC;

CREATE FUNCTION quorum.clear_damage() RETURNS boolean
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_clear_damage';
COMMENT ON FUNCTION quorum.clear_damage() IS
	'remove the evidence that this member is damaged; returns whether there was any';
REVOKE ALL ON FUNCTION quorum.clear_damage() FROM PUBLIC;

CREATE FUNCTION quorum.forget_lost_slot(slot_name text) RETURNS boolean
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_forget_lost_slot';
COMMENT ON FUNCTION quorum.forget_lost_slot(text) IS
	'stop reporting that a leader change lost this logical replication slot; returns whether it was reported';
REVOKE ALL ON FUNCTION quorum.forget_lost_slot(text) FROM PUBLIC;

CREATE FUNCTION quorum.force(confirm text, timeout interval DEFAULT '60s') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_force';
COMMENT ON FUNCTION quorum.force(text, interval) IS
	'this node leads without a majority, others follow when they return; data may be lost';
REVOKE ALL ON FUNCTION quorum.force(text, interval) FROM PUBLIC;

-- ---- view quorum.status -------------------------------------------------------------------------

CREATE FUNCTION quorum.get_status(
	OUT node_name text, OUT node_id int4, OUT membership text, OUT role text, OUT phase text,
	OUT term int8, OUT leader text, OUT leader_id int4, OUT timeline int8,
	OUT lease_left interval, OUT gate text, OUT sync_need int4, OUT sync_members text[],
	OUT electable bool, OUT reason text, OUT voters int4, OUT quorum int4, OUT member_set text,
	OUT set_committed bool, OUT needs_rewind bool, OUT worker_pid int4,
	OUT paused_until timestamptz)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_status';
COMMENT ON FUNCTION quorum.get_status() IS 'this node; see view quorum.status';
REVOKE ALL ON FUNCTION quorum.get_status() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_status() TO pg_monitor;

-- PUBLIC may execute the functions that were added to a view after its release, so that a role with
-- individual grants can still read the view after an update.
CREATE FUNCTION quorum.get_lease_length(OUT lease_length interval, OUT lease_reason text)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_lease_length';
COMMENT ON FUNCTION quorum.get_lease_length() IS 'on the leader: how long a lease lasts; see view quorum.status';
GRANT EXECUTE ON FUNCTION quorum.get_lease_length() TO PUBLIC;

CREATE FUNCTION quorum.get_survival(OUT survives text, OUT fatal_zone text) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_survival';
COMMENT ON FUNCTION quorum.get_survival() IS 'what loss the cluster is to survive; see view quorum.status';
GRANT EXECUTE ON FUNCTION quorum.get_survival() TO PUBLIC;

CREATE FUNCTION quorum.get_next_leader(OUT next_leader text, OUT next_lacks text, OUT next_fails bool) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_next_leader';
COMMENT ON FUNCTION quorum.get_next_leader() IS 'what view quorum.status says of the next leader';
GRANT EXECUTE ON FUNCTION quorum.get_next_leader() TO PUBLIC;

CREATE VIEW quorum.status AS
SELECT s.*, l.lease_length, l.lease_reason, z.survives, z.fatal_zone, n.next_leader, n.next_lacks, n.next_fails
FROM quorum.get_status() s CROSS JOIN quorum.get_lease_length() l CROSS JOIN quorum.get_survival() z
	CROSS JOIN quorum.get_next_leader() n;
COMMENT ON VIEW quorum.status IS 'this node, one row';
COMMENT ON COLUMN quorum.status.node_name IS 'name of this node';
COMMENT ON COLUMN quorum.status.node_id IS 'its number, never used again for another node';
COMMENT ON COLUMN quorum.status.membership IS
	'member, none, foreign copy, state unreadable, misconfigured, not preloaded';
COMMENT ON COLUMN quorum.status.role IS 'follower, pre_candidate, candidate, leader';
COMMENT ON COLUMN quorum.status.phase IS
	'what PostgreSQL does here: starting, standby, primary';
COMMENT ON COLUMN quorum.status.term IS 'number of the leadership period';
COMMENT ON COLUMN quorum.status.leader IS 'name of the leader this node accepts; null: none known';
COMMENT ON COLUMN quorum.status.leader_id IS 'node id of that leader';
COMMENT ON COLUMN quorum.status.timeline IS 'timeline of this server''s WAL';
COMMENT ON COLUMN quorum.status.lease_left IS
	'leader: how long it may serve unless a majority hears it again';
COMMENT ON COLUMN quorum.status.gate IS
	'open: this node serves as leader; closed: it does not';
COMMENT ON COLUMN quorum.status.sync_need IS
	'leader: how many of sync_members must hold a commit before it is acknowledged';
COMMENT ON COLUMN quorum.status.sync_members IS 'leader: members whose acknowledgements count';
COMMENT ON COLUMN quorum.status.electable IS 'could this node become leader now';
COMMENT ON COLUMN quorum.status.reason IS
	'what is wrong, or why this node is not electable; null: nothing';
COMMENT ON COLUMN quorum.status.voters IS 'number of members that vote';
COMMENT ON COLUMN quorum.status.quorum IS 'how many votes elect a leader';
COMMENT ON COLUMN quorum.status.member_set IS 'term.version of the member set known here';
COMMENT ON COLUMN quorum.status.set_committed IS
	'leader: the member set is stored by a majority';
COMMENT ON COLUMN quorum.status.needs_rewind IS
	'this node has WAL that the leader does not have, so it cannot follow';
COMMENT ON COLUMN quorum.status.worker_pid IS 'process id of the worker; null: not running';
COMMENT ON COLUMN quorum.status.paused_until IS
	'nobody takes over by itself before; null: not paused';
COMMENT ON COLUMN quorum.status.survives IS 'what the cluster is to survive: the loss of a zone or of a server';
COMMENT ON COLUMN quorum.status.fatal_zone IS
	'the zone whose loss would stop the cluster now, though it is to survive that; null: none';
COMMENT ON COLUMN quorum.status.lease_length IS
	'leader: how long a lease lasts, and so how long a silent leader is waited for';
COMMENT ON COLUMN quorum.status.lease_reason IS 'leader: why it is that long';
COMMENT ON COLUMN quorum.status.next_leader IS 'the member that would lead if the leader were lost; null: none could';
COMMENT ON COLUMN quorum.status.next_lacks IS 'what clients would miss with it as their leader; null: nothing';
COMMENT ON COLUMN quorum.status.next_fails IS 'true: clients could not work with it';
REVOKE ALL ON quorum.status FROM PUBLIC;
GRANT SELECT ON quorum.status TO pg_monitor;

-- ---- view quorum.members ------------------------------------------------------------------------

CREATE FUNCTION quorum.get_members(
	OUT node_id int4, OUT name text, OUT kind text, OUT host text, OUT quorum_port int4,
	OUT pg_port int4, OUT role text, OUT is_self bool, OUT reachable bool,
	OUT last_heard interval, OUT priority int4, OUT timeline int8, OUT flush_lsn pg_lsn,
	OUT replay_lsn pg_lsn, OUT lag_bytes int8, OUT lag_interval interval, OUT in_sync_rule bool,
	OUT left_out bool, OUT wal_status text, OUT safe_wal_size int8, OUT electable bool,
	OUT reason text)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 3
AS 'MODULE_PATHNAME', 'pgq_get_members';
COMMENT ON FUNCTION quorum.get_members() IS
	'every member as this node sees it; see view quorum.members';
REVOKE ALL ON FUNCTION quorum.get_members() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_members() TO pg_monitor;

CREATE FUNCTION quorum.get_places(OUT node_id int4, OUT zone text, OUT preferred bool, OUT site text,
	OUT upstream text) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 5
AS 'MODULE_PATHNAME', 'pgq_get_places';
COMMENT ON FUNCTION quorum.get_places() IS 'zones and sites of members, and who shall lead; see view quorum.members';
GRANT EXECUTE ON FUNCTION quorum.get_places() TO PUBLIC;

CREATE FUNCTION quorum.get_learners(OUT node_id int4, OUT data_age interval, OUT becomes text) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 5
AS 'MODULE_PATHNAME', 'pgq_get_learners';
COMMENT ON FUNCTION quorum.get_learners() IS 'how old the data of late members are, and what others become when they have caught up';
GRANT EXECUTE ON FUNCTION quorum.get_learners() TO PUBLIC;

CREATE VIEW quorum.members AS
SELECT m.*, p.zone, p.preferred, p.site, p.upstream, a.data_age
FROM quorum.get_members() m LEFT JOIN quorum.get_places() p USING (node_id) LEFT JOIN quorum.get_learners() a USING (node_id);
COMMENT ON VIEW quorum.members IS 'every member of the cluster as this node sees it';
COMMENT ON COLUMN quorum.members.node_id IS 'number of the member, never used again';
COMMENT ON COLUMN quorum.members.name IS 'name of the member';
COMMENT ON COLUMN quorum.members.kind IS
	'voter: votes, has data; witness: votes, has no data; learner: has data, does not vote';
COMMENT ON COLUMN quorum.members.host IS 'host of both its ports';
COMMENT ON COLUMN quorum.members.quorum_port IS 'port of its worker';
COMMENT ON COLUMN quorum.members.pg_port IS 'port of its PostgreSQL; null: not yet known';
COMMENT ON COLUMN quorum.members.role IS
	'leader or follower; for this node also pre_candidate, candidate; null: not known';
COMMENT ON COLUMN quorum.members.is_self IS 'this row is the node you are connected to';
COMMENT ON COLUMN quorum.members.reachable IS
	'heard within one lease, directly or through the leader';
COMMENT ON COLUMN quorum.members.last_heard IS 'time since it was last heard; null: never, or self';
COMMENT ON COLUMN quorum.members.priority IS 'its quorum.priority; null: not yet known';
COMMENT ON COLUMN quorum.members.timeline IS 'timeline of the end of its log';
COMMENT ON COLUMN quorum.members.flush_lsn IS 'end of its log on disk, as last heard';
COMMENT ON COLUMN quorum.members.replay_lsn IS 'end of what it has replayed, as last heard; null: a primary';
COMMENT ON COLUMN quorum.members.lag_bytes IS
	'WAL of the leader that it has not replayed, bytes; null: not known';
COMMENT ON COLUMN quorum.members.lag_interval IS
	'the same as time; null: not known here';
COMMENT ON COLUMN quorum.members.in_sync_rule IS
	'its acknowledgements count for commits; null unless this node leads';
COMMENT ON COLUMN quorum.members.left_out IS
	'commits go on without it, it cannot lead until it has caught up';
COMMENT ON COLUMN quorum.members.wal_status IS
	'WAL kept here for it: reserved, unreserved (may go at the next checkpoint), lost (it needs a '
	'clone); null: no slot';
COMMENT ON COLUMN quorum.members.safe_wal_size IS
	'bytes that can be written before that WAL is in danger; null: no limit';
COMMENT ON COLUMN quorum.members.electable IS 'could it become leader, as far as known here';
COMMENT ON COLUMN quorum.members.reason IS 'why it is not electable; null: it is';
COMMENT ON COLUMN quorum.members.zone IS 'what fails as a whole, as set with quorum.set_member_zone(); null: not set';
COMMENT ON COLUMN quorum.members.site IS 'the data centre, if the cluster has several; null: not set';
COMMENT ON COLUMN quorum.members.upstream IS 'the member from which it streams, or did last; null: none since it started';
COMMENT ON COLUMN quorum.members.preferred IS 'it takes the leadership back when it has been healthy for a while';
COMMENT ON COLUMN quorum.members.data_age IS
	'how old the data of a late member are, which replays its WAL hours later; null: it replays at once';
REVOKE ALL ON quorum.members FROM PUBLIC;
GRANT SELECT ON quorum.members TO pg_monitor;

-- ---- view quorum.replication --------------------------------------------------------------------

CREATE FUNCTION quorum.get_stream(
	application_name text, slot_name text, state text,
	OUT node text, OUT acked_term int8, OUT counted bool, OUT why_not text)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_stream';
COMMENT ON FUNCTION quorum.get_stream(text, text, text) IS
	'which member an outgoing stream belongs to, and whether it counts; see quorum.replication';
REVOKE ALL ON FUNCTION quorum.get_stream(text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_stream(text, text, text) TO pg_monitor;

CREATE FUNCTION quorum.get_upstream(
	OUT node text, OUT acked_term int8, OUT counted bool, OUT why_not text,
	OUT replay_lag interval)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_upstream';
COMMENT ON FUNCTION quorum.get_upstream() IS
	'the stream that comes in to a standby; see view quorum.replication';
REVOKE ALL ON FUNCTION quorum.get_upstream() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_upstream() TO pg_monitor;

-- An unknown lag must stay NULL, whereas greatest(0, NULL) is 0.
CREATE VIEW quorum.replication AS
SELECT 'to'::text AS direction,
	coalesce(s.node, r.application_name) AS node,
	coalesce(pg_catalog.host(r.client_addr), 'local') AS address,
	r.pid,
	r.state,
	r.sync_state,
	CASE WHEN e.lsn OPERATOR(pg_catalog.<) r.write_lsn THEN 0
		ELSE (e.lsn OPERATOR(pg_catalog.-) r.write_lsn)::int8 END AS write_lag_bytes,
	CASE WHEN e.lsn OPERATOR(pg_catalog.<) r.flush_lsn THEN 0
		ELSE (e.lsn OPERATOR(pg_catalog.-) r.flush_lsn)::int8 END AS flush_lag_bytes,
	CASE WHEN e.lsn OPERATOR(pg_catalog.<) r.replay_lsn THEN 0
		ELSE (e.lsn OPERATOR(pg_catalog.-) r.replay_lsn)::int8 END AS replay_lag_bytes,
	r.write_lag,
	r.flush_lag,
	r.replay_lag,
	s.acked_term,
	s.counted,
	s.why_not,
	l.slot_name::text AS slot_name,
	l.wal_status,
	l.safe_wal_size
FROM pg_catalog.pg_stat_replication r
	LEFT JOIN pg_catalog.pg_replication_slots l ON l.active_pid OPERATOR(pg_catalog.=) r.pid
	CROSS JOIN LATERAL
		(SELECT CASE WHEN pg_catalog.pg_is_in_recovery()
			THEN greatest(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn())
			ELSE pg_catalog.pg_current_wal_flush_lsn() END) e(lsn)
	CROSS JOIN LATERAL quorum.get_stream(r.application_name, l.slot_name::text, r.state) s
UNION ALL
SELECT 'from',
	coalesce(u.node, w.sender_host OPERATOR(pg_catalog.||) ':' OPERATOR(pg_catalog.||) w.sender_port),
	w.sender_host,
	w.pid,
	w.status,
	NULL,
	CASE WHEN w.latest_end_lsn OPERATOR(pg_catalog.<) w.written_lsn THEN 0
		ELSE (w.latest_end_lsn OPERATOR(pg_catalog.-) w.written_lsn)::int8 END,
	CASE WHEN w.latest_end_lsn OPERATOR(pg_catalog.<) w.flushed_lsn THEN 0
		ELSE (w.latest_end_lsn OPERATOR(pg_catalog.-) w.flushed_lsn)::int8 END,
	CASE WHEN w.latest_end_lsn OPERATOR(pg_catalog.<) pg_catalog.pg_last_wal_replay_lsn() THEN 0
		ELSE (w.latest_end_lsn OPERATOR(pg_catalog.-) pg_catalog.pg_last_wal_replay_lsn())::int8 END,
	NULL,
	NULL,
	u.replay_lag,
	u.acked_term,
	u.counted,
	u.why_not,
	w.slot_name,
	NULL,
	NULL
FROM quorum.get_upstream() u
	LEFT JOIN pg_catalog.pg_stat_wal_receiver w ON w.pid IS NOT NULL;
COMMENT ON VIEW quorum.replication IS
	'every stream of WAL from and to this server; works on any primary or standby';
COMMENT ON COLUMN quorum.replication.direction IS
	'to: this server sends; from: this server receives';
COMMENT ON COLUMN quorum.replication.node IS
	'name of the member at the other end, else its application_name (to) or host:port (from)';
COMMENT ON COLUMN quorum.replication.address IS 'address of the other end; local: a Unix socket';
COMMENT ON COLUMN quorum.replication.pid IS
	'process id of the walsender (to) or walreceiver (from) here; null: no stream';
COMMENT ON COLUMN quorum.replication.state IS
	'state of the walsender or walreceiver, as PostgreSQL has it';
COMMENT ON COLUMN quorum.replication.sync_state IS
	'to: async, potential, sync, quorum, as PostgreSQL has it';
COMMENT ON COLUMN quorum.replication.write_lag_bytes IS 'WAL not yet written there, bytes';
COMMENT ON COLUMN quorum.replication.flush_lag_bytes IS 'WAL not yet flushed there, bytes';
COMMENT ON COLUMN quorum.replication.replay_lag_bytes IS 'WAL not yet replayed there, bytes';
COMMENT ON COLUMN quorum.replication.write_lag IS
	'to: time from the flush here to the news that it is written there; null: nothing new';
COMMENT ON COLUMN quorum.replication.flush_lag IS
	'to: time from the flush here to the news that it is flushed there; null: nothing new';
COMMENT ON COLUMN quorum.replication.replay_lag IS
	'to: time from the flush here to the news that it is replayed there; from: how long WAL waits '
	'for replay here';
COMMENT ON COLUMN quorum.replication.acked_term IS
	'members: term whose WAL is acknowledged on this stream; null: none';
COMMENT ON COLUMN quorum.replication.counted IS
	'acknowledgements on this stream count in the quorum for commits';
COMMENT ON COLUMN quorum.replication.why_not IS 'why they do not count; null: they do';
COMMENT ON COLUMN quorum.replication.slot_name IS 'replication slot of the stream; null: none';
COMMENT ON COLUMN quorum.replication.wal_status IS
	'to: is the WAL that the slot keeps still there, as PostgreSQL has it; null: no slot';
COMMENT ON COLUMN quorum.replication.safe_wal_size IS
	'to: bytes that can be written before the slot is in danger of losing its WAL; null: no limit';
REVOKE ALL ON quorum.replication FROM PUBLIC;
GRANT SELECT ON quorum.replication TO pg_monitor;

-- ---- view quorum.history ------------------------------------------------------------------------

CREATE FUNCTION quorum.get_history(
	OUT at timestamptz, OUT event text, OUT term int8, OUT node text, OUT detail text,
	OUT phase_ms float8)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_history';
COMMENT ON FUNCTION quorum.get_history() IS
	'what happened on this node; see view quorum.history';
REVOKE ALL ON FUNCTION quorum.get_history() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_history() TO pg_monitor;

CREATE VIEW quorum.history AS SELECT * FROM quorum.get_history();
COMMENT ON VIEW quorum.history IS
	'what happened on this node, oldest first: elections, promotions, changes; survives restarts';
COMMENT ON COLUMN quorum.history.at IS 'when, by the clock of this node';
COMMENT ON COLUMN quorum.history.event IS 'what, one of the words in docs/sql.md';
COMMENT ON COLUMN quorum.history.term IS 'the term it is about';
COMMENT ON COLUMN quorum.history.node IS 'the other node it is about';
COMMENT ON COLUMN quorum.history.detail IS 'why, or what exactly';
COMMENT ON COLUMN quorum.history.phase_ms IS
	'milliseconds since the previous event of the same election; null: no election';
REVOKE ALL ON quorum.history FROM PUBLIC;
GRANT SELECT ON quorum.history TO pg_monitor;

-- ---- view quorum.sites --------------------------------------------------------------------------

CREATE FUNCTION quorum.get_sites(OUT site text, OUT member text, OUT lag_bytes int8, OUT lag interval,
	OUT max_lag interval, OUT bound text, OUT given_up_since timestamptz, OUT give_up_after interval,
	OUT told_ago interval) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_sites';
COMMENT ON FUNCTION quorum.get_sites() IS 'how far behind other sites are; see view quorum.sites';
REVOKE ALL ON FUNCTION quorum.get_sites() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_sites() TO pg_monitor;

CREATE VIEW quorum.sites AS SELECT * FROM quorum.get_sites();
COMMENT ON VIEW quorum.sites IS
	'sites beside that of the voters: what the loss of the voters'' site would cost there';
COMMENT ON COLUMN quorum.sites.site IS 'name of the site';
COMMENT ON COLUMN quorum.sites.member IS 'the member there that has most WAL';
COMMENT ON COLUMN quorum.sites.lag_bytes IS 'WAL of the leader, as far as known here, that this member does not have';
COMMENT ON COLUMN quorum.sites.lag IS 'age of the oldest commit that may be missing there; null: quorum.site_max_lag is not set';
COMMENT ON COLUMN quorum.sites.max_lag IS 'quorum.site_max_lag of the leader';
COMMENT ON COLUMN quorum.sites.bound IS 'kept: commits wait while the site is further behind; or given up';
COMMENT ON COLUMN quorum.sites.given_up_since IS 'since when commits do not wait for the site';
COMMENT ON COLUMN quorum.sites.give_up_after IS 'commits no longer wait for a site that got no WAL for so long; null: they wait for ever';
COMMENT ON COLUMN quorum.sites.told_ago IS 'how long ago the leader said so; on the leader 0';
REVOKE ALL ON quorum.sites FROM PUBLIC;
GRANT SELECT ON quorum.sites TO pg_monitor;

-- ---- view quorum.rollbacks ----------------------------------------------------------------------

CREATE FUNCTION quorum.get_rollbacks(
	OUT id text, OUT at timestamptz, OUT from_timeline int8, OUT from_lsn pg_lsn,
	OUT to_timeline int8, OUT to_lsn pg_lsn, OUT bytes int8, OUT leader text, OUT term int8,
	OUT commits int8, OUT relations text[])
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 10
AS 'MODULE_PATHNAME', 'pgq_get_rollbacks';
COMMENT ON FUNCTION quorum.get_rollbacks() IS
	'what rewinds took out of the log of this node; see view quorum.rollbacks';
REVOKE ALL ON FUNCTION quorum.get_rollbacks() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_rollbacks() TO pg_monitor;

CREATE FUNCTION quorum.relation_of(tablespace oid, database oid, filenode oid) RETURNS text
LANGUAGE sql STABLE STRICT PARALLEL RESTRICTED
BEGIN ATOMIC
	SELECT coalesce(
		CASE WHEN database = 0 OR database =
				(SELECT d.oid FROM pg_database d WHERE d.datname = current_database())
			THEN pg_filenode_relation(tablespace, filenode)::regclass::text END,
		format('%s/%s/%s', tablespace, database, filenode));
END;
COMMENT ON FUNCTION quorum.relation_of(oid, oid, oid) IS
	'name of a relation the WAL tells by number; the numbers where this database does not know it';
REVOKE ALL ON FUNCTION quorum.relation_of(oid, oid, oid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.relation_of(oid, oid, oid) TO pg_monitor;

CREATE VIEW quorum.rollbacks AS
SELECT r.id, r.at, r.from_timeline, r.from_lsn, r.to_timeline, r.to_lsn, r.bytes, r.leader, r.term,
	r.commits,
	CASE WHEN r.relations IS NOT NULL THEN
		ARRAY(SELECT quorum.relation_of(
				pg_catalog.split_part(n, '/', 1)::oid, pg_catalog.split_part(n, '/', 2)::oid,
				pg_catalog.split_part(n, '/', 3)::oid)
			FROM pg_catalog.unnest(r.relations) n) END AS relations
FROM quorum.get_rollbacks() r
ORDER BY r.id;
COMMENT ON VIEW quorum.rollbacks IS
	'what rewinds and clones took out of the log of this node, oldest first; one row each';
COMMENT ON COLUMN quorum.rollbacks.id IS
	'name of its directory below pg_quorum/pgsql_tmp.rollback in the data directory';
COMMENT ON COLUMN quorum.rollbacks.at IS 'when the rewind was asked for';
COMMENT ON COLUMN quorum.rollbacks.from_timeline IS 'timeline at the fork';
COMMENT ON COLUMN quorum.rollbacks.from_lsn IS 'where this node''s log left the leader''s';
COMMENT ON COLUMN quorum.rollbacks.to_timeline IS 'timeline at the end of what was taken out';
COMMENT ON COLUMN quorum.rollbacks.to_lsn IS 'end of what was taken out';
COMMENT ON COLUMN quorum.rollbacks.bytes IS 'size of what is kept of it, bytes';
COMMENT ON COLUMN quorum.rollbacks.leader IS 'leader that the node was rewound against';
COMMENT ON COLUMN quorum.rollbacks.term IS 'term of that leader';
COMMENT ON COLUMN quorum.rollbacks.commits IS
	'transactions whose commit was taken out, none of them acknowledged; null: not known';
COMMENT ON COLUMN quorum.rollbacks.relations IS
	'relations they touched, at most 100; numbers where this database does not know the name';
REVOKE ALL ON quorum.rollbacks FROM PUBLIC;
GRANT SELECT ON quorum.rollbacks TO pg_monitor;

CREATE FUNCTION quorum.get_rollback_transactions(
	id text, OUT xid int8, OUT outcome text, OUT at timestamptz, OUT lsn pg_lsn,
	OUT tablespace oid, OUT database oid, OUT filenode oid, OUT inserted int8, OUT updated int8,
	OUT deleted int8)
RETURNS SETOF record
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_rollback_transactions';
COMMENT ON FUNCTION quorum.get_rollback_transactions(text) IS
	'transactions that a rewind took out, relations by number; see quorum.rollback_transactions';
REVOKE ALL ON FUNCTION quorum.get_rollback_transactions(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_rollback_transactions(text) TO pg_monitor;

CREATE FUNCTION quorum.rollback_transactions(
	id text, OUT xid int8, OUT outcome text, OUT at timestamptz, OUT lsn pg_lsn, OUT relation text,
	OUT inserted int8, OUT updated int8, OUT deleted int8)
RETURNS SETOF record
LANGUAGE sql STRICT VOLATILE PARALLEL RESTRICTED
BEGIN ATOMIC
	SELECT t.xid, t.outcome, t.at, t.lsn, quorum.relation_of(t.tablespace, t.database, t.filenode),
		t.inserted, t.updated, t.deleted
	FROM quorum.get_rollback_transactions($1) t;
END;
COMMENT ON FUNCTION quorum.rollback_transactions(text) IS
	'transactions that a rewind took out: a row for each relation they touched, with rows inserted, '
	'updated and deleted as far as the WAL tells; outcome: commit, rollback, prepare, unfinished';
REVOKE ALL ON FUNCTION quorum.rollback_transactions(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.rollback_transactions(text) TO pg_monitor;

-- ---- view quorum.transport ----------------------------------------------------------------------

CREATE FUNCTION quorum.get_transport(
	OUT frames_in int8, OUT frames_out int8, OUT rejected_auth int8, OUT rejected_garbage int8,
	OUT rejected_identity int8, OUT dropped_slow int8, OUT timeouts int8)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_transport';
COMMENT ON FUNCTION quorum.get_transport() IS
	'counters of the quorum port; see view quorum.transport';
REVOKE ALL ON FUNCTION quorum.get_transport() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_transport() TO pg_monitor;

CREATE VIEW quorum.transport AS SELECT * FROM quorum.get_transport();
COMMENT ON VIEW quorum.transport IS
	'counters of the quorum port since the server started, one row; null: not preloaded';
COMMENT ON COLUMN quorum.transport.frames_in IS 'frames accepted from other nodes';
COMMENT ON COLUMN quorum.transport.frames_out IS 'frames sent to other nodes';
COMMENT ON COLUMN quorum.transport.rejected_auth IS
	'frames refused: wrong secret, damaged or replayed';
COMMENT ON COLUMN quorum.transport.rejected_garbage IS
	'frames refused: no frames of pg_quorum, or of another version';
COMMENT ON COLUMN quorum.transport.rejected_identity IS
	'connections refused: other cluster, other system, other incarnation of a node';
COMMENT ON COLUMN quorum.transport.dropped_slow IS
	'frames not sent because the other node does not read';
COMMENT ON COLUMN quorum.transport.timeouts IS 'connections given up because they took too long';
REVOKE ALL ON quorum.transport FROM PUBLIC;
GRANT SELECT ON quorum.transport TO pg_monitor;

-- ---- view quorum.proxied_sessions ---------------------------------------------------------------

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
REVOKE ALL ON quorum.proxied_sessions FROM PUBLIC;
GRANT SELECT ON quorum.proxied_sessions TO pg_monitor;

-- ---- views quorum.settings, quorum.hba and quorum.restarts --------------------------------------

-- Members apply the tables that have this trigger with superuser privileges.  Their rows belong to one
-- cluster, so they are not dumped.  Row-level security without a policy excludes roles that could
-- otherwise write to them, through pg_write_all_data or default privileges.
CREATE FUNCTION quorum.skip_loaded() RETURNS trigger
LANGUAGE C AS 'MODULE_PATHNAME', 'pgq_skip_loaded';
COMMENT ON FUNCTION quorum.skip_loaded() IS
	'trigger: leaves out common settings and access rules that a dump or a subscription brings from another cluster';
REVOKE ALL ON FUNCTION quorum.skip_loaded() FROM PUBLIC;

CREATE TABLE quorum.setting_values (
	name text COLLATE "C",
	member text COLLATE "C" DEFAULT '',
	version int8 NOT NULL,
	value text NOT NULL,
	changed_at timestamptz NOT NULL,
	changed_by text NOT NULL,
	CONSTRAINT setting_values_pkey PRIMARY KEY (name, member));
CREATE TRIGGER skip_loaded BEFORE INSERT OR UPDATE OR DELETE ON quorum.setting_values
	FOR EACH ROW EXECUTE FUNCTION quorum.skip_loaded();
ALTER TABLE quorum.setting_values ENABLE ALWAYS TRIGGER skip_loaded;
ALTER TABLE quorum.setting_values ENABLE ROW LEVEL SECURITY;
COMMENT ON TABLE quorum.setting_values IS
	'what quorum.settings_set() has set; see view quorum.settings';
COMMENT ON COLUMN quorum.setting_values.name IS 'name of the setting';
COMMENT ON COLUMN quorum.setting_values.member IS 'the member that it is for; empty: every one that has no own value';
COMMENT ON COLUMN quorum.setting_values.version IS 'how often it was set';
COMMENT ON COLUMN quorum.setting_values.value IS 'the value, as in postgresql.conf';
COMMENT ON COLUMN quorum.setting_values.changed_at IS 'when it was set last';
COMMENT ON COLUMN quorum.setting_values.changed_by IS 'role that did so';
REVOKE ALL ON quorum.setting_values FROM PUBLIC;

CREATE FUNCTION quorum.get_setting_state(name text, value text) RETURNS text
LANGUAGE C VOLATILE STRICT PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_setting_state';
COMMENT ON FUNCTION quorum.get_setting_state(text, text) IS
	'what this server makes of a common setting; see view quorum.settings';
REVOKE ALL ON FUNCTION quorum.get_setting_state(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_setting_state(text, text) TO pg_monitor;

CREATE VIEW quorum.settings AS
SELECT s.name, nullif(s.member, '') AS member, s.value,
	CASE WHEN s.member = current_setting('quorum.node_name', true)
			OR s.member = '' AND NOT EXISTS (SELECT FROM quorum.setting_values o
				WHERE o.name = s.name AND o.member = current_setting('quorum.node_name', true))
		THEN quorum.get_setting_state(s.name, s.value) END AS state,
	s.changed_at, s.changed_by
FROM quorum.setting_values s;
COMMENT ON VIEW quorum.settings IS 'settings of PostgreSQL that members have in common';
COMMENT ON COLUMN quorum.settings.name IS 'name of the setting';
COMMENT ON COLUMN quorum.settings.member IS 'the member that it is for; null: every one that has no own value';
COMMENT ON COLUMN quorum.settings.value IS 'the value, as in postgresql.conf';
COMMENT ON COLUMN quorum.settings.state IS
	'on this member: applied, needs restart, or differs (the configuration files say something else); null: it is not for this member';
COMMENT ON COLUMN quorum.settings.changed_at IS 'when it was set last';
COMMENT ON COLUMN quorum.settings.changed_by IS 'role that did so';
REVOKE ALL ON quorum.settings FROM PUBLIC;
GRANT SELECT ON quorum.settings TO pg_monitor;

CREATE TABLE quorum.hba_rules (
	place int8 GENERATED ALWAYS AS IDENTITY CONSTRAINT hba_rules_pkey PRIMARY KEY,
	rule text COLLATE "C" NOT NULL CONSTRAINT hba_rules_rule_key UNIQUE,
	added_at timestamptz NOT NULL,
	added_by text NOT NULL);
CREATE TRIGGER skip_loaded BEFORE INSERT OR UPDATE OR DELETE ON quorum.hba_rules
	FOR EACH ROW EXECUTE FUNCTION quorum.skip_loaded();
ALTER TABLE quorum.hba_rules ENABLE ALWAYS TRIGGER skip_loaded;
ALTER TABLE quorum.hba_rules ENABLE ROW LEVEL SECURITY;
COMMENT ON TABLE quorum.hba_rules IS 'what quorum.hba_add() has added; see view quorum.hba';
COMMENT ON COLUMN quorum.hba_rules.place IS 'rules are tried in this order';
COMMENT ON COLUMN quorum.hba_rules.rule IS 'a line of pg_hba.conf';
COMMENT ON COLUMN quorum.hba_rules.added_at IS 'when it was added';
COMMENT ON COLUMN quorum.hba_rules.added_by IS 'role that did so';
REVOKE ALL ON quorum.hba_rules FROM PUBLIC;

CREATE FUNCTION quorum.get_hba_state(rule text) RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_hba_state';
COMMENT ON FUNCTION quorum.get_hba_state(text) IS
	'whether pg_hba.conf of this server has a common access rule; see view quorum.hba';
REVOKE ALL ON FUNCTION quorum.get_hba_state(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_hba_state(text) TO pg_monitor;

CREATE VIEW quorum.hba AS
SELECT place, rule, quorum.get_hba_state(rule) AS state, added_at, added_by FROM quorum.hba_rules;
COMMENT ON VIEW quorum.hba IS 'access rules that members have in common, at the end of pg_hba.conf';
COMMENT ON COLUMN quorum.hba.place IS 'rules are tried in this order, after the lines of the member''s own';
COMMENT ON COLUMN quorum.hba.rule IS 'a line of pg_hba.conf';
COMMENT ON COLUMN quorum.hba.state IS 'on this member: applied, or differs (pg_hba.conf does not have it)';
COMMENT ON COLUMN quorum.hba.added_at IS 'when it was added';
COMMENT ON COLUMN quorum.hba.added_by IS 'role that did so';
REVOKE ALL ON quorum.hba FROM PUBLIC;
GRANT SELECT ON quorum.hba TO pg_monitor;

CREATE TABLE quorum.restart_steps (
	step int8 CONSTRAINT restart_steps_pkey PRIMARY KEY,
	member text COLLATE "C" NOT NULL,
	successor text COLLATE "C",
	smaller bool NOT NULL,
	seconds int4 NOT NULL,
	state text COLLATE "C" NOT NULL DEFAULT 'waiting',
	life text COLLATE "C",
	reason text,
	begun_at timestamptz,
	ended_at timestamptz,
	asked_by text NOT NULL DEFAULT session_user);
CREATE TRIGGER skip_loaded BEFORE INSERT OR UPDATE OR DELETE ON quorum.restart_steps
	FOR EACH ROW EXECUTE FUNCTION quorum.skip_loaded();
ALTER TABLE quorum.restart_steps ENABLE REPLICA TRIGGER skip_loaded;
ALTER TABLE quorum.restart_steps ENABLE ROW LEVEL SECURITY;
COMMENT ON TABLE quorum.restart_steps IS 'the last rolling restart; see view quorum.restarts';
COMMENT ON COLUMN quorum.restart_steps.step IS 'steps are done in this order; never used again';
COMMENT ON COLUMN quorum.restart_steps.member IS 'the member that restarts';
COMMENT ON COLUMN quorum.restart_steps.successor IS 'if it leads: the next leader; null: the best one';
COMMENT ON COLUMN quorum.restart_steps.smaller IS 'it takes smaller values of settings that a standby needs';
COMMENT ON COLUMN quorum.restart_steps.seconds IS 'until when it has to be healthy again';
COMMENT ON COLUMN quorum.restart_steps.state IS 'waiting, restarting, done, failed or canceled';
COMMENT ON COLUMN quorum.restart_steps.life IS 'what tells its life before the restart from the one after';
COMMENT ON COLUMN quorum.restart_steps.reason IS 'why it failed, or what it waits for';
COMMENT ON COLUMN quorum.restart_steps.begun_at IS 'when its turn came';
COMMENT ON COLUMN quorum.restart_steps.ended_at IS 'when it was healthy again, or was given up';
COMMENT ON COLUMN quorum.restart_steps.asked_by IS 'role that asked for it';
REVOKE ALL ON quorum.restart_steps FROM PUBLIC;

CREATE VIEW quorum.restarts AS
SELECT member, state, reason, begun_at, ended_at, asked_by FROM quorum.restart_steps ORDER BY step;
COMMENT ON VIEW quorum.restarts IS 'the steps of the last rolling restart, in their order';
COMMENT ON COLUMN quorum.restarts.member IS 'the member that restarts';
COMMENT ON COLUMN quorum.restarts.state IS
	'waiting, restarting, done, failed, or canceled (an earlier one failed, or the plan was stopped)';
COMMENT ON COLUMN quorum.restarts.reason IS 'why it failed, or what it waits for';
COMMENT ON COLUMN quorum.restarts.begun_at IS 'when its turn came';
COMMENT ON COLUMN quorum.restarts.ended_at IS 'when it was healthy again, or was given up';
COMMENT ON COLUMN quorum.restarts.asked_by IS 'role that asked for it';
REVOKE ALL ON quorum.restarts FROM PUBLIC;
GRANT SELECT ON quorum.restarts TO pg_monitor;

-- ---- application locks and watched configuration ------------------------------------------------

CREATE FUNCTION quorum.acquire(
	name text, ttl interval DEFAULT '10s', holder text DEFAULT NULL, wait interval DEFAULT '0')
RETURNS int8
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_acquire';
COMMENT ON FUNCTION quorum.acquire(text, interval, text, interval) IS
	'hold a name for a while; returns the token, or null when somebody else holds it';
REVOKE ALL ON FUNCTION quorum.acquire(text, interval, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.renew(name text, token int8) RETURNS bool
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_renew';
COMMENT ON FUNCTION quorum.renew(text, int8) IS
	'hold the name for another ttl; false: the lease is over';
REVOKE ALL ON FUNCTION quorum.renew(text, int8) FROM PUBLIC;

CREATE FUNCTION quorum.release(name text, token int8) RETURNS bool
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_release';
COMMENT ON FUNCTION quorum.release(text, int8) IS
	'give the name back; false: it was not held with that token';
REVOKE ALL ON FUNCTION quorum.release(text, int8) FROM PUBLIC;

CREATE FUNCTION quorum.assert_lease(name text, token int8) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_assert_lease';
COMMENT ON FUNCTION quorum.assert_lease(text, int8) IS
	'this transaction commits only while the name is held with that token';
REVOKE ALL ON FUNCTION quorum.assert_lease(text, int8) FROM PUBLIC;

CREATE FUNCTION quorum.take_replicated() RETURNS trigger
LANGUAGE C AS 'MODULE_PATHNAME', 'pgq_take_replicated';
COMMENT ON FUNCTION quorum.take_replicated() IS
	'trigger: keeps the leases and values of this cluster when a subscription brings those of another one';
REVOKE ALL ON FUNCTION quorum.take_replicated() FROM PUBLIC;

-- One row for each name that was ever held.  Dumps include the tokens, which must never decrease.
-- The owner of the database needs SELECT for pg_dump.
CREATE TABLE quorum.lease_tokens (
	name text COLLATE "C" CONSTRAINT lease_tokens_pkey PRIMARY KEY,
	token int8 NOT NULL,
	holder text,
	ttl interval NOT NULL,
	since timestamptz NOT NULL
) WITH (fillfactor = 50);
SELECT pg_extension_config_dump('quorum.lease_tokens', '');
CREATE TRIGGER take_replicated BEFORE INSERT OR UPDATE OR DELETE ON quorum.lease_tokens
	FOR EACH ROW EXECUTE FUNCTION quorum.take_replicated();
ALTER TABLE quorum.lease_tokens ENABLE REPLICA TRIGGER take_replicated;
COMMENT ON TABLE quorum.lease_tokens IS 'newest token of every name; see view quorum.leases';
COMMENT ON COLUMN quorum.lease_tokens.name IS 'name that was asked for with quorum.acquire()';
COMMENT ON COLUMN quorum.lease_tokens.token IS 'its newest token';
COMMENT ON COLUMN quorum.lease_tokens.holder IS 'who got that token; null: has given it back';
COMMENT ON COLUMN quorum.lease_tokens.ttl IS 'how long it lasts without a renewal';
COMMENT ON COLUMN quorum.lease_tokens.since IS 'when it was acquired, or given back';
REVOKE ALL ON quorum.lease_tokens FROM PUBLIC;
GRANT SELECT ON quorum.lease_tokens TO pg_database_owner;

CREATE FUNCTION quorum.get_lease(
	name text, token int8, ttl interval, OUT until timestamptz, OUT waiting int4)
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_lease';
COMMENT ON FUNCTION quorum.get_lease(text, int8, interval) IS
	'what the leader alone knows of a lease; see view quorum.leases';
REVOKE ALL ON FUNCTION quorum.get_lease(text, int8, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_lease(text, int8, interval) TO pg_monitor;

-- Expired locks are omitted, except on a standby, which does not know when a lock expires.
CREATE VIEW quorum.leases AS
SELECT l.name, l.holder, l.token, l.ttl, l.since, s.until, s.waiting
FROM quorum.lease_tokens l CROSS JOIN LATERAL quorum.get_lease(l.name, l.token, l.ttl) s
WHERE l.holder IS NOT NULL AND (s.until IS NULL OR s.until > clock_timestamp());
COMMENT ON VIEW quorum.leases IS 'who holds which name';
COMMENT ON COLUMN quorum.leases.name IS 'name that is held';
COMMENT ON COLUMN quorum.leases.holder IS 'who holds it, in the words of its call';
COMMENT ON COLUMN quorum.leases.token IS 'token of this lease: the largest that the name ever had';
COMMENT ON COLUMN quorum.leases.ttl IS 'how long it lasts without a renewal';
COMMENT ON COLUMN quorum.leases.since IS 'when it was acquired';
COMMENT ON COLUMN quorum.leases.until IS
	'from when on somebody else can have the name, unless it is renewed; null on a standby';
COMMENT ON COLUMN quorum.leases.waiting IS 'how many wait for the name; null on a standby';
REVOKE ALL ON quorum.leases FROM PUBLIC;
GRANT SELECT ON quorum.leases TO pg_monitor;

-- A removed key keeps its row, so that its version keeps increasing.  The row with the empty key, which
-- no caller can name, has the highest version that forget() has deleted.
CREATE TABLE quorum.config_values (
	key text COLLATE "C" CONSTRAINT config_values_pkey PRIMARY KEY,
	value text,
	version int8 NOT NULL,
	changed_at timestamptz NOT NULL,
	changed_by text NOT NULL
);
SELECT pg_extension_config_dump('quorum.config_values', '');
CREATE TRIGGER take_replicated BEFORE INSERT OR UPDATE OR DELETE ON quorum.config_values
	FOR EACH ROW EXECUTE FUNCTION quorum.take_replicated();
ALTER TABLE quorum.config_values ENABLE REPLICA TRIGGER take_replicated;
COMMENT ON TABLE quorum.config_values IS 'what quorum.config_set() has set; see view quorum.config';
COMMENT ON COLUMN quorum.config_values.key IS 'name of the value';
COMMENT ON COLUMN quorum.config_values.value IS 'the value; null: removed';
COMMENT ON COLUMN quorum.config_values.version IS 'number of its last change';
COMMENT ON COLUMN quorum.config_values.changed_at IS 'when it was changed last';
COMMENT ON COLUMN quorum.config_values.changed_by IS 'role that did so';
REVOKE ALL ON quorum.config_values FROM PUBLIC;
GRANT SELECT ON quorum.config_values TO pg_database_owner;

CREATE VIEW quorum.config AS
SELECT key, value, version, changed_at, changed_by FROM quorum.config_values WHERE value IS NOT NULL;
COMMENT ON VIEW quorum.config IS 'configuration of applications';
COMMENT ON COLUMN quorum.config.key IS 'name of the value';
COMMENT ON COLUMN quorum.config.value IS 'the value';
COMMENT ON COLUMN quorum.config.version IS 'number of its last change, for if_version';
COMMENT ON COLUMN quorum.config.changed_at IS 'when it was changed last';
COMMENT ON COLUMN quorum.config.changed_by IS 'role that did so';
REVOKE ALL ON quorum.config FROM PUBLIC;

CREATE FUNCTION quorum.check_name(name text) RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_check_name';
COMMENT ON FUNCTION quorum.check_name(text) IS
	'the same name; an error when quorum.name_prefix keeps it from this session';
REVOKE ALL ON FUNCTION quorum.check_name(text) FROM PUBLIC;

CREATE FUNCTION quorum.check_value(value text) RETURNS text
LANGUAGE C IMMUTABLE PARALLEL SAFE
AS 'MODULE_PATHNAME', 'pgq_check_value';
COMMENT ON FUNCTION quorum.check_value(text) IS 'returns a value of quorum.config, or fails when it is too long';
REVOKE ALL ON FUNCTION quorum.check_value(text) FROM PUBLIC;

CREATE FUNCTION quorum.config_set(key text, value text, if_version int8 DEFAULT NULL) RETURNS int8
LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER
BEGIN ATOMIC
	WITH changed AS (
		INSERT INTO quorum.config_values AS c (key, value, version, changed_at, changed_by)
		SELECT quorum.check_name(config_set.key), quorum.check_value(config_set.value),
			1 + coalesce((SELECT f.version FROM quorum.config_values f WHERE f.key = ''), 0),
			clock_timestamp(), session_user
		WHERE coalesce(if_version, 0) = 0
			OR EXISTS (SELECT FROM quorum.config_values e WHERE e.key = config_set.key)
		ON CONFLICT ON CONSTRAINT config_values_pkey DO UPDATE
		SET value = excluded.value, version = c.version + 1, changed_at = excluded.changed_at,
			changed_by = excluded.changed_by
		WHERE if_version IS NULL OR c.version = if_version OR if_version = 0 AND c.value IS NULL
		RETURNING c.version
	)
	SELECT c.version
	FROM changed c CROSS JOIN LATERAL (SELECT pg_notify('quorum_config', config_set.key)) told;
END;
COMMENT ON FUNCTION quorum.config_set(text, text, int8) IS
	'set a value, or remove it with null; returns its version, or null when if_version is not its version';
REVOKE ALL ON FUNCTION quorum.config_set(text, text, int8) FROM PUBLIC;

-- A token is at least the current time in microseconds, so later tokens exceed the deleted ones (N4).
CREATE FUNCTION quorum.forget(older_than interval DEFAULT '30 days') RETURNS int8
LANGUAGE sql VOLATILE PARALLEL UNSAFE
BEGIN ATOMIC
	WITH leases AS (
		DELETE FROM quorum.lease_tokens t
		WHERE t.since < now() - greatest(older_than, '1 day')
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
COMMENT ON FUNCTION quorum.forget(interval) IS
	'on the leader: remove names and keys that nobody has used for so long; returns how many';
REVOKE ALL ON FUNCTION quorum.forget(interval) FROM PUBLIC;

-- ---- internal: checks ---------------------------------------------------------------------------

CREATE FUNCTION quorum.get_findings(
	OUT severity text, OUT topic text, OUT what text, OUT detail text, OUT hint text)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 20
AS 'MODULE_PATHNAME', 'pgq_get_findings';
COMMENT ON FUNCTION quorum.get_findings() IS
	'what is found without a query; see quorum.check()';
REVOKE ALL ON FUNCTION quorum.get_findings() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_findings() TO pg_monitor;

CREATE FUNCTION quorum.get_addresses(host text) RETURNS text[]
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_addresses';
COMMENT ON FUNCTION quorum.get_addresses(text) IS
	'addresses of a host as this server resolves it; null: it cannot';
REVOKE ALL ON FUNCTION quorum.get_addresses(text) FROM PUBLIC;

CREATE FUNCTION quorum.get_stream_role() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_stream_role';
COMMENT ON FUNCTION quorum.get_stream_role() IS
	'role that members stream as, when quorum.conninfo is the same everywhere';
REVOKE ALL ON FUNCTION quorum.get_stream_role() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_stream_role() TO pg_monitor;

-- ---- internal: cluster-wide settings and access rules -------------------------------------------

CREATE FUNCTION quorum.settings_set(name text, value text, member text DEFAULT NULL) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_settings_set';
COMMENT ON FUNCTION quorum.settings_set(text, text, text) IS
	'on the leader: set a setting of PostgreSQL on every member, or on one; null: end that';
REVOKE ALL ON FUNCTION quorum.settings_set(text, text, text) FROM PUBLIC;

CREATE FUNCTION quorum.settings_try(names text[], vals text[]) RETURNS void
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_settings_try_all';
COMMENT ON FUNCTION quorum.settings_try(text[], text[]) IS
	'an error when this server could not start with these settings';
REVOKE ALL ON FUNCTION quorum.settings_try(text[], text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.settings_try(text[], text[]) TO pg_monitor;

-- The leader seals the argument with the cluster secret, so the role does not matter.
CREATE FUNCTION quorum.settings_trial(sealed text) RETURNS int8
LANGUAGE C VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_settings_trial';
COMMENT ON FUNCTION quorum.settings_trial(text) IS
	'for the leader: common settings and access rules are in force here until this session ends';
GRANT EXECUTE ON FUNCTION quorum.settings_trial(text) TO PUBLIC;

CREATE FUNCTION quorum.hba_add(rule text) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_hba_add';
COMMENT ON FUNCTION quorum.hba_add(text) IS
	'on the leader: add an access rule to pg_hba.conf of every member';
REVOKE ALL ON FUNCTION quorum.hba_add(text) FROM PUBLIC;

CREATE FUNCTION quorum.hba_remove(rule text) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_hba_remove';
COMMENT ON FUNCTION quorum.hba_remove(text) IS
	'on the leader: remove a common access rule from pg_hba.conf of every member';
REVOKE ALL ON FUNCTION quorum.hba_remove(text) FROM PUBLIC;

CREATE FUNCTION quorum.hba_move(rule text, before text) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_hba_move';
COMMENT ON FUNCTION quorum.hba_move(text, text) IS
	'on the leader: place a cluster-wide access rule directly before another one, or last if that is null';
REVOKE ALL ON FUNCTION quorum.hba_move(text, text) FROM PUBLIC;

CREATE FUNCTION quorum.hba_try(rule text) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_hba_try';
COMMENT ON FUNCTION quorum.hba_try(text) IS 'an error when this server could not use this access rule';
REVOKE ALL ON FUNCTION quorum.hba_try(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.hba_try(text) TO pg_monitor;

CREATE FUNCTION quorum.get_hidden_hba_rules(OUT rule text, OUT hidden_by text, OUT completely boolean)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10
AS 'MODULE_PATHNAME', 'pgq_get_hidden_hba_rules';
COMMENT ON FUNCTION quorum.get_hidden_hba_rules() IS
	'cluster-wide access rules that an earlier line of this server''s pg_hba.conf hides';
REVOKE ALL ON FUNCTION quorum.get_hidden_hba_rules() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_hidden_hba_rules() TO pg_monitor;

-- ---- internal: rolling restarts -----------------------------------------------------------------

CREATE FUNCTION quorum.restart(members text[] DEFAULT NULL, timeout interval DEFAULT '5 minutes')
RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_restart';
COMMENT ON FUNCTION quorum.restart(text[], interval) IS
	'on the leader: restart these members one after the other, the leader last; null: all';
REVOKE ALL ON FUNCTION quorum.restart(text[], interval) FROM PUBLIC;

CREATE FUNCTION quorum.restart_stop() RETURNS int8
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_restart_stop';
COMMENT ON FUNCTION quorum.restart_stop() IS
	'on the leader: end a rolling restart after the present member; returns how many are left out';
REVOKE ALL ON FUNCTION quorum.restart_stop() FROM PUBLIC;

CREATE FUNCTION quorum.get_restart_reason() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_restart_reason';
COMMENT ON FUNCTION quorum.get_restart_reason() IS
	'what is in force on this server only after a restart: settings, newly installed files; null: nothing';
REVOKE ALL ON FUNCTION quorum.get_restart_reason() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_restart_reason() TO pg_monitor;

CREATE FUNCTION quorum.get_restart_turns(OUT member text, OUT step int8, OUT turn text)
RETURNS SETOF record
LANGUAGE sql STABLE PARALLEL SAFE
BEGIN ATOMIC
	SELECT s.member, s.step, s.seconds::text || ' ' || s.smaller::int4::text
	FROM quorum.restart_steps s WHERE s.state = 'restarting';
END;
COMMENT ON FUNCTION quorum.get_restart_turns() IS 'members whose turn it is in a rolling restart';
REVOKE ALL ON FUNCTION quorum.get_restart_turns() FROM PUBLIC;

CREATE FUNCTION quorum.get_restart_plan(OUT database oid, OUT state text) RETURNS SETOF record
LANGUAGE sql STABLE PARALLEL SAFE SECURITY DEFINER
BEGIN ATOMIC
	SELECT (SELECT d.oid FROM pg_database d WHERE d.datname = current_database()),
		count(*) FILTER (WHERE s.state = 'done')::text || ' of ' || count(*)::text || ' done'
		|| coalesce(', ' || min(s.member) FILTER (WHERE s.state = 'restarting') || ' restarts now', '')
	FROM quorum.restart_steps s
	HAVING count(*) FILTER (WHERE s.state IN ('waiting', 'restarting')) > 0;
END;
COMMENT ON FUNCTION quorum.get_restart_plan() IS
	'the rolling restart that is under way in this database; no row: none';
REVOKE ALL ON FUNCTION quorum.get_restart_plan() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_restart_plan() TO pg_monitor;

-- ---- internal: secrets and encryption -----------------------------------------------------------

CREATE TABLE quorum.rotation (
	one bool NOT NULL DEFAULT true CONSTRAINT rotation_pkey PRIMARY KEY CHECK (one),
	value text NOT NULL,
	changed_at timestamptz NOT NULL DEFAULT clock_timestamp());
CREATE TRIGGER skip_loaded BEFORE INSERT OR UPDATE OR DELETE ON quorum.rotation
	FOR EACH ROW EXECUTE FUNCTION quorum.skip_loaded();
ALTER TABLE quorum.rotation ENABLE REPLICA TRIGGER skip_loaded;
ALTER TABLE quorum.rotation ENABLE ROW LEVEL SECURITY;
COMMENT ON TABLE quorum.rotation IS 'new secrets that members are about to take; no row: none';
COMMENT ON COLUMN quorum.rotation.one IS 'there is one row at most';
COMMENT ON COLUMN quorum.rotation.value IS
	'the step, and the fingerprint of the new secret; without encryption: the new credentials, encrypted with the secret in use';
COMMENT ON COLUMN quorum.rotation.changed_at IS 'when this step began';
REVOKE ALL ON quorum.rotation FROM PUBLIC;

CREATE FUNCTION quorum.rotate(step int4) RETURNS void
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_rotate';
COMMENT ON FUNCTION quorum.rotate(int4) IS
	'on the leader, a step of "pg_quorum rotate": 1 new secrets are accepted, 2 in use, 3 the only ones, 4 done';
REVOKE ALL ON FUNCTION quorum.rotate(int4) FROM PUBLIC;

CREATE FUNCTION quorum.rotate_to(secret text) RETURNS boolean
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_rotate_to';
COMMENT ON FUNCTION quorum.rotate_to(text) IS
	'on the leader, for "pg_quorum rotate --secret-file": step 1 of a rotation to this secret; false if it is in use already';
REVOKE ALL ON FUNCTION quorum.rotate_to(text) FROM PUBLIC;

CREATE FUNCTION quorum.get_rotation_step() RETURNS int4
LANGUAGE C VOLATILE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_rotation_step';
COMMENT ON FUNCTION quorum.get_rotation_step() IS
	'which step of quorum.rotate() this server has taken; null: none is under way';
REVOKE ALL ON FUNCTION quorum.get_rotation_step() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_rotation_step() TO pg_monitor;

CREATE FUNCTION quorum.deliver_secret() RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_deliver_secret';
COMMENT ON FUNCTION quorum.deliver_secret() IS
	'on the leader, for "pg_quorum rotate": send the new secret to the nodes; returns those that have not confirmed the current step';
REVOKE ALL ON FUNCTION quorum.deliver_secret() FROM PUBLIC;

CREATE FUNCTION quorum.encrypt() RETURNS boolean
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_encrypt';
COMMENT ON FUNCTION quorum.encrypt() IS
	'on the leader, for "pg_quorum encrypt": step 1 of a rotation that turns on encryption; false if it is on already';
REVOKE ALL ON FUNCTION quorum.encrypt() FROM PUBLIC;

CREATE FUNCTION quorum.is_encrypted() RETURNS boolean
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_is_encrypted';
COMMENT ON FUNCTION quorum.is_encrypted() IS
	'does this server have the secret of an encrypted cluster, and use TLS on the quorum port?';
REVOKE ALL ON FUNCTION quorum.is_encrypted() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.is_encrypted() TO pg_monitor;

-- ---- internal: takeover by another site ---------------------------------------------------------

CREATE FUNCTION quorum.takeover(site text, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_takeover';
COMMENT ON FUNCTION quorum.takeover(text, interval) IS
	'on a member of that site, when the site of the leader is lost: this server leads, its neighbours vote';
REVOKE ALL ON FUNCTION quorum.takeover(text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.check_takeover(site text, OUT answered text, OUT silent text,
	OUT last_heard timestamptz, OUT lost_seconds float8, OUT lost_bytes int8, OUT certain bool) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1
AS 'MODULE_PATHNAME', 'pgq_check_takeover';
COMMENT ON FUNCTION quorum.check_takeover(text) IS
	'on a member of that site, when the leader is lost: what quorum.takeover() would lose, and which voters hear no leader either';
REVOKE ALL ON FUNCTION quorum.check_takeover(text) FROM PUBLIC;

CREATE FUNCTION quorum.takeover_vote(name text, votes bool, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_takeover_vote';
COMMENT ON FUNCTION quorum.takeover_vote(text, bool, interval) IS
	'on the leader, a step of pg_quorum takeover: a member of another site gets a vote, or loses it';
REVOKE ALL ON FUNCTION quorum.takeover_vote(text, bool, interval) FROM PUBLIC;

-- ---- internal: cutover between two clusters -----------------------------------------------------

CREATE FUNCTION quorum.demote_cluster(turn int8, timeout interval DEFAULT '30 seconds') RETURNS void
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_demote_cluster';
COMMENT ON FUNCTION quorum.demote_cluster(int8, interval) IS
	'on the leader: from now on clients write to another cluster, and this one refuses their commits';
REVOKE ALL ON FUNCTION quorum.demote_cluster(int8, interval) FROM PUBLIC;

CREATE FUNCTION quorum.promote_cluster(turn int8, timeout interval DEFAULT '30 seconds') RETURNS void
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_promote_cluster';
COMMENT ON FUNCTION quorum.promote_cluster(int8, interval) IS
	'on the leader of a standby cluster: clients write here, as the other cluster was demoted with this turn';
REVOKE ALL ON FUNCTION quorum.promote_cluster(int8, interval) FROM PUBLIC;

CREATE FUNCTION quorum.decline_turn(turn int8, timeout interval DEFAULT '30 seconds') RETURNS void
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_decline_turn';
COMMENT ON FUNCTION quorum.decline_turn(int8, interval) IS
	'on the leader of a standby cluster: it stays one, and takes no turn up to this one';
REVOKE ALL ON FUNCTION quorum.decline_turn(int8, interval) FROM PUBLIC;

CREATE FUNCTION quorum.expect_clients() RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_expect_clients';
COMMENT ON FUNCTION quorum.expect_clients() IS
	'on the leader of a standby cluster, right before a change: new sessions wait for it, for five seconds at most';
REVOKE ALL ON FUNCTION quorum.expect_clients() FROM PUBLIC;

CREATE FUNCTION quorum.get_turn(OUT standby_cluster bool, OUT turn int8) RETURNS record
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_turn';
COMMENT ON FUNCTION quorum.get_turn() IS
	'whether clients write to another cluster, and the latest turn that this one knows';
REVOKE ALL ON FUNCTION quorum.get_turn() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_turn() TO pg_monitor;

-- ---- internal: delayed standbys -----------------------------------------------------------------

CREATE FUNCTION quorum.get_late(OUT delay interval, OUT replayed_at timestamptz, OUT received_lsn pg_lsn,
	OUT stopped_by int4)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_late';
COMMENT ON FUNCTION quorum.get_late() IS
	'on a late member: how late it replays its WAL, how far it is, and which session has stopped it; elsewhere no row';
REVOKE ALL ON FUNCTION quorum.get_late() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_late() TO pg_monitor;

CREATE FUNCTION quorum.accidents(min_rows int8 DEFAULT 1000,
	OUT at timestamptz, OUT xid int8, OUT what text, OUT database oid, OUT tablespace oid, OUT filenode oid,
	OUT relation oid, OUT rows int8, OUT lsn pg_lsn)
RETURNS SETOF record
LANGUAGE C VOLATILE STRICT PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_accidents';
COMMENT ON FUNCTION quorum.accidents(int8) IS
	'on a late member: what was dropped, truncated, deleted or updated in bulk, and is not replayed here yet';
REVOKE ALL ON FUNCTION quorum.accidents(int8) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.accidents(int8) TO pg_monitor;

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

CREATE FUNCTION quorum.undo_point(before timestamptz, xid int8) RETURNS pg_lsn
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_undo_point';
COMMENT ON FUNCTION quorum.undo_point(timestamptz, int8) IS
	'on a late member: where replay has to stop for tables as they were before a moment or a transaction';
REVOKE ALL ON FUNCTION quorum.undo_point(timestamptz, int8) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.undo_point(timestamptz, int8) TO pg_monitor;

CREATE FUNCTION quorum.stop_replay(at pg_lsn) RETURNS bool
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_stop_replay';
COMMENT ON FUNCTION quorum.stop_replay(pg_lsn) IS
	'on a late member: let replay go on to this position, and stop there until this session ends; true when it is there';
REVOKE ALL ON FUNCTION quorum.stop_replay(pg_lsn) FROM PUBLIC;

-- ---- internal: joining, rewinding and tablespaces -----------------------------------------------

CREATE FUNCTION quorum.get_configuration(
	OUT source text, OUT name text, OUT value text, OUT in_backup boolean)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_get_configuration';
COMMENT ON FUNCTION quorum.get_configuration() IS
	'internal: the settings and access rules in the files of this server, for "pg_quorum join"';
REVOKE ALL ON FUNCTION quorum.get_configuration() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_configuration() TO pg_monitor;

CREATE FUNCTION quorum.get_wal_directory() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_wal_directory';
COMMENT ON FUNCTION quorum.get_wal_directory() IS
	'where this server has its WAL; null: in its data directory';
REVOKE ALL ON FUNCTION quorum.get_wal_directory() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_wal_directory() TO pg_monitor;

-- In an encrypted cluster, the replication role has this function instead of pg_read_binary_file().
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

-- The argument is sealed like that of settings_trial().
CREATE FUNCTION quorum.get_tablespace_problem(sealed text) RETURNS text
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_get_tablespace_problem';
COMMENT ON FUNCTION quorum.get_tablespace_problem(text) IS
	'internal: why this server could not replay CREATE TABLESPACE with a location, or null';
GRANT EXECUTE ON FUNCTION quorum.get_tablespace_problem(text) TO PUBLIC;

-- ---- internal: verifying data -------------------------------------------------------------------

-- Each function of this section also requires a superuser or the REPLICATION attribute.
CREATE FUNCTION quorum.relation_files() RETURNS TABLE (path text, blocks bigint)
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_relation_files';
COMMENT ON FUNCTION quorum.relation_files() IS
	'the main forks of the permanent relations on this member, in all databases';
REVOKE ALL ON FUNCTION quorum.relation_files() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.relation_files() TO pg_monitor;

CREATE FUNCTION quorum.empty_pages(path text, start bigint, count bigint)
RETURNS TABLE (first_block bigint, blocks bigint)
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_empty_pages';
COMMENT ON FUNCTION quorum.empty_pages(text, bigint, bigint) IS
	'the runs of uninitialized or missing pages in a range of a relation file';
REVOKE ALL ON FUNCTION quorum.empty_pages(text, bigint, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.empty_pages(text, bigint, bigint) TO pg_monitor;

CREATE FUNCTION quorum.first_written_page(path text, start bigint, count bigint, up_to pg_lsn) RETURNS bigint
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_first_written_page';
COMMENT ON FUNCTION quorum.first_written_page(text, bigint, bigint, pg_lsn) IS
	'the first valid page in a range of a relation file that has not been modified after an LSN';
REVOKE ALL ON FUNCTION quorum.first_written_page(text, bigint, bigint, pg_lsn) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.first_written_page(text, bigint, bigint, pg_lsn) TO pg_monitor;

CREATE FUNCTION quorum.report_lost_page(path text, block bigint) RETURNS boolean
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_report_lost_page';
COMMENT ON FUNCTION quorum.report_lost_page(text, bigint) IS
	'mark this member as damaged if the page is uninitialized or missing; returns whether it is';
REVOKE ALL ON FUNCTION quorum.report_lost_page(text, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.report_lost_page(text, bigint) TO pg_monitor;

CREATE FUNCTION quorum.report_invalid_wal(lsn pg_lsn) RETURNS boolean
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_report_invalid_wal';
COMMENT ON FUNCTION quorum.report_invalid_wal(pg_lsn) IS
	'mark this leader as damaged if its WAL record at the LSN is invalid; returns whether it is';
REVOKE ALL ON FUNCTION quorum.report_invalid_wal(pg_lsn) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.report_invalid_wal(pg_lsn) TO pg_monitor;

CREATE FUNCTION quorum.wal_barrier(OUT timeline bigint, OUT lsn pg_lsn)
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_wal_barrier';
COMMENT ON FUNCTION quorum.wal_barrier() IS
	'on the leader, flush all WAL and return its end; on a standby, return the replay position';
REVOKE ALL ON FUNCTION quorum.wal_barrier() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.wal_barrier() TO pg_monitor;
