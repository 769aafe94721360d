/*
 * up_discovery.c
 *	  Find out which of the declared nodes are empty, and whether their cluster has a leader.
 *
 * While "pg_quorum up" waits, a child process, the responder, listens on the node's quorum port.
 * It sends GREETING in clear text, and then a Report inside TLS with a key derived from the secret.
 * A server or witness begins with its Challenge instead, so we recognize it and disconnect without
 * causing an entry in its log.  That is not authenticated, but can only prevent a creation.
 *
 * The responder is stopped before anything is written to the directory, and each one has a new
 * incarnation number.  Two reports with the same number prove that the node was empty in between.
 *
 * The leader is found through SQL, with the credentials that the secret yields.
 */
#include "up.h"

#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include "bin/cluster/best_copy.h"
#include "bin/host/declared_secret.h"
#include "net/forming_marker.h"
#include "net/transport_tls.h"

#define GREETING			"pgq-up/1"
#define GREETING_SIZE		(sizeof(GREETING) - 1)
#define CHALLENGE_MAGIC		"pgquorum"	/* see net/transport_frame.c */
#define CONNECT_MS			2000	/* time limit for connecting and for the greeting */
#define REPORT_MS			5000	/* time limit for the TLS handshake and the report */
#define ROUND_MS			120000	/* time limit for a round, which includes DNS lookups */

/* How long the start of a member may be delayed.  Containers restart with every update. */
#define BRIEF_ROUND_MS		10000
#define BRIEF_EXEC_ROUND_MS	1000

/* The responder's message.  It consists of bytes only, so it is the same on all platforms. */
typedef struct Report
{
	uint8		is_empty;
	uint8		incarnation[sizeof(uint64)];
	uint8		declaration[PGQ_KEY_SIZE];	/* hash of the member list and the sender's address */
} Report;

static PgqTlsKey discovery_key;
static pid_t responder_pid;		/* 0 = not running */
static uint64 responder_incarnation;

static void
derive_discovery_key(const Up *up)
{
	uint8		material[PGQ_KEY_SIZE];

	if (!pgq_secret_derive_key(material, up->secret, strlen(up->secret), PGQ_KEY_DISCOVERY) ||
		!pgq_tls_key_init(&discovery_key, PGQ_TLS_KEY_MEMBER, material))
		pg_fatal("could not contact the other hosts: deriving a TLS key from the cluster secret failed "
				 "unexpectedly");
}

/* Compute the hash that the given node reports if it has the same member list as we do. */
static void
hash_declaration(const Up *up, const DeclaredNode *node, uint8 *hash)
{
	char	   *text = node->address;

	for (int i = 0; i < up->count; i++)
		text = psprintf("%s %s/%d", text, up->nodes[i].address,
						up->nodes[i].is_witness ? 0 : up->nodes[i].pg_port);
	if (!pgq_hkdf(hash, PGQ_KEY_SIZE, text, strlen(text), "pg_quorum 2 declaration"))
		pg_fatal("could not compute the hash of the member list: unexpected OpenSSL failure");
}

/* Wait until a socket is ready.  Returns false, with errno set, when the deadline has passed. */
static bool
wait_for_socket(int fd, short events, int64 deadline)
{
	struct pollfd polled = {fd, events, 0};

	if (poll(&polled, 1, (int) Max(deadline - monotonic_ms(), 0)) > 0 && monotonic_ms() < deadline)
		return true;
	errno = ETIMEDOUT;
	return false;
}

/* Read or write one short TLS record, completing the handshake first.  Returns false on failure. */
static bool
transfer_record(PgqTls *tls, Report *report, bool sending, int64 deadline)
{
	for (;;)
	{
		ssize_t		size = sending ? pgq_tls_write(tls, (uint8 *) report, sizeof(*report)) :
			pgq_tls_read(tls, (uint8 *) report, sizeof(*report));

		if (size >= 0 || errno != EAGAIN)
			return size == (ssize_t) sizeof(*report);
		if (!wait_for_socket(tls->sock->fd,
							 tls->handshake_waits_for == PGQ_WRITABLE ? POLLOUT : POLLIN, deadline))
			return false;
	}
}

/* ---- responder ---- */

static bool
look_up_key(const uint8 *id, PgqTlsKey *key)
{
	*key = discovery_key;
	return pgq_mac_equal(id, key->id, sizeof(key->id));
}

/* Listen on one address; "::" includes IPv4.  Returns the socket, or -1 with errno set. */
static int
listen_on(const char *host, int port)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *found;
	int			on = 1;
	int			off = 0;
	int			fd;

	errno = EADDRNOTAVAIL;
	if (getaddrinfo(host, psprintf("%d", port), &hints, &found) != 0)
		return -1;
	fd = socket(found->ai_family, SOCK_STREAM, 0);
	if (fd >= 0)
	{
		(void) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
		(void) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof(off));
		if (bind(fd, found->ai_addr, found->ai_addrlen) != 0 || listen(fd, SOMAXCONN) != 0)
		{
			close(fd);
			fd = -1;
		}
	}
	freeaddrinfo(found);
	return fd;
}

/* Main loop of the responder.  Connections are short, so it serves one at a time. */
static void
serve_reports(int listener, Report *report)
{
	signal(SIGTERM, SIG_DFL);
	for (;;)
	{
		PgqSocket	sock = {.fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK)};
		PgqTls		tls = {0};

		if (sock.fd < 0)
		{
			pg_usleep(10 * 1000L);
			continue;
		}
		if (send(sock.fd, GREETING, GREETING_SIZE, MSG_NOSIGNAL) == GREETING_SIZE &&
			pgq_tls_accept(&tls, &sock, look_up_key))
			(void) transfer_record(&tls, report, true, monotonic_ms() + REPORT_MS);
		pgq_tls_end(&tls);
		close(sock.fd);
	}
}

/*
 * Start the responder unless it is running.  It listens on all addresses, because this node's name
 * may not resolve yet.  Returns false, with errno set, if the port cannot be opened.
 */
bool
up_responder_start(const Up *up, bool is_empty)
{
	Report		report = {.is_empty = is_empty};
	bool		loopback = is_loopback_host(up->self.host);
	int			listener;

	if (responder_pid != 0)
		return true;
	listener = listen_on(loopback ? up->self.host : "::", up->self.quorum_port);
	if (listener < 0 && !loopback && errno != EADDRINUSE)
		listener = listen_on("0.0.0.0", up->self.quorum_port);
	if (listener < 0)
		return false;
	responder_incarnation = strtoull(random_hex(sizeof(uint64)), NULL, 16);
	memcpy(report.incarnation, &responder_incarnation, sizeof(uint64));
	hash_declaration(up, &up->self, report.declaration);
	derive_discovery_key(up);
	responder_pid = fork_tied_child(NULL, SIGTERM);
	if (responder_pid == 0)
		serve_reports(listener, &report);
	close(listener);
	return true;
}

/*
 * Stop the responder, if it is running, and wait until the quorum port is free.
 */
void
up_responder_stop(void)
{
	if (responder_pid != 0 && kill(responder_pid, SIGKILL) == 0)
		(void) pgq_wait_for_child(responder_pid);
	responder_pid = 0;
}

/*
 * Return true if the answer came from the responder of this process.
 */
bool
up_responder_gave(const Answer *answer)
{
	return responder_pid != 0 && answer->incarnation == responder_incarnation;
}

/* ---- asking ---- */

/* Connect to one address and read its greeting.  Returns the socket, or -1 with errno set. */
static int
connect_and_read_greeting(const struct addrinfo *address, char *greeting)
{
	int64		deadline = monotonic_ms() + CONNECT_MS;
	int			fd = socket(address->ai_family, SOCK_STREAM | SOCK_NONBLOCK, 0);

	if (fd < 0)
		return -1;
	if ((connect(fd, address->ai_addr, address->ai_addrlen) == 0 || errno == EINPROGRESS) &&
		wait_for_socket(fd, POLLIN, deadline))
	{
		errno = ECONNRESET;
		if (recv(fd, greeting, GREETING_SIZE, 0) == GREETING_SIZE)
			return fd;
	}
	close(fd);
	return -1;
}

/* Read the report of a responder into *answer, and return its meaning in words. */
static const char *
read_report(const Up *up, const DeclaredNode *node, int fd, Answer *answer)
{
	PgqSocket	sock = {.fd = fd};
	PgqTls		tls = {0};
	Report		report;
	uint8		expected[PGQ_KEY_SIZE];
	bool		received = pgq_tls_connect(&tls, &sock, &discovery_key) &&
		transfer_record(&tls, &report, false, monotonic_ms() + REPORT_MS);
	bool		rejected = tls.failed;

	pgq_tls_end(&tls);
	if (!received)
		return rejected ? "it uses a different secret file" : "the connection was lost";
	memcpy(&answer->incarnation, report.incarnation, sizeof(uint64));
	hash_declaration(up, node, expected);
	if (!report.is_empty)
	{
		answer->kind = ANSWER_HAS_DATA;
		return "it has already started to join a cluster";
	}
	if (memcmp(report.declaration, expected, sizeof(expected)) != 0)
	{
		answer->kind = ANSWER_MISMATCH;
		return "it was started with a different member list, or with another member's address";
	}
	answer->kind = ANSWER_EMPTY;
	return "it has no data yet";
}

/* Ask the node on its quorum port.  Fills in *answer, and returns its meaning in words. */
static const char *
ask_node(const Up *up, const DeclaredNode *node, Answer *answer)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *found;
	char		greeting[GREETING_SIZE];
	int			error = getaddrinfo(node->host, psprintf("%d", node->quorum_port), &hints, &found);
	int			fd = -1;
	const char *detail = "another program uses the port";

	if (error != 0)
		return gai_strerror(error);
	for (const struct addrinfo *one = found; one != NULL && fd < 0; one = one->ai_next)
		fd = connect_and_read_greeting(one, greeting);
	freeaddrinfo(found);
	if (fd < 0)
		return strerror(errno);
	if (memcmp(greeting, CHALLENGE_MAGIC, GREETING_SIZE) == 0)
	{
		answer->kind = ANSWER_HAS_DATA;
		detail = "it is running";
	}
	else if (memcmp(greeting, GREETING, GREETING_SIZE) == 0)
		detail = read_report(up, node, fd, answer);
	close(fd);
	return detail;
}

/*
 * Return the connection options that "pg_quorum init" chooses for a new cluster.
 */
const char *
up_default_conninfo(const Up *up)
{
	Setup		setup = up->setup;

	setup.encrypted = true;
	return setup_complete_conninfo(&setup, NULL, "");
}

/*
 * Return the join token that the declaration yields, with which we connect as the members do.  If
 * they present certificates of the user, they do not verify them against the cluster's root, and
 * rely on channel binding (see pg/worker/certificate_verification.c).
 */
Token *
up_make_token(const Up *up)
{
	Token	   *token = pg_malloc0(sizeof(Token));
	const char *certificate = setup_given_value(&up->setup, "ssl_cert_file", PGQ_KEY_DIR_SERVER_PEM);

	for (int i = 0; i < up->count && !up->nodes[i].is_witness; i++)
	{
		token->hosts = psprintf("%s%s%s", i > 0 ? token->hosts : "", i > 0 ? "," : "",
								up->nodes[i].host);
		token->ports = psprintf("%s%s%d", i > 0 ? token->ports : "", i > 0 ? "," : "",
								up->nodes[i].pg_port);
	}
	token->conninfo = pg_strdup(setup_given_value(&up->setup, "quorum.conninfo", up_default_conninfo(up)));
	if (strcmp(certificate, PGQ_KEY_DIR_SERVER_PEM) != 0)
		token->unverified = "yes";
	token->dbname = pg_strdup(up->setup.dbname);
	token->user = pg_strdup(REPLICATION_ROLE);
	token->password = declared_secret_password(up->secret);
	token->secret = pg_strdup(up->secret);
	return token;
}

static bool
is_member_at(const Member *member, const DeclaredNode *node)
{
	return pg_strcasecmp(member->host, node->host) == 0 &&
		atoi(member_get_members_view_column(member, "quorum_port")) == node->quorum_port;
}

/* Return true if the node has proved that it is no member: only a responder has an incarnation. */
static bool
has_no_state(const Answer *answer)
{
	return answer->incarnation != 0 && answer->kind != ANSWER_MISMATCH;
}

/* Return true if so many voters are known to have lost their state that no majority remains. */
static bool
is_majority_lost(const Up *up, const Survey *survey, const Observation *seen)
{
	int			remaining = survey->voters;

	for (const Member *m = survey->members; m < survey->members + survey->count; m++)
	{
		for (int i = 0; i < up->count && strcmp(m->kind, "learner") != 0; i++)
			remaining -= has_no_state(&seen->answers[i]) && is_member_at(m, &up->nodes[i]);
	}
	return remaining < survey->quorum;
}

/* Return true if the server has answered that it has never accepted a client. */
static bool
has_forming_marker(const Endpoint *server)
{
	return PQstatus(server->conn) == CONNECTION_OK &&
		PQntuples(query(server->conn, "SELECT FROM pg_catalog.pg_ls_dir('.', true, false) AS name"
						" WHERE name OPERATOR(pg_catalog.=) '"
						PGQ_FORMING_MARKER_FILE "'", 0, NULL, REPORT_MS, NULL, NULL)) == 1;
}

/*
 * Find out whether a cluster without a leader needs an operator.  A node that does not answer may
 * return, so it is never evidence for that.
 */
static void
examine_leaderless_cluster(const Up *up, const Survey *survey, Observation *seen)
{
	const Member *best;

	if (survey->count > 0 && !is_majority_lost(up, survey, seen))
		return;
	seen->must_start_over = true;
	for (int i = 0; i < up->count; i++)		/* the first endpoints are those of up_make_token() */
		seen->must_start_over &= has_no_state(&seen->answers[i]) ||
			(up->nodes[i].is_witness ? seen->answers[i].kind == ANSWER_HAS_DATA :
			 has_forming_marker(&survey->endpoints.list[i]));

	/* "pg_quorum force" cannot connect to a member that still rejects clients. */
	for (const Member *m = survey->members; m < survey->members + survey->count; m++)
	{
		if (m->endpoint != NULL && strcmp(m->kind, "voter") == 0 && !has_forming_marker(m->endpoint))
			seen->must_start_over = false;
	}
	best = best_copy_to_force(survey);
	if (best == NULL || has_forming_marker(best->endpoint))
		return;
	seen->must_start_over = false;
	strlcpy(seen->force_member, best->name, sizeof(seen->force_member));
	strlcpy(seen->force_command,
			survey_format_command_with_datadir(survey, best, psprintf("force %s", best->name)),
			sizeof(seen->force_command));
}

/* Fill in what the leader, if there is one, reports about the member with this name. */
static void
ask_leader(const Up *up, const char *name, Observation *seen)
{
	CommonOptions common = {.token = token_encode(up_make_token(up)), .no_prompt = true};
	Survey	   *survey = survey_collect(&common);
	const Member *same = survey_find_member(survey, name);

	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *endpoint = &survey->endpoints.list[i];

		if (endpoint->error != NULL && (endpoint->denied || strstr(endpoint->error, "SSL") != NULL ||
										strstr(endpoint->error, "certificate") != NULL))
		{
			snprintf(seen->leader_error, UP_DETAIL_SIZE, "%s: %s", endpoint_name(endpoint),
					 endpoint->error);
			seen->certificate_failed = endpoint_error_concerns_certificate(survey->spec, endpoint);
		}
	}
	if (survey->leader == NULL && seen->own_answer.kind != ANSWER_NONE)
		examine_leaderless_cluster(up, survey, seen);
	if (survey->leader == NULL || survey->leader->endpoint == NULL)
		return;
	for (int i = 0; i < survey->count; i++)
		seen->data_voters += strcmp(survey->members[i].kind, "voter") == 0;
	seen->name_is_member = same != NULL;
	seen->name_is_reachable = same != NULL && same->reachable;
	seen->name_has_own_address = same != NULL && is_member_at(same, &up->self);
	seen->has_leader = true;
}

/* Ask all declared nodes, and unless all of them are empty, the leader. */
static void
ask_nodes_and_leader(const Up *up, const char *name, Observation *seen)
{
	bool		all_empty = true;

	derive_discovery_key(up);
	strlcpy(seen->own_detail, ask_node(up, &up->self, &seen->own_answer), UP_DETAIL_SIZE);
	for (int i = 0; i < up->count; i++)
	{
		strlcpy(seen->details[i], ask_node(up, &up->nodes[i], &seen->answers[i]), UP_DETAIL_SIZE);
		all_empty &= seen->answers[i].kind == ANSWER_EMPTY;
	}
	if (!all_empty)
		ask_leader(up, name, seen);
}

/* Run "ask" in a child.  If it does not finish in time, *seen says that no node has answered. */
static void
observe_in_child(const Up *up, const char *name, int limit_ms, Observation *seen,
				 void (*ask) (const Up *up, const char *name, Observation *seen))
{
	Observation *shared = mmap(NULL, sizeof(Observation), PROT_READ | PROT_WRITE,
							   MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	pid_t		pid;

	if (shared == MAP_FAILED)
		pg_fatal("could not map memory: %m");
	pid = fork_tied_child(NULL, SIGTERM);
	if (pid == 0)
	{
		signal(SIGTERM, SIG_DFL);
		(void) alarm(limit_ms / 1000);
		ask(up, name, shared);
		connect_close_all();
		_exit(EXIT_FINE);
	}
	*seen = up_wait_for_child(pid) ? *shared : (Observation) {.own_detail = "no answer in time"};
	(void) munmap(shared, sizeof(Observation));
}

/*
 * Perform one round of questions.
 */
void
up_observe(const Up *up, Observation *seen)
{
	observe_in_child(up, up->setup.name, ROUND_MS, seen, ask_nodes_and_leader);
}

/*
 * Ask only the leader about the named member, and give up if it does not answer promptly.
 */
void
up_observe_leader_briefly(const Up *up, const char *name, Observation *seen)
{
	observe_in_child(up, name, up->exec ? BRIEF_EXEC_ROUND_MS : BRIEF_ROUND_MS, seen, ask_leader);
}
