/*
 * health_session.c
 *	  In the session that the worker opens to its own server: what every client needs there.
 *
 * The worker (health_probe.c) sees whether the session gets an answer.  The session itself makes a file: a
 * quota, a lack of inodes, or a file system that has become read-only would refuse that, though
 * there is room.  It may take as long as it likes: only this session waits.
 *
 * Such a session comes every few seconds, so it leaves no lines in a log of connections.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/file_perm.h"
#include "miscadmin.h"

#include "health.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/libpq-be.h"

/*
 * Base backups, rewinds and clones leave such names alone.  Not in pg_quorum: a server that is no
 * member yet has no such directory, and would hand its first term over for that.
 */
#define PROBE_FILE	"base/pgsql_tmp.visit"

PgqHealthShared *pgq_health_shared = NULL;

static PgqBlock block = {"pg_quorum serving", &pgq_health_shared, sizeof(PgqHealthShared), 0, NULL};

void
pgq_health_init(void)
{
	pgq_shmem_register_block(&block);
}

/* Who has connected to a Unix socket cannot lie about its process. */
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

/* errno, or 0.  A quota may count only what was written. */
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

void
pgq_health_record_session_start(void)
{
	if (pgq_health_shared != NULL && !pgq_health_is_probe_session())
		pg_atomic_write_u64(&pgq_health_shared->last_session_at, pgq_now_mono());
}

void
pgq_health_on_client_auth(void)
{
	uint32		error;
	uint32		before;

	if (pgq_health_shared == NULL || !pgq_health_is_probe_session())
		return;
	ereport(DEBUG1, (errmsg_internal("quorum: this server lets its own worker in")));
	error = (uint32) write_probe_file();
	before = pg_atomic_exchange_u32(&pgq_health_shared->file_error, error);
	errno = (int) error;
	if (error != 0 && before == 0)
		ereport(WARNING,
				(errmsg("quorum: no file can be made in the data directory: %m"),
				 errdetail("A leader in this state hands its term over to a member where that works."),
				 errhint("See quotas, inodes, and whether the file system has become read-only.")));
	else if (error == 0 && before != 0)
		ereport(NOTICE, (errmsg("quorum: files can be made in the data directory again")));
}
