/*
 * early_replay.h
 *	  Hide commits from the sessions of a standby until their leader has flushed them.
 */
#ifndef PGQ_EARLY_REPLAY_H
#define PGQ_EARLY_REPLAY_H

#include "postgres.h"

#include "access/xlogreader.h"
#include "nodes/pg_list.h"

#include "base/shmem.h"

extern const PgqBlock pgq_early_replay_block;

extern void pgq_early_replay_load(bool was_primary);
extern void pgq_early_replay_note_message(TimeLineID tli, const char *message, int length);
extern void pgq_early_replay_note_leader(QuorumTerm term, XLogRecPtr flushed);
extern bool pgq_early_replay_is_early(QuorumWalPos position);
extern bool pgq_early_replay_is_waiting(void);
extern void pgq_early_replay_wait_before_xact_redo(XLogReaderState *record);
extern void pgq_early_replay_wait_before_query(List *range_table, int timeout_ms) pg_attribute_hot;

#endif							/* PGQ_EARLY_REPLAY_H */
