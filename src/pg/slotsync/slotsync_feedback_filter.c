/*
 * slotsync_feedback_filter.c
 *	  Restrict hot standby feedback to what synchronized slots need.
 *
 * Slot synchronization requires hot_standby_feedback, so pg_quorum turns it on by default from
 * PostgreSQL 17 on.  This file keeps that default from holding back VACUUM of user tables on the
 * leader.  Runs in the walreceiver.
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/compat.h"
#include "slotsync.h"

/*
 * Layout of a hot standby feedback message: 'h', send time (int64), then xmin, its epoch,
 * catalog_xmin and its epoch (int32 each).
 */
#define FEEDBACK_XMIN_OFFSET			9
#define FEEDBACK_CATALOG_XMIN_OFFSET	17
#define FEEDBACK_SIZE					25

#ifdef PGQ_HAVE_SLOT_SYNC
/*
 * Return the message that the walreceiver should send in place of the given one; its length is
 * unchanged.
 *
 * If hot_standby_feedback is on only by our default, a feedback message is returned with its xmin
 * cleared, in a static buffer.  The catalog_xmin still protects the slots, but queries on this
 * standby do not hold back VACUUM on the leader, as with PostgreSQL's default.
 */
const char *
pgq_slotsync_strip_feedback_xmin_if_unwanted(const char *message, int length)
{
	static char changed[FEEDBACK_SIZE];

	if (message[0] != 'h' || length != FEEDBACK_SIZE ||
		pgq_find_setting("hot_standby_feedback")->source != PGC_S_DYNAMIC_DEFAULT)
		return message;
	memcpy(changed, message, FEEDBACK_SIZE);
	memset(changed + FEEDBACK_XMIN_OFFSET, 0, FEEDBACK_CATALOG_XMIN_OFFSET - FEEDBACK_XMIN_OFFSET);
	return changed;
}

#else
/* Before PostgreSQL 17 there is no slot synchronization: return the message unchanged. */
const char *
pgq_slotsync_strip_feedback_xmin_if_unwanted(const char *message, int length)
{
	return message;
}
#endif
