/*
 * sequence_durability.h
 *	  A number of a sequence that a client was told is not handed out again by the next leader.
 */
#ifndef PGQ_SEQUENCE_DURABILITY_H
#define PGQ_SEQUENCE_DURABILITY_H

#include "postgres.h"

/* This transaction calls nextval(). */
extern void pgq_sequence_mark_used(void);
extern bool pgq_sequence_was_used(void) pg_attribute_hot;

/* Before a commit, which becomes one that waits for the quorum if it has to. */
extern void pgq_sequence_pre_commit(void) pg_attribute_hot;
extern void pgq_sequence_reset_used(void) pg_attribute_hot;

#endif							/* PGQ_SEQUENCE_DURABILITY_H */
