-- The files tour_*.sql run one after the other in "pg_quorum sandbox", a temporary cluster of alpha, beta and gamma.
-- Each begins on the leader, and "\connect dbname=sandbox" leads back to it.

-- Members learn of a change a moment later, so the tour waits for conditions.
CREATE PROCEDURE wait_until(condition text) LANGUAGE plpgsql AS
$$DECLARE
	give_up_at timestamptz := clock_timestamp() + '2 min';
	holds bool;
BEGIN
	LOOP
		EXECUTE 'SELECT ' || condition INTO holds;
		EXIT WHEN holds;
		IF clock_timestamp() > give_up_at THEN
			RAISE 'timed out waiting for: %', condition USING DETAIL = format('Reason: %s', (SELECT reason FROM quorum.status));
		END IF;
		PERFORM pg_sleep(0.02);
		COMMIT;
	END LOOP;
END$$;

-- The cluster is healthy if it accepts writes and can lose any one member.
CALL wait_until($$quorum.health() = 'healthy' AND quorum.lag() = 0$$);
SELECT name, kind, role, host, is_self FROM quorum.members ORDER BY name;
SELECT quorum.leader(), quorum.is_leader();

-- Two of the three voters elect a leader, and a commit waits for one standby.
SELECT voters, quorum, sync_need, sync_members FROM quorum.status;
SELECT direction, node, state, counted FROM quorum.replication ORDER BY node;
SELECT starts_with(quorum.library_version(), extversion) AS library_fits_extension FROM pg_extension WHERE extname = 'pg_quorum';

CREATE TABLE orders (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, item text);
CALL wait_until($$quorum.lag() = 0$$);

-- A standby has the same views.
\connect 'dbname=sandbox host=127.0.0.3 target_session_attrs=any'
SELECT node_name, role, phase, leader FROM quorum.status;
SELECT direction, node FROM quorum.replication;
INSERT INTO orders (item) VALUES ('apples');

-- It forwards the sessions of a role with quorum.connect_to = leader, which can therefore write through any member.
\connect 'dbname=sandbox host=127.0.0.3 user=sandbox_app'
SELECT node_name AS runs_on, member AS forwarded_by FROM quorum.status, quorum.proxied_sessions WHERE pid = pg_backend_pid();
INSERT INTO orders (item) VALUES ('apples') RETURNING item;
