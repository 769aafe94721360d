/*
 * protect_role.c
 *	  Reject ALTER ROLE and DROP ROLE commands that would break replication between members.
 *
 * Established streams continue if the replication role is renamed or dropped, expires, or loses
 * LOGIN, REPLICATION or its password.  The problem would stay hidden until the next leader change,
 * when no member could connect and no writes would be accepted (hazard H272).
 *
 * Runs in backends, from object_access_hook.  The role's password is checked in
 * reject_repl_password_change.c.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_authid.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "auth.h"
#include "base/compat.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "base/shmem.h"
#include "credentials/passfile.h"

static bool is_working_replication_role(Oid role, char *user, size_t size);
static bool role_can_stream(HeapTuple tuple, const char *user);
static void reject_password_expiry(Oid role, HeapTuple changed, const char *user);
pg_noreturn static void reject_role_change(const char *user);

/*
 * Raise an error if the current command has made the replication role unusable for streaming.
 * Called for OAT_POST_ALTER, when the syscache still has the old row and SnapshotSelf sees the new
 * one.
 */
void
pgq_reject_breaking_replication_role(Oid role)
{
	char		user[PGQ_CONNINFO_VALUE_SIZE];
	Relation	catalog;
	SysScanDesc scan;
	ScanKeyData key;
	HeapTuple	changed;
	bool		still_usable;

	if (!is_working_replication_role(role, user, sizeof(user)))
		return;
	catalog = table_open(AuthIdRelationId, AccessShareLock);
	ScanKeyInit(&key, Anum_pg_authid_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(role));
	scan = systable_beginscan(catalog, AuthIdOidIndexId, true, SnapshotSelf, 1, &key);
	changed = systable_getnext(scan);
	still_usable = role_can_stream(changed, user);
	if (!still_usable)
		reject_role_change(user);
	reject_password_expiry(role, changed, user);
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
}

/* Return the time until which the password in a pg_authid tuple works; -infinity without one. */
static TimestampTz
password_valid_until(HeapTuple tuple)
{
	bool		is_null;
	Datum		until = SysCacheGetAttr(AUTHOID, tuple, Anum_pg_authid_rolvaliduntil, &is_null);

	if (heap_attisnull(tuple, Anum_pg_authid_rolpassword, NULL))
		return DT_NOBEGIN;
	return is_null ? DT_NOEND : DatumGetTimestampTz(until);
}

/*
 * Return the date on which the role's password expires, as text, or NULL if it has none.
 */
const char *
pgq_password_expiry_date(const char *role)
{
	HeapTuple	tuple = SearchSysCacheCopy1(AUTHNAME, CStringGetDatum(role));
	TimestampTz until = HeapTupleIsValid(tuple) ? password_valid_until(tuple) : DT_NOEND;

	return TIMESTAMP_NOT_FINITE(until) ? NULL : timestamptz_to_str(until);
}

/*
 * Raise an error if the command removes the password that this member logs in with, or gives it an
 * expiry date.  A date that the role already has does not block other changes.
 */
static void
reject_password_expiry(Oid role, HeapTuple changed, const char *user)
{
	HeapTuple	before = SearchSysCacheCopy1(AUTHOID, ObjectIdGetDatum(role));
	TimestampTz until = password_valid_until(changed);
	char		password[PGQ_PASSWORD_SIZE];
	char		source[MAXPGPATH + 16];

	if (until != DT_NOEND && until != password_valid_until(before) &&
		pgq_find_configured_password(user, password, source))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("the password of role \"%s\" must not expire or be removed", user),
				 errdetail("The members connect to each other with the password in %s. Without it, "
						   "no standby could replicate from the next leader.", source),
				 errhint("Use VALID UNTIL 'infinity', and change the password regularly with "
						 "\"pg_quorum rotate\".")));
}

/*
 * Raise an error if the role about to be dropped is the replication role.  Called for OAT_DROP.
 */
void
pgq_reject_dropping_replication_role(Oid role)
{
	char		user[PGQ_CONNINFO_VALUE_SIZE];

	if (is_working_replication_role(role, user, sizeof(user)))
		reject_role_change(user);
}

static void
reject_role_change(const char *user)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_IN_USE),
			 errmsg("cannot drop, rename or disable this role: the members of the cluster use "
					"role \"%s\" for replication", user),
			 errdetail("The role must keep its name and its LOGIN and REPLICATION attributes, or "
					   "no standby could replicate from the next leader."),
			 errhint("To use another role, first set it in quorum.conninfo on every member, and "
					 "reload the configuration.")));
}

/*
 * Return true if this is the role named in quorum.conninfo, and it was able to stream before the
 * current command.  The configured role name is copied into "user".
 */
static bool
is_working_replication_role(Oid role, char *user, size_t size)
{
	HeapTuple	before;
	bool		was_usable;

	if (!pgq_is_member())
		return false;
	pgq_conninfo_get_value(pgq_conninfo, "user", user, size);
	before = SearchSysCache1(AUTHOID, ObjectIdGetDatum(role));
	was_usable = HeapTupleIsValid(before) && role_can_stream(before, user);
	if (HeapTupleIsValid(before))
		ReleaseSysCache(before);
	return was_usable;
}

/* Return true if the pg_authid tuple has the given name, LOGIN, and REPLICATION or SUPERUSER. */
static bool
role_can_stream(HeapTuple tuple, const char *user)
{
	const FormData_pg_authid *role;

	if (!HeapTupleIsValid(tuple))
		return false;
	role = (const FormData_pg_authid *) GETSTRUCT(tuple);
	return strcmp(NameStr(role->rolname), user) == 0 && role->rolcanlogin &&
		(role->rolreplication || role->rolsuper);
}
