/*
 * prepare.c
 *	  The steps from a member of this host to a copy on another release that follows its cluster.
 *
 * Each step finds what it has done before, so an interrupted run can be repeated.
 */
#include "schema_diff.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bin/cluster/leader.h"

#define REPLAYING		"replaying"	/* a file in work: the copy may be at P … */
#define REPLAYED		"replayed"	/* … and is there, and clean */
#define SOCKET_LENGTH	80		/* of a directory: the whole path has 107 bytes */

/* ---- what it begins with ---------------------------------------------------------------- */

/* Two runs at a time would remove each other's files.  The lock ends with the process. */
bool
prepare_lock(const Prepare *prepare)
{
	int			fd = open(prepare->major.server.directory, O_RDONLY | O_CLOEXEC);

	if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0)
		return true;
	pg_log_error(fd < 0 ? "could not open directory \"%s\": %m" :
				 "another upgrade of \"%s\" is under way", prepare->major.server.directory);
	return false;
}

static char *short_sockets;

/* A server that is left keeps the directory. */
static void
remove_short_sockets(void)
{
	(void) rmdir(short_sockets);
}

/* Where others may write, one that is there may be theirs, or of a run that was killed. */
static const char *
make_short_sockets(void)
{
	if (short_sockets != NULL)
		return short_sockets;
	short_sockets = psprintf("/tmp/pg_quorum-%d-XXXXXX", (int) getpid());
	if (mkdtemp(short_sockets) == NULL)
		pg_fatal("could not create directory \"%s\": %m", short_sockets);
	atexit(remove_short_sockets);
	return short_sockets;
}

/* The socket of a server that is in work is for this user alone. */
static void
make_sockets(Prepare *prepare)
{
	char	   *directory = prepare_path(prepare->work, "s");

	if (strlen(directory) > SOCKET_LENGTH)
		prepare->sockets = make_short_sockets();
	else if (mkdir(directory, S_IRWXU) == 0 || errno == EEXIST)
		prepare->sockets = directory;
	else
		pg_fatal("could not create directory \"%s\": %m", directory);
}

void
prepare_make_work(Prepare *prepare)
{
	char	   *parent = pg_strdup(prepare->work);

	/* Debian has a directory for each release, with the first server that it makes there. */
	get_parent_directory(parent);
	(void) pg_mkdir_p(parent, S_IRWXU);
	if (mkdir(prepare->work, S_IRWXU) != 0 && errno != EEXIST)
		pg_fatal("could not create directory \"%s\": %m", prepare->work);
	if (!place_exists(prepare->work, UPGRADE_MARK))
		file_write(prepare_path(prepare->work, UPGRADE_MARK), "");
	make_sockets(prepare);
}

/* The member that runs in the directory; its quorum address is that of the host. */
static bool
find_local(Prepare *prepare)
{
	Survey	   *survey = prepare->survey;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member->endpoint == &survey->endpoints.list[0] && member->endpoint->error == NULL)
			prepare->local = member;
	}
	if (prepare->local != NULL && prepare->local->pg_port != NULL && survey->leader != NULL)
		return true;
	pg_log_error("the server in \"%s\" does not answer as a member of a cluster with a leader",
				 prepare->major.server.directory);
	pg_log_error_hint("See \"%s\".", command_line_for_hint("status"));
	return false;
}

/* It may be elsewhere, as Debian has it: the copy takes rules and certificates from there. */
static void
find_configuration(Prepare *prepare)
{
	LocalServer *server = &prepare->major.server;
	char	   *file = place_exists(server->directory, "postgresql.conf") ? NULL :
		sql_get_value(prepare->local->endpoint->conn, "SHOW config_file");

	if (file == NULL)
		return;
	*strrchr(file, '/') = '\0';
	server->config_directory = file;
}

/* Clients and new members find the new server where the old one was. */
static void
take_address_of_member(Prepare *prepare)
{
	char	   *address = sql_get_value(prepare->local->endpoint->conn, "SHOW quorum.address");
	char	   *host;

	prepare->port = atoi(prepare->local->pg_port);
	if (address != NULL && address[0] != '\0' &&
		split_address(address, &host, &prepare->quorum_port))
		prepare->host = host;
}

/* Of a server that an earlier run has made, unless its user says otherwise now. */
static void
recall_address(Prepare *prepare)
{
	const char *directory = prepare->server.directory;
	char	   *port = config_system_value(directory, "port");
	char	   *address = config_system_value(directory, "quorum.address");
	char	   *host;

	if (prepare->port == 0 && port != NULL)
		prepare->port = atoi(port);
	if (prepare->host == NULL && address != NULL &&
		split_address(address, &host, &prepare->quorum_port))
		prepare->host = host;
}

bool
prepare_open(Prepare *prepare)
{
	CommonOptions		lookup = prepare->common;
	char	   *super;

	if (!prepare_lock(prepare))
		return false;
	lookup.username = NULL;		/* members look at each other as themselves */
	prepare->survey = survey_collect(&lookup);
	if (!find_local(prepare))
		return false;
	find_configuration(prepare);
	super = sql_get_value(prepare->major.leader, "SELECT pg_catalog.current_setting('is_superuser')");
	if (super == NULL || strcmp(super, "on") != 0)
	{
		pg_log_error("role \"%s\" is no superuser", PQuser(prepare->major.leader));
		pg_log_error_hint("Connect as a superuser with -U.");
		return false;
	}
	prepare->owner = sql_get_value(prepare->major.leader, "SELECT rolname FROM pg_catalog.pg_roles"
								   " WHERE oid = 10");
	prepare->database = PQdb(prepare->major.leader);
	prepare->work = psprintf("%s.work", prepare->server.directory);
	prepare->clone.server.directory = prepare_path(prepare->work, "copy");
	prepare->clone.name = UPGRADE_NAME;
	prepare->clone.leader_host = prepare->local->host;
	prepare->clone.leader_port = prepare->local->pg_port;
	if (prepare->major.in_place)
		take_address_of_member(prepare);
	else if (place_exists(prepare->server.directory, UPGRADE_MARK))
		recall_address(prepare);
	if (prepare->port == 0)
		prepare->port = atoi(prepare->local->pg_port) + 1;
	if (prepare->host == NULL)
		prepare->host = prepare->local->host;
	if (prepare->quorum_port == 0)
		prepare->quorum_port = default_quorum_port(prepare->port);
	prepare->name = prepare->local->name;
	return sql_exec(prepare->major.leader, "SET client_min_messages = warning") &&
		publish_read_databases(prepare);
}

/* By an earlier run, which has looked for what is in the way. */
bool
prepare_is_begun(const Prepare *prepare)
{
	return place_exists(prepare->server.directory, UPGRADE_MARK) ||
		place_exists(psprintf("%s.work", prepare->server.directory), UPGRADE_MARK);
}

/* ---- the steps -------------------------------------------------------------------------- */

/* P of an earlier run, which it has noted before the copy began to replay. */
static void
recall_position(Prepare *prepare, const char *directory)
{
	char	   *text = file_read(prepare_path(directory, UPGRADE_MARK));

	prepare->position = text != NULL && text[0] != '\0' && text[0] != '\n' ?
		pnstrdup(text, strcspn(text, "\n")) : NULL;
}

/*
 * New slots begin at another position.  A copy that may have replayed up to the old one is of no
 * use for them: what was committed between the two would be missing.
 */
static bool
find_position(Prepare *prepare)
{
	recall_position(prepare, prepare->work);
	if (prepare->position != NULL && publish_has_slots(prepare, prepare->position))
		return true;
	if (place_exists(prepare->work, REPLAYING))
	{
		printf("the slots of an earlier run are gone: beginning again\n");
		if (!copy_remove(prepare))
			return false;
		prepare_make_work(prepare);
		if (!access_make(prepare) || !copy_make(prepare))
			return false;
	}
	/* Not for a moment may the old position stand there beside new slots. */
	file_write(prepare_path(prepare->work, UPGRADE_MARK), "");
	if (!publish_make_slots(prepare))
		return false;
	file_write(prepare_path(prepare->work, UPGRADE_MARK), psprintf("%s\n", prepare->position));
	printf("the slots begin at %s\n", prepare->position);
	return true;
}

/*
 * Replay would make a new one where the member of this host has it, and write over its files.  The
 * position up to which the copy replays is known by now, so no later one matters.
 */
static bool
has_all_tablespaces(const Prepare *prepare)
{
	PGresult   *rows = sql_get_rows(prepare->major.leader, "SELECT oid, spcname FROM pg_catalog.pg_tablespace"
									" WHERE oid >= 16384");
	const char *missing = NULL;

	for (int i = 0; rows != NULL && i < PQntuples(rows); i++)
	{
		if (!place_exists(prepare->clone.server.directory, psprintf("pg_tblspc/%s", PQgetvalue(rows, i, 0))))
			missing = pg_strdup(PQgetvalue(rows, i, 1));
	}
	PQclear(rows);
	return rows != NULL &&
		(missing == NULL || refuse("tablespace \"%s\" was made after the copy had begun",
								   "Type this with --remove, and then again without.", missing));
}

static bool
make_copy(Prepare *prepare)
{
	prepare_make_work(prepare);
	if (!access_make(prepare) || !publish_make(prepare) || !copy_make(prepare) ||
		!find_position(prepare))
		return false;
	if (!place_exists(prepare->work, REPLAYED))
	{
		if (!place_exists(prepare->work, REPLAYING) && !has_all_tablespaces(prepare))
			return false;
		file_write(prepare_path(prepare->work, REPLAYING), "");
		if (!copy_recover(prepare))
			return false;
		file_write(prepare_path(prepare->work, REPLAYED), "");
	}
	return convert(prepare);
}

/* The new server has links to what it needs of it. */
static void
drop_copy(const Prepare *prepare)
{
	int			release = PQserverVersion(prepare->major.leader) / 10000;

	place_remove_tablespaces(prepare->clone.server.directory, psprintf("PG_%d_*", release), false);
	place_remove(prepare->work);
}

static int
end(const Prepare *prepare, bool done)
{
	char	   *host;
	char	   *port;

	if (done && server_address(prepare->server.directory, &host, &port))
	{
		printf("PostgreSQL %d on port %s has everything that the cluster has%s, and follows it\n",
			   prepare->major.release, port,
			   prepare->missing > 0 ? " but for new databases" : "");
		return EXIT_FINE;
	}
	if (interrupted())
		return EXIT_INTERRUPTED;
	pg_log_error_hint("Run the command again to go on. With --remove it removes all that it has made.");
	return EXIT_DEGRADED;
}

/*
 * Commands about roles travel with the others, without passwords and not from every database.  So
 * the rest is made alike behind them, unless they wait for it: a role that had another name once
 * has commands of that time.
 */
static bool
bring_roles(const Prepare *prepare)
{
	Sides		sides = {0};
	bool		brought = follow_let_arrive(prepare) && sides_open(prepare, &sides) &&
		alike_cluster(&sides.old, &sides.new, false);

	PQfinish(sides.old.leader);
	PQfinish(sides.new.leader);
	return brought;
}

int
prepare_run(Prepare *prepare)
{
	bool		done = true;

	prepare->server.bindir = prepare->major.bindir;
	if (!place_exists(prepare->server.directory, UPGRADE_MARK))
		done = make_copy(prepare);
	if (done)
		drop_copy(prepare);
	if (done)
		recall_position(prepare, prepare->server.directory);
	done = done && follow_start(prepare) && follow_find_databases(prepare);
	/* After the change it has only been started again, as its host has been. */
	if (done && follow_is_over(prepare))
		return EXIT_FINE;
	return end(prepare, done && bring_roles(prepare) && collations_renew(prepare) &&
			   follow_subscribe(prepare) && follow_complete(prepare) &&
			   follow_tables(prepare, tables_empty) && follow_report(prepare) &&
			   follow_tables(prepare, follow_copy_tables));
}

int
prepare_remove(Prepare *prepare)
{
	if (!place_remove_copy(prepare) || !copy_remove(prepare) || !publish_remove(prepare) ||
		!access_remove(prepare))
		return end(prepare, false);
	printf("removed: the copy on PostgreSQL %d, and what the cluster kept for it\n",
		   prepare->major.release);
	return EXIT_FINE;
}
