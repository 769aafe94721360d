/*
 * proxy_accept.c
 *	  A member has logged in with the session of a client: from here on it is the client's.
 *
 * This runs behind the login, and before PostgreSQL has looked anything up for the session.  So
 * role, rights, limits, settings, log and pg_stat_activity are those of the client, and PostgreSQL
 * does all of it.  InitPostgres() has a pointer to the name of the role that the first packet had:
 * the client's name is written there.  That of the members' role is as long as a name can be.
 *
 * The member hears that it is logged in, with a challenge, and answers with a ticket.  What the
 * server says after that is the beginning of a session as every client sees it.
 *
 * Rules:
 *	J2	a session is passed on once: a server that cannot serve it refuses it
 *	J5	the name of the client replaces one that has 63 bytes, or the ticket is refused
 *	J6	no ticket makes a superuser, nor a role that can become one or copy all data: the secret of
 *		the cluster is in each base backup.  Looked at before the name is put in place, as
 *		PostgreSQL applies the options of a session with the rights of its role
 *	J7	a password that was changed here since the member has replayed its WAL lets nobody in
 *	J10	no login that is weaker than pg_hba.conf of this server demands opens a session here
 */
#include "postgres.h"

#include "access/xlog.h"
#include "common/hashfn.h"
#include "common/ip.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "storage/ipc.h"
#include "utils/acl.h"
#include "utils/backend_status.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/ps_status.h"

#include "auth/auth.h"
#include "base/compat.h"
#include "commit/gate.h"
#include "commit/session_wait.h"
#include "features/settings/settings.h"
#include "proxy.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/auth.h"
#include "libpq/hba.h"
#include "libpq/libpq.h"

#define CHALLENGE_SIZE	32

pg_noreturn static void
reject_session(const char *detail)
{
	ereport(FATAL,
			(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
			 errmsg("session of another member refused"),
			 errdetail_log("%s", detail)));
}

/* ---- what a ticket is good for -------------------------------------------------------------- */

static QuorumNodeId
local_node_id(void)
{
	QuorumNodeId id;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	id = pgq_shared->view.node_id;
	LWLockRelease(pgq_shared->lock);
	return id;
}

/* A random number of each start, as the quorum port has told it (K2); 0 = not heard. */
static uint64
get_boot_nonce(QuorumNodeId id)
{
	uint64		nonce = 0;

	if (id == local_node_id())
		return pgq_shared->boot_nonce;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	for (int i = 0; i < PGQ_INCARNATIONS_MAX; i++)
	{
		if (pgq_shared->incarnations[i].id == id)
			nonce = pgq_shared->incarnations[i].boot_nonce;
	}
	LWLockRelease(pgq_shared->lock);
	return nonce;
}

char *
pgq_proxy_ticket_context(QuorumNodeId from, QuorumNodeId to, const char *challenge)
{
	uint64		nonces[2] = {get_boot_nonce(from), get_boot_nonce(to)};

	if (nonces[0] == 0 || nonces[1] == 0)
		return NULL;
	return psprintf("%u " UINT64_FORMAT " %u " UINT64_FORMAT " %s %s", from, nonces[0], to, nonces[1],
					challenge, MyProcPort->database_name);
}

/* The password itself stays where it is. */
char *
pgq_proxy_password_fingerprint(const char *role)
{
	char	   *verifier = pgq_password_get_verifier(role);

	if (verifier == NULL)
		return pstrdup("");
	return psprintf(UINT64_FORMAT, hash_bytes_extended((const unsigned char *) verifier,
													   (int) strlen(verifier), 0));
}

/* ---- what is said before the ticket --------------------------------------------------------- */

static void
send_parameter_status(const char *name, const char *value)
{
	StringInfoData message;

	pq_beginmessage(&message, 'S');
	pq_send_ascii_string(&message, name);
	pq_send_ascii_string(&message, value);
	pq_endmessage(&message);
}

/* As at the end of a login: libpq is ready then, and knows how to cancel. */
static void
send_challenge(char *challenge)
{
	StringInfoData message;
	uint8		random[CHALLENGE_SIZE];
	uint8		key[PGQ_CANCEL_KEY_MAX];

	if (!pg_strong_random(random, sizeof(random)))
		reject_session("There are no random numbers.");
	challenge[hex_encode((const char *) random, sizeof(random), challenge)] = '\0';
	pq_beginmessage(&message, 'R');
	pq_sendint32(&message, 0);
	pq_endmessage(&message);
	send_parameter_status(PGQ_PROXY_CHALLENGE_PARAM, challenge);
	send_parameter_status("in_hot_standby", RecoveryInProgress() ? "on" : "off");
	pq_beginmessage(&message, 'K');
	pq_sendint32(&message, MyProcPid);
	pq_sendbytes(&message, (const char *) key, pgq_copy_cancel_key(key));
	pq_endmessage(&message);
	pq_beginmessage(&message, 'Z');
	pq_sendbyte(&message, 'I');
	pq_endmessage(&message);
	pq_flush();
}

/* Silence ends with authentication_timeout. */
static void
receive_ticket(PgqTicket *ticket)
{
	StringInfoData message;
	char	   *text;
	int			type;

	initStringInfo(&message);
	pq_startmsgread();
	type = pq_getbyte();
	if (type == EOF || type == 'X')
		proc_exit(0);			/* its client has gone, or the next leader is another one */
	if (type != PGQ_PROXY_TICKET_MSG || pq_getmessage(&message, PGQ_PROXY_TICKET_MAX_BYTES) != 0)
		reject_session("It sent no ticket.");
	text = pgq_decrypt_string(message.data);
	if (text == NULL)
		reject_session("Its ticket was made without the secret of the cluster.");
	if (!pgq_proxy_ticket_parse(text, ticket))
		reject_session("Its ticket has another form than those of this release.");
}

static void
validate_ticket(const PgqTicket *ticket, const char *challenge, const char *replaced)
{
	const char *name = ticket->field[PGQ_TICKET_ROLE];
	const char *password = ticket->field[PGQ_TICKET_PASSWORD];
	QuorumNodeId from = (QuorumNodeId) strtoul(ticket->field[PGQ_TICKET_FROM], NULL, 10);
	const char *context = pgq_proxy_ticket_context(from, local_node_id(), challenge);
	Oid			role = get_role_oid(name, true);

	if (context == NULL || strcmp(context, ticket->field[PGQ_TICKET_CONTEXT]) != 0)
		reject_session("Its ticket was made for another connection.");
	if (strlen(name) >= NAMEDATALEN || strlen(replaced) != NAMEDATALEN - 1)
		reject_session("The name of its role is too long.");	/* J5 */
	if (OidIsValid(role) && pgq_role_is_privileged(role))	/* J6 */
		ereport(FATAL,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("role \"%s\" has to connect to that server itself", name),
				 errdetail("It has REPLICATION, is a superuser, or could become one.")));
	if (password[0] != '\0' && strcmp(password, pgq_proxy_password_fingerprint(name)) != 0)	/* J7 */
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_PASSWORD),
				 errmsg("password authentication failed for user \"%s\"", name),
				 errdetail_log("Its password has changed since, or has expired.")));
}

/* ---- the client takes the place of the member ----------------------------------------------- */

static void
set_client_address(Port *port, char *host, char *service)
{
	memset(&port->raddr, 0, sizeof(port->raddr));
	if (host[0] == '\0')
	{
		port->raddr.addr.ss_family = AF_UNIX;
		port->raddr.salen = sizeof(sa_family_t);
	}
	else
	{
		struct addrinfo hints = {
			.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM
		};
		struct addrinfo *found = NULL;

		if (pg_getaddrinfo_all(host, service, &hints, &found) != 0 || found == NULL)
			reject_session("The address of its client cannot be read.");
		memcpy(&port->raddr.addr, found->ai_addr, found->ai_addrlen);
		port->raddr.salen = found->ai_addrlen;
		pg_freeaddrinfo_all(hints.ai_family, found);
	}
	port->remote_host = host[0] != '\0' ? host : "[local]";
	port->remote_port = service;
	port->remote_hostname = NULL;
	port->remote_hostname_resolv = 0;
}

/* Each of them has compared the password that this server has, too. */
static int
normalize_auth_method(int method)
{
	return method == uaMD5 || method == uaPassword ? uaSCRAM : method;
}

/* J10 */
static bool
auth_satisfies_hba_line(const HbaLine *line, const char *login)
{
	char	   *certificate;
	int			method = (int) strtol(login, &certificate, 10);

	return (line->auth_method == uaTrust || normalize_auth_method(line->auth_method) == normalize_auth_method(method)) &&
		atoi(certificate) >= (int) line->clientcert;
}

/*
 * The files of two members may differ: whom this one would not let in stays outside.  A socket or a
 * loopback address of the member's host is none of this host: there the member's address counts.
 */
static void
enforce_hba_for_client(Port *port, const PgqTicket *ticket, const SockAddr *address, char *member)
{
	const char *host = ticket->field[PGQ_TICKET_HOST];
	bool		is_local = host[0] == '\0' || strncmp(host, "127.", 4) == 0 ||
		strcmp(host, "::1") == 0;
	SockAddr	client = port->raddr;
	char	   *client_host = port->remote_host;
	bool		member_tls = port->ssl_in_use;

	if (is_local)
	{
		port->raddr = *address;
		port->remote_host = member;
	}
	else
		port->ssl_in_use = ticket->field[PGQ_TICKET_TLS][0] != '\0';
	hba_getauthmethod(port);
	port->ssl_in_use = member_tls;
	if (port->hba->auth_method == uaReject || port->hba->auth_method == uaImplicitReject)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("pg_hba.conf of the other member rejects connection for host \"%s\", user \"%s\", database \"%s\"",
						port->remote_host, port->user_name, port->database_name)));
	if (!auth_satisfies_hba_line(port->hba, ticket->field[PGQ_TICKET_METHOD]))
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("pg_hba.conf of the other member demands another login for host \"%s\", user \"%s\", database \"%s\"",
						port->remote_host, port->user_name, port->database_name),
				 errdetail("Its method is \"%s\".", hba_authname(port->hba->auth_method)),
				 errhint("Let the members demand the same, or connect to the other member itself.")));
	port->raddr = client;
	port->remote_host = client_host;
	port->remote_hostname = NULL;
	port->remote_hostname_resolv = 0;
}

/* All of it stays as long as the session does. */
static void
assume_client_identity(Port *port, PgqTicket *ticket)
{
	char	   *identity = ticket->field[PGQ_TICKET_IDENTITY];
	char	   *options = ticket->field[PGQ_TICKET_OPTIONS];

	strlcpy(port->user_name, ticket->field[PGQ_TICKET_ROLE], strlen(port->user_name) + 1);
	pgq_set_authn_id(port, identity[0] != '\0' ? identity : NULL,
					 atoi(ticket->field[PGQ_TICKET_METHOD]));
	pgq_clear_scram_keys(port);	/* those of the members' role */
	port->cmdline_options = options[0] != '\0' ? options : NULL;
	port->guc_options = NIL;
	port->application_name = NULL;
	for (int i = 0; i < ticket->settings; i++)
	{
		port->guc_options = lappend(port->guc_options, ticket->setting[i]);
		if (i % 2 == 1 && strcmp(ticket->setting[i - 1], "application_name") == 0)
			port->application_name = ticket->setting[i];
	}
	set_client_address(port, ticket->field[PGQ_TICKET_HOST], ticket->field[PGQ_TICKET_PORT]);
}

bool
pgq_proxy_accept_session(Port *port)
{
	char		challenge[2 * CHALLENGE_SIZE + 1];
	char		member[NI_MAXHOST];
	SockAddr	address = port->raddr;
	const char *log_connections;
	MemoryContext caller;
	PgqTicket	ticket;

	if (strcmp(port->user_name, PGQ_PROXY_ROLE) != 0 || !pgq_is_member())
		return false;
	pgq_session_wait_for_gate();	/* J1: or the member asks again and again */
	log_connections = GetConfigOption("log_connections", false, false);
	strlcpy(member, port->remote_host, sizeof(member));
	send_challenge(challenge);
	caller = MemoryContextSwitchTo(TopMemoryContext);
	receive_ticket(&ticket);
	validate_ticket(&ticket, challenge, port->user_name);
	assume_client_identity(port, &ticket);
	MemoryContextSwitchTo(caller);
	enforce_hba_for_client(port, &ticket, &address, member);
	pgq_proxy_set_notify_pid((uint32) strtoul(ticket.field[PGQ_TICKET_PID], NULL, 10));
	pgq_reinit_backend_status();
	if (log_connections[0] != '\0' && strcmp(log_connections, "off") != 0)
		ereport(LOG,
				(errmsg("quorum: member at %s passes a session on: user=%s database=%s host=%s port=%s",
						member, port->user_name, port->database_name, port->remote_host,
						port->remote_port)));
	init_ps_display(psprintf("%s %s %s(%s)", port->user_name, port->database_name,
							 port->remote_host, port->remote_port));
	return true;
}

void
pgq_proxy_recheck_accepted_session(void)
{
	/* J6: it may have become one right behind the look at it */
	if (superuser_arg(GetSessionUserId()))
		reject_session("Its role is a superuser now.");
	/* J2: the member asks the next leader; a standby was wanted as such */
	if (!RecoveryInProgress() && !pgq_gate_may_serve())
		ereport(FATAL,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("this server does not lead its cluster any more")));
}
