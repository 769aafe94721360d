/*
 * slotsync.h
 *	  Keep logical replication slots across leader changes, using PostgreSQL's slot
 *	  synchronization (version 17 and later).
 */
#ifndef PGQ_SLOTSYNC_H
#define PGQ_SLOTSYNC_H

#include "postgres.h"

#include "replication/walreceiver.h"

/* ---- slotsync_worker_hooks.c -------------------------------------------------- */

extern void pgq_slotsync_install_walrcv_exec_wrapper(WalReceiverFunctionsType *functions);

extern void pgq_slotsync_wait_for_leader(void);

extern void pgq_slotsync_wake_if_outdated(uint64 leader_hash);

extern void pgq_slotsync_terminate_worker(void);

/* ---- slotsync_feedback_filter.c ------------------------------------------------ */

extern const char *pgq_slotsync_strip_feedback_xmin_if_unwanted(const char *message, int length);

/* ---- slotsync_auto_enable.c -------------------------------------------------- */

extern void pgq_slotsync_register_shmem_and_log_hooks(void);

extern void pgq_slotsync_enable_if_needed(bool wanted);

/* ---- failover_slot_readiness.c --------------------------------------------------- */

/*
 * Reported instead of the slot hash (QuorumFacts.slots) by a standby whose configuration prevents
 * slot synchronization.
 */
#define PGQ_SLOTS_SYNC_DISABLED	PG_UINT64_MAX
#define PGQ_SLOTSYNC_HINT		"Set hot_standby_feedback and sync_replication_slots to on on every member."

extern bool pgq_slotsync_is_configured(void);

extern bool pgq_slotsync_is_configured_on_any_voter(void);

extern uint64 pgq_failover_slots_hash(void);

extern uint64 pgq_failover_slots_cached_hash(void);

extern const char *pgq_failover_slots_missing_names(uint64 member_hash);

extern void pgq_enable_failover_on_all_logical_slots(void);

/* ---- standby_created_slots.c ---------------------------------------------------- */

extern void pgq_standby_created_slots_register_shmem(void);

extern void pgq_mark_new_slots_as_created_on_standby(void);

extern bool pgq_slot_was_created_on_standby(const char *name);

#endif							/* PGQ_SLOTSYNC_H */
