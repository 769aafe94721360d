/*
 * The first statements of the newest update script: those that assemble.pl cannot derive from
 * pg_quorum.sql.  These are changes of a released table, and of the grants on a released object.
 * sql/07_update.sql shows what is missing, and "make freeze-sql" removes the statements again.
 *
 * Grants, and user-defined views on our objects, must survive the update.  Therefore never grant to
 * a user's role, and use neither DROP nor REVOKE ON ALL.
 */
