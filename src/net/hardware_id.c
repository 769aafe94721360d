/*
 * hardware_id.c
 *	  Which names of machines, disks and network cards belong to one of them only.
 *
 * Clouds and hypervisors give many disks one name: the place where a disk is attached, what its
 * user called it, or a default.  A member that took such a name for a proof would take part with an
 * old snapshot of its disk.  So a name has to be of a kind that is drawn or assigned for one disk.
 *
 * Not counted are, for example:
 *	  nvme.1ae0-6e766d655f636172642d7064-...	each second disk of a machine of Google
 *	  t10.Google  PersistentDisk  persistent-disk-1		likewise, by SCSI
 *	  t10.ATA     VMware Virtual SATA Hard Drive 0...1	each first disk of VMware
 *	  naa.60000000000000000e00000000010001		each first disk of tgt, as in Longhorn
 *	  eui.5254000000000001						each first NVMe disk of QEMU 6.1 to 7.0
 *	  t10.DO      Volume  data					what the user called a volume
 */
#include "hardware_id.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#define MIN_NONZERO_DIGITS	6			/* a name with fewer of them, but for zeros, is a default */

static bool starts_with(const char *text, const char *prefix);
static bool looks_random(const char *digits);
static bool starts_with_uuid(const char *text);

PgqDiskIdKind
pgq_disk_id_classify(const char *name)
{
	/* the identifier of a virtual disk stands in its file, and "cp" takes it along */
	if (starts_with(name, "naa.6000c29") || starts_with(name, "naa.600224"))
		return PGQ_DISK_ID_PER_IMAGE;
	/* an IEEE number, unless it is one that the owner assigns (naa.3) or of QEMU */
	if (starts_with(name, "naa.") || starts_with(name, "eui.") || starts_with(name, "uuid."))
		return looks_random(strchr(name, '.') + 1) && !starts_with(name, "naa.3") &&
			!starts_with(name, "eui.525400") ? PGQ_DISK_ID_UNIQUE : PGQ_DISK_ID_GENERIC;
	/* Amazon's volumes have their "vol..." for a serial number, OpenStack's the UUID */
	return starts_with(name, "nvme.1d0f-766f6c") || starts_with_uuid(name) ? PGQ_DISK_ID_UNIQUE :
		PGQ_DISK_ID_GENERIC;
}

/*
 * Makers give each card another address.  Of those that administrators choose (bit 1) only the ones
 * of libvirt and OpenStack are drawn for each machine; QEMU alone begins with the same one in all.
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

/* An image may say "uninitialized" until its system has started once. */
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

/* A virtio disk shows 20 characters of its serial number. */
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
