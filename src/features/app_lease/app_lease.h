/*
 * app_lease.h
 *	  Application leases: cluster-wide named locks with a time limit and a fencing token.
 */
#ifndef PGQ_APP_LEASE_H
#define PGQ_APP_LEASE_H

#include "postgres.h"

#include "access/htup.h"
#include "access/xact.h"
#include "fmgr.h"
#include "storage/lockdefs.h"
#include "utils/relcache.h"

#include "base/shmem.h"
#include "check/check.h"

/* ---- check_leases.c ---------------------------------------------------- */

extern void pgq_check_app_lease_count_near_limit(PgqReportFinding found, const QuorumView *view);

/* ---- app_lease.c ------------------------------------------------------------ */

extern void pgq_app_lease_init(void);

extern void pgq_app_lease_require_valid_name(const char *name);

extern int64 pgq_app_lease_get_token_arg(FunctionCallInfo fcinfo, int arg);

extern void pgq_app_lease_require_leader(void);

/* ---- app_lease_assert.c ----------------------------------------------------- */

extern void pgq_app_lease_recheck_asserted_at_commit(XactEvent event) pg_attribute_hot;

/* ---- app_lease_shmem.c ----------------------------------------------------- */

/* Identifies one application lease by its database, name and fencing token. */
typedef struct PgqAppLeaseKey
{
	uint64		name_hash;		/* 64-bit hash of the lease name */
	int64		token;
	Oid			database;
} PgqAppLeaseKey;

extern void pgq_app_lease_shmem_request(void);

/* ---- expiry times (rules N1-N3) ---- */

extern uint64 pgq_app_lease_expiry_time(const PgqAppLeaseKey *key, int64 ttl_us);

/*
 * Maximum number of leases that quorum.acquire() grants, across all databases.  Shared memory has
 * twice as many entries.  The spare half ensures that there is always an entry for renewing a lease
 * that a previous leader granted, even if this leader has granted the maximum number itself.
 */
#define PGQ_APP_LEASE_MAX	16384

extern void pgq_app_lease_start_ttl(const PgqAppLeaseKey *key, int64 ttl_us, bool is_new);

extern void pgq_app_lease_add_previous_leader_entry(const PgqAppLeaseKey *key, int64 ttl_us);
extern bool pgq_app_lease_db_is_loaded_in_shmem(Oid database);
extern void pgq_app_lease_mark_db_loaded_in_shmem(Oid database);

extern int	pgq_app_lease_count_active(void);

extern bool pgq_app_lease_try_extend_in_shmem(const PgqAppLeaseKey *key);

extern void pgq_app_lease_remove_entry(const PgqAppLeaseKey *key);

/* ---- wait queue ---- */

extern void pgq_app_lease_queue_join(const PgqAppLeaseKey *key, uint64 deadline);

extern void pgq_app_lease_queue_leave(void);

extern bool pgq_app_lease_queue_is_first(const PgqAppLeaseKey *key);

extern int	pgq_app_lease_queue_length(const PgqAppLeaseKey *key);

/* ---- app_lease_table.c -------------------------------------------------------- */

/* A lease name and the contents of its row in quorum.lease_tokens. */
typedef struct PgqAppLeaseRow
{
	const char *name;
	PgqAppLeaseKey key;		/* includes the name's newest token, or 0 if it never had one */
	bool		held;			/* key.token has not been released (but may have expired) */
	int64		ttl_us;			/* time to live of the lease with key.token */
	Relation	table;			/* open while the name is locked and the row is in use */
	HeapTuple	tuple;			/* copy of the row; NULL if there is none */
} PgqAppLeaseRow;

extern void pgq_app_lease_row_init(PgqAppLeaseRow *row, const char *name);

extern void pgq_app_lease_row_lock_and_read(PgqAppLeaseRow *row, LOCKMODE mode);

extern bool pgq_app_lease_row_try_lock_and_read(PgqAppLeaseRow *row, LOCKMODE mode);

extern void pgq_app_lease_load_db_into_shmem_once(const PgqAppLeaseRow *row);

extern int64 pgq_app_lease_max_replicated_token(const PgqAppLeaseRow *row);

extern void pgq_app_lease_row_unlock(PgqAppLeaseRow *row, LOCKMODE mode);

extern void pgq_app_lease_row_close_keep_lock(PgqAppLeaseRow *row);

extern bool pgq_app_lease_row_is_held_by(const PgqAppLeaseRow *row, int64 token);

extern void pgq_app_lease_row_upsert_and_close(PgqAppLeaseRow *row, int64 token, int64 ttl_us,
											   const char *holder);

/* ---- app_lease_shmem.c ------------------------------------------------------- */

extern void pgq_app_lease_drop_freed_entries_at_xact_end(XactEvent event) pg_attribute_hot;

extern void pgq_app_lease_start_ttl_undo_on_abort(const PgqAppLeaseKey *key, int64 ttl_us);

extern void pgq_app_lease_schedule_removal_at_commit(const PgqAppLeaseKey *key);

#endif							/* PGQ_APP_LEASE_H */
