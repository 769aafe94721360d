/*
 * setup.h
 *	  What a server needs to be the first node of a cluster.
 */
#ifndef PGQ_SETUP_H
#define PGQ_SETUP_H

#include "bin/base/parallel_query.h"
#include "member_config_files.h"
#include "local_server_control.h"
#include "bin/base/cli_common.h"

typedef struct Setup
{
	LocalServer server;			/* directory NULL: not known, or not on this host */
	const char *name;			/* of the node; NULL = keep, or the host's */
	const char *host;			/* of the address; NULL = keep */
	int			quorum_port;	/* 0 = default */
	const char *dbname;			/* where the extension goes */
	const char *superuser;		/* of a new server */
	const char *networks[16];	/* hosts and networks to be let in */
	int			network_count;
	Settings	extra;			/* --set */
	const Settings *given;		/* copy of "extra" that outlives setup_new_directory(), or NULL */
	ForwardedOptions passed;			/* for initdb */
	bool		yes;
	bool		restart;		/* may restart the server */
	const char *token_file;		/* NULL = print */
	bool		no_encrypt;		/* --no-encrypt */
	const char *secret_file;	/* value for quorum.secret_file; see setup_choose_secret() */
	bool		encrypted;		/* that file has or will have a format 2 secret */
	bool		tls_only;		/* encrypted, and quorum.conninfo allows nothing but TLS */
	bool		tls_configured; /* the SSL settings and quorum.conninfo are written already */
	bool		check_patroni;	/* refuse a server that an unpaused Patroni manages */
} Setup;

/* cmd_init.c: the option --allow. */
extern bool setup_take_network(const Option *option, char *value);

/* Does the server of this connection have its data directory here? */
extern bool server_is_local(PGconn *conn, const char *directory);

extern bool setting_is_on_command_line(PGconn *conn, const char *name);

/* The changes that a running server needs; false when something cannot be mended. */
extern bool setup_plan(Setup *setup, PGconn *conn, Settings *changes);

extern void setup_write_worker_slots_default(const Setup *setup);

extern bool library_list_has_pg_quorum(const char *list);

/* ALTER SYSTEM; false when the server refuses. */
extern bool setup_apply(const Setup *setup, PGconn *conn, const Settings *changes);

/* The settings of a new data directory. */
extern void setup_new_directory(Setup *setup, int pg_port);

/* setup_encryption.c */
extern const char *setup_given_value(const Setup *setup, const char *name, const char *otherwise);
extern void setup_choose_secret(Setup *setup, const char *configured);
extern void setup_secrets(const Setup *setup);
extern bool setup_reload(PGconn *conn);
extern const char *setup_complete_conninfo(const Setup *setup, PGconn *conn, const char *given);
extern void setup_plan_encryption(Setup *setup, PGconn *conn, PgqSettingsPlan *plan);

/* Is it a primary, and if it is a member, does it lead? */
extern bool setup_takes_writes(PGconn *conn);

/* Creates the members' role with its grants, and the cluster unless it exists; changes no file. */
#define BOOTSTRAP_SQL "SELECT quorum.bootstrap(NULL, NULL, NULL)"

/* Extension and bootstrap; false with a message. */
extern bool setup_finish(PGconn *conn);

extern char *default_node_name(void);
extern char *format_address(const char *host, int port);

/* cmd_init.c: a running server founds a cluster.  An exit code. */
extern int	init_running(Setup *setup, const CommonOptions *common);

extern bool setup_run_initdb(const Setup *setup, const char *directory);

/* cmd_token.c: false with a message. */
extern bool print_join_line(PGconn *conn, const char *directory, const char *token_file);

#endif							/* PGQ_SETUP_H */
