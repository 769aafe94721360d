/*
 * slotsync_feedback.c
 *	  What a standby that copies logical slots says of the rows that it needs.
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/compat.h"
#include "slotsync.h"

/* 'h', time: int64, then two transactions with their epochs: int32 each. */
#define FEEDBACK_XMIN_OFFSET		9
#define FEEDBACK_CATALOG_XMIN_OFFSET 17
#define FEEDBACK_SIZE		25

#ifdef PGQ_HAVE_SLOT_SYNC
/*
 * Where nobody has set hot_standby_feedback, it is on for the rows of system catalogs that slots
 * need: queries of this standby keep none on the leader, as ever.
 */
const char *
pgq_slotsync_filter_feedback(const char *message, int length)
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
const char *
pgq_slotsync_filter_feedback(const char *message, int length)
{
	(void) length;
	return message;
}
#endif
