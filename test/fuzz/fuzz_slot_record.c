/*
 * fuzz_slot_record.c
 *	  Fuzz target: the WAL record that lists the logical slots (src/pg/slotsync/slot_redo.c).
 *
 * In an accepted record, all names are terminated and the snapshots end where the payload ends.
 */
#include "server.h"

#include "../../src/pg/slotsync/slot_redo.c"	/* NOLINT(bugprone-suspicious-include) */

#define SNAPSHOT_SIZE	24

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	const char *payload = (const char *) bytes;
	SlotRecord	record = {0};
	const char *snapshots =
		size >= sizeof(SlotRecordHeader) ? parse_record(payload, (uint32) size, &record) : NULL;

	for (uint32 i = 0; snapshots != NULL && i < record.header.count; i++)
	{
		const LoggedSlot *slot = &record.slots[i];

		fuzz_require(strnlen(NameStr(slot->name), NAMEDATALEN) < NAMEDATALEN);
		fuzz_require(strnlen(NameStr(slot->plugin), NAMEDATALEN) < NAMEDATALEN);
		fuzz_require(is_listed(&record, NameStr(slot->name)));
		fuzz_require(slot->snapshot_size <= payload + size - snapshots);
		snapshots += slot->snapshot_size;
	}
	fuzz_require(snapshots == NULL || snapshots == payload + size);
	fuzz_release();
	return snapshots != NULL;
}

/* Write a record with "count" slots, each a copy of *slot. */
static size_t
write_record(uint8_t *bytes, uint32 count, const LoggedSlot *slot)
{
	SlotRecordHeader header = {.tli = 2,.kind = SLOT_RECORD_PROOF,.count = count};
	size_t		size = sizeof(header);

	memcpy(header.magic, PGQ_SLOT_MAGIC, sizeof(header.magic));
	memcpy(bytes, &header, size);
	for (uint32 i = 0; i < count; i++, size += sizeof(*slot))
		memcpy(bytes + size, slot, sizeof(*slot));
	memset(bytes + size, 's', (size_t) count * slot->snapshot_size);
	return size + (size_t) count * slot->snapshot_size;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	LoggedSlot	slot = {.name = {"orders"},.plugin = {"pgoutput"},.id = 7,.restart_lsn = 0x1000};

	slot.snapshot_size = number % 2 * SNAPSHOT_SIZE;
	if (number >= 4)
		memset(&slot.name, 'n', NAMEDATALEN - 1);
	return number < 6 ? write_record(bytes, number, &slot) : 0;
}

/* Invalid inputs: an unterminated slot or plugin name, a truncated snapshot, and an extra byte. */
size_t
fuzz_refused(int number, uint8_t *bytes)
{
	LoggedSlot	slot = {.snapshot_size = SNAPSHOT_SIZE};

	if (number < 2)
		memset(number == 0 ? &slot.name : &slot.plugin, 'n', NAMEDATALEN);
	return number < 4 ? write_record(bytes, 1, &slot) - (number == 2) + (number == 3) : 0;
}
