/*
 * notify.c
 *	  What systemd is told beside what PostgreSQL tells it.
 *
 * It does not decide when the server stops or starts (restart.c).  The protocol is one
 * datagram to the socket that NOTIFY_SOCKET names (sd_notify(3)), so no library is needed,
 * and a server that was built without systemd does the same.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/guc.h"

#include "notify.h"
#include "shared/processes.h"
#include "shmem.h"

#define VARIABLE	"NOTIFY_SOCKET"

/* Each promise of more to come holds for so long, and is renewed much earlier. */
#define EXTEND_US	INT64CONST(60000000)
#define RENEW_US	INT64CONST(5000000)

static char *muted_socket = NULL;
static bool busy = false;
static uint64 said_at = 0;		/* mono microseconds */

void
pgq_notify_mute(void)
{
	const char *name = getenv(VARIABLE);

	if (muted_socket != NULL || name == NULL)
		return;
	muted_socket = strdup(name);
	(void) unsetenv(VARIABLE);
}

void
pgq_notify_unmute(void)
{
	if (muted_socket != NULL)
		(void) setenv(VARIABLE, muted_socket, 1);
}

/*
 * Where a unit names external_pid_file, as Debian's does, systemd waits for it, and whoever starts
 * the service waits for systemd.  The server writes it when its ports are open, which is much later
 * when there is something to bring back, or to wait for.
 */
void
pgq_notify_pid(void)
{
	FILE	   *file = external_pid_file ? fopen(external_pid_file, "w") : NULL;

	if (file == NULL)
		return;
	fprintf(file, "%d\n", MyProcPid);
	fclose(file);
	(void) chmod(external_pid_file, S_IRUSR | S_IWUSR | S_IRGRP | S_IROTH);
}

static void
forget_pid(int code, Datum arg)
{
	(void) code;
	(void) arg;
	if (external_pid_file)
		(void) unlink(external_pid_file);
}

void
pgq_notify_busy(void)
{
	uint64		now = pgq_now_mono();
	char		text[128];

	if (busy && now - said_at < RENEW_US)
		return;
	if (!busy)
	{
		pgq_notify_pid();
		on_proc_exit(forget_pid, 0);
	}
	snprintf(text, sizeof(text), "EXTEND_TIMEOUT_USEC=" INT64_FORMAT "%s", EXTEND_US,
			 busy ? "" : "\nSTATUS=Rewinding or cloning this server; see the server log");
	busy = true;
	said_at = now;
	pgq_notify_service_manager(text);
}

void
pgq_notify_done(void)
{
	if (busy)
		pgq_notify_service_manager("STATUS=");
	busy = false;
}
