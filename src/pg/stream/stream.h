/*
 * stream.h
 *	  Keeps a member's walreceiver on the accepted leader's log.
 */
#ifndef PGQ_STREAM_H
#define PGQ_STREAM_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "replication/walreceiver.h"

#include "core/quorum_types.h"
#include "wal/timeline.h"

/* ---- stream.c ----------------------------------------------------------- */

/* From _PG_init, postmaster only: load libpqwalreceiver and wrap its functions. */
extern void pgq_stream_init(void);

/* ---- stream_archive.c --------------------------------------------------- */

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
extern bool pgq_stream_archive_request_fallback(void);

/* Is that what comes now? */
extern bool pgq_stream_archive_is_reading(void);

/* ---- stream_conn.c ------------------------------------------------------ */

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
extern PgqStreamStart pgq_stream_conn_start_streaming(const WalReceiverFunctionsType *functions,
											WalReceiverConn *conn,
											const WalRcvStreamOptions *options, bool last_attempt);

/* As walrcv_receive; true: the connection has broken, which is in the log. */
extern bool pgq_stream_conn_receive_or_lost(const WalReceiverFunctionsType *functions, WalReceiverConn *conn,
								 char **buffer, pgsocket *wait_fd, int *length);

extern void pgq_stream_conn_close(void);

/* ---- stream_fit.c ------------------------------------------------------- */

/*
 * Why no stream may begin, by the history of the leader of a term; NULL when it may.  What has to
 * be done first is on its way then: the report of the stream says that this node has diverged, or
 * a restart in place has been asked for.
 */
extern const char *pgq_stream_misfit(const PgqTimelines *history, QuorumTerm term);

/* ---- stream_gap.c ------------------------------------------------------- */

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

#endif							/* PGQ_STREAM_H */
