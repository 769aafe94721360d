/*
 * rejoin.c
 *	  Brings a member back whose data do not fit the cluster's: at boot, by a rewind or a clone.
 *
 * It does not decide that a rewind is due, nor which node is the source (the core), and
 * it does not clear "recovering": the core does, when the log is complete again (S8).
 *
 * The worker writes the journal and asks for a restart in place.  The standby shuts down
 * cleanly, as pg_rewind wants it; pg_rewind itself never starts a server (H66).  The next
 * boot, here in the postmaster, does one step after the other, each of which may be
 * repeated, and notes in the journal what the data directory is worth (H64):
 *
 * requested	whole.  Does the source lead, and where did the logs part?
 * parking		whole, but on its way aside (parking.c), so that pg_rewind sees
 *				PostgreSQL's data and nothing else (V3, H63).
 * rewinding	may be half rewound.  Interrupted, it is repeated with the leader of
 *				the same term only: another leader need not have what was copied.
 * rewound		on its way back.
 * placed		back.  The server boots; streaming proves it (H65), then the journal goes.
 * failed		whole, no rewind for now.
 * hopeless		whole, but no rewind can help: a clone can.
 * wants-clone	whole, in place or aside: they come back until a copy is there (clone.c),
 *				which then counts as rewound.
 * needs-clone	of no use: a copy is made.
 *
 * Rules: R11, R14, S8, H63-H71.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "nodes/pg_list.h"
#include "postmaster/postmaster.h"
#include "storage/ipc.h"
#include "utils/varlena.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/log_event_watch.h"
#include "base/program.h"
#include "datadir/rejoin_data_files.h"
#include "net/state.h"
#include "preflight/preflight.h"
#include "redo/redo.h"
#include "rejoin.h"
#include "state/damage_marker_files.h"
#include "wal/controlfile.h"

#define RERUNS_MAX		5		/* of a rewind that was interrupted, in one boot */
#define LEADER_POLL_MS	1000
#define LEADER_SAY_MS	30000
#define FAILURES_MAX	10		/* of a clone, in one boot */
#define RETRY_MS		2000	/* after a failure; doubled each time */
#define RETRY_MAX_MS	60000

/* Of the source, when it was asked for it last. */
static StringInfoData source_history;

/* Standbys that the rewind tries first, and whether the leader must not be read (W12). */
static PgqCloneSources standbys;
static bool leader_is_unusable = false;

static bool is_under_way(const PgqJournal *journal);
static void mark_recovering_without_claim(QuorumHardState *hard);
static bool found_written_alone(PgqJournal *journal, QuorumHardState *hard);
static void on_no_recovery(const char *message);
static void carry_out(PgqJournal *journal, QuorumHardState *hard);
static PgqRejoinPhase begin_anew(void);
static PgqRejoinPhase examine(PgqJournal *journal, const QuorumHardState *hard);
static PgqSourceStatus try_rewind(const PgqJournal *journal, char *why);
static bool choose_sources(const PgqJournal *journal, const QuorumHardState *hard,
						   const PgqSourceInfo *leader, char *why);
static PgqRejoinPhase park(PgqJournal *journal);
static PgqRejoinPhase rewind_parked(PgqJournal *journal, QuorumHardState *hard,
									bool interrupted);
static PgqRejoinPhase not_begun(PgqJournal *journal, const PgqRewindResult *told);
static bool wait_for_source(PgqJournal *journal, QuorumHardState *hard);
static PgqRejoinPhase replace(PgqJournal *journal, QuorumHardState *hard);
static void take_back(const PgqJournal *journal, const PgqCloneLinks *linked);
static bool needs_no_clone(PgqJournal *journal);
static PgqRejoinPhase do_without(PgqJournal *journal, PgqRejoinPhase phase, const char *why);
static PgqRejoinPhase place(const PgqJournal *journal);
static PgqRejoinPhase give_up(PgqJournal *journal, PgqRejoinPhase phase, const char *why);
static void enter(PgqJournal *journal, PgqRejoinPhase phase);
static void remove_socket_locks(int code, Datum arg);
pg_noreturn static void refuse_to_start(const char *why);

/* ---- in the postmaster, at boot ---------------------------------------------- */

void
pgq_rejoin_boot(void)
{
	static QuorumHardState hard;
	static PgqJournal journal;
	char		why[QUORUM_REASON_SIZE];
	PgqMembership membership;
	bool		whole;

	if (!pgq_journal_read(&journal))
		refuse_to_start("the progress file of a rewind is damaged or cannot be read");
	pgq_log_watch_register(PGQ_LOG_EVENT_UNRECOVERABLE, on_no_recovery);
	if (!found_written_alone(&journal, &hard) && !is_under_way(&journal))
		return;

	whole = journal.phase != PGQ_REJOIN_NEEDS_CLONE && pgq_parking_in_place();
	membership = pgq_state_read(&hard, why);
	if (membership != PGQ_MEMBER)
	{
		/* a copy, or a member that was made independent: the journal is another one's */
		if (!whole)
			refuse_to_start(why);
		pgq_parking_clean();
		pgq_journal_remove();
		return;
	}
	ereport(LOG,
			(errmsg("quorum: rejoining the cluster by a rewind or clone from %s in term %u, in phase \"%s\"",
					journal.source_name, journal.term, pgq_journal_phase_name(journal.phase))));
	on_proc_exit(remove_socket_locks, 0);
	if (!pgq_program_lock(PGQ_REJOIN_LOCK))
		refuse_to_start("the lock file of the rewind could not be locked");
	if (journal.phase == PGQ_REJOIN_NEEDS_CLONE && !hard.recovering)
		mark_recovering_without_claim(&hard);	/* W16 */
	if (journal.phase != PGQ_REJOIN_PLACED)
		pgq_deputy_start();
	pgq_rejoin_peer_watch_leader(&journal);
	carry_out(&journal, &hard);
	pgq_rejoin_peer_watch_leader(NULL);
	pgq_deputy_stop();
	pgq_program_unlock();
}

static bool
is_under_way(const PgqJournal *journal)
{
	return journal->phase != PGQ_REJOIN_NONE && journal->phase != PGQ_REJOIN_FAILED &&
		journal->phase != PGQ_REJOIN_HOPELESS;
}

/* For a member that does not know what it has acknowledged (W7). */
static void
mark_recovering_without_claim(QuorumHardState *hard)
{
	hard->recovering = true;
	hard->votes_by = (QuorumWalPos) {0, 0};
	if (!pgq_state_write(hard))
		refuse_to_start("its state file could not be written");
}

/*
 * W5.  That it has lost what it acknowledged is durable first (S8).  What somebody wrote after a
 * rewind was asked for the rewind would not see.  A clone that was requested for this start begins
 * in the same way (W10), unless the end of the WAL is known, and stored as the claim (W23).
 */
static bool
found_written_alone(PgqJournal *journal, QuorumHardState *hard)
{
	bool		intact = pgq_journal_data_is_intact(journal);
	bool		placed = journal->phase == PGQ_REJOIN_PLACED;
	bool		startable = placed || (intact && journal->phase != PGQ_REJOIN_WANTS_CLONE);

	/* A former leader whose repair has begun is "recovering", and so would look written alone. */
	if (!pgq_parking_in_place() ||
		!((intact && !journal->repairs_at_boot && pgq_written_alone(hard, journal)) ||
		  (startable && pgq_clone_fill_journal_if_requested(hard, journal))))
		return false;

	/* Leftovers of the previous clone would be taken for the old data of this one. */
	if (placed)
	{
		pgq_linked_clean();
		pgq_parking_clean();
	}
	if (journal->end.tli == 0)
		mark_recovering_without_claim(hard);
	if (!pgq_journal_write(journal))
		refuse_to_start("the progress file of the rewind could not be written");
	if (journal->fork.tli != 0)
		(void) pgq_parking_save(journal->fork.lsn, journal->end.lsn);
	return true;
}

/*
 * Rewound data are consistent when the leader's log has been read to where it ended at the
 * time.  A leader that died right then may have taken the last of it along: its successor
 * cannot help, and no boot ever would.  Other data may be the last that there are.
 */
static void
on_no_recovery(const char *message)
{
	static bool handled = false;	/* a message may match several patterns */
	PgqJournal	journal;

	if (handled || pgq_shared->boot_membership != PGQ_MEMBER || !pgq_journal_read(&journal))
		return;
	handled = true;
	if (journal.phase != PGQ_REJOIN_PLACED)
	{
		pgq_clone_request_after_recovery_failure(message);
		return;
	}
	if (journal.cloned && !pgq_clone_mark_source_bad_and_may_retry(&journal, message))
		return;
	pgq_rejoin_store_claim();
	journal.phase = PGQ_REJOIN_NEEDS_CLONE;
	strlcpy(journal.reason, message, sizeof(journal.reason));
	if (pgq_journal_write(&journal))
		pgq_request_restart(PGQ_RESTART_IMMEDIATE, "its rewound data cannot be used");
}

/*
 * Each phase returns the next one.  The journal names that before anything is done in it, so what
 * is done in a phase may be repeated.
 */
static void
carry_out(PgqJournal *journal, QuorumHardState *hard)
{
	bool		interrupted = journal->phase == PGQ_REJOIN_REWINDING;

	for (;;)
	{
		PgqRejoinPhase next = PGQ_REJOIN_NONE;

		switch (journal->phase)
		{
			case PGQ_REJOIN_PARKING:
				next = begin_anew();
				break;
			case PGQ_REJOIN_REQUESTED:
				pgq_rewind_ask_standbys(journal, hard);
				next = examine(journal, hard);
				pgq_rewind_stop_asking_standbys();
				break;
			case PGQ_REJOIN_REWINDING:
				next = rewind_parked(journal, hard, interrupted);
				break;
			case PGQ_REJOIN_WANTS_CLONE:
			case PGQ_REJOIN_NEEDS_CLONE:
				next = replace(journal, hard);
				break;
			case PGQ_REJOIN_REWOUND:
				next = place(journal);
				break;
			case PGQ_REJOIN_PLACED:
				pgq_linked_clean();
				pgq_parking_clean();
				return;
			case PGQ_REJOIN_FAILED:
			case PGQ_REJOIN_HOPELESS:
			case PGQ_REJOIN_NONE:
				pgq_parking_clean();
				return;
		}
		enter(journal, next);
	}
}

static PgqRejoinPhase
begin_anew(void)
{
	if (!pgq_parking_back())
		refuse_to_start("the data could not be moved back");
	return PGQ_REJOIN_REQUESTED;
}

/*
 * W6.  Whole data are in place whenever this node waits for a leader, or for the next attempt.
 * Who can start with them makes one attempt, starts, and asks again later.
 */
static PgqRejoinPhase
replace(PgqJournal *journal, QuorumHardState *hard)
{
	static PgqCloneLinks linked;
	char		why[QUORUM_REASON_SIZE];

	take_back(journal, &linked);
	ereport(LOG,
			(errmsg("quorum: this member needs to be cloned: %s",
					journal->reason),
			 errdetail("A clone replaces the data of this member with a copy from another "
					   "member. The server now tries to clone automatically, and logs the "
					   "reason if it cannot.")));
	for (int failures = 0; failures < FAILURES_MAX; failures++)
	{
		if (!pgq_clone_possible(why))
			return do_without(journal, PGQ_REJOIN_HOPELESS, why);
		if (!pgq_clone_find_source(journal, hard, why))
		{
			pgq_journal_record_unreachable(journal);
			break;
		}
		journal->unreachable_count = 0;
		if (pgq_journal_can_start_without_clone(journal) && needs_no_clone(journal))
			return give_up(journal, PGQ_REJOIN_FAILED, "the leader has the WAL that it needs");
		pgq_deputy_report_copy(QUORUM_COPY_CLONE);
		if (pgq_clone(journal, hard, &linked, why))
		{
			journal->cloned = true;
			return PGQ_REJOIN_REWOUND;
		}
		pgq_deputy_report_copy(QUORUM_COPY_NONE);
		ereport(LOG,
				(errmsg("quorum: could not clone from %s: %s", journal->source_name, why),
				 errdetail("This was attempt %d of %d.", failures + 1, FAILURES_MAX)));
		take_back(journal, &linked);
		if (pgq_journal_can_start_without_clone(journal))
			break;
		for (int left = Min(RETRY_MS << failures, RETRY_MAX_MS);
			 left > 0 && !pgq_rejoin_peer_check_leader_replaced(); left -= LEADER_POLL_MS)
			pgq_program_pause(LEADER_POLL_MS);
	}
	return do_without(journal, PGQ_REJOIN_FAILED, why);
}

static void
take_back(const PgqJournal *journal, const PgqCloneLinks *linked)
{
	if (journal->phase == PGQ_REJOIN_WANTS_CLONE && !pgq_clone_undo(linked))
		refuse_to_start("the data could not be moved back");
}

/*
 * Nothing of its log is beside the leader's, which was thought to have removed what comes next
 * (H57).  If it has it after all, the node streams as it is.
 */
static bool
needs_no_clone(PgqJournal *journal)
{
	PgqSource	source = {0};
	PgqSourceInfo leader = {.history = &source_history};
	char		why[QUORUM_REASON_SIZE];

	if (!pgq_rejoin_peer_wait_until_ready_leader(journal, &leader, NULL, why) ||
		!pgq_fork_point_find(journal, source_history.data, why))
		return false;
	if (pgq_local_wal_is_prefix_of_leader_history(journal) &&
		!pgq_clone_is_requested_by_operator() &&
		!pgq_damage_get_detail_if_recorded(PGQ_DAMAGE_WAL, NULL) &&
		pgq_rejoin_peer_init_conninfo(&source, journal->source_name, journal->source_host,
									   journal->source_port) &&
		pgq_rejoin_peer_has_wal_segment(&source, pgq_fork_point_next_segment_tli(journal),
										journal->end.lsn))
		return true;
	if (!pgq_parking_has_wal())
		(void) pgq_parking_save(journal->fork.lsn, journal->end.lsn);
	return false;
}

/* There will be no copy now. */
static PgqRejoinPhase
do_without(PgqJournal *journal, PgqRejoinPhase phase, const char *why)
{
	char		reason[QUORUM_REASON_SIZE];
	char		needs[2 * QUORUM_REASON_SIZE];

	strlcpy(reason, journal->reason, sizeof(reason));
	snprintf(needs, sizeof(needs), "needs a clone: %s; %s", reason, why);
	pgq_clone_report_result_to_operator(why);
	if (pgq_journal_has_unelected_writes(journal))
		ereport(FATAL,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("quorum: this data directory cannot be started: %s", needs),
				 errdetail(PGQ_WRITTEN_ALONE_DETAIL),
				 errhint(PGQ_WRITTEN_ALONE_HINT)));
	if (journal->repairs_at_boot)
		ereport(FATAL,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("quorum: this data directory cannot be started: %s", needs),
				 errdetail("A repair of this member was started, and can only be completed by "
						   "cloning another member."),
				 errhint("Correct the cause, then run \"pg_quorum rejoin --clone -D %s\".", DataDir)));
	if (!pgq_journal_can_start_without_clone(journal))
		refuse_to_start(needs);
	return give_up(journal, phase, phase == PGQ_REJOIN_HOPELESS ? reason : why);
}

/*
 * Nothing has been touched yet: whatever is wrong, the server can boot as it is.  Histories
 * that cannot be compared stay so: the last rewind may have brought placeholders for ours,
 * from a leader that is a copy itself.
 */
static PgqRejoinPhase
examine(PgqJournal *journal, const QuorumHardState *hard)
{
	PgqLinks	tablespaces = {0};
	PgqSourceInfo leader = {.history = &source_history, .tablespaces = &tablespaces,
							.tries_rewind = true};
	char		why[QUORUM_REASON_SIZE];
	PgqRejoinPhase phase = PGQ_REJOIN_FAILED;
	PgqSourceStatus trial = PGQ_SOURCE_READY;
	bool		asked;

	pgq_parking_clean();
	if (!pgq_controlfile_is_clean_shutdown(DataDir))
		strlcpy(why, "the server was not shut down cleanly", sizeof(why));
	else if (!pgq_rejoin_peer_wait_until_ready_leader(journal, &leader, &asked, why))
	{
		if (!asked)
			pgq_journal_record_unreachable(journal);
	}
	else if (!pgq_fork_point_find(journal, source_history.data, why) ||
			 !pgq_fork_point_is_visible_to_rewind(journal, why) ||
			 !pgq_linked_fits(&tablespaces, why))
		phase = PGQ_REJOIN_HOPELESS;
	else if (!choose_sources(journal, hard, &leader, why))
		phase = PGQ_REJOIN_FAILED;
	else
	{
		if (!leader_is_unusable && !leader.tries_rewind)
			trial = try_rewind(journal, why);
		if (trial == PGQ_SOURCE_NO_LEADER)
			pgq_journal_record_unreachable(journal);
		else
			journal->unreachable_count = 0;
		if (trial == PGQ_SOURCE_READY)
			return park(journal);
	}
	return give_up(journal, phase, why);
}

static PgqSourceStatus
try_rewind(const PgqJournal *journal, char *why)
{
	return pgq_rejoin_peer_try_rewind(journal->source_name, journal->source_host,
									  journal->source_port, true, why);
}

/* Set "standbys" and "leader_is_unusable".  Returns false if no member can be read. */
static bool
choose_sources(const PgqJournal *journal, const QuorumHardState *hard, const PgqSourceInfo *leader,
			   char *why)
{
	leader_is_unusable = pgq_rewind_must_avoid_leader(journal, hard, leader);
	pgq_rewind_list_standbys(journal, hard, leader, leader_is_unusable, &standbys);
	return !leader_is_unusable || standbys.count > 0 ||
		pgq_because(why, "the leader %s is damaged", journal->source_name);
}

static PgqRejoinPhase
park(PgqJournal *journal)
{
	XLogRecPtr	end;
	ControlFileData control;

	pgq_linked_remove_lost_found();
	(void) pgq_controlfile_read(DataDir, &control);
	end = Max(journal->end.lsn, Max(control.minRecoveryPoint, control.checkPoint));

	/* Earlier segments are protected by rewind_skip_common_wal.c, or fetched again (W9). */
	if (!pgq_parking_save(journal->fork.lsn, end + wal_segment_size))
		return give_up(journal, PGQ_REJOIN_FAILED, "its WAL could not be copied aside");
	if (!pgq_parking_has_wal() && pgq_rollback_keep_size > 0)
		pgq_parking_save_end(journal->fork.lsn, journal->end.lsn);
	pgq_redo_dbcopy_record_dirs_before_rewind(standbys.min_lsn);
	enter(journal, PGQ_REJOIN_PARKING);
	if (pgq_parking_away())
		return PGQ_REJOIN_REWINDING;

	/* a mount point inside the data directory, for example */
	if (!pgq_parking_back())
		refuse_to_start("the data could be moved neither aside nor back");
	return give_up(journal, PGQ_REJOIN_FAILED, "its data could not be moved aside");
}

/*
 * Try the standbys in turn, and return true if one has rewound the data.  *told describes the last
 * attempt.  Once pg_rewind has written, only the leader can continue: another standby may not have
 * replayed the pages that were copied.
 */
static bool
rewind_from_standbys(const PgqJournal *journal, const QuorumHardState *hard, PgqRewindResult *told)
{
	for (int i = 0; i < standbys.count && !told->writing; i++)
	{
		const QuorumMember *standby = standbys.members[i];

		ereport(LOG, (errmsg("quorum: rewinding from the standby %s", standby->name)));
		do
		{
			memset(told, 0, sizeof(*told));
			if (pgq_rewind_run(journal, standby, told) && !told->nothing_to_do)
				return true;
		} while (!told->writing && pgq_rewind_fetch_missing_wal(journal, hard, told));
		if (told->error[0] == '\0')
			strlcpy(told->error, "pg_rewind did not complete", sizeof(told->error));
		ereport(LOG,
				(errmsg("quorum: could not rewind from %s: %s", standby->name, told->error),
				 errdetail("If another member can be the source of the rewind, that member is "
						   "tried next.")));
	}
	return false;
}

/* interrupted: the data were half rewound, maybe, when this server began to start. */
static PgqRejoinPhase
rewind_parked(PgqJournal *journal, QuorumHardState *hard, bool interrupted)
{
	PgqRewindResult told = {0};
	char		why[QUORUM_REASON_SIZE];

	/* Without the saved WAL there is one attempt, and a recovery conflict could cancel it. */
	if ((leader_is_unusable || pgq_parking_has_wal()) && rewind_from_standbys(journal, hard, &told))
	{
		pgq_rewind_fetch_recovery_wal(journal, hard);
		return PGQ_REJOIN_REWOUND;
	}
	if (leader_is_unusable && !told.writing)
		return not_begun(journal, &told);
	interrupted |= told.writing;
	for (int i = 0; i < RERUNS_MAX; i++)
	{
		if ((interrupted || i > 0) && !wait_for_source(journal, hard))
			break;
		memset(&told, 0, sizeof(told));
		if (pgq_rewind_run(journal, NULL, &told) && !told.nothing_to_do)
		{
			pgq_rewind_fetch_recovery_wal(journal, hard);
			return PGQ_REJOIN_REWOUND;
		}
		if (!told.writing && pgq_rewind_fetch_missing_wal(journal, hard, &told))
		{
			i--;				/* it gets further each time (W9) */
			continue;
		}

		/* the first run of a whole directory, and it did not begin; or it was killed before */
		if (!told.writing && journal->reason[0] == '\0')
		{
			if (told.error[0] == '\0' && !told.nothing_to_do)
				continue;
			return not_begun(journal, &told);
		}
		if (told.disk_full)
			pgq_full_disk_wait_for_space(told.needed_bytes);
		strlcpy(journal->reason, told.error[0] != '\0' ? told.error : "pg_rewind was terminated",
				sizeof(journal->reason));
		enter(journal, PGQ_REJOIN_REWINDING);
		interrupted = true;
		if (told.disk_full || (!told.connected && try_rewind(journal, why) == PGQ_SOURCE_NO_LEADER))
			i--;				/* the wait goes on */
		if (told.permanent_failure)
			break;
	}
	return PGQ_REJOIN_NEEDS_CLONE;
}

/* The data are aside, and whole. */
static PgqRejoinPhase
not_begun(PgqJournal *journal, const PgqRewindResult *told)
{
	char		why[QUORUM_REASON_SIZE];
	const char *reason = told->nothing_to_do ? "pg_rewind found nothing to rewind" : told->error;

	/* its log is not the leader's, as streaming found, whatever pg_rewind makes of it */
	bool		hopeless = told->permanent_failure || told->nothing_to_do;

	if (!told->connected)
		pgq_journal_record_unreachable(journal);
	if (!pgq_full_disk_retry_wal_restore())
		refuse_to_start("the WAL that was kept could not be copied back");
	if (hopeless && pgq_clone_possible(why))
	{
		strlcpy(journal->reason, reason, sizeof(journal->reason));
		return PGQ_REJOIN_WANTS_CLONE;
	}
	enter(journal, PGQ_REJOIN_PARKING);
	if (!pgq_parking_back())
		refuse_to_start("the data could not be moved back");
	return give_up(journal, hopeless ? PGQ_REJOIN_HOPELESS : PGQ_REJOIN_FAILED, reason);
}

/*
 * For a rewind that was interrupted.  The leader is the only one whose data are known to
 * agree with what has been copied; it may take its time.  Another leader ends the wait: false,
 * and the journal says why the data are of no use.
 */
static bool
wait_for_source(PgqJournal *journal, QuorumHardState *hard)
{
	char		why[QUORUM_REASON_SIZE];
	PgqSourceInfo leader = {0};
	int			waited = 0;

	if (journal->reason[0] == '\0')
	{
		strlcpy(journal->reason, "the rewind was interrupted", sizeof(journal->reason));
		enter(journal, PGQ_REJOIN_REWINDING);
	}
	if (!pgq_parking_has_wal())
	{
		strlcpy(journal->reason, "the rewind was interrupted, and its WAL could not be kept",
				sizeof(journal->reason));
		return false;
	}
	while (!pgq_rejoin_peer_wait_until_ready_leader(journal, &leader, NULL, why))
	{
		char		no_successor[QUORUM_REASON_SIZE];

		if (pgq_clone_find_leader(journal, hard, journal->term + 1, NULL, no_successor))
			return pgq_because(journal->reason, "the rewind was interrupted, then %s became the leader of term %u",
							   journal->source_name, journal->term);
		if (waited % LEADER_SAY_MS == 0)
			ereport(LOG,
					(errmsg("quorum: waiting for member %s (ID %u), the leader of election term "
							"%u, to continue the rewind: %s",
							journal->source_name, journal->source, journal->term, why),
					 errdetail("A rewind of this server from that member was interrupted, and "
							   "this server cannot start until the rewind is complete. The "
							   "rewind continues automatically when that member is available as "
							   "the leader. If another member is elected instead, this server "
							   "will need a clone.")));
		pgq_program_pause(LEADER_POLL_MS);
		waited += LEADER_POLL_MS;
		pgq_clone_see_members(journal, hard);
	}
	if (pgq_rewind_must_avoid_leader(journal, hard, &leader))
		return pgq_because(journal->reason, "the rewind was interrupted, and the leader %s is damaged",
						   journal->source_name);
	if (!pgq_full_disk_retry_wal_restore())
		refuse_to_start("the WAL that was kept could not be copied back");
	return true;
}

static PgqRejoinPhase
place(const PgqJournal *journal)
{
	if (!pgq_linked_place() || !pgq_parking_back())
		refuse_to_start("the rewound data could not be moved back");
	if (journal->fork.tli != 0)
		pgq_rollback_keep(journal);
	if (journal->cloned)
	{
		if (!pgq_damage_clear_all())
			pgq_file_fail("remove the records of damage in", "pg_quorum");
		pgq_clone_report_result_to_operator(NULL);
	}

	/* the server has read the file that was here when it began to start */
	LocalProcessControlFile(true);
	return PGQ_REJOIN_PLACED;
}

/* ---- the journal -------------------------------------------------------------- */

/* The data directory is whole: the server boots as the standby it was. */
static PgqRejoinPhase
give_up(PgqJournal *journal, PgqRejoinPhase phase, const char *why)
{
	strlcpy(journal->reason, why, sizeof(journal->reason));
	ereport(LOG,
			(errmsg("quorum: this member was not rewound: %s", why),
			 journal->unreachable_count > 0 ?
			 errdetail("This does not count as a failed rewind attempt, because the leader was unreachable.") :
			 errdetail("This was rewind attempt %d in term %u.", journal->attempts, journal->term)));
	return phase;
}

static void
enter(PgqJournal *journal, PgqRejoinPhase phase)
{
	journal->phase = phase;
	if (!is_under_way(journal))
		pgq_deputy_stop();		/* the next boot would not wait for its lock */
	if (!pgq_full_disk_retry_journal_write(journal))
		refuse_to_start("the progress file of the rewind could not be written");
}

/*
 * The last life of this process left the lock files of its sockets behind, for this one to
 * take over.  One that ends before it has sockets would leave them for good.
 */
static void
remove_socket_locks(int code pg_attribute_unused(), Datum arg pg_attribute_unused())
{
	char	   *names = pstrdup(Unix_socket_directories ? Unix_socket_directories : "");
	List	   *directories = NIL;
	ListCell   *cell;

	if (MyProcPid != PostmasterPid || !SplitDirectoriesString(names, ',', &directories))
		return;
	foreach(cell, directories)
	{
		char		path[MAXPGPATH];
		char		pid[32];

		snprintf(path, sizeof(path), "%s/.s.PGSQL.%d.lock", (char *) lfirst(cell),
				 PostPortNumber);
		if (pgq_file_read(path, pid, sizeof(pid)) > 0 && atoi(pid) == MyProcPid)
			(void) unlink(path);
	}
}

static void
refuse_to_start(const char *why)
{
	ereport(FATAL,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("quorum: this data directory cannot be started: %s", why),
			 errdetail("The rewind is incomplete; see \"%s\" for details.",
					   PGQ_REJOIN_DIR "/journal"),
			 errhint("Correct the cause and start the server again, or take a new base backup of the leader.")));
	pg_unreachable();
}
