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
pgq_pieces_open(PgqPieces *pieces, const char *path)
{
	static long page = 0;
	struct stat st;
	void	   *map;

	if (page == 0)
		page = sysconf(_SC_PAGESIZE);
	memset(pieces, 0, sizeof(*pieces));
	pieces->fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (pieces->fd < 0)
		return false;
	if (fstat(pieces->fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_size > 0)
	{
		pieces->pages = (st.st_size + page - 1) / page;
		pieces->each = PGQ_PIECE_SIZE / page;
		pieces->count = (st.st_size + PGQ_PIECE_SIZE - 1) / PGQ_PIECE_SIZE;
		pieces->cached = malloc(pieces->pages);
		map = mmap(NULL, st.st_size, PROT_READ, MAP_SHARED, pieces->fd, 0);
		if (map != MAP_FAILED && pieces->cached != NULL &&
			mincore(map, st.st_size, pieces->cached) != 0)
			memset(pieces->cached, 0, pieces->pages);
		if (map != MAP_FAILED)
			munmap(map, st.st_size);
		if (map != MAP_FAILED && pieces->cached != NULL)
			return true;
	}
	pgq_pieces_close(pieces);
	return false;
}

/* The last piece of a file may have fewer. */
static int
count_pages(const PgqPieces *pieces, int piece)
{
	return Min(pieces->each, pieces->pages - piece * pieces->each);
}

int
pgq_pieces_size(const PgqPieces *pieces, int piece)
{
	return count_pages(pieces, piece) * (PGQ_PIECE_SIZE / pieces->each);
}

int
pgq_pieces_cached(const PgqPieces *pieces, int piece)
{
	int			count = count_pages(pieces, piece);
	int			cached = 0;

	for (int i = 0; i < count; i++)
		cached += pieces->cached[piece * pieces->each + i] & 1;
	return 100 * cached / count;
}

void
pgq_pieces_close(PgqPieces *pieces)
{
	free(pieces->cached);
	close(pieces->fd);
}
