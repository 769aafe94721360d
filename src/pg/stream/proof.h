/*
 * proof.h
 *	  A stream counts for a member only when it proved to be that member's.
 */
#ifndef PGQ_PROOF_H
#define PGQ_PROOF_H

#include "postgres.h"

#include "core/quorum_types.h"
#include "net/secrets.h"

struct Port;

#define PGQ_PROOF_SIZE	160		/* of the option, with its end */
#define PGQ_PROOF_TEXT_SIZE	120	/* of its value */

/* From _PG_init in the postmaster, before the prefix of the settings is reserved. */
extern void pgq_proof_init(void);

/* From a walsender that begins: ends it when it uses the name of a member and does not prove it. */
extern void pgq_proof_examine(const struct Port *port);

/* From the worker: this incarnation of a member has shown the secret on the quorum port. */
extern void pgq_proof_note_incarnation(QuorumNodeId id, uint64 boot_nonce);

/* From the worker: those it uses on the quorum port. */
extern void pgq_proof_publish_secrets(const PgqSecrets *secrets);

/* Those that the worker has read last. */
extern void pgq_proof_copy_secrets(PgqSecrets *secrets);

/*
 * In the walreceiver: what to put into the connection's options, for this connection to
 * this leader only.  False: why says what is missing.
 */
extern bool pgq_proof_make(QuorumNodeId leader, char *option, const char **why);

/* The value alone (PGQ_PROOF_TEXT_SIZE); owner: for the next function. */
extern bool pgq_proof_write(QuorumNodeId leader, bool owner, char *text, const char **why);

/*
 * In a session: has that member shown here that one of its superusers asks?  Once for each text.
 * NULL: yes; else why not.
 */
extern const char *pgq_proof_of_owner(const char *text, QuorumNodeId *member);

/* Has the walsender with this pid proved to be that of the member?  hint: any place, kept. */
extern bool pgq_proof_is_owner(QuorumNodeId id, pid_t pid, int *hint) pg_attribute_hot;

#endif							/* PGQ_PROOF_H */
