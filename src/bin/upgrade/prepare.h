/*
 * prepare.h
 *	  One run of pg_quorum upgrade that prepares a copy of the cluster on another major release.
 *
 * Names in the old cluster and on this host are always the same, so a run that was cut short
 * leaves nothing that the next one does not find.
 */
#ifndef PGQ_PREPARE_H
#define PGQ_PREPARE_H

#include "bin/cluster/survey.h"
#include "bin/member/basebackup.h"
#include "bin/host/setup.h"
#include "upgrade_checks.h"

#define UPGRADE_NAME "quorum_upgrade"	/* role, publication, subscription, slot of the copy */
#define FORMER_NAME UPGRADE_NAME ".name"	/* a setting of renamed roles: src/features/upgrade/ddl_roles.c */
#define UPGRADE_PASSFILE "pg_quorum.upgrade.pgpass"
#define MAY_WRITE		"-c quorum.write_in_standby=on"	/* in a cluster whose clients may not */
#define UPGRADE_MARK "pg_quorum.upgrade"	/* in directories that this command has made */

/* A database of the old cluster. */
typedef struct Database
{
	const char *name;
	const char *oid;
	bool		closed;			/* it takes no connections, so nothing changes there */
} Database;

typedef struct Prepare
{
	Major		major;
	CommonOptions		common;
	Survey	   *survey;
	const Member *local;		/* the member on this host: the copy is made of it */
	const char *work;			/* directory beside it, until that is complete */
	const char *sockets;		/* directory that only this user may enter */
	const char *owner;			/* the first superuser, as initdb made it */
	const char *database;		/* of the extension */
	const char *password;		/* of the role UPGRADE_NAME */
	const char *position;		/* P: what commits from there on comes through the slots */
	Database   *databases;		/* without templates: publish_read_databases() says why */
	int			database_count;
	int			missing;		/* that are not in the copy */
	Clone		clone;			/* the copy, with the release that it was made of */
	LocalServer server;			/* the new one */
	int			port;
	const char *name;			/* of the member that it becomes */
	const char *host;			/* where other members reach it */
	int			quorum_port;
	bool		may_write;		/* MAY_WRITE is known there, and needed */
	const char *unit;			/* of systemd, which ran the server to upgrade in place; or NULL */
} Prepare;

/* superuser_session.c: sessions in databases whose owners may be strangers. */
extern PGconn *session_to(const char *conninfo, const char *database, int release);
extern PGconn *prepare_session(const Prepare *prepare, const char *database);
extern PGconn *session_at(const char *host, const char *port, const char *user,
						  const char *database, int release);
extern char *session_name(PGconn *conn, const char *name);

/* replication_access.c: the role with which the copy reads the old cluster. */
extern bool access_make(Prepare *prepare);
extern char *access_password(const Prepare *prepare);	/* NULL = it has none yet */
extern bool access_is_made(const Prepare *prepare);
extern bool access_remove(const Prepare *prepare);
extern char *access_other_copy(const Prepare *prepare); /* where one is; NULL = it is this one */
extern bool access_give_up(const Prepare *prepare); /* the copy, for good (forced_cutover.c) */
extern char *access_given_up(const Prepare *prepare);	/* which one was; NULL = none */
extern const char *access_command_to_remove(const Prepare *prepare);
/* Appends all that have data, as lists of a connection string. */
extern void access_servers(PQExpBuffer hosts, PQExpBuffer ports, const Survey *survey);
extern char *access_conninfo(const Prepare *prepare, const char *database, const char *passfile);
extern char *access_source_conninfo(const Prepare *prepare);
extern PGconn *access_source(const Prepare *prepare);
extern Token *access_token(const Prepare *prepare);

/* replica_identity.c: tables without a key, now and later, in the database of that session. */
extern bool identity_give(PGconn *conn);
extern bool identity_take_back(PGconn *conn);

/* ddl_replication.c: commands that change the schema there are carried out by the cluster that follows. */
extern bool commands_watch(PGconn *conn);
extern bool commands_drop_old(PGconn *conn);
extern bool commands_forget(PGconn *conn);

/* collations.c: indexes whose order another version of ICU has changed. */
extern bool collations_compare(PGconn *old, PGconn *new, bool *differ);
extern bool collations_renew(const Prepare *prepare);	/* in the copy, before rows come */

/* table_sync.c: of which a cluster does not get the rows yet that the other one publishes. */
extern bool tables_are_all_there(PGconn *from, PGconn *to);
extern bool tables_empty(PGconn *from, PGconn *to);
extern bool tables_take(PGconn *from, PGconn *to);	/* begins to copy them */
extern bool tables_wait(PGconn *to, int timeout_ms);	/* until they are there */

/* triggers.c: those that work in one cluster at a time; noted where they are at rest. */
extern bool triggers_note(PGconn *conn);	/* before they are */
extern bool triggers_move(PGconn *from, PGconn *to);
extern bool triggers_take(PGconn *from, PGconn *to);	/* which of the others are disabled */
extern bool triggers_wake(PGconn *conn);	/* the other cluster is lost */

/* clustered_indexes.c: by which index tables are clustered. */
extern bool clustered_take(PGconn *from, PGconn *to);

/* large_objects.c: what the other cluster lacks of them, or has in another state. */
extern bool large_objects_take(PGconn *from, PGconn *to);

/* publication.c: what the old cluster publishes, and the slots that keep it. */
extern bool publish_read_databases(Prepare *prepare);
extern bool publish_make(const Prepare *prepare);
extern bool publish_has_slots(const Prepare *prepare, const char *position);
extern bool publish_make_slots(Prepare *prepare);
extern char *publish_slot(const Prepare *prepare, const Database *database);
extern bool publish_remove(const Prepare *prepare);

/* What a slot sends is held by a quorum: 17 and later see to it for slots that survive. */
#define SLOT_PLUGIN(release)	((release) >= 17 ? "pgoutput" : "pg_quorum")

/* slot_owner.c: another member may have the slots that a cluster of that release reads. */
extern bool slots_lead(const CommonOptions *common, int reader);	/* then it leads again */
extern void slots_forget(const Survey *survey, int reader);

/* physical_copy.c: the physical copy, and its recovery up to P. */
extern bool copy_make(Prepare *prepare);
extern bool copy_recover(Prepare *prepare);
extern bool copy_remove(const Prepare *prepare);

/* The worker that follows has all rights, whatever role the database sets. */
extern bool copy_keep_role(PGconn *conn);
extern bool copy_keep_rights(PGconn *conn, bool is_new);	/* when there is a subscription */

/* What replication brings for tables of the extension is of the other cluster. */
extern bool copy_keep_own_tables(PGconn *conn);

/* Plans of the old cluster, and what it has set for its members or its archive. */
extern bool copy_forget_members(PGconn *conn);

/* run_pg_upgrade.c: the copy becomes a server of the new release. */
extern bool convert(Prepare *prepare);

/* pg_upgrade of the old directory; and what makes that as it was before the new server started. */
extern bool convert_upgrade(const Prepare *prepare, const char *old, const char *directory);
extern void convert_clear_away(const Prepare *prepare, const char *old);

/* What rules name beside them, when these have moved. */
extern void convert_move_rules(const char *from, const char *to);

/* Names and values that somebody has set, but for those of a host or an archive. */
extern const char convert_settings_question[];

/* The configuration of the new server, of what the old cluster has set. */
extern bool convert_configure(const Prepare *prepare, const char *directory);

/* test_start.c: starts a server, and says why it does not start. */
extern bool trial_start(const LocalServer *server);

/* subscribe.c: the new server founds a cluster, and follows the old one. */
extern bool follow_start(Prepare *prepare);
extern bool follow_found_cluster(const Prepare *prepare);
extern bool follow_let_write(const Prepare *prepare);	/* sessions by default */
extern bool follow_analyze(const Prepare *prepare);
extern PGconn *follow_session(const Prepare *prepare, const char *database);
extern bool follow_find_databases(Prepare *prepare);
extern bool follow_subscribe(const Prepare *prepare);
extern bool follow_let_arrive(const Prepare *prepare);	/* what is on its way, for some seconds */
extern bool follow_complete(const Prepare *prepare);
extern bool follow_report(const Prepare *prepare);
extern bool follow_tables(const Prepare *prepare, bool (*step) (PGconn *from, PGconn *to));
extern bool follow_copy_tables(PGconn *from, PGconn *to);

/* forced_cutover.c: a copy that was just started; false with a message when clients wrote to it as well. */
extern bool lost_may_stay(const Prepare *prepare);

/* extensions.c: names those that are older than the release, in one database or in all. */
extern void extensions_tell(PGconn *conn);
extern void extensions_tell_all(const Prepare *prepare);

/* apply_errors.c: why the cluster of that session does not get on with the changes of the other one. */
extern void stuck_show(PGconn *conn);
extern const char *stuck_error(const char *line, bool fatal);	/* of a server log; NULL = none */

/* Clients do not write to the old cluster any more. */
extern bool follow_is_over(const Prepare *prepare);

/* work_directories.c: directories on this host. */
extern char *prepare_path(const char *directory, const char *name);
extern bool place_exists(const char *directory, const char *name);
extern bool place_is_same(const char *one, const char *other);	/* ... directory */
extern void place_remove(const char *directory);
extern bool place_remove_copy(const Prepare *prepare);
extern void place_rename(const char *from, const char *to);
extern void place_name_rest(PGconn *conn, int release); /* in tablespaces, of the old release */
extern void place_remove_tablespaces(const char *data, const char *pattern, bool whole);

/* in_place.c: an exit code each.  What was begun goes on, or back, without a leader. */
extern bool in_place_is_begun(const Prepare *prepare);
extern int	in_place_run(Prepare *prepare);
extern int	in_place_continue(Prepare *prepare, bool back);

/* subscriptions.c: of users, before the server stops, and when the new one accepts writes. */
extern bool subscriptions_note(const Prepare *prepare, const char *directory);
extern bool subscriptions_resume(const Prepare *prepare);

/* service_switch.c: what stops the server, and starts it with its host, for an upgrade in place. */
extern bool service_may_stop(Prepare *prepare);
extern bool service_stop_old(const Prepare *prepare);
extern bool service_start_old(const Prepare *prepare);
extern bool service_take_over(Prepare *prepare);
extern void service_give_back(Prepare *prepare);
extern void service_tell(const Prepare *prepare);

/* prepare.c: an exit code each. */
extern bool prepare_lock(const Prepare *prepare);
extern void prepare_make_work(Prepare *prepare);
extern bool prepare_open(Prepare *prepare);
extern bool prepare_is_begun(const Prepare *prepare);
extern int	prepare_run(Prepare *prepare);
extern int	prepare_remove(Prepare *prepare);

#endif							/* PGQ_PREPARE_H */
