/*
 * clone.c
 *	  A new copy of the cluster's data, where a rewind cannot bring them back.
 *
 * pg_basebackup does the copying and pg_verifybackup the checking.  The copy is made beside
 * the data directory's own files, in the place from which rewound data come back too, so it
 * takes effect at one moment (rejoin.c); a copy that was interrupted is begun anew.
 *
 * The old data may be the last that there are.  They are moved when there is a leader, come back
 * when it could not be copied, and are removed, for want of room, only when the source has read
 * all of its files without an error and a majority has confirmed the leader.
 *
 * Rules: H72 (the copy is a recovering member, whatever the label says), H73, R9, W6, W10.
 */
#include "postgres.h"

#include <ftw.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "common/file_perm.h"
#include "utils/guc.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/program.h"
#include "core/quorum_members.h"
#include "datadir/rejoin_data_files.h"
#include "net/state.h"
#include "rejoin.h"

#define LEADER_POLL_MS	1000
#define LEADER_SAY_MS	30000
#define LEADER_MAX_MS	5000	/* for a node that can start without */

/* A copy ends when its next segment of WAL finds no room, while files are written beside it. */
#define FULL_SEGMENTS	2

#define RATE_MIN_KB		32		/* the limits of pg_basebackup --max-rate */
#define RATE_MAX_KB		(1024 * 1024)

static int	max_rate_kb = 0;

/* What a program has said so far. */
typedef struct Told
{
	const char *program;
	char	   *why;			/* the last error */
	bool		no_space;
} Told;

static bool has_other_data(const QuorumHardState *hard);
static void set_source(PgqJournal *journal, const QuorumMember *member);
static bool clear_copy(const PgqCloneLinks *linked);
static bool clone_member(PgqJournal *journal, const QuorumHardState *hard,
						 const QuorumMember *member, PgqCloneLinks *linked, char *why);
static bool copy(const PgqSource *source, const char **arguments, int count, bool *no_space,
				 char *why);
static bool set_modes(void);
static int	set_mode(const char *path, const struct stat *status, int type, struct FTW *at);
static void note_line(const char *line, void *arg);

/* Define quorum.clone_max_rate.  Called from _PG_init(), before the GUC prefix is reserved. */
void
pgq_clone_define_guc(void)
{
	DefineCustomIntVariable("quorum.clone_max_rate",
							"Sets how much data per second this member copies when it is cloned.",
							"0 disables the limit. A value below 32kB is treated as 32kB.",
							&max_rate_kb, 0, 0, RATE_MAX_KB, PGC_SIGHUP, GUC_UNIT_KB, NULL, NULL,
							NULL);
}

bool
pgq_clone_possible(char *why)
{
	char		path[MAXPGPATH];

	if (!pgq_auto_clone && !pgq_clone_is_requested_by_operator())
		strlcpy(why, "quorum.auto_clone is off", QUORUM_REASON_SIZE);
	else if (!pgq_linked_possible(why))
		return false;
	else if (!pgq_program_find("pg_basebackup", path))
		snprintf(why, QUORUM_REASON_SIZE, "program \"%.100s\" was not found", path);
	else
		return pgq_parking_possible(why);
	return false;
}

/* ---- whom to copy ------------------------------------------------------------- */

void
pgq_clone_see_members(PgqJournal *journal, QuorumHardState *hard)
{
	const QuorumMember *source;
	int			index;

	pgq_state_read_members(&hard->members);
	index = quorum_members_find(&hard->members, journal->source);
	if (index < 0)
		return;
	source = &hard->members.members[index];
	journal->source_port = source->pg_port;
	strlcpy(journal->source_host, source->host, sizeof(journal->source_host));
}

bool
pgq_clone_find_source(PgqJournal *journal, QuorumHardState *hard, char *why)
{
	bool		alone = pgq_journal_has_unelected_writes(journal);
	bool		can_start = pgq_journal_can_start_without_clone(journal);
	uint64		begun = pgq_now_mono();
	uint64		said = 0;

	if (!has_other_data(hard))
		return pgq_because(why, "no other member has data");
	for (;;)
	{
		uint64		now;

		if (pgq_clone_find_leader(journal, hard, hard->term, NULL, why) ||
			(!can_start && pgq_clone_find_leader(journal, hard, 0, NULL, why)))
			return true;
		now = pgq_now_mono();
		if (can_start && now - begun > LEADER_MAX_MS * UINT64CONST(1000))
			return false;
		if (said == 0 || now - said > LEADER_SAY_MS * UINT64CONST(1000))
		{
			said = now;
			ereport(LOG,
					(errmsg("quorum: waiting for a leader from which to clone this member: %s", why),
					 alone ? errdetail(PGQ_WRITTEN_ALONE_DETAIL) :
					 errdetail("If a leader becomes available, the clone begins automatically."),
					 alone ? errhint(PGQ_WRITTEN_ALONE_HINT) : 0));
		}
		pgq_program_pause(LEADER_POLL_MS);
		pgq_clone_see_members(journal, hard);
	}
}

/*
 * Return true if the state file lists another member with data.  Otherwise "why"
 * (QUORUM_REASON_SIZE bytes) receives the reason.
 */
bool
pgq_clone_has_other_data_member(char *why)
{
	static QuorumHardState hard;

	return pgq_state_read(&hard, why) == PGQ_MEMBER &&
		(has_other_data(&hard) || pgq_because(why, "no other member has data"));
}

/* Return true if a majority confirms the leader that the journal names. */
static bool
is_leader_confirmed(const PgqJournal *journal, char *why)
{
	PgqSource	leader = {0};
	PgqSourceInfo facts = {.require_quorum = true};

	if (!pgq_rejoin_peer_init_conninfo(&leader, journal->source_name, journal->source_host,
									   journal->source_port))
		return pgq_because(why, "%s", leader.conninfo_error);
	return pgq_rejoin_peer_query_leader_status(&leader, &facts, why) != PGQ_SOURCE_NO_LEADER;
}

/*
 * Return true if another member leads, a majority confirms it, and a sound member can be cloned.
 * The leader is recorded in *journal.  Otherwise "why" receives the reason.  Does not wait.
 */
bool
pgq_clone_find_confirmed_source(PgqJournal *journal, const QuorumHardState *hard, char *why)
{
	PgqCloneSources sources;

	strlcpy(why, "no other member has data", QUORUM_REASON_SIZE);
	return pgq_clone_find_leader(journal, hard, hard->term, NULL, why) &&
		is_leader_confirmed(journal, why) && pgq_clone_list_sources(journal, hard, &sources, why);
}

static bool
has_other_data(const QuorumHardState *hard)
{
	for (int i = 0; i < hard->members.count; i++)
	{
		if (hard->members.members[i].id != hard->node_id && hard->members.members[i].pg_port != 0)
			return true;
	}
	return false;
}

/*
 * Query each member once for a leader of term "oldest" or later, and record it in *journal.
 * Returns false, with the reason in "why", if there is none.  "tablespaces" may be NULL.
 *
 * Who leads a term before the one that this node has promised is a leader all the same: one that
 * was replaced is a standby soon, and does not answer (H70).  It gives way when the copy says what
 * it has promised (E7), which the copy can only do when it is there.
 */
bool
pgq_clone_find_leader(PgqJournal *journal, const QuorumHardState *hard, QuorumTerm oldest,
					  PgqLinks *tablespaces, char *why)
{
	PgqSource	source = {0};
	char		older[QUORUM_REASON_SIZE] = "";
	int			weight = -1;	/* of why: the known leader counts most, a standby least */

	/* A lost member costs a timeout, so the known leader comes first, or last if replaced. */
	int			first = Max(quorum_members_find(&hard->members, journal->source), 0) +
		(pgq_rejoin_peer_check_leader_replaced() ? 1 : 0);

	for (int i = first; i < first + hard->members.count; i++)
	{
		const QuorumMember *member = &hard->members.members[i % hard->members.count];
		PgqSourceInfo facts = {.tablespaces = tablespaces};
		char		said[QUORUM_REASON_SIZE];

		if (member->id == hard->node_id || member->pg_port == 0)
			continue;
		if (!pgq_rejoin_peer_init_conninfo(&source, member->name, member->host, member->pg_port))
			return pgq_because(why, "%s", source.conninfo_error);
		if (pgq_rejoin_peer_query_leader_status(&source, &facts, said) == PGQ_SOURCE_NO_LEADER)
		{
			int			its = facts.is_standby ? 0 : member->id == journal->source ? 2 : 1;

			if (its > weight)
				strlcpy(why, said, QUORUM_REASON_SIZE);
			weight = Max(weight, its);
			continue;
		}
		if (facts.term < oldest)
		{
			snprintf(older, sizeof(older), "%s is the leader of term %u, but this member has voted in term %u",
					 member->name, facts.term, hard->term);
			continue;
		}
		journal->term = facts.term;
		set_source(journal, member);
		return true;
	}
	if (older[0] != '\0')
		strlcpy(why, older, QUORUM_REASON_SIZE);
	return false;
}

static void
set_source(PgqJournal *journal, const QuorumMember *member)
{
	journal->source = member->id;
	journal->source_port = member->pg_port;
	strlcpy(journal->source_name, member->name, sizeof(journal->source_name));
	strlcpy(journal->source_host, member->host, sizeof(journal->source_host));
}

/* ---- the old data ------------------------------------------------------------- */

/* Once what lies outside is noted, PGQ_PARKED_DATA is an unfinished copy. */
static bool
set_old_aside(void)
{
	return pgq_linked_is_noted() ||
		((pgq_file_exists(PGQ_DAMAGED_DATA) || rename(PGQ_PARKED_DATA, PGQ_DAMAGED_DATA) == 0) &&
		 pgq_directory_sync(PGQ_REJOIN_DIR) && pgq_linked_note(PGQ_DAMAGED_DATA));
}

bool
pgq_clone_undo(const PgqCloneLinks *linked)
{
	if (pgq_file_exists(PGQ_DAMAGED_DATA) && !pgq_parking_in_place() &&
		!(clear_copy(linked) && rename(PGQ_DAMAGED_DATA, PGQ_PARKED_DATA) == 0 &&
		  pgq_directory_sync(PGQ_REJOIN_DIR)))
		return pgq_file_complain("move back", PGQ_DAMAGED_DATA);
	pgq_linked_forget_note();
	return pgq_parking_back() && pgq_file_remove(PGQ_PARKED_DATA);
}

static bool
has_room(void)
{
	int64		size = pgq_file_size(PGQ_DAMAGED_DATA) - pgq_file_size(PGQ_CLONE_COMMAND_DIR);

	return pgq_file_room(PGQ_REJOIN_DIR) >= size + size / 5 && pgq_linked_has_room();
}

/* With what has been copied still there: "No space left" may be what the leader says of its own. */
static bool
is_full(const PgqCloneLinks *linked)
{
	return Min(pgq_file_room(PGQ_REJOIN_DIR), pgq_linked_room(&linked->target_dirs)) <
		(int64) FULL_SEGMENTS * wal_segment_size;
}

/* A node that streams is worth more than old data, but nothing is worth more than the last ones. */
static bool
drop_old(PgqJournal *journal, const QuorumHardState *hard, const PgqSource *source,
		 const PgqCloneLinks *linked, char *why)
{
	PgqRejoinPhase phase = journal->phase;

	if (phase == PGQ_REJOIN_WANTS_CLONE)
	{
		ereport(LOG,
				(errmsg("quorum: checking that member %s can read all of its data before cloning from it", source->name),
				 errdetail("This member has too little free disk space for both its old data and "
						   "the clone, so it has to remove the old data first. It removes them "
						   "only if the check succeeds.")));
		if (!pgq_rejoin_peer_verify_backup_checksums(source, why))
			return false;
	}

	/* This member has not waited for its turn (W1), so another one may be here at the same time. */
	if (phase == PGQ_REJOIN_WANTS_CLONE && journal->repairs_at_boot &&
		!pgq_clone_other_standby_has_data(journal, hard))
		return pgq_because(why, "there is no disk space for a second copy, and the old data are kept while no other standby is running");
	if (!is_leader_confirmed(journal, why))
		return false;
	ereport(LOG,
			(errmsg("quorum: removing the old data before the clone, because there is not enough "
					"disk space to keep them"),
			 errdetail("This member has no usable data until the clone is complete.")));
	journal->phase = PGQ_REJOIN_NEEDS_CLONE;
	if (pgq_journal_write(journal))
	{
		pgq_clone_keep_old_files_for_delta_restore(linked);
		return pgq_file_remove(PGQ_DAMAGED_DATA) && pgq_linked_drop();
	}
	journal->phase = phase;
	return pgq_because(why, "the progress file of the clone could not be written");
}

/* ---- the copy ----------------------------------------------------------------- */

bool
pgq_clone(PgqJournal *journal, const QuorumHardState *hard, PgqCloneLinks *linked, char *why)
{
	PgqSource	leader = {0};
	PgqCloneSources sources;
	int			retries = 0;

	/* it may have lost its term since it was found */
	if (!pgq_clone_find_leader(journal, hard, journal->term, &linked->source_tablespaces, why) ||
		!pgq_clone_list_sources(journal, hard, &sources, why))
		return false;
	strlcpy(why, "the data could not be moved aside", QUORUM_REASON_SIZE);
	if ((pgq_parking_in_place() && !pgq_linked_remove_remnants()) || !pgq_parking_away() ||
		!set_old_aside() || !clear_copy(linked))
		return false;

	/* The leader then retains the WAL that follows the copy, whichever member is copied. */
	if (pgq_rejoin_peer_init_conninfo(&leader, journal->source_name, journal->source_host,
									  journal->source_port))
		pgq_rejoin_peer_drop_slot_if_wal_lost(&leader, hard->node_id);
	for (int i = 0; i < sources.count; i++)
	{
		if (clone_member(journal, hard, sources.members[i], linked, why))
		{
			set_source(journal, sources.members[i]);
			return true;
		}
		if (!clear_copy(linked))
			break;
		if (i + 1 < sources.count)
			ereport(LOG,
					(errmsg("quorum: could not clone from %s, trying %s instead: %s", sources.members[i]->name,
							sources.members[i + 1]->name, why)));
		else if (strstr(why, PGQ_COPY_STALLED_TEXT) != NULL && retries++ < PGQ_COPY_RETRIES_MAX)
			i--;
	}
	return false;
}

/* Copy one member into PGQ_PARKED_DATA.  The old data must have been set aside. */
static bool
clone_member(PgqJournal *journal, const QuorumHardState *hard, const QuorumMember *member,
			 PgqCloneLinks *linked, char *why)
{
	static const char *arguments[PGQ_LINKED_MAX + 18];
	PgqSource	source = {0};
	PgqSourceInfo facts = {.tablespaces = &linked->source_tablespaces};
	bool		is_leader = member->id == journal->source;
	int			count = 0;
	bool		no_room;
	bool		uses_slot = true;

	if (!pgq_rejoin_peer_init_conninfo(&source, member->name, member->host, member->pg_port))
		return pgq_because(why, "%s", source.conninfo_error);
	if (!is_leader)
		pgq_rejoin_peer_allow_standby_as_source(&source);

	/* Each member may have its tablespaces at other paths. */
	if (pgq_rejoin_peer_query_leader_status(&source, &facts, why) == PGQ_SOURCE_NO_LEADER &&
		(is_leader || !facts.is_standby))
		return false;
	if (!clear_copy(linked))
		return pgq_because(why, "an unfinished copy could not be removed");
	if (!pgq_linked_arguments(linked, arguments, &count, why))
		return false;
	no_room = !has_room();
	while (!no_room || drop_old(journal, hard, &source, linked, why))
	{
		bool		has_old = pgq_file_exists(PGQ_DAMAGED_DATA);
		bool		no_space;

		if (pgq_clone_command_run(journal, hard, linked))
			return set_modes() && pgq_parking_sync();
		ereport(LOG,
				(errmsg("quorum: cloning from %s (member ID %u), which is %s in election term %u", member->name, member->id,
						is_leader ? "the leader" : "a standby", journal->term),
				 errdetail("The data of this member are being replaced by a copy from that "
						   "member.")));
		if (copy(&source, arguments, count, &no_space, why))
			return true;

		/* Clients may have taken all slots.  This member's own slot retains the WAL as well. */
		if (uses_slot && strstr(why, "CREATE_REPLICATION_SLOT") != NULL && clear_copy(linked))
		{
			uses_slot = no_room = false;
			arguments[count++] = "--no-slot";
			continue;
		}
		no_room = no_space && is_full(linked);
		if (!clear_copy(linked) || !no_room || !has_old)
			break;
	}
	return false;
}

static bool
clear_copy(const PgqCloneLinks *linked)
{
	return pgq_linked_clear(&linked->source_tablespaces) && pgq_file_remove(PGQ_PARKED_DATA);
}

static bool
copy(const PgqSource *source, const char **arguments, int count, bool *no_space, char *why)
{
	const char *verify[] = {"-q", PGQ_PARKED_DATA, NULL};
	char		rate[32];
	const char *fixed[] = {"-D", PGQ_PARKED_DATA, "-X", "stream", "-c", "fast", "-w", "-P", "-N",
	"-n", "-l", "pg_quorum clone", "-d", source->conninfo.text, max_rate_kb > 0 ? rate : NULL, NULL};
	Told		told = {.why = why};
	char		path[MAXPGPATH];

	*no_space = false;
	snprintf(rate, sizeof(rate), "--max-rate=%d", Max(max_rate_kb, RATE_MIN_KB));
	memcpy(arguments + count, fixed, sizeof(fixed));
	strlcpy(why, "the copy could not be made", QUORUM_REASON_SIZE);
	told.program = "pg_basebackup";
	if (!pgq_rejoin_peer_run_copy_program(source, told.program, arguments, note_line, &told))
	{
		*no_space = told.no_space;
		return false;
	}
	told.program = "pg_verifybackup";
	return (!pgq_program_find(told.program, path) ||
			pgq_program_run(told.program, verify, NULL, note_line, &told)) &&
		set_modes() && pgq_parking_sync();
}

/* pg_basebackup takes those of the leader, which may let a group read, and this node nobody. */
static bool
set_modes(void)
{
	return nftw(PGQ_PARKED_DATA, set_mode, 16, 0) == 0 ||
		pgq_file_complain("set the modes of the files in", PGQ_PARKED_DATA);
}

static int
set_mode(const char *path, const struct stat *status, int type, struct FTW *at)
{
	mode_t		mode = type == FTW_D ? pg_dir_create_mode : pg_file_create_mode;

	(void) at;
	return (type == FTW_D || type == FTW_F) && (status->st_mode & 0777) != mode ?
		chmod(path, mode) : 0;
}

static void
note_line(const char *line, void *arg)
{
	Told	   *told = arg;
	size_t		length = strlen(told->program);

	if (strncmp(line, told->program, length) == 0 && line[length] == ':')
		line += length + 2;
	if (strncmp(line, "error: ", 7) == 0)
		snprintf(told->why, QUORUM_REASON_SIZE, "%s: %s", told->program, line + 7);
	if (strstr(line, "No space left on device") != NULL)
		told->no_space = true;
	ereport(LOG, (errmsg("quorum: %s: %s", told->program, line)));
}
