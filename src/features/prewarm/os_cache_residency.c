/*
 * os_cache_residency.c
 *	  Determine which 128 kB chunks of a file are in the OS page cache.
 *
 * We use mincore(), which gives this information only to the file's owner.  ZFS and direct I/O
 * bypass the page cache, so nothing is reported as cached there.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "prewarm.h"

/*
 * Open a file and record which of its pages are cached.  Returns false, leaving nothing to close,
 * if it is not a non-empty regular file or cannot be opened or mapped.
 */
bool
pgq_page_cache_map_open(PgqFileResidency *residency, const char *path)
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
	pgq_page_cache_map_close(residency);
	return false;
}

/* Return the number of OS pages in a chunk.  The last chunk of a file may be shorter. */
static int
pages_in_chunk(const PgqFileResidency *residency, int chunk)
{
	return Min(residency->pages_per_chunk,
			   residency->page_count - chunk * residency->pages_per_chunk);
}

/*
 * Return the bytes of memory that a chunk occupies when it is fully cached.
 */
int
pgq_page_cache_map_chunk_size(const PgqFileResidency *residency, int chunk)
{
	return pages_in_chunk(residency, chunk) * (PGQ_CHUNK_SIZE / residency->pages_per_chunk);
}

/*
 * Return the percentage of a chunk's pages that were cached when the file was opened.
 */
int
pgq_page_cache_map_chunk_cached_percent(const PgqFileResidency *residency, int chunk)
{
	int			count = pages_in_chunk(residency, chunk);
	int			cached = 0;

	for (int i = 0; i < count; i++)
		cached += residency->cached[chunk * residency->pages_per_chunk + i] & 1;
	return 100 * cached / count;
}

/*
 * Close the file and free its residency map.
 */
void
pgq_page_cache_map_close(PgqFileResidency *residency)
{
	free(residency->cached);
	close(residency->fd);
}
