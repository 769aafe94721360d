/*
 * check_role_grantees.c
 *	  Check that no other role has access to a role that the members use.
 *
 * Since PostgreSQL 16, a role with CREATEROLE automatically becomes a member of each role that it
 * creates.  Such a user could create our role before we do, and so obtain all privileges that we
 * grant to it later.
 */
#include "setup.h"

/*
 * Return true unless "role" has been granted to a role that is not a superuser.  In that case, log
 * an error with the REVOKE command to run, and return false.  Also returns false if the query
 * fails.
 */
bool
check_role_granted_only_to_superusers(PGconn *conn, const char *role)
{
	char	   *sql = psprintf("SELECT pg_catalog.string_agg(DISTINCT pg_catalog.quote_ident(m.rolname), ', ')"
							   " FROM pg_catalog.pg_auth_members a"
							   " JOIN pg_catalog.pg_roles m ON m.oid = a.member"
							   " WHERE a.roleid = (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = '%s')"
							   " AND NOT m.rolsuper", role);
	char	   *grantees;

	if (!sql_get_optional_value(conn, sql, &grantees))
		return false;
	if (grantees == NULL || grantees[0] == '\0')
		return true;
	return refuse("cannot use the replication role \"%s\", because it is also granted to: %s",
				  psprintf("The listed roles are not superusers, but would obtain all privileges that pg_quorum "
						   "grants to the replication role. If they depend on the replication role, grant them "
						   "the privileges they need directly. Run \"REVOKE %s FROM %s CASCADE\", then run this "
						   "command again.", role, grantees),
				  role, grantees);
}
