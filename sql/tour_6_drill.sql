-- A drill kills the leader, beta.  No acknowledged commit is lost.
BEGIN;
SELECT quorum.transaction() AS token \gset
INSERT INTO orders (item) VALUES ('cherries');
COMMIT;
SELECT term, quorum.clock() AS earlier FROM quorum.status \gset

-- A dry run fails unless another member could take over.
CALL wait_until($$quorum.health() = 'healthy' AND quorum.lag() = 0$$);
SELECT quorum.drill('kill', dry_run => true);

-- psql exits with 2 when it loses its connection, so a second psql runs the drill.
\! psql -X -d sandbox -c "SELECT quorum.drill('kill')" 2>/dev/null; echo "exit code $?"

-- The members elect a leader, and the sandbox starts beta again.  The winner varies.
\connect dbname=sandbox
SELECT term > :term AS was_elected, quorum.is_leader() FROM quorum.status;
SELECT event, node, detail FROM quorum.history WHERE event = 'drill';

-- A client can find out whether its last transaction committed, and the cluster's clock has not gone back.
SELECT quorum.outcome(:'token'), quorum.clock() > :'earlier' AS clock_is_later;
INSERT INTO orders (item) VALUES ('quinces');
SELECT item FROM orders ORDER BY id;

CALL wait_until($$quorum.health() = 'healthy' AND quorum.lag() = 0$$);
SELECT role, count(*) FROM quorum.members GROUP BY role ORDER BY role;
