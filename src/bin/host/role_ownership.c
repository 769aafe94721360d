/*
 * role_ownership.c
 *	  Is a role that the members use nobody else's?
 *
 * From PostgreSQL 16 on who creates a role may always use it.  So somebody who may create roles
 * could make one with the name of ours first, and would get all that it is granted later.
 */
#include "postgres_fe.h"

#include "setup.h"

bool
check_role_has_no_grantees(PGconn *conn, const char *role)
{
	char	   *grantees = sql_get_value(conn, psprintf("SELECT pg_catalog.string_agg(DISTINCT pg_catalog.quote_ident(m.rolname), ', ')"
													 " FROM pg_catalog.pg_auth_members a"
													 " JOIN pg_catalog.pg_roles m ON m.oid = a.member"
													 " WHERE a.roleid = (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = '%s')"
													 " AND NOT m.rolsuper", role));

	if (grantees == NULL || grantees[0] == '\0')
		return true;
	return refuse("role \"%s\", which the members use, is also used by: %s",
				  psprintf("If it was not made for something else, run \"REVOKE %s FROM %s CASCADE\", then the same command again.", role, grantees),
				  role, grantees);
}
