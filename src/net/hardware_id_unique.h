/*
 * hardware_id_unique.h
 *	  Decide whether a machine, disk or network interface identifier is unique.
 */
#ifndef PGQ_HARDWARE_ID_UNIQUE_H
#define PGQ_HARDWARE_ID_UNIQUE_H

#include <stdbool.h>

/* How reliably a serial number or WWID identifies one disk, from least to most reliable. */
typedef enum PgqDiskIdKind
{
	PGQ_DISK_ID_GENERIC,		/* other disks may have the same identifier */
	PGQ_DISK_ID_PER_IMAGE,		/* unique, except that a copy of the disk image may keep it */
	PGQ_DISK_ID_UNIQUE
} PgqDiskIdKind;

extern PgqDiskIdKind pgq_disk_id_classify(const char *name);

extern bool pgq_mac_address_is_unique(const char *address);

extern bool pgq_machine_id_is_unique(const char *id);

#endif							/* PGQ_HARDWARE_ID_UNIQUE_H */
