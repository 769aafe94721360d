/*
 * node.c
 *	  The core inside the witness: what it is fed, and what it asks for.
 *
 * The witness votes and keeps promises.  It has no data, so most of what a server is asked
 * for does not come up here: it never leads, is no primary, and acknowledges no WAL.  Nor has
 * a deputy, whose member recovers: the core votes by what it had (W7).
 */
#include "witness.h"

#include <poll.h>
#include <unistd.h>

#include "bin/base/file_io.h"
#include "core/quorum_assert.h"
#include "core/quorum_drive.h"
#include "core/quorum_members.h"
#include "http/http.h"
#include "net/invitation.h"
#include "net/state.h"
#include "net/story.h"
#include "shared/running_copy_markers.h"

#define RETRY_MS	1000			/* of opening the port */
#define LOOK_US		1000000			/* at the clock, at least as often */

static WitnessSettings settings;
static QuorumNode node;
static QuorumLagTracker lag_tracker;
static QuorumScratch scratch = {.lag = &lag_tracker};
static QuorumEvent event;
static bool running;			/* the core does */
static bool failed;				/* a promise could not be written: this process must end */
static uint64 boot_nonce;
static QuorumTerm fence_term;
static QuorumSetId dialled_set;

void
quorum_assert_failed(const char *condition, const char *file, int line)
{
	PgqReport	report;

	pgq_report(&report, 0, "quorum: internal consistency check failed: %s", condition);
	pgq_report_detail(&report, "%s:%d", file, line);
	witness_fail(&report);
	exit(EXIT_DEGRADED);
}

static void
identify(PgqIdentity *identity)
{
	memset(identity, 0, sizeof(*identity));
	identity->boot_nonce = boot_nonce;
	if (running)
		pgq_identity_set(identity, &node.hard);
}

/* ---- the driver's callbacks, in the order quorum_drive calls them ----------------------- */

/* Nobody acknowledges WAL here: the fence is in force as soon as it is known. */
static bool
driver_fence(void *arg, const QuorumFence *fence)
{
	(void) arg;
	fence_term = Max(fence_term, fence->term);
	return true;
}

/* Return the copy that the postmaster of this deputy is running (G12). */
static QuorumCopy
find_running_copy(void)
{
	if (settings.deputy && access(PGQ_RUNNING_REWIND_MARKER, F_OK) == 0)
		return QUORUM_COPY_REWIND;
	if (settings.deputy && access(PGQ_RUNNING_CLONE_MARKER, F_OK) == 0)
		return QUORUM_COPY_CLONE;
	return QUORUM_COPY_NONE;
}

/* Without data: a standby that has read all of its log, which is empty. */
static bool
driver_read_facts(void *arg, QuorumEvent *facts)
{
	(void) arg;
	memset(facts, 0, sizeof(*facts));
	facts->type = QUORUM_EVENT_FACTS;
	facts->now = pgq_now();
	facts->u.facts.phase = QUORUM_PHASE_STANDBY;
	facts->u.facts.fence_term = fence_term;
	facts->u.facts.sync_ready = true;
	facts->u.facts.report.secret = pgq_transport_secret_fingerprint();
	facts->u.facts.report.space_low = !settings.deputy && is_disk_full(".");
	strlcpy(facts->u.facts.report.software.release, PGQ_VERSION, QUORUM_RELEASE_SIZE);
	facts->u.facts.report.software.http_port = http_address_first_port(settings.http_address);
	facts->u.facts.copy = find_running_copy();
	facts->u.facts.reason = settings.reason;
	return true;
}

/* The server has this callback and the next one, too (src/pg/worker/engine.c). */
static bool
driver_persist(void *arg, const QuorumHardState *hard)
{
	(void) arg;
	return pgq_state_write(hard);
}

static bool
driver_send(void *arg, const QuorumMessage *message)
{
	(void) arg;
	pgq_transport_send(message);
	return true;
}

static bool
driver_act(void *arg, const QuorumAction *action)
{
	(void) arg;
	if (action->type == QUORUM_ACTION_PROBE)
		pgq_transport_probe(action->peer);
	return true;
}

static bool
driver_note(void *arg, const QuorumNote *note)
{
	PgqStory	story;

	(void) arg;
	pgq_story_tell(&story, note, &node.hard.members);
	pgq_say("quorum: %s", story.text);
	return true;
}

static bool
driver_publish(void *arg, const QuorumView *view)
{
	PgqIdentity identity;

	(void) arg;
	if (!settings.deputy)
		witness_status_changed("member", view, &node.hard.members);
	witness_http_publish_status(witness_title, settings.name, "member", view);
	if (quorum_set_id_compare(dialled_set, view->set_id) == 0)
		return true;
	dialled_set = view->set_id;
	identify(&identity);
	pgq_transport_set_members(&identity, &node.hard.members);
	return true;
}

static const QuorumDriverOps ops = {
	.fence = driver_fence,
	.read_facts = driver_read_facts,
	.persist = driver_persist,
	.send = driver_send,
	.act = driver_act,
	.note = driver_note,
	.publish = driver_publish,
};

/* ---- events ----------------------------------------------------------------------------- */

/* R1: a promise that may not be on disk is not made, and not tried again. */
static void
drive(void)
{
	PgqReport	report;

	if (!running || quorum_drive(&node, &event, &scratch, &ops, NULL))
		return;
	running = false;
	failed = true;
	pgq_report(&report, 0, "quorum: the state file of this %s could not be written, exiting",
			   witness_title);
	pgq_report_hint(&report, "Repair the file system of its directory, then start it again.");
	witness_fail(&report);
}

static void
drive_facts(void)
{
	driver_read_facts(NULL, &event);
	drive();
}

static void
drive_peer(QuorumEventType type, QuorumNodeId peer)
{
	event.type = type;
	event.now = pgq_now();
	event.peer = peer;
	drive();
}

static QuorumConfig
configuration(void)
{
	QuorumConfig config = quorum_config_without_data((QuorumTime) settings.lease_ms * 1000);

	config.deputy = settings.deputy;
	config.death_proof = settings.death_proof;
	config.priority = settings.priority;
	config.pg_port = settings.pg_port;
	return config;
}

static void
take_part(const QuorumHardState *hard)
{
	QuorumConfig config = configuration();
	uint64		seed;

	if (!pg_strong_random(&seed, sizeof(seed)))
		pg_fatal("could not generate random numbers");
	fence_term = hard->term;
	memset(&dialled_set, 0, sizeof(dialled_set));
	quorum_init(&node, &config, hard, seed, pgq_now());
	running = true;
	drive_facts();
}

/* ---- what the transport has to say ------------------------------------------------------ */

/* As long as the core runs: a member that was removed has ended before it is another one. */
static void
leave(void)
{
	event.type = QUORUM_EVENT_CLOSING;
	event.now = pgq_now();
	event.closing = QUORUM_CLOSING_SHUTDOWN;
	drive();
	running = false;
}

static void
on_invited(const QuorumMessage *invite)
{
	static QuorumHardState hard;
	char		buffer[QUORUM_REASON_SIZE];
	const char *flaw;
	PgqIdentity nobody;

	if (!pgq_invitation_screen(invite, running, &hard))
		return;
	if (running)
		leave();
	flaw = pgq_invitation_flaw(invite, settings.name, true, buffer);
	if (flaw == NULL && !pgq_invitation_accept(invite, &hard))
		flaw = "its state file could not be written";
	if (flaw != NULL)
	{
		identify(&nobody);
		pgq_invitation_refuse(invite, flaw, &nobody);
		return;
	}
	pgq_say("quorum: joining the cluster with member ID %u", hard.node_id);
	/* the leader invites again: the member answers */
	take_part(&hard);
}

static void
on_message(const QuorumMessage *message)
{
	if (!running || message->to != node.hard.node_id)
	{
		if (message->type == QUORUM_MSG_INVITE && !failed && !settings.deputy)
			on_invited(message);
		return;
	}
	event.type = QUORUM_EVENT_MESSAGE;
	event.now = pgq_now();
	event.u.message = *message;
	drive();
}

static void
on_connected(QuorumNodeId peer)
{
	if (running)
		drive_peer(QUORUM_EVENT_PEER_CONNECTED, peer);
	else
		pgq_invitation_connected(peer);
}

/* Nobody streams from a witness. */
static void
on_incarnation(QuorumNodeId peer, uint64 boot_nonce)
{
	(void) peer;
	(void) boot_nonce;
}

/* An old member set may be wrong about us: the core knows which one is later. */
static void
on_disowned(QuorumNodeId peer, QuorumSetId set_id)
{
	static QuorumNodeId said;
	int			index = quorum_members_find(&node.hard.members, peer);

	event.type = QUORUM_EVENT_DISOWNED;
	event.now = pgq_now();
	event.set_id = set_id;
	drive();
	if (said == peer ||
		(set_id.term != 0 && quorum_set_id_compare(set_id, node.hard.members.id) <= 0))
		return;
	said = peer;
	pgq_say("%s reports that this %s was removed from the cluster",
			index >= 0 ? node.hard.members.members[index].name : "another member",
			settings.deputy ? "node" : "witness");
}

/* A deputy ignores a new secret: its member receives it again when the server is back. */
static bool
on_delivery(QuorumNodeId peer, const PgqDelivery *delivery)
{
	if (settings.deputy || !running || peer != node.leader ||
		!witness_apply_delivery(settings.secret_file, delivery))
		return false;
	drive_facts();				/* the others hear which secret it has */
	return true;
}

/* Only a leader delivers secrets, so there is no receipt to wait for. */
static void
on_receipt(QuorumNodeId peer, const PgqReceipt *receipt)
{
	(void) peer;
	(void) receipt;
}

static const PgqTransportHandler handler = {
	on_message, on_connected, on_incarnation, drive_peer, on_disowned, on_delivery, on_receipt
};

/* ---- its life --------------------------------------------------------------------------- */

/* Without a state that is this member's there is nobody to speak for. */
static bool
read_state_of_member(QuorumHardState *hard, PgqMembership *membership)
{
	char		why[QUORUM_REASON_SIZE];

	*membership = pgq_state_read(hard, why);
	if (*membership == PGQ_MEMBER)
		pgq_say("quorum: voting on behalf of member \"%s\" while its server is down, term %u%s",
				pgq_story_name(hard->node_id, &hard->members), hard->term,
				hard->votes_by.lsn != 0 ? "" : ", without a vote");
	else
		pgq_say("quorum: not responding to other members: %s", why);
	return *membership == PGQ_MEMBER;
}

/* The file may be intact, so we must not advise its removal.  The service manager tries again. */
static void
exit_without_state(const char *why)
{
	pgq_say("quorum: this witness cannot participate in its cluster: %s", why);
	exit(1);
}

/* False when it must not even wait to be invited. */
static bool
read_state(QuorumHardState *hard, PgqMembership *membership)
{
	char		why[QUORUM_REASON_SIZE];
	PgqReport	report;

	pgq_state_read_error_hook = exit_without_state;
	*membership = pgq_state_read(hard, why);
	pgq_state_read_error_hook = NULL;
	if (*membership == PGQ_MEMBER)
	{
		pgq_say("quorum: this witness is a member: ID %u, term %u", hard->node_id, hard->term);
		return true;
	}
	if (*membership == PGQ_NO_MEMBER)
	{
		pgq_say("quorum: this witness is not a member yet: waiting to be added to a cluster");
		return true;
	}
	pgq_report(&report, 0, "quorum: this witness cannot participate in its cluster: %s", why);
	pgq_report_hint(&report, "Remove the witness from the cluster, delete the subdirectory "
							 "pg_quorum of its directory, start it, and add it again.");
	if (*membership == PGQ_STATE_FOREIGN)
		pgq_host_log(&report);
	else
		witness_fail(&report);
	return *membership == PGQ_STATE_FOREIGN;
}

/*
 * The address of the host may be there later than the server: a deputy waits, as a worker does.  So
 * does a witness that is a member, because its address has worked before.
 */
static bool
open_port(const PgqIdentity *identity)
{
	PgqReport	report;
	bool		said = false;

	while (!pgq_transport_start(identity, settings.listen_all ? "*" : settings.host,
								(uint16) settings.port, settings.secret_file, !settings.deputy,
								&handler, &report))
	{
		if (witness_shall_stop())
			return false;
		if (!settings.deputy && !(identity->member && report.error == EADDRNOTAVAIL))
		{
			witness_fail(&report);
			return false;
		}
		if (!said)
			pgq_host_log(&report);
		said = true;
		witness_http_mark_alive_and_respawn();
		(void) poll(NULL, 0, RETRY_MS);
	}
	return true;
}

bool
witness_node_start(const WitnessSettings *initial)
{
	static QuorumHardState hard;
	PgqMembership membership;
	PgqIdentity identity;

	settings = *initial;
	witness_http_publish_status(witness_title, settings.name, "none", NULL);
	witness_http_set_addresses(settings.http_address);
	if (!pg_strong_random(&boot_nonce, sizeof(boot_nonce)))
		pg_fatal("could not generate random numbers");
	if (!(settings.deputy ? read_state_of_member : read_state) (&hard, &membership))
		return false;
	memset(&identity, 0, sizeof(identity));
	identity.boot_nonce = boot_nonce;
	if (membership == PGQ_MEMBER)
		pgq_identity_set(&identity, &hard);
	if (!open_port(&identity))
		return false;
	if (membership == PGQ_MEMBER)
		take_part(&hard);
	else
		witness_status_changed(membership == PGQ_NO_MEMBER ? "none" : "foreign copy", NULL, NULL);
	return !failed;
}

/* The leader hears with the next heartbeat that the disk is full, or is not any more. */
static void
look_at_disk(void)
{
	if (settings.deputy ? find_running_copy() != node.facts.copy :
		is_disk_full(".") != node.facts.report.space_low)
		drive_facts();
}

/*
 * A member that falls silent is no event.  A server has new facts each second.  Without any event
 * the witness would go on showing that member as it was heard last.
 */
int
witness_node_wait(void)
{
	static QuorumTime look_at = 0;
	QuorumTime	deadline = Min(witness_status_deadline(), witness_http_restart_deadline());
	QuorumTime	now;
	int			seen;

	if (running)
		deadline = Min(deadline, quorum_next_deadline(&node));
	seen = pgq_transport_wait(Min(deadline, look_at));
	witness_http_mark_alive_and_respawn();
	now = (QuorumTime) pgq_now_mono();
	if (running && now >= Min(quorum_next_deadline(&node), look_at))
	{
		event.type = QUORUM_EVENT_TICK;
		event.now = pgq_now();
		drive();
	}
	if (now >= look_at)
	{
		look_at = now + LOOK_US;
		if (running)
			look_at_disk();
	}
	return failed ? -1 : seen;
}

void
witness_node_reconfigure(const WitnessSettings *changed)
{
	PgqReport	report;

	if (strcmp(changed->name, settings.name) != 0 || strcmp(changed->host, settings.host) != 0 ||
		changed->port != settings.port || changed->listen_all != settings.listen_all)
		pgq_say("a new name or address takes effect when the witness is restarted");
	settings.lease_ms = changed->lease_ms;
	settings.death_proof = changed->death_proof;
	witness_http_set_addresses(changed->http_address);
	strlcpy(settings.secret_file, changed->secret_file, sizeof(settings.secret_file));
	if (running)
		node.config = configuration();
	if (!pgq_transport_reload_secret(settings.secret_file, &report))
		pgq_host_log(&report);
	if (running)
		drive_facts();			/* the others hear which secret it has */
}

void
witness_node_stop(void)
{
	leave();
	pgq_transport_flush();
	pgq_transport_stop();
}
