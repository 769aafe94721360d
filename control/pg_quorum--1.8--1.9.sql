/*
 * Update pg_quorum from 1.8 to 1.9.  Make each change in pg_quorum.sql too.
 *
 * Grants, and user-defined views on our objects, must survive the update:
 * - Change a function with CREATE OR REPLACE FUNCTION, which keeps its owner and grants.
 * - A new function needs a COMMENT, REVOKE ALL ... FROM PUBLIC, and its GRANT to pg_monitor, if any.
 * - Append a new column to a view with CREATE OR REPLACE VIEW, and compute it in a new function.
 *   Grant that function to PUBLIC, so that all readers of the view can execute it.
 * - Never grant to a user's role.  After a GRANT or REVOKE, reset the object's initial privileges,
 *   as the last statement does.
 * - Use neither DROP nor REVOKE ON ALL.
 *
 * No name may depend on the caller's search_path.  Views, defaults and BEGIN ATOMIC bodies are
 * resolved here; a function with a quoted body needs SET search_path = pg_catalog, pg_temp.
 *
 * This script must not change after its release.
 */

\echo Use "ALTER EXTENSION pg_quorum UPDATE TO '1.9'" to load this file. \quit

CREATE FUNCTION quorum.get_lag_causes(OUT node_id int4, OUT lag_cause text, OUT catch_up_time interval)
RETURNS SETOF record
LANGUAGE C VOLATILE PARALLEL RESTRICTED ROWS 5
AS 'MODULE_PATHNAME', 'pgq_get_lag_causes';
COMMENT ON FUNCTION quorum.get_lag_causes() IS
	'Internal: returns the lag_cause and catch_up_time columns of the view quorum.members';
GRANT EXECUTE ON FUNCTION quorum.get_lag_causes() TO PUBLIC;

CREATE OR REPLACE VIEW quorum.members AS
SELECT m.*, p.zone, p.preferred, p.site, p.upstream, a.data_age, c.lag_cause, c.catch_up_time
FROM quorum.get_members() m LEFT JOIN quorum.get_places() p USING (node_id) LEFT JOIN quorum.get_learners() a USING (node_id)
	LEFT JOIN quorum.get_lag_causes() c USING (node_id);
COMMENT ON COLUMN quorum.members.lag_cause IS
	'Why the member lags: disconnected, receiving, replaying, blocked, paused or delayed; NULL if it does not lag, or '
	'if the cause is unknown';
COMMENT ON COLUMN quorum.members.catch_up_time IS
	'Estimated time until the member has caught up, while the leader continues to write; NULL if unknown, or if the '
	'lag does not shrink';

-- The GRANT above has also recorded the roles of any default privileges in pg_init_privs.  A dump
-- could not be restored after one of them is dropped.  From PostgreSQL 17 on, each of them has a
-- dependency too.  The actual privileges do not change.
WITH repaired AS (
	UPDATE pg_init_privs i SET initprivs = acldefault('f', p.proowner)
	FROM pg_proc p
	WHERE p.oid = 'quorum.get_lag_causes()'::regprocedure AND i.classoid = p.tableoid AND i.objoid = p.oid
	RETURNING i.classoid, i.objoid, p.proowner
)
DELETE FROM pg_shdepend s USING repaired r, pg_database b
WHERE b.datname = current_database() AND s.dbid = b.oid AND s.deptype = 'i'
	AND s.classid = r.classoid AND s.objid = r.objoid AND s.refobjid <> r.proowner;
