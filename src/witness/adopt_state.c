/*
 * adopt_state.c
 *	  Says whose state a directory has, and writes it anew for that directory when an operator asks.
 *
 * A copied directory, or one on a host with a new operating system, may be older than what the
 * member has promised since, or run beside its original: it takes no part (R10).  Only a person
 * knows better.  The command asks that person first, and the other members (cmd_rejoin.c).
 *
 * The term is as far ahead as that of a forced leader: if the word was wrong, and there are newer
 * data, the next leader does not write a timeline that somebody has written before (S4).
 *
 * Rules: F3.
 */
#include "witness.h"

#include <sys/stat.h>
#include <unistd.h>

#include "core/quorum_members.h"
#include "net/state.h"

/* For a member that was removed since: the member set of the others has forgotten it. */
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

static void
print_members(const QuorumHardState *hard)
{
	int			self = quorum_members_find(&hard->members, hard->node_id);

	printf("self %s\n", self >= 0 ? hard->members.members[self].name : "-");
	if (self >= 0)
		print_member_attributes(&hard->members.members[self]);
	for (int i = 0; i < hard->members.count; i++)
	{
		const QuorumMember *member = &hard->members.members[i];

		if (i != self && member->kind != QUORUM_WITNESS && member->pg_port != 0)
			printf("member %s %u\n", member->host, member->pg_port);
	}
}

int
adopt_state_main(const char *directory, bool adopt)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];
	struct stat st;

	if (chdir(directory) != 0 || stat(".", &st) != 0)
		return refuse_exit("could not go to directory \"%s\": %m", NULL, directory);
	if (st.st_uid != geteuid())
		return refuse_exit("directory \"%s\" belongs to another user",
						   "Run this as its owner.", directory);
	if (pgq_state_read(&hard, reason) == PGQ_MEMBER)
		return refuse_exit("the server in \"%s\" is a member",
						   psprintf("\"%s status\" shows whether it follows.", progname),
						   directory);
	if (pgq_state_read_any(&hard, reason) != PGQ_MEMBER)
		return refuse_exit("the data in \"%s\" are not those of a member: %s",
						   psprintf("Let the server join with \"%s join\".", progname), directory,
						   reason);
	if (!adopt)
	{
		print_members(&hard);
		return EXIT_FINE;
	}
	hard.term += QUORUM_FORCE_TERM_GAP;
	hard.vote = QUORUM_NO_NODE;
	return pgq_state_write(&hard) ? EXIT_FINE : EXIT_DEGRADED;
}
