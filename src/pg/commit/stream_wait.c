/*
 * stream_wait.c
 *	  Make physical streams to servers and tools outside the cluster wait for the quorum.
 *
 * PostgreSQL sends whatever the local server has flushed.  If a failover discards that WAL, a plain
 * standby shows rows that were never acknowledged, and neither it nor pg_receivewal can follow the
 * next leader (rule T10).  A standby is also stuck once it has chosen a timeline that the cluster
 * then abandons, so the history file of an unconfirmed timeline waits too.
 *
 * There is no hook for this, so the walsender gets a wrapped copy of PqCommMethods.  While it waits
 * there, it neither reads replies nor sends keepalives.  The wait therefore soon ends with an
 * error, and the client reconnects, possibly to a new leader.
 *
 * These streams have the user's wal_sender_timeout, so a restart in place does not wait for them.
 */
#include "postgres.h"

#include "access/timeline.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "replication/slot.h"
#include "replication/walsender_private.h"
#include "storage/ipc.h"

#include "auth/auth.h"
#include "base/guc.h"
#include "base/server_layout.h"
#include "base/slot_name.h"
#include "confirmed_wal.h"
#include "stream_wait.h"
#include "walsender/xlogdata_message.h"

#define WAIT_TIMEOUT_US		UINT64CONST(5000000)

/* After a handover, a shutdown waits this long for outside streams, unless they stall. */
#define DELIVERY_LIMIT_US	UINT64CONST(5000000)
#define DELIVERY_STALL_US	UINT64CONST(1000000)

/* On a standby, each poll costs the leader a heartbeat. */
#define POLL_MIN_MS			(RecoveryInProgress() ? 10 : 1)

#define RECONNECT_HINT		"Reconnect to the leader. If the error persists, see quorum.status."

/* The DataRow of TIMELINE_HISTORY begins with the number of columns and the length of the name. */
#define HISTORY_ROW_PREFIX	"\0\2\0\0\0\20"
#define HISTORY_NAME_LENGTH	16

static const PQcommMethods *real_methods;

/* This server's timeline when the stream began.  All WAL of the stream is in its history. */
static TimeLineID stream_tli;

/* The WAL of the stream is confirmed up to this LSN, as far as this process has checked. */
static XLogRecPtr sendable_lsn;

/*
 * Return the LSN at which the history of "newer" leaves the timeline "older", or InvalidXLogRecPtr
 * if it does not contain that timeline, or if this server lacks its history file.
 */
static XLogRecPtr
find_fork(TimeLineID older, TimeLineID newer)
{
	static TimeLineHistoryEntry known;
	static TimeLineID known_newer;
	List	   *history;
	ListCell   *cell;

	if (known.tli == older && known_newer == newer)
		return known.end;
	if (!existsTimeLineHistory(newer))
		return InvalidXLogRecPtr;
	known = (TimeLineHistoryEntry) {.tli = older};
	known_newer = newer;
	history = readTimeLineHistory(newer);
	foreach(cell, history)
	{
		const TimeLineHistoryEntry *entry = lfirst(cell);

		if (entry->tli == older)
			known = *entry;
	}
	list_free_deep(history);
	return known.end;
}

/*
 * Advance sendable_lsn.  Returns false if it cannot advance any further, because a later leader has
 * left the timeline of the stream.
 */
static bool
update_sendable_lsn(void)
{
	QuorumWalPos confirmed = pgq_confirmed_wal_position();
	XLogRecPtr	fork;

	if (confirmed.tli == stream_tli || confirmed.tli == 0)
	{
		sendable_lsn = Max(sendable_lsn, confirmed.lsn);
		return true;
	}

	/* After a fork, the same LSN stands for different WAL. */
	fork = find_fork(Min(confirmed.tli, stream_tli), Max(confirmed.tli, stream_tli));
	sendable_lsn = Max(sendable_lsn, Min(confirmed.lsn, fork));
	return confirmed.tli < stream_tli || fork == InvalidXLogRecPtr;
}

/*
 * Wrapper for pq_putmessage_noblock(): send each part of a physical XLogData message once a quorum
 * has flushed it.  Raises an error on timeout, or if a failover has discarded the rest.
 */
static void
put_wal_when_confirmed(char type, const char *data, size_t size)
{
	XLogRecPtr	start;
	XLogRecPtr	end;
	XLogRecPtr	sent;
	uint64		since;

	if (!pgq_xlogdata_parse(type, data, size, &start, &end) || end <= sendable_lsn ||
		(MyReplicationSlot != NULL && SlotIsLogical(MyReplicationSlot)))
	{
		real_methods->putmessage_noblock(type, data, size);
		return;
	}
	since = pgq_now_mono();
	for (sent = start; pgq_is_member();)
	{
		bool		may_advance = update_sendable_lsn();

		if (end <= sendable_lsn)
			break;
		if (sent < sendable_lsn)
		{
			pgq_xlogdata_put_part(real_methods, data, start, sent, sendable_lsn);
			sent = sendable_lsn;
		}
		(void) real_methods->flush_if_writable();
		if (!may_advance || !pgq_confirmed_wal_sleep(since, WAIT_TIMEOUT_US, POLL_MIN_MS))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot send WAL at %X/%X because a quorum has not confirmed it",
							LSN_FORMAT_ARGS(sent)),
					 may_advance ? errdetail("A failover could discard that WAL.") :
					 errdetail("A failover has discarded that WAL."),
					 errhint(RECONNECT_HINT)));
	}
	pgq_xlogdata_put_part(real_methods, data, start, sent, end);
}

/* Return the timeline whose history file the message carries, or 0 for any other message. */
static TimeLineID
timeline_of_history_row(char type, const char *data, size_t size)
{
	const size_t prefix = sizeof(HISTORY_ROW_PREFIX) - 1;
	char		name[HISTORY_NAME_LENGTH + 1] = {0};

	if (type != 'D' || size < prefix + HISTORY_NAME_LENGTH ||
		memcmp(data, HISTORY_ROW_PREFIX, prefix) != 0)
		return 0;
	memcpy(name, data + prefix, HISTORY_NAME_LENGTH);
	return IsTLHistoryFileName(name) ? (TimeLineID) strtoul(name, NULL, 16) : 0;
}

/*
 * Return true if the client is pg_basebackup under another application_name.  Unless it is told
 * otherwise, it first creates a slot that is named after this process.
 */
static bool
has_slot_of_base_backup(void)
{
	char		name[NAMEDATALEN];

	snprintf(name, sizeof(name), "pg_basebackup_%d", MyProcPid);
	return SearchNamedReplicationSlot(name, true) != NULL;
}

/*
 * Wrapper for pq_putmessage(): notice the start of a stream, and send a history file only once a
 * quorum has WAL of that timeline or a later one.  Raises an error on timeout.
 */
static int
put_history_when_confirmed(char type, const char *data, size_t size)
{
	TimeLineID	tli = timeline_of_history_row(type, data, size);
	uint64		since = tli != 0 ? pgq_now_mono() : 0;

	if (type == 'W')			/* CopyBothResponse: START_REPLICATION was accepted */
	{
		sendable_lsn = has_slot_of_base_backup() ? PG_UINT64_MAX : InvalidXLogRecPtr;
		if (RecoveryInProgress())
			(void) GetXLogReplayRecPtr(&stream_tli);
		else
			stream_tli = GetWALInsertionTimeLine();
	}
	while (tli != 0 && pgq_is_member() && pgq_confirmed_wal_position().tli < tli &&
		   !has_slot_of_base_backup())
	{
		if (!pgq_confirmed_wal_sleep(since, WAIT_TIMEOUT_US, POLL_MIN_MS))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot send the history of timeline %u because a quorum has not confirmed it", tli),
					 errdetail("A failover could discard that timeline."),
					 errhint(RECONNECT_HINT)));
	}
	return real_methods->putmessage(type, data, size);
}

/*
 * Wrapper for pq_flush_if_writable(), which a walsender calls in every cycle.  It exits if that
 * fails.  A fast shutdown would otherwise wait until the client has all WAL.
 */
static int
flush_unless_restarting(void)
{
	int			result = real_methods->flush_if_writable();

	return pg_atomic_read_u32(&pgq_shared->restart_mode) == PGQ_RESTART_FAST ? EOF : result;
}

/* Exit callback of a member's walsender.  An outside stream may still need its position. */
static void
remember_acknowledged_wal(int code, Datum arg)
{
	if (code == 0)
		pgq_confirmed_wal_remember_current();
}

/*
 * Set up this walsender for its kind of client.  The quorum depends on the streams of members and
 * on what their programs fetch, so those have our timeouts and never wait.  A base backup must be
 * possible without a quorum.  All other streams wait whenever the server is a member.
 *
 * Call at login, after pgq_proof_examine() has rejected a false use of a member's name.
 */
void
pgq_stream_wait_install(const char *application)
{
	static PGQ_FUNCTION_TABLE(PQcommMethods, wrapped);

	if (application == NULL)
		application = "";
	if (pgq_slot_name_to_node_id(application) != QUORUM_NO_NODE ||
		pgq_own_session_has_name(application))
	{
		if (!am_db_walsender)
			pgq_guc_override_stream_timeouts();
		before_shmem_exit(remember_acknowledged_wal, (Datum) 0);
		return;
	}
	real_methods = PqCommMethods;
	wrapped.copy = *real_methods;
	wrapped.copy.flush_if_writable = flush_unless_restarting;
	if (strcmp(application, "pg_basebackup") != 0)
	{
		wrapped.copy.putmessage = put_history_when_confirmed;
		wrapped.copy.putmessage_noblock = put_wal_when_confirmed;
	}
	PqCommMethods = &wrapped.copy;
}

/*
 * Return true while a stream lacks confirmed WAL, and is making progress.  The quorum worker polls
 * this before it ends a server that has handed over for a shutdown, because PostgreSQL does not
 * wait for walsenders in an immediate shutdown.
 */
bool
pgq_stream_wait_is_delivering(void)
{
	static uint64 started_at = 0;
	static uint64 progressed_at;
	static uint64 last_progress = 0;
	XLogRecPtr	confirmed = pgq_confirmed_wal_position().lsn;
	uint64		now = pgq_now_mono();
	uint64		progress = 0;

	for (int i = 0; i < max_wal_senders; i++)
	{
		WalSnd	   *sender = &WalSndCtl->walsnds[i];

		SpinLockAcquire(&sender->mutex);
		if (sender->pid != 0 && sender->write < confirmed &&
			(sender->state == WALSNDSTATE_CATCHUP || sender->state == WALSNDSTATE_STREAMING))
			progress += sender->sentPtr + sender->write;
		SpinLockRelease(&sender->mutex);
	}
	if (started_at == 0)
		started_at = now;
	if (progress != last_progress)
		progressed_at = now;
	last_progress = progress;
	return progress != 0 && now - progressed_at < DELIVERY_STALL_US &&
		now - started_at < DELIVERY_LIMIT_US;
}
