/*
 * proof.h
 *	  Authenticate a replication connection as belonging to a specific member.
 *
 * PostgreSQL authenticates roles, not members.  A member therefore adds a proof to its connection
 * options: a single-use MAC under the cluster secret.  Only a walsender that has verified such a
 * proof counts toward the commit quorum (rules K1, K2, K3).
 */
#ifndef PGQ_PROOF_H
#define PGQ_PROOF_H

#include "postgres.h"

#include "core/quorum_types.h"
#include "net/secret_file.h"

struct Port;

#define PGQ_PROOF_SIZE		160	/* buffer size for the whole connection option, including the NUL */
#define PGQ_PROOF_TEXT_SIZE	120	/* buffer size for the option's value alone */

/*
 * Define quorum.stream_proof and request shared memory.  Called from _PG_init() in the postmaster,
 * before the GUC prefix is reserved.
 */
extern void pgq_proof_init(void);

/*
 * Verify the proof of a new walsender connection: the single-use token with which a standby shows
 * which member it is.  Raises FATAL if the proof is invalid, or if the client uses a member's
 * application_name without one.  Clients that are not members are subject to the limit in
 * walsender_reserve.c.
 */
extern void pgq_proof_examine(const struct Port *port);

/*
 * Record a member's boot nonce, the random value that identifies the current run of its server, as
 * presented on the quorum port.  The member's connection tokens (proofs) are valid only for that
 * nonce.  Called by the quorum worker.
 */
extern void pgq_proof_note_incarnation(QuorumNodeId id, uint64 boot_nonce);

/*
 * Store in shared memory the cluster secrets that the quorum worker uses on the quorum port.  Other
 * processes need them to create and verify the tokens (proofs) that authenticate a connection as
 * coming from a member.
 */
extern void pgq_proof_publish_secrets(const PgqSecrets *secrets);

/* Copy out the cluster secrets that the quorum worker has published most recently. */
extern void pgq_proof_copy_secrets(PgqSecrets *secrets);

/*
 * Create a single-use token (proof) that authenticates one walreceiver connection to "leader" as
 * coming from this member.  It is written into "option" (PGQ_PROOF_SIZE bytes) as a -c command-line
 * option.  On failure, returns false and sets *why to the reason.  "is_spare" asks for a spare
 * walsender (spare_walsender.c).
 */
extern bool pgq_proof_make(QuorumNodeId leader, bool is_spare, char *option, const char **why);

/*
 * Make this walsender, whose proof has been verified, the one that represents its member, and
 * terminate the previous one.  Raises FATAL if the member has restarted since the login.
 */
extern void pgq_proof_represent_member(void);

/* Return true if some walsender represents the member whose proof this one has verified. */
extern bool pgq_proof_member_has_stream(void);

/*
 * Create a single-use token (proof) that authenticates one connection to "leader" as coming from
 * this member, and write it into "text" (PGQ_PROOF_TEXT_SIZE bytes).  If "owner" is true, the proof
 * is for a superuser session and is verified by pgq_proof_of_owner(); otherwise it is for a WAL
 * stream.  On failure, returns false and sets *why to the reason.
 */
extern bool pgq_proof_write(QuorumNodeId leader, bool owner, char *text, const char **why);

/*
 * Verify a proof that the connecting client is a superuser on another member, and set *member to
 * that member.  Each proof is accepted only once.  Returns NULL on success, otherwise a sentence
 * for errdetail().
 */
extern const char *pgq_proof_of_owner(const char *text, QuorumNodeId *member);

/*
 * Return true if the walsender with this PID has authenticated as the given member.  *hint caches
 * the array index of the last match; initialize it to 0.
 */
extern bool pgq_proof_is_owner(QuorumNodeId id, pid_t pid, int *hint) pg_attribute_hot;
extern bool pgq_proof_is_any_member(const QuorumView *view, pid_t pid);

#endif							/* PGQ_PROOF_H */
