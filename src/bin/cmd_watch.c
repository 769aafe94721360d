/*
 * cmd_watch.c
 *	  pg_quorum watch: print a value of quorum.config, or the current leader, whenever it changes.
 *
 * Changes of a value are received through LISTEN on the leader.  The value is also read
 * periodically, because a server that has disappeared sends no notification.  Every member knows
 * the current leader, so --leader simply polls one of them.
 */
#include "bin/cluster/member_survey.h"

#include <poll.h>

#include "bin/host/local_server_control.h"

#define REREAD_INTERVAL_MS	10000
#define LEADER_POLL_MS		250
#define RETRY_MS			500
#define INTERRUPT_POLL_MS	500	/* longest delay before Ctrl-C is noticed */

/* Options and progress of the watch, preserved across reconnections. */
typedef struct WatchState
{
	const char *key;
	bool		with_version;
	bool		once;
	bool		initialized;	/* the initial value has been printed */
	bool		permanent_error;	/* the last error will not go away by retrying */
	int			wait_seconds;	/* how long to tolerate having no leader; 0 = forever */
	int64		leader_seen_at;	/* monotonic_ms() when a leader was last seen */
	char		version[256];	/* what was printed last: the version of the quorum.config entry (""
								 * if it did not exist), or the leader */
} WatchState;

static const char help[] =
"pg_quorum watch: print a value of quorum.config, or the leader, whenever it changes.\n\n"
"Usage:\n  pg_quorum watch [--version] [--once] [--wait=SECONDS] [connection options] KEY\n"
"  pg_quorum watch --leader [--once] [--wait=SECONDS] [connection options]\n\n"
"      --leader           print the leader's name, host and port instead of a value\n"
"      --version          begin each line with the version of the value and a tab\n"
"      --once             exit after the next change\n"
"      --wait=SECONDS     exit with code 2 if there is no leader for this long\n\n"
COMMON_HELP
"\nThe first line is the current value. An empty line means that the key does not exist. After a\n"
"failover, the command reconnects to the new leader, and prints the value if it has changed.\n";

/*
 * Read the watched entry of quorum.config, and print its value on the first call or if its version
 * has changed.  *changed is set to whether it was printed.  Returns false if the query fails.
 */
static bool
print_value_if_changed(PGconn *conn, const ConnSpec *spec, WatchState *watched, bool *changed)
{
	PGresult   *result = query(conn, "SELECT version, value FROM quorum.config WHERE key = $1", 1,
							   &watched->key, spec->timeout_ms, NULL, NULL);
	const char *version;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
	{
		watched->permanent_error = is_permanent_error(result);
		if (result != NULL)
			report_sql_error(result);
		if (has_sqlstate(result, "42501"))
			pg_log_error_hint("Role \"%s\" may not read the value. Use -U to name a superuser, or a role of your own "
							  "after: GRANT USAGE ON SCHEMA quorum TO myrole; GRANT SELECT ON quorum.config TO myrole",
							  PQuser(conn));
		PQclear(result);
		return false;
	}
	version = result_field(result, 0, "version");
	version = version != NULL ? version : "";
	*changed = !watched->initialized || strcmp(version, watched->version) != 0;
	if (*changed)
	{
		if (watched->with_version)
			printf("%s\t", version);
		puts(result_field(result, 0, "value") != NULL ? result_field(result, 0, "value") : "");
		strlcpy(watched->version, version, sizeof(watched->version));
	}
	PQclear(result);
	return true;
}

/*
 * Wait for a notification that the quorum.config entry "key" has changed, for at most
 * REREAD_INTERVAL_MS or until interrupted.  Returns false if the connection is lost.
 */
static bool
wait_for_change(PGconn *conn, const char *key)
{
	for (int waited = 0; waited < REREAD_INTERVAL_MS && !interrupted(); waited += INTERRUPT_POLL_MS)
	{
		struct pollfd fd = {PQsocket(conn), POLLIN, 0};
		PGnotify   *change;
		bool		ours = false;

		(void) poll(&fd, 1, INTERRUPT_POLL_MS);
		if (!PQconsumeInput(conn))
			return false;
		while ((change = PQnotifies(conn)) != NULL)
		{
			ours = ours || strcmp(change->extra, key) == 0;
			PQfreemem(change);
		}
		if (ours)
			return true;
	}
	return true;
}

/*
 * Print changes of the watched quorum.config entry as seen on one server.  Returns true if the
 * watch is finished (--once is satisfied or output failed), and false if the connection was lost or
 * the user interrupted.
 */
static bool
watch_config_key(PGconn *conn, const ConnSpec *spec, WatchState *watched)
{
	bool		changed;

	if (!query_command(conn, "LISTEN quorum_config", 0, NULL, spec->timeout_ms))
		return false;
	while (!interrupted() && print_value_if_changed(conn, spec, watched, &changed))
	{
		bool		connected;

		if (ferror(stdout) || (changed && watched->initialized && watched->once))
			return true;
		watched->initialized = true;
		connected = wait_for_change(conn, watched->key);
		watched->leader_seen_at = monotonic_ms();
		if (!connected)
			break;
	}
	return false;
}

/* ---- watching the leader ---- */

static const char leader_sql[] =
"SELECT s.term, pg_catalog.concat_ws(' ', m.name, m.host, m.pg_port) AS leader"
" FROM quorum.status s JOIN quorum.members m ON m.node_id OPERATOR(pg_catalog.=) s.leader_id";

/*
 * Poll one server and print the leader whenever it changes.  Returns true if the watch is finished
 * (--once is satisfied or output failed), and false if the server stops responding or knows no
 * leader, or the user interrupted.
 */
static bool
watch_leader(PGconn *conn, const ConnSpec *spec, WatchState *watched)
{
	PGresult   *result;

	while (!interrupted() &&
		   (result = query_checked(conn, leader_sql, 0, NULL, spec->timeout_ms)) != NULL)
	{
		const char *leader = result_field(result, 0, "leader");
		bool		changed = leader != NULL && strcmp(leader, watched->version) != 0;
		bool		done = changed && watched->once && watched->initialized;

		if (changed)
		{
			puts(leader);
			strlcpy(watched->version, leader, sizeof(watched->version));
			watched->initialized = true;
		}
		PQclear(result);
		if (ferror(stdout) || done)
			return true;
		if (leader == NULL)
			return false;
		watched->leader_seen_at = monotonic_ms();
		sleep_ms(LEADER_POLL_MS);
	}
	return false;
}

static bool
has_leader_wait_expired(const WatchState *watched)
{
	return watched->wait_seconds > 0 &&
		monotonic_ms() - watched->leader_seen_at >= watched->wait_seconds * INT64CONST(1000);
}

/*
 * Run "pg_quorum watch", reconnecting after each failover.  Returns the exit code, which is
 * EXIT_NO_LEADER if it found no leader for the time given by --wait.
 */
int
cmd_watch(int argc, char **argv)
{
	CommonOptions common = {0};
	WatchState	watched = {.leader_seen_at = monotonic_ms()};
	ConnSpec   *spec;
	bool		leader = false;
	bool		done = false;
	const Option options[] = {
		COMMON_OPTIONS(&common),
		FLAG("leader", 0, &leader),
		FLAG("version", 0, &watched.with_version),
		FLAG("once", 0, &watched.once),
		SECONDS("wait", 0, &watched.wait_seconds),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, 1);
	if ((optind == argc) != leader || (leader && watched.with_version))
		return refuse_usage("watch", leader ? "--leader cannot be combined with a key or with --version" :
							"no key given", NULL);
	watched.key = argv[optind];
	continue_as_directory_owner(&common, NULL);
	if (!watched.once)
		wait_for_local_server(common.directory);
	spec = connspec_create_from_options(&common, NULL);
	while (!done && !interrupted() && !has_leader_wait_expired(&watched))
	{
		PGconn	   *conn = leader ? connect_to_member_knowing_newest_leader(spec, leader_sql) :
			connect_to_primary(spec);

		done = conn != NULL && (leader ? watch_leader : watch_config_key) (conn, spec, &watched);
		PQfinish(conn);
		if (watched.permanent_error)
			return EXIT_USAGE;
		if (!done && !interrupted())
			sleep_ms(RETRY_MS);
	}
	if (done || interrupted())
		return EXIT_FINE;
	pg_log_error("could not find a leader for %d s", watched.wait_seconds);
	pg_log_error_detail("The command has stopped waiting for a leader. The option --wait sets this time limit.");
	pg_log_error_hint("See \"%s\".", command_line_for_hint("status"));
	return EXIT_NO_LEADER;
}
