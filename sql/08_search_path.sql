-- No view or function of schema quorum calls what a user has made, whatever the search path of its caller.
SET client_min_messages = warning;
CREATE EXTENSION IF NOT EXISTS pg_quorum;

-- A body in SQL is resolved when the function is made, or it has a search path of its own.
SELECT p.oid::regprocedure AS resolved_by_the_caller
FROM pg_proc p JOIN pg_language l ON l.oid = p.prolang
WHERE p.pronamespace = 'quorum'::regnamespace AND l.lanname <> 'c' AND p.prosqlbody IS NULL
	AND NOT coalesce('search_path=pg_catalog, pg_temp' = ANY (p.proconfig), false);

-- What a rewind leaves, so that quorum.rollbacks has a row.
CREATE TABLE faded (n int);
DO $$
DECLARE
	fork pg_lsn := pg_current_wal_insert_lsn();
	last pg_lsn;
	timeline int := ('x' || left(pg_walfile_name(fork), 8))::bit(32)::int;
BEGIN
	INSERT INTO faded VALUES (1);
	COMMIT;
	last := pg_switch_wal();
	EXECUTE format('COPY (VALUES (''fork %1$s %2$s''), (''end %1$s %3$s''), (''commits 1''), (''relation 1664/0/1262'')) TO PROGRAM %4$L',
		timeline, fork, last, format('umask 077 && d=pg_quorum/pgsql_tmp.rollback/FADED && mkdir -p $d && cat >$d/about && '
			'cp pg_wal/%s $d && cp pg_wal/%s $d', pg_walfile_name(fork), pg_walfile_name(last)));
END $$;
SELECT id, relations FROM quorum.rollbacks WHERE id = 'FADED';
SELECT outcome, relation, inserted FROM quorum.rollback_transactions('FADED') WHERE relation = 'faded';

-- Schema public gets a namesake of every function, operator, type and relation of PostgreSQL.  To call one is an error.
BEGIN;
DO $$
DECLARE
	statement text;
BEGIN
	FOR statement IN
		SELECT format('CREATE FUNCTION public.%I(%s) RETURNS %s LANGUAGE internal AS ''any_in''', proname,
			pg_get_function_identity_arguments(oid), pg_get_function_result(oid))
		FROM pg_proc
		WHERE pronamespace = 'pg_catalog'::regnamespace AND prokind <> 'p'
			AND NOT proargtypes::oid[] && ARRAY['internal', 'cstring']::regtype[]::oid[]
			AND pg_get_function_identity_arguments(oid) NOT LIKE '%ORDER BY%'
	LOOP
		EXECUTE statement;
	END LOOP;
	FOR statement IN
		SELECT format('CREATE OPERATOR public.%s (%s rightarg = %s, function = public.%I)', o.oprname,
			CASE WHEN oprleft <> 0 THEN format('leftarg = %s,', oprleft::regtype) END, oprright::regtype, p.proname)
		FROM pg_operator o JOIN pg_proc p ON p.oid = o.oprcode WHERE o.oprnamespace = 'pg_catalog'::regnamespace
		UNION ALL
		SELECT format('CREATE DOMAIN public.%I AS %s CHECK (public.pg_backend_pid() IS NULL)', typname, oid::regtype)
		FROM pg_type WHERE typnamespace = 'pg_catalog'::regnamespace AND typtype = 'b' AND typcategory <> 'A'
		UNION ALL
		SELECT format('CREATE TABLE public.%I ()', relname)
		FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace AND relkind IN ('r', 'v')
	LOOP
		EXECUTE statement;
	END LOOP;
END $$;

-- The extension is made in their presence, then everything is called that answers without a change.
DROP EXTENSION pg_quorum;
SET LOCAL search_path = public, pg_catalog;
CREATE EXTENSION pg_quorum;
SET LOCAL search_path = pg_catalog;
DO $$
DECLARE
	called int := 0;
	statement text;
	statements text[] := ARRAY['SELECT quorum.relation_of(1664, 0, 1262)', 'SELECT * FROM quorum.rollback_transactions(''FADED'')']
		|| ARRAY(SELECT format('SELECT * FROM quorum.%I', relname) FROM pg_class WHERE relnamespace = 'quorum'::regnamespace AND relkind IN ('r', 'v'))
		|| ARRAY(SELECT format('SELECT * FROM quorum.%I()', proname) FROM pg_proc
			WHERE pronamespace = 'quorum'::regnamespace AND pronargs = pronargdefaults
				AND (prorettype <> 'record'::regtype OR proargmodes IS NOT NULL)
				AND has_function_privilege('pg_monitor', oid, 'execute'));
BEGIN
	FOREACH statement IN ARRAY statements LOOP
		BEGIN
			PERFORM set_config('search_path', 'public, pg_catalog', true);
			EXECUTE statement;
		EXCEPTION WHEN OTHERS THEN
			RAISE WARNING '%: %', statement, SQLERRM;
		END;
		PERFORM pg_catalog.set_config('search_path', 'pg_catalog', true);
		called := called + 1;
	END LOOP;
	RAISE WARNING 'called: %', called > 20;
END $$;
ROLLBACK;
COPY (SELECT) TO PROGRAM 'cat >/dev/null && cd pg_quorum/pgsql_tmp.rollback && rm -r FADED';
DROP TABLE faded;
