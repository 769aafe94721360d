/*
 * state_host_id.c
 *	  Record the disk and machine on which the node's state file was written.
 *
 * A copy of a data directory must not vote (rule R10).  A disk snapshot that is attached to another
 * host has the same inodes and timestamps as the original, so state.c also compares
 * /etc/machine-id.  That alone is not enough (hazard H274), so this file adds hardware identifiers:
 *
 * - The machine-id changes if the operating system is reinstalled, possibly on all hosts at once,
 *   while the data disks stay.  We recognize the member by the unique ID of its disk, which a
 *   snapshot does not share.  Many virtual disks have no such ID (see hardware_id_unique.c); then
 *   we use the MAC addresses, which must differ between two machines on one network.  If neither is
 *   available, a different machine-id is taken to mean a copy.
 * - Machines created from one template have the same machine-id.  We then assume a copy if both the
 *   disk and the MAC addresses differ, since either alone may have been replaced.
 * - Containers have no machine-id.  We then assume a copy if the disk differs.  Disks under a
 *   volume manager are ignored for this test, because they may be added or removed.
 * - A btrfs or ZFS snapshot is on the same disk, but has its own file system ID.
 *
 * A clone of a whole machine may differ from the original only in its MAC addresses.  But so does a
 * host that got a new network card, a bond, or a cloud address from which the MAC address is
 * derived, and that can happen to all members at once.  Different MAC addresses alone therefore do
 * not indicate a copy.  If a clone runs concurrently with its original, the other members detect it
 * (see transport_duplicate_id.c).
 *
 * The file pg_quorum/disk contains the hashes in HostId, three per line.  Release 1.2 writes and
 * reads only the first line.  The current directory must be the node's data directory.
 */
#include "state_host_id.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "hardware_id_unique.h"
#include "replace_file.h"

#define DISK_FILE			"pg_quorum/disk"
#define DISK_TEMP			"pg_quorum/disk.tmp"
#define HEX					"%016" PRIx64
#define HEX_IN				"%16" SCNx64
#define HOST_ID_FILE_SIZE	256
#define SYSFS_NET_DIR		"/sys/class/net"
#define LAYERS_MAX			5	/* maximum depth of stacked block devices (RAID, encryption, LVM) */
#define ZFS_MAGIC			0x2fc12fc1

/* Hashes of the identifiers of a host and its data disk.  0 means unknown. */
typedef struct HostId
{
	uint64		machine;
	uint64		disk;			/* unique disk IDs, including those of disks under a volume
								 * manager */
	uint64		unique_nics;	/* unique MAC addresses; set only if "disk" is unknown */
	uint64		plain_disk;		/* ID of the disk if there is no RAID or volume manager; a copy of
								 * its image might have the same ID */
	uint64		all_nics;
	uint64		volume;			/* file system ID of the btrfs subvolume or ZFS dataset */
} HostId;

static void collect_host_id(HostId *id);
static uint64 hash_mac_addresses(bool unique_only);
static uint64 hash_data_disk_id(PgqDiskIdKind min_kind, int layers);
static uint64 get_subvolume_id(void);
static uint64 fnv1a_hash(const char *text);
static uint64 hash_device_id(const char *device, PgqDiskIdKind min_kind, int layers);
static uint64 hash_disk_id_file(const char *path, PgqDiskIdKind min_kind);
static bool read_host_id_file(HostId *id);
static bool read_small_file(const char *path, char *text, size_t size);
static bool known_and_different(uint64 a, uint64 b);

/*
 * Write the current hardware identifiers to pg_quorum/disk if they have changed.  Called after the
 * state file has been read or written.  "machine" is the hash of the machine-id, or 0 if there is
 * none.  Does nothing on repeated calls with the same hash, unless the write has failed.
 */
void
pgq_host_id_save_hardware_ids(uint64 machine)
{
	static bool saved = false;
	static uint64 saved_machine;
	HostId		before;
	HostId		id = {.machine = machine};
	char		text[128];

	if (saved && machine == saved_machine)
		return;
	saved = true;
	saved_machine = machine;
	collect_host_id(&id);
	if ((id.disk | id.unique_nics | id.plain_disk | id.volume) == 0 ||
		(read_host_id_file(&before) && memcmp(&before, &id, sizeof(id)) == 0))
		return;
	snprintf(text, sizeof(text), HEX " " HEX " " HEX "\n" HEX " " HEX " " HEX "\n", id.machine,
			 id.disk, id.unique_nics, id.plain_disk, id.all_nics, id.volume);
	saved = pgq_file_replace_via_temp_file(DISK_TEMP, DISK_FILE, text, strlen(text), true);
}

/*
 * Return true if the data directory is provably still on the hardware on which pg_quorum/disk was
 * written: the same disk or, if the disk has no unique ID, the same network cards.  That file must
 * have been written under "machine", the hash of an earlier /etc/machine-id.
 *
 * The caller uses this to accept a state file after the machine-id has changed, for example because
 * the operating system was reinstalled.
 */
bool
pgq_host_id_is_same_hardware(uint64 machine)
{
	HostId		id;
	HostId		here;

	if (!read_host_id_file(&id) || id.machine != machine || (id.disk == 0 && id.unique_nics == 0))
		return false;
	collect_host_id(&here);
	return id.disk == here.disk && id.unique_nics == here.unique_nics &&
		!known_and_different(id.volume, here.volume);
}

/*
 * Return true if the data directory is now on a different disk or subvolume than recorded in
 * pg_quorum/disk, and so is presumably a copy made from a snapshot.  Returns false if nothing was
 * recorded.
 *
 * "machine" is the hash of /etc/machine-id, or 0 if there is none.  The caller uses this function
 * when the machine-id is unchanged or missing, and therefore cannot reveal a copy.
 */
bool
pgq_host_id_is_other_disk(uint64 machine)
{
	HostId		id;
	HostId		here;

	if (!read_host_id_file(&id))
		return false;
	collect_host_id(&here);
	if (known_and_different(id.volume, here.volume))
		return true;
	if (!known_and_different(id.plain_disk, here.plain_disk))
		return false;
	return machine != 0 && id.machine == machine ? known_and_different(id.all_nics, here.all_nics) :
		known_and_different(id.disk, here.disk);
}

static bool
known_and_different(uint64 a, uint64 b)
{
	return a != 0 && b != 0 && a != b;
}

/* Fill in all fields of the HostId except the machine-id from the current hardware. */
static void
collect_host_id(HostId *id)
{
	id->disk = hash_data_disk_id(PGQ_DISK_ID_UNIQUE, LAYERS_MAX);
	id->unique_nics = id->disk == 0 ? hash_mac_addresses(true) : 0;
	id->plain_disk = hash_data_disk_id(PGQ_DISK_ID_PER_IMAGE, 0);
	id->all_nics = hash_mac_addresses(false);
	id->volume = get_subvolume_id();
}

/*
 * Return a hash of the MAC addresses of all network devices, independent of their order, or 0 if
 * there are none.  With unique_only, addresses that other machines may share are skipped.
 */
static uint64
hash_mac_addresses(bool unique_only)
{
	DIR		   *directory = opendir(SYSFS_NET_DIR);
	struct dirent *entry;
	uint64		hash = 0;

	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		char		path[MAXPGPATH];
		char		address[32];

		/* Skip virtual interfaces such as bridges and tunnels, which have no device entry. */
		snprintf(path, sizeof(path), SYSFS_NET_DIR "/%s/device/uevent", entry->d_name);
		if (entry->d_name[0] == '.' || !read_small_file(path, address, sizeof(address)))
			continue;
		snprintf(path, sizeof(path), SYSFS_NET_DIR "/%s/address", entry->d_name);
		if (read_small_file(path, address, sizeof(address)) &&
			(!unique_only || pgq_mac_address_is_unique(address)))
			hash += fnv1a_hash(address);
	}
	if (directory != NULL)
		closedir(directory);
	return hash;
}

/*
 * Read the saved identifiers; returns false if the file is missing or malformed.  A file written by
 * release 1.2 has only the first line, and the remaining fields are then 0.
 */
static bool
read_host_id_file(HostId *id)
{
	char		text[HOST_ID_FILE_SIZE];

	memset(id, 0, sizeof(*id));
	return read_small_file(DISK_FILE, text, sizeof(text)) &&
		sscanf(text, HEX_IN HEX_IN HEX_IN HEX_IN HEX_IN HEX_IN, &id->machine, &id->disk,
			   &id->unique_nics, &id->plain_disk, &id->all_nics, &id->volume) >= 3;
}

/*
 * Return hash_device_id() of the block device that contains the current directory, or 0 if it has
 * no usable ID.
 */
static uint64
hash_data_disk_id(PgqDiskIdKind min_kind, int layers)
{
	struct stat here;
	char		device[MAXPGPATH];

	if (stat(".", &here) != 0)
		return 0;
	snprintf(device, sizeof(device), "/sys/dev/block/%u:%u", major(here.st_dev),
			 minor(here.st_dev));
	return hash_device_id(device, min_kind, layers);
}

/*
 * Return the file system ID of the current directory if it is on btrfs or ZFS, otherwise 0.  On
 * these file systems the ID is stable and is derived from the subvolume or dataset.
 */
static uint64
get_subvolume_id(void)
{
	struct statfs system;
	uint64		number = 0;

	if (statfs(".", &system) == 0 &&
		(system.f_type == BTRFS_SUPER_MAGIC || system.f_type == ZFS_MAGIC))
		memcpy(&number, &system.f_fsid, Min(sizeof(number), sizeof(system.f_fsid)));
	return number;
}

/*
 * Return a hash of the serial number or WWID of a block device, given its sysfs path, or 0 if it
 * has none that is at least as reliable as min_kind.
 *
 * For a partition, the ID of its disk is used.  For a stacked device, the IDs of all underlying
 * devices are combined regardless of order, descending at most "layers" levels.
 */
static uint64
hash_device_id(const char *device, PgqDiskIdKind min_kind, int layers)
{
	static const char *const id_files[] = {"serial", "wwid", "device/serial", "device/wwid",
	"../serial", "../wwid", "../device/serial", "../device/wwid"};
	char		path[MAXPGPATH];
	uint64		hash = 0;
	DIR		   *directory;
	struct dirent *entry;

	for (size_t i = 0; i < lengthof(id_files) && hash == 0; i++)
	{
		if (snprintf(path, sizeof(path), "%s/%s", device, id_files[i]) < (int) sizeof(path))
			hash = hash_disk_id_file(path, min_kind);
	}
	if (hash != 0 || layers == 0 ||
		snprintf(path, sizeof(path), "%s/slaves", device) >= (int) sizeof(path))
		return hash;
	directory = opendir(path);
	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		if (entry->d_name[0] != '.' &&
			snprintf(path, sizeof(path), "%s/slaves/%s", device, entry->d_name) <
			(int) sizeof(path))
			hash += hash_device_id(path, min_kind, layers - 1);
	}
	if (directory != NULL)
		closedir(directory);
	return hash;
}

/*
 * Return a hash of the disk ID in a sysfs file, or 0 if the file is unreadable or the ID is less
 * reliable than min_kind.
 */
static uint64
hash_disk_id_file(const char *path, PgqDiskIdKind min_kind)
{
	char		text[256];

	return read_small_file(path, text, sizeof(text)) && pgq_disk_id_classify(text) >= min_kind ?
		fnv1a_hash(text) : 0;
}

/* Compute the 64-bit FNV-1a hash of a string. */
static uint64
fnv1a_hash(const char *text)
{
	uint64		hash = UINT64CONST(0xcbf29ce484222325);

	for (; *text != '\0'; text++)
		hash = (hash ^ (uint8) *text) * UINT64CONST(0x100000001b3);
	return hash;
}

/*
 * Read a file into a string, dropping trailing newlines and spaces.  Returns false if the file is
 * unreadable or empty.
 */
static bool
read_small_file(const char *path, char *text, size_t size)
{
	int			fd = pgq_host_open(path, O_RDONLY);
	ssize_t		got = fd >= 0 ? read(fd, text, size - 1) : 0;

	if (fd >= 0)
		close(fd);
	while (got > 0 && (text[got - 1] == '\n' || text[got - 1] == ' '))
		got--;
	text[Max(got, 0)] = '\0';
	return got > 0;
}
