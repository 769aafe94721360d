/*
 * hardware_id.h
 *	  Which names of machines, disks and network cards belong to one of them only.
 */
#ifndef PGQ_HARDWARE_ID_H
#define PGQ_HARDWARE_ID_H

#include <stdbool.h>

typedef enum PgqDiskIdKind
{
	PGQ_DISK_ID_GENERIC,			/* other disks may be called the same: it proves nothing */
	PGQ_DISK_ID_PER_IMAGE,			/* a copy of the image file may be called the same */
	PGQ_DISK_ID_UNIQUE
} PgqDiskIdKind;

/* What the kernel shows as serial number or wwid of a disk. */
extern PgqDiskIdKind pgq_disk_id_classify(const char *name);

/* The address of a network card, as in "52:54:00:ab:cd:ef". */
extern bool pgq_mac_address_is_unique(const char *address);

/* What /etc/machine-id says. */
extern bool pgq_machine_id_is_unique(const char *id);

#endif							/* PGQ_HARDWARE_ID_H */
