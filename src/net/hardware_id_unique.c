/*
 * hardware_id_unique.c
 *	  Decide whether a machine, disk or network interface identifier is unique.
 *
 * state_host_id.c uses these identifiers to recognize copies of a data directory.  Clouds and
 * hypervisors often give many disks the same identifier, derived from the attachment point, a
 * user-chosen name or a default.  A member that trusted such an identifier could vote from an old
 * snapshot of its disk.  We therefore accept only formats that are generated randomly or assigned
 * per disk.  For example, these are rejected:
 *
 * 	nvme.1ae0-6e766d655f636172642d7064-...          second disk of any Google VM
 * 	t10.Google PersistentDisk persistent-disk-1     the same disk over SCSI
 * 	t10.ATA VMware Virtual SATA Hard Drive 0...1    first disk of any VMware VM
 * 	naa.60000000000000000e00000000010001            first tgt disk (Longhorn)
 * 	eui.5254000000000001                            first NVMe disk, QEMU 6.1-7.0
 * 	t10.DO Volume data                              user-chosen volume name
 */
#include "hardware_id_unique.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#define MIN_NONZERO_DIGITS	6	/* an ID with fewer nonzero hex digits is assumed to be a default */

static bool starts_with(const char *text, const char *prefix);
static bool looks_random(const char *digits);
static bool starts_with_uuid(const char *text);

/*
 * Classify a disk's serial number or WWID, as shown in sysfs, by how reliably it identifies that
 * disk.
 */
PgqDiskIdKind
pgq_disk_id_classify(const char *name)
{
	/*
	 * These virtual disks store their identifier in the image file, so a copy of the file has it
	 * too.
	 */
	if (starts_with(name, "naa.6000c29") || starts_with(name, "naa.600224"))
		return PGQ_DISK_ID_PER_IMAGE;

	/*
	 * IEEE identifiers (naa., eui.) and UUIDs are unique.  The exceptions are locally assigned ones
	 * (naa.3) and QEMU's defaults (eui.525400).
	 */
	if (starts_with(name, "naa.") || starts_with(name, "eui.") || starts_with(name, "uuid."))
		return looks_random(strchr(name, '.') + 1) && !starts_with(name, "naa.3") &&
			!starts_with(name, "eui.525400") ? PGQ_DISK_ID_UNIQUE : PGQ_DISK_ID_GENERIC;

	/*
	 * Amazon volumes use their volume ID ("vol...") as the serial number, and OpenStack volumes
	 * their UUID.
	 */
	return starts_with(name, "nvme.1d0f-766f6c") || starts_with_uuid(name) ? PGQ_DISK_ID_UNIQUE :
		PGQ_DISK_ID_GENERIC;
}

/*
 * Return true if a MAC address, such as "52:54:00:ab:cd:ef", can be assumed to belong to a single
 * machine.
 *
 * Addresses assigned by a manufacturer are unique.  Of the locally administered ones (bit 1 of the
 * first byte), we accept only those that libvirt and OpenStack generate randomly.  Plain QEMU uses
 * the same default addresses in every machine.
 */
bool
pgq_mac_address_is_unique(const char *address)
{
	unsigned int first;

	if (sscanf(address, "%2x:", &first) != 1 || starts_with(address, "00:00:00:00:00:00") ||
		starts_with(address, "52:54:00:12:34:"))
		return false;
	return (first & 2) == 0 || starts_with(address, "52:54:00:") || starts_with(address, "fa:16:3e:");
}

/*
 * Return true if the contents of /etc/machine-id look like a generated ID.  An operating system
 * image may contain "uninitialized" or a placeholder until its first boot.
 */
bool
pgq_machine_id_is_unique(const char *id)
{
	return strspn(id, "0123456789abcdefABCDEF") == 32 && looks_random(id);
}

static bool
starts_with(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

/*
 * Return true if the string has at least MIN_NONZERO_DIGITS nonzero hex digits and does not repeat
 * a single character.
 */
static bool
looks_random(const char *digits)
{
	int			found = 0;
	bool		differ = false;

	for (const char *at = digits; *at != '\0'; at++)
	{
		found += isxdigit((unsigned char) *at) && *at != '0';
		differ |= *at != *digits;
	}
	return differ && found >= MIN_NONZERO_DIGITS;
}

/*
 * Return true if the string starts like a random UUID.  Only 20 characters are checked, because
 * virtio truncates serial numbers to that length.
 */
static bool
starts_with_uuid(const char *text)
{
	static const char form[] = "xxxxxxxx-xxxx-xxxx-x";

	for (int i = 0; form[i] != '\0'; i++)
	{
		if (form[i] == '-' ? text[i] != '-' : !isxdigit((unsigned char) text[i]))
			return false;
	}
	return looks_random(text);
}
