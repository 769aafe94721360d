/*
 * slot_wait.h
 *	  Acknowledge the creation or removal of a logical slot once a quorum has recorded it.
 */
#ifndef PGQ_SLOT_WAIT_H
#define PGQ_SLOT_WAIT_H

#include "postgres.h"

extern void pgq_slot_wait_on_login(void);
extern void pgq_slot_wait_note_creation(void);
extern void pgq_slot_wait_note_function(Oid function) pg_attribute_hot;
extern void pgq_slot_wait_after_creation(void) pg_attribute_hot;

#endif							/* PGQ_SLOT_WAIT_H */
