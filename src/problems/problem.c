/*
 * problem.c
 *	  The severity, text and advice of each kind of problem.
 *
 * "pg_quorum status", "pg_quorum check", quorum.check(), quorum.problems, the status page and the
 * server log all take them from this table.  classify.c decides which problems exist.
 *
 * The code that finds a problem of a member sets its kind and its text together, in a QuorumReason.
 * Both reach the other members and the command, which decide by the kind alone.
 *
 * A test must run each command as it is printed; see test/lint/advice.pl.  Advice that can lose or
 * replace data says so, and belongs only to kinds for which no milder remedy exists.
 */
#include "problem.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/quorum_members.h"
#include "reason_texts.h"

#define OWN_REASON		"{member}: {detail}"
#define CLONE_ADVICE	"replace all of its data with a copy of a sound member. Run on its host:"
#define SILENT_LEADER	"{member} is the leader, but does not answer queries from this host: {detail}"
#define RESTART_ADVICE	"If it does not answer on its own host either, restart it: kill its postmaster with SIGKILL, and start the server."

/* A failed test of something that a failover or a rejoin needs.  The cause follows "words". */
/* advice: failed-probe */
#define PROBE_FAILURE(name, severity, words) \
	{name, severity, .text = OWN_REASON, .reason = words, .from_probe = true, \
	.advice = "Correct the cause. For details, and to repeat the test, run:", .command = "pg_quorum check"}

/* The leader's estimate that the loss of a voter would stop commits for a long time (rule Q12). */
#define BACKLOG(name, words, remedy) \
	{name, PGQ_WARNING, .text = OWN_REASON, .reason = (words), .advice = (remedy), \
	.from_backlog = true}

const PgqProblemType pgq_problem_types[PGQ_PROBLEM_KIND_COUNT] = {
	[PGQ_PROBLEM_OUTDATED] = {"outdated", PGQ_FAILURE, .reason = PGQ_OUTDATED_TEXT,
		.text = "{member} " PGQ_OUTDATED_TEXT " to work with this one",
		.advice = "If the other members run this release or the previous one, upgrade it, and restart it on its host. "
		"Otherwise see \"Upgrading an older cluster\" in the manual."},
	[PGQ_PROBLEM_UNREACHABLE] = {"unreachable", PGQ_FAILURE, .text = "{member} is unreachable{, and detail}",
		.reason = PGQ_NOT_HEARD_TEXT,
		.advice = "Start the member's server, or repair the network between the members."},
	[PGQ_PROBLEM_CUT_OFF] = {"cut_off", PGQ_FAILURE, .text = "{member} is unreachable{, and detail}",
		.advice = "The member is running, but cut off from the leader. Check the network and its quorum port."},
	[PGQ_PROBLEM_STATE_UNREADABLE] = {"state_unreadable", PGQ_FAILURE, .text = "{member} cannot read its state file",
		.advice = "Its server log shows the cause. If the file is damaged or lost, replace all of the member's data with a copy of the leader's: "
		"stop the server, save the output of \"pg_quorum token\" in the file \"token\" on its host, and run there:",
		.command = "pg_quorum replace {member} {argument} --overwrite @token", .on_member = true},
	[PGQ_PROBLEM_PORT_CLOSED] = {"port_closed", PGQ_FAILURE, .text = "{member} refuses connections",
		.advice = "This is normal during a restart, rewind or clone. Otherwise, check its server log, and start the server."},
	[PGQ_PROBLEM_CATALOG_DAMAGE] = {"catalog_damage", PGQ_FAILURE, .text = "{member} cannot read its catalogs: {detail}",
		.advice = "Its files are damaged. If you cannot restore the file, " CLONE_ADVICE,
		.command = "pg_quorum " PGQ_RECLONE_COMMAND, .on_member = true},
	[PGQ_PROBLEM_SESSION_ERROR] = {"session_error", PGQ_FAILURE, .text = "{member} rejects our session: {detail}",
		.advice = "Its server log shows the cause."},
	[PGQ_PROBLEM_LEADER_SILENT] = {"leader_silent", PGQ_FAILURE,
		.text = SILENT_LEADER,
		.advice = "If clients get no answer either, switch over to another member:",
		.command = "pg_quorum switchover"},
	[PGQ_PROBLEM_NEEDED_LEADER_SILENT] = {"needed_leader_silent", PGQ_FAILURE, .text = SILENT_LEADER,
		.advice = "The other members could not commit without it. " RESTART_ADVICE},
	[PGQ_PROBLEM_MEMBER_SILENT] = {"member_silent", PGQ_FAILURE,
		.text = "{member} is running, but does not answer queries from this host: {detail}",
		.advice = RESTART_ADVICE},
	[PGQ_PROBLEM_UNELECTABLE] = {"unelectable", PGQ_FAILURE,
		.text = "{member} cannot become the leader{: detail}"},
	[PGQ_PROBLEM_NO_WAL] = {"no_wal", PGQ_FAILURE, .text = "{member} receives no WAL{: detail}",
		.advice = "Its server log shows the cause."},

	[PGQ_PROBLEM_OTHER] = {"other", PGQ_FAILURE, .text = OWN_REASON},
	[PGQ_PROBLEM_REPLAY_STALLED] = {"replay_stalled", PGQ_FAILURE, .text = "{member} {detail}",
		.reason = PGQ_REPLAY_STALLED_TEXT,
		.advice = "If a session blocks replay, quorum.check() on that member names it. Otherwise check the member's server log and disk."},
	[PGQ_PROBLEM_SLOW_FAILOVER] = BACKLOG("slow_failover", PGQ_SLOW_FAILOVER_TEXT,
		"Reduce the write load, or give the standbys more memory or faster disks."),
	[PGQ_PROBLEM_STALLED_FAILOVER] = BACKLOG("stalled_failover", PGQ_STALLED_FAILOVER_TEXT,
		"Let that standby continue its replay. There, quorum.check() reports a pause or the blocking session."),
	[PGQ_PROBLEM_SLOW_RECEIVER] = BACKLOG("slow_receiver", PGQ_SLOW_RECEIVER_TEXT,
		"Check the network link and the disk of that standby, or reduce the write load. Stop no other voter until it has caught up."),
	[PGQ_PROBLEM_STARTING] = {"starting", PGQ_WARNING, .text = OWN_REASON, .reason = PGQ_STARTING_TEXT,
		.advice = "Wait for its recovery before you stop another member."},
	[PGQ_PROBLEM_ARCHIVE] = {"archive", PGQ_FAILURE, .text = OWN_REASON, .reason = PGQ_ARCHIVE_TEXT,
		.advice = "Repair or speed up archiving. The member's server log shows why the archive command fails."},
	[PGQ_PROBLEM_DUPLICATE_ID] = {"duplicate_id", PGQ_FAILURE, .text = OWN_REASON,
		.reason = PGQ_DUPLICATE_ID_TEXT},
	[PGQ_PROBLEM_DISK_FULL] = {"disk_full", PGQ_FAILURE, .text = OWN_REASON, .reason = QUORUM_FULL_TEXT,
		.advice = "Free disk space on the host of {member}."},
	[PGQ_PROBLEM_DAMAGE] = {"damage", PGQ_FAILURE, .text = OWN_REASON, .reason = QUORUM_DAMAGE_TEXT,
		.advice = "If a file is missing, restore it. Otherwise, once another member leads, " CLONE_ADVICE,
		.command = "pg_quorum " PGQ_RECLONE_COMMAND, .on_member = true},
	[PGQ_PROBLEM_PAGES_AHEAD] = {"pages_ahead", PGQ_FAILURE, .text = OWN_REASON,
		.reason = PGQ_PAGES_AHEAD_TEXT,
		.advice = "Start an undamaged voter, which then takes over. If there is none, see \"Voters have lost WAL\" in the manual."},
	[PGQ_PROBLEM_KEPT_COMMITS] = {"kept_commits", PGQ_FAILURE, .text = "{member} {detail}",
		.reason = PGQ_KEPT_COMMITS_TEXT,
		.advice = "Another member has lost them. To keep them instead of the leader's later commits, stop the other servers, and run \"pg_quorum force\" for this member. "
		"To give them up, first copy the rows that you need, and then " CLONE_ADVICE,
		.command = "pg_quorum " PGQ_RECLONE_COMMAND, .on_member = true},
	[PGQ_PROBLEM_COLLATION] = {"collation", PGQ_FAILURE, .text = OWN_REASON, .reason = QUORUM_COLLATION_TEXT,
		.advice = "Install the matching library, or rebuild the indexes. For the steps, run:",
		.command = "pg_quorum check"},
	[PGQ_PROBLEM_LIMIT] = {"limit", PGQ_FAILURE, .text = OWN_REASON, .reason = QUORUM_LIMIT_TEXT},
	[PGQ_PROBLEM_UNFOLLOWABLE] = {"unfollowable", PGQ_FAILURE, .text = OWN_REASON,
		.reason = PGQ_UNFOLLOWABLE_TEXT},
	[PGQ_PROBLEM_LOST_SLOT] = {"lost_slot", PGQ_FAILURE, .text = OWN_REASON, .reason = PGQ_LOST_SLOT_TEXT,
		.advice = "Create the slot again and resynchronize its consumer, or run on that member:",
		.command = "SELECT quorum.forget_lost_slot('NAME')", .is_sql = true},
	[PGQ_PROBLEM_NO_WORKER_SLOT_BY_OPTION] = {"no_worker_slot_by_option", PGQ_WARNING, .text = OWN_REASON,
		.reason = PGQ_NO_WORKER_SLOT_TEXT PGQ_ON_COMMAND_LINE_TEXT,
		.advice = "On the command line of each server, raise the setting to 8 more than the server needs without pg_quorum. "
		"Then stop and start the servers one at a time, the leader last."},
	[PGQ_PROBLEM_NO_WORKER_SLOT] = {"no_worker_slot", PGQ_WARNING, .text = OWN_REASON,
		.reason = PGQ_NO_WORKER_SLOT_TEXT,
		.advice = "Raise the setting to 8 more than the server needs without pg_quorum. A rolling restart needs a slot too, "
		"so restart the servers yourself, the leader last, after this command:",
		.command = "pg_quorum settings max_worker_processes=NUMBER --no-restart"},
	[PGQ_PROBLEM_OWN_FAULT] = {"own_fault", PGQ_FAILURE, .text = OWN_REASON},
	[PGQ_PROBLEM_ADDRESS_MISMATCH] = {"address_mismatch", PGQ_NOTE, .text = OWN_REASON,
		.reason = PGQ_ADDRESS_MISMATCH_TEXT},
	[PGQ_PROBLEM_ARCHIVE_READ] = {"archive_read", PGQ_NOTE, .text = "{member} {detail}", .reason = PGQ_ARCHIVE_READ_TEXT},
	[PGQ_PROBLEM_CANNOT_FOLLOW] = PROBE_FAILURE("cannot_follow", PGQ_FAILURE, "could not follow the next leader"),
	[PGQ_PROBLEM_CANNOT_RESTART] = PROBE_FAILURE("cannot_restart", PGQ_FAILURE, "could not be restarted"),
	[PGQ_PROBLEM_CANNOT_APPLY] = PROBE_FAILURE("cannot_apply", PGQ_FAILURE, "cannot apply a setting"),
	[PGQ_PROBLEM_CANNOT_REWIND] = PROBE_FAILURE("cannot_rewind", PGQ_WARNING, "could not be rewound"),
	[PGQ_PROBLEM_CANNOT_CLONE] = PROBE_FAILURE("cannot_clone", PGQ_WARNING, "could not be cloned"),
	[PGQ_PROBLEM_NO_CLONE_SOURCE] = PROBE_FAILURE("no_clone_source", PGQ_FAILURE, "no member could be cloned from it"),
	[PGQ_PROBLEM_UNTESTED] = PROBE_FAILURE("untested", PGQ_WARNING, "has not yet tested its connections to a new or moved voter"),
	[PGQ_PROBLEM_HANDED_OVER] = {"handed_over", PGQ_WARNING, .text = "{member} " PGQ_HANDED_OVER_TEXT,
		.reason = PGQ_HANDED_OVER_TEXT,
		.advice = "This is normal for a few seconds after a switchover. Wait before you stop another member."},
	[PGQ_PROBLEM_AWAITS_SECOND_VOTER] = {"awaits_second_voter", PGQ_FAILURE, .text = OWN_REASON,
		.advice = "Join a standby. To accept commits that only one server has instead, run on the host of {member}:",
		.command = "pg_quorum upgrade --single-server", .on_member = true},

	[PGQ_PROBLEM_PAUSED] = {"paused", PGQ_WARNING, .text = "automatic failover is paused until {detail}",
		.reason = QUORUM_PAUSED_TEXT, .advice = "To end the pause, run:", .command = "pg_quorum resume"},
	[PGQ_PROBLEM_ONE_VOTER] = {"one_voter", PGQ_WARNING, .text = "no failover is possible with one voter: add two"},
	[PGQ_PROBLEM_TWO_VOTERS] = {"two_voters", PGQ_WARNING,
		.text = "no failover is possible with two voters: add a third voter or a witness"},
	[PGQ_PROBLEM_NO_SPARE_VOTER] = {"no_spare_voter", PGQ_FAILURE,
		.text = "if one more of the {detail} reachable voters fails, the cluster stops accepting writes",
		.advice = "Start the missing voters, or repair the network between them."},
	[PGQ_PROBLEM_NO_SUCCESSOR] = {"no_successor", PGQ_FAILURE, .text = "if {member} fails, no other member can become the leader",
		.advice = "Correct the problems of the other voters, or repair the network between them."},
	[PGQ_PROBLEM_DEGRADED_SUCCESSOR] = {"degraded_successor", PGQ_WARNING, .text = "if {member} fails, {detail}",
		.advice = "For details, run:", .command = "pg_quorum check"},
	[PGQ_PROBLEM_FATAL_ZONE] = {"fatal_zone", PGQ_WARNING, .text = "the loss of zone \"{detail}\" would stop the cluster now",
		.advice = "Start the missing members of the other zones, or add a member or a witness there."},
	[PGQ_PROBLEM_MANUAL_FAILOVER] = {"manual_failover", PGQ_NOTE, .text = "automatic failover is off",
		.advice = "If the leader fails, no other member takes over until an operator asks for it."},
	[PGQ_PROBLEM_OTHER_RELEASE] = {"other_release", PGQ_NOTE,
		.text = "another release than that of this command runs on {detail}",
		.advice = "Install the same release on all hosts, and restart the members and witnesses that do not run it."},
	[PGQ_PROBLEM_STANDBY_CLUSTER] = {"standby_cluster", PGQ_NOTE,
		.text = "this cluster is read-only because of a major upgrade",
		.reason = PGQ_STANDBY_CLUSTER_TEXT,
		.advice = "If all servers of the other cluster are permanently lost, give up its commits. Run on the host of {member}:",
		.command = "pg_quorum upgrade --lost", .on_member = true},
	[PGQ_PROBLEM_REPLAY_PAUSED] = {"replay_paused", PGQ_NOTE, .text = "WAL replay is paused on {member}",
		.advice = "Its data are falling behind. To continue, run on {member}:",
		.command = "SELECT pg_wal_replay_resume()", .is_sql = true},

	[PGQ_PROBLEM_REMOVED] = {"removed", PGQ_FAILURE, .text = "{member} " PGQ_REMOVED_TEXT,
		.reason = "*" PGQ_REMOVED_TEXT,
		.advice = "Query one of the remaining members. Stop this server, or join it to the cluster again."},
	[PGQ_PROBLEM_AWAITS_FAILOVER] = {"awaits_failover", PGQ_FAILURE, .text = "{detail}",
		.reason = QUORUM_MANUAL_TEXT,
		.advice = "To elect another leader, run:", .command = "pg_quorum failover"},
	[PGQ_PROBLEM_TOO_FEW_VOTERS] = {"too_few_voters", PGQ_FAILURE, .text = "{detail}",
		.reason = "*" PGQ_TOO_FEW_VOTERS_TEXT},
	[PGQ_PROBLEM_NONE_IN_SYNC] = {"none_in_sync", PGQ_FAILURE,
		.text = "no reachable member can become the leader, because they may lack commits that {member} has acknowledged",
		.advice = "Start {member}. If it is permanently lost, see \"Disaster recovery\" in the manual."},
	[PGQ_PROBLEM_NO_LEADER] = {"no_leader", PGQ_FAILURE, .text = "{detail}"},
	[PGQ_PROBLEM_ISOLATED] = {"isolated", PGQ_FAILURE,
		.text = "{member} may be cut off: the voters that it cannot reach could have a leader",
		.advice = "Run \"pg_quorum status -D DIRECTORY\" on their hosts. If these are down and will not return, see \"Disaster recovery\" in the manual."},
	[PGQ_PROBLEM_MAJORITY_LOST] = {"majority_lost", PGQ_FAILURE,
		.text = "if the unreachable voters are permanently lost, {member} can be forced to become the leader; {detail}",
		.advice = "Run on the host of {member}:",
		.command = "pg_quorum force {member}", .on_member = true},
	[PGQ_PROBLEM_WAL_LOST] = {"wal_lost", PGQ_FAILURE, .reason = "*" PGQ_WAL_LOST_TEXT,
		.text = "if no other voter can be started, {member} can be forced to become the leader; {detail}",
		.advice = "Run on the host of {member}:",
		.command = "pg_quorum force {member}", .on_member = true},
	[PGQ_PROBLEM_SITE_LOST] = {"site_lost", PGQ_FAILURE, .text = "{detail}",
		.advice = "Commits that have not reached that site will be lost. Run on the host of {member}:",
		.command = "pg_quorum takeover --site={argument}", .on_member = true},
	[PGQ_PROBLEM_NO_BEST_COPY] = {"no_best_copy", PGQ_FAILURE,
		.text = "if no other voter can be started, you must choose a leader, but none of the following is known to have the best copy",
		.advice = "See \"Disaster recovery\" in the manual. On the host of the member that you choose, run \"pg_quorum force NAME -D DIRECTORY\"."},
	[PGQ_PROBLEM_COPY] = {"copy", PGQ_FAILURE, .text = "{member} {detail}"},
};

/* Append up to "length" bytes of text to a string, as far as they fit. */
static void
append(char *buffer, size_t size, const char *text, size_t length)
{
	size_t		used = strlen(buffer);

	(void) snprintf(buffer + used, size - used, "%.*s", (int) length, text);
}

/*
 * Fill in the placeholders of a text of the table.  What precedes the name of a placeholder within
 * its braces is omitted if the value is NULL.
 */
static void
expand(const char *text, const PgqProblem *problem, const char *detail, char *buffer, size_t size)
{
	buffer[0] = '\0';
	for (const char *open; (open = strchr(text, '{')) != NULL; text = strchr(open, '}') + 1)
	{
		const char *name = strchr(open, '}');
		const char *value;

		while (name[-1] != '{' && name[-1] != ' ')
			name--;
		value = name[0] == 'm' ? problem->member : name[0] == 'd' ? detail : problem->argument;
		append(buffer, size, text, (size_t) (open - text));
		if (value == NULL)
			continue;
		append(buffer, size, open + 1, (size_t) (name - open - 1));
		append(buffer, size, value, strlen(value));
	}
	append(buffer, size, text, strlen(text));
}

/*
 * Fill in a problem.  "member" and "detail" may be NULL; "member" is not copied.
 */
void
pgq_problem_init(PgqProblem *problem, PgqProblemKind kind, const char *member,
				 const char *detail)
{
	problem->kind = kind;
	problem->type = &pgq_problem_types[kind];
	problem->member = member;
	problem->argument[0] = '\0';
	expand(problem->type->text, problem, detail, problem->text, sizeof(problem->text));
}

/* Set the kind and the text of a reason.  No argument may point into it. */
void
pgq_reason_set(QuorumReason *reason, PgqProblemKind kind, const char *format,...)
{
	va_list		arguments;

	reason->kind = (uint8_t) kind;
	reason->member = QUORUM_NO_NODE;
	va_start(arguments, format);
	(void) vsnprintf(reason->text, sizeof(reason->text), format, arguments);
	va_end(arguments);
}

/*
 * Return the kind of a reason of which only the text is known.
 *
 * OLD SQL: up to version 1.9, the views show no kind.  The command then depends on the words in the
 * column "reason" of the table.
 */
PgqProblemKind
pgq_reason_kind_of_text(const char *text)
{
	static const char *const own_faults[] = {QUORUM_FSYNC_TEXT, QUORUM_HUNG_TEXT,
	QUORUM_SMART_STOP_TEXT, QUORUM_HISTORY_TEXT, QUORUM_TERMS_TEXT};

	for (size_t i = 0; i < sizeof(own_faults) / sizeof(own_faults[0]); i++)
		if (strncmp(text, own_faults[i], strlen(own_faults[i])) == 0)
			return PGQ_PROBLEM_OWN_FAULT;
	for (int kind = 0; kind < PGQ_PROBLEM_KIND_COUNT; kind++)
	{
		const char *words = pgq_problem_types[kind].reason;

		if (words != NULL && (words[0] == '*' ? strstr(text, words + 1) != NULL :
							  strncmp(text, words, strlen(words)) == 0))
			return (PgqProblemKind) kind;
	}
	return PGQ_PROBLEM_OTHER;
}

/* Return the kind of a reason, or PGQ_PROBLEM_OTHER if only a later release knows that kind. */
PgqProblemKind
pgq_reason_kind(const QuorumReason *reason)
{
	return reason->kind < PGQ_PROBLEM_KIND_COUNT && pgq_problem_types[reason->kind].text != NULL ?
		(PgqProblemKind) reason->kind : PGQ_PROBLEM_OTHER;
}

/*
 * Return true if any member whose status reason has this kind degrades the cluster.
 */
bool
pgq_problem_degrades_member(PgqProblemKind kind)
{
	return kind > PGQ_PROBLEM_OTHER && kind < PGQ_PROBLEM_PAUSED &&
		pgq_problem_types[kind].severity != PGQ_NOTE;
}

/*
 * Write the advice for a problem to "buffer" (PGQ_PROBLEM_SIZE bytes), and return it.  Returns NULL
 * if there is none.
 */
const char *
pgq_problem_advice(const PgqProblem *problem, char *buffer)
{
	if (problem->type->advice == NULL)
		return NULL;
	expand(problem->type->advice, problem, NULL, buffer, PGQ_PROBLEM_SIZE);
	return buffer;
}

/*
 * Write the command for a problem to "buffer", and return it.  Returns NULL if there is none.  Unless
 * "directory" is NULL, a command line gets it as its option -D, quoted for the shell.
 */
const char *
pgq_problem_command(const PgqProblem *problem, const char *directory, char *buffer, size_t size)
{
	bool		quoted;

	if (problem->type->command == NULL)
		return NULL;
	expand(problem->type->command, problem, NULL, buffer, size);
	if (directory == NULL || problem->type->is_sql)
		return buffer;
	quoted = directory[strspn(directory, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./-")] != '\0';
	append(buffer, size, " -D '", quoted ? 5 : 4);
	for (const char *c = directory; *c != '\0'; c++)
		append(buffer, size, *c == '\'' ? "'\\''" : c, *c == '\'' ? 4 : 1);
	append(buffer, size, "'", quoted ? 1 : 0);
	return buffer;
}

/*
 * Write the advice and the command for a problem to "buffer" (PGQ_HINT_SIZE bytes), as the member
 * "self" with this data directory reports them.  Returns false if there is no advice.
 */
bool
pgq_problem_hint(const PgqProblem *problem, const char *self, const char *directory, char *buffer)
{
	bool		is_for_other_host = problem->type->on_member && problem->member != NULL &&
		strcmp(problem->member, self) != 0;

	if (pgq_problem_advice(problem, buffer) == NULL)
		return false;
	if (problem->type->command != NULL)
		append(buffer, PGQ_HINT_SIZE, " ", 1);
	(void) pgq_problem_command(problem, is_for_other_host ? "DIRECTORY" : directory,
							   buffer + strlen(buffer), PGQ_HINT_SIZE - strlen(buffer));
	return true;
}
