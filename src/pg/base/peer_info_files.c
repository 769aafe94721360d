/*
 * peer_info_files.c
 *	  Where PostgreSQL of each member listens, in a file for the command pg_quorum on this host.
 *
 * When no session of this server gets an answer, the command asks the others.
 *
 * How far the WAL of the other members reached when the majority was lost, in a file.
 *
 * A leader that has lost it restarts, and would forget that.  Who forces a leader then has to know
 * what the lost members had.  With the next leader the file goes: it would be old.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlogdefs.h"
#include "storage/fd.h"

#include "files.h"
#include "peer_info_files.h"

#define MEMBERS_FILE	"pg_quorum/members"	/* a host and a port in each line; this server first */
#define MEMBERS_SIZE	(QUORUM_MAX_NODES * (QUORUM_HOST_SIZE + 8) + 1)

#define POSITIONS_FILE	"pg_quorum/positions"	/* id, timeline and end of the WAL in each line */
#define POSITIONS_SIZE	(QUORUM_MAX_NODES * 48 + 1)

static void
append_member_address(char *text, const QuorumMember *member)
{
	size_t		length = strlen(text);

	if (member->kind != QUORUM_WITNESS && member->pg_port != 0)
		snprintf(text + length, MEMBERS_SIZE - length, "%s %u\n", member->host, member->pg_port);
}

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
	(void) pgq_file_replace(MEMBERS_FILE, text, strlen(text));
}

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

void
pgq_peer_positions_load(QuorumView *view)
{
	char		saved[POSITIONS_SIZE];

	if (view->leader == QUORUM_NO_NODE && pgq_file_read(POSITIONS_FILE, saved, sizeof(saved)) > 0)
		apply_saved_positions(view, saved);
}

/* For the next start, not for a power cut: whoever resigns has no time to wait for a disk. */
static void
write_positions_unsynced(const char *text)
{
	const char *temp = POSITIONS_FILE ".tmp";
	int			fd = BasicOpenFile(temp, O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY);
	bool		written = fd >= 0 && write(fd, text, strlen(text)) == (ssize_t) strlen(text);

	if (fd >= 0 && close(fd) == 0 && written)
		(void) rename(temp, POSITIONS_FILE);
}

void
pgq_peer_positions_save(const QuorumView *view)
{
	static QuorumView merged;
	char		saved[POSITIONS_SIZE];
	char		text[POSITIONS_SIZE] = "";

	if (view->leader != QUORUM_NO_NODE)
	{
		(void) unlink(POSITIONS_FILE);
		return;
	}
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
	if (strcmp(text, saved) != 0)
		write_positions_unsynced(text);
}
