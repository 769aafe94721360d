/*
 * proxy_role.c
 *	  The role as which members log in with the session of a client.
 *
 * Its password is made from the members' one, and it is not permitted to log in.  PostgreSQL
 * compares the password first, and proxy_accept.c puts the name of the client in place in between.
 * So the password alone opens no session, nor does it on a server without this library.
 *
 * The leader makes the role when it sees the first session with quorum.connect_to, also if none is
 * passed on: so each member knows that a client may have one name for all of them (client_disconnect.c).
 * The role gets that password when it has another one: behind an update, a dump of another cluster,
 * a DROP ROLE, a change by hand.  Members that need none give it none.
 *
 * Not here: a new password for all members (settings/rotation_funcs.c).
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "commands/dbcommands.h"
#include "executor/spi.h"
#include "libpq/crypt.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

#include "auth/auth.h"
#include "base/background_worker.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "commit/gate.h"
#include "features/settings/settings.h"
#include "proxy.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/auth.h"

#define ROLE_RETRY_INTERVAL_US	UINT64CONST(1000000)

bool
pgq_proxy_role_exists(void)
{
	return OidIsValid(get_role_oid(PGQ_PROXY_ROLE, true));
}

void
pgq_proxy_get_role_passwords(PgqPasswords *passwords)
{
	char		user[PGQ_CONNINFO_VALUE_SIZE];
	char		password[PGQ_PASSWORD_SIZE];

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", user, sizeof(user));
	pgq_passfile_read(user, passwords);
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "password", password, sizeof(password));
	if (password[0] != '\0')
	{
		strlcpy(passwords->text[0], password, sizeof(passwords->text[0]));
		passwords->count = 1;
	}
	for (int i = 0; i < passwords->count; i++)
		pgq_proxy_derive_password(passwords->text[i]);
	explicit_bzero(password, sizeof(password));
}

/* The role is there, and has the password of the members if they have one. */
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

/* Strangers, who do not know the secret of the cluster, make no role. */
static bool
is_login_from_member(const Port *port)
{
	const char *text = port->application_name != NULL ? pgq_decrypt_string(port->application_name) : NULL;

	return text != NULL && strcmp(text, PGQ_PROXY_APPLICATION_NAME) == 0;
}

void
pgq_proxy_on_auth_failure(const Port *port)
{
	if (strcmp(port->user_name, PGQ_PROXY_ROLE) == 0 && pgq_is_member() && is_login_from_member(port))
		pgq_proxy_ensure_role(get_database_oid(port->database_name, true));
}

/* Many clients may be refused at once, and processes for this are few. */
static bool
try_claim_role_update(void)
{
	uint64		now = pgq_now_mono();
	uint64		last = pg_atomic_read_u64(&pgq_shared->proxy_role_attempt_at);

	return now - last > ROLE_RETRY_INTERVAL_US &&
		pg_atomic_compare_exchange_u64(&pgq_shared->proxy_role_attempt_at, &last, now);
}

void
pgq_proxy_ensure_role(Oid database)
{
	static BackgroundWorkerHandle *process = NULL;
	PgqBgworkerSpec		job = {"pg_quorum role", "pgq_relay_role_main", BgWorkerStart_RecoveryFinished, true,
	ObjectIdGetDatum(database)};
	PgqPasswords passwords;

	if (RecoveryInProgress() || !pgq_gate_may_serve() || !OidIsValid(database) ||
		pgq_bgworker_is_running(&process))
		return;
	pgq_proxy_get_role_passwords(&passwords);
	if (!is_role_up_to_date(&passwords) && try_claim_role_update() && !pgq_bgworker_start(&job, &process))
		ereport(LOG,
				(errmsg("quorum: role \"%s\" could not be made ready for the members",
						PGQ_PROXY_ROLE),
				 errhint("max_worker_processes may be too low.")));
	explicit_bzero(&passwords, sizeof(passwords));
}

static void
execute_role_ddl(const char *sql)
{
	if (SPI_execute(sql, false, 0) != SPI_OK_UTILITY)
		elog(ERROR, "could not make role \"%s\"", PGQ_PROXY_ROLE);
}

/*
 * Several members may have asked at once: the first one makes the role.  They wait for each other,
 * and not for who changes a role of his own: everybody may, and keep that transaction open.
 */
void
pgq_relay_role_main(Datum database)
{
	PgqPasswords passwords;

	/* H297 */
	pqsignal(SIGTERM, die);
	BackgroundWorkerUnblockSignals();
	pgq_bgworker_connect(NULL, DatumGetObjectId(database));
	SetConfigOption("default_transaction_read_only", "off", PGC_SUSET, PGC_S_OVERRIDE);
	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();
	(void) SPI_connect();
	LockSharedObject(AuthIdRelationId, InvalidOid, 0, ExclusiveLock);
	PushActiveSnapshot(GetTransactionSnapshot());
	pgq_proxy_get_role_passwords(&passwords);
	if (!is_role_up_to_date(&passwords))
	{
		const char *verifier = passwords.count == 0 ? "NULL" :
			quote_literal_cstr(encrypt_password(PASSWORD_TYPE_SCRAM_SHA_256, PGQ_PROXY_ROLE,
												passwords.text[0]));

		execute_role_ddl(psprintf("%s ROLE %s NOLOGIN PASSWORD %s VALID UNTIL 'infinity'",
					 pgq_proxy_role_exists() ? "ALTER" : "CREATE", PGQ_PROXY_ROLE, verifier));
		execute_role_ddl("COMMENT ON ROLE " PGQ_PROXY_ROLE " IS"
			" 'members of the cluster use it to pass on sessions of clients (quorum.connect_to)'");
		ereport(LOG,
				(errmsg("quorum: role \"%s\" is ready for sessions that members pass on",
						PGQ_PROXY_ROLE)));
	}
	explicit_bzero(&passwords, sizeof(passwords));
	PopActiveSnapshot();
	(void) SPI_finish();
	CommitTransactionCommand();
	proc_exit(0);
}

/*
 * Before 16 who has CREATEROLE can make itself a member of each role that is no superuser.  With
 * REPLICATION a role copies all data, and the members' own sessions are about one server.  Only
 * catalogs that all databases share are read: a session looks at this before it has a database.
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
	return found;
}
