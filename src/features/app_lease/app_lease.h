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
extern void pgq_hold_init(void);

/* An error when this session may not use the name, or nobody may. */
extern void pgq_hold_check_name(const char *name);

extern int64 pgq_hold_token_arg(FunctionCallInfo fcinfo, int arg);

/* An error that says whom to ask when this node does not serve. */
extern void pgq_hold_require_leader(void);

/* ---- app_lease_assert.c ----------------------------------------------------- */

/* Before a commit: ERROR when a lease is over that the transaction has asserted. */
extern void pgq_hold_assert_on_xact(XactEvent event);

/* ---- app_lease_shmem.c ----------------------------------------------------- */

/* One lease: its name and token in this database. */
typedef struct PgqHoldKey
{
	uint64		name;			/* hash of the name */
	int64		token;
	Oid			database;
} PgqHoldKey;

/* From _PG_init in the postmaster: asks for the memory. */
extern void pgq_hold_shared_init(void);

/* ---- until when (N1-N3) --------------------------------------------------------------------- */

/* When the lease may be given to somebody else, by the monotonic clock. */
extern uint64 pgq_hold_until(const PgqHoldKey *key, int64 ttl_us);

/*
 * How many leases acquire() gives out, in all databases.  There is room for as many again: holders
 * that have a lease of an earlier leader can renew it, whatever others have acquired since.
 */
#define PGQ_HOLD_MAX	16384

/* Its time begins now, or anew; an error when too many leases are held. */
extern void pgq_hold_begin(const PgqHoldKey *key, int64 ttl_us, bool is_new);

/*
 * A lease that the table has counts among those that are held, unless it is over (N2).  To be told
 * of each once for a database, before a new one is given out there.
 */
extern void pgq_hold_inherit(const PgqHoldKey *key, int64 ttl_us);
extern bool pgq_hold_has_inherited(Oid database);
extern void pgq_hold_note_inherited(Oid database);

/* How many are held, as far as this server knows. */
extern int	pgq_hold_count(void);

/*
 * The same without a look at the table.  False: it is over, or not known here.  Then the table
 * tells, under the lock of the name.
 */
extern bool pgq_hold_extend(const PgqHoldKey *key);

/* The lease is over, or has been given back. */
extern void pgq_hold_forget(const PgqHoldKey *key);

/* ---- who waits ------------------------------------------------------------------------------ */

/* This process is the last to wait, until give_up_at (monotonic clock). */
extern void pgq_hold_queue_join(const PgqHoldKey *key, uint64 give_up_at);

/* It waits no more; the next one is woken.  Harmless when it does not wait. */
extern void pgq_hold_queue_leave(void);

/* May this process have the name next?  One that does not wait may when nobody waits. */
extern bool pgq_hold_queue_is_first(const PgqHoldKey *key);

/* Wake whoever is first: the lease has changed. */
extern void pgq_hold_queue_wake(const PgqHoldKey *key);

extern int	pgq_hold_queue_length(const PgqHoldKey *key);

/* ---- app_lease_table.c -------------------------------------------------------- */

/* A name that a function was given, and what the table says of it. */
typedef struct PgqHoldRow
{
	const char *name;
	PgqHoldKey	key;			/* with the newest token of the name; 0 = it never had one */
	bool		held;			/* nobody has given that token back */
	int64		ttl_us;			/* of that token */
	Relation	table;			/* open from pgq_hold_row_lock on */
	HeapTuple	tuple;			/* NULL = the table has none */
} PgqHoldRow;

/* Which row; nothing is read. */
extern void pgq_hold_row_init(PgqHoldRow *row, const char *name);

/*
 * Lock the name, then read its newest row, whatever the snapshot of the transaction is.
 * ExclusiveLock: to write it.  ShareLock: nobody else does.
 */
extern void pgq_hold_row_lock(PgqHoldRow *row, LOCKMODE mode);

/* The same, but false when somebody else has the lock. */
extern bool pgq_hold_row_try_lock(PgqHoldRow *row, LOCKMODE mode);

/*
 * With the table of this row: a leader learns what leases its predecessors have given out in this
 * database, so that they count among those that are held.  Once; harmless later.
 */
extern void pgq_hold_row_inherit(const PgqHoldRow *row);

/*
 * With the table of this row: the largest token that came from another cluster (app_lease_apply.c); 0 =
 * none did.
 */
extern int64 pgq_hold_row_floor(const PgqHoldRow *row);

/* Unlock at once; what was written keeps its lock to the end of the transaction instead. */
extern void pgq_hold_row_unlock(PgqHoldRow *row, LOCKMODE mode);

/* Read only, and the lock stays until the transaction ends. */
extern void pgq_hold_row_keep_lock(PgqHoldRow *row);

/* Is this token the newest one, and its time not over?  Wants the lock. */
extern bool pgq_hold_row_is_held_by(const PgqHoldRow *row, int64 token);

/* The name has another holder, or (NULL) none; its lock stays until the transaction ends. */
extern void pgq_hold_row_write(PgqHoldRow *row, int64 token, int64 ttl_us, const char *holder);

/* ---- app_lease_shmem.c ------------------------------------------------------- */

/* Behind a commit or its failure: leases that it gave out or took back. */
extern void pgq_hold_on_xact(XactEvent event);

/* This transaction gives out a lease that is new: its time begins now, and is over if it fails. */
extern void pgq_hold_give(const PgqHoldKey *key, int64 ttl_us);

/* This transaction gives one back: it is over when the commit is. */
extern void pgq_hold_take_back(const PgqHoldKey *key);

#endif							/* PGQ_APP_LEASE_H */
