/*
 * early_send.h
 *	  Sends WAL to members while this server is still flushing it.
 */
#ifndef PGQ_EARLY_SEND_H
#define PGQ_EARLY_SEND_H

#include "postgres.h"

#include "core/quorum_types.h"

/* From _PG_init in the postmaster, before the prefix of the settings is reserved. */
extern void pgq_early_send_init(void);

/* In a backend whose commit will wait for others: its record comes at once. */
extern void pgq_early_send_announce_commit(void) pg_attribute_hot;

/* In the walsender of a member, before it serves. */
extern void pgq_early_send_install_hooks(QuorumNodeId member);

#endif							/* PGQ_EARLY_SEND_H */
