/*
 * hardware_id.h
 *	  Which names of machines, disks and network cards belong to one of them only.
 */
#ifndef PGQ_HARDWARE_ID_H
#define PGQ_HARDWARE_ID_H

#include <stdbool.h>

typedef enum PgqDiskName
{
	PGQ_DISK_OF_MANY,			/* other disks may be called the same: it proves nothing */
	PGQ_DISK_OF_IMAGE,			/* a copy of the image file may be called the same */
	PGQ_DISK_OF_ONE
} PgqDiskName;

/* What the kernel shows as serial number or wwid of a disk. */
extern PgqDiskName pgq_disk_name(const char *name);

/* The address of a network card, as in "52:54:00:ab:cd:ef". */
extern bool pgq_card_is_own(const char *address);

/* What /etc/machine-id says. */
extern bool pgq_machine_id_is_own(const char *id);

#endif							/* PGQ_HARDWARE_ID_H */
