/*
 * state.c
 *	  The durable state of this node as a file that is valid for this instance only.
 *
 * It does not know what the state means (src/core) nor how its fields become bytes
 * (quorum_message.c).  Plain system calls throughout: the postmaster reads it, and
 * nobody may be thrown out of a half-written file.
 *
 * Rules: R1 (temp file, fsync, rename, fsync of the directory, whatever the setting
 * fsync says), R10 (bound to the instance), R12, S9.
 *
 * Why a damaged file is never replaced by the previous generation: that one may lack
 * the last vote, and a node that votes twice elects two leaders.  A crash cannot
 * damage the newest generation, only disk or operator can.  state.prev is kept for
 * the person who looks into it.
 *
 * Why the device number is not part of the binding: it changes with the order in
 * which disks are found at boot, and a power cut must not take every node out.
 * Inode and time of birth of three places (data directory, pg_quorum, the state
 * file itself) tell a copy instead; a copying tool can set neither.  A copy of the whole
 * file system keeps them: machine-id, disk and network cards tell that one (state_host_id.c).
 */
#include "state.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/file_perm.h"

#include "core/quorum_codec_primitives.h"
#include "core/quorum_members.h"
#include "core/quorum_message.h"
#include "hardware_id_unique.h"
#include "state_host_id.h"
#include "crc32c.h"

/* Older kernel headers lack these. */
#ifndef FUSE_SUPER_MAGIC
#define FUSE_SUPER_MAGIC		0x65735546
#endif
#ifndef EROFS_SUPER_MAGIC_V1
#define EROFS_SUPER_MAGIC_V1	0xE0F5E1E2
#endif
#ifndef STATX_ATTR_MOUNT_ROOT
#define STATX_ATTR_MOUNT_ROOT	0x2000	/* before Linux 5.8, no container's machine ID is used */
#endif

#define STATE_DIR		"pg_quorum"
#define STATE_FILE		STATE_DIR "/state"
#define STATE_PREVIOUS	STATE_DIR "/state.prev"
#define STATE_TEMP		STATE_DIR "/state.tmp"
#define STATE_RESERVE	STATE_DIR "/reserve"

#define STATE_MAGIC		"pgquorum"
#define STATE_OUTDATED	"previous"	/* instead of it */
#define STATE_VERSION	1
#define STATE_BYTES_MAX (QUORUM_ENCODED_MAX + MAXPGPATH + 256)
#define RESERVE_BYTES	(64 * 1024) /* room for a new generation and its entry in the directory */

typedef struct FileIdentity
{
	uint64		inode;
	uint64		birth_ns;		/* 0 = the file system does not tell */
} FileIdentity;

/* What makes this instance this instance. */
typedef struct Binding
{
	FileIdentity data_directory;
	FileIdentity state_directory;
	FileIdentity state_file;
	uint64		machine;		/* hash of /etc/machine-id; 0 = there is none */
	char		path[MAXPGPATH];
} Binding;

void		(*pgq_state_read_error_hook) (const char *why) = NULL;

static PgqMembership read_state(QuorumHardState *hard, bool any_instance, bool may_write,
								char *why);
static bool read_file(uint8 *bytes, size_t *size, char *why);
static bool open_envelope(const uint8 *bytes, size_t size, Binding *binding,
						  QuorumCodec *payload, char *why);
static bool find_binding(Binding *binding, int state_fd);
static bool same_instance(const Binding *written, const Binding *here, char *why);
static bool same_file(const FileIdentity *a, const FileIdentity *b);
static bool identify(int dirfd, const char *path, FileIdentity *identity);
static uint64 machine_hash(void);
static bool is_of_image(int fd);
static bool write_temp(const QuorumHardState *hard, bool full);
static bool previous_is_other(const struct stat *previous);
static void mark_previous(void);
static void keep_reserve(void);
static bool write_file(const QuorumHardState *hard, int fd);
static bool ensure_directory(void);
static bool sync_directory(const char *path);

PgqMembership
pgq_state_read(QuorumHardState *hard, char *why)
{
	return read_state(hard, false, true, why);
}

PgqMembership
pgq_state_read_any(QuorumHardState *hard, char *why)
{
	return read_state(hard, true, true, why);
}

PgqMembership
pgq_state_verify(char *why)
{
	static QuorumHardState hard;

	return read_state(&hard, false, false, why);
}

static PgqMembership
read_state(QuorumHardState *hard, bool any_instance, bool may_write, char *why)
{
	static uint8 bytes[STATE_BYTES_MAX];
	static Binding written;
	static Binding here;
	QuorumCodec payload;
	uint64		system_identifier;
	bool		has_previous;
	size_t		size = 0;

	memset(hard, 0, sizeof(*hard));
	why[0] = '\0';
	if (access(STATE_FILE, F_OK) != 0 && errno == ENOENT &&
		((has_previous = access(STATE_PREVIOUS, F_OK) == 0) || errno == ENOENT))
	{
		/* only a member has a previous generation, and it never lacks the newest one */
		if (!has_previous)
		{
			strlcpy(why, "this server is not a member of a cluster", QUORUM_REASON_SIZE);
			return PGQ_NO_MEMBER;
		}
		strlcpy(why, "pg_quorum/state is missing, but pg_quorum/state.prev exists",
				QUORUM_REASON_SIZE);
		return PGQ_STATE_UNREADABLE;
	}

	if (!read_file(bytes, &size, why) || !find_binding(&here, AT_FDCWD))
	{
		if (why[0] == '\0')
			snprintf(why, QUORUM_REASON_SIZE, "could not identify the data directory: %m");
		if (pgq_state_read_error_hook != NULL)
			pgq_state_read_error_hook(why);
		return PGQ_STATE_UNREADABLE;
	}
	if (!open_envelope(bytes, size, &written, &payload, why))
		return PGQ_STATE_UNREADABLE;
	if (!any_instance && !same_instance(&written, &here, why))
		return PGQ_STATE_FOREIGN;
	if (!quorum_hard_state_decode(hard, payload.bytes, payload.size))
	{
		int			major;

		memset(hard, 0, sizeof(*hard));
		if (quorum_message_other_major(payload.bytes, payload.size, &major))
			snprintf(why, QUORUM_REASON_SIZE,
					 "pg_quorum/state has format version %d, but this release of pg_quorum supports version %d",
					 major, QUORUM_FORMAT_MAJOR);
		else
			strlcpy(why, "the content of pg_quorum/state is not valid", QUORUM_REASON_SIZE);
		return PGQ_STATE_UNREADABLE;
	}
	system_identifier = pgq_host_system_identifier();
	if (system_identifier != 0 && hard->system_identifier != system_identifier)
	{
		memset(hard, 0, sizeof(*hard));
		strlcpy(why, "pg_quorum/state belongs to another database system (different system identifier)",
				QUORUM_REASON_SIZE);
		return PGQ_STATE_FOREIGN;
	}
	if (!may_write)
		return PGQ_MEMBER;
	/* a crash may have come in between, or have taken the mark with it */
	mark_previous();
	if (!any_instance && written.machine == here.machine)
		pgq_host_id_save_hardware_ids(here.machine);
	return PGQ_MEMBER;
}

void
pgq_state_read_members(QuorumMemberSet *members)
{
	static uint8 bytes[STATE_BYTES_MAX];
	static Binding written;
	static QuorumHardState hard;
	QuorumCodec payload;
	size_t		size = 0;
	char		why[QUORUM_REASON_SIZE];

	if (read_file(bytes, &size, why) && open_envelope(bytes, size, &written, &payload, why) &&
		quorum_hard_state_decode(&hard, payload.bytes, payload.size) &&
		quorum_set_id_compare(hard.members.id, members->id) > 0)
		*members = hard.members;
}

bool
pgq_state_write(const QuorumHardState *hard)
{
	bool		written;

	if (!ensure_directory())
		return false;

	/* H85: a full disk keeps nobody from voting; the room for that was put aside */
	written = write_temp(hard, false);
	if (!written && (errno == ENOSPC || errno == EDQUOT))
		written = write_temp(hard, true);

	/* a link, so that at no moment there is no newest generation; losing it loses nothing */
	if (written && access(STATE_FILE, F_OK) == 0)
	{
		(void) unlink(STATE_PREVIOUS);
		if (link(STATE_FILE, STATE_PREVIOUS) != 0)
			pgq_say("could not save the previous state as \"%s\": %m", STATE_PREVIOUS);
	}
	if (written && rename(STATE_TEMP, STATE_FILE) != 0)
		written = false;
	if (!written)
	{
		pgq_say("could not write file \"%s\": %m", STATE_FILE);
		(void) unlink(STATE_TEMP);
		return false;
	}
	if (!sync_directory(STATE_DIR))
		return false;
	mark_previous();
	keep_reserve();
	pgq_host_id_save_hardware_ids(machine_hash());
	return true;
}

/*
 * It is bound to the instance as the newest one is, and may lack the last vote: whoever moves it
 * back must not make a voter of it.  After a crash it may be the newest one by another name.
 */
static void
mark_previous(void)
{
	int			fd = pgq_host_open(STATE_PREVIOUS, O_WRONLY);
	struct stat previous;

	if (fd < 0)
		return;
	if (fstat(fd, &previous) == 0 && previous_is_other(&previous) &&
		pwrite(fd, STATE_OUTDATED, strlen(STATE_OUTDATED), 0) < 0)
		pgq_say("could not write file \"%s\": %m", STATE_PREVIOUS);
	close(fd);
}

static bool
previous_is_other(const struct stat *previous)
{
	struct stat newest;

	return stat(STATE_FILE, &newest) == 0 && previous->st_ino != newest.st_ino;
}

/*
 * Puts a file that has room under the temporary name: blocks that are given back first are taken by
 * whoever filled the disk.  The reserve does for one generation.  From then on the one before has
 * room, and was synced, so two files take turns.
 */
static bool
take_room(void)
{
	struct stat previous;

	return rename(STATE_RESERVE, STATE_TEMP) == 0 ||
		(stat(STATE_PREVIOUS, &previous) == 0 && previous_is_other(&previous) &&
		 rename(STATE_PREVIOUS, STATE_TEMP) == 0);
}

/* The next generation under its temporary name; errno says why not. */
static bool
write_temp(const QuorumHardState *hard, bool full)
{
	bool		written;
	int			saved;
	int			fd;

	/* never reuse an old temp file: a failed fsync may have left pages that look clean (R1) */
	(void) unlink(STATE_TEMP);
	if (!full || take_room())
		fd = pgq_host_open(STATE_TEMP, full ? O_RDWR : O_RDWR | O_CREAT | O_EXCL);
	else
	{
		fd = -1;
		errno = ENOSPC;
	}
	written = fd >= 0 && write_file(hard, fd);
	saved = errno;
	if (fd >= 0 && close(fd) != 0 && written)
	{
		written = false;
		saved = errno;
	}
	if (!written)
		(void) unlink(STATE_TEMP);
	errno = saved;
	return written;
}

/* Where there is no room for it there will be, some time. */
static void
keep_reserve(void)
{
	int			fd;

	if (access(STATE_RESERVE, F_OK) == 0)
		return;
	fd = pgq_host_open(STATE_RESERVE, O_RDWR | O_CREAT | O_EXCL);
	if (fd < 0)
		return;
	if (posix_fallocate(fd, 0, RESERVE_BYTES) != 0)
		(void) unlink(STATE_RESERVE);
	close(fd);
}

static bool
read_file(uint8 *bytes, size_t *size, char *why)
{
	int			fd = pgq_host_open(STATE_FILE, O_RDONLY);
	ssize_t		got = 0;

	*size = 0;
	while (fd >= 0 && *size < STATE_BYTES_MAX &&
		   (got = read(fd, bytes + *size, STATE_BYTES_MAX - *size)) > 0)
		*size += got;
	if (fd < 0 || got < 0)
		snprintf(why, QUORUM_REASON_SIZE, "could not read pg_quorum/state: %s", strerror(errno));
	if (fd >= 0)
		close(fd);
	return fd >= 0 && got >= 0;
}

static void
file_identity(QuorumCodec *b, FileIdentity *identity)
{
	QUORUM_NUMBER(b, identity->inode, 8);
	QUORUM_NUMBER(b, identity->birth_ns, 8);
}

/* Then follow the length of the payload, the payload, and the CRC32C of all before it. */
static void
envelope(QuorumCodec *b, char *magic, uint32 *version, Binding *binding)
{
	quorum_codec_put_or_get_bytes(b, magic, 8);
	QUORUM_NUMBER(b, *version, 4);
	file_identity(b, &binding->data_directory);
	file_identity(b, &binding->state_directory);
	file_identity(b, &binding->state_file);
	QUORUM_NUMBER(b, binding->machine, 8);
	quorum_codec_put_or_get_string(b, binding->path, sizeof(binding->path));
}

static size_t
seal_envelope(uint8 *bytes, Binding *binding, const QuorumHardState *hard)
{
	static uint8 payload[QUORUM_ENCODED_MAX];
	QuorumCodec b = {.bytes = bytes, .size = STATE_BYTES_MAX, .encoding = true};
	size_t		length = quorum_hard_state_encode(hard, payload, sizeof(payload));
	char		magic[] = STATE_MAGIC;
	uint32		version = STATE_VERSION;

	envelope(&b, magic, &version, binding);
	quorum_codec_put_uint(&b, length, 4);
	quorum_codec_put_or_get_bytes(&b, payload, length);
	quorum_codec_put_uint(&b, pgq_crc32c(b.bytes, b.used), 4);
	return b.failed ? 0 : b.used;
}

static bool
open_envelope(const uint8 *bytes, size_t size, Binding *binding, QuorumCodec *payload,
			  char *why)
{
	QuorumCodec b = {.bytes = unconstify(uint8 *, bytes), .size = size};
	char		magic[8];
	uint32		version;
	pg_crc32c	crc;

	envelope(&b, magic, &version, binding);
	if (memcmp(magic, STATE_MAGIC, 8) == 0 && version > STATE_VERSION)
	{
		strlcpy(why, "pg_quorum/state was written by a newer release of pg_quorum",
				QUORUM_REASON_SIZE);
		return false;
	}
	payload->size = quorum_codec_get_uint(&b, 4, 0, size);
	payload->bytes = b.bytes + b.used;
	if (b.failed || payload->size > size - b.used)
		b.failed = true;
	else
		b.used += payload->size;
	crc = pgq_crc32c(b.bytes, b.used);
	if (quorum_codec_get_uint(&b, 4, 0, UINT32_MAX) != crc || b.failed || b.used != size ||
		memcmp(magic, STATE_MAGIC, 8) != 0 || version != STATE_VERSION)
	{
		strlcpy(why, "pg_quorum/state is damaged (checksum or length)", QUORUM_REASON_SIZE);
		return false;
	}
	return true;
}

/* state_fd: the state file under construction, or AT_FDCWD for the one in place. */
static bool
find_binding(Binding *binding, int state_fd)
{
	memset(binding, 0, sizeof(*binding));
	binding->machine = machine_hash();
	return getcwd(binding->path, sizeof(binding->path)) != NULL &&
		identify(AT_FDCWD, ".", &binding->data_directory) &&
		identify(AT_FDCWD, STATE_DIR, &binding->state_directory) &&
		identify(state_fd, state_fd == AT_FDCWD ? STATE_FILE : "", &binding->state_file);
}

static bool
same_instance(const Binding *written, const Binding *here, char *why)
{
	bool		differs = written->machine != 0 && here->machine != 0 &&
		written->machine != here->machine;

	if (strcmp(written->path, here->path) != 0)
		snprintf(why, QUORUM_REASON_SIZE,
				 "pg_quorum/state was written for data directory \"%.70s\"", written->path);
	else if (!same_file(&written->data_directory, &here->data_directory))
		strlcpy(why, "this data directory is a copy of the one pg_quorum/state was written for",
				QUORUM_REASON_SIZE);
	else if (!same_file(&written->state_directory, &here->state_directory) ||
			 !same_file(&written->state_file, &here->state_file))
		strlcpy(why, "pg_quorum/state is a copy or was restored", QUORUM_REASON_SIZE);
	else if (!differs && pgq_host_id_is_other_disk(here->machine))
		strlcpy(why, "pg_quorum/state was written on another disk: this disk may be a snapshot copy",
				QUORUM_REASON_SIZE);
	else if (differs && !pgq_host_id_is_same_hardware(written->machine))
		strlcpy(why, "pg_quorum/state was written on another machine (other machine-id and disk)",
				QUORUM_REASON_SIZE);
	else
		return true;
	return false;
}

static bool
same_file(const FileIdentity *a, const FileIdentity *b)
{
	return a->inode == b->inode &&
		(a->birth_ns == b->birth_ns || a->birth_ns == 0 || b->birth_ns == 0);
}

static bool
identify(int dirfd, const char *path, FileIdentity *identity)
{
	struct statx stx;

	if (statx(dirfd, path, AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &stx) != 0)
		return false;
	identity->inode = stx.stx_ino;
	identity->birth_ns = (stx.stx_mask & STATX_BTIME) == 0 ? 0 :
		(uint64) stx.stx_btime.tv_sec * 1000000000 + stx.stx_btime.tv_nsec;
	return true;
}

/*
 * FNV-1a.  0 = there is none that lasts: that of an image, as in a container, or of a system that
 * makes one at each boot, says nothing about the machine.
 */
static uint64
machine_hash(void)
{
	uint64		hash = UINT64CONST(0xcbf29ce484222325);
	char		id[65] = "";
	int			fd = pgq_host_open("/etc/machine-id", O_RDONLY);
	ssize_t		got = fd >= 0 ? read(fd, id, sizeof(id) - 1) : 0;

	if (got > 0 && (is_of_image(fd) || !pgq_machine_id_is_unique(id)))
		got = 0;
	if (fd >= 0)
		close(fd);
	for (ssize_t i = 0; i < got; i++)
		hash = (hash ^ (uint8) id[i]) * UINT64CONST(0x100000001b3);
	return got > 0 ? hash : 0;
}

/* Not every storage of images shows as one: there, what makes the container leaves a file. */
static bool
is_of_image(int fd)
{
	struct statfs system;
	struct statx file;

	if (fstatfs(fd, &system) == 0 &&
		(system.f_type == OVERLAYFS_SUPER_MAGIC || system.f_type == SQUASHFS_MAGIC ||
		 system.f_type == EROFS_SUPER_MAGIC_V1 || system.f_type == FUSE_SUPER_MAGIC ||
		 system.f_type == V9FS_MAGIC || system.f_type == TMPFS_MAGIC ||
		 system.f_type == RAMFS_MAGIC))
		return true;
	/* that of the host may be mounted there */
	return (access("/.dockerenv", F_OK) == 0 || access("/run/.containerenv", F_OK) == 0 ||
			getenv("KUBERNETES_SERVICE_HOST") != NULL) &&
		(statx(fd, "", AT_EMPTY_PATH, 0, &file) != 0 ||
		 (file.stx_attributes & STATX_ATTR_MOUNT_ROOT) == 0);
}

static bool
write_file(const QuorumHardState *hard, int fd)
{
	static uint8 bytes[STATE_BYTES_MAX];
	static Binding binding;
	size_t		size;

	if (!find_binding(&binding, fd))
		return false;
	size = seal_envelope(bytes, &binding, hard);
	errno = ENOSPC;				/* what a short write means */
	return size > 0 && write(fd, bytes, size) == (ssize_t) size &&
		ftruncate(fd, (off_t) size) == 0 && fsync(fd) == 0;
}

static bool
ensure_directory(void)
{
	if (access(STATE_DIR, F_OK) == 0)
		return true;
	if (mkdir(STATE_DIR, pg_dir_create_mode) != 0 && errno != EEXIST)
	{
		pgq_say("could not create directory \"%s\": %m", STATE_DIR);
		return false;
	}
	return sync_directory(".");
}

static bool
sync_directory(const char *path)
{
	int			fd = pgq_host_open(path, O_RDONLY);
	bool		synced = fd >= 0 && fsync(fd) == 0;

	if (!synced)
		pgq_say("could not fsync file \"%s\": %m", path);
	if (fd >= 0)
		close(fd);
	return synced;
}
