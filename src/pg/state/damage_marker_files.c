/*
 * damage_marker_files.c
 *	  Record, read and clear the evidence that this member is damaged.
 *
 * Each kind of evidence is one file that holds a line of detail, so processes need no lock.  Shared
 * memory mirrors the files: readers never wait for a disk, and evidence still counts until the next
 * restart if its file cannot be written.
 *
 * All functions work in any process, including the postmaster before shared memory exists.  They
 * take no lock, allocate no memory and log nothing, so emit_log_hook can call them.  The quorum
 * worker must only read, because recording and clearing wait for the disk.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "miscadmin.h"

#include "base/files.h"
#include "base/shmem.h"
#include "damage_marker_files.h"
#include "net/replace_file.h"

typedef struct DamageShared
{
	pg_atomic_uint32 kinds;		/* PGQ_DAMAGE_BIT() of each recorded kind */

	/* Not locked: a reader may see a mix of two texts, but the last byte is always zero. */
	char		details[PGQ_DAMAGE_KIND_COUNT][QUORUM_REASON_SIZE];
} DamageShared;

static DamageShared *shared = NULL;

static bool
has_shared_memory(void)
{
	return pgq_shmem_is_attached() && shared != NULL;
}

/*
 * Return the name of a kind of evidence, as used in file names and in SQL.
 */
const char *
pgq_damage_kind_name(PgqDamageKind kind)
{
	static const char *const names[PGQ_DAMAGE_KIND_COUNT] = {
		"page", "wal", "copy", "recovery", "database_file", "startup_file", "collation", "pages_ahead"
	};

	return names[kind];
}

static void
get_file_path(PgqDamageKind kind, char *path)
{
	snprintf(path, MAXPGPATH, PGQ_DAMAGE_FILE_PREFIX "%s", pgq_damage_kind_name(kind));
}

/* Details contain names that users choose, and end up in terminals and other databases. */
static void
copy_printable(char *target, const char *source)
{
	int			length = 0;

	for (; length < QUORUM_REASON_SIZE - 1 && source[length] != '\0'; length++)
		target[length] = source[length] >= ' ' && source[length] <= '~' ? source[length] : '?';
	target[length] = '\0';
}

/* Return true if the kind has a file, even an unreadable one, and copy its detail. */
static bool
read_file(PgqDamageKind kind, char *detail)
{
	char		path[MAXPGPATH];
	char		text[QUORUM_REASON_SIZE];

	get_file_path(kind, path);
	(void) pgq_file_read(path, text, sizeof(text));
	copy_printable(detail, text);

	/* The postmaster must not start a damaged member as a sound one. */
	return IsUnderPostmaster ? pgq_file_is_visible(path) : pgq_file_exists(path);
}

/* Unlike pgq_directory_sync(), this logs nothing. */
static bool
sync_directory(void)
{
	int			fd = open("pg_quorum", O_RDONLY | O_CLOEXEC);
	bool		synced = fd >= 0 && fsync(fd) == 0;

	if (fd >= 0)
		close(fd);
	return synced;
}

static void
load_files(void)
{
	for (PgqDamageKind kind = 0; kind < PGQ_DAMAGE_KIND_COUNT; kind++)
	{
		if (read_file(kind, shared->details[kind]))
			(void) pg_atomic_fetch_or_u32(&shared->kinds, PGQ_DAMAGE_BIT(kind));
	}
}

const PgqBlock pgq_damage_block = {"pg_quorum damage", &shared, sizeof(DamageShared), 0, load_files};

/*
 * Return true if evidence of this kind is recorded.  Unless "detail" is NULL, copy the detail into
 * it (QUORUM_REASON_SIZE bytes); it is empty if there is no evidence.
 */
bool
pgq_damage_get_detail_if_recorded(PgqDamageKind kind, char *detail)
{
	char		unused[QUORUM_REASON_SIZE];
	bool		recorded;

	if (!has_shared_memory())
		return read_file(kind, detail != NULL ? detail : unused);
	recorded = (pg_atomic_read_u32(&shared->kinds) & PGQ_DAMAGE_BIT(kind)) != 0;
	pg_read_barrier();
	if (detail != NULL)
		copy_printable(detail, recorded ? shared->details[kind] : "");
	return recorded;
}

/*
 * Return the PGQ_DAMAGE_BIT() of each recorded kind; 0 if this member is not known to be damaged.
 */
uint32
pgq_damage_recorded_kinds_mask(void)
{
	uint32		kinds = 0;

	for (PgqDamageKind kind = 0; kind < PGQ_DAMAGE_KIND_COUNT; kind++)
		kinds |= pgq_damage_get_detail_if_recorded(kind, NULL) ? PGQ_DAMAGE_BIT(kind) : 0;
	return kinds;
}

/*
 * Record evidence durably, replacing earlier evidence of the same kind.  "detail" says what was
 * found, and is truncated to QUORUM_REASON_SIZE.  Repeating the same evidence costs no write.
 * Preserves errno.
 */
void
pgq_damage_record(PgqDamageKind kind, const char *detail)
{
	int			saved_errno = errno;
	char		text[QUORUM_REASON_SIZE];
	char		previous[QUORUM_REASON_SIZE];
	char		path[MAXPGPATH];
	char		temp[MAXPGPATH];

	copy_printable(text, detail);
	if (!read_file(kind, previous) || strcmp(previous, text) != 0)
	{
		get_file_path(kind, path);
		snprintf(temp, sizeof(temp), "%s.%d", path, MyProcPid);
		if (pgq_file_replace_via_temp_file(temp, path, text, strlen(text), true))
			(void) sync_directory();
	}

	/* Do this last: other members read the file as soon as they hear of the damage. */
	if (has_shared_memory())
	{
		copy_printable(shared->details[kind], text);
		(void) pg_atomic_fetch_or_u32(&shared->kinds, PGQ_DAMAGE_BIT(kind));
	}
	errno = saved_errno;
}

/*
 * Durably remove the evidence of one kind.  Returns false with errno set if its file remains.
 */
bool
pgq_damage_clear(PgqDamageKind kind)
{
	char		path[MAXPGPATH];

	get_file_path(kind, path);
	if ((pgq_file_is_visible(path) || errno != ENOENT) &&
		((unlink(path) != 0 && errno != ENOENT) || !sync_directory()))
		return false;
	if (has_shared_memory())
		(void) pg_atomic_fetch_and_u32(&shared->kinds, ~PGQ_DAMAGE_BIT(kind));
	return true;
}

/*
 * Durably remove all evidence.  Call when a clone has replaced the data, but not after a rewind,
 * which keeps most pages.  Returns false with errno set if a file remains.
 */
bool
pgq_damage_clear_all(void)
{
	for (PgqDamageKind kind = 0; kind < PGQ_DAMAGE_KIND_COUNT; kind++)
	{
		if (!pgq_damage_clear(kind))
			return false;
	}
	return true;
}
