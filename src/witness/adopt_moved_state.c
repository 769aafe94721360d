/*
 * adopt_moved_state.c
 *	  Inspect a copied or moved state file, and bind it to its new directory and host.
 *
 * A data directory that was copied, or whose host was reinstalled, may be missing votes that the
 * member has cast since, or may run concurrently with its original.  It therefore does not take
 * part in the cluster (rule R10) unless an operator confirms that it is safe (rule F3).  "pg_quorum
 * rejoin" asks the operator and the other members (see cmd_rejoin.c), and then runs the witness
 * program with --claim, which is implemented here.  --whose only prints the state.
 *
 * Adopting the state advances the term as far as a forced leader does.  If the operator was wrong
 * and newer data exists, the next leader thus does not reuse an existing timeline (rule S4).
 */
#include "witness.h"

#include <sys/stat.h>
#include <unistd.h>

#include "core/quorum_members.h"
#include "net/state.h"

/*
 * Print the member's kind, site, zone and preferred flag.  "pg_quorum rejoin" needs them to add the
 * member again if it has been removed in the meantime, since the cluster then no longer stores
 * them.
 */
static void
print_member_attributes(const QuorumMember *self)
{
	bool		votes = self->kind == QUORUM_VOTER || self->becomes == QUORUM_VOTER;

	printf("kind %s\n", quorum_kind_names[votes ? QUORUM_VOTER : self->kind]);
	if (self->site[0] != '\0')
		printf("site %s\n", self->site);
	if (self->zone[0] != '\0')
		printf("zone %s\n", self->zone);
	if (self->preferred)
		printf("preferred yes\n");
}

/*
 * Print this member's name, ID and attributes, then the PostgreSQL address of each other member
 * with data, one item per line.  With "origin", also print where this member itself used to run.
 */
static void
print_members(const QuorumHardState *hard, bool origin)
{
	int			self = quorum_members_find(&hard->members, hard->node_id);

	printf("self %s\n", self >= 0 ? hard->members.members[self].name : "-");
	printf("id %u\n", hard->node_id);
	if (self >= 0)
		print_member_attributes(&hard->members.members[self]);
	for (int i = 0; i < hard->members.count; i++)
	{
		const QuorumMember *member = &hard->members.members[i];

		if (i != self && member->kind != QUORUM_WITNESS && member->pg_port != 0)
			printf("member %s %u\n", member->host, member->pg_port);
		else if (origin && i == self && member->pg_port != 0)
			printf("origin %s %u %u\n", member->host, member->pg_port, member->quorum_port);
	}
}

static bool
enter_own_directory(const char *directory)
{
	struct stat st;

	if (chdir(directory) != 0 || stat(".", &st) != 0)
		return refuse("could not change to directory \"%s\": %m", NULL, directory);
	return st.st_uid == geteuid() ||
		refuse("directory \"%s\" belongs to another user", "Run this command as the owner of the directory.", directory);
}

/*
 * Entry point for the option --members, which prints the same as --whose for a data directory whose
 * state file is valid.  Returns an exit code.
 */
int
print_members_main(const char *directory)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE] = "it has no state file";

	if (!enter_own_directory(directory))
		return EXIT_DEGRADED;
	if (pgq_state_read(&hard, reason) != PGQ_MEMBER)
		return refuse_exit("the server in \"%s\" is not a member: %s",
						   "If the data directory was only moved, run \"pg_quorum rejoin\" "
						   "(option --clone works only for a recognized member). Otherwise, "
						   "replace its data with \"pg_quorum replace --overwrite\".",
						   directory, reason);
	print_members(&hard, false);
	return EXIT_FINE;
}

/*
 * Entry point for the options --whose ("adopt" is false) and --claim ("adopt" is true), which deal
 * with a data directory that was copied or moved.
 *
 * --whose prints the members recorded in the directory's state file.  --claim rewrites that file so
 * that it is accepted in this directory and on this host.  Both fail if the file is already valid
 * here or cannot be read.  Returns an exit code.
 */
int
adopt_state_main(const char *directory, bool adopt)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];

	if (!enter_own_directory(directory))
		return EXIT_DEGRADED;
	if (pgq_state_read(&hard, reason) == PGQ_MEMBER)
		return refuse_exit("the server in \"%s\" is already a member",
						   psprintf("\"%s status\" shows whether the server follows the leader.", progname),
						   directory);
	if (pgq_state_read_any(&hard, reason) != PGQ_MEMBER)
		return refuse_exit("the data in \"%s\" do not belong to a member: %s",
						   psprintf("Add the server to the cluster with \"%s join\".", progname), directory,
						   reason);
	if (!adopt)
	{
		print_members(&hard, true);
		return EXIT_FINE;
	}
	hard.term += QUORUM_FORCE_TERM_GAP;
	hard.vote = QUORUM_NO_NODE;
	return pgq_state_write(&hard) ? EXIT_FINE : EXIT_DEGRADED;
}
