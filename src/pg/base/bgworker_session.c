/*
 * bgworker_session.c
 *	  How a background worker of this library begins its session in a database.
 *
 * It is the session of a superuser, in a database that may be somebody else's: whose owner can
 * say with ALTER DATABASE … SET what every session begins with, and make objects of any name.
 *
 * Not here: what may be called there (monitor/check_worker.c).
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "utils/guc.h"

#include "base.h"

/*
 * H257: a standby gives no snapshot to who is serializable, as everybody may be by default.
 * Limits of time are meant for people; not every release has all of them.  Nobody may write by
 * default while a maintenance lasts, and a restart is a part of it.
 */
static const char *const settings[][2] = {
	{"search_path", "pg_catalog, pg_temp"},
	{"role", "none"},
	{"default_transaction_isolation", "read committed"},
	{"default_transaction_read_only", "off"},
	{"lock_timeout", "0"},
	{"transaction_timeout", "0"},
};

void
pgq_own_session_begin(const char *database, Oid number)
{
	if (database != NULL)
		BackgroundWorkerInitializeConnection(database, NULL, 0);
	else
		BackgroundWorkerInitializeConnectionByOid(number, InvalidOid, 0);

	/* The owner may also have set session_authorization, which a client's login would override. */
	SetSessionAuthorization(BOOTSTRAP_SUPERUSERID, true);
	for (int i = 0; i < (int) lengthof(settings); i++)
	{
		if (GetConfigOption(settings[i][0], true, false) != NULL)
			SetConfigOption(settings[i][0], settings[i][1], PGC_SUSET, PGC_S_OVERRIDE);
	}
}
