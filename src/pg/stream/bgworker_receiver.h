/*
 * bgworker_receiver.h
 *	  WAL receiver that runs in a background worker, independently of recovery.
 */
#ifndef PGQ_BGWORKER_RECEIVER_H
#define PGQ_BGWORKER_RECEIVER_H

#include "postgres.h"

#include "replication/walreceiver.h"

#include "core/quorum_types.h"
#include "wal/timeline.h"

/* A process has one receiver.  The caller sets the first three fields, and may read the others. */
typedef struct PgqReceiver
{
	bool		is_delayed;		/* a delayed standby reports neither its replay nor its xmin */
	int			timeout_ms;		/* give up on a leader that is silent for this long; 0 = never */

	/*
	 * Called after WAL has been flushed and before it is acknowledged.  "length" is 0 if the stream
	 * has only started, or has brought a keepalive.
	 */
	void		(*on_progress) (const char *wal, XLogRecPtr start, int length);

	WalReceiverConn *conn;		/* NULL if not connected */
	QuorumTerm	term;			/* term of the leader */
	PgqTimelines history;		/* timeline history of the leader */
	TimeLineID	tli;			/* timeline of the latest stream */
	XLogRecPtr	flushed;		/* how far that stream is on disk */
} PgqReceiver;

extern void pgq_receiver_init_process(void);

extern const char *pgq_receiver_run(PgqReceiver *receiver, void (*follow) (void));

extern void pgq_receiver_connect(PgqReceiver *receiver, const QuorumMember *upstream);

extern void pgq_receiver_await_promotion(PgqReceiver *receiver);

extern void pgq_receiver_store_history_files(PgqReceiver *receiver, TimeLineID first,
											 TimeLineID last);

extern void pgq_receiver_stream(PgqReceiver *receiver, TimeLineID tli, XLogRecPtr start);

extern void pgq_receiver_publish_flush(TimeLineID tli, XLogRecPtr flushed);

#endif							/* PGQ_BGWORKER_RECEIVER_H */
