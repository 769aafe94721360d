/*
 * fuzz_slot_marker.c
 *	  Fuzz target: the marker file of a logical slot (src/pg/slotsync/slot_marker.c).
 *
 * A file with any contents must be recognized as a marker.  Parsed values must survive a round
 * trip.
 */
#include "server.h"

#include "../../src/pg/slotsync/slot_marker.c"	/* NOLINT(bugprone-suspicious-include) */

/* The code that reads this setting on PostgreSQL 16 and later is linked, but never called here. */
bool		EnableHotStandby;

#define SLOT_NAME	"orders"
#define MARKER_PATH SLOT_DIR "/" SLOT_NAME "/" LEADER_MARKER

static void
create_slot_directory(void)
{
	fuzz_enter_directory();
	(void) mkdir(SLOT_DIR, S_IRWXU);
	(void) mkdir(SLOT_DIR "/" SLOT_NAME, S_IRWXU);
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	SlotMarker	marker;
	SlotMarker	again;

	create_slot_directory();
	fuzz_write_file(MARKER_PATH, bytes, size);
	fuzz_require(pgq_slot_marker_read(SLOT_NAME, &marker));
	if (marker.id == 0 && marker.tli == 0 && marker.lsn == 0)
		return false;
	fuzz_require(pgq_slot_marker_write(SLOT_NAME, &marker) && pgq_slot_marker_read(SLOT_NAME, &again));
	fuzz_require(again.id == marker.id && again.tli == marker.tli && again.lsn == marker.lsn);
	return true;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const SlotMarker markers[] = {
		{1, 1, 0x1000}, {0, 3, SLOT_MARKER_OWN}, {PG_UINT64_MAX, PG_UINT32_MAX, SLOT_MARKER_OWN}
	};

	if (number >= (int) lengthof(markers))
		return 0;
	create_slot_directory();
	fuzz_require(pgq_slot_marker_write(SLOT_NAME, &markers[number]));
	return (size_t) pgq_file_read(MARKER_PATH, (char *) bytes, FUZZ_INPUT_MAX);
}

/* Invalid inputs: markers with a missing or malformed field. */
size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {"7\n", "7 3\n", "7 x 1000\n", ""};

	return strlcpy((char *) bytes, texts[number], FUZZ_INPUT_MAX);
}
