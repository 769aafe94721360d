/*
 * file_residency.c
 *	  One file in pieces of 128 kB: which of them does the system have in its cache?
 *
 * Only who owns a file is told.  ZFS and direct I/O have no such cache: then nothing is in it.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "prewarm.h"

bool
pgq_residency_open(PgqFileResidency *residency, const char *path)
{
	static long page = 0;
	struct stat st;
	void	   *map;

	if (page == 0)
		page = sysconf(_SC_PAGESIZE);
	memset(residency, 0, sizeof(*residency));
	residency->fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (residency->fd < 0)
		return false;
	if (fstat(residency->fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_size > 0)
	{
		residency->page_count = (st.st_size + page - 1) / page;
		residency->pages_per_chunk = PGQ_CHUNK_SIZE / page;
		residency->chunk_count = (st.st_size + PGQ_CHUNK_SIZE - 1) / PGQ_CHUNK_SIZE;
		residency->cached = malloc(residency->page_count);
		map = mmap(NULL, st.st_size, PROT_READ, MAP_SHARED, residency->fd, 0);
		if (map != MAP_FAILED && residency->cached != NULL &&
			mincore(map, st.st_size, residency->cached) != 0)
			memset(residency->cached, 0, residency->page_count);
		if (map != MAP_FAILED)
			munmap(map, st.st_size);
		if (map != MAP_FAILED && residency->cached != NULL)
			return true;
	}
	pgq_residency_close(residency);
	return false;
}

/* The last piece of a file may have fewer. */
static int
pages_in_chunk(const PgqFileResidency *residency, int chunk)
{
	return Min(residency->pages_per_chunk, residency->page_count - chunk * residency->pages_per_chunk);
}

int
pgq_residency_chunk_bytes(const PgqFileResidency *residency, int chunk)
{
	return pages_in_chunk(residency, chunk) * (PGQ_CHUNK_SIZE / residency->pages_per_chunk);
}

int
pgq_residency_cached_percent(const PgqFileResidency *residency, int chunk)
{
	int			count = pages_in_chunk(residency, chunk);
	int			cached = 0;

	for (int i = 0; i < count; i++)
		cached += residency->cached[chunk * residency->pages_per_chunk + i] & 1;
	return 100 * cached / count;
}

void
pgq_residency_close(PgqFileResidency *residency)
{
	free(residency->cached);
	close(residency->fd);
}
