/*
 * older.c
 *	  Members of a release that knows no turns (Z3).
 *
 * They read member sets without what they do not know, store them so, and pass them on.  What they
 * send says which version they have.  The linker puts this between the simulator and the codec.
 */
#include "quorum_message.h"
#include "cutover.h"

#define OLDER_MINOR	1

extern bool __real_quorum_message_decode(QuorumMessage *message, const uint8_t *bytes, size_t size);
extern bool __wrap_quorum_message_decode(QuorumMessage *message, const uint8_t *bytes, size_t size);

/* Which cluster runs now. */
static const Side *listening;

static bool
is_older(QuorumNodeId id)
{
	return listening != NULL && id >= 1 && id <= SIM_NODES && listening->older[id - 1];
}

bool
__wrap_quorum_message_decode(QuorumMessage *message, const uint8_t *bytes, size_t size)
{
	if (!__real_quorum_message_decode(message, bytes, size))
		return false;
	if (is_older(message->from))
		message->minor = OLDER_MINOR;
	if (is_older(message->from) || is_older(message->to))
	{
		message->members.standby_cluster = false;
		message->members.turn = 0;
	}
	return true;
}

void
cutover_listen(const Side *side)
{
	listening = side;
}

/* In a quarter of the runs: members of the first cluster, and servers that may join either. */
void
cutover_older_draw(Cutover *cutover)
{
	if (!cutover_chance(cutover, 25))
		return;
	cutover->older_until = cutover_draw(cutover, 0, cutover->heal_at);
	for (int i = 0; i < 2; i++)
	{
		const SimOptions *options = &cutover->sides[i].sim->options;

		for (int node = i == 0 ? 0 : options->members; node < SIM_NODES; node++)
			cutover->sides[i].older[node] = cutover_chance(cutover, 30);
	}
}
