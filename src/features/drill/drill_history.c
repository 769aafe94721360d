/*
 * drill_history.c
 *	  Record a drill in the history of each member.
 *
 * The other members cannot distinguish a drill from a failure, and the leader may stay down after
 * it.  The backend that runs the drill therefore writes an XLOG_NOOP record directly before the
 * fault, and the startup process of each standby turns that record into the event "drill".
 */
#include "postgres.h"

#include "base/guc.h"
#include "base/history.h"
#include "base/shmem.h"
#include "base/try_catch.h"
#include "commit/commit_gate_and_lease.h"
#include "commit/ledger.h"
#include "drill_history.h"
#include "wal/noop_record.h"

#define EVENT_NAME			"drill"
#define QUORUM_TIMEOUT_US	UINT64CONST(1000000)

/* The payload, after the magic string. */
typedef struct DrillRecord
{
	QuorumTerm	term;
	char		leader[QUORUM_NAME_SIZE];
	char		fault[16];
} DrillRecord;

typedef struct DrillSearch
{
	DrillRecord drill;
	bool		found;
} DrillSearch;

/*
 * Record that this leader is about to inject the fault.  Waits briefly until a quorum has the
 * record, so that the next leader replays it and this server needs no rewind because of it.
 */
void
pgq_drill_history_record(const char *fault)
{
	DrillRecord drill = {.term = pg_atomic_read_u64(&pgq_shared->fence_term)};
	uint64		until = pgq_now_mono() + QUORUM_TIMEOUT_US;

	strlcpy(drill.leader, pgq_node_name, sizeof(drill.leader));
	strlcpy(drill.fault, fault, sizeof(drill.fault));
	if (pgq_gate_is_open())
	{
		XLogRecPtr	end = pgq_noop_insert(PGQ_DRILL_MAGIC, PGQ_MAGIC_SIZE,
										  &drill, sizeof(drill), 0);

		XLogFlush(end);
		while (!pgq_ledger_satisfied(end) && pgq_now_mono() < until)
			pgq_latch_sleep(1);
	}
	pgq_history_tell(EVENT_NAME, drill.term, drill.leader, drill.fault, -1);
}

static void
match_entry(const PgqHistoryEntry *entry, void *arg)
{
	DrillSearch *search = arg;

	search->found |= strcmp(entry->event, EVENT_NAME) == 0 && entry->term == search->drill.term &&
		strcmp(entry->detail, search->drill.fault) == 0;
}

static void
search_history(void *search)
{
	pgq_history_read(match_entry, search);
}

/*
 * If this RM_XLOG_ID record announces a drill, add the event, unless it was added before a restart.
 * A member that already follows a later leader omits the event, because its time would be wrong.
 */
void
pgq_drill_history_redo(XLogReaderState *record)
{
	static QuorumView view;
	DrillSearch search = {0};

	if (!pgq_noop_match(record, PGQ_DRILL_MAGIC, PGQ_MAGIC_SIZE + sizeof(DrillRecord)) ||
		!pgq_is_member() || !pgq_shmem_copy_view(&view))
		return;
	memcpy(&search.drill, XLogRecGetData(record) + PGQ_MAGIC_SIZE, sizeof(DrillRecord));
	if ((view.term == search.drill.term || view.role != QUORUM_ROLE_FOLLOWER) &&
		pgq_try_catch(search_history, &search) == NULL && !search.found)
		pgq_history_tell(EVENT_NAME, search.drill.term, search.drill.leader, search.drill.fault,
						 -1);
}
