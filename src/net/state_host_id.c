/*
 * state_host_id.c
 *	  Remembers on which disk and in which machine the state of this node was written.
 *
 * /etc/machine-id belongs to the operating system.  That may be installed again, on all hosts at
 * once, while the disks with the data stay: the members are the same.  A snapshot of a disk that is
 * attached to another host shows the same files, with the same inodes and times, and must not vote.
 * It is another disk, with a name of its own.
 *
 * Many virtual disks have none (hardware_id.c).  Then the network cards tell: their addresses belong
 * to the machine, and a copy of it gets others, or could not be in the same network.  Where neither
 * tells anything, another machine-id makes a copy.
 *
 * The machine-id may say too little as well.  Machines that were made of one template have the same
 * one: there both another disk and other cards make a copy, as each alone may have been replaced.
 * Containers have none: there another disk does.  Disks below a volume manager may come and go, so
 * they do not count for that.  A snapshot within btrfs or ZFS is on the same disk, and has a number
 * of its own.
 *
 * The clone of a whole machine may differ from its original in the cards alone.  So does a host
 * that got another card, a bond, or an address of which a cloud makes that of the card, and all
 * members may get one in the same night.  So other cards alone make no copy where the disk has no
 * name: the other members notice who runs beside its original (transport_duplicate_id.c).
 *
 * The file: machine, disk and cards as a hash each, which release 1.2 wrote and reads, and a second
 * line for the machine-id that says too little.
 *
 * Rules: H274, R10.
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

#include "hardware_id.h"

#define DISK_FILE	"pg_quorum/disk"
#define DISK_TEMP	"pg_quorum/disk.tmp"
#define HEX			"%016" PRIx64
#define HEX_IN		"%16" SCNx64
#define HOST_ID_FILE_SIZE	256
#define SYSFS_NET_DIR		"/sys/class/net"
#define LAYERS_MAX	5			/* a partition of a RAID of encrypted disks ... */
#define ZFS_MAGIC	0x2fc12fc1

/* Hashes; 0 = nothing is known. */
typedef struct HostId
{
	uint64		machine;
	uint64		disk;			/* of names that only one disk has, also below volumes */
	uint64		unique_nics;			/* without one: of network cards with an address of their own */
	uint64		plain_disk;		/* of a disk without layers; its image may have copies */
	uint64		all_nics;
	uint64		volume;			/* of btrfs or ZFS */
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

void
pgq_host_id_save(uint64 machine)
{
	static bool saved = false;
	static uint64 saved_machine;
	HostId		before;
	HostId		id = {.machine = machine};
	int			fd;
	bool		written;

	if (saved && machine == saved_machine)
		return;
	saved = true;
	saved_machine = machine;
	collect_host_id(&id);
	if ((id.disk | id.unique_nics | id.plain_disk | id.volume) == 0 ||
		(read_host_id_file(&before) && memcmp(&before, &id, sizeof(id)) == 0))
		return;
	fd = pgq_host_open(DISK_TEMP, O_WRONLY | O_CREAT | O_TRUNC);
	written = fd >= 0 &&
		dprintf(fd, HEX " " HEX " " HEX "\n" HEX " " HEX " " HEX "\n", id.machine, id.disk,
				id.unique_nics, id.plain_disk, id.all_nics, id.volume) > 0 &&
		fsync(fd) == 0;
	if (fd >= 0)
		close(fd);
	if (!written || rename(DISK_TEMP, DISK_FILE) != 0)
		(void) unlink(DISK_TEMP);
}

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

static void
collect_host_id(HostId *id)
{
	id->disk = hash_data_disk_id(PGQ_DISK_ID_UNIQUE, LAYERS_MAX);
	id->unique_nics = id->disk == 0 ? hash_mac_addresses(true) : 0;
	id->plain_disk = hash_data_disk_id(PGQ_DISK_ID_PER_IMAGE, 0);
	id->all_nics = hash_mac_addresses(false);
	id->volume = get_subvolume_id();
}

/* Of all of them, in any order. */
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

		/* bridges, tunnels and the like are no devices */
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

/* What release 1.2 wrote has one line. */
static bool
read_host_id_file(HostId *id)
{
	char		text[HOST_ID_FILE_SIZE];

	memset(id, 0, sizeof(*id));
	return read_small_file(DISK_FILE, text, sizeof(text)) &&
		sscanf(text, HEX_IN HEX_IN HEX_IN HEX_IN HEX_IN HEX_IN, &id->machine, &id->disk,
			   &id->unique_nics, &id->plain_disk, &id->all_nics, &id->volume) >= 3;
}

/* Of the file system with the data. */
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

/* Its number is made of that of the subvolume or dataset, and lasts. */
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

/* Of a disk, of the one that a partition is on, or of all that a volume lies on, in any order. */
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

static uint64
hash_disk_id_file(const char *path, PgqDiskIdKind min_kind)
{
	char		text[256];

	return read_small_file(path, text, sizeof(text)) && pgq_disk_id_classify(text) >= min_kind ?
		fnv1a_hash(text) : 0;
}

/* FNV-1a */
static uint64
fnv1a_hash(const char *text)
{
	uint64		hash = UINT64CONST(0xcbf29ce484222325);

	for (; *text != '\0'; text++)
		hash = (hash ^ (uint8) *text) * UINT64CONST(0x100000001b3);
	return hash;
}

/* What a file of sysfs says, without the end of the line; false: nothing. */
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
