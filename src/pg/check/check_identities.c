/*
 * check_identities.c
 *	  What quorum.check() says of members that two servers claim to be, or that have another secret.
 */
#include "postgres.h"

#include "base/shmem.h"
#include "net/shared_strings.h"
#include "sql/sql.h"
#include "check.h"

/* Connections last through a reload: a secret that does not fit shows when one breaks. */
static bool
has_other_secret(const QuorumView *view, int index)
{
	const QuorumMemberView *member = &view->members[index];

	return !member->is_self && member->heard &&
		(pg_atomic_read_u32(&pgq_shared->misfits) >> index & 1) != 0;
}

void
pgq_check_identities(PgqFound found, const QuorumView *view)
{
	for (int i = 0; i < view->member_count; i++)
	{
		const char *name = view->members[i].member.name;

		if (pgq_member_is_twice(view, &view->members[i]))
			found("error", "One of them is a copy, maybe of the whole machine. The server log says where it is.",
				  "Stop the copy. Then restart the other one if it is refused, too.",
				  PGQ_TWICE_TEXT " %s", name);
		if (has_other_secret(view, i))
			found("error", "This server will refuse its next connection.",
				  "Correct the files with the secret, and reload.", "%s has another secret", name);
	}
}
