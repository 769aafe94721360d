/*
 * stream.h
 *	  The streams between members: whom to follow, what to send, which slots to keep.
 */
#ifndef PGQ_STREAM_H
#define PGQ_STREAM_H

#include "postgres.h"

#include "libpq/crypt.h"
#include "replication/walreceiver.h"

#include "base/base.h"
#include "base/shmem.h"
#include "core/quorum_types.h"
#include "wal/wal.h"

struct Port;

/* ---- remote_query.c ------------------------------------------------------------- */

struct pg_conn;
struct pg_result;

/* Look at its status: it may have failed, or not be there in time (pgq_now_mono()). */
extern struct pg_conn *pgq_ask_connect(const char *conninfo, uint64 until);

/* value: of $1, or NULL.  The last result; NULL when there is no answer in time. */
extern struct pg_result *pgq_ask(struct pg_conn *conn, const char *sql, const char *value,
								 uint64 until);

/* ---- early_send.c ----------------------------------------------------------- */

/* From _PG_init in the postmaster, before the prefix of the settings is reserved. */
extern void pgq_early_init(void);

/* In a backend whose commit will wait for others: its record comes at once. */
extern void pgq_early_announce(void) pg_attribute_hot;

/* In the walsender of a member, before it serves. */
extern void pgq_early_serve(QuorumNodeId member);

/* ---- follow.c ---------------------------------------------------------- */

/* From _PG_init, postmaster only. */
extern void pgq_follow_init(void);

/*
 * From the worker, after the fence or the accepted leader changed: end a stream that
 * must not go on, wake one that waits for a leader.
 */
extern void pgq_follow_changed(void);

/* From the walreceiver: without a worker nobody tells whom to follow; see that it runs. */
extern void pgq_follow_want_worker(void);

/*
 * From the walreceiver: point the stream report at the accepted leader, or at the member that
 * passes its WAL on to this site.  False when there is no leader, when it is this node, or when our
 * log does not fit that term's.
 */
extern bool pgq_follow_take_upstream(QuorumMember *upstream, QuorumTerm *term);

/* Is that the leader?  True also when there is none: then nobody passes its WAL on. */
extern bool pgq_follow_is_leader(QuorumNodeId id);

/* The leader that the view names, if it has data and may be followed. */
extern bool pgq_follow_find_leader(const QuorumView *view, QuorumMember *leader);

/*
 * What is about to be written ends here, by a stream of that term; timeline 0 = it does not count.
 * False: a newer term was promised, nothing may be written.
 */
extern bool pgq_follow_claim(QuorumWalPos claim, QuorumTerm term);

/* Why a stream of that term must end; NULL = it may go on. */
extern const char *pgq_follow_over(QuorumTerm term);

/* This process has no stream yet; (0, NULL): it ends.  What was promised stays (log_end). */
extern void pgq_follow_report_process(pid_t pid, Latch *latch);

/* Does a leader complain about a segment that it has removed? */
extern bool pgq_follow_names_segment(const char *text);

/* The stream of this process lacks it: this member needs a clone. */
extern void pgq_follow_report_missing_wal(void);

/* The first line of why a connection failed. */
extern void pgq_follow_report_failure(const QuorumMember *upstream, const char *err, uint64 *since);

/* From the worker: why nothing is done about a log that does not fit that of this term's leader. */
extern void pgq_follow_report_refusal(QuorumTerm term, const char *why);

/* ---- follow_conninfo.c ------------------------------------------------- */

/* palloc'd connection string for the stream of a leader; NULL and a palloc'd reason. */
extern char *pgq_follow_stream_conninfo(const QuorumMember *leader, char **why);

/* The same for WAL that is only copied, from any member with data: it counts for nobody. */
extern char *pgq_follow_copy_conninfo(const QuorumMember *member, char **why);

/* A session in a database of that member, as its clients have; NULL and why. */
extern char *pgq_follow_session_conninfo(const QuorumMember *member, const char *database,
										 const char *appname, char **why);

/*
 * In a process that copies logical slots (17): how to reach the accepted leader, NULL when
 * there is none.
 */
extern char *pgq_follow_database_conninfo(const char *appname);

/* Likewise, in a process that asks the leader something of the replication protocol. */
extern char *pgq_follow_replication_conninfo(const char *appname);

/* ---- external_slots.c ------------------------------------------------------ */

/* From the worker, now and then: see that the process runs when there is something to keep. */
extern void pgq_kept_slots_step(const QuorumView *view);

extern PGDLLEXPORT void pgq_kept_slots_main(Datum arg);

/* The oldest segment that is in pg_wal. */
extern XLogSegNo pgq_slots_oldest_segment(void);

/* ---- slotsync_worker.c ---------------------------------------------------- */

/* Postmaster only: what copies logical slots asks the leader by these functions. */
extern void pgq_logical_copy_init(WalReceiverFunctionsType *functions);

/* In a process that is about to connect to the leader: until there is one, if it copies slots. */
extern void pgq_logical_copy_await_leader(void);

/* From the worker of a standby: its leader has these (QuorumFacts.slots). */
extern void pgq_logical_copy_hurry(uint64 wanted);

/* From the worker, before a promotion: PostgreSQL would wait for the leader that was lost. */
extern void pgq_logical_copy_end(void);

/* ---- slotsync_feedback.c ------------------------------------------------ */

/* From the walreceiver: what to send instead of this message. */
extern const char *pgq_logical_copy_feedback(const char *message, int length);

/* ---- slotsync_enable.c -------------------------------------------------- */

/* Postmaster only, from 17 on. */
extern void pgq_logical_switch_init(void);

/* From the worker of a standby, from 17 on: is there something to copy? */
extern void pgq_logical_switch_on(bool wanted);

/* ---- failover_slots.c --------------------------------------------------- */

/* QuorumFacts.slots of a standby that its configuration keeps from copying any. */
#define PGQ_SLOTS_NEVER	PG_UINT64_MAX
#define PGQ_COPIES_HINT	"Set hot_standby_feedback and sync_replication_slots to on on every member."

/* Does this server copy the slots of its leader, or would it if there were some? */
extern bool pgq_logical_slots_copies(void);

/* On the leader: does any voter? */
extern bool pgq_logical_slots_are_copied(void);

/* QuorumFacts.slots, by a look at the slots now. */
extern uint64 pgq_logical_slots_sum(void);

/* ... of a moment ago. */
extern uint64 pgq_logical_slots_seen(void);

/* On the leader: names of what a member lacks that says this, in quotes; NULL = nothing. */
extern const char *pgq_logical_slots_missing(uint64 there);

/* From the worker of a leader: slots shall survive it, whoever made them. */
extern void pgq_logical_slots_keep(void);

/* ---- protect_password.c -------------------------------------------------------- */

/* From a session that is about to give `role` another password. */
extern void pgq_password_check(const char *role, const char *given, PasswordType type);

/* What this server has to compare a password with; NULL: none, or it has expired. */
extern char *pgq_password_stored(const char *role);

/* On a late member, once a client has proved its password: an error if that was replaced since. */
extern void pgq_password_meet(struct Port *port);

/*
 * In a transaction: has the members' role another password than this server would send?  role:
 * PGQ_VALUE_SIZE bytes; place: MAXPGPATH + 16, where that one is.
 */
extern bool pgq_password_differs(char *role, char *place);

/* ---- protect_role.c ------------------------------------------------------------ */

/* From a session that has just altered a role. */
extern void pgq_role_check(Oid role);
extern void pgq_role_check_drop(Oid role);

/* ---- walsender_reserve.c --------------------------------------------------- */

/* From a walsender that begins, and is no member's: ends it when members need the places left. */
struct Port;
extern void pgq_places_examine(const struct Port *port);

/* From the worker, now and then. */
extern void pgq_places_keep(const QuorumView *view);

/* ---- proof.c ----------------------------------------------------------- */

#define PGQ_PROOF_SIZE	160		/* of the option, with its end */
#define PGQ_PROOF_TEXT_SIZE	120	/* of its value */

/* From _PG_init in the postmaster, before the prefix of the settings is reserved. */
extern void pgq_proof_init(void);

/* From a walsender that begins: ends it when it uses the name of a member and does not prove it. */
extern void pgq_proof_examine(const struct Port *port);

/* From the worker: this incarnation of a member has shown the secret on the quorum port. */
extern void pgq_proof_note_incarnation(QuorumNodeId id, uint64 boot_nonce);

/* From the worker: those it uses on the quorum port. */
extern void pgq_proof_publish_secrets(const PgqSecrets *secrets);

/* Those that the worker has read last. */
extern void pgq_proof_copy_secrets(PgqSecrets *secrets);

/*
 * In the walreceiver: what to put into the connection's options, for this connection to
 * this leader only.  False: why says what is missing.
 */
extern bool pgq_proof_make(QuorumNodeId leader, char *option, const char **why);

/* The value alone (PGQ_PROOF_TEXT_SIZE); owner: for the next function. */
extern bool pgq_proof_write(QuorumNodeId leader, bool owner, char *text, const char **why);

/*
 * In a session: has that member shown here that one of its superusers asks?  Once for each text.
 * NULL: yes; else why not.
 */
extern const char *pgq_proof_of_owner(const char *text, QuorumNodeId *member);

/* Has the walsender with this pid proved to be that of the member?  hint: any place, kept. */
extern bool pgq_proof_is_owner(QuorumNodeId id, pid_t pid, int *hint) pg_attribute_hot;

/* ---- delegated_auth.c ----------------------------------------------------------- */

/* From _PG_init in the postmaster, before the prefix of the settings is reserved. */
extern void pgq_owner_init(void);

/* In a session that was let in. */
extern void pgq_owner_meet(struct Port *port);

/* ---- segment_fetch.c --------------------------------------------------- */

/* Whole and durable in pg_wal when it returns true.  It may take as long as a segment does. */
extern bool pgq_segment_fetch(const char *name, const char *purpose);

/* ---- standby_slots.c ------------------------------------------------------ */

/* Postmaster only. */
extern void pgq_slot_origins_init(void);

/*
 * From the worker, often, and from the startup process right before a promotion: notes of each new
 * logical slot who made it.
 */
extern void pgq_slot_origins_note(void);

/* Was this logical slot made on a standby?  Then it stays here, whoever leads. */
extern bool pgq_slot_is_of_standby(const char *name);

/* ---- slots.c ----------------------------------------------------------- */

/*
 * From the worker: create what is missing, move restart_lsn of idle slots to what
 * their members are known to hold, drop slots of nodes that left.  Cheap when there
 * is nothing to do.  Never throws: problems go to the log once per interval.
 */
extern void pgq_slots_keep(const QuorumView *view);

/* From the worker: room is short, so nothing is kept for members that have it. */
extern void pgq_slots_keep_less(bool less);

/* From the worker: false, and a line in the log, when it could not be dropped. */
extern bool pgq_slots_drop(const char *name);

/* Does a stream hold the slot of this member without having proved to be the member's? */
extern bool pgq_slots_in_wrong_hands(QuorumNodeId id);

/* How far this member has flushed, as the stream that proved to be its own says; 0 = not known. */
extern XLogRecPtr pgq_slots_flushed(QuorumNodeId id);

/* Who owns this slot, if it is the physical one of that name; 0 = nobody. */
struct ReplicationSlot;
extern pid_t pgq_member_slot_owner(struct ReplicationSlot *slot, const char *name);

/* The slot that this process has acquired keeps no rows from VACUUM any more; not saved yet. */
extern void pgq_slots_give_rows_free(void);

/* ---- slots_disk_limit.c ------------------------------------------------------ */

/* From the worker, once a second: when room gets short, slots keep less. */
extern void pgq_slots_make_room(const QuorumView *view);

/* A process that removes WAL, up to that segment. */
extern PGDLLEXPORT void pgq_slots_room_main(Datum keep);

/* ---- slots_wal.c ------------------------------------------------------- */

/* What the slot of a member keeps for it here. */
typedef enum PgqWalState
{
	PGQ_WAL_UNKNOWN,			/* no slot */
	PGQ_WAL_RESERVED,
	PGQ_WAL_UNRESERVED,			/* the next checkpoint may remove it */
	PGQ_WAL_LOST				/* removed: the member cannot stream from here any more */
} PgqWalState;

typedef struct PgqSlotWal
{
	PgqWalState state;
	XLogRecPtr	from;			/* the slot's restart_lsn */
	bool		limited;		/* by max_slot_wal_keep_size, or by the room on the disk */
	bool		by_disk;
	int64		left;			/* limited: bytes that can be written before it is unreserved */
	bool		low;			/* limited: not much is left */
	int64		seconds;		/* until then; PG_INT64_MAX = not known */
} PgqSlotWal;

extern void pgq_slots_wal(const QuorumMemberView *member, PgqSlotWal *wal);

/* "in 9 hours", when that is within a week: then it has to be cloned.  False: it has more time. */
extern bool pgq_slots_deadline(const QuorumMemberView *member, char *text, size_t size);

/* "reserved", "unreserved", "lost"; NULL when not known. */
extern const char *pgq_slots_wal_name(PgqWalState state);

/* From the worker: log and history name a member before its WAL goes, and when it is gone. */
extern void pgq_slots_warn(const QuorumView *view);

/* ---- stream.c ---------------------------------------------------------- */

/* From _PG_init, postmaster only: load libpqwalreceiver and wrap its functions. */
extern void pgq_stream_init(void);

/* ---- stream_archive.c -------------------------------------------------- */

/*
 * Postmaster only.  Returns what streams as `real` does, but for WAL that is read from the archive.
 * The other two are what the walreceiver follows, when there is a stream.
 */
extern const WalReceiverFunctionsType *pgq_stream_archive_init(const WalReceiverFunctionsType *real,
															   const PgqTimelines *history,
															   const QuorumTerm *term);

/*
 * The leader has removed what this stream began with.  True when the next one is to ask the archive
 * first; false when there is none, or it was of no use.
 */
extern bool pgq_stream_archive_missing(void);

/* Is that what comes now? */
extern bool pgq_stream_archive_reads(void);

/* ---- stream_conn.c ----------------------------------------------------- */

/* For IDENTIFY_SYSTEM, TIMELINE_HISTORY, START_REPLICATION. */
#define PGQ_STREAM_COMMAND_MS	10000

/* What came of START_REPLICATION. */
typedef enum PgqStreamStart
{
	PGQ_STREAM_STARTED,
	PGQ_STREAM_NO_MORE_WAL,		/* the timeline ends where the stream would begin */
	PGQ_STREAM_TRY_AGAIN
} PgqStreamStart;

/* Postmaster only.  Returns what does as `real`, on the connection that is open now. */
extern const WalReceiverFunctionsType *pgq_stream_conn_init(const WalReceiverFunctionsType *real);

/*
 * Connect to the accepted leader, and wait until there is one.  NULL and why, when that takes too
 * long: the startup process may ask again.  The caller goes on to use what it got first.
 */
extern WalReceiverConn *pgq_stream_conn_open(const char *appname, QuorumNodeId *source,
											 QuorumTerm *term, char **err);

/* As walrcv_startstreaming.  The last try does not ask for another: its error goes on. */
extern PgqStreamStart pgq_stream_conn_start(const WalReceiverFunctionsType *functions,
											WalReceiverConn *conn,
											const WalRcvStreamOptions *options, bool last);

/* As walrcv_receive; true: the connection has broken, which is in the log. */
extern bool pgq_stream_conn_lost(const WalReceiverFunctionsType *functions, WalReceiverConn *conn,
								 char **buffer, pgsocket *wait_fd, int *length);

extern void pgq_stream_conn_close(void);

/* ---- stream_fit.c ------------------------------------------------------ */

/*
 * Why no stream may begin, by the history of the leader of a term; NULL when it may.  What has to
 * be done first is on its way then: the report of the stream says that this node has diverged, or
 * a restart in place has been asked for.
 */
extern const char *pgq_stream_misfit(const PgqTimelines *history, QuorumTerm term);

/* ---- stream_gap.c ------------------------------------------------------ */

/*
 * To be called when a walreceiver knows its leader.  Does not return when many walreceivers in a
 * row have been of no use: then a restart in place has been asked for.
 */
extern void pgq_stream_gap_begin(void);

/*
 * Where a stream of tli that recovery wants from `start` on has to begin, by the history of
 * its leader; to be asked before each start of a stream.
 */
extern XLogRecPtr pgq_stream_gap_start(const PgqTimelines *history, TimeLineID tli,
									   XLogRecPtr start);

/*
 * To be asked before `flush` is acknowledged.  Does not return when what came is of no use before
 * recovery begins anew: then a restart in place has been asked for.
 */
extern void pgq_stream_gap_check(XLogRecPtr flush);

/* Is all that is before the stream whole, so that what came may be acknowledged?  Cheap. */
extern bool pgq_stream_gap_closed(void);

/* ---- stream_wait.c ----------------------------------------------------- */

/* Once for each process. */
extern void pgq_stream_wait_init(void);

/* Until the latch is set, or for so long.  Does not return when this process is told to end. */
extern void pgq_stream_pause(long timeout_ms);

/* Is there room behind what was written so far?  Cheap. */
extern bool pgq_stream_has_room(XLogRecPtr written);

/* Returns when the disk has room for more WAL, or another leader is to be followed. */
extern void pgq_stream_wait_for_room(QuorumTerm term);

/* End this process unless the limit is changed in time; 0 = no limit. */
extern void pgq_stream_limit(int limit_ms);

/* Did this process end for that? */
extern bool pgq_stream_limit_hit(void);

/* For a caller that waits for a socket when there is nothing to wait for. */
extern pgsocket pgq_stream_always_readable(void);

/* ---- switchover_target.c ------------------------------------------------------- */

/* Defines quorum.switchover_check; before the prefix of the settings is reserved. */
extern void pgq_successor_init(void);

/*
 * In a backend of the leader.  name: QUORUM_NAME_SIZE bytes, the target, or empty: then it gets the
 * name of a member that can be followed, if only some can.  An error when there is none.
 */
extern void pgq_successor_choose(const QuorumView *view, char *name);

/*
 * On the leader: of those that could lead next, with this name if there is one, a member that lacks
 * logical slots; NULL = none, or not all of them do.
 */
extern const QuorumMemberView *pgq_successor_lacking(const QuorumView *view, const char *name);

/*
 * T8: waits until that member could serve every logical slot, or any if there is no name.  An error
 * that names a slot when that takes too long.  False: slots may be lost.
 */
extern bool pgq_successor_await_slots(const char *name, uint64 until);

/*
 * In the worker of a leader that is told to stop: the same question, asked once.  True when it is
 * answered, or will not be in time.
 */
extern bool pgq_successor_known(void);

/* After that: who should lead next; QUORUM_NO_NODE = whoever is best. */
extern QuorumNodeId pgq_successor_best(void);

/* ---- sync_names.c ------------------------------------------------------ */

#define PGQ_SYNC_NAMES_SIZE	(32 + QUORUM_MAX_NODES * 24)

/* synchronous_standby_names as this rule wants it; empty: commits wait for nobody. */
extern void pgq_sync_names(const QuorumSyncRule *rule, char *names);

/* In the walsender of a member, often: a new rule is in force there at once. */
extern void pgq_sync_names_follow(void);

/* ---- upstream.c -------------------------------------------------------- */

/* From the worker: from whom this node streams by this view; 0 = there is no leader. */
extern QuorumNodeId pgq_upstream_find(const QuorumView *view);

/* From whoever streams, or tries to: not from that member of this site, for a while. */
extern void pgq_upstream_refuse(QuorumNodeId id, const char *why);

/* A stream from that member has begun. */
extern void pgq_upstream_works(QuorumNodeId id);

#endif							/* PGQ_STREAM_H */
