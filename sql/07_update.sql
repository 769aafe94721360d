-- CREATE EXTENSION and an update from each release end with the same objects, and what users have done to those of 1.0 survives.
SET client_min_messages = warning;
DROP EXTENSION IF EXISTS pg_quorum;
RESET client_min_messages;

-- Everything the catalogue has of them, in words without numbers.
CREATE VIEW public.surface AS
WITH objects AS (
	SELECT classid, objid, pg_describe_object(classid, objid, 0) AS object
	FROM pg_depend
	WHERE refclassid = 'pg_extension'::regclass AND deptype = 'e' AND classid <> 'pg_type'::regclass
		AND refobjid = (SELECT oid FROM pg_extension WHERE extname = 'pg_quorum')
), relations AS (
	SELECT * FROM objects WHERE classid = 'pg_class'::regclass
), grants AS (
	SELECT 'pg_proc'::regclass AS classid, oid AS objid, 0 AS objsubid, proowner AS owner, coalesce(proacl, acldefault('f', proowner)) AS acl FROM pg_proc
	UNION ALL SELECT 'pg_class'::regclass, oid, 0, relowner, coalesce(relacl, acldefault('r', relowner)) FROM pg_class
	UNION ALL SELECT 'pg_class'::regclass, attrelid, attnum, NULL, attacl FROM pg_attribute
	UNION ALL SELECT 'pg_namespace'::regclass, oid, 0, nspowner, coalesce(nspacl, acldefault('n', nspowner)) FROM pg_namespace
	UNION ALL SELECT classoid, objoid, objsubid, NULL, initprivs FROM pg_init_privs
)
SELECT object, 'definition' AS what, pg_get_functiondef(objid) AS value FROM objects WHERE classid = 'pg_proc'::regclass
UNION ALL SELECT object, 'definition', pg_get_viewdef(objid) FROM relations
UNION ALL SELECT object, 'options', (reloptions, relpersistence, relreplident, relrowsecurity, relforcerowsecurity)::text
FROM relations JOIN pg_class c ON c.oid = objid
UNION ALL SELECT object, 'column ' || attnum,
	(attname, format_type(atttypid, atttypmod), attcollation, attnotnull, attidentity, pg_get_expr(adbin, adrelid))::text
FROM relations JOIN pg_attribute ON attrelid = objid LEFT JOIN pg_attrdef ON adrelid = objid AND adnum = attnum
UNION ALL SELECT object, 'constraint ' || conname, pg_get_constraintdef(c.oid) FROM relations JOIN pg_constraint c ON conrelid = objid
UNION ALL SELECT object, 'index', pg_get_indexdef(indexrelid) FROM relations JOIN pg_index ON indrelid = objid
UNION ALL SELECT object, 'trigger', (tgenabled, pg_get_triggerdef(t.oid))::text FROM relations JOIN pg_trigger t ON tgrelid = objid
UNION ALL SELECT object, 'dumped', extcondition[array_position(extconfig, objid)] FROM relations JOIN pg_extension ON objid = ANY (extconfig)
UNION ALL SELECT object, 'comment ' || objsubid, description FROM objects o JOIN pg_description d ON d.classoid = o.classid AND d.objoid = o.objid
UNION ALL SELECT object, 'owner', owner::regrole::text FROM objects JOIN grants USING (classid, objid) WHERE owner IS NOT NULL
UNION ALL SELECT object, format('grant %s %s', objsubid, CASE WHEN owner IS NULL THEN 'at the start' END), a::text
FROM objects JOIN grants USING (classid, objid) CROSS JOIN unnest(acl) a
UNION ALL SELECT object, format('depends %s', deptype), pg_describe_object(refclassid, refobjid, refobjsubid)
FROM objects JOIN pg_depend USING (classid, objid);

CREATE EXTENSION pg_quorum;
CREATE TABLE public.made AS SELECT * FROM public.surface;
SELECT DISTINCT split_part(what, ' ', 1) AS what FROM public.made ORDER BY 1;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.0';
ALTER EXTENSION pg_quorum UPDATE;
SELECT extversion = default_version AS is_newest
FROM pg_extension JOIN pg_available_extensions ON name = extname WHERE extname = 'pg_quorum';
(TABLE public.made EXCEPT ALL TABLE public.surface) ORDER BY 1, 2, 3;
(TABLE public.surface EXCEPT ALL TABLE public.made) ORDER BY 1, 2, 3;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.1';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.2';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.3';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.4';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.5';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.6';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.7';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.8';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '1.9';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;
DROP EXTENSION pg_quorum;

CREATE EXTENSION pg_quorum VERSION '2.0';
ALTER EXTENSION pg_quorum UPDATE;
SELECT count(*) AS different
FROM ((TABLE public.made EXCEPT ALL TABLE public.surface) UNION ALL (TABLE public.surface EXCEPT ALL TABLE public.made)) d;

-- The update does not disclose a lag that the administrator has hidden.
DROP EXTENSION pg_quorum;
CREATE EXTENSION pg_quorum VERSION '1.6';
REVOKE EXECUTE ON FUNCTION quorum.lag FROM PUBLIC;
ALTER EXTENSION pg_quorum UPDATE;
SELECT has_function_privilege('public', 'quorum.lag_interval(text)', 'EXECUTE');

-- A role that was granted everything of 1.0, and its own view, go on.
DROP EXTENSION pg_quorum;
CREATE EXTENSION pg_quorum VERSION '1.0';
BEGIN;
CREATE ROLE regress_quorum_reader;
GRANT USAGE ON SCHEMA quorum TO regress_quorum_reader;
GRANT SELECT ON ALL TABLES IN SCHEMA quorum TO regress_quorum_reader;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorum TO regress_quorum_reader;
CREATE VIEW public.mine AS SELECT s.*, quorum.lag() FROM quorum.status s;
CREATE TABLE public.granted AS SELECT oid FROM pg_proc WHERE pronamespace = 'quorum'::regnamespace;
ALTER EXTENSION pg_quorum UPDATE;
SELECT g.oid::regprocedure AS lost FROM public.granted g
WHERE has_function_privilege('regress_quorum_reader', g.oid, 'execute') IS NOT TRUE;
SELECT count(*) FROM public.mine;
SET ROLE regress_quorum_reader;
DO $$
DECLARE
	name text;
BEGIN
	FOR name IN SELECT relname FROM pg_class WHERE relnamespace = 'quorum'::regnamespace AND has_table_privilege(oid, 'select') ORDER BY relname LOOP
		EXECUTE format('SELECT * FROM quorum.%I', name);
		RAISE NOTICE '% answers', name;
	END LOOP;
END $$;
ROLLBACK;

DROP VIEW public.surface;
DROP TABLE public.made;
DROP EXTENSION pg_quorum;
CREATE EXTENSION pg_quorum;
