/*
 * rejoin.h
 *	  The way back of a member: a rewind or a clone, and what was written alone.
 */
#ifndef PGQ_REJOIN_H
#define PGQ_REJOIN_H

#include "postgres.h"

#include "access/xlog_internal.h"
#include "lib/stringinfo.h"

#include "base/conninfo.h"
#include "base/program.h"
#include "base/shmem.h"
#include "datadir/datadir.h"

/* ---- clone.c ----------------------------------------------------------- */

/* In the worker, and at boot: may it be cloned?  why (QUORUM_REASON_SIZE bytes): why not. */
extern bool pgq_clone_possible(char *why);

/*
 * In the postmaster, at boot, with the data in place: wait until somebody leads, and name it in
 * the journal as the source.  Who can start without a copy does not wait for long.  False: why.
 */
extern bool pgq_clone_find_source(PgqJournal *journal, QuorumHardState *hard, char *why);

/*
 * M11.  Others may move, or be replaced, while this node waits for them.  Its deputy hears that,
 * and writes the new set; here it is read, also for the address of the source.
 */
extern void pgq_clone_see_members(PgqJournal *journal, QuorumHardState *hard);

/*
 * Move the data of this node aside, and put a verified copy of the source's in PGQ_PARKED_DATA.
 * The old data are kept as long as there is room; the journal says PGQ_REJOIN_NEEDS_CLONE before
 * any of them is removed.  One attempt, of which linked is told.  False: why.
 */
extern bool pgq_clone(PgqJournal *journal, const QuorumHardState *hard, PgqCloneLinks *linked,
					  char *why);

/*
 * As long as the journal says PGQ_REJOIN_WANTS_CLONE: the data that were there are in place again,
 * however far it had come.  Durable when it returns true; may be repeated.  linked: of the last
 * attempt since this server began to start, else empty.
 */
extern bool pgq_clone_undo(const PgqCloneLinks *linked);

/* ---- rewind.c ---------------------------------------------------------- */

/* What pg_rewind has said so far. */
typedef struct PgqRewindResult
{
	bool		connected;		/* to the source */
	bool		nothing_to_do;
	bool		writing;		/* from here on the target is changed */
	bool		permanent_failure;		/* it would say the same the next time */
	bool		disk_full;		/* on this disk */
	int64		needed_bytes;			/* bytes that it copies: some of them over others */
	char		missing_segment[MAXFNAMELEN];	/* a segment of WAL that it has not found; "" = none */
	char		error[QUORUM_REASON_SIZE];	/* empty: it has not even complained */
} PgqRewindResult;

/* Durable when it returns true. */
extern bool pgq_rewind_run(const PgqJournal *journal, PgqRewindResult *told);

/* ---- rewind_wal_fetch.c ------------------------------------------------------ */

/*
 * With the data aside: is a segment there now that pg_rewind has not found?  If not, its error says
 * where that is missing, and is hopeless only when everybody has been asked.
 */
extern bool pgq_rewind_fetch_missing_wal(const PgqJournal *journal, const QuorumHardState *hard,
							   PgqRewindResult *result);

/*
 * With the data aside, and rewound: what recovery reads up to the fork is there, as far as anybody
 * has it.
 */
extern void pgq_rewind_fetch_recovery_wal(const PgqJournal *journal, const QuorumHardState *hard);

/* ---- deputy.c ---------------------------------------------------------- */

/* Would this node have one?  Its leader counts on that before it allows a rewind (W8). */
extern bool pgq_deputy_is_installed(void);

/*
 * From _PG_init, postmaster only.  Ends the deputy of the last life of this process, and sees to
 * another one when this life ends in a restart in place.
 */
extern void pgq_deputy_init(void);

/* In the postmaster, without a worker.  Does nothing when there is one, or can be none. */
extern void pgq_deputy_start(void);

/* When it returns nobody but this process writes the state of the node. */
extern void pgq_deputy_stop(void);

/* ---- fork_point.c ------------------------------------------------------ */

/*
 * With the data in place.  their_history: the text of the leader's history file, of the term in
 * the journal, which is told the place.  False when the two cannot be compared: why.
 */
extern bool pgq_fork_point_find(PgqJournal *journal, const char *history_text, char *reason);

/* Then: are both the log of this node and what its data need within the leader's? */
extern bool pgq_fork_point_wal_is_prefix(const PgqJournal *journal);

/* The timeline from whose file the leader sends what comes next; after pgq_fork_point_find(). */
extern TimeLineID pgq_fork_point_next_segment_tli(const PgqJournal *journal);

/* ---- rewind_file_list.c --------------------------------------------------------- */

/* In the session of a member's pg_rewind: `query` becomes ours when `text` asks for all files. */
extern bool pgq_rewind_replace_file_list_query(const char *text, Query *query);

/* ---- rewind_pg15.c ---------------------------------------------------- */

/* In the session of a member's pg_rewind: `query` becomes ours when `text` asks for a file. */
extern bool pgq_rewind_replace_read_file_query(const char *text, Query *query);

/* Before and behind pg_rewind, on the data that it works on.  term: of the leader. */
extern void pgq_rewind_patch_target_timeline(void);
extern bool pgq_rewind_restore_checkpoint_tli(QuorumTerm term);

/* ---- rejoin.c ---------------------------------------------------------- */

/*
 * From _PG_init of the postmaster, before anything reads the data directory: carry out
 * what the journal says.  Does not return when the data directory must not be started.
 */
extern void pgq_rejoin_boot(void);

/* ---- rejoin_request.c --------------------------------------------------------- */

/*
 * From the worker, after "recovering" was made durable: write the journal and restart
 * in place; the rewind itself happens in the next boot.  False when there will be none
 * now, and why (QUORUM_REASON_SIZE bytes) says for what reason; asking again is cheap,
 * and right: after a failure there is another attempt, later and later.
 */
extern bool pgq_rejoin_request(const QuorumMember *source, QuorumTerm term, char *reason);

/* Anywhere in a running server: does this node have what a rewind needs here? */
extern bool pgq_rejoin_can_rewind(char *reason);

/* From the worker: is it of use to see whether the leader can be asked? */
extern bool pgq_rejoin_should_probe_source(void);

/* From the worker: may the next boot cut the log, because this one asked for it? */
extern bool pgq_rejoin_is_requested(void);

/* Does a rewind wait for pgq_rejoin_finish()?  Cheap. */
extern bool pgq_rejoin_awaits_verification(void);

/*
 * From the worker, when this node acknowledges WAL of the accepted term, which it does not
 * before recovery is consistent, or has opened its gate: the rewind is over, the journal goes,
 * log and history tell of it.
 */
extern void pgq_rejoin_finish(QuorumTerm term);

/* From the worker, now and then: the history tells of it when the list of what was lost is made. */
extern void pgq_rejoin_record_history(void);

/* ---- reserved_connection.c -------------------------------------------------------- */

struct Port;

/* From a session that begins: is it that of a member's pg_rewind?  Then there is room for it. */
extern bool pgq_rewind_allow_reserved_connection(const struct Port *port);

/* ---- rollback.c -------------------------------------------------------- */

/*
 * pg_basebackup and pg_rewind skip names that begin like this.  Below it, a directory for
 * each rewind: the WAL from the fork to the end, history files, "list", and "about".
 */
#define PGQ_ROLLBACK_DIR	"pg_quorum/pgsql_tmp.rollback"

#define PGQ_ROLLBACK_ID_SIZE	64
#define PGQ_ROLLBACK_RELATIONS	100 /* named in "about"; the list has them all */
#define PGQ_ROLLBACK_RELATION_SIZE	40	/* "tablespace/database/relation" */

/* What "about" says of one of them; its id is the name of its directory. */
typedef struct PgqRollback
{
	char		id[PGQ_ROLLBACK_ID_SIZE];
	int64		requested_at;		/* TimestampTz */
	QuorumWalPos fork;
	QuorumWalPos end;
	QuorumTerm	term;			/* of the leader that the node was rewound against */
	char		source[QUORUM_NAME_SIZE];
	int64		commits;		/* transactions whose commit was taken out; < 0 = not known */
	int64		bytes;			/* of everything in the directory */
	int			relation_count;
	char		relations[PGQ_ROLLBACK_RELATIONS][PGQ_ROLLBACK_RELATION_SIZE];
} PgqRollback;

/*
 * In the postmaster, after a rewind: move the WAL that was kept for it, as far as it holds
 * what is gone.  A failure is logged: it does not hold up the rewind, nor does the list, which is
 * made when the server runs again.
 */
extern void pgq_rollback_keep(const PgqJournal *journal);

/* The id of what the rewind of this journal took out; PGQ_ROLLBACK_ID_SIZE bytes. */
extern void pgq_rollback_id(const PgqJournal *journal, char *id);

/* False when there is none of this id, or it is not whole. */
extern bool pgq_rollback_read(const char *id, PgqRollback *rollback);

/* Nothing to wait for: it has a list, or there is nothing left of it. */
extern bool pgq_rollback_is_listed(const char *id);

/* The newest one that still needs a list; id: PGQ_ROLLBACK_ID_SIZE bytes. */
extern bool pgq_rollback_find_unlisted(char *id);

/* In an errand: make the lists that are missing. */
extern void pgq_rollback_make_lists(void);

/* Remove the oldest ones until quorum.rollback_keep_size and _age are respected. */
extern void pgq_rollback_trim(void);

/* The same from the worker, at most one file at a call: it must not be kept busy. */
extern void pgq_rollback_trim_step(void);

/* ---- rollback_list.c --------------------------------------------------- */

/* Write the list of path beside its place; adds what "about" tells of it to rollback. */
extern bool pgq_rollback_list_write(const char *path, PgqRollback *rollback);

/* Put it in its place, path/list: a sign that it is whole, and that "about" tells of it. */
extern bool pgq_rollback_list_place(const char *path);

/* ---- rejoin_source.c ---------------------------------------------------------- */

typedef struct PgqSource
{
	char		name[QUORUM_NAME_SIZE]; /* of the member */
	PgqConninfo conninfo;		/* without secrets: others see it in ps */
	PgqConninfoSecrets secrets;
	char		conninfo_error[QUORUM_REASON_SIZE];	/* when quorum.conninfo cannot be used */
} PgqSource;

typedef enum PgqSourceStatus
{
	PGQ_SOURCE_NO_LEADER,			/* no answer, or not one of a leader */
	PGQ_SOURCE_QUERY_FAILED,			/* it leads, but does not tell what it was asked for */
	PGQ_SOURCE_READY,			/* it leads, and its pg_control says so */
	PGQ_SOURCE_NOT_READY		/* it leads, but no checkpoint of its term is done yet (H46) */
} PgqSourceStatus;

/* What a leader says of itself, all at once: every question costs a program and a connection. */
typedef struct PgqSourceInfo
{
	QuorumTerm	term;			/* of which it says that it is the leader */
	QuorumTerm	checkpoint_term;
	bool		is_standby;		/* it is a standby */
	bool		may_rewind;		/* it lets this node read its files */
	bool		require_quorum;		/* in: asks for a majority that confirms it */
	PgqLinks   *tablespaces;	/* in: for those outside of its data directory; or NULL */
	StringInfo	history;		/* in: for the text of its timeline's history file; or NULL */
} PgqSourceInfo;

/* False, and source->why_not, when quorum.conninfo cannot be used. */
extern bool pgq_source_init(PgqSource *source, const char *name, const char *host, uint16 port);

/*
 * Run a program that fetches something from it (program.h).  It ends when the source does not
 * answer as a leader any more, be it frozen or deposed.
 */
extern bool pgq_source_run_program(const PgqSource *source, const char *program, const char *const *arguments,
						   PgqProgramLineCallback line, void *arg);

/*
 * In the postmaster, at boot.  Only a primary answers.  Its gate may be closed, as it may wait for
 * just this node (W1); one whose lease is over is a standby soon, and then the program that copies
 * from it ends (H70).  facts->history: zeroed before it is used first;
 * only with the grants for pg_rewind.  why (QUORUM_REASON_SIZE bytes): what it said instead.
 */
extern PgqSourceStatus pgq_source_probe(const PgqSource *source, PgqSourceInfo *info, char *reason);

/*
 * Does the source of the journal lead the term of the journal, with a checkpoint of that term?
 * Asked some times, if need be.  history, tablespaces: as above, or NULL.  asked (or NULL): it has
 * given an answer, whatever that is.
 */
extern bool pgq_source_wait_until_ready(const PgqJournal *journal, StringInfo history, PgqLinks *tablespaces,
							 bool *reached, char *reason);

/* Where the log of the leader that was asked last ended then. */
extern XLogRecPtr pgq_source_last_insert_lsn(void);

/*
 * Has it a connection to spare for pg_rewind?  Asked for some seconds.  Behind pgq_source_probe().
 */
extern bool pgq_source_accepts_connection(const PgqSource *source, char *reason);

/* Has that of the journal? */
extern bool pgq_source_accepts_rewind_connection(const PgqJournal *journal, char *reason);

/*
 * Get a segment of WAL from it, a leader or not, into a directory of its own.  asked: has it been
 * there?  why (QUORUM_REASON_SIZE bytes): what it said instead.
 */
extern bool pgq_source_fetch_segment(const PgqSource *source, const char *directory, const char *segment,
							   bool *reached, char *reason);

/* Does it let this node stream? */
extern bool pgq_source_allows_replication(const PgqSource *source, char *reason);

/* Have it write to its log that this node does not follow, and why. */
extern void pgq_source_log_follow_failure(const PgqSource *source, const char *reason);

/* Does it still have that segment of WAL?  False when it could not be asked. */
extern bool pgq_source_has_segment(const PgqSource *source, TimeLineID tli, XLogRecPtr lsn);

/* Let its worker make the slot of this node anew, if that has lost its WAL. */
extern void pgq_source_drop_lost_slot(const PgqSource *source, QuorumNodeId id);

/* ---- written_alone.c --------------------------------------------------- */

/* Which data count when nobody leads is for a person to say. */
#define PGQ_WRITTEN_ALONE_DETAIL "Its data are in place, as they were."
#define PGQ_WRITTEN_ALONE_HINT "If the cluster shall go on with these data, found it anew from them: stop the server, remove the directory \"pg_quorum\" and \"standby.signal\" from its data directory, start it and run quorum.bootstrap()."

/*
 * In the postmaster, before anything else reads the data: has a server written WAL here that was
 * not elected to?  Then that is logged, and journal asks for a copy of the data; hard is what the
 * state file says.
 */
extern bool pgq_written_alone(QuorumHardState *hard, PgqJournal *journal);

#endif							/* PGQ_REJOIN_H */
