/*
 * stop_backend.h
 *	  Cancel or terminate a backend, and tell its client why.
 */
#ifndef PGQ_STOP_BACKEND_H
#define PGQ_STOP_BACKEND_H

#include "postgres.h"

#include "shmem.h"

typedef enum PgqStopReason
{
	PGQ_STOP_DISK_FULL,
	PGQ_STOP_LOCK_TABLE_FULL,
	PGQ_STOP_SLOT_INVALIDATED,
	PGQ_STOP_WALSENDER_RESERVED,
	PGQ_STOP_PAGES_AHEAD
} PgqStopReason;

extern const PgqBlock pgq_stop_backend_block;

extern bool pgq_stop_backend(pid_t pid, int signal, PgqStopReason reason);
extern void pgq_stop_backend_explain(ErrorData *edata);

#endif							/* PGQ_STOP_BACKEND_H */
