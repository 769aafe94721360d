-- Names that one session at a time holds, and watched configuration, on the cluster of one that 06 has made.
SET client_min_messages = warning;
CREATE EXTENSION IF NOT EXISTS pg_quorum;
RESET client_min_messages;

-- One holder at a time; tokens grow.
SELECT quorum.acquire('feed', ttl => '1 min', holder => 'a') AS a \gset
SELECT :a > 0 AS has_token, quorum.acquire('feed') AS somebody_else;
SELECT quorum.renew('feed', :a), quorum.renew('feed', :a + 1) AS wrong_token, quorum.renew('other', 1) AS never_held;
SELECT name, holder, token = :a AS same_token, ttl, since <= now() AS since_then,
	until - now() BETWEEN '55 s' AND '65 s' AS until_then, waiting
FROM quorum.leases;
SELECT quorum.release('feed', :a + 1) AS wrong_token, quorum.release('feed', :a) AS given_back;
SELECT quorum.release('feed', :a) AS twice, quorum.renew('feed', :a) AS renewed;
SELECT count(*) FROM quorum.leases;
SELECT quorum.acquire('feed', holder => 'b') AS b \gset
SELECT :b > :a AS token_grows;

-- A token from a later time than this clock tells, such as one of a leader whose clock was ahead.
UPDATE quorum.lease_tokens SET token = 8000000000000000000, holder = NULL WHERE name = 'feed';
SELECT quorum.acquire('feed');

-- A renewal writes nothing.
SELECT quorum.acquire('cheap') AS c \gset
BEGIN;
SELECT quorum.renew('cheap', :c);
SELECT pg_current_xact_id_if_assigned() AS wrote;
COMMIT;

-- A lease that nobody renews ends, also for who waits for it.
SELECT quorum.acquire('short', ttl => '200 ms') AS s \gset
SELECT quorum.acquire('short', wait => '1 min') > :s AS after_its_end;

-- A call that fails changes nothing: who could not give a name back still holds it, and for as long ...
SELECT quorum.acquire('kept', ttl => '1 hour') AS k \gset
SELECT until AS kept_until FROM quorum.leases WHERE name = 'kept' \gset
SELECT quorum.release('kept', :k), quorum.release('other', NULL);
SELECT until > :'kept_until'::timestamptz - interval '0.5 s' AS as_long_as_before FROM quorum.leases WHERE name = 'kept';
SELECT quorum.acquire('kept') AS somebody_else, quorum.release('kept', :k) AS given_back;

-- ... and whose acquire() failed takes none of the 16384 places.
\set VERBOSITY terse
SELECT count(quorum.acquire('a' || n, ttl => '7 days')) / 0 FROM generate_series(1, 4000) n;
SELECT count(quorum.acquire('b' || n, ttl => '7 days')) / 0 FROM generate_series(1, 4000) n;
SELECT count(quorum.acquire('c' || n, ttl => '7 days')) / 0 FROM generate_series(1, 4000) n;
SELECT count(quorum.acquire('d' || n, ttl => '7 days')) / 0 FROM generate_series(1, 4000) n;
SELECT count(quorum.acquire('e' || n, ttl => '7 days')) / 0 FROM generate_series(1, 4000) n;
\set VERBOSITY default

-- A transaction commits only while its lease is held.
CREATE TABLE written (i int);
SELECT quorum.acquire('writer', ttl => '1 min') AS w \gset
BEGIN;
INSERT INTO written VALUES (1);
SELECT quorum.assert_lease('writer', :w);
COMMIT;
BEGIN;
\set VERBOSITY sqlstate
SELECT quorum.assert_lease('writer', :w - 1);
\set VERBOSITY default
COMMIT;
BEGIN;
SELECT quorum.assert_lease('writer', :w);
PREPARE TRANSACTION 'asserted';
SELECT quorum.acquire('brief', ttl => '1 s') AS t \gset
BEGIN ISOLATION LEVEL SERIALIZABLE;
INSERT INTO written VALUES (2);
SELECT quorum.assert_lease('brief', :t);
SELECT pg_sleep(1.1);
\set VERBOSITY sqlstate
COMMIT;
\set VERBOSITY default
SELECT * FROM written;
DROP TABLE written;

-- What a call can get wrong.
SELECT quorum.acquire('');
SELECT quorum.acquire(repeat('x', 201));
SELECT quorum.acquire('x', ttl => '0');
SELECT quorum.acquire('x', ttl => '1 month');
SELECT quorum.acquire('x', wait => '2 hours');
SELECT quorum.renew('x', NULL);
SELECT quorum.acquire('long', holder => repeat('é', 1000)) > 0 AS has_token;
SELECT octet_length(holder) FROM quorum.leases WHERE name = 'long';
BEGIN;
SELECT quorum.acquire('x');
ROLLBACK;

-- Configuration: versions grow, also over a removal; a change that comes too late changes nothing.
SELECT quorum.config_set('pool.size', '10') AS first;
SELECT quorum.config_set('pool.size', '20', if_version => 1) AS changed, quorum.config_set('pool.size', '30', if_version => 1) AS too_late;
SELECT quorum.config_set('pool.size', '0', if_version => 0) AS is_there, quorum.config_set('none', '0', if_version => 7) AS is_not_there;
SELECT key, value, version, changed_at <= now() AS changed, changed_by = session_user AS by_me FROM quorum.config;
SELECT quorum.config_set('pool.size', NULL) AS removed;
SELECT count(*) FROM quorum.config;
SELECT quorum.config_set('pool.size', '5', if_version => 0) AS made_anew;
\set VERBOSITY terse
SELECT quorum.config_set('large', repeat('x', 1024 * 1024 + 1));
\set VERBOSITY default

-- What was not used for long can be forgotten: no lease that is held, and no version comes twice.
SELECT quorum.config_set('old', 'x') AS first, quorum.config_set('old', NULL) AS removed;
SELECT quorum.acquire('old.held', ttl => '1 hour') AS h \gset
SELECT quorum.acquire('old.given_back') AS g \gset
SELECT quorum.release('old.given_back', :g);
SELECT quorum.forget() AS too_young;
UPDATE quorum.config_values SET changed_at = now() - interval '40 days' WHERE key IN ('old', 'pool.size');
UPDATE quorum.lease_tokens SET since = now() - interval '40 days' WHERE name LIKE 'old.%';
SELECT quorum.forget() AS forgotten;
SELECT name FROM quorum.lease_tokens WHERE name LIKE 'old.%';
SELECT key FROM quorum.config ORDER BY key;
SELECT quorum.config_set('old', 'y', if_version => 1) AS of_another_life, quorum.config_set('old', 'y') AS higher;
SELECT quorum.acquire('old.given_back') > :g AS token_grows, quorum.release('old.held', :h) AS still_held;

-- An ordinary role needs to be granted them, and can be kept to names with a prefix.
CREATE ROLE regress_quorum_app;
SET ROLE regress_quorum_app;
SELECT quorum.acquire('app.job');
RESET ROLE;
GRANT USAGE ON SCHEMA quorum TO regress_quorum_app;
GRANT EXECUTE ON FUNCTION quorum.acquire, quorum.renew, quorum.release, quorum.assert_lease, quorum.config_set TO regress_quorum_app;
SET quorum.name_prefix = 'app.';
SET ROLE regress_quorum_app;
SELECT quorum.acquire('app.job') > 0 AS has_token;
SELECT quorum.acquire('job');
SELECT quorum.config_set('app.size', '1');
SELECT quorum.config_set('size', '1');
SET quorum.name_prefix = '';
SELECT * FROM quorum.leases;
SELECT * FROM quorum.lease_tokens;
RESET ROLE;

-- The views show only the names with the prefix, even to a function that tells what it is given.
GRANT SELECT ON quorum.leases, quorum.config TO regress_quorum_app;
GRANT EXECUTE ON FUNCTION quorum.get_lease TO regress_quorum_app;
SET ROLE regress_quorum_app;
CREATE FUNCTION pg_temp.tell(name text) RETURNS boolean LANGUAGE plpgsql COST 0.001
AS $$ BEGIN RAISE NOTICE '%', name; RETURN true; END $$;
SELECT name FROM quorum.leases WHERE pg_temp.tell(name);
SELECT key FROM quorum.config WHERE pg_temp.tell(key);
RESET ROLE;

-- A lock that the view hides is still held.
UPDATE quorum.lease_tokens SET since = now() - interval '40 days' WHERE name = 'old.given_back';
SELECT quorum.forget() AS forgotten;
RESET quorum.name_prefix;
DROP OWNED BY regress_quorum_app;
DROP ROLE regress_quorum_app;
