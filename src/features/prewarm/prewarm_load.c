/*
 * prewarm_load.c
 *	  On a standby: has its system read the pages that are in use on the leader.
 *
 * Each standby that could lead does so whenever the leader tells which pages these are, and the
 * target of a planned change at once: while clients write, the one with the longest log wins, and
 * that may be any of them.  No buffer of PostgreSQL is touched, and no file is made.
 *
 * Readers of this server come first: the reads have the lowest priority, and after each one this
 * process sleeps for three times as long as it took.  So a busy disk is asked less.  It leaves
 * them their share of the memory (cache_share.c), and stops when somebody waits for some, as it
 * would push out what others need.  A server that leads, or is about to, needs these pages more
 * than anything else.
 *
 * The list begins with what is used most, so the standby keeps as much of its beginning as fits.
 * The system gives up first what was read only once.  So pieces that are there are read again.
 */
#include "postgres.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "storage/fd.h"
#include "storage/pmsignal.h"

#include "base/background_worker.h"
#include "base/files.h"
#include "base/shmem.h"
#include "core/quorum_members.h"
#include "prewarm.h"
#include "varint.h"

#define LIST_FILE		"pg_quorum/cached"

/* While nobody waits: 50 MB a second at most, and a quarter of the time. */
#define PIECE_US		2600
#define PAUSES			3

/* What is there takes a twentieth of the time: it is only a copy in memory. */
#define PAUSES_THERE	20

/* A leader needs a part of the memory for WAL.  Without it the pieces that came first would go. */
#define LEADER_SHARE	16

/* A new leader reads at full speed until no more than a quarter is missing. */
#define LACKS_LITTLE	4

/* Every so many pieces it looks around. */
#define LOOK_EACH		64

/* The list is gone through once for each. */
typedef enum Pass
{
	COUNTS,						/* a percentage needs the whole */
	READS,						/* what is missing */
	READS_AGAIN					/* what is there */
} Pass;

typedef struct Round
{
	Pass		pass;
	uint64		wanted;
	uint64		missing;
	uint64		size;			/* of all pieces, in bytes */
	uint64		room;			/* so many bytes of them may be kept */
	uint64		left;			/* ... and of these behind the pieces that this pass has come by */
	uint64		tried;
	bool		stopped;
	char	   *piece;
} Round;

/* The class "idle" of the kernel, for this process; no header has a name for it. */
static void
set_priority(bool low)
{
	(void) syscall(SYS_ioprio_set, 1, 0, low ? 3 << 13 : 0);
}

static bool
is_about_to_lead(void)
{
	return pg_atomic_read_u32(&pgq_warm->hurry) == pg_atomic_read_u32(&pgq_warm->lists);
}

static bool
leads(void)
{
	return is_about_to_lead() || !RecoveryInProgress();
}

/* Clients of a new leader that lacks little would lose more by these reads than they gain. */
static bool
is_in_a_hurry(const Round *round)
{
	return is_about_to_lead() || (leads() && round->missing > round->wanted / LACKS_LITTLE);
}

/* Also sets the priority: a change of the leader may come at any time. */
static bool
may_go_on(const Round *round)
{
	set_priority(!is_in_a_hurry(round));
	return !ShutdownRequestPending && PostmasterIsAlive() &&
		(is_in_a_hurry(round) || !pgq_memory_is_short());
}

static void
say(const Round *round)
{
	uint32		percent = round->wanted == 0 ? 100 :
		(uint32) ((round->wanted - round->missing) * 100 / round->wanted);
	bool		reads = round->pass == READS ||
		pg_atomic_read_u32(&pgq_warm->begun) != pg_atomic_read_u32(&pgq_warm->lists);

	pg_atomic_write_u32(&pgq_warm->level, (percent + 1) | (reads ? PGQ_WARM_READS : 0));
}

static void
read_piece(Round *round, const PgqPieces *pieces, int i)
{
	uint64		began = pgq_now_mono();
	uint64		took;
	bool		again = round->pass == READS_AGAIN;

	if ((again && leads()) || (round->tried++ % LOOK_EACH == 0 && !may_go_on(round)))
	{
		round->stopped = true;
		return;
	}

	/* more may have gone since they were counted */
	if (pread(pieces->fd, round->piece, PGQ_PIECE_SIZE, (off_t) i * PGQ_PIECE_SIZE) >= 0 &&
		!again && round->missing > 0 && --round->missing % LOOK_EACH == 0)
		say(round);
	took = pgq_now_mono() - began;
	if (!is_in_a_hurry(round))
		pg_usleep(again ? took * PAUSES_THERE : Max(took * PAUSES, PIECE_US));
}

static void
come_by(Round *round, const PgqPieces *pieces, int i)
{
	bool		there = pgq_pieces_cached(pieces, i) == 100;
	uint64		size = pgq_pieces_size(pieces, i);

	if (round->pass == COUNTS)
	{
		round->wanted++;
		round->missing += !there;
		round->size += size;
		return;
	}

	/* what is there counts as memory that could be had, too */
	round->stopped |= size > round->left;
	if (round->stopped)
		return;
	round->left -= size;
	if (there == (round->pass == READS_AGAIN))
		read_piece(round, pieces, i);
}

static void
go_through_file(Round *round, const char *path, const unsigned char **next,
				const unsigned char *end)
{
	PgqPieces	pieces;
	bool		is_open = pgq_pieces_open(&pieces, path);
	uint64		at = 0;
	uint64		gap;
	uint64		count;

	/* What the system reads ahead is faster, but takes memory for pieces that nobody wants. */
	if (is_open && round->pass != COUNTS && round->size > round->room / 2)
		(void) posix_fadvise(pieces.fd, 0, 0, POSIX_FADV_RANDOM);
	while (pgq_packed_get(next, end, &gap) && pgq_packed_get(next, end, &count) && count != 0)
	{
		at += gap;
		for (uint64 i = at; is_open && i < at + count && i < (uint64) pieces.count; i++)
			come_by(round, &pieces, (int) i);
		at += count;
	}
	if (is_open)
		pgq_pieces_close(&pieces);
}

/* Names come from the leader's WAL: none leads out of the data directory. */
static void
go_through(Round *round, const unsigned char *next, const unsigned char *end)
{
	char		path[MAXPGPATH];
	uint64		length;

	while (!round->stopped && !ShutdownRequestPending &&
		   pgq_packed_get(&next, end, &length) && length > 0 &&
		   length < sizeof(path) && length <= (uint64) (end - next))
	{
		memcpy(path, next, length);
		path[length] = '\0';
		next += length;
		if (path[0] == '/' || strstr(path, "..") != NULL || strlen(path) != length)
			return;
		go_through_file(round, path, &next, end);
	}
}

static void
go_on(Round *round, Pass pass, const unsigned char *list, size_t length)
{
	round->pass = pass;
	round->left = round->room;
	round->stopped = false;
	say(round);
	go_through(round, list, list + length);
}

static void
keep_once(const unsigned char *list, size_t length)
{
	Round		round = {.pass = COUNTS,.piece = palloc(PGQ_PIECE_SIZE)};
	uint64		memory = pgq_memory_for_files();

	round.room = memory - (leads() ? memory / LEADER_SHARE : pgq_readers_share(memory));
	go_through(&round, list, list + length);
	if (round.missing > 0)
		go_on(&round, READS, list, length);
	go_on(&round, READS_AGAIN, list, length);
	pfree(round.piece);
}

void
pgq_pages_keep(void)
{
	char	   *list = palloc(PGQ_PAGES_MAX + 1);
	uint32		number;

	do
	{
		ssize_t		length;

		number = pg_atomic_read_u32(&pgq_warm->lists);
		pg_atomic_write_u32(&pgq_warm->begun, number);
		length = pgq_file_read(LIST_FILE, list, PGQ_PAGES_MAX + 1);
		if (length > 0)
			keep_once((unsigned char *) list, length);
	} while (number != pg_atomic_read_u32(&pgq_warm->lists) && !ShutdownRequestPending);
}

/* ---- in the worker of pg_quorum ------------------------------------------------------------- */

/*
 * Since its last list a new leader may have lost pages, and it had left out what others needed.
 * The target of a planned change has read everything just now.
 */
static bool
leads_anew(void)
{
	static bool led = false;

	if (led || pg_atomic_read_u64(&pgq_shared->gate_first_opened_at) == 0 || pgq_gate_just_opened())
		return false;
	led = true;
	return pg_atomic_read_u32(&pgq_warm->lists) != pg_atomic_read_u32(&pgq_warm->hurry);
}

void
pgq_pages_step(void)
{
	static BackgroundWorkerHandle *process = NULL;
	PgqBgworkerSpec		job = {"pg_quorum warm", "pgq_warm_main", BgWorkerStart_PostmasterStart, false,
	Int32GetDatum(PGQ_WARM_KEEP)};

	if (leads_anew())
		pg_atomic_fetch_add_u32(&pgq_warm->lists, 1);
	if (pg_atomic_read_u32(&pgq_warm->begun) != pg_atomic_read_u32(&pgq_warm->lists) &&
		!pgq_bgworker_is_running(&process) && !pgq_bgworker_start(&job, &process))
		pg_atomic_write_u32(&pgq_warm->level, 0);
}

/* ---- in the startup process ----------------------------------------------------------------- */

/* Not synced: after a crash the next one is as good. */
static bool
write_list(const unsigned char *list, size_t length)
{
	int			fd = BasicOpenFile(LIST_FILE ".new", O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY);
	bool		written = fd >= 0 && write(fd, list, length) == (ssize_t) length;

	if (fd >= 0)
		close(fd);
	if (written && rename(LIST_FILE ".new", LIST_FILE) == 0)
		return true;
	(void) unlink(LIST_FILE ".new");
	return false;
}

static bool
could_lead(const QuorumView *view)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);

	return self != NULL && quorum_member_unfit(self) == NULL;
}

void
pgq_pages_take(const char *data, uint32 length)
{
	static QuorumView view;
	const unsigned char *next = (const unsigned char *) data;
	const unsigned char *end = next + length;
	uint32		level = pg_atomic_read_u32(&pgq_warm->level);
	uint64		whom;

	if (!pgq_packed_get(&next, end, &whom) || !pgq_shmem_copy_view_lockless(&view))
		return;
	if (whom != 0 ? whom != view.node_id : !pgq_keep_warm || !could_lead(&view))
	{
		pg_atomic_write_u32(&pgq_warm->level, 0);
		return;
	}
	if (!write_list(next, end - next))
		return;
	if (whom != 0)
	{
		pg_atomic_write_u32(&pgq_warm->level, PGQ_WARM_READS | Max(level, 1));
		pg_atomic_write_u32(&pgq_warm->hurry, pg_atomic_read_u32(&pgq_warm->lists) + 1);
	}
	pg_atomic_fetch_add_u32(&pgq_warm->lists, 1);
	pgq_shmem_wake_worker();
}
