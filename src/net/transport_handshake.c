/*
 * transport_handshake.c
 *	  Proof of the secret in both directions, before the first frame.
 *
 * The bytes are in transport_frame.c, the judgement of identities in transport_peers.c.
 * Nothing the other end says is believed, or logged, before its MAC has been checked.
 */
#include "transport_handshake.h"

#include "core/quorum_members.h"
#include "transport_log.h"
#include "transport_duplicate_id.h"

/*
 * Return the secrets with which a Hello or Welcome on this link may be authenticated.  Inside TLS
 * that is a single key derived from the pre-shared key.  The result is valid until the next call.
 */
static const PgqSecrets *
secrets_of_link(const PgqLink *link)
{
	static PgqSecrets derived;

	if (link->tls.ssl == NULL)
		return &pgq_transport->secrets;
	derived.count = link->tls.key.kind != PGQ_TLS_KEY_NONE;
	derived.item[0].size = PGQ_KEY_SIZE;
	memcpy(derived.item[0].bytes, link->tls.key.hmac_key, PGQ_KEY_SIZE);
	return &derived;
}

/* ---- acceptor ----------------------------------------------------------- */

bool
pgq_send_challenge(PgqLink *link, uint64 now)
{
	uint8	   *bytes = pgq_link_reserve(link, PGQ_CHALLENGE_SIZE);

	if (bytes == NULL || !pg_strong_random(link->nonces.acceptor, PGQ_NONCE_SIZE))
		return false;
	pgq_challenge_write(bytes, &link->nonces);
	pgq_link_commit(link, PGQ_CHALLENGE_SIZE, now);
	return true;
}

static void
log_refused_hello(const PgqLink *link, const PgqHello *hello, PgqVerdict verdict)
{
	PgqReport	report;

	pgq_host_count(PGQ_COUNT_REJECTED_IDENTITY);
	pgq_report(&report, 0, "refused a connection of the member with ID %u from %s to the quorum port: %s",
			   hello->who.node_id, link->from_text, pgq_verdict_text(verdict));
	if (verdict == PGQ_VERDICT_OTHER_NODE)
		pgq_report_detail(&report, "The connection is meant for the member with ID %u, but this member has ID %u.",
						  hello->target, pgq_transport->identity.node_id);
	else if (verdict == PGQ_VERDICT_OTHER_SYSTEM)
		pgq_report_detail(&report, "The system identifier of the other server is " UINT64_FORMAT ", "
								   "but that of this server is " UINT64_FORMAT ".", hello->who.system_identifier,
						  pgq_transport->identity.system_identifier);
	pgq_log_report(PGQ_LOG_IDENTITY, &report);
}

/*
 * M8.  A leader that was forced may have removed a majority while it was away.  The id of the set
 * tells these members that it is later than theirs.  Releases up to 1.2 say nothing of it.
 */
static void
name_set(PgqIdentity *who)
{
	who->member = false;
	memset(who->uuid, 0, sizeof(who->uuid));
	who->boot_nonce = (uint64) pgq_transport->set_id.version << 32 | pgq_transport->set_id.term;
}

/* Another cluster may listen where a member did, and knows nothing of this node. */
static QuorumSetId
named_set(const PgqPeer *peer, const PgqIdentity *who)
{
	static const uint8 no_uuid[QUORUM_UUID_SIZE];
	QuorumSetId id = {0, 0};

	if (who->member || memcmp(who->uuid, no_uuid, QUORUM_UUID_SIZE) != 0 ||
		who->node_id != peer->member.id ||
		memcmp(who->cluster_id, pgq_transport->identity.cluster_id, QUORUM_UUID_SIZE) != 0)
		return id;
	id.term = (QuorumTerm) who->boot_nonce;
	id.version = (uint32) (who->boot_nonce >> 32);
	return id;
}

/*
 * The Welcome names the verdict, so that the log of the refused node says why, too.  secrets: those
 * that the Hello was proved with.
 */
static bool
send_welcome(PgqLink *link, PgqVerdict verdict, const PgqSecrets *secrets, uint64 now)
{
	PgqWelcome	welcome = {.verdict = verdict,.who = pgq_transport->identity};
	uint8	   *bytes = pgq_link_reserve(link, PGQ_WELCOME_SIZE);

	/* Whoever is invited again is a guest like any other; so is who may turn out to be. */
	if (verdict == PGQ_VERDICT_ACCEPTED && link->target != welcome.who.node_id)
		welcome.who.member = false;
	if (verdict == PGQ_VERDICT_NO_MEMBER && pgq_transport->identity.member)
		name_set(&welcome.who);
	if (bytes == NULL ||
		!pgq_welcome_write(bytes, &welcome, &link->nonces, secrets, link->secret))
		return false;
	pgq_link_commit(link, PGQ_WELCOME_SIZE, now);
	return true;
}

/* An obsolete Hello is no fault of the peer. */
static PgqVerdict
judge(const PgqHello *hello, const PgqLink *link, uint64 now)
{
	PgqVerdict	verdict = pgq_is_invited_again(hello) ? PGQ_VERDICT_ACCEPTED :
		pgq_judge_hello(&hello->who, hello->target, hello->later_set);

	if (verdict != PGQ_VERDICT_ACCEPTED || !hello->who.member)
		return verdict;
	if (pgq_boot_is_obsolete(hello->who.node_id, hello->who.boot_nonce, now))
		return PGQ_VERDICT_OBSOLETE;
	return pgq_handshake_check_duplicate_node_id(&hello->who, &link->sock, link->from_text, now);
}

static void
log_wrong_secret(const PgqLink *link)
{
	PgqReport	report;

	pgq_host_count(PGQ_COUNT_REJECTED_AUTH);
	pgq_report(&report, 0, "a connection from %s to the quorum port does not know the secret",
			   link->from_text);
	pgq_report_hint(&report, "To rotate the secret, add the new one as the second line on every "
							 "member and reload, before you make it the first line on any member.");
	pgq_log_report(PGQ_LOG_AUTH, &report);
}

/*
 * M8.  Members that were removed while they were away have the secret of that time.  They are told
 * that they were removed, and nothing else; any other one that has an old secret gets no answer.
 */
static bool
tell_removed(PgqLink *link, const PgqHello *hello, uint64 now)
{
	link->secret = pgq_hello_find_mark(hello, &link->nonces, &pgq_transport->former);
	if (link->secret < 0 || !hello->who.member ||
		pgq_judge_hello(&hello->who, hello->target, false) != PGQ_VERDICT_NO_MEMBER)
		return false;
	log_refused_hello(link, hello, PGQ_VERDICT_NO_MEMBER);
	return send_welcome(link, PGQ_VERDICT_NO_MEMBER, &pgq_transport->former, now);
}

/* Count and log a connection that does not begin with a handshake.  Returns false. */
static bool
reject_garbage(const PgqLink *link, const char *reason)
{
	pgq_host_count(PGQ_COUNT_REJECTED_GARBAGE);
	pgq_log(PGQ_LOG_GARBAGE, "dropped a connection from %s to the quorum port: %s",
			link->from_text, reason);
	return false;
}

static void
log_tls_failure(const PgqLink *link)
{
	if (link->phase == PGQ_LINK_UP)
	{
		pgq_host_count(PGQ_COUNT_REJECTED_AUTH);
		pgq_log(PGQ_LOG_AUTH, "closed the connection to the member with ID %u: a TLS record is invalid",
				link->who.node_id);
	}
	else if (link->tls.key_offered)
		log_wrong_secret(link);
	else
		(void) reject_garbage(link, "it does not use the pg_quorum protocol");
}

/*
 * Read once from an incoming connection, and start TLS if the dialler's first byte asks for it.
 * Returns false if the connection must be closed.
 */
bool
pgq_read_from_dialler(PgqLink *link)
{
	if (link->phase == PGQ_LINK_HELLO && link->tls.ssl == NULL && link->in_size == 0)
	{
		uint8		first;
		ssize_t		got = recv(link->sock.fd, &first, 1, MSG_PEEK);

		if (got <= 0)
			return got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR);

		/* A dialler starts TLS only after it has received the whole Challenge. */
		if (first == PGQ_TLS_FIRST_BYTE && link->out_end == link->out_start &&
			!pgq_tls_accept(&link->tls, &link->sock, pgq_find_accepted_key))
			return false;
	}
	if (pgq_link_fill(link))
		return true;
	if (link->tls.failed)
		log_tls_failure(link);
	return false;
}

/*
 * Return true if the link's key may authenticate the node that the Hello names.  A server accepts
 * the witness key only from a witness (rule K6), and no node accepts a retired key.
 */
static bool
is_key_allowed(const PgqLink *link, const PgqHello *hello)
{
	if (link->tls.key.kind == PGQ_TLS_KEY_WITNESS && !pgq_transport->witness)
		return pgq_peer_is_witness(pgq_peer_find(hello->who.node_id));
	return link->tls.key.kind != PGQ_TLS_KEY_RETIRED;
}

/*
 * Return true if an incoming connection was opened with the witness key, but the member set now
 * lists its node as a server.  No legitimate change does that, but a witness can forge a member set
 * (rule K6).
 */
bool
pgq_server_uses_witness_key(const PgqLink *link)
{
	const PgqPeer *peer = pgq_peer_find(link->who.node_id);

	return link->tls.key.kind == PGQ_TLS_KEY_WITNESS && !pgq_transport->witness && peer != NULL &&
		!pgq_peer_is_witness(peer);
}

/* A foreign request may be shorter than a Hello, and its sender waits for an answer. */
bool
pgq_hello_may_come(const PgqLink *link)
{
	const char *misfit = pgq_head_misfit(link->in, link->in_size);

	return misfit == NULL || reject_garbage(link, misfit);
}

bool
pgq_answer_hello(PgqLink *link, uint64 now)
{
	const PgqSecrets *secrets = secrets_of_link(link);
	PgqHello	hello;
	PgqVerdict	verdict;

	if (!pgq_hello_read(link->in, &hello, &link->nonces))
		return reject_garbage(link, "its handshake message has unknown flags");
	link->secret = pgq_hello_verify(link->in, &link->nonces, secrets);
	if (link->secret < 0 || !is_key_allowed(link, &hello))
	{
		if (!tell_removed(link, &hello, now))
			log_wrong_secret(link);
		return false;
	}
	verdict = judge(&hello, link, now);
	if (verdict != PGQ_VERDICT_ACCEPTED)
	{
		if (verdict != PGQ_VERDICT_OBSOLETE && verdict != PGQ_VERDICT_TWIN)
			log_refused_hello(link, &hello, verdict);
		(void) send_welcome(link, verdict, secrets, now);
		return false;
	}
	link->who = hello.who;
	link->target = hello.target;
	link->counter = 0;
	return pgq_session_key(link->key, &link->nonces, hello.who.node_id, hello.target,
						   secrets, link->secret) &&
		send_welcome(link, PGQ_VERDICT_ACCEPTED, secrets, now);
}

/* ---- dialler ------------------------------------------------------------ */

/* Start TLS on our connection to the peer, unless it is to be in clear text. */
static bool
start_tls_to_peer(PgqPeer *peer)
{
	PgqLink    *link = &peer->link;
	PgqTlsKeyKind kind = peer->next_key != PGQ_TLS_KEY_NONE ? peer->next_key :
		pgq_usual_key_for_peer(peer);
	PgqTlsKey	key;
	bool		good;

	peer->next_key = PGQ_TLS_KEY_NONE;
	if (kind == PGQ_TLS_KEY_NONE)
		return true;

	/* Clear text that follows the Challenge must not pass for data received inside TLS. */
	good = link->in_size == PGQ_CHALLENGE_SIZE && pgq_get_dialling_key(kind, &key) &&
		pgq_tls_connect(&link->tls, &link->sock, &key);
	explicit_bzero(&key, sizeof(key));
	return good;
}

bool
pgq_answer_challenge(PgqPeer *peer, uint64 now)
{
	PgqLink    *link = &peer->link;
	PgqHello	hello = {
		.invite = !quorum_member_joined(&peer->member),
		.later_set = peer->offers_set,
		.target = peer->member.id,
		.who = pgq_transport->identity
	};
	uint8	   *bytes = pgq_link_reserve(link, PGQ_HELLO_SIZE);

	if (bytes == NULL || !pgq_challenge_read(link->in, &link->nonces) ||
		!pg_strong_random(link->nonces.dialler, PGQ_NONCE_SIZE) || !start_tls_to_peer(peer))
		return false;
	peer->offers_set = false;
	(void) pgq_hello_mark(&link->nonces, &hello, &pgq_transport->former);
	link->secret = 0;
	link->target = hello.target;
	link->counter = 0;
	if (!pgq_session_key(link->key, &link->nonces, hello.who.node_id, hello.target,
						 secrets_of_link(link), link->secret) ||
		!pgq_hello_write(bytes, &hello, &link->nonces, secrets_of_link(link)))
		return false;
	pgq_link_commit(link, PGQ_HELLO_SIZE, now);
	return true;
}

static void
log_refused_welcome(const PgqPeer *peer, const char *whose, PgqVerdict verdict, bool removed)
{
	PgqReport	report;

	pgq_host_count(PGQ_COUNT_REJECTED_IDENTITY);
	pgq_report(&report, 0, "cannot communicate with member \"%s\" (%u) at host \"%s\", port %u",
			   peer->member.name, peer->member.id, peer->member.host,
			   peer->member.quorum_port);
	pgq_report_detail(&report, "%s: %s.", whose, pgq_verdict_text(verdict));
	if (removed)
		pgq_report_hint(&report, "This server was removed from the cluster. Stop it. To make it a "
								 "member again, empty its directory (in a container: delete its "
								 "volume) and add it as a new member.");
	pgq_log_report(PGQ_LOG_IDENTITY, &report);
}

/* M8.  Whoever has another secret by now recognises this node, and proves no more than that. */
static bool
is_told_removed(const PgqLink *link, const PgqWelcome *welcome)
{
	return welcome->verdict == PGQ_VERDICT_NO_MEMBER && pgq_transport->former.count > 0 &&
		pgq_welcome_verify(link->in, &link->nonces, &pgq_transport->former, 0);
}

bool
pgq_take_welcome(PgqPeer *peer, uint64 now, const char **why)
{
	PgqLink    *link = &peer->link;
	PgqWelcome	welcome;
	PgqVerdict	verdict;

	if (!pgq_welcome_read(link->in, &welcome))
	{
		pgq_host_count(PGQ_COUNT_REJECTED_GARBAGE);
		*why = "it does not use the pg_quorum protocol";
		return false;
	}
	if ((link->tls.key.kind == PGQ_TLS_KEY_RETIRED ||
		 !pgq_welcome_verify(link->in, &link->nonces, secrets_of_link(link), link->secret)) &&
		!is_told_removed(link, &welcome))
	{
		pgq_host_count(PGQ_COUNT_REJECTED_AUTH);
		*why = "it does not know the secret";
		return false;
	}
	*why = "identity refused";
	peer->asked_to_retry = welcome.verdict == PGQ_VERDICT_OBSOLETE;
	if (peer->asked_to_retry)
		return false;
	if (welcome.verdict != PGQ_VERDICT_ACCEPTED)
	{
		bool		removed = welcome.verdict == PGQ_VERDICT_NO_MEMBER &&
			pgq_transport->identity.member;
		QuorumSetId theirs = named_set(peer, &welcome.who);

		/* M14.  That removal may never have taken effect, and we may have the only good data. */
		peer->offers_set = removed && theirs.term != 0 &&
			theirs.term < pgq_transport->set_id.term && peer->member.kind != QUORUM_LEARNER;
		peer->asked_to_retry = peer->offers_set;
		log_refused_welcome(peer, "Reason given by the other member", welcome.verdict,
							removed && !peer->offers_set);
		if (welcome.verdict == PGQ_VERDICT_TWIN)
			pgq_transport->refused_as_twin = now;
		if (removed)
			pgq_transport->handler.disowned(peer->member.id, theirs);
		return false;
	}
	verdict = pgq_judge_welcome(peer, &welcome.who);
	if (verdict != PGQ_VERDICT_ACCEPTED)
	{
		log_refused_welcome(peer, "Reason given by this member", verdict, false);
		return false;
	}

	/* it was on its way when its sender restarted, and is no second restart */
	peer->asked_to_retry = welcome.who.member &&
		(pgq_boot_is_obsolete(welcome.who.node_id, welcome.who.boot_nonce, now) ||
		 pgq_handshake_check_duplicate_node_id(&welcome.who, &link->sock, peer->member.host,
											   now) != PGQ_VERDICT_ACCEPTED);
	if (peer->asked_to_retry)
		return false;
	link->who = welcome.who;
	return true;
}
