/*
 * client_disconnect.h
 *	  How a server that stops leading parts with its clients: they are told to connect again.
 */
#ifndef PGQ_CLIENT_DISCONNECT_H
#define PGQ_CLIENT_DISCONNECT_H

#include "postgres.h"

struct Port;

struct Port;

/*
 * At every boot: was this server a primary, by pg_control?  That is as the last life has left it,
 * until the data are rewound, so the first one is called before the boot, the second behind it.
 */
extern bool pgq_was_primary_before_boot(void);
extern void pgq_disconnect_shmem_startup(bool was_primary);

/*
 * From a session of a client that begins: waits where a leader comes to rest, refuses where it has.
 * True: the client may want the leader, and has to go when it writes (client_disconnect.c).  passes_on:
 * do members of this cluster pass sessions on?
 */
extern bool pgq_disconnect_on_client_auth(const struct Port *port, bool (*proxy_in_use) (void));

/*
 * This server may not serve: how a statement that needs the leader fails.  FATAL for a client of
 * a server that led; ERROR for every other process, and for whoever read here before it led.
 */
extern int	pgq_not_leader_elevel(void);
extern int	pgq_not_leader_sqlstate(int elevel);

/*
 * Of a server that has taken over and never served: wait until it does, for a few seconds.  Who
 * read here while it was a standby stays.  false: it does not, or it led before.
 */
extern bool pgq_wait_for_first_gate_open(void);

/* In a PG_CATCH of such a session; `caller` is the context of before the PG_TRY. */
extern void pgq_misrouted_escalate_error(MemoryContext caller_context);

#endif							/* PGQ_CLIENT_DISCONNECT_H */
