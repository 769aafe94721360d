/*
 * slot_wait.c
 *	  Acknowledge the creation or removal of a logical slot once a quorum has recorded it.
 *
 * Slots reach the standbys in the records of slot_logger.c.  A command or function that creates a
 * slot returns once a quorum has flushed such a record, and otherwise fails (rule T8).
 *
 * The slot of a table's initial copy is dropped in another order.  Its subscriber records that the
 * copy is complete only after the reply to DROP_REPLICATION_SLOT, and needs the slot again if that
 * reply is lost.  So the reply must not wait.  Instead, we mark the slot when the subscriber ends
 * its stream, and wait for that record.  A new leader drops a marked slot that is not resumed.
 *
 * There is no hook for replication commands, so a logical walsender gets a wrapped copy of
 * PqCommMethods, and recognizes them by their command tags.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "replication/slot.h"
#include "tcop/tcopprot.h"
#include "utils/fmgroids.h"

#include "base/libpq_backend.h"
#include "base/server_layout.h"
#include "confirmed_wal.h"
#include "slot_wait.h"
#include "slotsync/slotsync.h"

#define WAIT_TIMEOUT_US		(60 * UINT64CONST(1000000))

static const PQcommMethods *original_methods;

static bool has_created_slot = false;	/* in the current statement */

static bool
is_member_primary(void)
{
	return pgq_is_member() && !RecoveryInProgress();
}

/* Wait until a quorum has all WAL that is flushed.  Returns false on timeout. */
static bool
wait_for_flushed_wal(uint64 start)
{
	XLogRecPtr	lsn = GetFlushRecPtr(NULL);

	while (pgq_confirmed_wal_current_lsn() < lsn)
	{
		if (!pgq_confirmed_wal_sleep(start, WAIT_TIMEOUT_US, 1))
			return false;
	}
	return true;
}

/* Wait until a quorum has a record with the present logical slots.  Returns false on timeout. */
static bool
wait_for_slot_record(void)
{
	uint64		start = pgq_now_mono();

	(void) pgq_slot_logger_flush_for_switchover(false, false);
	while (!pgq_slot_logger_flush_for_switchover(false, true))
	{
		if (!pgq_confirmed_wal_sleep(start, WAIT_TIMEOUT_US, 1))
			return false;
	}
	return wait_for_flushed_wal(start);
}

/* Note that the current statement creates a logical slot. */
void
pgq_slot_wait_note_creation(void)
{
	has_created_slot = true;
}

/* Note a call of a function that copies a slot, which decodes no WAL. */
void
pgq_slot_wait_note_function(Oid function)
{
	if (function == F_PG_COPY_LOGICAL_REPLICATION_SLOT_NAME_NAME ||
		function == F_PG_COPY_LOGICAL_REPLICATION_SLOT_NAME_NAME_BOOL ||
		function == F_PG_COPY_LOGICAL_REPLICATION_SLOT_NAME_NAME_BOOL_NAME)
		has_created_slot = true;
}

/* At the end of a statement, wait for the slot that it has created.  Raises an error on timeout. */
void
pgq_slot_wait_after_creation(void)
{
	if (likely(!has_created_slot))
		return;
	has_created_slot = false;
	if (!is_member_primary())
		return;
	if (pgq_slot_logger_has_started() && !wait_for_slot_record())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("a quorum has not confirmed the new replication slot"),
				 errdetail("The slot exists on this server, but a failover could lose it."),
				 errhint("Check the server log and the view quorum.members. Then drop the slot, and create it again.")));
	if (pgq_slot_logger_omits_slots())
		ereport(WARNING,
				(errmsg("quorum: the new replication slot will not survive a leader change"),
				 errdetail("Copying slots to the standbys needs a background worker and one more slot."),
				 errhint("Raise max_worker_processes or max_replication_slots on every member.")));
}

/* Handle the completion of a replication command.  "streamed" is the slot of the last stream. */
static void
wait_before_completion(const char *tag, const char *streamed)
{
	static bool has_marked_slot = false;

	if (strcmp(tag, "CREATE_REPLICATION_SLOT") == 0)
		pgq_slot_wait_after_creation();
	else if (strcmp(tag, "START_REPLICATION") == 0)
	{
		/* Without the mark, a leader change could at worst leave the slot behind. */
		has_marked_slot = pgq_lost_slots_mark_copy_ended(streamed, true) &&
			wait_for_flushed_wal(pgq_now_mono());
	}
	else if (strcmp(tag, "DROP_REPLICATION_SLOT") == 0 && !has_marked_slot &&
			 pgq_slot_logger_has_started() && !wait_for_slot_record())
		ereport(WARNING,
				(errmsg("quorum: a quorum has not confirmed that the replication slot is dropped"),
				 errhint("If the leader changes, drop the slot on the new leader too.")));
}

/*
 * Wrapper for pq_putmessage().  A failed START_REPLICATION is noted after the error has been
 * cleaned up.
 */
static int
putmessage_after_slot_record(char type, const char *body, size_t length)
{
	static NameData streamed_slot;
	static char failed_slot[NAMEDATALEN];

	if (type == 'W' && is_member_primary())	/* CopyBothResponse */
	{
		streamed_slot = MyReplicationSlot != NULL ? MyReplicationSlot->data.name : (NameData) {0};
		(void) pgq_lost_slots_mark_copy_ended(NameStr(streamed_slot), false);
	}
	else if (type == 'C' && is_member_primary())
		wait_before_completion(body, NameStr(streamed_slot));
	else if (type == 'E' && is_member_primary() && debug_query_string != NULL)
		(void) sscanf(debug_query_string, "START_REPLICATION SLOT \"%63[^\"]", failed_slot);
	else if (type == 'Z' && failed_slot[0] != '\0')
	{
		const char *name = pstrdup(failed_slot);

		failed_slot[0] = '\0';
		pgq_lost_slots_update(name);
	}
	return original_methods->putmessage(type, body, length);
}

/* Observe the replies to replication commands.  Called at the login of a logical walsender. */
void
pgq_slot_wait_on_login(void)
{
	static PGQ_FUNCTION_TABLE(PQcommMethods, methods);

	original_methods = PqCommMethods;
	methods.copy = *original_methods;
	methods.copy.putmessage = putmessage_after_slot_record;
	PqCommMethods = &methods.copy;
}
