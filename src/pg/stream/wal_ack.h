/*
 * wal_ack.h
 *	  Decide whether received WAL may be acknowledged, and record the acknowledgements.
 */
#ifndef PGQ_WAL_ACK_H
#define PGQ_WAL_ACK_H

#include "postgres.h"

#include "core/quorum_types.h"
#include "wal/timeline.h"

extern void pgq_ack_begin_stream(void);

extern void pgq_ack_note_message(const char *wal, XLogRecPtr start, int length);

extern void pgq_ack_note_flush(const PgqTimelines *history, XLogRecPtr flush);

extern bool pgq_ack_is_allowed(TimeLineID tli, QuorumTerm term);

extern void pgq_ack_record(const PgqTimelines *history, QuorumTerm term, XLogRecPtr flush);

extern bool pgq_ack_filter_update(XLogRecPtr acked, bool flush_follows);

#endif							/* PGQ_WAL_ACK_H */
