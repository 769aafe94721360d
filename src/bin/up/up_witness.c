/*
 * up_witness.c
 *	  Configure, start and add the witness of a declared cluster.
 *
 * The witness adds itself through SQL, for which the command needs the cluster secret.  Only the
 * witness key is stored, so the secret file can be removed from the host afterwards.
 */
#include "up.h"

#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include "bin/cluster/member_survey.h"
#include "bin/host/server_startup.h"
#include "bin/member/inherit_attributes.h"

#define PACKAGE_DIRECTORY	"/var/lib/pg_quorum"	/* see witness/pg_quorum-witness.service */
#define PACKAGE_UNIT		"pg_quorum-witness.service"
#define CHANGE_SECONDS		60
#define START_MS			10000

/*
 * Return true if a witness that is not a member yet can have a directory entry of this name.
 */
bool
up_witness_is_own_file(const char *name)
{
	return strncmp(name, "witness.", 8) == 0 || strncmp(name, "pg_quorum", 9) == 0;
}

/*
 * Return true if the witness of the directory is running.
 */
bool
up_witness_is_running(const Up *up)
{
	const char *line = file_read_if_possible(up_path(up, "witness.pid"));
	const char *name = line != NULL ? file_read_if_possible(psprintf("/proc/%d/comm", atoi(line))) :
		NULL;

	/* Testing the lock of that file instead could make a starting witness fail to get it. */
	return name != NULL && strncmp(name, "pg_quorum_witn", 14) == 0 &&
		access(psprintf("/proc/%d/cwd/witness.pid", atoi(line)), F_OK) == 0;
}

static void
reload_witness(const Up *up)
{
	if (up_witness_is_running(up))
		(void) kill(atoi(file_read_if_possible(up_path(up, "witness.pid"))), SIGHUP);
}

/*
 * Write the declared settings to witness.conf, and reload a running witness.  Returns true if the
 * file has changed.
 */
bool
up_witness_configure(const Up *up)
{
	static const char *const shared[] = {"lease_duration", "death_proof", "http_address", "listen_all"};
	const char *path = up_path(up, "witness.conf");
	const char *before = file_read_text_if_exists(path);
	Settings	settings = {0};

	settings_add(&settings, "name", up->setup.name);
	settings_add(&settings, "address", up->self.address);
	for (size_t i = 0; i < lengthof(shared); i++)
	{
		const char *value = setup_given_value(&up->setup, psprintf("quorum.%s", shared[i]), NULL);

		if (value != NULL)
			settings_add(&settings, shared[i], value);
	}
	conf_update_file(path, NULL, &settings);
	if (before != NULL && strcmp(before, file_read_text_if_exists(path)) == 0)
		return false;
	reload_witness(up);
	return true;
}

/* Start the witness as a daemon that logs to a file. */
static void
start_in_background(const Up *up, const char *log)
{
	pid_t		pid = fork_tied_child(NULL, SIGTERM);
	int			fd;

	if (pid != 0)
	{
		(void) up_wait_for_child(pid);
		return;
	}
	fd = open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	if (fd < 0 || daemon(1, 0) != 0 || dup2(fd, STDERR_FILENO) < 0)
		pg_fatal("could not start the witness with log file \"%s\": %m", log);
	exit(up_exec_server(up));
}

/*
 * Start the witness through its systemd unit, or else in the background.  Logs an error and returns
 * false on failure.
 */
bool
up_witness_start(const Up *up)
{
	const char *unit = up->setup.server.unit;
	StartupLog	log = startup_log_mark(up->setup.server.log != NULL ? up->setup.server.log :
									   up_path(up, "witness.log"));

	if (unit == NULL && strcmp(up->setup.server.directory, PACKAGE_DIRECTORY) == 0 &&
		access("/run/systemd/system", F_OK) == 0)
		unit = PACKAGE_UNIT;
	if (unit == NULL)
		start_in_background(up, log.path);
	else if (!systemd_control_unit("start", unit))
		return refuse("could not start systemd unit \"%s\"", "Starting the unit of the witness requires root "
															 "privileges. Run the same command as root.", unit);
	for (Retry retry = retry_for(START_MS, 10); retry_next(&retry);)
		if (up_witness_is_running(up))
			return true;
	pg_log_error("the witness has not started");
	startup_log_quote(&log, up->setup.server.directory);
	pg_log_error_hint("See witness.log in the witness's directory, or the systemd journal.");
	return false;
}

static bool
change_membership(PGconn *leader, const char *sql, int count, const char *const *values)
{
	return result_check_and_clear(change_membership_with_retry(leader, sql, count, values,
															   CHANGE_SECONDS, NULL));
}

/*
 * Start a witness that has no state, and add it to the cluster.  With "replace", the lost witness
 * of that name is removed first.  Logs an error and returns false, or exits, on failure.
 */
bool
up_witness_join(const Up *up, bool replace)
{
	CommonOptions common = {.token = token_encode(up_make_token(up)), .no_prompt = true};
	const char *values[] = {up->setup.name, up->self.address};
	Survey	   *survey;
	PGconn	   *leader = survey_connect_leader_or_exit(&survey, &common, 0);
	const Member *old = replace ? survey_find_member(survey, up->setup.name) : NULL;

	if (old != NULL && old->pg_port != NULL)
		return refuse("cannot add a witness named \"%s\", because a database server has that member name",
					  "Choose another name for the witness with --name.", old->name);
	(void) up_witness_configure(up);
	file_write_secret(up_path(up, PGQ_PLAIN_SECRET), token_convert_to_witness_keys(up->secret));
	reload_witness(up);
	if (old != NULL && !change_membership(leader, "SELECT quorum.remove_member($1)", 1, values))
		return false;
	if (!up_start_server(up))
		return false;
	printf("adding this host to the cluster as witness \"%s\"\n", up->setup.name);
	return change_membership(leader, "SELECT quorum.add_member($1, $2, 'witness')", 2, values);
}
