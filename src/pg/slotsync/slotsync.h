/*
 * slotsync.h
 *	  Helps PostgreSQL's process that copies logical slots from the leader (17).
 */
#ifndef PGQ_SLOTSYNC_H
#define PGQ_SLOTSYNC_H

#include "postgres.h"

#include "replication/walreceiver.h"

/* ---- slotsync_worker.c -------------------------------------------------- */

/* Postmaster only: what copies logical slots asks the leader by these functions. */
extern void pgq_slotsync_init(WalReceiverFunctionsType *functions);

/* In a process that is about to connect to the leader: until there is one, if it copies slots. */
extern void pgq_slotsync_wait_for_leader(void);

/* From the worker of a standby: its leader has these (QuorumFacts.slots). */
extern void pgq_slotsync_wake_if_outdated(uint64 leader_hash);

/* From the worker, before a promotion: PostgreSQL would wait for the leader that was lost. */
extern void pgq_slotsync_terminate_worker(void);

/* ---- slotsync_feedback.c ------------------------------------------------ */

/* From the walreceiver: what to send instead of this message. */
extern const char *pgq_slotsync_filter_feedback(const char *message, int length);

/* ---- slotsync_enable.c -------------------------------------------------- */

/* Postmaster only, from 17 on. */
extern void pgq_slotsync_enable_init(void);

/* From the worker of a standby, from 17 on: is there something to copy? */
extern void pgq_slotsync_enable_if_needed(bool wanted);

/* ---- failover_slots.c --------------------------------------------------- */

/* QuorumFacts.slots of a standby that its configuration keeps from copying any. */
#define PGQ_SLOTS_SYNC_DISABLED	PG_UINT64_MAX
#define PGQ_SLOTSYNC_HINT	"Set hot_standby_feedback and sync_replication_slots to on on every member."

/* Does this server copy the slots of its leader, or would it if there were some? */
extern bool pgq_slotsync_is_configured(void);

/* On the leader: does any voter? */
extern bool pgq_slotsync_on_any_voter(void);

/* QuorumFacts.slots, by a look at the slots now. */
extern uint64 pgq_failover_slots_hash(void);

/* ... of a moment ago. */
extern uint64 pgq_failover_slots_cached_hash(void);

/* On the leader: names of what a member lacks that says this, in quotes; NULL = nothing. */
extern const char *pgq_failover_slots_missing_names(uint64 member_hash);

/* From the worker of a leader: slots shall survive it, whoever made them. */
extern void pgq_failover_slots_enable_all(void);

/* ---- standby_slots.c ---------------------------------------------------- */

/* Postmaster only. */
extern void pgq_slot_origins_init(void);

/*
 * From the worker, often, and from the startup process right before a promotion: notes of each new
 * logical slot who made it.
 */
extern void pgq_slot_origins_mark_new_slots(void);

/* Was this logical slot made on a standby?  Then it stays here, whoever leads. */
extern bool pgq_slot_was_created_on_standby(const char *name);

#endif							/* PGQ_SLOTSYNC_H */
