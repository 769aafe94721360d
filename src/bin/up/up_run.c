/*
 * up_run.c
 *	  Main loop of "pg_quorum up": observe, decide, act.
 *
 * A member is started at once.  Any other node repeats the decision of up_decision.c until it has
 * become a member.  Each action can be interrupted at any point, and the next run continues from
 * what it finds in the directory.
 */
#include "up.h"

#include <fcntl.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

#include "bin/host/declared_secret.h"
#include "bin/member/join.h"
#include "bin/restore/restore.h"
#include "net/forming_marker.h"

#define FIRST_PAUSE_MS		100
#define PAUSE_MAX_MS		1000
#define REPEAT_LOG_MS		60000
#define JOIN_ATTEMPTS_MAX	5		/* without --exec */
#define RETRY_PAUSE_MAX_MS	30000
#define CATCH_UP_SECONDS	600

/* How long a member of this name at another address must be unreachable before we replace it. */
#define NAMESAKE_GRACE_MS	30000

/* State of the loop. */
typedef struct Progress
{
	UpFacts		facts;
	Observation seen;
	int64		deadline;		/* monotonic_ms() at which waiting ends; 0 = never */
	int64		namesake_missing_since; /* 0 = it is not missing */
	bool		is_running;		/* the server or witness has been started */
	int			failed_joins;
	int			pause_ms;
} Progress;

static void
append_answers(PQExpBuffer text, const Up *up, const Observation *seen)
{
	for (int i = 0; i < up->count; i++)
		if (i != up->self_index)
			appendPQExpBuffer(text, "\n  %s: %s", up->nodes[i].address, seen->details[i]);
}

/* Describe how to create the cluster from a backup, with this node as its first member. */
static void
append_restore_advice(PQExpBuffer text, const Up *up)
{
	const char *directory = shell_quote_word(up->setup.server.directory);
	const char *user = up->setup.superuser != NULL ?
		psprintf(" -U %s", shell_quote_word(up->setup.superuser)) : "";

	/* advice: up-restore */
	appendPQExpBuffer(text, "\n  If the data was lost, restore a base backup into the data directory of this "
					  "host only. Then run \"pg_quorum restore -D %s --name=%s --address=%s -p %d%s "
					  "--yes\" and \"pg_quorum rotate -D %s --secret-file=%s --yes\". "
					  "Commits that are not in the backup or the WAL archive are lost.",
					  directory, up->setup.name, shell_quote_word(up->self.address),
					  up->self.pg_port, user, directory, shell_quote_word(up->secret_file));
}

/* Describe what the command waits for, and what the operator can do about it. */
static void
describe_wait(PQExpBuffer text, const Up *up, const Observation *seen, UpAction action)
{
	if (action == UP_WAIT_FOR_ADDRESS)
		appendPQExpBuffer(text, "waiting until this member's address %s reaches this process: %s", up->self.address,
						  seen->own_answer.kind != ANSWER_NONE ? "another process responds there" : seen->own_detail);
	else if (action == UP_WAIT_FOR_NAMESAKE)
		appendPQExpBuffer(text, "waiting because a member named \"%s\" is already running, or has "
								"only just stopped\n  If that member is a different server, choose "
								"another name for this one with --name.", up->setup.name);
	else if (action == UP_WAIT_FOR_FIRST)
		appendPQExpBuffer(text, "no member has data yet: waiting for %s to create the cluster",
						  up->nodes[0].address);
	else if (action == UP_WAIT_FOR_PERMISSION)
	{
		appendPQExpBuffer(text, "no member has data, but no cluster is created because --create-before is %s: waiting",
						  up->create_before != 0 ? "in the past" : "not set");
		if (!up->self.is_witness)
			append_restore_advice(text, up);
		appendPQExpBufferStr(text, "\n  To create an empty cluster, set --create-before to a time in the future.");
	}
	else if (action == UP_WAIT_FOR_ANSWERS)
	{
		appendPQExpBufferStr(text, "waiting for a leader, or for all members to report that they have no data yet");
		append_answers(text, up, seen);
	}
	else if (seen->has_leader)
		appendPQExpBufferStr(text, "waiting until the database servers have joined the cluster");
	else if (seen->must_start_over)
		appendPQExpBufferStr(text, "waiting, but no leader can be elected: no remaining member has ever "
							 "accepted clients\n  To start over, stop this command and the server on every host, move the "
							 "contents of the data directories elsewhere, and run the command again.");
	else
	{
		appendPQExpBufferStr(text, "waiting for the existing cluster to elect a leader");
		append_answers(text, up, seen);
		if (seen->leader_error[0] != '\0')
			appendPQExpBuffer(text, "\n  %s\n  If this error persists, check --secret-file and --allow. If the "
							  "members have your own certificates, declare ssl_cert_file and ssl_key_file with --set.",
							  seen->leader_error);

		/* advice: up-force */
		if (seen->force_member[0] != '\0')
			appendPQExpBuffer(text, "\n  Too many voters have lost their data to elect a leader. Unless their volumes can be "
							  "attached again, run \"pg_quorum %s\" on the host of %s. Commits that %s has not received are lost.",
							  seen->force_command, seen->force_member, seen->force_member);
		else
			appendPQExpBufferStr(text, "\n  If this persists, the subcommand status shows the reason on the host of a "
								 "running member.");
	}
}

/* Print the reason for waiting if it has changed, or was printed long ago. */
static void
report_wait(const Up *up, const Observation *seen, UpAction action)
{
	static PQExpBuffer printed = NULL;
	static int64 printed_at;
	PQExpBuffer text = createPQExpBuffer();

	describe_wait(text, up, seen, action);
	if (printed == NULL || strcmp(printed->data, text->data) != 0 ||
		monotonic_ms() - printed_at >= REPEAT_LOG_MS)
	{
		puts(text->data);
		printed_at = monotonic_ms();
	}
	destroyPQExpBuffer(printed);
	printed = text;
}

/*
 * Classify the member that has this node's name.  If it has our address, which leads to us, it is
 * lost.  At another address it may only be restarting.
 */
static Namesake
classify_namesake(Progress *progress)
{
	const Observation *seen = &progress->seen;

	if (!seen->has_leader || !seen->name_is_member || seen->name_is_reachable)
	{
		progress->namesake_missing_since = 0;
		return seen->name_is_member ? NAMESAKE_RUNNING : NAMESAKE_NONE;
	}
	if (progress->namesake_missing_since == 0)
		progress->namesake_missing_since = monotonic_ms();
	return seen->name_has_own_address ||
		monotonic_ms() - progress->namesake_missing_since >= NAMESAKE_GRACE_MS ?
		NAMESAKE_LOST : NAMESAKE_RUNNING;
}

/* Answer the other nodes, ask them, and return the next action. */
static UpAction
observe_and_decide(const Up *up, Progress *progress)
{
	UpFacts    *facts = &progress->facts;
	Observation *seen = &progress->seen;
	int			error = progress->is_running ||
		up_responder_start(up, facts->directory == DIRECTORY_EMPTY) ? 0 : errno;

	up_observe(up, seen);
	if (error != 0)
		snprintf(seen->own_detail, UP_DETAIL_SIZE, "could not listen on the quorum port: %s", strerror(error));
	memcpy(facts->previous, facts->answers, sizeof(facts->previous));
	memcpy(facts->answers, seen->answers, sizeof(facts->answers));
	facts->count = up->count;
	facts->address_is_own = progress->is_running || up_responder_gave(&seen->own_answer);
	facts->is_first = up->self_index == 0;
	facts->may_create = time(NULL) < up->create_before;
	facts->namesake = classify_namesake(progress);

	/* With a single server, a witness would only add a way to lose the majority. */
	facts->has_leader = seen->has_leader && (!up->self.is_witness || seen->data_voters >= 2);
	return up_decide(facts);
}

/* Callback of the join, when the copy has been configured. */
static bool
start_copied_server(const void *arg)
{
	const Up   *up = arg;

	if (!up_server_is_started(up) && !up_try_settings(up, &up->setup.extra, NULL))
		return false;
	up_record_declaration(up);
	return up_start_server(up);
}

/* Run "pg_quorum join" or "pg_quorum replace", and return its exit code. */
static int
join_as_server(const Up *up, bool replace, bool is_running)
{
	static Join join;
	const Setup *setup = &up->setup;

	up_directory_remove_partial_copy(up);
	join.clone.server = setup->server;
	join.clone.name = setup->name;
	join.clone.host = up->self.host;
	join.clone.pg_port = up->self.pg_port;
	join.clone.extra = setup->extra;
	join.clone.wal_directory = up->wal_directory;

	/* The WAL of a lost member may have outlived its data directory.  Have it set aside. */
	join.overwrite = replace && up->wal_directory != NULL && up_directory_is_empty(up);
	join.quorum_port = up->self.quorum_port;
	join.kind = up->self_index >= 0 ? "voter" : NULL;
	join.delayed = atoi(setup_given_value(setup, "quorum.replay_delay", "0")) > 0;
	join.replaces = replace ? setup->name : NULL;
	join.wait_seconds = CATCH_UP_SECONDS;
	join.network_count = setup->network_count;
	memcpy(join.networks, setup->networks, sizeof(setup->networks));
	join.keeps_configuration = is_running;
	join.start_server = start_copied_server;
	join.start_server_arg = up;
	return join_with_token(&join, up_make_token(up));
}

/* Make one attempt to join, in a child process.  Returns true on success. */
static bool
try_to_join(const Up *up, bool replace, bool is_running)
{
	pid_t		pid = fork_tied_child(NULL, SIGTERM);
	int			code;

	if (pid != 0)
		return up_wait_for_child(pid);

	/* No question may be asked: a member that is running is never removed. */
	(void) dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO);
	up_directory_remove_leftovers(up);
	if (up->self.is_witness)
		code = up_witness_join(up, replace) ? EXIT_FINE : EXIT_DEGRADED;
	else
		code = join_as_server(up, replace, is_running);
	exit(code);
}

/* Pause before the next round.  Returns false if the time for waiting is over. */
static bool
pause_between_rounds(const Up *up, Progress *progress)
{
	if (progress->deadline != 0 && monotonic_ms() >= progress->deadline)
		return refuse("gave up waiting for the other hosts after %d seconds",
					  "Run the command on all hosts at the same time, or increase --wait.",
					  up->wait_seconds);
	up_sleep(progress->pause_ms);
	progress->pause_ms = Min(progress->pause_ms + FIRST_PAUSE_MS / 4, PAUSE_MAX_MS);
	return true;
}

/* Without --exec, wait until a new cluster accepts clients.  Returns the exit code. */
static int
wait_until_formed(const Up *up, Progress *progress)
{
	if (up->exec || !exists_in_directory(up->setup.server.directory, PGQ_FORMING_MARKER_FILE))
		return EXIT_FINE;
	printf("waiting until all listed members have joined as voters\n");
	while (exists_in_directory(up->setup.server.directory, PGQ_FORMING_MARKER_FILE) &&
		   !interrupted())
	{
		progress->pause_ms = FIRST_PAUSE_MS;
		if (!pause_between_rounds(up, progress))
			return EXIT_NO_LEADER;
	}
	return interrupted() ? EXIT_INTERRUPTED : EXIT_FINE;
}

/*
 * Update the state of the directory, and start a server that may already have a vote.  Returns
 * false, after logging an error, if this node cannot become a member.
 */
static bool
inspect_directory(const Up *up, Progress *progress)
{
	char	   *name;
	DirectoryState state = up_directory_classify(up, &name);

	if (state == DIRECTORY_FOREIGN)
		return up_directory_report_foreign(up);
	if (state == DIRECTORY_INVITED && !up_start_server(up))
		return false;

	/* Once this process has tried to join, it knows that a cluster exists. */
	progress->facts.directory =
		state == DIRECTORY_EMPTY && progress->failed_joins > 0 ? DIRECTORY_COPY_BEGUN : state;
	progress->is_running = up_server_is_started(up);
	return true;
}

/*
 * Leave the directory and the quorum port to an operator who restores a backup.  Returns EXIT_FINE
 * when the directory is empty again, or holds a member that this command can take over.  We keep
 * answering health checks, because the end of a container would also end the restore.
 */
static int
wait_for_restore(const Up *up, Progress *progress)
{
	const char *directory = up->setup.server.directory;
	char	   *name;

	up_responder_stop();
	printf("the data directory is no longer empty: waiting until \"pg_quorum restore\" has finished%s\n",
		   up->exec ? ", and its server has been stopped with \"pg_ctl stop\"" : "");
	while (!up_directory_is_empty(up) &&
		   (exists_in_directory(directory, RESTORE_MARKER_FILE) ||
			(up->exec && up_server_is_running(up)) ||
			up_directory_classify(up, &name) != DIRECTORY_MEMBER))
	{
		if (interrupted() || !pause_between_rounds(up, progress))
			return interrupted() ? EXIT_INTERRUPTED : EXIT_NO_LEADER;
	}
	return EXIT_FINE;
}

/* Pause, and wait for a restore that has begun meanwhile.  Returns the exit code. */
static int
wait_for_next_round(const Up *up, Progress *progress)
{
	bool		changed;
	int			code;

	if (!pause_between_rounds(up, progress))
		return EXIT_NO_LEADER;
	if (up->self.is_witness || progress->facts.directory != DIRECTORY_EMPTY ||
		up_directory_is_empty(up))
		return EXIT_FINE;
	code = wait_for_restore(up, progress);
	if (code != EXIT_FINE || up_directory_is_empty(up))
		return code;
	progress->facts.directory = DIRECTORY_MEMBER;
	return up_apply_declaration(up, &changed) && up_start_server(up) ? EXIT_FINE : EXIT_DEGRADED;
}

/* Repeat the decision until this node is a member.  Returns the exit code. */
static int
become_member(const Up *up, Progress *progress)
{
	while (!interrupted() && progress->facts.directory != DIRECTORY_MEMBER)
	{
		UpAction	action = observe_and_decide(up, progress);

		if (interrupted() || action == UP_ASK_AGAIN)
			continue;
		if (action == UP_CREATE && up->secret_is_guessable)
			return refuse_usage("up", "cannot create a cluster with the secret in \"%s\"", NULL,
								up->secret_file);
		if (action == UP_CREATE)
		{
			up_responder_stop();
			return up_create_cluster(up) && up_start_server(up) ? EXIT_FINE : EXIT_DEGRADED;
		}
		if (action == UP_JOIN || action == UP_REPLACE)
		{
			up_responder_stop();
			if (try_to_join(up, action == UP_REPLACE, progress->is_running))
				return EXIT_FINE;
			if (++progress->failed_joins == JOIN_ATTEMPTS_MAX && !up->exec)
				return EXIT_DEGRADED;
			up_sleep(Min(progress->failed_joins, RETRY_PAUSE_MAX_MS / 1000) * 1000);
		}
		else
		{
			int			code;

			report_wait(up, &progress->seen, action);
			code = wait_for_next_round(up, progress);
			if (code != EXIT_FINE)
				return code;
			if (!progress->is_running)
				continue;
		}
		if (!inspect_directory(up, progress))
			return EXIT_DEGRADED;
	}
	return interrupted() ? EXIT_INTERRUPTED : EXIT_FINE;
}

static int64
wait_deadline(const Up *up)
{
	return up->wait_seconds != 0 ? monotonic_ms() + up->wait_seconds * INT64CONST(1000) : 0;
}

/* Make a node a member that is none yet, and start it.  Returns the exit code. */
static int
bring_up_new_member(const Up *up)
{
	static Progress progress = {.pause_ms = FIRST_PAUSE_MS};
	int			code;

	progress.deadline = wait_deadline(up);
	if (!inspect_directory(up, &progress))
		return EXIT_DEGRADED;
	if (!progress.is_running)
		up_http_start(up);
	code = become_member(up, &progress);
	up_responder_stop();
	up_http_stop();
	progress.deadline = wait_deadline(up);
	return code == EXIT_FINE ? wait_until_formed(up, &progress) : code;
}

/*
 * Return true if the member has been removed from its cluster.  A member that was down at the time
 * does not know, so we ask the leader if it answers promptly.
 */
static bool
is_removed(const Up *up, const char *name)
{
	static Observation seen;
	UpFacts		facts = {.directory = DIRECTORY_MEMBER};

	if (name == NULL || strcmp(name, "-") == 0)
		return name != NULL;
	if (up->secret != NULL)
		up_observe_leader_briefly(up, name, &seen);
	facts.has_leader = seen.has_leader;
	facts.namesake = seen.name_is_member ? NAMESAKE_RUNNING : NAMESAKE_NONE;
	return up_decide(&facts) == UP_REFUSE_REMOVED;
}

/*
 * Warn if the member does not use the declared secret, which its successor would need.  If its
 * address differs too, it belongs to another cluster: log an error and return false.
 */
static bool
check_declared_secret(const Up *up)
{
	if (up->secret == NULL)
		pg_log_warning("the secret file \"%s\" is missing or unusable", up->secret_file);
	else if (!declared_secret_differs(up->setup.server.directory, up->secret))
		return true;
	else if (up_directory_has_own_address(up))
		pg_log_warning("the cluster does not use the secret in \"%s\"", up->secret_file);
	else
		return refuse("directory \"%s\" belongs to a member of another cluster",
					  "Its secret and its address differ from the declared ones. Attach the right "
					  "volume, or move the data directory elsewhere.", up->setup.server.directory);
	pg_log_warning_detail("With this secret file, a member that loses its data could not join the cluster again.");
	pg_log_warning_hint("Restore the previous secret file, or make the cluster use the new one "
						"with \"%s rotate --secret-file\".",
						progname);
	return true;
}

/* Apply the declaration to a member and start it.  Returns the exit code, and sets *changed. */
static int
bring_up_member(const Up *up, const char *name, bool *changed)
{
	static Progress progress;

	if (is_removed(up, name))
		return refuse_exit("the member in \"%s\" has been removed from its cluster",
						   "To add this host again, stop its server, and move the data directory "
						   "elsewhere or delete its volume.",
						   up->setup.server.directory);
	if (up->self.is_witness)
		*changed = up_witness_configure(up);
	else if (!check_declared_secret(up) || !up_apply_declaration(up, changed))
		return EXIT_DEGRADED;
	if (up->exec)
		return up_exec_server(up);
	*changed |= !up_server_is_running(up);
	if (!up_start_server(up))
		return EXIT_DEGRADED;
	progress.deadline = wait_deadline(up);
	return wait_until_formed(up, &progress);
}

/*
 * Bring this node up as declared.  Returns the exit code; with --exec, only on failure.
 */
int
up_run(const Up *up)
{
	char	   *name = NULL;
	bool		changed = true;
	DirectoryState state;
	int			code;

	if (!up_discard_unfinished_creation(up))
		return EXIT_DEGRADED;
	if (up->exec && up_server_is_running(up))
		return refuse_exit("a server is already running in data directory \"%s\"", "Stop the server, or omit --exec.",
						   up->setup.server.directory);
	state = up_directory_classify(up, &name);
	if (state == DIRECTORY_FOREIGN && up_directory_is_moved_member(up))
	{
		/* advice: up-rejoin */
		pg_log_warning("the data directory has been copied or moved, so this member does not vote");
		pg_log_warning_hint("When the server has started, run \"pg_quorum rejoin -D %s\".",
							shell_quote_word(up->setup.server.directory));
		state = DIRECTORY_MEMBER;
	}
	if (up_decide(&(UpFacts) {.directory = state}) == UP_REFUSE_FOREIGN)
	{
		(void) up_directory_report_foreign(up);
		return EXIT_DEGRADED;
	}
	up_directory_prepare_start(up);
	if (up->self.is_witness && up->secret != NULL && state == DIRECTORY_MEMBER)
	{
		pg_log_warning("the host of this witness still has the cluster secret, in \"%s\"", up->secret_file);
		pg_log_warning_hint("Remove that file. A witness that has joined needs only its own key.");
	}

	/* Without the secret a join cannot be completed, but the leader continues it. */
	if (state == DIRECTORY_MEMBER || (state == DIRECTORY_INVITED && up->secret == NULL))
		code = bring_up_member(up, name, &changed);
	else if (up->secret == NULL)
		code = refuse_usage("up", "the secret file \"%s\" is missing or unusable",
							"Every host of a cluster needs the same secret file.", up->secret_file);
	else
		code = up->exec ? up_exec_when_ready(up, bring_up_new_member) : bring_up_new_member(up);
	if (code != EXIT_FINE || up->exec)
		return code;
	if (!up->self.is_witness)
		changed |= systemd_enable_restart(&up->setup.server);
	puts(changed ? "changed" : "unchanged");
	return EXIT_FINE;
}
