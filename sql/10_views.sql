-- The views and the lag functions agree with each other and with PostgreSQL's own statistics.
-- The output is the same on every primary: with or without the preload, a cluster or standbys.
SET client_min_messages = warning;
CREATE EXTENSION IF NOT EXISTS pg_quorum;
RESET client_min_messages;

-- A live server changes between two readings, so a comparison is repeated for a while before it fails.
CREATE FUNCTION pg_temp.holds(comparison text) RETURNS bool LANGUAGE plpgsql AS
$$DECLARE
	result bool;
BEGIN
	FOR attempt IN 1 .. 100 LOOP
		EXECUTE 'SELECT ' || comparison INTO STRICT result;
		EXIT WHEN result;
		PERFORM pg_sleep(0.1), pg_stat_clear_snapshot();
	END LOOP;
	RETURN result;
END$$;
CREATE FUNCTION pg_temp.sqlstate_of(statement text) RETURNS text LANGUAGE plpgsql AS
$$BEGIN
	EXECUTE statement;
	RETURN '00000';
EXCEPTION WHEN OTHERS THEN
	RETURN SQLSTATE;
END$$;

-- quorum.status has one row, which describes this server.
SELECT phase, timeline = ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int8 AS timeline_is_current,
	(membership = 'not preloaded') = (current_setting('shared_preload_libraries') NOT LIKE '%pg\_quorum%') AS knows_preload
FROM quorum.status;
SELECT pg_temp.holds($$quorum.is_leader() = (membership = 'member') AND quorum.leader() IS NOT DISTINCT FROM leader
	AND leader IS NOT DISTINCT FROM CASE WHEN membership = 'member' THEN node_name END FROM quorum.status$$) AS leads_if_member;
SELECT pg_temp.holds($$(quorum.health() IS NULL) = (membership <> 'member') FROM quorum.status$$) AS health_if_member;

-- Its function returns the columns that the caller names, and checks their types.
SELECT * FROM quorum.get_status_columns() AS s (of_a_later_release int4, phase text);
SELECT pg_temp.sqlstate_of('SELECT * FROM quorum.get_status_columns() AS s (timeline text)') AS wrong_type,
	pg_temp.sqlstate_of('SELECT quorum.get_status_columns()') AS no_columns;

-- quorum.members is empty outside a cluster.  In a cluster, it has the voters, and this server as a leader without lag.
SELECT pg_temp.holds($$coalesce(voters, 0) = (SELECT count(*) FROM quorum.members WHERE kind <> 'learner')
	FROM quorum.status$$) AS has_voters;
SELECT pg_temp.holds($$
	ARRAY(SELECT (name, role, pg_port, lag_bytes, lag_interval, quorum.lag(name), quorum.lag_interval(name))::text
		FROM quorum.members WHERE is_self) =
	ARRAY(SELECT (node_name, 'leader', current_setting('port'), 0, interval '0', 0, interval '0')::text
		FROM quorum.status WHERE membership = 'member')$$) AS has_self;

-- quorum.replication has the streams of pg_stat_replication.
SELECT pg_temp.holds($$ARRAY(SELECT (direction, pid, state)::text FROM quorum.replication ORDER BY pid) =
	ARRAY(SELECT ('to', pid, state)::text FROM pg_stat_replication ORDER BY pid)$$) AS has_streams;

-- The lag of a standby lies between two measurements, one taken before it and one after it.
CREATE FUNCTION pg_temp.lag_is_bounded(expression text, standbys text) RETURNS bool LANGUAGE plpgsql AS
$$DECLARE
	slowest text := 'SELECT min(replay_lsn) FROM pg_stat_replication WHERE ' || standbys;
	end_before pg_lsn := pg_current_wal_flush_lsn();
	replay_before pg_lsn;
	replay_after pg_lsn;
	lag int8;
BEGIN
	EXECUTE slowest INTO replay_before;
	EXECUTE 'SELECT ' || expression INTO lag;
	EXECUTE slowest INTO replay_after;
	RETURN CASE WHEN replay_before IS NULL THEN lag IS NULL
		ELSE lag BETWEEN greatest(end_before - replay_after, 0) AND pg_current_wal_insert_lsn() - replay_before END;
END$$;
SELECT pg_temp.holds($$bool_and(pg_temp.lag_is_bounded(
		format('replay_lag_bytes FROM quorum.replication WHERE pid = %s', pid), 'pid = ' || pid) IS TRUE) IS NOT FALSE
	FROM pg_stat_replication$$) AS lag_of_streams;

-- Outside a cluster, lag() is that of the slowest connected standby, and NULL without one.  In a cluster, only other voters can add to it.
SELECT pg_temp.holds($$CASE WHEN membership <> 'member' THEN pg_temp.lag_is_bounded('quorum.lag()', 'true')
	ELSE (SELECT coalesce(quorum.lag(), 0) = 0 OR count(*) > 0 FROM quorum.members WHERE kind = 'voter' AND NOT is_self) END
	FROM quorum.status$$) AS lag_of_slowest;
SELECT pg_temp.holds($$bool_and(pg_temp.lag_is_bounded(
		format('quorum.lag(%L)', application_name), format('application_name = %L', application_name)) IS TRUE) IS NOT FALSE
	FROM pg_stat_replication, quorum.status WHERE replay_lsn IS NOT NULL AND membership <> 'member'$$) AS lag_by_name;
SELECT coalesce(quorum.lag() >= 0, true) AS bytes_not_negative, coalesce(quorum.lag_interval() >= '0', true) AS time_not_negative;
SELECT pg_temp.holds($$quorum.lag_interval() IS NULL OR EXISTS (SELECT FROM pg_stat_replication)
	OR membership = 'member' FROM quorum.status$$) AS no_time_without_standbys;
SELECT pg_temp.sqlstate_of($$SELECT quorum.lag('regress: no such standby')$$) AS lag,
	pg_temp.sqlstate_of($$SELECT quorum.lag_interval('regress: no such standby')$$) AS lag_interval;

-- pg_monitor can read every view except quorum.config.  Any role can ask for the leader and the lag, but not for the lag of a named member.
BEGIN;
SET LOCAL ROLE pg_monitor;
WITH views AS MATERIALIZED (SELECT relname FROM pg_class WHERE relnamespace = 'quorum'::regnamespace AND relkind = 'v')
SELECT relname AS unreadable FROM views WHERE pg_temp.sqlstate_of(format('SELECT * FROM quorum.%I', relname)) <> '00000';
RESET ROLE;
CREATE ROLE regress_quorum_nobody;
SET LOCAL ROLE regress_quorum_nobody;
SELECT expression, pg_temp.sqlstate_of('SELECT ' || expression) FROM (VALUES
	('quorum.leader()'), ('quorum.is_leader()'), ('quorum.lag()'), ('quorum.lag(''n1'')'), ('* FROM quorum.members')) AS v(expression);
ROLLBACK;
