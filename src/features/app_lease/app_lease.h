/*
 * app_lease.h
 *	  Leases of applications: names that one session of the cluster holds.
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

/* Topic leases. */
extern void pgq_check_leases(PgqReportFinding found, const QuorumView *view);

/* ---- app_lease.c ------------------------------------------------------------ */

/* From _PG_init in the postmaster, before the prefix of the settings is reserved. */
extern void pgq_app_lease_init(void);

/* An error when this session may not use the name, or nobody may. */
extern void pgq_app_lease_check_name(const char *name);

extern int64 pgq_app_lease_get_token_arg(FunctionCallInfo fcinfo, int arg);

/* An error that says whom to ask when this node does not serve. */
extern void pgq_app_lease_require_leader(void);

/* ---- app_lease_assert.c ----------------------------------------------------- */

/* Before a commit: ERROR when a lease is over that the transaction has asserted. */
extern void pgq_app_lease_assert_on_xact(XactEvent event);

/* ---- app_lease_shmem.c ----------------------------------------------------- */

/* One lease: its name and token in this database. */
typedef struct PgqAppLeaseKey
{
	uint64		name_hash;			/* hash of the name */
	int64		token;
	Oid			database;
} PgqAppLeaseKey;

/* From _PG_init in the postmaster: asks for the memory. */
extern void pgq_app_lease_shmem_request(void);

/* ---- until when (N1-N3) --------------------------------------------------------------------- */

/* When the lease may be given to somebody else, by the monotonic clock. */
extern uint64 pgq_app_lease_expiry_time(const PgqAppLeaseKey *key, int64 ttl_us);

/*
 * How many leases acquire() gives out, in all databases.  There is room for as many again: holders
 * that have a lease of an earlier leader can renew it, whatever others have acquired since.
 */
#define PGQ_APP_LEASE_MAX	16384

/* Its time begins now, or anew; an error when too many leases are held. */
extern void pgq_app_lease_start_ttl(const PgqAppLeaseKey *key, int64 ttl_us, bool is_new);

/*
 * A lease that the table has counts among those that are held, unless it is over (N2).  To be told
 * of each once for a database, before a new one is given out there.
 */
extern void pgq_app_lease_inherit(const PgqAppLeaseKey *key, int64 ttl_us);
extern bool pgq_app_lease_is_db_inherited(Oid database);
extern void pgq_app_lease_mark_db_inherited(Oid database);

/* How many are held, as far as this server knows. */
extern int	pgq_app_lease_count_active(void);

/*
 * The same without a look at the table.  False: it is over, or not known here.  Then the table
 * tells, under the lock of the name.
 */
extern bool pgq_app_lease_try_extend(const PgqAppLeaseKey *key);

/* The lease is over, or has been given back. */
extern void pgq_app_lease_remove_entry(const PgqAppLeaseKey *key);

/* ---- who waits ------------------------------------------------------------------------------ */

/* This process is the last to wait, until give_up_at (monotonic clock). */
extern void pgq_app_lease_queue_join(const PgqAppLeaseKey *key, uint64 deadline);

/* It waits no more; the next one is woken.  Harmless when it does not wait. */
extern void pgq_app_lease_queue_leave(void);

/* May this process have the name next?  One that does not wait may when nobody waits. */
extern bool pgq_app_lease_queue_is_first(const PgqAppLeaseKey *key);

/* Wake whoever is first: the lease has changed. */
extern void pgq_app_lease_queue_wake_first(const PgqAppLeaseKey *key);

extern int	pgq_app_lease_queue_length(const PgqAppLeaseKey *key);

/* ---- app_lease_table.c -------------------------------------------------------- */

/* A name that a function was given, and what the table says of it. */
typedef struct PgqAppLeaseRow
{
	const char *name;
	PgqAppLeaseKey	key;			/* with the newest token of the name; 0 = it never had one */
	bool		held;			/* nobody has given that token back */
	int64		ttl_us;			/* of that token */
	Relation	table;			/* open from pgq_app_lease_row_lock_and_read on */
	HeapTuple	tuple;			/* NULL = the table has none */
} PgqAppLeaseRow;

/* Which row; nothing is read. */
extern void pgq_app_lease_row_init(PgqAppLeaseRow *row, const char *name);

/*
 * Lock the name, then read its newest row, whatever the snapshot of the transaction is.
 * ExclusiveLock: to write it.  ShareLock: nobody else does.
 */
extern void pgq_app_lease_row_lock_and_read(PgqAppLeaseRow *row, LOCKMODE mode);

/* The same, but false when somebody else has the lock. */
extern bool pgq_app_lease_row_try_lock_and_read(PgqAppLeaseRow *row, LOCKMODE mode);

/*
 * With the table of this row: a leader learns what leases its predecessors have given out in this
 * database, so that they count among those that are held.  Once; harmless later.
 */
extern void pgq_app_lease_inherit_from_table(const PgqAppLeaseRow *row);

/*
 * With the table of this row: the largest token that came from another cluster (app_lease_apply.c); 0 =
 * none did.
 */
extern int64 pgq_app_lease_max_replicated_token(const PgqAppLeaseRow *row);

/* Unlock at once; what was written keeps its lock to the end of the transaction instead. */
extern void pgq_app_lease_row_unlock(PgqAppLeaseRow *row, LOCKMODE mode);

/* Read only, and the lock stays until the transaction ends. */
extern void pgq_app_lease_row_close_keep_lock(PgqAppLeaseRow *row);

/* Is this token the newest one, and its time not over?  Wants the lock. */
extern bool pgq_app_lease_row_is_held_by(const PgqAppLeaseRow *row, int64 token);

/* The name has another holder, or (NULL) none; its lock stays until the transaction ends. */
extern void pgq_app_lease_row_write(PgqAppLeaseRow *row, int64 token, int64 ttl_us, const char *holder);

/* ---- app_lease_shmem.c ------------------------------------------------------- */

/* Behind a commit or its failure: leases that it gave out or took back. */
extern void pgq_app_lease_on_xact_end(XactEvent event);

/* This transaction gives out a lease that is new: its time begins now, and is over if it fails. */
extern void pgq_app_lease_grant(const PgqAppLeaseKey *key, int64 ttl_us);

/* This transaction gives one back: it is over when the commit is. */
extern void pgq_app_lease_release_at_commit(const PgqAppLeaseKey *key);

#endif							/* PGQ_APP_LEASE_H */
