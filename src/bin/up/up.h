/*
 * up.h
 *	  The declaration that "pg_quorum up" is given, and the steps of that subcommand.
 */
#ifndef PGQ_UP_H
#define PGQ_UP_H

#include "bin/base/token.h"
#include "bin/host/setup.h"
#include "up_decision.h"

#define UP_DETAIL_SIZE	256

typedef struct DeclaredNode
{
	char	   *host;
	int			quorum_port;
	int			pg_port;
	char	   *address;		/* host and quorum port */
	bool		is_witness;
} DeclaredNode;

typedef struct Up
{
	Setup		setup;			/* directory, name, --allow, --set, and the options for initdb */
	DeclaredNode nodes[QUORUM_MAX_NODES];	/* --members, then --witness */
	int			count;
	DeclaredNode self;
	int			self_index;		/* position in "nodes"; -1 = this node is not listed */
	bool		has_allow_option;	/* if false, setup.networks has the default */
	const char *secret_file;
	const char *secret;			/* format 2; NULL = the file is missing or unusable */
	bool		secret_is_guessable;	/* no cluster may be created with it */
	int64		create_before;	/* Unix time; 0 = never create */
	const char *password;		/* of the superuser; NULL = none */
	const char *init_command;
	const char *wal_directory;	/* NULL = not declared */
	int			wait_seconds;	/* 0 = no limit */
	bool		exec;
} Up;

/* The outcome of one round of questions to the declared nodes. */
typedef struct Observation
{
	Answer		answers[QUORUM_MAX_NODES];
	char		details[QUORUM_MAX_NODES][UP_DETAIL_SIZE];	/* each answer in words */
	Answer		own_answer;		/* from this node's address */
	char		own_detail[UP_DETAIL_SIZE];
	bool		has_leader;
	char		leader_error[UP_DETAIL_SIZE];	/* why a server rejected us; empty = none did */
	bool		certificate_failed;	/* leader_error concerns a certificate */
	bool		name_is_member;
	bool		name_is_reachable;
	bool		name_has_own_address;
	int			data_voters;

	/* These are set only if there is no leader. */
	bool		must_start_over;	/* no member that could serve clients is left */
	char		force_member[QUORUM_NAME_SIZE];	/* best survivor of a lost majority, or empty */
	char		force_command[MAXPGPATH];	/* arguments of pg_quorum that make it the leader */
} Observation;

/* up_run.c */
extern int	up_run(const Up *up);

/* up_directory.c */
extern char *up_path(const Up *up, const char *name);
extern bool up_directory_prepare_and_lock(const Up *up);
extern DirectoryState up_directory_classify(const Up *up, char **member_name);
extern bool up_directory_is_empty(const Up *up);
extern void up_directory_remove_leftovers(const Up *up);
extern bool up_directory_has_own_address(const Up *up);
extern bool up_directory_is_moved_member(const Up *up);
extern bool up_directory_report_foreign(const Up *up);
extern void up_directory_remove_partial_copy(const Up *up);
extern void up_directory_prepare_start(const Up *up);
extern bool up_witness_is_running(const Up *up);
extern bool up_server_is_running(const Up *up);

/* up_discovery.c */
extern bool up_responder_start(const Up *up, bool is_empty);
extern void up_responder_stop(void);
extern bool up_responder_gave(const Answer *answer);
extern const char *up_default_conninfo(const Up *up);
extern Token *up_make_token(const Up *up);
extern void up_observe(const Up *up, Observation *seen);
extern void up_observe_leader_briefly(const Up *up, const char *name, Observation *seen);

/* up_http.c */
extern void up_http_start(const Up *up);
extern void up_http_stop(void);

/* up_create.c */
extern bool up_create_cluster(const Up *up);
extern bool up_discard_unfinished_creation(const Up *up);

/* up_settings.c */
extern bool up_complete_settings(Up *up);
extern bool up_try_settings(const Up *up, const Settings *changes, const char *const *dropped);
extern bool up_apply_declaration(const Up *up, bool *changed);
extern void up_record_declaration(const Up *up);

/* up_witness.c */
extern bool up_witness_configure(const Up *up);
extern bool up_witness_join(const Up *up, bool replace);

/* up_process.c */
extern bool up_wait_for_child(pid_t pid);
extern void up_sleep(int ms);
extern int	up_exec_when_ready(const Up *up, int (*prepare) (const Up *up));
extern int	up_exec_server(const Up *up);
extern bool up_server_is_started(const Up *up);
extern bool up_start_server(const Up *up);

#endif							/* PGQ_UP_H */
