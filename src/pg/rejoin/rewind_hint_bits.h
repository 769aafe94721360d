/*
 * rewind_hint_bits.h
 *	  Detect data that pg_rewind would leave with hint bits from discarded WAL.
 */
#ifndef PGQ_REWIND_HINT_BITS_H
#define PGQ_REWIND_HINT_BITS_H

#include "postgres.h"

struct PgqJournal;

extern const struct PgqBlock pgq_rewind_hint_bits_block;

extern void pgq_rewind_record_led_timeline(bool was_primary);
extern bool pgq_rewind_record_unwaited_commit(void);
extern bool pgq_rewind_undoes_all_hints(const struct PgqJournal *journal, char *why);

#endif							/* PGQ_REWIND_HINT_BITS_H */
