/*
 * peer_info_files.c
 *	  Save the addresses and last known WAL positions of other members in files.
 *
 * pg_quorum/members lists the PostgreSQL host and port of each member.  The pg_quorum command reads
 * it to reach the other members when the local server does not respond.
 *
 * pg_quorum/positions records how far the WAL of the other members had reached when the majority
 * was lost.  A leader that loses its majority restarts and would forget that, but an operator who
 * forces a new leader needs to know what the unreachable members had.  The file is removed as
 * obsolete once there is a leader again.
 *
 * The quorum worker writes both files.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlogdefs.h"

#include "base/files.h"
#include "net/replace_file.h"
#include "peer_info_files.h"

#define MEMBERS_FILE	"pg_quorum/members"	/* one "host port" line per member, this server first */
#define MEMBERS_SIZE	(QUORUM_MAX_NODES * (QUORUM_HOST_SIZE + 8) + 1)

#define POSITIONS_FILE	"pg_quorum/positions"	/* one "id timeline LSN" line per member */
#define POSITIONS_SIZE	(QUORUM_MAX_NODES * 48 + 1)

/* Append a "host port" line, unless the member is a witness or its port is unknown. */
static void
append_member_address(char *text, const QuorumMember *member)
{
	size_t		length = strlen(text);

	if (member->kind != QUORUM_WITNESS && member->pg_port != 0)
		snprintf(text + length, MEMBERS_SIZE - length, "%s %u\n", member->host, member->pg_port);
}

/*
 * Write the PostgreSQL addresses of all members to pg_quorum/members, if they have changed.  Called
 * periodically by the quorum worker.
 */
void
pgq_peer_addresses_save(const QuorumView *view)
{
	static char saved[MEMBERS_SIZE] = "";
	char		text[MEMBERS_SIZE] = "";

	for (int i = 0; i < view->member_count; i++)
		if (view->members[i].is_self)
			append_member_address(text, &view->members[i].member);
	for (int i = 0; i < view->member_count; i++)
		if (!view->members[i].is_self)
			append_member_address(text, &view->members[i].member);
	if (strcmp(text, saved) == 0)
		return;
	strlcpy(saved, text, sizeof(saved));

	/* A durable replacement takes five syncs, during which the worker would send no heartbeat. */
	if (!pgq_file_replace_via_temp_file(MEMBERS_FILE ".tmp", MEMBERS_FILE, text, strlen(text), true))
		(void) pgq_file_complain("write file", MEMBERS_FILE);
}

/* Parse the positions file, and fill in the members whose WAL position the view does not have. */
static void
apply_saved_positions(QuorumView *view, const char *saved)
{
	unsigned int id;
	unsigned int timeline;
	uint32		high;
	uint32		low;
	int			length;

	for (; sscanf(saved, "%u %u %X/%X\n%n", &id, &timeline, &high, &low, &length) == 4; saved += length)
	{
		for (int i = 0; i < view->member_count; i++)
		{
			QuorumMemberView *member = &view->members[i];

			if (member->member.id == id && !member->is_self && member->position.tli == 0)
				member->position = (QuorumWalPos) {timeline, (uint64) high << 32 | low};
		}
	}
}

/*
 * If there is no leader, add the saved WAL positions to the view for the members that have not been
 * heard from since this server started.
 */
void
pgq_peer_wal_positions_load_if_leaderless(QuorumView *view)
{
	char		saved[POSITIONS_SIZE];

	if (view->leader == QUORUM_NO_NODE && pgq_file_read(POSITIONS_FILE, saved, sizeof(saved)) > 0)
		apply_saved_positions(view, saved);
}

/*
 * Save the last known WAL positions of the other members, or remove the file if there is a leader.
 * Writes nothing if the positions are unchanged.  The quorum worker calls this except during an
 * election.
 */
void
pgq_peer_wal_positions_save_if_leaderless(const QuorumView *view)
{
	static QuorumView merged;
	static bool may_exist = true;	/* on a frozen file system, unlink() blocks regardless */
	char		saved[POSITIONS_SIZE];
	char		text[POSITIONS_SIZE] = "";

	if (view->leader != QUORUM_NO_NODE)
	{
		if (may_exist)
			(void) unlink(POSITIONS_FILE);
		may_exist = false;
		return;
	}
	may_exist = true;
	merged = *view;
	(void) pgq_file_read(POSITIONS_FILE, saved, sizeof(saved));
	apply_saved_positions(&merged, saved);
	for (int i = 0; i < merged.member_count; i++)
	{
		const QuorumMemberView *member = &merged.members[i];
		size_t		length = strlen(text);

		if (!member->is_self && member->position.tli != 0)
			snprintf(text + length, sizeof(text) - length, "%u %u %X/%X\n", (unsigned int) member->member.id,
					 (unsigned int) member->position.tli,
					 LSN_FORMAT_ARGS((XLogRecPtr) Max(member->position.lsn, member->stream_flush)));
	}

	/* The file need not survive a power failure, and a resigning leader cannot wait for fsync. */
	if (strcmp(text, saved) != 0)
		(void) pgq_file_replace_via_temp_file(POSITIONS_FILE ".tmp", POSITIONS_FILE, text, strlen(text),
											  false);
}
