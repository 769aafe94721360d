/*
 * health_probe_backend.c
 *	  Backend side of the health probe.
 *
 * The quorum worker connects to its own server every few seconds to see whether a session gets a
 * response (see health_probe.c).  The backend of that session also writes a small file.  This
 * detects an exceeded quota, a lack of inodes or a read-only file system, none of which shows up as
 * low disk space.  If the write blocks, only the probe session waits.
 *
 * The session ends right after authentication.  It opens no database and assumes no role, so its
 * result cannot depend on their settings, privileges, connection limits or login triggers.
 *
 * Because probes are frequent, their LOG messages, such as those of log_connections, are suppressed
 * in log_pipe_stall.c.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/file_perm.h"
#include "miscadmin.h"
#include "storage/ipc.h"

#include "base/libpq_backend.h"
#include "health.h"

/*
 * Base backups, rewinds and clones skip names that start with pgsql_tmp.  The file is not in
 * pg_quorum/, because that directory does not exist before the server is a member, and the failure
 * would make a new leader hand over its first term.
 */
#define PROBE_FILE	"base/pgsql_tmp.visit"

PgqHealthShared *pgq_health_shared = NULL;

const PgqBlock pgq_health_block = {"pg_quorum serving", &pgq_health_shared, sizeof(PgqHealthShared), 0, NULL};

/*
 * Return true if this backend serves the health probe of the local quorum worker.  The test uses
 * the peer PID of the Unix socket, which a client cannot forge.
 */
bool
pgq_health_is_probe_session(void)
{
	static int	cached = -1;
	struct ucred peer;
	socklen_t	size = sizeof(peer);

	if (MyProcPort == NULL || MyBackendType == B_BG_WORKER || pgq_shared->worker_pid == 0)
		return false;
	if (cached < 0)
		cached = MyProcPort->raddr.addr.ss_family == AF_UNIX &&
			getsockopt(MyProcPort->sock, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 &&
			peer.pid == pgq_shared->worker_pid;
	return cached == 1;
}

/*
 * Create, write and remove the probe file.  Returns 0, or the errno of the failure.  We write a
 * page because a quota may count only data, not empty files.
 */
static int
write_probe_file(void)
{
	static const char page[BLCKSZ] = "";
	int			file = open(PROBE_FILE, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC,
							pg_file_create_mode);
	int			error = 0;

	if (file < 0)
		return errno;
	errno = 0;
	if (write(file, page, sizeof(page)) != (ssize_t) sizeof(page))
		error = errno != 0 ? errno : ENOSPC;
	if (close(file) != 0 && error == 0)
		error = errno;
	(void) unlink(PROBE_FILE);
	return error;
}

/*
 * Record that a client has obtained a session.  Called in a backend just before it becomes ready
 * for its first query.
 */
void
pgq_health_record_session_start(void)
{
	if (pgq_health_shared != NULL)
		pg_atomic_write_u64(&pgq_health_shared->last_session_at, pgq_now_mono());
}

/* Test whether a file can be written, publish the result, and report when it changes. */
static void
test_file_creation(void)
{
	uint32		error = (uint32) write_probe_file();
	uint32		before = pg_atomic_exchange_u32(&pgq_health_shared->file_error, error);

	errno = (int) error;
	if (error != 0 && before == 0)
		ereport(WARNING,
				(errmsg("quorum: could not create a file in the data directory: %m"),
				 errdetail("If this server is the leader, it hands over leadership to a member "
						   "that can create files."),
				 errhint("Check quotas, free inodes, and whether the file system has become read-only.")));
	else if (error == 0 && before != 0)
		ereport(NOTICE, (errmsg("quorum: files can be created in the data directory again")));
}

/*
 * In a health probe session, run the tests, answer with ReadyForQuery and exit.  Returns only in
 * other sessions.  Called from ClientAuthentication_hook, whether or not authentication succeeded.
 *
 * Reading pg_database also uses the lock table and the shared statistics, as every login does.
 */
void
pgq_health_run_tests_and_exit_if_probe(void)
{
	if (pgq_health_shared == NULL || !pgq_health_is_probe_session())
		return;
	ereport(DEBUG1, (errmsg_internal("quorum: this server accepts the health check connection of "
									 "its quorum worker")));
	test_file_creation();
	pgq_damage_update_from_startup_files();
	pgq_inspection_request_if_db_dir_missing(
		pg_atomic_fetch_add_u32(&pgq_health_shared->probe_count, 1));
	(void) pq_putmessage('Z', "I", 1);
	(void) pq_flush();
	proc_exit(0);
}
