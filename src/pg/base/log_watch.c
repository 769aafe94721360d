/*
 * log_watch.c
 *	  Tells parts of this library of events that PostgreSQL logs, but has no hook for.
 *
 * All texts of the server log that this library knows stand in the table below: a new release may
 * reword them.  They are compared with the untranslated format of a message, from its begin.
 *
 * It does not see what log_min_messages keeps out of the log (promote.c sees to that).
 */
#include "postgres.h"

#include "miscadmin.h"

#include "log_watch.h"

typedef enum Speaker
{
	POSTMASTER,
	STARTUP,
	WALRECEIVER,
	CHECKPOINTER
} Speaker;

typedef struct Text
{
	PgqHeard	heard;
	Speaker		speaker;
	int			level;			/* at least */
	const char *begin;
} Text;

static const Text texts[] = {
	/* right before systemd is told that the service stops */
	{PGQ_HEARD_SHUTDOWN, POSTMASTER, LOG, "received fast shutdown request"},
	{PGQ_HEARD_SHUTDOWN, POSTMASTER, LOG, "received immediate shutdown request"},

	/* from here on nobody can connect */
	{PGQ_HEARD_SMART_STOP, POSTMASTER, LOG, "received smart shutdown request"},

	{PGQ_HEARD_STOPPING, POSTMASTER, LOG, "received fast shutdown request"},
	{PGQ_HEARD_CHILD_ENDED, POSTMASTER, LOG, "%s (PID %d) exited with exit code"},

	{PGQ_HEARD_RELOAD, POSTMASTER, LOG, "received SIGHUP, reloading configuration files"},
	{PGQ_HEARD_NO_COPYING, POSTMASTER, LOG, "replication slot synchronization requires"},

	/* before any file of the new timeline is written (V8) */
	{PGQ_HEARD_PROMOTION, STARTUP, LOG, "selected new timeline ID: %u"},

	{PGQ_HEARD_REPLAY_STOPPED, STARTUP, LOG, "recovery has paused"},
	{PGQ_HEARD_REPLAY_STOPPED, STARTUP, LOG,
	"recovery aborted because of insufficient parameter settings"},

	{PGQ_HEARD_NO_ORIGIN, STARTUP, ERROR, "could not find free replication state slot"},

	{PGQ_HEARD_HIDDEN_WAL, STARTUP, ERROR, "according to history file, WAL location"},

	{PGQ_HEARD_STREAM_ENDED, WALRECEIVER, ERROR, "could not receive data from WAL stream"},

	{PGQ_HEARD_NO_RECOVERY, STARTUP, FATAL,
	"requested timeline %u does not contain minimum recovery point"},
	{PGQ_HEARD_NO_RECOVERY, STARTUP, FATAL,
	"unexpected timeline ID %u in checkpoint record, before reaching minimum recovery point"},
	{PGQ_HEARD_NO_RECOVERY, STARTUP, FATAL,
	"requested timeline %u is not a child of this server's history"},
	{PGQ_HEARD_NO_RECOVERY, STARTUP, FATAL, "could not locate required checkpoint record"},
	{PGQ_HEARD_NO_RECOVERY, STARTUP, FATAL, "could not find redo location"},
	{PGQ_HEARD_NO_RECOVERY, STARTUP, FATAL, "WAL ends before"},

	/* with log_checkpoints, which is on by default */
	{PGQ_HEARD_CHECKPOINT, CHECKPOINTER, LOG, "checkpoint starting:"},
	{PGQ_HEARD_CHECKPOINT, CHECKPOINTER, LOG, "restartpoint starting:"},
	{PGQ_HEARD_CHECKPOINT_END, CHECKPOINTER, LOG, "checkpoint complete:"},
	{PGQ_HEARD_CHECKPOINT_END, CHECKPOINTER, LOG, "restartpoint complete:"},

	/* our own: redo_dbcopy_rewind.c */
	{PGQ_HEARD_NO_RECOVERY, STARTUP, FATAL, "database %u was moved or copied by files since"}
};

static PgqLogWatcher watchers[PGQ_HEARD_KINDS];

static bool is_speaking(Speaker speaker);

void
pgq_log_watch(PgqHeard heard, PgqLogWatcher watcher)
{
	watchers[heard] = watcher;
}

/* An error of a watcher ends its process: none of these has somebody who would catch it. */
void
pgq_log_watch_tell(const ErrorData *edata)
{
	static bool telling = false;	/* what a watcher logs concerns no watcher */

	for (int i = 0; i < (int) lengthof(texts) && !telling && edata->message_id != NULL; i++)
	{
		const Text *text = &texts[i];

		if (watchers[text->heard] == NULL || edata->elevel < text->level ||
			!is_speaking(text->speaker) ||
			strncmp(edata->message_id, text->begin, strlen(text->begin)) != 0)
			continue;
		telling = true;
		watchers[text->heard] (edata->message);
		telling = false;
	}
}

static bool
is_speaking(Speaker speaker)
{
	switch (speaker)
	{
		case POSTMASTER:
			return MyProcPid == PostmasterPid;
		case STARTUP:
			return AmStartupProcess();
		case WALRECEIVER:
			return AmWalReceiverProcess();
		case CHECKPOINTER:
			return AmCheckpointerProcess();
	}
	return false;
}
