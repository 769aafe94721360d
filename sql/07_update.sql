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

-- Columns of the views that do not vary on a live server.
CREATE FUNCTION pg_temp.shown() RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
	RETURN (SELECT coalesce(jsonb_object_agg(name, value), '{}') FROM (
		SELECT key, value FROM quorum.status s, jsonb_each(to_jsonb(s))
		WHERE key IN ('node_name', 'membership', 'phase', 'survives')
		UNION ALL SELECT key, to_jsonb(value = 'null') FROM quorum.status s, jsonb_each(to_jsonb(s)) WHERE key = 'lease_length'
		UNION ALL SELECT m.name || '.' || key, value FROM quorum.members m, jsonb_each(to_jsonb(m))
		WHERE key IN ('node_id', 'host', 'is_self', 'preferred')) columns (name, value));
END $$;

-- This library also serves the objects of each release before the update.
CREATE TEMP TABLE updates (version text, served bool, is_newest bool, difference text);
DO $$
DECLARE
	released text;
	shown jsonb;
BEGIN
	FOREACH released IN ARRAY ARRAY(SELECT v.version FROM pg_available_extension_versions v JOIN pg_available_extensions USING (name)
		WHERE name = 'pg_quorum' AND v.version <> default_version)
	LOOP
		EXECUTE format('CREATE EXTENSION pg_quorum VERSION %L', released);
		COMMIT;
		shown := pg_temp.shown();
		ALTER EXTENSION pg_quorum UPDATE;
		INSERT INTO updates
		SELECT released, shown ? 'phase' AND shown <@ pg_temp.shown(), installed_version = default_version, (
			WITH updated AS MATERIALIZED (TABLE public.surface)
			SELECT string_agg(d::text, E'\n') FROM (
				(SELECT 'missing', * FROM (TABLE public.made EXCEPT ALL TABLE updated) m) UNION ALL
				(SELECT 'extra', * FROM (TABLE updated EXCEPT ALL TABLE public.made) e)) d)
		FROM pg_available_extensions WHERE name = 'pg_quorum';
		DROP EXTENSION pg_quorum;
		COMMIT;
	END LOOP;
END $$;
SELECT min(version) AS oldest, count(*) > 10 AS many FROM updates;
SELECT * FROM updates WHERE NOT served OR NOT is_newest OR difference IS NOT NULL ORDER BY version;

-- A removed function still works or explains itself.  If a user's view needs it, it only leaves the extension.
CREATE EXTENSION pg_quorum VERSION '2.0';
CREATE VIEW public.survival AS SELECT * FROM quorum.get_survival();
SELECT count(*) = count(reason_kind) AS reasons_have_kinds
FROM (SELECT reason, reason_kind FROM quorum.status UNION ALL SELECT reason, reason_kind FROM quorum.members) r WHERE reason IS NOT NULL;
SELECT quorum.report_lost_page('global/1262', 0);
ALTER EXTENSION pg_quorum UPDATE;
SELECT survives IS NOT DISTINCT FROM (SELECT survives FROM quorum.status) AS works FROM public.survival;
DROP VIEW public.survival;
DROP FUNCTION quorum.get_survival();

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
