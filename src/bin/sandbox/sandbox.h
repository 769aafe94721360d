/*
 * sandbox.h
 *	  Declarations shared by the files of "pg_quorum sandbox".
 */
#ifndef PGQ_SANDBOX_H
#define PGQ_SANDBOX_H

#include <arpa/inet.h>

#include "bin/base/os_user.h"
#include "bin/drill/cmd_drill.h"
#include "bin/host/setup.h"

#define SANDBOX_MEMBERS			3
#define SANDBOX_DATABASE		"sandbox"	/* the command may drop it */
#define SANDBOX_PROXY_USER		"sandbox_app"	/* members do not forward a superuser's session */
#define SANDBOX_POLL_MS			10
#define SANDBOX_WAIT_SECONDS	60	/* limit for a start, a join or a recovery */
#define SANDBOX_HANG_SECONDS	45	/* exceeds the timeouts that "pg_quorum uri" prints */

typedef struct SandboxMember
{
	const char *name;
	const char *directory;
	const char *host;			/* all servers have the same port, on different addresses */
	const char *socket_directory;	/* NULL for a witness */
	int			quorum_port;
} SandboxMember;

/* How and when the relay is to cut its connections. */
typedef enum SandboxCut
{
	SANDBOX_CUT_NONE,
	SANDBOX_CUT_AT_COMMIT,		/* close them, instead of sending the reply to a commit */
	SANDBOX_CUT_SILENTLY		/* drop all their packets from now on */
} SandboxCut;

/* Shared by the processes of a sandbox.  Only one process writes each field. */
typedef struct SandboxProgress
{
	bool		joined[SANDBOX_MEMBERS];
	bool		ready;			/* the command may start */
	bool		command_ended;
	bool		cleaned_up;		/* the keeper has stopped all other processes */
	int			stop_signal;	/* to be forwarded to the command; 0 = none */

	/*
	 * The drill process sets cut_request, waits for is_cut, kills the leader, and resets
	 * cut_request.  The relay does nothing while is_cut is set.
	 */
	SandboxCut	cut_request;
	bool		is_cut;
	int			cut_count;		/* number of connections in the last cut */
	bool		command_waits;	/* for a reply on a silenced connection */
	bool		command_hangs;	/* it has waited for SANDBOX_HANG_SECONDS */
} SandboxProgress;

typedef struct Sandbox
{
	char	  **command;		/* empty for the user's shell */
	Settings	settings;
	DrillFaults faults;
	bool		witness;
	bool		keep;
	const char *directory;
	const char *user;			/* the caller's name, and that of the command's role */
	const char *password;
	struct passwd owner;		/* runs the servers; the caller, unless that is root */
	SandboxMember members[SANDBOX_MEMBERS];
	int			server_count;	/* members that are not witnesses; they come first */
	int			port;			/* of the servers and the relay */
	int			relay_socket;	/* listens, and does not block */
	volatile SandboxProgress *progress;
} Sandbox;

/* Return the socket address for a numeric IPv4 host. */
static inline struct sockaddr_in
sandbox_address(const char *host, int port)
{
	return (struct sockaddr_in) {AF_INET, htons((uint16) port), {inet_addr(host)}, {0}};
}

/* sandbox_environment.c */
extern void sandbox_environment_set(const Sandbox *sandbox);
extern void sandbox_environment_exec(const Sandbox *sandbox);

/* sandbox_processes.c */
extern int	sandbox_run(const Sandbox *sandbox);

/* sandbox_member.c */
extern void sandbox_wait_for(const volatile bool *flag);
extern bool sandbox_member_run(const Sandbox *sandbox, int index);
extern bool sandbox_member_create_database(const Sandbox *sandbox);
extern void sandbox_member_release_memory(const SandboxMember *member);

/* sandbox_relay.c */
extern void sandbox_relay_run(const Sandbox *sandbox);

/* sandbox_silence.c */
extern void sandbox_silence_socket(int fd);
extern void sandbox_silence_add(int fd, bool awaits_reply);
extern void sandbox_silence_watch(const Sandbox *sandbox, int64 traffic_at);

/* sandbox_drill.c */
extern bool sandbox_drill_run(const Sandbox *sandbox);

#endif							/* PGQ_SANDBOX_H */
