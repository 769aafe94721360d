/*
 * verify_own_copy_of_bad_page.c
 *	  Verify a standby's copy of the page that its leader has found invalid.
 *
 * Damage can be older than the cluster, so that all members have copied it.  A standby would not
 * know that before a client reads the page, and each member would lead in turn.  It therefore asks
 * the leader which page is invalid, and verifies its own copy before it offers to take over (rules
 * G9, G10).  If the leader does not answer, or does not know the page, the standby counts as sound.
 *
 * The test can block, so the quorum worker starts a background worker for it.
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"

#include "base/background_worker.h"
#include "base/remote_query.h"
#include "health/health.h"
#include "state/damage_marker_files.h"
#include "stream/follow_leader.h"
#include "worker.h"

#define QUERY_TIMEOUT_US	UINT64CONST(10000000)

/* Uses the same privilege as pg_rewind. */
#define READ_DETAIL_SQL \
	"SELECT pg_catalog.encode(pg_catalog.pg_read_binary_file($1::pg_catalog.text," \
	" 0::pg_catalog.int8, 1024::pg_catalog.int8, true), 'escape')"

/*
 * Start the test, unless one has begun since the last call with "restart", and return true once it
 * has ended.  Called by the quorum worker of a standby whose leader reports damage; does not block.
 */
bool
pgq_page_test_poll(bool restart)
{
	static const PgqBgworkerSpec spec = {"pg_quorum page test", "pgq_leader_page_test_main",
	BgWorkerStart_PostmasterStart, false, 0};
	static BackgroundWorkerHandle *handle = NULL;
	static bool started = false;

	if (restart)
		started = false;
	if (pgq_bgworker_is_running(&handle))
		return false;
	if (started)
		return true;
	started = pgq_bgworker_start(&spec, &handle);
	return false;
}

/*
 * Main function of the background worker.
 */
void
pgq_leader_page_test_main(Datum arg)
{
	uint64		deadline = pgq_now_mono() + QUERY_TIMEOUT_US;
	char	   *conninfo;
	PGconn	   *conn;
	PGresult   *result = NULL;

	pgq_bgworker_handle_signals(die);
	conninfo = pgq_conninfo_for_leader_database("pg_quorum page test");
	if (conninfo == NULL)
		proc_exit(0);
	conn = pgq_remote_connect(conninfo, deadline);
	if (PQstatus(conn) == CONNECTION_OK)
		result = pgq_remote_query(conn, READ_DETAIL_SQL,
								  psprintf(PGQ_DAMAGE_FILE_PREFIX "%s",
										   pgq_damage_kind_name(PGQ_DAMAGE_PAGE)), deadline);
	if (PQresultStatus(result) == PGRES_TUPLES_OK && PQntuples(result) == 1)
		pgq_damage_record_if_page_bad_here_too(PQgetvalue(result, 0, 0));
	else
		ereport(LOG,
				(errmsg("quorum: could not ask the leader which data page is invalid: %s",
						pchomp(PQerrorMessage(conn))),
				 errdetail("The leader has found an invalid page in its data files. This standby "
						   "wanted to check whether the same page is invalid here too. It skips "
						   "that check, and assumes that the page is valid here.")));
	PQclear(result);
	PQfinish(conn);
	proc_exit(0);
}
