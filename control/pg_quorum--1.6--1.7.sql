/*
 * Update pg_quorum from 1.6 to 1.7.  Make each change in pg_quorum.sql too.
 *
 * Grants, and user-defined views on our objects, must survive the update:
 * - Change a function with CREATE OR REPLACE FUNCTION, which keeps its owner and grants.
 * - A new function needs a COMMENT, REVOKE ALL ... FROM PUBLIC, and its GRANT to pg_monitor, if any.
 * - Append a new column to a view with CREATE OR REPLACE VIEW, and compute it in a new function.
 *   Grant that function to every role that may execute the other functions of the view.
 * - Use neither DROP nor REVOKE ON ALL.
 *
 * No name may depend on the caller's search_path.  Views, defaults and BEGIN ATOMIC bodies are
 * resolved here; a function with a quoted body needs SET search_path = pg_catalog, pg_temp.
 *
 * This script must not change after its release.
 */

\echo Use "ALTER EXTENSION pg_quorum UPDATE TO '1.7'" to load this file. \quit

CREATE FUNCTION quorum.get_configuration(
	OUT source text, OUT name text, OUT value text, OUT in_backup boolean)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL UNSAFE
AS 'MODULE_PATHNAME', 'pgq_get_configuration';
COMMENT ON FUNCTION quorum.get_configuration() IS
	'internal: the settings and access rules in the files of this server, for "pg_quorum join"';
REVOKE ALL ON FUNCTION quorum.get_configuration() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION quorum.get_configuration() TO pg_monitor;

-- Grant lag_interval() to PUBLIC, unless the administrator has revoked lag() from PUBLIC.
DO $$
BEGIN
	IF has_function_privilege('public', 'quorum.lag(text)', 'EXECUTE') THEN
		GRANT EXECUTE ON FUNCTION quorum.lag_interval(text) TO PUBLIC;
	END IF;
END
$$;
