/*
 * fuzz_damage_marker.c
 *	  Fuzz target: the files that record damage (src/pg/state/damage_marker_files.c).
 *
 * A marker file with any contents must indicate exactly its own kind of damage.  The detail text
 * that is read from it must be printable ASCII, and must survive a round trip.  An input counts as
 * valid if it is read unchanged.
 */
#include "server.h"

#include <sys/stat.h>

#include "storage/fd.h"

#include "net/host.h"

#include "../../src/pg/state/damage_marker_files.c"	/* NOLINT(bugprone-suspicious-include) */

int			MyProcPid;
bool		IsUnderPostmaster;

/* These three are only linked: errstart() ends the run at an error. */
int
errcode_for_file_access(void)
{
	abort();
}

int
errmsg(const char *fmt,...)
{
	abort();
}

void
errfinish(const char *filename, int lineno, const char *funcname)
{
	fuzz_failed(funcname, filename, lineno);
}

int
pgq_host_open(const char *path, int flags)
{
	return BasicOpenFile(path, flags);
}

bool
pgq_shmem_is_attached(void)
{
	return false;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	PgqDamageKind kind = size % PGQ_DAMAGE_KIND_COUNT;
	char		path[MAXPGPATH];
	char		detail[QUORUM_REASON_SIZE];
	char		again[QUORUM_REASON_SIZE];

	fuzz_enter_directory();
	(void) mkdir("pg_quorum", S_IRWXU);
	get_file_path(kind, path);
	fuzz_write_file(path, bytes, size);
	fuzz_require(pgq_damage_recorded_kinds_mask() == PGQ_DAMAGE_BIT(kind));
	fuzz_require(pgq_damage_get_detail_if_recorded(kind, detail));
	for (const char *c = detail; *c != '\0'; c++)
		fuzz_require(*c >= ' ' && *c <= '~');
	fuzz_require(pgq_damage_clear(kind) && !pgq_damage_get_detail_if_recorded(kind, NULL));
	pgq_damage_record(kind, detail);
	fuzz_require(pgq_damage_get_detail_if_recorded(kind, again) && strcmp(again, detail) == 0);
	fuzz_require(pgq_damage_clear(kind));
	return strlen(detail) == size && memcmp(detail, bytes, size) == 0;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {"invalid page in block 7 of relation base/5/16384", "0/3000060"};

	if (number < (int) lengthof(texts))
		return strlcpy((char *) bytes, texts[number], FUZZ_INPUT_MAX);
	memset(bytes, 'x', QUORUM_REASON_SIZE);
	return number == lengthof(texts) ? QUORUM_REASON_SIZE - 1 : 0;
}

/* Invalid inputs: a terminal escape sequence, a second line, and a non-ASCII byte. */
size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {"\033[2J", "one\ntwo", "caf\xe9", ""};

	return strlcpy((char *) bytes, texts[number], FUZZ_INPUT_MAX);
}
