/*
 * sequence_durability.h
 *	  Keep sequence values from being reissued after a failover.
 */
#ifndef PGQ_SEQUENCE_DURABILITY_H
#define PGQ_SEQUENCE_DURABILITY_H

#include "postgres.h"

extern void pgq_sequence_mark_xact_called_nextval(void);
extern void pgq_sequence_mark_xact_may_have_value(void) pg_attribute_hot;
extern bool pgq_sequence_xact_called_nextval(void) pg_attribute_hot;

extern void pgq_sequence_force_sync_commit_if_used(void) pg_attribute_hot;
extern void pgq_sequence_reset_xact_nextval_flag(void) pg_attribute_hot;

#endif							/* PGQ_SEQUENCE_DURABILITY_H */
