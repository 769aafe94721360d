/*
 * log_watch.h
 *	  Tells parts of this library of events that PostgreSQL logs, but has no hook for.
 */
#ifndef PGQ_LOG_WATCH_H
#define PGQ_LOG_WATCH_H

#include "postgres.h"

/* The texts are in log_watch.c; each kind has one watcher. */
typedef enum PgqHeard
{
	PGQ_HEARD_SHUTDOWN,			/* postmaster: it has been asked to stop */
	PGQ_HEARD_SMART_STOP,		/* postmaster: it waits for its sessions to end */
	PGQ_HEARD_STOPPING,			/* postmaster: its children have to end, one after the other */
	PGQ_HEARD_CHILD_ENDED,		/* postmaster: one that did not end with status 0 */
	PGQ_HEARD_RELOAD,			/* postmaster: it is about to read its configuration again */
	PGQ_HEARD_NO_COPYING,		/* postmaster: something is missing to copy logical slots */
	PGQ_HEARD_PROMOTION,		/* startup: the number in the message becomes the timeline */
	PGQ_HEARD_REPLAY_STOPPED,	/* startup: a pause, or settings that are too small */
	PGQ_HEARD_NO_ORIGIN,		/* startup: no place is left for another replication origin */
	PGQ_HEARD_HIDDEN_WAL,		/* startup: a segment of a newer timeline hides WAL */
	PGQ_HEARD_STREAM_ENDED,		/* walreceiver: the message says why */
	PGQ_HEARD_NO_RECOVERY,		/* startup: these data never become consistent */
	PGQ_HEARD_CHECKPOINT,		/* checkpointer: it begins a checkpoint or a restartpoint */
	PGQ_HEARD_CHECKPOINT_END,	/* ... and has ended it */
	PGQ_HEARD_KINDS
} PgqHeard;

/* Gets the message as it is logged, maybe translated.  The process that logs it waits. */
typedef void (*PgqLogWatcher) (const char *message);

/* From _PG_init, postmaster only. */
extern void pgq_log_watch(PgqHeard heard, PgqLogWatcher watcher);

/* Whatever is about to be logged. */
extern void pgq_log_watch_tell(const ErrorData *edata);

#endif							/* PGQ_LOG_WATCH_H */
