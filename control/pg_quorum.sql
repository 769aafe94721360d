/*
 * The SQL objects of the current version of pg_quorum.  This file is installed as
 * pg_quorum--VERSION.sql, and is the only script that CREATE EXTENSION runs.
 *
 * The public objects (docs/sql.md) come first; a view follows the functions and tables that it
 * reads.  The internal objects (docs/internals/functions.md) come last.
 *
 * The build derives the newest update script from this file (update/assemble.pl).  Each object is
 * therefore one paragraph, with its COMMENT, REVOKE and GRANT.  A released function keeps its
 * arguments and result, and a view gets new columns only at its end.
 *
 * Use only ASCII, because PostgreSQL reads the script in the encoding of the database.
 *
 * No name may depend on the caller's search_path.  Views, defaults and BEGIN ATOMIC bodies are
 * resolved here; a function with a quoted body needs SET search_path = pg_catalog, pg_temp.
 */

\echo Use "CREATE EXTENSION pg_quorum" to load this file. \quit

-- The default privileges of the installing role must not apply to our objects.  CREATE has no option
-- for that, so detach them from the role until the last statement.  No other transaction sees this.
UPDATE pg_catalog.pg_default_acl SET defaclrole = 0 WHERE pg_get_userbyid(defaclrole) = current_user;

CREATE SCHEMA quorum;
COMMENT ON SCHEMA quorum IS 'Views and functions of pg_quorum for monitoring and managing the cluster';
GRANT USAGE ON SCHEMA quorum TO pg_monitor, PUBLIC;

-- ---- read-only functions ------------------------------------------------------------------------

CREATE FUNCTION quorum.is_leader() RETURNS bool
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_is_leader';
COMMENT ON FUNCTION quorum.is_leader() IS
	'Returns true if this server is the leader and accepts writes; false on any other server, including one outside a '
	'cluster';
GRANT EXECUTE ON FUNCTION quorum.is_leader() TO pg_monitor, PUBLIC;

CREATE FUNCTION quorum.leader() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_leader';
COMMENT ON FUNCTION quorum.leader() IS
	'Returns the name of the leader, or NULL if no leader is known or this server is not a member of a cluster';
GRANT EXECUTE ON FUNCTION quorum.leader() TO pg_monitor, PUBLIC;

CREATE FUNCTION quorum.health() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_cluster_health';
COMMENT ON FUNCTION quorum.health() IS
	'Returns the health of the cluster as seen from this member: healthy, degraded or down; NULL if this server is '
	'not an active member';
REVOKE ALL ON FUNCTION quorum.health() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.health() TO pg_monitor;

-- Passing a name requires a grant other than the one to PUBLIC.  The same holds for lag_interval().
CREATE FUNCTION quorum.lag(member text DEFAULT NULL) RETURNS int8
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_lag';
COMMENT ON FUNCTION quorum.lag(text) IS
	'Returns the replication lag of the named member or standby, in bytes, or NULL if unknown. The default is this '
	'server on a standby, and the slowest standby on a primary (in a cluster, the slowest voter)';
GRANT EXECUTE ON FUNCTION quorum.lag(text) TO pg_monitor, PUBLIC;

CREATE FUNCTION quorum.lag_interval(member text DEFAULT NULL) RETURNS interval
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_lag_interval';
COMMENT ON FUNCTION quorum.lag_interval(text) IS
	'Returns the replication lag of the named member or standby as a time, or NULL if unknown. The default is this '
	'server on a standby, and the slowest standby on a primary (in a cluster, the slowest voter)';
GRANT EXECUTE ON FUNCTION quorum.lag_interval(text) TO pg_monitor, PUBLIC;

CREATE FUNCTION quorum.transaction() RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_transaction';
COMMENT ON FUNCTION quorum.transaction() IS
	'Returns a token for the current transaction, to be passed to quorum.outcome() if the connection is lost during '
	'COMMIT';
GRANT EXECUTE ON FUNCTION quorum.transaction() TO PUBLIC;

CREATE FUNCTION quorum.outcome(token text) RETURNS text
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_outcome';
COMMENT ON FUNCTION quorum.outcome(text) IS
	'Returns the status of the transaction with this token: committed, aborted or in progress; NULL if the '
	'transaction is too old';
GRANT EXECUTE ON FUNCTION quorum.outcome(text) TO PUBLIC;

CREATE FUNCTION quorum.clock() RETURNS timestamptz
LANGUAGE C VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_clock';
COMMENT ON FUNCTION quorum.clock() IS
	'Returns a unique current time that never goes backwards, even across a failover. Leader only';
GRANT EXECUTE ON FUNCTION quorum.clock() TO PUBLIC;

CREATE FUNCTION quorum.library_version() RETURNS text
LANGUAGE C STABLE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_library_version';
COMMENT ON FUNCTION quorum.library_version() IS 'Returns the release and the protocol version of the loaded library';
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
COMMENT ON FUNCTION quorum.check() IS
	'Checks this member, and whether a failover would succeed now. Returns one row per finding, with the severity ok, '
	'warning or error';
REVOKE ALL ON FUNCTION quorum.check() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.check() TO pg_monitor;

-- ---- functions that change the cluster ----------------------------------------------------------

CREATE FUNCTION quorum.bootstrap(timeout interval DEFAULT '60s') RETURNS int4
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_bootstrap';
COMMENT ON FUNCTION quorum.bootstrap(interval) IS
	'Creates a cluster with this running primary as its only member, and returns the member ID';
REVOKE ALL ON FUNCTION quorum.bootstrap(interval) FROM PUBLIC;

CREATE FUNCTION quorum.bootstrap(name text, address text, allow cidr, timeout interval DEFAULT '60s') RETURNS int4
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_configure_and_bootstrap';
COMMENT ON FUNCTION quorum.bootstrap(text, text, cidr, interval) IS
	'Gives this running primary the keys, settings, access rules and role of a member, creates a cluster, and returns the member ID';
REVOKE ALL ON FUNCTION quorum.bootstrap(text, text, cidr, interval) FROM PUBLIC;

CREATE FUNCTION quorum.add_member(
	name text, address text, kind text DEFAULT 'voter', timeout interval DEFAULT '60s')
RETURNS int4
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_add_member';
COMMENT ON FUNCTION quorum.add_member(text, text, text, interval) IS
	'Adds a running standby or witness to the cluster, and returns its member ID. Leader only';
REVOKE ALL ON FUNCTION quorum.add_member(text, text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.remove_member(name text, timeout interval DEFAULT '60s')
RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_remove_member';
COMMENT ON FUNCTION quorum.remove_member(text, interval) IS
	'Removes a member other than the leader from the cluster, whether it is running or not. Leader only';
REVOKE ALL ON FUNCTION quorum.remove_member(text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.switchover(target text DEFAULT NULL, timeout interval DEFAULT '5s')
RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_switchover';
COMMENT ON FUNCTION quorum.switchover(text, interval) IS
	'Makes the target (NULL: the best voter) the leader, and returns its name. The former leader restarts as a '
	'standby';
REVOKE ALL ON FUNCTION quorum.switchover(text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.drill(fault text DEFAULT 'switchover', dry_run bool DEFAULT false)
RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_drill';
COMMENT ON FUNCTION quorum.drill(text, bool) IS
	'Rehearses a failover with the fault switchover, kill or freeze, if quorum.allow_drills is on. Returns the name '
	'of the new leader after a switchover, otherwise NULL. Leader only';
REVOKE ALL ON FUNCTION quorum.drill(text, bool) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_kind(name text, kind text, timeout interval DEFAULT '60s')
RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_kind';
COMMENT ON FUNCTION quorum.set_member_kind(text, text, interval) IS
	'Changes a voter into a read replica (kind learner), or a read replica into a voter. Leader only';
REVOKE ALL ON FUNCTION quorum.set_member_kind(text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_address(
	name text, address text, timeout interval DEFAULT '60s')
RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_address';
COMMENT ON FUNCTION quorum.set_member_address(text, text, interval) IS
	'Records the new address (host:port) of a member, which must match its setting quorum.address';
REVOKE ALL ON FUNCTION quorum.set_member_address(text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.survive(what text, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_survive';
COMMENT ON FUNCTION quorum.survive(text, interval) IS
	'Sets the loss that the cluster must survive: zone or server. Raises an error if the current members could not '
	'survive it. Leader only';
REVOKE ALL ON FUNCTION quorum.survive(text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_zone(name text, zone text, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_zone';
COMMENT ON FUNCTION quorum.set_member_zone(text, text, interval) IS
	'Assigns a member to an availability zone; NULL removes the assignment. Leader only';
REVOKE ALL ON FUNCTION quorum.set_member_zone(text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_site(name text, site text, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_site';
COMMENT ON FUNCTION quorum.set_member_site(text, text, interval) IS
	'Assigns a read replica, or all voters, to a site; NULL means the site of the voters. Leader only';
REVOKE ALL ON FUNCTION quorum.set_member_site(text, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.set_member_preferred(name text, preferred bool DEFAULT true,
	timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_set_member_preferred';
COMMENT ON FUNCTION quorum.set_member_preferred(text, bool, interval) IS
	'Sets whether a member is a preferred leader, to which the cluster switches back automatically. Leader only';
REVOKE ALL ON FUNCTION quorum.set_member_preferred(text, bool, interval) FROM PUBLIC;

CREATE FUNCTION quorum.pause(duration interval DEFAULT '1 hour') RETURNS timestamptz
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_pause';
COMMENT ON FUNCTION quorum.pause(interval) IS
	'Pauses automatic failover for up to one day, and returns the time at which the pause will end. Leader only';
REVOKE ALL ON FUNCTION quorum.pause(interval) FROM PUBLIC;

CREATE FUNCTION quorum.resume() RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_resume';
COMMENT ON FUNCTION quorum.resume() IS
	'Ends a pause of automatic failover. Call it on the leader, or on a standby if the leader has failed';
REVOKE ALL ON FUNCTION quorum.resume() FROM PUBLIC;

CREATE FUNCTION quorum.failover(timeout interval DEFAULT '30s') RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_failover';
COMMENT ON FUNCTION quorum.failover(interval) IS
	'Starts an election on this standby while automatic failover is off, and returns the name of the new leader, '
	'which may be another member';
REVOKE ALL ON FUNCTION quorum.failover(interval) FROM PUBLIC;

CREATE FUNCTION quorum.clear_damage() RETURNS boolean
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_clear_damage';
COMMENT ON FUNCTION quorum.clear_damage() IS
	'Removes the mark that this member is damaged, and returns true if the member was marked';
REVOKE ALL ON FUNCTION quorum.clear_damage() FROM PUBLIC;

CREATE FUNCTION quorum.forget_lost_slot(slot_name text) RETURNS boolean
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_forget_lost_slot';
COMMENT ON FUNCTION quorum.forget_lost_slot(text) IS
	'Dismisses the report that this logical replication slot was lost, and returns true if there was such a report. '
	'Run it on the member that reports the loss';
REVOKE ALL ON FUNCTION quorum.forget_lost_slot(text) FROM PUBLIC;

CREATE FUNCTION quorum.force(confirm text, timeout interval DEFAULT '60s') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_force';
COMMENT ON FUNCTION quorum.force(text, interval) IS
	'Makes this standby the leader without a majority of the voters, at the risk of data loss and split brain. The '
	'argument confirm must be the name of this member';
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
AS 'MODULE_PATHNAME', 'pgq_get_status_columns';
COMMENT ON FUNCTION quorum.get_status() IS
	'Internal: returns the first columns of the view quorum.status, whose readers need the privilege to execute it';
REVOKE ALL ON FUNCTION quorum.get_status() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_status() TO pg_monitor;

-- The function itself requires the privilege to execute get_status().
CREATE FUNCTION quorum.get_status_columns() RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_status_columns';
COMMENT ON FUNCTION quorum.get_status_columns() IS
	'Internal: returns those columns of the view quorum.status that the column definition list names';
GRANT EXECUTE ON FUNCTION quorum.get_status_columns() TO PUBLIC;

CREATE VIEW quorum.status AS SELECT * FROM quorum.get_status_columns() AS s (
	node_name text, node_id int4, membership text, role text, phase text, term int8, leader text, leader_id int4,
	timeline int8, lease_left interval, gate text, sync_need int4, sync_members text[], electable bool, reason text,
	voters int4, quorum int4, member_set text, set_committed bool, needs_rewind bool, worker_pid int4,
	paused_until timestamptz, lease_length interval, lease_reason text, survives text, fatal_zone text,
	next_leader text, next_lacks text, next_fails bool, reason_kind int4, last_backup_at timestamptz,
	archived_lsn pg_lsn);
COMMENT ON VIEW quorum.status IS 'One row only, showing the state of this member; mostly NULL outside a cluster';
COMMENT ON COLUMN quorum.status.node_name IS 'Name of this member';
COMMENT ON COLUMN quorum.status.node_id IS 'ID of this member, which is never reused, or NULL outside a cluster';
COMMENT ON COLUMN quorum.status.membership IS
	'Membership state: member, none, foreign copy, state unreadable, misconfigured or not preloaded';
COMMENT ON COLUMN quorum.status.role IS
	'Role of this member: leader, follower (a standby), or during an election pre_candidate or candidate; NULL '
	'outside a cluster';
COMMENT ON COLUMN quorum.status.phase IS 'State of PostgreSQL: starting, standby or primary';
COMMENT ON COLUMN quorum.status.term IS
	'Current term, a number that increases with each election, or NULL outside a cluster';
COMMENT ON COLUMN quorum.status.leader IS 'Name of the leader, or NULL if none is known';
COMMENT ON COLUMN quorum.status.leader_id IS 'Member ID of the leader, or NULL if none is known';
COMMENT ON COLUMN quorum.status.timeline IS 'Timeline of this server''s WAL, or NULL if unknown';
COMMENT ON COLUMN quorum.status.lease_left IS
	'Time until the leader''s lease expires, unless a majority renews it; NULL unless this server is the leader';
COMMENT ON COLUMN quorum.status.gate IS 'Whether this server accepts writes as the leader: open or closed';
COMMENT ON COLUMN quorum.status.sync_need IS
	'Number of standbys that must confirm each commit; NULL unless this server is the leader';
COMMENT ON COLUMN quorum.status.sync_members IS
	'Names of the members that count for synchronous commit; NULL unless this server is the leader';
COMMENT ON COLUMN quorum.status.electable IS 'True if this member could become the leader now';
COMMENT ON COLUMN quorum.status.reason IS
	'Most serious problem of this member, or why it cannot become the leader; NULL if there is none';
COMMENT ON COLUMN quorum.status.voters IS 'Number of voting members, including witnesses';
COMMENT ON COLUMN quorum.status.quorum IS 'Number of votes needed to elect a leader';
COMMENT ON COLUMN quorum.status.member_set IS 'Revision of this server''s list of members, as term.version';
COMMENT ON COLUMN quorum.status.set_committed IS
	'True if a majority has stored the list of members; NULL unless this server is the leader';
COMMENT ON COLUMN quorum.status.needs_rewind IS
	'True if this server has WAL that the leader lacks, and must be rewound';
COMMENT ON COLUMN quorum.status.worker_pid IS
	'Process ID of pg_quorum''s main background worker, or NULL if it is not running';
COMMENT ON COLUMN quorum.status.paused_until IS
	'Time at which the pause of automatic failover will end, or NULL if there is no pause';
COMMENT ON COLUMN quorum.status.survives IS 'Loss that the cluster is configured to survive: zone or server';
COMMENT ON COLUMN quorum.status.fatal_zone IS
	'Zone whose loss would stop the cluster now; NULL if there is none, or if the cluster need not survive the loss '
	'of a zone';
COMMENT ON COLUMN quorum.status.lease_length IS
	'Duration of the leader''s lease, after which an unresponsive leader is replaced; NULL unless this server is the '
	'leader';
COMMENT ON COLUMN quorum.status.lease_reason IS
	'Reason for the duration of the lease; NULL unless this server is the leader';
COMMENT ON COLUMN quorum.status.next_leader IS
	'Member that would be elected if the leader failed now, or NULL if an election would fail';
COMMENT ON COLUMN quorum.status.next_lacks IS
	'Known problems of the best candidate for the next leader, or NULL if there are none';
COMMENT ON COLUMN quorum.status.next_fails IS
	'True if a problem in next_lacks would prevent that candidate from serving clients';
COMMENT ON COLUMN quorum.status.reason_kind IS 'Internal: code by which the command pg_quorum recognizes the reason';
COMMENT ON COLUMN quorum.status.last_backup_at IS
	'Time at which the last base backup of any member ended; NULL if none is known, or if archive_mode is off';
COMMENT ON COLUMN quorum.status.archived_lsn IS
	'WAL location that archiving has reached; NULL if unknown, or if archive_mode is off';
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
AS 'MODULE_PATHNAME', 'pgq_get_member_columns';
COMMENT ON FUNCTION quorum.get_members() IS
	'Internal: returns the first columns of the view quorum.members, whose readers need the privilege to execute it';
REVOKE ALL ON FUNCTION quorum.get_members() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_members() TO pg_monitor;

-- This function and the next require the privilege to execute get_members().
CREATE FUNCTION quorum.get_learners(OUT node_id int4, OUT data_age interval, OUT becomes text) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 5
AS 'MODULE_PATHNAME', 'pgq_get_member_columns';
COMMENT ON FUNCTION quorum.get_learners() IS
	'Internal: returns a row for each member, with the age of its data if it is delayed, and its future kind if it is joining';
GRANT EXECUTE ON FUNCTION quorum.get_learners() TO PUBLIC;

CREATE FUNCTION quorum.get_member_columns() RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 3
AS 'MODULE_PATHNAME', 'pgq_get_member_columns';
COMMENT ON FUNCTION quorum.get_member_columns() IS
	'Internal: returns those columns of the view quorum.members that the column definition list names';
GRANT EXECUTE ON FUNCTION quorum.get_member_columns() TO PUBLIC;

CREATE VIEW quorum.members AS SELECT * FROM quorum.get_member_columns() AS m (
	node_id int4, name text, kind text, host text, quorum_port int4, pg_port int4, role text, is_self bool,
	reachable bool, last_heard interval, priority int4, timeline int8, flush_lsn pg_lsn, replay_lsn pg_lsn,
	lag_bytes int8, lag_interval interval, in_sync_rule bool, left_out bool, wal_status text, safe_wal_size int8,
	electable bool, reason text, zone text, preferred bool, site text, upstream text, data_age interval,
	lag_cause text, catch_up_time interval, reason_kind int4, pending_restart bool, quorum_version text,
	pg_version text);
COMMENT ON VIEW quorum.members IS
	'One row per member of the cluster, as seen from this server; empty outside a cluster';
COMMENT ON COLUMN quorum.members.node_id IS 'ID of the member, which is never reused';
COMMENT ON COLUMN quorum.members.name IS 'Name of the member';
COMMENT ON COLUMN quorum.members.kind IS
	'Kind of member: voter (has data and votes), learner (a read replica, which does not vote) or witness (votes, but '
	'has no data)';
COMMENT ON COLUMN quorum.members.host IS 'Host name or IP address of the member';
COMMENT ON COLUMN quorum.members.quorum_port IS 'TCP port on which the member exchanges heartbeats and votes';
COMMENT ON COLUMN quorum.members.pg_port IS
	'TCP port of the member''s PostgreSQL server; NULL if unknown, or for a witness';
COMMENT ON COLUMN quorum.members.role IS
	'Role of the member: leader or follower, and for this server also pre_candidate or candidate; NULL if unknown';
COMMENT ON COLUMN quorum.members.is_self IS 'True for the member that you are connected to';
COMMENT ON COLUMN quorum.members.reachable IS
	'True if this server or the leader has received a message from the member within the lease duration';
COMMENT ON COLUMN quorum.members.last_heard IS
	'Time since the member''s last message; NULL for this server, or if there was no message since this server '
	'started';
COMMENT ON COLUMN quorum.members.priority IS 'Value of quorum.priority on the member, or NULL if unknown';
COMMENT ON COLUMN quorum.members.timeline IS 'Timeline of the member''s newest WAL, or NULL if unknown';
COMMENT ON COLUMN quorum.members.flush_lsn IS 'Last WAL location flushed to disk by the member, or NULL if unknown';
COMMENT ON COLUMN quorum.members.replay_lsn IS
	'Last WAL location replayed by the member; NULL if unknown, or for a primary';
COMMENT ON COLUMN quorum.members.lag_bytes IS
	'Amount of WAL that the leader has flushed and the member has not replayed, in bytes, or NULL if unknown';
COMMENT ON COLUMN quorum.members.lag_interval IS
	'Time since the member''s data were last known to be current; zero if no WAL is missing, and NULL if unknown';
COMMENT ON COLUMN quorum.members.in_sync_rule IS
	'True if the member counts for synchronous commit; NULL unless this server is the leader';
COMMENT ON COLUMN quorum.members.left_out IS
	'True if the member is out of sync: commits do not wait for it, and it cannot become the leader until it has '
	'caught up';
COMMENT ON COLUMN quorum.members.wal_status IS
	'Availability on this server of the WAL that the member needs: reserved, unreserved or lost; NULL if the member '
	'has no slot here';
COMMENT ON COLUMN quorum.members.safe_wal_size IS
	'Amount of WAL that can be written before this server discards WAL that the member needs, in bytes; NULL if there '
	'is no limit or no slot';
COMMENT ON COLUMN quorum.members.electable IS 'True if the member could become the leader now';
COMMENT ON COLUMN quorum.members.reason IS 'Why the member cannot become the leader, or NULL if it can';
COMMENT ON COLUMN quorum.members.zone IS 'Availability zone of the member, or NULL if none is assigned';
COMMENT ON COLUMN quorum.members.site IS 'Site (data centre) of the member, or NULL if none is assigned';
COMMENT ON COLUMN quorum.members.upstream IS
	'Server from which the member streams or last streamed, or NULL if it has not streamed since it started';
COMMENT ON COLUMN quorum.members.preferred IS
	'True if the member is a preferred leader, to which the cluster switches back automatically';
COMMENT ON COLUMN quorum.members.data_age IS 'Age of the data on a delayed standby, or NULL for other members';
COMMENT ON COLUMN quorum.members.lag_cause IS
	'Why the member lags: disconnected, receiving, replaying, blocked, paused or delayed; NULL if it does not lag, or '
	'if the cause is unknown';
COMMENT ON COLUMN quorum.members.catch_up_time IS
	'Estimated time until the member has caught up, while the leader continues to write; NULL if unknown, or if the '
	'lag does not shrink';
COMMENT ON COLUMN quorum.members.reason_kind IS 'Internal: code by which the command pg_quorum recognizes the reason';
COMMENT ON COLUMN quorum.members.pending_restart IS
	'True if the member has a changed setting that takes effect only after a restart; NULL if unknown, or for a witness';
COMMENT ON COLUMN quorum.members.quorum_version IS 'Release of pg_quorum that the member runs, or NULL if unknown';
COMMENT ON COLUMN quorum.members.pg_version IS
	'Release of PostgreSQL that the member runs; NULL if unknown, or for a witness';
REVOKE ALL ON quorum.members FROM PUBLIC;
GRANT SELECT ON quorum.members TO pg_monitor;

CREATE FUNCTION quorum.get_problem_columns() RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 3
AS 'MODULE_PATHNAME', 'pgq_get_problem_columns';
COMMENT ON FUNCTION quorum.get_problem_columns() IS
	'Internal: returns those columns of the view quorum.problems that the column definition list names';
REVOKE ALL ON FUNCTION quorum.get_problem_columns() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_problem_columns() TO pg_monitor;

CREATE VIEW quorum.problems AS SELECT * FROM quorum.get_problem_columns() AS p (
	severity text, kind text, member text, problem text, hint text);
COMMENT ON VIEW quorum.problems IS
	'One row per current problem of the cluster, as seen from this server; empty outside a cluster';
COMMENT ON COLUMN quorum.problems.severity IS 'Either warning or error, or note if the health is not affected';
COMMENT ON COLUMN quorum.problems.kind IS 'Short name of the kind of problem, such as unreachable';
COMMENT ON COLUMN quorum.problems.member IS 'Name of the member concerned, or NULL for the whole cluster';
COMMENT ON COLUMN quorum.problems.problem IS 'Description of the problem';
COMMENT ON COLUMN quorum.problems.hint IS 'What to do about the problem, or NULL if the description implies it';
GRANT SELECT ON quorum.problems TO pg_monitor;

-- ---- view quorum.replication --------------------------------------------------------------------

CREATE FUNCTION quorum.get_stream(
	application_name text, slot_name text, state text,
	OUT node text, OUT acked_term int8, OUT counted bool, OUT why_not text)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_stream';
COMMENT ON FUNCTION quorum.get_stream(text, text, text) IS
	'Internal: returns the member and the state of an outgoing stream, for the view quorum.replication';
REVOKE ALL ON FUNCTION quorum.get_stream(text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_stream(text, text, text) TO pg_monitor;

CREATE FUNCTION quorum.get_stream_compression(pid int4) RETURNS float8
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_stream_compression';
COMMENT ON FUNCTION quorum.get_stream_compression(int4) IS
	'Internal: returns the compression ratio of an outgoing stream, to roles that may execute quorum.get_stream()';
GRANT EXECUTE ON FUNCTION quorum.get_stream_compression(int4) TO PUBLIC;

CREATE FUNCTION quorum.get_upstream(
	OUT node text, OUT acked_term int8, OUT counted bool, OUT why_not text,
	OUT replay_lag interval)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_upstream';
COMMENT ON FUNCTION quorum.get_upstream() IS
	'Internal: returns the state of the incoming stream, for the view quorum.replication';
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
	l.safe_wal_size,
	quorum.get_stream_compression(r.pid) AS compression_ratio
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
	NULL,
	NULL
FROM quorum.get_upstream() u
	LEFT JOIN pg_catalog.pg_stat_wal_receiver w ON w.pid IS NOT NULL;
COMMENT ON VIEW quorum.replication IS 'One row per WAL stream to or from this server; also works outside a cluster';
COMMENT ON COLUMN quorum.replication.direction IS
	'Direction of the stream: "to" if this server sends the WAL, "from" if it receives the WAL';
COMMENT ON COLUMN quorum.replication.node IS
	'Name of the member at the other end; for another server, its application_name or host:port';
COMMENT ON COLUMN quorum.replication.address IS
	'Host name or IP address of the other end, or "local" for a standby that uses a Unix-domain socket';
COMMENT ON COLUMN quorum.replication.pid IS
	'Process ID of the WAL sender or receiver on this server, or NULL if there is none';
COMMENT ON COLUMN quorum.replication.state IS
	'State of the WAL sender or receiver, as in pg_stat_replication and pg_stat_wal_receiver';
COMMENT ON COLUMN quorum.replication.sync_state IS
	'Synchronous state of the standby, as in pg_stat_replication; NULL for the incoming stream';
COMMENT ON COLUMN quorum.replication.write_lag_bytes IS
	'Amount of WAL that the standby has not yet written, in bytes, or NULL if unknown';
COMMENT ON COLUMN quorum.replication.flush_lag_bytes IS
	'Amount of WAL that the standby has not yet flushed, in bytes, or NULL if unknown';
COMMENT ON COLUMN quorum.replication.replay_lag_bytes IS
	'Amount of WAL that the standby has not yet replayed, in bytes, or NULL if unknown';
COMMENT ON COLUMN quorum.replication.write_lag IS
	'Time that the standby took to write recent WAL, as in pg_stat_replication; NULL for an idle or incoming stream';
COMMENT ON COLUMN quorum.replication.flush_lag IS
	'Time that the standby took to flush recent WAL, as in pg_stat_replication; NULL for an idle or incoming stream';
COMMENT ON COLUMN quorum.replication.replay_lag IS
	'Time that the standby took to replay recent WAL, or NULL if the stream is idle; for the incoming stream, '
	'quorum.lag_interval()';
COMMENT ON COLUMN quorum.replication.acked_term IS
	'Term whose WAL the standby acknowledges; NULL if there is none, or if the standby is not a member';
COMMENT ON COLUMN quorum.replication.counted IS 'True if the standby counts for the cluster''s synchronous commit';
COMMENT ON COLUMN quorum.replication.why_not IS
	'Why the standby does not count for synchronous commit, or NULL if it does';
COMMENT ON COLUMN quorum.replication.slot_name IS 'Name of the stream''s replication slot, or NULL if it uses none';
COMMENT ON COLUMN quorum.replication.wal_status IS
	'Availability of the slot''s WAL, as in pg_replication_slots; NULL without a slot, or for the incoming stream';
COMMENT ON COLUMN quorum.replication.safe_wal_size IS
	'Amount of WAL that can be written before the slot may be lost, in bytes; NULL without a limit or slot, or for '
	'the incoming stream';
COMMENT ON COLUMN quorum.replication.compression_ratio IS
	'Bytes of WAL for each byte sent on this connection; NULL if the standby cannot decompress, or for the incoming '
	'stream';
REVOKE ALL ON quorum.replication FROM PUBLIC;
GRANT SELECT ON quorum.replication TO pg_monitor;

-- ---- view quorum.history ------------------------------------------------------------------------

CREATE FUNCTION quorum.get_history(
	OUT at timestamptz, OUT event text, OUT term int8, OUT node text, OUT detail text,
	OUT phase_ms float8)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_history';
COMMENT ON FUNCTION quorum.get_history() IS 'Internal: returns the rows of the view quorum.history';
REVOKE ALL ON FUNCTION quorum.get_history() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_history() TO pg_monitor;

CREATE VIEW quorum.history AS SELECT * FROM quorum.get_history();
COMMENT ON VIEW quorum.history IS
	'One row per recent event on this member, such as an election or a rewind, oldest first; retained across restarts';
COMMENT ON COLUMN quorum.history.at IS 'Time of the event, by this server''s clock';
COMMENT ON COLUMN quorum.history.event IS
	'Type of the event, such as leader_lost, elected, gate_open (the leader began to accept writes) or rewound';
COMMENT ON COLUMN quorum.history.term IS 'Term to which the event belongs, or NULL if none';
COMMENT ON COLUMN quorum.history.node IS 'Name of the other member involved, or NULL if none';
COMMENT ON COLUMN quorum.history.detail IS 'Reason for the event or further information, or NULL if none';
COMMENT ON COLUMN quorum.history.phase_ms IS
	'Duration of this step of an election, rewind or clone, in milliseconds, or NULL for other events';
REVOKE ALL ON quorum.history FROM PUBLIC;
GRANT SELECT ON quorum.history TO pg_monitor;

-- ---- view quorum.sites --------------------------------------------------------------------------

CREATE FUNCTION quorum.get_sites(OUT site text, OUT member text, OUT lag_bytes int8, OUT lag interval,
	OUT max_lag interval, OUT bound text, OUT given_up_since timestamptz, OUT give_up_after interval,
	OUT told_ago interval) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_sites';
COMMENT ON FUNCTION quorum.get_sites() IS 'Internal: returns the rows of the view quorum.sites';
REVOKE ALL ON FUNCTION quorum.get_sites() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_sites() TO pg_monitor;

CREATE VIEW quorum.sites AS SELECT * FROM quorum.get_sites();
COMMENT ON VIEW quorum.sites IS
	'One row per remote site, showing the data that would be lost if that site had to take over now';
COMMENT ON COLUMN quorum.sites.site IS 'Name of the site';
COMMENT ON COLUMN quorum.sites.member IS 'Name of the site''s member with the most WAL';
COMMENT ON COLUMN quorum.sites.lag_bytes IS
	'Amount of the leader''s WAL that the site lacks, in bytes, or NULL if unknown';
COMMENT ON COLUMN quorum.sites.lag IS
	'Age of the oldest commit that the site may lack, or NULL if quorum.site_max_lag is not set';
COMMENT ON COLUMN quorum.sites.max_lag IS 'Value of quorum.site_max_lag on the leader, or NULL if it is not set';
COMMENT ON COLUMN quorum.sites.bound IS
	'State of the limit max_lag: "kept" if commits wait whenever the site exceeds it, "given up" if they no longer '
	'do; NULL without a limit';
COMMENT ON COLUMN quorum.sites.given_up_since IS
	'Time at which commits stopped waiting for the site, or NULL if they have not';
COMMENT ON COLUMN quorum.sites.give_up_after IS
	'Time after which commits stop waiting for a site that receives no WAL (quorum.site_lag_timeout), or NULL if '
	'there is no timeout';
COMMENT ON COLUMN quorum.sites.told_ago IS 'Time since the leader reported the value in lag; zero on the leader';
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
COMMENT ON FUNCTION quorum.get_rollbacks() IS 'Internal: returns the rows of the view quorum.rollbacks';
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
	'Internal: returns the name of a relation file, or tablespace/database/filenode if the current database has no '
	'such relation';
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
	'One row per rewind or clone of this member, showing the WAL that it discarded, oldest first';
COMMENT ON COLUMN quorum.rollbacks.id IS
	'Name of the directory with the saved WAL, under pg_quorum/pgsql_tmp.rollback in the data directory';
COMMENT ON COLUMN quorum.rollbacks.at IS 'Time at which the rewind or clone was requested';
COMMENT ON COLUMN quorum.rollbacks.from_timeline IS 'Timeline at the start of the discarded WAL';
COMMENT ON COLUMN quorum.rollbacks.from_lsn IS 'WAL location at which this member diverged from the leader';
COMMENT ON COLUMN quorum.rollbacks.to_timeline IS 'Timeline at the end of the discarded WAL';
COMMENT ON COLUMN quorum.rollbacks.to_lsn IS 'End location of the discarded WAL';
COMMENT ON COLUMN quorum.rollbacks.bytes IS 'Size of the saved WAL, in bytes';
COMMENT ON COLUMN quorum.rollbacks.leader IS 'Name of the leader at the time of the rewind or clone';
COMMENT ON COLUMN quorum.rollbacks.term IS 'Term at the time of the rewind or clone';
COMMENT ON COLUMN quorum.rollbacks.commits IS 'Number of commits in the discarded WAL, or NULL if unknown';
COMMENT ON COLUMN quorum.rollbacks.relations IS
	'Up to 100 relations that the discarded transactions changed, as names or as tablespace/database/filenode; NULL '
	'if unknown';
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
	'Internal: returns the rows of quorum.rollback_transactions(), with relations as numbers';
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
	'For an id in quorum.rollbacks, returns one row per discarded transaction and relation, with the outcome (commit, '
	'rollback, prepare or unfinished) and the numbers of changed rows';
REVOKE ALL ON FUNCTION quorum.rollback_transactions(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.rollback_transactions(text) TO pg_monitor;

-- ---- view quorum.transport ----------------------------------------------------------------------

CREATE FUNCTION quorum.get_transport(
	OUT frames_in int8, OUT frames_out int8, OUT rejected_auth int8, OUT rejected_garbage int8,
	OUT rejected_identity int8, OUT dropped_slow int8, OUT timeouts int8)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_transport';
COMMENT ON FUNCTION quorum.get_transport() IS 'Internal: returns the rows of the view quorum.transport';
REVOKE ALL ON FUNCTION quorum.get_transport() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_transport() TO pg_monitor;

CREATE VIEW quorum.transport AS SELECT * FROM quorum.get_transport();
COMMENT ON VIEW quorum.transport IS
	'One row only, showing statistics of the quorum port since the server started; the values are NULL if pg_quorum '
	'is not preloaded';
COMMENT ON COLUMN quorum.transport.frames_in IS 'Number of messages received from other members';
COMMENT ON COLUMN quorum.transport.frames_out IS 'Number of messages sent to other members';
COMMENT ON COLUMN quorum.transport.rejected_auth IS 'Number of messages rejected because they failed authentication';
COMMENT ON COLUMN quorum.transport.rejected_garbage IS 'Number of messages rejected because they violated the protocol';
COMMENT ON COLUMN quorum.transport.rejected_identity IS
	'Number of connections rejected because the other server does not belong to this cluster';
COMMENT ON COLUMN quorum.transport.dropped_slow IS
	'Number of messages dropped because the receiving member was too slow';
COMMENT ON COLUMN quorum.transport.timeouts IS 'Number of connections closed after a timeout';
REVOKE ALL ON quorum.transport FROM PUBLIC;
GRANT SELECT ON quorum.transport TO pg_monitor;

-- ---- view quorum.proxied_sessions ---------------------------------------------------------------

CREATE FUNCTION quorum.get_proxied_sessions(
	OUT pid integer, OUT member text, OUT member_pid integer, OUT client_host text, OUT client_port integer,
	OUT client_ssl boolean)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL SAFE ROWS 100
AS 'MODULE_PATHNAME', 'pgq_get_proxied_sessions';
COMMENT ON FUNCTION quorum.get_proxied_sessions() IS 'Internal: returns the rows of the view quorum.proxied_sessions';
REVOKE ALL ON FUNCTION quorum.get_proxied_sessions() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_proxied_sessions() TO pg_monitor;

CREATE VIEW quorum.proxied_sessions AS SELECT * FROM quorum.get_proxied_sessions();
COMMENT ON VIEW quorum.proxied_sessions IS 'One row per session that another member forwards to this server';
COMMENT ON COLUMN quorum.proxied_sessions.pid IS 'Process ID of the backend on this server';
COMMENT ON COLUMN quorum.proxied_sessions.member IS 'Name of the member that forwards the session';
COMMENT ON COLUMN quorum.proxied_sessions.member_pid IS 'Process ID of the backend on the forwarding member';
COMMENT ON COLUMN quorum.proxied_sessions.client_host IS 'Address of the client, or [local] for a Unix-domain socket';
COMMENT ON COLUMN quorum.proxied_sessions.client_port IS 'TCP port of the client, or NULL for a Unix-domain socket';
COMMENT ON COLUMN quorum.proxied_sessions.client_ssl IS
	'True if the client''s connection to the forwarding member uses TLS';
REVOKE ALL ON quorum.proxied_sessions FROM PUBLIC;
GRANT SELECT ON quorum.proxied_sessions TO pg_monitor;

-- ---- views quorum.settings, quorum.hba and quorum.restarts --------------------------------------

-- Members apply the tables that have this trigger with superuser privileges.  Their rows belong to one
-- cluster, so they are not dumped.  Row-level security without a policy excludes roles that could
-- otherwise write to them, through pg_write_all_data.
CREATE FUNCTION quorum.skip_loaded() RETURNS trigger
LANGUAGE C AS 'MODULE_PATHNAME', 'pgq_skip_loaded';
COMMENT ON FUNCTION quorum.skip_loaded() IS
	'Internal: trigger that ignores cluster-wide configuration which a dump or subscription brings from another '
	'cluster';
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
COMMENT ON TABLE quorum.setting_values IS 'Internal: stores the cluster-wide settings; use the view quorum.settings';
COMMENT ON COLUMN quorum.setting_values.name IS 'Name of the setting';
COMMENT ON COLUMN quorum.setting_values.member IS
	'Member to which the value applies, or an empty string for all members without a value of their own';
COMMENT ON COLUMN quorum.setting_values.version IS 'Number of times that the value has been set';
COMMENT ON COLUMN quorum.setting_values.value IS 'Value of the setting, as in postgresql.conf';
COMMENT ON COLUMN quorum.setting_values.changed_at IS 'Time of the last change';
COMMENT ON COLUMN quorum.setting_values.changed_by IS 'Role that made the last change';
REVOKE ALL ON quorum.setting_values FROM PUBLIC;

CREATE FUNCTION quorum.get_setting_state(name text, value text) RETURNS text
LANGUAGE C VOLATILE STRICT PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_setting_state';
COMMENT ON FUNCTION quorum.get_setting_state(text, text) IS
	'Internal: returns the state column of the view quorum.settings';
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
COMMENT ON VIEW quorum.settings IS 'One row per cluster-wide setting, and one per member-specific value';
COMMENT ON COLUMN quorum.settings.name IS 'Name of the setting';
COMMENT ON COLUMN quorum.settings.member IS
	'Member to which the value applies, or NULL for all members without a value of their own';
COMMENT ON COLUMN quorum.settings.value IS 'Value of the setting, as in postgresql.conf';
COMMENT ON COLUMN quorum.settings.state IS
	'State on this server: applied, needs restart, overridden (as by its command line), or differs (its configuration '
	'files have another value); NULL if the row does not apply here';
COMMENT ON COLUMN quorum.settings.changed_at IS 'Time of the last change';
COMMENT ON COLUMN quorum.settings.changed_by IS 'Role that made the last change';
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
COMMENT ON TABLE quorum.hba_rules IS 'Internal: stores the cluster-wide access rules; use the view quorum.hba';
COMMENT ON COLUMN quorum.hba_rules.place IS 'Position of the rule; lower numbers are tried first';
COMMENT ON COLUMN quorum.hba_rules.rule IS 'Text of the rule, as a line of pg_hba.conf';
COMMENT ON COLUMN quorum.hba_rules.added_at IS 'Time at which the rule was added';
COMMENT ON COLUMN quorum.hba_rules.added_by IS 'Role that added the rule';
REVOKE ALL ON quorum.hba_rules FROM PUBLIC;

CREATE FUNCTION quorum.get_hba_state(rule text) RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_hba_state';
COMMENT ON FUNCTION quorum.get_hba_state(text) IS 'Internal: returns the state column of the view quorum.hba';
REVOKE ALL ON FUNCTION quorum.get_hba_state(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_hba_state(text) TO pg_monitor;

CREATE VIEW quorum.hba AS
SELECT place, rule, quorum.get_hba_state(rule) AS state, added_at, added_by FROM quorum.hba_rules;
COMMENT ON VIEW quorum.hba IS 'One row per cluster-wide access rule in pg_hba.conf';
COMMENT ON COLUMN quorum.hba.place IS 'Position among the cluster-wide rules; lower numbers are tried first';
COMMENT ON COLUMN quorum.hba.rule IS 'Text of the rule, as a line of pg_hba.conf';
COMMENT ON COLUMN quorum.hba.state IS 'State on this server: applied, or differs (its pg_hba.conf lacks the rule)';
COMMENT ON COLUMN quorum.hba.added_at IS 'Time at which the rule was added';
COMMENT ON COLUMN quorum.hba.added_by IS 'Role that added the rule';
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
COMMENT ON TABLE quorum.restart_steps IS
	'Internal: stores the steps of the last rolling restart; use the view quorum.restarts';
COMMENT ON COLUMN quorum.restart_steps.step IS 'Sequence number of the step, which is never reused';
COMMENT ON COLUMN quorum.restart_steps.member IS 'Name of the member to restart';
COMMENT ON COLUMN quorum.restart_steps.successor IS
	'Target of the switchover if the member is the leader, or NULL for the best voter';
COMMENT ON COLUMN quorum.restart_steps.smaller IS
	'True if the restart lowers a setting that must not be lower on a standby than on its primary';
COMMENT ON COLUMN quorum.restart_steps.seconds IS 'Time allowed for the member to become healthy again, in seconds';
COMMENT ON COLUMN quorum.restart_steps.state IS 'State of the step: waiting, restarting, done, failed or canceled';
COMMENT ON COLUMN quorum.restart_steps.life IS
	'Identifier of the member''s run before the restart, or NULL if not yet recorded';
COMMENT ON COLUMN quorum.restart_steps.reason IS
	'Why the step failed or is waiting, or NULL if there is no such reason';
COMMENT ON COLUMN quorum.restart_steps.begun_at IS 'Time at which the step began, or NULL if it has not begun';
COMMENT ON COLUMN quorum.restart_steps.ended_at IS 'Time at which the step ended, or NULL if it has not ended';
COMMENT ON COLUMN quorum.restart_steps.asked_by IS 'Role that requested the rolling restart';
REVOKE ALL ON quorum.restart_steps FROM PUBLIC;

CREATE VIEW quorum.restarts AS
SELECT member, state, reason, begun_at, ended_at, asked_by FROM quorum.restart_steps ORDER BY step;
COMMENT ON VIEW quorum.restarts IS 'One row per member in the last rolling restart, in the order of the restarts';
COMMENT ON COLUMN quorum.restarts.member IS 'Name of the member to restart';
COMMENT ON COLUMN quorum.restarts.state IS
	'State of the restart: waiting, restarting, done, failed, or canceled (an earlier restart failed, or the rolling '
	'restart was stopped)';
COMMENT ON COLUMN quorum.restarts.reason IS 'Why the restart failed or is waiting, or NULL if there is no such reason';
COMMENT ON COLUMN quorum.restarts.begun_at IS 'Time at which the restart began, or NULL if it has not begun';
COMMENT ON COLUMN quorum.restarts.ended_at IS
	'Time at which the member was healthy again or the restart was abandoned, or NULL until then';
COMMENT ON COLUMN quorum.restarts.asked_by IS 'Role that requested the rolling restart';
REVOKE ALL ON quorum.restarts FROM PUBLIC;
GRANT SELECT ON quorum.restarts TO pg_monitor;

-- ---- functions for settings, access rules and restarts ------------------------------------------

CREATE FUNCTION quorum.settings_set(name text, value text, member text DEFAULT NULL) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_settings_set';
COMMENT ON FUNCTION quorum.settings_set(text, text, text) IS
	'Changes a cluster-wide setting; a NULL value removes the setting, and a NULL member means all members';
REVOKE ALL ON FUNCTION quorum.settings_set(text, text, text) FROM PUBLIC;

CREATE FUNCTION quorum.hba_add(rule text) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_hba_add';
COMMENT ON FUNCTION quorum.hba_add(text) IS 'Adds a cluster-wide access rule';
REVOKE ALL ON FUNCTION quorum.hba_add(text) FROM PUBLIC;

CREATE FUNCTION quorum.hba_remove(rule text) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_hba_remove';
COMMENT ON FUNCTION quorum.hba_remove(text) IS 'Removes a cluster-wide access rule';
REVOKE ALL ON FUNCTION quorum.hba_remove(text) FROM PUBLIC;

CREATE FUNCTION quorum.hba_move(rule text, before text) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_hba_move';
COMMENT ON FUNCTION quorum.hba_move(text, text) IS
	'Moves a cluster-wide access rule directly before another one, or to the end if that is NULL';
REVOKE ALL ON FUNCTION quorum.hba_move(text, text) FROM PUBLIC;

CREATE FUNCTION quorum.restart(members text[] DEFAULT NULL, timeout interval DEFAULT '5 minutes')
RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_restart';
COMMENT ON FUNCTION quorum.restart(text[], interval) IS
	'Starts a rolling restart of these members (NULL: all except witnesses)';
REVOKE ALL ON FUNCTION quorum.restart(text[], interval) FROM PUBLIC;

CREATE FUNCTION quorum.restart_stop() RETURNS int8
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_restart_stop';
COMMENT ON FUNCTION quorum.restart_stop() IS
	'Stops a rolling restart after the current member, and returns the number of skipped members';
REVOKE ALL ON FUNCTION quorum.restart_stop() FROM PUBLIC;

-- ---- application locks and watched configuration ------------------------------------------------

CREATE FUNCTION quorum.acquire(
	name text, ttl interval DEFAULT '10s', holder text DEFAULT NULL, wait interval DEFAULT '0')
RETURNS int8
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_acquire';
COMMENT ON FUNCTION quorum.acquire(text, interval, text, interval) IS
	'Acquires an application lock for the time ttl, and returns its token, or NULL if the lock is still taken after '
	'the time wait. Leader only';
REVOKE ALL ON FUNCTION quorum.acquire(text, interval, text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.renew(name text, token int8) RETURNS bool
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_renew';
COMMENT ON FUNCTION quorum.renew(text, int8) IS
	'Extends an application lock by its time to live. Returns false if the lock has expired or was released. Leader '
	'only';
REVOKE ALL ON FUNCTION quorum.renew(text, int8) FROM PUBLIC;

CREATE FUNCTION quorum.release(name text, token int8) RETURNS bool
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_release';
COMMENT ON FUNCTION quorum.release(text, int8) IS
	'Releases an application lock. Returns false if the token is outdated. Leader only';
REVOKE ALL ON FUNCTION quorum.release(text, int8) FROM PUBLIC;

CREATE FUNCTION quorum.assert_lease(name text, token int8) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_assert_lease';
COMMENT ON FUNCTION quorum.assert_lease(text, int8) IS
	'Makes the current transaction fail unless the application lock is held with this token until the commit. Leader '
	'only';
REVOKE ALL ON FUNCTION quorum.assert_lease(text, int8) FROM PUBLIC;

CREATE FUNCTION quorum.take_replicated() RETURNS trigger
LANGUAGE C AS 'MODULE_PATHNAME', 'pgq_take_replicated';
COMMENT ON FUNCTION quorum.take_replicated() IS
	'Internal: trigger that protects this cluster''s application locks and configuration values when a subscription '
	'brings those of another cluster';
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
COMMENT ON TABLE quorum.lease_tokens IS
	'Internal: stores the newest token of each application lock; use the view quorum.leases';
COMMENT ON COLUMN quorum.lease_tokens.name IS 'Name of the application lock';
COMMENT ON COLUMN quorum.lease_tokens.token IS 'Newest token of the lock';
COMMENT ON COLUMN quorum.lease_tokens.holder IS 'Description of the holder, or NULL if the lock was released';
COMMENT ON COLUMN quorum.lease_tokens.ttl IS 'Time for which the lock remains valid without a renewal';
COMMENT ON COLUMN quorum.lease_tokens.since IS 'Time at which the lock was acquired or released';
REVOKE ALL ON quorum.lease_tokens FROM PUBLIC;
GRANT SELECT ON quorum.lease_tokens TO pg_database_owner;

CREATE FUNCTION quorum.get_lease(
	name text, token int8, ttl interval, OUT until timestamptz, OUT waiting int4)
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_lease';
COMMENT ON FUNCTION quorum.get_lease(text, int8, interval) IS
	'Internal: returns the columns until and waiting of the view quorum.leases';
REVOKE ALL ON FUNCTION quorum.get_lease(text, int8, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_lease(text, int8, interval) TO pg_monitor;

-- Expired locks are omitted, except on a standby, which does not know when a lock expires.
CREATE VIEW quorum.leases WITH (security_barrier) AS
SELECT l.name, l.holder, l.token, l.ttl, l.since, s.until, s.waiting
FROM quorum.lease_tokens l CROSS JOIN LATERAL quorum.get_lease(l.name, l.token, l.ttl) s
WHERE l.holder IS NOT NULL AND (s.until IS NULL OR s.until > clock_timestamp())
	AND starts_with(l.name, coalesce(current_setting('quorum.name_prefix', true), ''));
COMMENT ON VIEW quorum.leases IS
	'One row per application lock that is currently held; a standby also shows expired locks';
COMMENT ON COLUMN quorum.leases.name IS 'Name of the application lock';
COMMENT ON COLUMN quorum.leases.holder IS 'Description of the holder, as passed to quorum.acquire()';
COMMENT ON COLUMN quorum.leases.token IS 'Fencing token, which increases each time the lock is acquired';
COMMENT ON COLUMN quorum.leases.ttl IS 'Time for which the lock remains valid without a renewal';
COMMENT ON COLUMN quorum.leases.since IS 'Time at which the lock was acquired';
COMMENT ON COLUMN quorum.leases.until IS
	'Time at which the lock will expire unless it is renewed, or NULL on a standby';
COMMENT ON COLUMN quorum.leases.waiting IS 'Number of sessions waiting for the lock, or NULL on a standby';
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
COMMENT ON TABLE quorum.config_values IS
	'Internal: stores the values of quorum.config_set(); use the view quorum.config';
COMMENT ON COLUMN quorum.config_values.key IS 'Configuration key';
COMMENT ON COLUMN quorum.config_values.value IS 'Current value, or NULL if the key was removed';
COMMENT ON COLUMN quorum.config_values.version IS 'Version number, which increases with each change';
COMMENT ON COLUMN quorum.config_values.changed_at IS 'Time of the last change';
COMMENT ON COLUMN quorum.config_values.changed_by IS 'Role that made the last change';
REVOKE ALL ON quorum.config_values FROM PUBLIC;
GRANT SELECT ON quorum.config_values TO pg_database_owner;

CREATE VIEW quorum.config WITH (security_barrier) AS
SELECT key, value, version, changed_at, changed_by FROM quorum.config_values
WHERE value IS NOT NULL AND starts_with(key, coalesce(current_setting('quorum.name_prefix', true), ''));
COMMENT ON VIEW quorum.config IS 'One row per key of the application configuration that quorum.config_set() stores';
COMMENT ON COLUMN quorum.config.key IS 'Configuration key';
COMMENT ON COLUMN quorum.config.value IS 'Current value of the key';
COMMENT ON COLUMN quorum.config.version IS
	'Version number, which increases with each change; can be passed to quorum.config_set() as if_version';
COMMENT ON COLUMN quorum.config.changed_at IS 'Time of the last change';
COMMENT ON COLUMN quorum.config.changed_by IS 'Role that made the last change';
REVOKE ALL ON quorum.config FROM PUBLIC;

CREATE FUNCTION quorum.check_name(name text) RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_check_name';
COMMENT ON FUNCTION quorum.check_name(text) IS
	'Internal: returns the name, or raises an error if quorum.name_prefix does not allow it';
REVOKE ALL ON FUNCTION quorum.check_name(text) FROM PUBLIC;

CREATE FUNCTION quorum.check_value(value text) RETURNS text
LANGUAGE C IMMUTABLE PARALLEL SAFE
AS 'MODULE_PATHNAME', 'pgq_check_value';
COMMENT ON FUNCTION quorum.check_value(text) IS
	'Internal: returns the value, or raises an error if it is too long for quorum.config';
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
	'Stores a value in quorum.config (NULL removes the key), and returns its new version, or NULL if if_version is '
	'not the current version. Leader only';
REVOKE ALL ON FUNCTION quorum.config_set(text, text, int8) FROM PUBLIC;

-- A token is at least the current time in microseconds, so later tokens exceed the deleted ones (N4).
CREATE FUNCTION quorum.forget(older_than interval DEFAULT '30 days') RETURNS int8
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
COMMENT ON FUNCTION quorum.forget(interval) IS
	'Deletes unused application lock names and removed configuration keys of at least this age, and returns their '
	'number. Leader only';
REVOKE ALL ON FUNCTION quorum.forget(interval) FROM PUBLIC;

-- ---- internal: checks ---------------------------------------------------------------------------

CREATE FUNCTION quorum.get_findings(
	OUT severity text, OUT topic text, OUT what text, OUT detail text, OUT hint text)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 20
AS 'MODULE_PATHNAME', 'pgq_get_findings';
COMMENT ON FUNCTION quorum.get_findings() IS 'Internal: returns the findings of quorum.check() that need no query';
REVOKE ALL ON FUNCTION quorum.get_findings() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_findings() TO pg_monitor;

CREATE FUNCTION quorum.get_addresses(host text) RETURNS text[]
LANGUAGE C STRICT VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_addresses';
COMMENT ON FUNCTION quorum.get_addresses(text) IS
	'Internal: returns the IP addresses of a host, or NULL if this server cannot resolve its name';
REVOKE ALL ON FUNCTION quorum.get_addresses(text) FROM PUBLIC;

CREATE FUNCTION quorum.get_stream_role() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_stream_role';
COMMENT ON FUNCTION quorum.get_stream_role() IS
	'Internal: returns the role that this member uses for replication connections';
REVOKE ALL ON FUNCTION quorum.get_stream_role() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_stream_role() TO pg_monitor;

-- ---- internal: cluster-wide settings and access rules -------------------------------------------

CREATE FUNCTION quorum.settings_try(names text[], vals text[]) RETURNS void
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_settings_try_all';
COMMENT ON FUNCTION quorum.settings_try(text[], text[]) IS
	'Internal: raises an error if this server could not start with these settings';
REVOKE ALL ON FUNCTION quorum.settings_try(text[], text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.settings_try(text[], text[]) TO pg_monitor;

-- The leader seals the argument with the cluster secret, so the role does not matter.
CREATE FUNCTION quorum.settings_trial(sealed text) RETURNS int8
LANGUAGE C VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_settings_trial';
COMMENT ON FUNCTION quorum.settings_trial(text) IS
	'Internal: applies the leader''s proposed settings and access rules as a test, until this session ends';
GRANT EXECUTE ON FUNCTION quorum.settings_trial(text) TO PUBLIC;

CREATE FUNCTION quorum.hba_try(rule text) RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_hba_try';
COMMENT ON FUNCTION quorum.hba_try(text) IS 'Internal: raises an error if this server could not use the access rule';
REVOKE ALL ON FUNCTION quorum.hba_try(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.hba_try(text) TO pg_monitor;

CREATE FUNCTION quorum.get_hidden_hba_rules(OUT rule text, OUT hidden_by text, OUT completely boolean)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10
AS 'MODULE_PATHNAME', 'pgq_get_hidden_hba_rules';
COMMENT ON FUNCTION quorum.get_hidden_hba_rules() IS
	'Internal: returns the cluster-wide access rules that an earlier line of this server''s pg_hba.conf hides';
REVOKE ALL ON FUNCTION quorum.get_hidden_hba_rules() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_hidden_hba_rules() TO pg_monitor;

-- ---- internal: rolling restarts -----------------------------------------------------------------

CREATE FUNCTION quorum.get_restart_reason() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_restart_reason';
COMMENT ON FUNCTION quorum.get_restart_reason() IS
	'Internal: returns the changes that require a restart of this server, or NULL if there are none';
REVOKE ALL ON FUNCTION quorum.get_restart_reason() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_restart_reason() TO pg_monitor;

CREATE FUNCTION quorum.get_restart_turns(OUT member text, OUT step int8, OUT turn text)
RETURNS SETOF record
LANGUAGE sql STABLE PARALLEL SAFE
BEGIN ATOMIC
	SELECT s.member, s.step, s.seconds::text || ' ' || s.smaller::int4::text
	FROM quorum.restart_steps s WHERE s.state = 'restarting';
END;
COMMENT ON FUNCTION quorum.get_restart_turns() IS
	'Internal: returns the members that a rolling restart is restarting now';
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
	'Internal: returns the progress of the rolling restart in this database, or no row if none is running';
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
COMMENT ON TABLE quorum.rotation IS 'Internal: stores the state of a secret rotation; empty if none is in progress';
COMMENT ON COLUMN quorum.rotation.one IS 'Always true; limits the table to one row';
COMMENT ON COLUMN quorum.rotation.value IS
	'Current step and fingerprint of the new secret; in an unencrypted cluster, the new credentials, encrypted with '
	'the current secret';
COMMENT ON COLUMN quorum.rotation.changed_at IS 'Time at which the current step began';
REVOKE ALL ON quorum.rotation FROM PUBLIC;

CREATE FUNCTION quorum.rotate(step int4) RETURNS void
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_rotate';
COMMENT ON FUNCTION quorum.rotate(int4) IS
	'Internal: performs a step of "pg_quorum rotate": 1 accepts the new secret, 2 uses it, 3 revokes the old one, 4 '
	'finishes';
REVOKE ALL ON FUNCTION quorum.rotate(int4) FROM PUBLIC;

CREATE FUNCTION quorum.rotate_to(secret text) RETURNS boolean
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_rotate_to';
COMMENT ON FUNCTION quorum.rotate_to(text) IS
	'Internal: begins a rotation to the given secret; returns false if that secret is already in use';
REVOKE ALL ON FUNCTION quorum.rotate_to(text) FROM PUBLIC;

CREATE FUNCTION quorum.get_rotation_step() RETURNS int4
LANGUAGE C VOLATILE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_rotation_step';
COMMENT ON FUNCTION quorum.get_rotation_step() IS
	'Internal: returns the step of the secret rotation that this member has completed, or NULL if none is in progress';
REVOKE ALL ON FUNCTION quorum.get_rotation_step() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_rotation_step() TO pg_monitor;

CREATE FUNCTION quorum.deliver_secret() RETURNS text
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_deliver_secret';
COMMENT ON FUNCTION quorum.deliver_secret() IS
	'Internal: sends the new secret to the members, and returns those that have not confirmed the current step, or '
	'NULL if all have';
REVOKE ALL ON FUNCTION quorum.deliver_secret() FROM PUBLIC;

CREATE FUNCTION quorum.encrypt() RETURNS boolean
LANGUAGE C VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS 'MODULE_PATHNAME', 'pgq_encrypt';
COMMENT ON FUNCTION quorum.encrypt() IS
	'Internal: begins the rotation for "pg_quorum encrypt"; returns false if the cluster is already encrypted';
REVOKE ALL ON FUNCTION quorum.encrypt() FROM PUBLIC;

CREATE FUNCTION quorum.is_encrypted() RETURNS boolean
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_is_encrypted';
COMMENT ON FUNCTION quorum.is_encrypted() IS 'Internal: returns true if this server uses TLS on the quorum port';
REVOKE ALL ON FUNCTION quorum.is_encrypted() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.is_encrypted() TO pg_monitor;

-- ---- internal: takeover by another site ---------------------------------------------------------

CREATE FUNCTION quorum.takeover(site text, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_takeover';
COMMENT ON FUNCTION quorum.takeover(text, interval) IS
	'Internal: makes this server the leader, and the members of its site voters, after the loss of the leader''s '
	'site; commits may be lost';
REVOKE ALL ON FUNCTION quorum.takeover(text, interval) FROM PUBLIC;

CREATE FUNCTION quorum.check_takeover(site text, OUT answered text, OUT silent text,
	OUT last_heard timestamptz, OUT lost_seconds float8, OUT lost_bytes int8, OUT certain bool) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1
AS 'MODULE_PATHNAME', 'pgq_check_takeover';
COMMENT ON FUNCTION quorum.check_takeover(text) IS
	'Internal: estimates the data loss of quorum.takeover(), and lists the voters that respond';
REVOKE ALL ON FUNCTION quorum.check_takeover(text) FROM PUBLIC;

CREATE FUNCTION quorum.takeover_vote(name text, votes bool, timeout interval DEFAULT '60 seconds') RETURNS void
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_takeover_vote';
COMMENT ON FUNCTION quorum.takeover_vote(text, bool, interval) IS
	'Internal: grants or removes a member''s vote during a planned site takeover';
REVOKE ALL ON FUNCTION quorum.takeover_vote(text, bool, interval) FROM PUBLIC;

-- ---- internal: demotion for a major upgrade -----------------------------------------------------

CREATE FUNCTION quorum.demote_cluster(turn int8, timeout interval DEFAULT '30 seconds') RETURNS void
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_demote_cluster';
COMMENT ON FUNCTION quorum.demote_cluster(int8, interval) IS
	'Internal: makes this cluster read-only for a major upgrade';
REVOKE ALL ON FUNCTION quorum.demote_cluster(int8, interval) FROM PUBLIC;

CREATE FUNCTION quorum.promote_cluster(turn int8, timeout interval DEFAULT '30 seconds') RETURNS void
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_promote_cluster';
COMMENT ON FUNCTION quorum.promote_cluster(int8, interval) IS
	'Internal: makes a demoted cluster writable again';
REVOKE ALL ON FUNCTION quorum.promote_cluster(int8, interval) FROM PUBLIC;

CREATE FUNCTION quorum.get_turn(OUT standby_cluster bool, OUT turn int8) RETURNS record
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_turn';
COMMENT ON FUNCTION quorum.get_turn() IS
	'Internal: returns whether this cluster is demoted, and the number of its latest demotion or promotion';
REVOKE ALL ON FUNCTION quorum.get_turn() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_turn() TO pg_monitor;

-- ---- internal: delayed standbys -----------------------------------------------------------------

CREATE FUNCTION quorum.get_late(OUT delay interval, OUT replayed_at timestamptz, OUT received_lsn pg_lsn,
	OUT stopped_by int4)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 1
AS 'MODULE_PATHNAME', 'pgq_get_late';
COMMENT ON FUNCTION quorum.get_late() IS
	'Internal: returns the delay and the replay state of this delayed standby, or no row on other members';
REVOKE ALL ON FUNCTION quorum.get_late() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_late() TO pg_monitor;

CREATE FUNCTION quorum.accidents(min_rows int8 DEFAULT 1000,
	OUT at timestamptz, OUT xid int8, OUT what text, OUT database oid, OUT tablespace oid, OUT filenode oid,
	OUT relation oid, OUT rows int8, OUT lsn pg_lsn)
RETURNS SETOF record
LANGUAGE C VOLATILE STRICT PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_accidents';
COMMENT ON FUNCTION quorum.accidents(int8) IS
	'Internal: lists the drops, truncations and bulk changes that this delayed standby has not replayed yet';
REVOKE ALL ON FUNCTION quorum.accidents(int8) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.accidents(int8) TO pg_monitor;

CREATE FUNCTION quorum.get_accidents_range(OUT begins timestamptz, OUT ends timestamptz) RETURNS record
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_accidents_range';
COMMENT ON FUNCTION quorum.get_accidents_range() IS
	'Internal: returns the period that this session''s last call of quorum.accidents() covered, or NULL if unknown';
REVOKE ALL ON FUNCTION quorum.get_accidents_range() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_accidents_range() TO pg_monitor;

CREATE FUNCTION quorum.get_tables_since(OUT database oid, OUT relation oid, OUT filenode oid,
	OUT schema oid, OUT name text, OUT kind text) RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 10
AS 'MODULE_PATHNAME', 'pgq_get_tables_since';
COMMENT ON FUNCTION quorum.get_tables_since() IS
	'Internal: returns the tables created or rewritten in the WAL that this session''s last call of '
	'quorum.accidents() read';
REVOKE ALL ON FUNCTION quorum.get_tables_since() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_tables_since() TO pg_monitor;

CREATE FUNCTION quorum.undo_point(before timestamptz, xid int8) RETURNS pg_lsn
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_undo_point';
COMMENT ON FUNCTION quorum.undo_point(timestamptz, int8) IS
	'Internal: returns the WAL location at which this delayed standby shows the data as they were before a time or '
	'transaction';
REVOKE ALL ON FUNCTION quorum.undo_point(timestamptz, int8) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.undo_point(timestamptz, int8) TO pg_monitor;

CREATE FUNCTION quorum.stop_replay(at pg_lsn) RETURNS bool
LANGUAGE C VOLATILE STRICT PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_stop_replay';
COMMENT ON FUNCTION quorum.stop_replay(pg_lsn) IS
	'Internal: lets this delayed standby replay up to a WAL location and stop there; returns true once it has arrived';
REVOKE ALL ON FUNCTION quorum.stop_replay(pg_lsn) FROM PUBLIC;

-- ---- internal: joining, rewinding and tablespaces -----------------------------------------------

CREATE FUNCTION quorum.get_configuration(
	OUT source text, OUT name text, OUT value text, OUT in_backup boolean)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_get_configuration';
COMMENT ON FUNCTION quorum.get_configuration() IS
	'Internal: returns the settings and access rules in this server''s files, for "pg_quorum join"';
REVOKE ALL ON FUNCTION quorum.get_configuration() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_configuration() TO pg_monitor;

CREATE FUNCTION quorum.get_wal_directory() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_get_wal_directory';
COMMENT ON FUNCTION quorum.get_wal_directory() IS
	'Internal: returns the location of this server''s WAL, or NULL if it is in the data directory';
REVOKE ALL ON FUNCTION quorum.get_wal_directory() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_wal_directory() TO pg_monitor;

-- In an encrypted cluster, the replication role has this function instead of pg_read_binary_file().
CREATE FUNCTION quorum.read_data_file(path text)
RETURNS bytea
LANGUAGE C STRICT VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgq_read_data_file';
COMMENT ON FUNCTION quorum.read_data_file(text) IS
	'Internal: reads a file for pg_rewind like pg_read_binary_file(), but only from PostgreSQL''s data files';
REVOKE ALL ON FUNCTION quorum.read_data_file(text) FROM PUBLIC;

CREATE FUNCTION quorum.read_data_file(path text, start bigint, length bigint, missing_ok boolean)
RETURNS bytea
LANGUAGE C STRICT VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgq_read_data_file';
COMMENT ON FUNCTION quorum.read_data_file(text, bigint, bigint, boolean) IS
	'Internal: reads a file for pg_rewind like pg_read_binary_file(), but only from PostgreSQL''s data files';
REVOKE ALL ON FUNCTION quorum.read_data_file(text, bigint, bigint, boolean) FROM PUBLIC;

-- The argument is sealed like that of settings_trial().
CREATE FUNCTION quorum.get_tablespace_problem(sealed text) RETURNS text
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgq_get_tablespace_problem';
COMMENT ON FUNCTION quorum.get_tablespace_problem(text) IS
	'Internal: returns why this server could not replay CREATE TABLESPACE with a location, or NULL if it could';
GRANT EXECUTE ON FUNCTION quorum.get_tablespace_problem(text) TO PUBLIC;

-- ---- internal: verifying data -------------------------------------------------------------------

-- Each function of this section also requires a superuser or the REPLICATION attribute.
CREATE FUNCTION quorum.relation_files() RETURNS TABLE (path text, blocks bigint)
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_relation_files';
COMMENT ON FUNCTION quorum.relation_files() IS
	'Internal: returns the path and the size in blocks of each permanent relation, in all databases';
REVOKE ALL ON FUNCTION quorum.relation_files() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.relation_files() TO pg_monitor;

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

CREATE FUNCTION quorum.report_invalid_wal(lsn pg_lsn) RETURNS boolean
LANGUAGE C STRICT VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_report_invalid_wal';
COMMENT ON FUNCTION quorum.report_invalid_wal(pg_lsn) IS
	'Internal: marks this leader as damaged and returns true if its WAL record at the location is invalid';
REVOKE ALL ON FUNCTION quorum.report_invalid_wal(pg_lsn) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.report_invalid_wal(pg_lsn) TO pg_monitor;

CREATE FUNCTION quorum.wal_barrier(OUT timeline bigint, OUT lsn pg_lsn)
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_wal_barrier';
COMMENT ON FUNCTION quorum.wal_barrier() IS
	'Internal: flushes the leader''s WAL and returns its end; on a standby, returns the replay location';
REVOKE ALL ON FUNCTION quorum.wal_barrier() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.wal_barrier() TO pg_monitor;

-- Give the default privileges back to the installing role.  This must be the last statement.
UPDATE pg_catalog.pg_default_acl SET defaclrole = quote_ident(current_user)::regrole WHERE defaclrole = 0;
