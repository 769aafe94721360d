-- Replication lag grows while a standby does not replay its WAL, and then returns to 0.
CREATE TABLE bulk (filler text);
CALL wait_until($$quorum.lag() = 0$$);

\connect 'dbname=sandbox host=127.0.0.4 target_session_attrs=any'
SELECT pg_wal_replay_pause();
CALL wait_until($$pg_get_wal_replay_pause_state() = 'paused'$$);

-- Each INSERT writes over 100 kB of WAL.  lag() without a name is that of the slowest standby.
\connect dbname=sandbox
INSERT INTO bulk SELECT repeat('x', 1000) FROM generate_series(1, 100);
SELECT quorum.lag('gamma') > 100000 AS gamma_lags, quorum.lag() > 100000 AS slowest_lags;
CALL wait_until($$quorum.lag_interval('gamma') > '0'$$);
SELECT quorum.lag_interval('gamma') AS earlier \gset

INSERT INTO bulk SELECT repeat('x', 1000) FROM generate_series(1, 100);
SELECT quorum.lag('gamma') > 200000 AS bytes_have_grown;
CALL wait_until(format($$quorum.lag_interval('gamma') > %L$$, :'earlier'));

-- gamma still receives and flushes the WAL, and beta is up to date.
CALL wait_until($$flush_lag_bytes = 0 AND replay_lag_bytes > 200000 FROM quorum.replication WHERE node = 'gamma'$$);
CALL wait_until($$lag_bytes = 0 AND lag_interval = '0' FROM quorum.members WHERE name = 'beta'$$);

-- gamma knows its own lag.
\connect 'dbname=sandbox host=127.0.0.4 target_session_attrs=any'
CALL wait_until($$quorum.lag() > 200000$$);
SELECT count(*) FROM bulk;

SELECT pg_wal_replay_resume();
CALL wait_until($$quorum.lag() = 0 AND quorum.lag_interval() = '0'$$);
\connect dbname=sandbox
CALL wait_until($$bool_and(lag_bytes = 0 AND lag_interval = '0') FROM quorum.members$$);

-- When the leader reports no lag, gamma shows every commit.
\connect 'dbname=sandbox host=127.0.0.4 target_session_attrs=any'
SELECT count(*) FROM bulk;
