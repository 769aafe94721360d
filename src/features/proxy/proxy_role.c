/*
 * proxy_role.c
 *	  Maintain the proxy role, as which members log in to forward a session.
 *
 * The role is NOLOGIN, and its password is derived from that of the replication role.  PostgreSQL
 * verifies the password before it checks LOGIN, and proxy_accept_on_target.c substitutes the
 * client's name in between.  The password alone therefore opens no session, even on a server that
 * has not loaded this library.
 *
 * The leader creates the role, in a background worker, when it sees the first session with
 * quorum.connect_to, even if that session is not forwarded.  The role's existence tells every
 * member that clients may use a single host name for all members (former_leader_disconnect.c).  The
 * leader also repairs the role if it is missing or has the wrong password, as after an update, a
 * restored dump of another cluster, DROP ROLE or a manual change.  If the members use no password,
 * the role gets none.
 *
 * Password rotation for all members is in settings/secret_rotation_funcs.c.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_authid.h"
#include "executor/spi.h"
#include "libpq/crypt.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

#include "auth/auth.h"
#include "base/background_worker.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "base/shmem.h"
#include "commit/commit_gate_and_lease.h"
#include "features/settings/settings.h"
#include "proxy.h"
#include "state/database_list_file.h"

#define ROLE_RETRY_INTERVAL_US	UINT64CONST(1000000)

/* In shared memory: when a backend last started a worker to create the role. */
static pg_atomic_uint64 *last_attempt_at = NULL;

const PgqBlock pgq_proxy_role_block =
	{"pg_quorum proxy role", &last_attempt_at, sizeof(*last_attempt_at), 0, NULL};

/*
 * Return true if the proxy role exists, which means that quorum.connect_to has been used in this
 * cluster.  Requires catalog access.
 */
bool
pgq_proxy_role_exists(void)
{
	return OidIsValid(get_role_oid(PGQ_PROXY_ROLE, true));
}

/*
 * Derive the proxy role's passwords from those of the replication role, taken from quorum.conninfo
 * or else from the password file.  There are two during a rotation.  The caller should wipe the
 * result after use.
 */
void
pgq_proxy_derive_role_passwords(PgqPasswords *passwords)
{
	char		user[PGQ_CONNINFO_VALUE_SIZE];
	char		password[PGQ_PASSWORD_SIZE];

	pgq_conninfo_get_value(pgq_conninfo, "user", user, sizeof(user));
	(void) pgq_passfile_try_read_role_passwords(user, passwords);
	pgq_conninfo_get_value(pgq_conninfo, "password", password, sizeof(password));
	if (password[0] != '\0')
	{
		strlcpy(passwords->text[0], password, sizeof(passwords->text[0]));
		passwords->count = 1;
	}
	for (int i = 0; i < passwords->count; i++)
		pgq_proxy_derive_password(passwords->text[i]);
	explicit_bzero(password, sizeof(password));
}

/*
 * Return true if the proxy role exists and its password is one of the given ones.  If the list is
 * empty, it is enough that the role exists.
 */
static bool
is_role_up_to_date(const PgqPasswords *passwords)
{
	const char *detail = NULL;
	char	   *verifier = pgq_password_get_verifier(PGQ_PROXY_ROLE);

	for (int i = 0; verifier != NULL && i < passwords->count; i++)
	{
		if (plain_crypt_verify(PGQ_PROXY_ROLE, verifier, passwords->text[i],
							   &detail) == STATUS_OK)
			return true;
	}
	return passwords->count == 0 && pgq_proxy_role_exists();
}

/*
 * Return true if application_name shows that the client knows the cluster secret.  Other clients
 * must not be able to trigger creation of the role.
 */
static bool
is_login_from_member(const Port *port)
{
	const char *text = port->application_name != NULL ?
		pgq_unseal_string(PGQ_KEY_TICKET, port->application_name) : NULL;

	return text != NULL && strcmp(text, PGQ_PROXY_APPLICATION_NAME) == 0;
}

/*
 * If a member has failed to authenticate as the proxy role and this server is the leader, start
 * creating or repairing the role so that a retry succeeds.  Called from ClientAuthentication_hook.
 */
void
pgq_proxy_repair_role_on_auth_failure(const Port *port)
{
	if (strcmp(port->user_name, PGQ_PROXY_ROLE) == 0 && pgq_is_member() &&
		is_login_from_member(port))
		pgq_proxy_launch_role_repair_if_needed();
}

/*
 * Return true for at most one backend per ROLE_RETRY_INTERVAL_US.  Many logins may fail at once,
 * and background worker slots are scarce.
 */
static bool
try_claim_role_update(void)
{
	uint64		now = pgq_now_mono();
	uint64		last = pg_atomic_read_u64(last_attempt_at);

	return now - last > ROLE_RETRY_INTERVAL_US &&
		pg_atomic_compare_exchange_u64(last_attempt_at, &last, now);
}

/*
 * Return the database that the members use among themselves.  In a client's database, an extension
 * such as Citus would copy the role and its password to other clusters, or reject the statements.
 */
static Oid
find_members_database(void)
{
	PgqDatabaseList candidates;
	Oid			database = InvalidOid;

	pgq_database_list_load_candidates(&candidates, "");
	for (int i = 0; i < candidates.count && !OidIsValid(database); i++)
		database = pgq_proxy_find_database(candidates.names[i]);
	return database;
}

/*
 * If the proxy role is missing or has the wrong password, start a background worker that fixes it.
 * Does not wait for the worker, and only logs a failure to start it.  Does nothing unless this
 * server is a leader that accepts clients.
 */
void
pgq_proxy_launch_role_repair_if_needed(void)
{
	static BackgroundWorkerHandle *process = NULL;
	PgqBgworkerSpec job = {"pg_quorum role", "pgq_proxy_role_main", BgWorkerStart_RecoveryFinished, true, 0};
	PgqPasswords passwords;
	bool		is_up_to_date;

	if (RecoveryInProgress() || !pgq_gate_is_open_with_valid_lease() ||
		pgq_bgworker_is_running(&process))
		return;
	pgq_proxy_derive_role_passwords(&passwords);
	is_up_to_date = is_role_up_to_date(&passwords);
	explicit_bzero(&passwords, sizeof(passwords));
	if (is_up_to_date || !try_claim_role_update())
		return;
	job.arg = ObjectIdGetDatum(find_members_database());
	if (!pgq_bgworker_start(&job, &process))
		ereport(LOG,
				(errmsg("quorum: could not set up role \"%s\" for forwarded sessions",
						PGQ_PROXY_ROLE),
				 errdetail("The background worker that creates or updates the role could not be "
						   "started. Other members need the role to forward sessions."),
				 errhint("max_worker_processes may be too low.")));
}

/*
 * Entry point of the background worker that creates the proxy role or resets its password.  The
 * argument is the OID of the database to connect to.
 *
 * Several of these workers may run at once, so they serialize on an object lock with classid
 * pg_authid and objid InvalidOid.  We avoid locking the pg_authid table, because any user could
 * block that by altering their own role and leaving the transaction open.
 */
void
pgq_proxy_role_main(Datum database)
{
	PgqPasswords passwords;

	pgq_bgworker_handle_signals(die);
	pgq_bgworker_connect_db_as_superuser(NULL, DatumGetObjectId(database));
	SetConfigOption("default_transaction_read_only", "off", PGC_SUSET, PGC_S_OVERRIDE);
	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();
	(void) SPI_connect();
	LockSharedObject(AuthIdRelationId, InvalidOid, 0, ExclusiveLock);
	PushActiveSnapshot(GetTransactionSnapshot());
	pgq_proxy_derive_role_passwords(&passwords);
	if (!is_role_up_to_date(&passwords))
	{
		pgq_password_set(PGQ_PROXY_ROLE,
						 psprintf("%s ROLE " PGQ_PROXY_ROLE " NOLOGIN", pgq_proxy_role_exists() ? "ALTER" : "CREATE"),
						 passwords.count > 0 ? passwords.text[0] : NULL);
		if (SPI_execute("COMMENT ON ROLE " PGQ_PROXY_ROLE " IS"
						" 'members of the cluster use it to pass on sessions of clients (quorum.connect_to)'",
						false, 0) != SPI_OK_UTILITY)
			elog(ERROR, "could not create role \"%s\"", PGQ_PROXY_ROLE);
		ereport(LOG,
				(errmsg("quorum: role \"%s\" is ready for forwarded sessions",
						PGQ_PROXY_ROLE)));
	}
	explicit_bzero(&passwords, sizeof(passwords));
	PopActiveSnapshot();
	(void) SPI_finish();
	CommitTransactionCommand();
	proc_exit(0);
}

/*
 * Evict a role from PostgreSQL's caches of memberships, each of which holds one role.  What they
 * learn before the database is opened lacks pg_database_owner, and misses invalidations.
 */
void
pgq_role_forget_memberships(void)
{
	(void) has_privs_of_role(ROLE_PG_DATABASE_OWNER, ROLE_PG_MONITOR);
	(void) is_member_of_role(ROLE_PG_DATABASE_OWNER, ROLE_PG_MONITOR);
}

/*
 * Return true if the role is too powerful for its sessions to be forwarded: it has REPLICATION, or
 * is a member of pg_execute_server_program, pg_write_server_files or any role with SUPERUSER or
 * CREATEROLE (rule J6).  Reads shared catalogs only, so it can be called before a database is
 * selected.
 *
 * CREATEROLE counts because, before PostgreSQL 16, it allows joining any role that is not a
 * superuser.  REPLICATION counts because it allows copying all data.  Also, members connect to each
 * other with such a role, and must reach exactly the server that they chose.
 */
bool
pgq_role_is_privileged(Oid role)
{
	Relation	roles = table_open(AuthIdRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(roles, InvalidOid, false, NULL, 0, NULL);
	bool		found = has_rolreplication(role) ||
		is_member_of_role(role, ROLE_PG_EXECUTE_SERVER_PROGRAM) ||
		is_member_of_role(role, ROLE_PG_WRITE_SERVER_FILES);
	HeapTuple	tuple;

	while (!found && HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		const FormData_pg_authid *other = (const FormData_pg_authid *) GETSTRUCT(tuple);

		found = (other->rolsuper || other->rolcreaterole) && is_member_of_role(role, other->oid);
	}
	systable_endscan(scan);
	table_close(roles, AccessShareLock);
	pgq_role_forget_memberships();
	return found;
}
