/*
 * sandbox.h
 *	  Declarations shared by the files of "pg_quorum sandbox".
 */
#ifndef PGQ_SANDBOX_H
#define PGQ_SANDBOX_H

#include "bin/base/os_user.h"
#include "bin/drill/cmd_drill.h"
#include "bin/host/setup.h"

#define SANDBOX_MEMBERS			3
#define SANDBOX_HOST			"127.0.0.1"
#define SANDBOX_DATABASE		"postgres"
#define SANDBOX_PROXY_USER		"sandbox_app"	/* members do not forward a superuser's session */
#define SANDBOX_POLL_MS			10
#define SANDBOX_WAIT_SECONDS	60	/* limit for a start, a join or a recovery */

typedef struct SandboxMember
{
	const char *name;
	const char *directory;
	int			pg_port;		/* 0 for a witness */
	int			quorum_port;
} SandboxMember;

/* Shared by the processes of a sandbox.  No field is ever reset. */
typedef struct SandboxProgress
{
	bool		joined[SANDBOX_MEMBERS];
	bool		ready;			/* the command may start */
	bool		command_ended;
	bool		cleaned_up;		/* the keeper has stopped all other processes */
	int			stop_signal;	/* to be forwarded to the command; 0 = none */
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
	volatile SandboxProgress *progress;
} Sandbox;

/* sandbox_processes.c */
extern int	sandbox_run(const Sandbox *sandbox);

/* sandbox_member.c */
extern pid_t sandbox_fork(const struct passwd *user, int death_signal);
extern void sandbox_wait_for(const volatile bool *flag);
extern bool sandbox_member_run(const Sandbox *sandbox, int index);
extern void sandbox_member_release_memory(const SandboxMember *member);

/* sandbox_drill.c */
extern bool sandbox_drill_run(const Sandbox *sandbox);

#endif							/* PGQ_SANDBOX_H */
