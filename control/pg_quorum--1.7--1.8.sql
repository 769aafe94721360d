/*
 * Update pg_quorum from 1.7 to 1.8.  Make each change in pg_quorum.sql too.
 *
 * Grants, and user-defined views on our objects, must survive the update:
 * - Change a function with CREATE OR REPLACE FUNCTION, which keeps its owner and grants.
 * - A new function needs a COMMENT, REVOKE ALL ... FROM PUBLIC, and its GRANT to pg_monitor, if any.
 * - Append a new column to a view with CREATE OR REPLACE VIEW, and compute it in a new function.
 *   Grant that function to PUBLIC, so that all readers of the view can execute it.
 * - Never grant to a user's role.  After a GRANT or REVOKE on an existing object, reset its initial
 *   privileges as below.
 * - Use neither DROP nor REVOKE ON ALL.
 *
 * No name may depend on the caller's search_path.  Views, defaults and BEGIN ATOMIC bodies are
 * resolved here; a function with a quoted body needs SET search_path = pg_catalog, pg_temp.
 *
 * This script must not change after its release.
 */

\echo Use "ALTER EXTENSION pg_quorum UPDATE TO '1.8'" to load this file. \quit

CREATE FUNCTION quorum.health() RETURNS text
LANGUAGE C VOLATILE PARALLEL RESTRICTED
AS 'MODULE_PATHNAME', 'pgq_cluster_health';
REVOKE ALL ON FUNCTION quorum.health() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.health() TO pg_monitor;

-- ---- initial privileges -------------------------------------------------------------------------

-- A GRANT or REVOKE in an extension script records the object's whole ACL in pg_init_privs, including
-- the changes of users.  pg_dump then omits those changes, and names roles that may have been dropped.
-- Record what CREATE EXTENSION grants instead.  The actual privileges do not change.  This statement
-- must follow the last GRANT and REVOKE.
WITH grants (grantee, names) AS (VALUES
	(0::oid, '{
		quorum, clock, get_learners, get_lease_length, get_next_leader, get_places, get_survival,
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
), objects (classid, objid, name, owner, kind, privilege) AS (
	SELECT tableoid, oid, proname, proowner, 'f', 'EXECUTE' FROM pg_proc
	UNION ALL SELECT tableoid, oid, relname, relowner, 'r', 'SELECT' FROM pg_class WHERE relkind IN ('r', 'v')
	UNION ALL SELECT tableoid, oid, nspname, nspowner, 'n', 'USAGE' FROM pg_namespace
), repaired AS (
	UPDATE pg_init_privs i
	SET initprivs = ARRAY(
		SELECT a FROM unnest(acldefault(o.kind::"char", o.owner)) a WHERE NOT a = makeaclitem(0, o.owner, 'EXECUTE', false)
		UNION ALL
		SELECT makeaclitem(g.grantee, o.owner, o.privilege, false) FROM grants g WHERE o.name = ANY (g.names))
	FROM objects o JOIN pg_depend d USING (classid, objid) JOIN pg_extension e ON e.tableoid = d.refclassid AND e.oid = d.refobjid
	WHERE e.extname = 'pg_quorum' AND d.deptype = 'e' AND i.classoid = o.classid AND i.objoid = o.objid AND i.objsubid = 0
	RETURNING o.classid, o.objid, o.owner
)
-- From PostgreSQL 17 on, each role in pg_init_privs has a dependency, which would prevent DROP ROLE.
DELETE FROM pg_shdepend s USING repaired r, pg_database b
WHERE b.datname = current_database() AND s.dbid = b.oid AND s.deptype = 'i'
	AND s.classid = r.classid AND s.objid = r.objid AND s.objsubid = 0 AND s.refobjid <> r.owner;

-- ---- descriptions -------------------------------------------------------------------------------

COMMENT ON SCHEMA quorum IS 'Views and functions of pg_quorum for monitoring and managing the cluster';
COMMENT ON FUNCTION quorum.is_leader() IS
	'Returns true if this server is the leader and accepts writes; false on any other server, including one outside a '
	'cluster';
COMMENT ON FUNCTION quorum.leader() IS
	'Returns the name of the leader, or NULL if no leader is known or this server is not a member of a cluster';
COMMENT ON FUNCTION quorum.health() IS
	'Returns the health of the cluster as seen from this member: healthy, degraded or down; NULL if this server is '
	'not an active member';
COMMENT ON FUNCTION quorum.lag(text) IS
	'Returns the replication lag of the named member or standby, in bytes, or NULL if unknown. The default is this '
	'server on a standby, and the slowest standby on a primary (in a cluster, the slowest voter)';
COMMENT ON FUNCTION quorum.lag_interval(text) IS
	'Returns the replication lag of the named member or standby as a time, or NULL if unknown. The default is this '
	'server on a standby, and the slowest standby on a primary (in a cluster, the slowest voter)';
COMMENT ON FUNCTION quorum.transaction() IS
	'Returns a token for the current transaction, to be passed to quorum.outcome() if the connection is lost during '
	'COMMIT';
COMMENT ON FUNCTION quorum.outcome(text) IS
	'Returns the status of the transaction with this token: committed, aborted or in progress; NULL if the '
	'transaction is too old';
COMMENT ON FUNCTION quorum.clock() IS
	'Returns a unique current time that never goes backwards, even across a failover. Leader only';
COMMENT ON FUNCTION quorum.library_version() IS 'Returns the release and the protocol version of the loaded library';
COMMENT ON FUNCTION quorum.check() IS
	'Checks this member, and whether a failover would succeed now. Returns one row per finding, with the severity ok, '
	'warning or error';
COMMENT ON FUNCTION quorum.bootstrap(interval) IS
	'Creates a cluster with this running primary as its only member, and returns the member ID';
COMMENT ON FUNCTION quorum.add_member(text, text, text, interval) IS
	'Adds a running standby or witness to the cluster, and returns its member ID. Leader only';
COMMENT ON FUNCTION quorum.remove_member(text, interval) IS
	'Removes a member other than the leader from the cluster, whether it is running or not. Leader only';
COMMENT ON FUNCTION quorum.switchover(text, interval) IS
	'Makes the target (NULL: the best voter) the leader, and returns its name. The former leader restarts as a '
	'standby';
COMMENT ON FUNCTION quorum.drill(text, bool) IS
	'Rehearses a failover with the fault switchover, kill or freeze, if quorum.allow_drills is on. Returns the name '
	'of the new leader after a switchover, otherwise NULL. Leader only';
COMMENT ON FUNCTION quorum.set_member_kind(text, text, interval) IS
	'Changes a voter into a read replica (kind learner), or a read replica into a voter. Leader only';
COMMENT ON FUNCTION quorum.set_member_address(text, text, interval) IS
	'Records the new address (host:port) of a member, which must match its setting quorum.address';
COMMENT ON FUNCTION quorum.survive(text, interval) IS
	'Sets the loss that the cluster must survive: zone or server. Raises an error if the current members could not '
	'survive it. Leader only';
COMMENT ON FUNCTION quorum.set_member_zone(text, text, interval) IS
	'Assigns a member to an availability zone; NULL removes the assignment. Leader only';
COMMENT ON FUNCTION quorum.set_member_site(text, text, interval) IS
	'Assigns a read replica, or all voters, to a site; NULL means the site of the voters. Leader only';
COMMENT ON FUNCTION quorum.set_member_preferred(text, bool, interval) IS
	'Sets whether a member is a preferred leader, to which the cluster switches back automatically. Leader only';
COMMENT ON FUNCTION quorum.pause(interval) IS
	'Pauses automatic failover for up to one day, and returns the time at which the pause will end. Leader only';
COMMENT ON FUNCTION quorum.resume() IS
	'Ends a pause of automatic failover. Call it on the leader, or on a standby if the leader has failed';
COMMENT ON FUNCTION quorum.failover(interval) IS
	'Starts an election on this standby while automatic failover is off, and returns the name of the new leader, '
	'which may be another member';
COMMENT ON FUNCTION quorum.clear_damage() IS
	'Removes the mark that this member is damaged, and returns true if the member was marked';
COMMENT ON FUNCTION quorum.forget_lost_slot(text) IS
	'Dismisses the report that a leader change lost this logical replication slot, and returns true if there was such '
	'a report. Leader only';
COMMENT ON FUNCTION quorum.force(text, interval) IS
	'Makes this standby the leader without a majority of the voters, at the risk of data loss and split brain. The '
	'argument confirm must be the name of this member';
COMMENT ON FUNCTION quorum.get_status() IS 'Internal: returns the rows of the view quorum.status';
COMMENT ON FUNCTION quorum.get_lease_length() IS 'Internal: returns the lease columns of the view quorum.status';
COMMENT ON FUNCTION quorum.get_survival() IS 'Internal: returns the zone columns of the view quorum.status';
COMMENT ON FUNCTION quorum.get_next_leader() IS
	'Internal: returns the columns of the view quorum.status that describe the next leader';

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

COMMENT ON FUNCTION quorum.get_members() IS 'Internal: returns the rows of the view quorum.members';
COMMENT ON FUNCTION quorum.get_places() IS
	'Internal: returns the zone, site, preferred and upstream columns of the view quorum.members';
COMMENT ON FUNCTION quorum.get_learners() IS
	'Internal: returns the age of the data on delayed standbys, and the kind that a joining member will have';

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

COMMENT ON FUNCTION quorum.get_stream(text, text, text) IS
	'Internal: returns the member and the state of an outgoing stream, for the view quorum.replication';
COMMENT ON FUNCTION quorum.get_upstream() IS
	'Internal: returns the state of the incoming stream, for the view quorum.replication';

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

COMMENT ON FUNCTION quorum.get_history() IS 'Internal: returns the rows of the view quorum.history';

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

COMMENT ON FUNCTION quorum.get_sites() IS 'Internal: returns the rows of the view quorum.sites';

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

COMMENT ON FUNCTION quorum.get_rollbacks() IS 'Internal: returns the rows of the view quorum.rollbacks';
COMMENT ON FUNCTION quorum.relation_of(oid, oid, oid) IS
	'Internal: returns the name of a relation file, or tablespace/database/filenode if the current database has no '
	'such relation';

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

COMMENT ON FUNCTION quorum.get_rollback_transactions(text) IS
	'Internal: returns the rows of quorum.rollback_transactions(), with relations as numbers';
COMMENT ON FUNCTION quorum.rollback_transactions(text) IS
	'For an id in quorum.rollbacks, returns one row per discarded transaction and relation, with the outcome (commit, '
	'rollback, prepare or unfinished) and the numbers of changed rows';
COMMENT ON FUNCTION quorum.get_transport() IS 'Internal: returns the rows of the view quorum.transport';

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

COMMENT ON FUNCTION quorum.get_proxied_sessions() IS 'Internal: returns the rows of the view quorum.proxied_sessions';

COMMENT ON VIEW quorum.proxied_sessions IS 'One row per session that another member forwards to this server';
COMMENT ON COLUMN quorum.proxied_sessions.pid IS 'Process ID of the backend on this server';
COMMENT ON COLUMN quorum.proxied_sessions.member IS 'Name of the member that forwards the session';
COMMENT ON COLUMN quorum.proxied_sessions.member_pid IS 'Process ID of the backend on the forwarding member';
COMMENT ON COLUMN quorum.proxied_sessions.client_host IS 'Address of the client, or [local] for a Unix-domain socket';
COMMENT ON COLUMN quorum.proxied_sessions.client_port IS 'TCP port of the client, or NULL for a Unix-domain socket';
COMMENT ON COLUMN quorum.proxied_sessions.client_ssl IS
	'True if the client''s connection to the forwarding member uses TLS';

COMMENT ON FUNCTION quorum.skip_loaded() IS
	'Internal: trigger that ignores cluster-wide configuration which a dump or subscription brings from another '
	'cluster';

COMMENT ON TABLE quorum.setting_values IS 'Internal: stores the cluster-wide settings; use the view quorum.settings';
COMMENT ON COLUMN quorum.setting_values.name IS 'Name of the setting';
COMMENT ON COLUMN quorum.setting_values.member IS
	'Member to which the value applies, or an empty string for all members without a value of their own';
COMMENT ON COLUMN quorum.setting_values.version IS 'Number of times that the value has been set';
COMMENT ON COLUMN quorum.setting_values.value IS 'Value of the setting, as in postgresql.conf';
COMMENT ON COLUMN quorum.setting_values.changed_at IS 'Time of the last change';
COMMENT ON COLUMN quorum.setting_values.changed_by IS 'Role that made the last change';

COMMENT ON FUNCTION quorum.get_setting_state(text, text) IS
	'Internal: returns the state column of the view quorum.settings';

COMMENT ON VIEW quorum.settings IS 'One row per cluster-wide setting, and one per member-specific value';
COMMENT ON COLUMN quorum.settings.name IS 'Name of the setting';
COMMENT ON COLUMN quorum.settings.member IS
	'Member to which the value applies, or NULL for all members without a value of their own';
COMMENT ON COLUMN quorum.settings.value IS 'Value of the setting, as in postgresql.conf';
COMMENT ON COLUMN quorum.settings.state IS
	'State on this server: applied, needs restart, or differs (its configuration files have another value); NULL if '
	'the row does not apply here';
COMMENT ON COLUMN quorum.settings.changed_at IS 'Time of the last change';
COMMENT ON COLUMN quorum.settings.changed_by IS 'Role that made the last change';

COMMENT ON TABLE quorum.hba_rules IS 'Internal: stores the cluster-wide access rules; use the view quorum.hba';
COMMENT ON COLUMN quorum.hba_rules.place IS 'Position of the rule; lower numbers are tried first';
COMMENT ON COLUMN quorum.hba_rules.rule IS 'Text of the rule, as a line of pg_hba.conf';
COMMENT ON COLUMN quorum.hba_rules.added_at IS 'Time at which the rule was added';
COMMENT ON COLUMN quorum.hba_rules.added_by IS 'Role that added the rule';

COMMENT ON FUNCTION quorum.get_hba_state(text) IS 'Internal: returns the state column of the view quorum.hba';

COMMENT ON VIEW quorum.hba IS 'One row per cluster-wide access rule in pg_hba.conf';
COMMENT ON COLUMN quorum.hba.place IS 'Position among the cluster-wide rules; lower numbers are tried first';
COMMENT ON COLUMN quorum.hba.rule IS 'Text of the rule, as a line of pg_hba.conf';
COMMENT ON COLUMN quorum.hba.state IS 'State on this server: applied, or differs (its pg_hba.conf lacks the rule)';
COMMENT ON COLUMN quorum.hba.added_at IS 'Time at which the rule was added';
COMMENT ON COLUMN quorum.hba.added_by IS 'Role that added the rule';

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

COMMENT ON FUNCTION quorum.acquire(text, interval, text, interval) IS
	'Acquires an application lock for the time ttl, and returns its token, or NULL if the lock is still taken after '
	'the time wait. Leader only';
COMMENT ON FUNCTION quorum.renew(text, int8) IS
	'Extends an application lock by its time to live. Returns false if the lock has expired or was released. Leader '
	'only';
COMMENT ON FUNCTION quorum.release(text, int8) IS
	'Releases an application lock. Returns false if the token is outdated. Leader only';
COMMENT ON FUNCTION quorum.assert_lease(text, int8) IS
	'Makes the current transaction fail unless the application lock is held with this token until the commit. Leader '
	'only';
COMMENT ON FUNCTION quorum.take_replicated() IS
	'Internal: trigger that protects this cluster''s application locks and configuration values when a subscription '
	'brings those of another cluster';

COMMENT ON TABLE quorum.lease_tokens IS
	'Internal: stores the newest token of each application lock; use the view quorum.leases';
COMMENT ON COLUMN quorum.lease_tokens.name IS 'Name of the application lock';
COMMENT ON COLUMN quorum.lease_tokens.token IS 'Newest token of the lock';
COMMENT ON COLUMN quorum.lease_tokens.holder IS 'Description of the holder, or NULL if the lock was released';
COMMENT ON COLUMN quorum.lease_tokens.ttl IS 'Time for which the lock remains valid without a renewal';
COMMENT ON COLUMN quorum.lease_tokens.since IS 'Time at which the lock was acquired or released';

COMMENT ON FUNCTION quorum.get_lease(text, int8, interval) IS
	'Internal: returns the columns until and waiting of the view quorum.leases';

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

COMMENT ON TABLE quorum.config_values IS
	'Internal: stores the values of quorum.config_set(); use the view quorum.config';
COMMENT ON COLUMN quorum.config_values.key IS 'Configuration key';
COMMENT ON COLUMN quorum.config_values.value IS 'Current value, or NULL if the key was removed';
COMMENT ON COLUMN quorum.config_values.version IS 'Version number, which increases with each change';
COMMENT ON COLUMN quorum.config_values.changed_at IS 'Time of the last change';
COMMENT ON COLUMN quorum.config_values.changed_by IS 'Role that made the last change';

COMMENT ON VIEW quorum.config IS 'One row per key of the application configuration that quorum.config_set() stores';
COMMENT ON COLUMN quorum.config.key IS 'Configuration key';
COMMENT ON COLUMN quorum.config.value IS 'Current value of the key';
COMMENT ON COLUMN quorum.config.version IS
	'Version number, which increases with each change; can be passed to quorum.config_set() as if_version';
COMMENT ON COLUMN quorum.config.changed_at IS 'Time of the last change';
COMMENT ON COLUMN quorum.config.changed_by IS 'Role that made the last change';

COMMENT ON FUNCTION quorum.check_name(text) IS
	'Internal: returns the name, or raises an error if quorum.name_prefix does not allow it';
COMMENT ON FUNCTION quorum.check_value(text) IS
	'Internal: returns the value, or raises an error if it is too long for quorum.config';
COMMENT ON FUNCTION quorum.config_set(text, text, int8) IS
	'Stores a value in quorum.config (NULL removes the key), and returns its new version, or NULL if if_version is '
	'not the current version. Leader only';
COMMENT ON FUNCTION quorum.forget(interval) IS
	'Deletes unused application lock names and removed configuration keys of at least this age, and returns their '
	'number. Leader only';
COMMENT ON FUNCTION quorum.get_findings() IS 'Internal: returns the findings of quorum.check() that need no query';
COMMENT ON FUNCTION quorum.get_addresses(text) IS
	'Internal: returns the IP addresses of a host, or NULL if this server cannot resolve its name';
COMMENT ON FUNCTION quorum.get_stream_role() IS
	'Internal: returns the role that this member uses for replication connections';
COMMENT ON FUNCTION quorum.settings_set(text, text, text) IS
	'Internal: changes a cluster-wide setting for "pg_quorum settings"; a NULL value removes the setting, and a NULL '
	'member means all members';
COMMENT ON FUNCTION quorum.settings_try(text[], text[]) IS
	'Internal: raises an error if this server could not start with these settings';
COMMENT ON FUNCTION quorum.settings_trial(text) IS
	'Internal: applies the leader''s proposed settings and access rules as a test, until this session ends';
COMMENT ON FUNCTION quorum.hba_add(text) IS 'Internal: adds a cluster-wide access rule for "pg_quorum hba"';
COMMENT ON FUNCTION quorum.hba_remove(text) IS 'Internal: removes a cluster-wide access rule for "pg_quorum hba"';
COMMENT ON FUNCTION quorum.hba_move(text, text) IS
	'Internal: moves a cluster-wide access rule directly before another one, or to the end if that is NULL';
COMMENT ON FUNCTION quorum.hba_try(text) IS 'Internal: raises an error if this server could not use the access rule';
COMMENT ON FUNCTION quorum.get_hidden_hba_rules() IS
	'Internal: returns the cluster-wide access rules that an earlier line of this server''s pg_hba.conf hides';
COMMENT ON FUNCTION quorum.restart(text[], interval) IS
	'Internal: starts a rolling restart of these members (NULL: all) for "pg_quorum restart"';
COMMENT ON FUNCTION quorum.restart_stop() IS
	'Internal: stops a rolling restart after the current member, and returns the number of skipped members';
COMMENT ON FUNCTION quorum.get_restart_reason() IS
	'Internal: returns the changes that require a restart of this server, or NULL if there are none';
COMMENT ON FUNCTION quorum.get_restart_turns() IS
	'Internal: returns the members that a rolling restart is restarting now';
COMMENT ON FUNCTION quorum.get_restart_plan() IS
	'Internal: returns the progress of the rolling restart in this database, or no row if none is running';

COMMENT ON TABLE quorum.rotation IS 'Internal: stores the state of a secret rotation; empty if none is in progress';
COMMENT ON COLUMN quorum.rotation.one IS 'Always true; limits the table to one row';
COMMENT ON COLUMN quorum.rotation.value IS
	'Current step and fingerprint of the new secret; in an unencrypted cluster, the new credentials, encrypted with '
	'the current secret';
COMMENT ON COLUMN quorum.rotation.changed_at IS 'Time at which the current step began';

COMMENT ON FUNCTION quorum.rotate(int4) IS
	'Internal: performs a step of "pg_quorum rotate": 1 accepts the new secret, 2 uses it, 3 revokes the old one, 4 '
	'finishes';
COMMENT ON FUNCTION quorum.rotate_to(text) IS
	'Internal: begins a rotation to the given secret; returns false if that secret is already in use';
COMMENT ON FUNCTION quorum.get_rotation_step() IS
	'Internal: returns the step of the secret rotation that this member has completed, or NULL if none is in progress';
COMMENT ON FUNCTION quorum.deliver_secret() IS
	'Internal: sends the new secret to the members, and returns those that have not confirmed the current step, or '
	'NULL if all have';
COMMENT ON FUNCTION quorum.encrypt() IS
	'Internal: begins the rotation for "pg_quorum encrypt"; returns false if the cluster is already encrypted';
COMMENT ON FUNCTION quorum.is_encrypted() IS 'Internal: returns true if this server uses TLS on the quorum port';
COMMENT ON FUNCTION quorum.takeover(text, interval) IS
	'Internal: makes this server the leader, and the members of its site voters, after the loss of the leader''s '
	'site; commits may be lost';
COMMENT ON FUNCTION quorum.check_takeover(text) IS
	'Internal: estimates the data loss of quorum.takeover(), and lists the voters that respond';
COMMENT ON FUNCTION quorum.takeover_vote(text, bool, interval) IS
	'Internal: grants or removes a member''s vote during a planned site takeover';
COMMENT ON FUNCTION quorum.demote_cluster(int8, interval) IS
	'Internal: makes this cluster read-only in the cutover of a major upgrade';
COMMENT ON FUNCTION quorum.promote_cluster(int8, interval) IS
	'Internal: makes this cluster writable after the other one was demoted with the same cutover number (turn)';
COMMENT ON FUNCTION quorum.decline_turn(int8, interval) IS
	'Internal: keeps this cluster read-only, and rejects all cutovers up to this number';
COMMENT ON FUNCTION quorum.expect_clients() IS
	'Internal: makes new sessions wait for an imminent cutover, for at most five seconds';
COMMENT ON FUNCTION quorum.get_turn() IS
	'Internal: returns whether this cluster is the read-only side of a major upgrade, and the latest cutover number';
COMMENT ON FUNCTION quorum.get_late() IS
	'Internal: returns the delay and the replay state of this delayed standby, or no row on other members';
COMMENT ON FUNCTION quorum.accidents(int8) IS
	'Internal: lists the drops, truncations and bulk changes that this delayed standby has not replayed yet';
COMMENT ON FUNCTION quorum.get_accidents_range() IS
	'Internal: returns the period that this session''s last call of quorum.accidents() covered, or NULL if unknown';
COMMENT ON FUNCTION quorum.get_tables_since() IS
	'Internal: returns the tables created or rewritten in the WAL that this session''s last call of '
	'quorum.accidents() read';
COMMENT ON FUNCTION quorum.undo_point(timestamptz, int8) IS
	'Internal: returns the WAL location at which this delayed standby shows the data as they were before a time or '
	'transaction';
COMMENT ON FUNCTION quorum.stop_replay(pg_lsn) IS
	'Internal: lets this delayed standby replay up to a WAL location and stop there; returns true once it has arrived';
COMMENT ON FUNCTION quorum.get_configuration() IS
	'Internal: returns the settings and access rules in this server''s files, for "pg_quorum join"';
COMMENT ON FUNCTION quorum.get_wal_directory() IS
	'Internal: returns the location of this server''s WAL, or NULL if it is in the data directory';
COMMENT ON FUNCTION quorum.read_data_file(text) IS
	'Internal: reads a file for pg_rewind like pg_read_binary_file(), but only from PostgreSQL''s data files';
COMMENT ON FUNCTION quorum.read_data_file(text, bigint, bigint, boolean) IS
	'Internal: reads a file for pg_rewind like pg_read_binary_file(), but only from PostgreSQL''s data files';
COMMENT ON FUNCTION quorum.get_tablespace_problem(text) IS
	'Internal: returns why this server could not replay CREATE TABLESPACE with a location, or NULL if it could';
COMMENT ON FUNCTION quorum.relation_files() IS
	'Internal: returns the path and the size in blocks of each permanent relation, in all databases';
COMMENT ON FUNCTION quorum.empty_pages(text, bigint, bigint) IS
	'Internal: returns the runs of uninitialized or missing pages in a range of a relation file';
COMMENT ON FUNCTION quorum.first_written_page(text, bigint, bigint, pg_lsn) IS
	'Internal: returns the first valid page in a range of a relation file that was not modified after a WAL location, '
	'or NULL if there is none';
COMMENT ON FUNCTION quorum.report_lost_page(text, bigint) IS
	'Internal: marks this member as damaged and returns true if the page is uninitialized or missing';
COMMENT ON FUNCTION quorum.report_invalid_wal(pg_lsn) IS
	'Internal: marks this leader as damaged and returns true if its WAL record at the location is invalid';
COMMENT ON FUNCTION quorum.wal_barrier() IS
	'Internal: flushes the leader''s WAL and returns its end; on a standby, returns the replay location';
