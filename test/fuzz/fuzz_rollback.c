/*
 * fuzz_rollback.c
 *	  Fuzz target: the file "about", which describes the WAL that a rewind has discarded
 *	  (src/pg/rejoin/rollback.c).
 */
#include "server.h"

#include "../../src/pg/rejoin/rollback.c"

static bool
read_and_close(FILE *file, PgqRollback *rollback)
{
	bool		whole;

	fuzz_require(file != NULL);
	memset(rollback, 0, sizeof(*rollback));
	whole = read_about(file, rollback);
	fclose(file);
	return whole;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	static PgqRollback first;
	static PgqRollback again;
	bool		whole;

	if (size == 0)
		return false;
	whole = read_and_close(fmemopen(unconstify(uint8_t *, bytes), size, "r"), &first);
	fuzz_require(first.relation_count <= PGQ_ROLLBACK_RELATIONS);
	fuzz_require(memchr(first.source, '\0', sizeof(first.source)) != NULL);
	if (!whole)
		return false;

	fuzz_enter_directory();
	fuzz_require(write_about(".", &first));
	fuzz_require(read_and_close(fopen("about", "r"), &again));
	fuzz_require(again.fork.lsn == first.fork.lsn && again.end.tli == first.end.tli);
	fuzz_require(again.term == first.term && again.commits == first.commits);
	fuzz_require(again.relation_count == first.relation_count);
	fuzz_require(memcmp(again.relations, first.relations, sizeof(again.relations)) == 0);
	return true;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"fork 3 0/1000\nend 4 0/2000\nterm 5\nsource n2\nasked 7\ncommits -1\n",
		"fork 1 A/3000000\nend 1 A/30001A8\nterm 2\nsource alpha\nasked 850000000000000\ncommits 2\n"
		"relation 1663/5/16384\nrelation 1664/0/1260\n"
	};

	return fuzz_text(texts, number, bytes);
}
