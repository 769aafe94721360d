/*
 * uninstall.h
 *	  State and steps of one run of "pg_quorum uninstall".
 */
#ifndef PGQ_UNINSTALL_H
#define PGQ_UNINSTALL_H

#include "bin/base/parallel_query.h"
#include "bin/host/member_config_files.h"
#include "fe_utils/simple_list.h"

#define AUTO_CONF_FILE		"postgresql.auto.conf"
#define STANDBY_SLOT_PREFIX	"standby_"	/* followed by the name of the former member */

typedef struct Uninstall
{
	LocalServer server;			/* its data directory is also our working directory */
	const char *username;		/* a superuser; NULL = libpq's default */
	bool		dry_run;
	bool		yes;
	bool		remove_standbys;

	PGconn	   *local;			/* superuser session on the local server */
	bool		is_primary;
	bool		library_loaded;
	SimpleStringList databases;	/* those that have the extension */

	/* Set by leave_cluster_plan(). */
	const char *node_name;		/* NULL if this server is not a member */
	PGconn	   *primary;		/* session on the primary, which may be this server */
	const char *primary_host;	/* the following are set on a standby only */
	const char *primary_port;
	const char *member_slot;
	const char *standby_slot;
	SimpleStringList removals;	/* members to remove, in this order */

	bool		keep_role;		/* plain standbys stream as REPLICATION_ROLE */
} Uninstall;

/* local_session.c */
extern PGconn *uninstall_connect_database(const Uninstall *uninstall, const char *database);
extern const char *uninstall_current_setting(const Uninstall *uninstall, const char *name);

/* leave_cluster.c */
extern bool leave_cluster_plan(Uninstall *uninstall);
extern bool leave_cluster(const Uninstall *uninstall);

/* plain_config.c */
extern bool plain_config_check(const Uninstall *uninstall);
extern void plain_config_prepare_restart(const Uninstall *uninstall);
extern void plain_config_clean_up(const Uninstall *uninstall);

/* drop_objects.c */
extern bool drop_objects_plan(Uninstall *uninstall);
extern bool drop_member_slots(const Uninstall *uninstall, bool *needs_restart);
extern bool drop_extension_and_roles(const Uninstall *uninstall);

#endif							/* PGQ_UNINSTALL_H */
