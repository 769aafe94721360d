/*
 * local.h
 *	  Programs, servers and configuration files of this host.
 */
#ifndef PGQ_LOCAL_H
#define PGQ_LOCAL_H

#include "bin/base/command.h"

/* ---- local.c ------------------------------------------------------------ */

/* A server of this host. */
typedef struct LocalServer
{
	const char *directory;		/* data directory */
	const char *config_directory;	/* /etc/postgresql/VER/NAME; NULL = in the data directory */
	const char *bindir;			/* of its release; NULL = beside ours */
	const char *log;			/* what pg_ctl redirects to; NULL = server.log there */
	int			standby_port;	/* of the quorum: a standby runs that listens there, though it may
								 * answer no query for hours; 0 = it has to */
} LocalServer;

/* Path of a program of this PostgreSQL: beside ours. */
extern char *program(const char *name);

/*
 * Runs a program and waits for it.  Its output is shown when it fails; on_line, if not
 * NULL, sees each line meanwhile, and those it returns true for are not kept.  True
 * when it ended with status 0.
 */
extern bool run_program(const char *const *arguments, bool (*on_line) (const char *line, void *arg),
						void *arg);

/* Likewise, without a word; answer, if not NULL, gets the last line it prints, or NULL. */
extern bool ask_program(const char *const *arguments, char **answer);

/* Likewise, without a word, and with each line for on_line. */
extern bool hear_program(const char *const *arguments,
						 bool (*on_line) (const char *line, void *arg), void *arg);

/* What the files of a server say of a setting, all that they include among them; NULL = nothing. */
extern char *server_setting(const LocalServer *server, const char *setting);

extern bool server_start(const LocalServer *server);
extern bool server_restart(const LocalServer *server);
extern bool server_stop(const LocalServer *server);

/* systemd_unit.c: the unit of systemd that runs the server; NULL = it is none's. */
extern char *systemd_unit_of_running_server(const LocalServer *server);

/* The one that starts a server of Debian's with the host; NULL = none. */
extern char *systemd_unit_for_server_start(const LocalServer *server);
extern bool systemd_control_unit(const char *action, const char *unit);

/* Line of postmaster.pid, from 1; NULL when there is none. */
extern char *pid_file_line(const char *directory, int number);

/* It reads its configuration files again; false when none runs there. */
extern bool server_reload(const char *directory);

/* From postmaster.pid: a connection option for it; false when none runs there. */
extern bool server_address(const char *directory, char **host, char **port);

/* Likewise, where it listens for TCP, as seen from this host. */
extern char *server_tcp_host(const char *directory);

extern bool port_is_free(int port);

/* Why nobody answers there; NULL: somebody listens. */
extern const char *port_refuses(const char *host, int port, int timeout_ms);

/* 0: there is no such process here, or none that may be looked at. */
extern int	process_parent(int pid);

/* ---- debian.c ----------------------------------------------------------- */

/* Sets config_directory when the data directory is that of such a server. */
extern void find_config_directory(LocalServer *server);

/* What its postgresql.conf says of a setting; NULL = nothing.  Included files are not read. */
extern char *config_value(const char *config_directory, const char *name);

/* Likewise what ALTER SYSTEM has set in a data directory. */
extern char *config_system_value(const char *directory, const char *name);

#endif							/* PGQ_LOCAL_H */
