-- Readable by pg_monitor, changing only by a superuser or a role that was granted it.
SET client_min_messages = warning;
CREATE EXTENSION IF NOT EXISTS pg_quorum;
RESET client_min_messages;

-- What PUBLIC may: ask who leads, and how far this server is behind.
SELECT p.oid::regprocedure
FROM pg_proc p, aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) a
WHERE p.pronamespace = 'quorum'::regnamespace AND a.grantee = 0
ORDER BY p.oid::regprocedure::text;
SELECT c.oid::regclass
FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
WHERE c.relnamespace = 'quorum'::regnamespace AND a.grantee = 0;
-- What pg_monitor may not: changes.
SELECT proname FROM pg_proc
WHERE pronamespace = 'quorum'::regnamespace AND NOT has_function_privilege('pg_monitor', oid, 'execute')
ORDER BY 1;
SELECT relname FROM pg_class
WHERE relnamespace = 'quorum'::regnamespace AND relkind IN ('r', 'v') AND NOT has_table_privilege('pg_monitor', oid, 'select')
ORDER BY 1;

CREATE ROLE regress_quorum_nobody;
CREATE ROLE regress_quorum_monitor IN ROLE pg_monitor;
SET ROLE regress_quorum_nobody;
SELECT count(*) FROM quorum.status;
SELECT quorum.leader() IS NULL OR true AS ok;
SELECT quorum.is_leader() IN (true, false) AS ok;
SELECT quorum.lag() IS NULL OR true AS ok;
SELECT quorum.lag('n1');
SELECT quorum.lag_interval() IS NULL OR true AS ok;
SELECT quorum.lag_interval('n1');
-- The functions behind the views tell no more than the views.
SELECT * FROM quorum.get_status_columns() AS s (node_name text);
SELECT quorum.get_stream_compression(1);
SELECT * FROM quorum.get_member_columns() AS m (name text);
SELECT * FROM quorum.get_learners();
RESET ROLE;

-- Individual grants suffice for a view, even without access to the schema.
BEGIN;
CREATE VIEW public.regress_phase AS SELECT phase FROM quorum.status;
GRANT SELECT ON public.regress_phase TO regress_quorum_nobody;
GRANT EXECUTE ON FUNCTION quorum.get_status() TO regress_quorum_nobody;
REVOKE USAGE ON SCHEMA quorum FROM PUBLIC;
SET LOCAL ROLE regress_quorum_nobody;
TABLE public.regress_phase;
ROLLBACK;

SET ROLE regress_quorum_monitor;
SELECT count(*) FROM quorum.status;
SELECT count(*) >= 0 AS ok FROM quorum.members;
SELECT count(*) >= 0 AS ok FROM quorum.replication;
SELECT count(*) >= 0 AS ok FROM quorum.history;
SELECT count(*) FROM quorum.transport;
SELECT quorum.leader() IS NULL OR true AS ok;
SELECT quorum.is_leader() IN (true, false) AS ok;
SELECT quorum.lag() IS NULL OR true AS ok;
SELECT quorum.lag_interval() IS NULL OR true AS ok;
SELECT quorum.bootstrap();
SELECT quorum.add_member('n2', 'localhost:1');
-- What these answer may quote a file of the server.
SELECT quorum.hba_try(E'local all all\t@../pg_quorum.pgpass');
SELECT quorum.settings_try('{shared_preload_libraries}', '{/etc/shadow}');
RESET ROLE;
SELECT quorum.hba_try(E'local all all\t@../pg_quorum.pgpass');

-- Granted, it gets as far as the checks of the arguments.
GRANT USAGE ON SCHEMA quorum TO regress_quorum_nobody;
GRANT EXECUTE ON FUNCTION quorum.add_member(text, text, text, interval) TO regress_quorum_nobody;
SET ROLE regress_quorum_nobody;
SELECT quorum.add_member('N2', 'localhost:1');
RESET ROLE;
DROP OWNED BY regress_quorum_nobody;
DROP ROLE regress_quorum_nobody, regress_quorum_monitor;
