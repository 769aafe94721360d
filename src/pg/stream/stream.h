/*
 * stream.h
 *	  Wrap libpqwalreceiver so that the walreceiver streams from the current leader.
 *
 * There are three layers of WalReceiverFunctions.  stream.c, on top, enforces the rules for
 * acknowledgments.  walreceiver_from_archive.c substitutes WAL from the archive if the leader has
 * removed it.  walreceiver_reconnect.c directs each call to the connection that is currently open.
 */
#ifndef PGQ_STREAM_H
#define PGQ_STREAM_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "replication/walreceiver.h"

#include "core/quorum_types.h"
#include "wal/timeline.h"

/* ---- stream.c ----------------------------------------------------------- */

/*
 * Replace the functions of libpqwalreceiver with our wrappers.  Called from _PG_init() in the
 * postmaster.
 */
extern void pgq_stream_init(void);

/* ---- walreceiver_from_archive.c --------------------------------------------------- */

extern const WalReceiverFunctionsType *pgq_walrcv_wrap_archive(const WalReceiverFunctionsType *real,
															   const PgqTimelines *history,
															   const QuorumTerm *term);

extern bool pgq_stream_archive_request_fallback(void);

extern bool pgq_stream_archive_is_reading(void);

/* ---- walreceiver_reconnect.c ------------------------------------------------------ */

/* Timeout for the commands IDENTIFY_SYSTEM, TIMELINE_HISTORY and START_REPLICATION. */
#define PGQ_STREAM_COMMAND_MS	10000

/* Result of a START_REPLICATION attempt. */
typedef enum PgqStreamStart
{
	PGQ_STREAM_STARTED,
	PGQ_STREAM_NO_MORE_WAL,		/* the timeline ends at the requested start position */
	PGQ_STREAM_TRY_AGAIN
} PgqStreamStart;

extern const WalReceiverFunctionsType *pgq_walrcv_wrap_reconnect(
	const WalReceiverFunctionsType *real);

extern WalReceiverConn *pgq_stream_conn_await_leader_and_connect(const char *appname,
																 QuorumNodeId *source,
																 QuorumTerm *term, char **err);

extern PgqStreamStart pgq_stream_conn_start_streaming(const WalReceiverFunctionsType *functions,
													  WalReceiverConn *conn,
													  const WalRcvStreamOptions *options,
													  bool last_attempt);

extern bool pgq_stream_conn_receive_or_detect_loss(const WalReceiverFunctionsType *functions,
												   WalReceiverConn *conn, char **buffer,
												   pgsocket *wait_fd, int *length);

extern WalReceiverConn *pgq_stream_conn_open(const WalReceiverFunctionsType *functions,
											 const char *appname, const char *conninfo, char **err);
extern void pgq_stream_conn_close(void);

/* ---- stream_fit.c ------------------------------------------------------- */

/*
 * Check the local WAL against the timeline history of the leader of "term".  Returns NULL if
 * streaming may start, otherwise the reason why not.  In that case the remedy has been initiated:
 * either the divergence is reported to the quorum worker, which arranges a rewind, or an in-place
 * restart is requested.
 */
extern const char *pgq_stream_misfit(const PgqTimelines *history, QuorumTerm term);

extern bool pgq_stream_report_divergence_before_replay(const PgqTimelines *history, QuorumTerm term,
													   QuorumWalPos end);

extern bool pgq_stream_keep_confirmed_wal(const PgqTimelines *history, QuorumTerm term,
										  QuorumWalPos end);

/* ---- stream_gap.c ------------------------------------------------------- */

/*
 * Detect that recovery makes no progress although several successive walreceivers have delivered
 * WAL.  In that case, request an in-place restart and exit the process.  Call when the walreceiver
 * has chosen its upstream server.
 */
extern void pgq_stream_gap_begin(void);

/*
 * Return the LSN at which to start streaming timeline tli, given that recovery has requested
 * "start" and the leader has this history.  The result is earlier than "start" if the local WAL
 * ends in an incomplete record that the leader does not have.  Call before each START_REPLICATION.
 * May exit the process, to make recovery reread that record.
 */
extern XLogRecPtr pgq_stream_gap_start(const PgqTimelines *history, TimeLineID tli,
									   XLogRecPtr start);

/*
 * Check, before the LSN "flush" is acknowledged to the leader, that recovery can use the received
 * WAL.  If recovery would have to start over to read it, request an in-place restart and exit the
 * process.
 */
extern void pgq_stream_gap_check(XLogRecPtr flush);

/*
 * Return true if recovery has confirmed that there is no gap between the local WAL and the stream,
 * so that received WAL may be acknowledged.  Cheap enough to call for every message.
 */
extern bool pgq_stream_gap_closed(void);

#endif							/* PGQ_STREAM_H */
