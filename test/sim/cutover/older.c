/*
 * older.c
 *	  Simulate members of an older release that does not support cutovers (Z3).
 *
 * Such members report an older protocol version, and drop the cutover fields from the member sets
 * that they store and forward.  The linker's --wrap option inserts this code around the message
 * decoder.
 */
#include "quorum_message.h"
#include "cutover.h"

#define OLDER_MINOR	1

extern bool __real_quorum_message_decode(QuorumMessage *message, const uint8_t *bytes, size_t size);
extern bool __wrap_quorum_message_decode(QuorumMessage *message, const uint8_t *bytes, size_t size);

/* The cluster whose events are being processed. */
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

/*
 * In a quarter of the runs, give the older release to some members of the first cluster, and to
 * some servers that may join either cluster.
 */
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
