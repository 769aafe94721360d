-- Before maintenance of the network, pause automatic failover.  check() reports what needs attention.
SELECT quorum.pause('10 min') > now() AS paused;
CALL wait_until($$quorum.health() = 'degraded'$$);
SELECT severity, topic FROM quorum.check() WHERE topic = 'pause';
SELECT quorum.resume();
CALL wait_until($$quorum.health() = 'healthy'$$);

-- Before maintenance of the leader's host, switch over.  A session on beta stays open, and can then write.
INSERT INTO orders (item) VALUES ('pears');
\connect 'dbname=sandbox host=127.0.0.3 target_session_attrs=any'
SELECT term FROM quorum.status \gset
SELECT quorum.switchover('beta', timeout => '2 min');
INSERT INTO orders (item) VALUES ('plums');
SELECT item FROM orders ORDER BY id;

-- alpha restarts as a standby.
CALL wait_until($$quorum.health() = 'healthy' AND quorum.lag() = 0$$);
SELECT name, role FROM quorum.members ORDER BY name;
SELECT event, node FROM quorum.history WHERE event = 'leader_changed' AND term > :term;
SELECT quorum.forget_lost_slot('shop') AS slot_was_lost;

-- alpha has discarded no commit, and is undamaged.
\connect 'dbname=sandbox host=127.0.0.2 target_session_attrs=any'
SELECT item FROM orders ORDER BY id;
SELECT count(*) AS discarded FROM quorum.rollbacks, quorum.rollback_transactions(id) WHERE outcome = 'commit';
SELECT quorum.clear_damage() AS was_damaged;

-- While a leader is in contact, a manual failover only returns its name, and no standby can be forced to lead.
SELECT quorum.failover();
\set VERBOSITY terse
SELECT quorum.force('alpha');
