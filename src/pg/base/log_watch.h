/*
 * log_watch.h
 *	  Tells parts of this library of events that PostgreSQL logs, but has no hook for.
 */
#ifndef PGQ_LOG_WATCH_H
#define PGQ_LOG_WATCH_H

#include "postgres.h"

/* The texts are in log_watch.c; each kind has one watcher. */
typedef enum PgqLogEvent
{
	PGQ_LOG_EVENT_SHUTDOWN,			/* postmaster: it has been asked to stop */
	PGQ_LOG_EVENT_SMART_SHUTDOWN,		/* postmaster: it waits for its sessions to end */
	PGQ_LOG_EVENT_FAST_SHUTDOWN,			/* postmaster: its children have to end, one after the other */
	PGQ_LOG_EVENT_CHILD_EXITED,		/* postmaster: one that did not end with status 0 */
	PGQ_LOG_EVENT_RELOAD,			/* postmaster: it is about to read its configuration again */
	PGQ_LOG_EVENT_SLOTSYNC_CONFIG,		/* postmaster: something is missing to copy logical slots */
	PGQ_LOG_EVENT_PROMOTION,		/* startup: the number in the message becomes the timeline */
	PGQ_LOG_EVENT_REPLAY_STOPPED,	/* startup: a pause, or settings that are too small */
	PGQ_LOG_EVENT_NO_FREE_ORIGIN,		/* startup: no place is left for another replication origin */
	PGQ_LOG_EVENT_HIDDEN_WAL,		/* startup: a segment of a newer timeline hides WAL */
	PGQ_LOG_EVENT_STREAM_ENDED,		/* walreceiver: the message says why */
	PGQ_LOG_EVENT_UNRECOVERABLE,		/* startup: these data never become consistent */
	PGQ_LOG_EVENT_CHECKPOINT_START,		/* checkpointer: it begins a checkpoint or a restartpoint */
	PGQ_LOG_EVENT_CHECKPOINT_END,	/* ... and has ended it */
	PGQ_LOG_EVENT_COUNT
} PgqLogEvent;

/* Gets the message as it is logged, maybe translated.  The process that logs it waits. */
typedef void (*PgqLogWatcher) (const char *message);

/* From _PG_init, postmaster only. */
extern void pgq_log_watch_register(PgqLogEvent event, PgqLogWatcher watcher);

/* Whatever is about to be logged. */
extern void pgq_log_watch_dispatch(const ErrorData *edata);

#endif							/* PGQ_LOG_WATCH_H */
