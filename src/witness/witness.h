/*
 * witness.h
 *	  The witness: a voter without data, as a small program of its own.
 *
 * Its parts, from the outside in: witness_main.c (options, the loop), config.c (settings),
 * witness_files.c (the directory, and what others see of a running witness), witness_http.c
 * (likewise, by HTTP), node.c (the core), witness_host.c and wait.c (what src/net needs).
 * deputy_main.c is the program's other life, without config.c and witness_files.c, and
 * adopt_moved_state.c a moment of it.
 */
#ifndef PGQ_WITNESS_H
#define PGQ_WITNESS_H

#include "bin/base/cli_common.h"

#include "net/transport.h"

#define WITNESS_CONF		"witness.conf"
#define WITNESS_SECRET		"pg_quorum.secret"

typedef struct WitnessSettings
{
	char		name[QUORUM_NAME_SIZE];
	char		host[QUORUM_HOST_SIZE];
	int			port;
	bool		listen_all;	/* as quorum.listen_all */
	char		secret_file[MAXPGPATH]; /* relative to the directory of the witness */
	int			lease_ms;		/* as quorum.lease_duration on the servers */
	bool		death_proof;	/* likewise */
	char		http_address[1024]; /* as quorum.http_address; empty = none */

	/* Of a member that it speaks for (deputy_main.c); a witness has none of these. */
	bool		deputy;
	uint8		priority;
	uint16		pg_port;
	QuorumReason reason;		/* why its server is down; may be empty */
} WitnessSettings;

/* ---- config.c -------------------------------------------------------------- */

/* A setting by its name, from an option or a line; false: said why. */
extern bool witness_set(WitnessSettings *settings, const char *name, const char *value);

/*
 * Defaults, then witness.conf in the current directory, then what was given as options
 * (names and values in turn).  False: said why.
 */
extern bool witness_configure(WitnessSettings *settings, const char *const *options, int count);

/* ---- witness_files.c --------------------------------------------------------------- */

/* Make the directory when it is not there, check it, and go there. */
extern bool witness_enter(const char *directory, bool create);

/* One witness for one directory, as long as this process lives. */
extern bool witness_lock(void);

/* What it knows, for pg_quorum witness --status; once a second at most. */
extern void witness_status_changed(const char *membership, const QuorumView *view,
								   const QuorumMemberSet *members);
extern void witness_status_write(void);
extern QuorumTime witness_status_deadline(void);

/* Print that file; an exit code. */
extern int	witness_status_print(void);

/* ---- key_update.c ---------------------------------------------------------- */

extern bool witness_apply_delivery(const char *secret_file, const PgqDelivery *delivery);

/* ---- node.c ---------------------------------------------------------------- */

/* Read the state, open the port, take part; false: said why. */
extern bool witness_node_start(const WitnessSettings *settings);

/* Wait for whatever comes next, and deal with it; PGQ_WAIT_* bits; -1 = a write failed. */
extern int	witness_node_wait(void);

/* name and address stay as they were at the start. */
extern void witness_node_reconfigure(const WitnessSettings *settings);
extern void witness_node_stop(void);

/* ---- deputy_main.c -------------------------------------------------------------- */

/* The whole life of a deputy; arguments are settings, name=value.  An exit code. */
extern int	deputy_main(int count, char **arguments);

/* ---- adopt_moved_state.c --------------------------------------------------------------- */

/*
 * For "pg_quorum rejoin": prints the member that the state in the directory was written for, then
 * the others, a line each.  With `take` the state is written anew, for the directory that it is in.
 * An exit code.
 */
extern int	adopt_state_main(const char *directory, bool take);

extern int	print_members_main(const char *directory);

/* ---- witness_http.c ---------------------------------------------------------------- */

/*
 * Have a process answer there, empty: none.  It knows what it was told last, and nothing that
 * happens to it matters here.
 */
extern void witness_http_set_addresses(const char *addresses);
extern void witness_http_publish_status(const char *kind, const char *name, const char *membership,
										const QuorumView *view);

/* It is started again when it has ended: step at the deadline, and when a child has ended. */
extern void witness_http_mark_alive_and_respawn(void);
extern QuorumTime witness_http_restart_deadline(void);

/* ---- witness_host.c ---------------------------------------------------------------- */

/* What this process is, for its log. */
extern const char *witness_title;

/* A report as the last words of this program. */
extern void witness_fail(const PgqReport *report);

extern uint64 witness_counter(PgqCounter counter);

/* ---- wait.c ---------------------------------------------------------------- */

/* From here on signals only come in while the witness waits. */
extern void witness_signals_start(void);
extern bool witness_shall_stop(void);
extern bool witness_shall_reload(void); /* once for each SIGHUP */

#endif							/* PGQ_WITNESS_H */
