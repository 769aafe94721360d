/*
 * basebackup.h
 *	  A copy of the leader's data directory, made into a node of its own.
 */
#ifndef PGQ_BASEBACKUP_H
#define PGQ_BASEBACKUP_H

#include "bin/host/member_files.h"
#include "bin/host/local.h"
#include "bin/base/command.h"
#include "bin/base/token.h"

#define TABLESPACES_MAX 64

/* A tablespace of the leader. */
typedef struct TablespaceMapping
{
	const char *name;
	const char *leader_path;			/* its directory on the leader */
	const char *local_path;			/* ... and on this host */
} TablespaceMapping;

typedef struct Clone
{
	LocalServer server;
	const char *name;			/* of the new node */
	const char *host;			/* where other nodes reach it */
	const char *address;		/* host:port of its quorum port */
	int			pg_port;
	const char *source_host;	/* where the copy comes from */
	const char *source_port;
	const char *const *networks;	/* for pg_hba.conf: those of --allow, then the members */
	int			network_count;	/* of --allow */
	int			member_count;	/* let in when pg_hba.conf is not in the copy */
	unsigned int leader_mode;	/* of the leader's data directory */
	const char *wal_directory;	/* NULL = in the data directory */
	TablespaceMapping		tablespaces[TABLESPACES_MAX];
	int			tablespace_count;
	ForwardedOptions		basebackup_options;			/* for pg_basebackup */
	bool		disk_full;			/* the last copy ended for want of room on this host */
	bool		restored;		/* a tool for backups has made the copy */
	Settings	leader_settings;		/* settings of the leader that every node shares */
	Settings	extra;			/* --set */
} Clone;

/* A copy that an earlier run made for the same node, which is no member yet. */
extern bool clone_has_join_marker(const Clone *clone);

/* Take what is there, a backup of this cluster that a tool has restored, for the copy. */
extern bool clone_adopt_restored_backup(const Clone *clone, PGconn *leader);

/* Copy the leader, or another member, into the empty directory: no node yet. */
extern bool clone_take_base_backup(Clone *clone, const Token *token);

/*
 * Make the copy a node of its own, as the options say; also one that was another before.
 * True when a server that runs there has to be restarted.
 */
extern bool clone_configure(const Clone *clone, const Token *token);
extern void clone_remove_join_marker(const Clone *clone);

/* What the leader has and every node must have, too: false with a message. */
extern bool clone_read_leader_settings(Clone *clone, PGconn *leader);

#endif							/* PGQ_BASEBACKUP_H */
