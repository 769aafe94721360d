/*
 * connspec.h
 *	  The connection parameters that apply to all members, including a prompted password.
 */
#ifndef PGQ_CONNSPEC_H
#define PGQ_CONNSPEC_H

#include "cli_common.h"

/* Origin of the connection parameters.  Determines which advice we give if a connection fails. */
typedef enum SpecSource
{
	FROM_OPTIONS,
	FROM_TOKEN,
	FROM_DIRECTORY				/* from a member's data directory (-D) */
} SpecSource;

/* Connection parameters that apply to all members.  Host and port are taken from each Endpoint. */
typedef struct ConnSpec
{
	SpecSource	source;
	PQconninfoOption *options;
	bool		as_socket_owner;	/* root named no role: on a Unix socket, act as its owner */
	bool		as_member;		/* uses a member's credentials: ignore libpq's environment
								 * variables */
	bool		asked_password;
	int			timeout_ms;
	struct ConnSpec *fallback;	/* tried on servers that reject these parameters; NULL = none */
	const char *directory;		/* with -D: that data directory */
	bool		local_is_down;	/* no server runs there, so the hosts are those of all members */
	const char *second_host;	/* with -D: another address of the local member; NULL = none */
	char	   *databases;		/* further databases that may hold the extension, one per line; NULL
								 * = none */
	const char *command_line_options;	/* command-line options that select these parameters, each
										 * preceded by a space; used in hints */
	const char *passfile_name;	/* with -D: the member's password file, as a relative path */
	const char *passfile_directory; /* the data directory from which the password was read */
	int64		passfile_version;	/* changes when that file is replaced */
	void		(*refresh_password) (struct ConnSpec *spec);	/* may be NULL */
} ConnSpec;

extern const char *connspec_get_option(const ConnSpec *spec, const char *keyword);
extern void connspec_set_option(ConnSpec *spec, const char *keyword, const char *value);
extern void connspec_set_replication(ConnSpec *spec, const char *value);

extern void alloc_shared_password_prompt_buffer(void);
extern const char *prompt_password_once(const char *user);

#endif							/* PGQ_CONNSPEC_H */
