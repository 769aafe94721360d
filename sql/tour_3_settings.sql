-- Settings and pg_hba.conf rules are changed once, in a transaction on the leader, for all members.
BEGIN;
SELECT quorum.settings_set('work_mem', '32MB');
SELECT quorum.settings_set('max_files_per_process', '500', member => 'gamma');
SELECT quorum.hba_add('host shop app 10.0.0.0/24 scram-sha-256');
SELECT quorum.hba_add('host shop app 10.0.0.99/32 reject');
SELECT quorum.hba_move('host shop app 10.0.0.99/32 reject', before => 'host shop app 10.0.0.0/24 scram-sha-256');
COMMIT;

-- A rollback changes nothing, and an invalid or host-specific setting is refused.
BEGIN;
SELECT quorum.hba_remove('host shop app 10.0.0.99/32 reject');
ROLLBACK;
SELECT quorum.settings_set('work_mem', 'plenty');
SELECT quorum.settings_set('port', '5433');
CALL wait_until($$quorum.lag() = 0$$);

\connect 'dbname=sandbox host=127.0.0.4 target_session_attrs=any'
CALL wait_until($$bool_and(state <> 'differs') FROM (SELECT state FROM quorum.settings UNION SELECT state FROM quorum.hba) AS s$$);
SELECT name, value, member, state FROM quorum.settings ORDER BY name;
SELECT rule, state FROM quorum.hba ORDER BY place;

-- A rolling restart runs in the background.
\connect dbname=sandbox
SELECT quorum.restart('{gamma}');
CALL wait_until($$ended_at IS NOT NULL FROM quorum.restarts$$);
SELECT member, state FROM quorum.restarts;
SELECT quorum.restart_stop() AS canceled;

\connect 'dbname=sandbox host=127.0.0.4 target_session_attrs=any'
SELECT current_setting('work_mem') AS work_mem, current_setting('max_files_per_process') AS max_files_per_process;
