/*
 * base.h
 *	  Small tools that every part of the server may use.
 */
#ifndef PGQ_BASE_H
#define PGQ_BASE_H

#include "postgres.h"

#include "datatype/timestamp.h"
#include "lib/stringinfo.h"
#include "postmaster/bgworker.h"
#include "utils/guc.h"

#include "base/compat.h"
#include "base/conninfo.h"
#include "base/shmem.h"
#include "net/story.h"

/* ---- files.c ------------------------------------------------------------ */

/* A link counts, wherever it leads. */
extern bool pgq_file_exists(const char *path);

/* Remove a file or a directory with all that is in it; false when something is left. */
extern bool pgq_file_remove(const char *path);

/* Bytes on disk of a file or of a directory with all that is in it. */
extern int64 pgq_file_size(const char *path);

/* Bytes that may still be written there; as good as no limit when that is not known. */
extern int64 pgq_file_room(const char *path);

/*
 * R1.  Write a whole file, or leave the one that is there as it is.  Durable when it returns true.
 * What an interrupted call leaves is called <path>.tmp.
 */
extern bool pgq_file_replace(const char *path, const char *text, size_t length);
extern bool pgq_file_replace_secret(const char *path, const char *text, size_t length);

/* The same without a word in the log: errno says why it failed. */
extern bool pgq_file_try_replace(const char *path, const char *text, size_t length);

/*
 * Read a small file, or the begin of a longer one: size bytes with the end of the text.  Returns
 * its length, or -1 and an empty text; errno says why.
 */
extern ssize_t pgq_file_read(const char *path, char *text, size_t size);

/* The copy is durable, its name is not yet. */
extern bool pgq_file_copy(const char *from, const char *to);

/* One that exists is fine. */
extern bool pgq_directory_make(const char *path);

/* Whatever the setting "fsync" says: what a member promised depends on such names. */
extern bool pgq_directory_sync(const char *path);

/*
 * Is everything synced by one call for each file system, as recovery_init_sync_method = syncfs asks
 * for?  Else each file is.
 */
extern bool pgq_sync_whole(void);

/* Does that call tell here of a write that has failed? */
extern bool pgq_syncfs_tells(void);

/* Sync each file in an open directory, however deep. */
extern bool pgq_files_sync(int directory, const char *path);

/* Everything in that directory is on the disk, however many files it is. */
extern bool pgq_file_system_sync(const char *path);

/*
 * Everything in a data directory, its pg_wal and its tablespaces is on the disk, as of the files
 * that were written nobody has a list.  paths: gets a path on each file system, or to each
 * directory, that was synced; may be NULL.
 */
extern bool pgq_data_sync(const char *data, StringInfo paths);

/* Says in QUORUM_REASON_SIZE bytes why something is not so.  Returns false. */
extern bool pgq_because(char *why, const char *format,...) pg_attribute_printf(2, 3);

/* Log what errno says: "could not <doing> <path>".  Returns false. */
extern bool pgq_file_complain(const char *doing, const char *path);

/* ---- peer_info_files.c --------------------------------------------------- */

/* In the worker, while no majority is reachable or there is a leader.  Cheap if nothing is new. */
extern void pgq_positions_note(const QuorumView *view);

/* Of a member that was not heard since this server started: what was noted. */
extern void pgq_positions_recall(QuorumView *view);

/* ---- program.c ---------------------------------------------------------- */

/* The name under which a program finds the secrets that have no variable of the environment. */
#define PGQ_PROGRAM_SERVICE	"pg_quorum"
#define PGQ_PROGRAM_SERVICE_FD	99
#define PGQ_PROGRAM_SERVICE_FILE	"/proc/self/fd/" CppAsString2(PGQ_PROGRAM_SERVICE_FD)

/* As which it connects. */
#define PGQ_PROGRAM_NAME	"pg_quorum"

/* One line of what the program says, without its end. */
typedef void (*PgqProgramLine) (const char *line, void *arg);

/* Whom a client program talks to. */
typedef struct PgqProgramServer
{
	const PgqConninfoSecrets *secrets;	/* for libpq */

	/* Is it there?  Asked when the program has been silent for a while; NULL = of no use to ask. */
	bool		(*answers) (const void *arg);
	const void *arg;
} PgqProgramServer;

/*
 * Is it installed beside the server, or where a whole path says?  path (MAXPGPATH bytes) says where
 * it was looked for.
 */
extern bool pgq_program_find(const char *name, char *path);

/*
 * In the postmaster, before it has children, or in an errand (maintenance_worker.c).  arguments:
 * NULL-terminated, without the program's own name.  server: NULL for a program that needs none;
 * one that neither says anything nor has a server that answers is ended, and line is told an
 * error.  A shutdown signal ends the program, then this process; the next start finds the
 * journal.  True when the program ended with status 0.
 */
extern bool pgq_program_run(const char *name, const char *const *arguments,
							const PgqProgramServer *server, PgqProgramLine line, void *arg);

/*
 * In a child that was forked just now: become that program, which dies with its parent.
 * output: where all that it says goes.
 */
pg_noreturn extern void pgq_program_become(const char **argv, const PgqConninfoSecrets *secrets,
										   int output);

/*
 * Starts a program that outlives this server, and waits for nothing.  It reads *input and writes to
 * *output; what it complains of is in the server log.  False: a message was logged.
 */
extern bool pgq_program_send_off(const char *name, const char *const *arguments, int *input,
								 int *output);

/* Wait, in the same way. */
extern void pgq_program_pause(int ms);

/* In the postmaster: what asks it to stop is found there, and nowhere else. */
extern void pgq_program_hold_signals(void);
extern void pgq_program_release_signals(void);

/*
 * No program of an earlier life of this server may still be at work; waits until it has
 * ended.  Programs run from here on hold the lock as long as they live.
 */
extern bool pgq_program_lock(const char *file);
extern void pgq_program_unlock(void);

/* Signals each process of this host that is meant (0: none); returns how many those are. */
extern int	pgq_program_signal(bool (*is_meant) (pid_t pid), int signal);

/* ---- background_worker.c ------------------------------------------------------- */

typedef struct PgqJob
{
	const char *name;			/* in pg_stat_activity */
	const char *function;		/* its main function, PGDLLEXPORT */
	BgWorkerStartTime start;
	bool		sql;			/* connects to a database */
	Datum		arg;
} PgqJob;

/* From _PG_init: runs for ever, and starts again a second after it has ended. */
extern void pgq_background_register(const PgqJob *job);

/* From a process with shared memory: once.  False when max_worker_processes leaves no room. */
extern bool pgq_background_start(const PgqJob *job, BackgroundWorkerHandle **process);

/* Does the one that was started last still run?  *process is NULL from then on when it does not. */
extern bool pgq_background_runs(BackgroundWorkerHandle **process);

/* ---- background_worker.c ------------------------------------------------------ */

/*
 * By name or, where that is NULL, by number; with neither there are the shared catalogs alone.
 * Ends the process when that cannot be.
 */
extern void pgq_own_session_begin(const char *database, Oid number);

/* ---- history.c ---------------------------------------------------------- */

#define PGQ_HISTORY_DETAIL_SIZE PGQ_STORY_DETAIL_SIZE

/* One line of the file. */
typedef struct PgqHistoryEntry
{
	TimestampTz at;
	char		event[24];
	QuorumTerm	term;			/* 0 = none */
	char		node[QUORUM_NAME_SIZE]; /* empty = none */
	char		detail[PGQ_HISTORY_DETAIL_SIZE];	/* empty = none */
	double		phase_ms;		/* since the previous event of this election, or how long it took;
								 * < 0 = none */
} PgqHistoryEntry;

/* From the worker: append one event and say it in the server log.  Never throws. */
extern void pgq_history_note(const QuorumNote *note, const QuorumMemberSet *members);

/*
 * From the worker: append an event that is not the core's.  It says nothing in the log.
 * node, detail: empty = none; ms: < 0 = none.  Never throws.
 */
extern void pgq_history_tell(const char *event, QuorumTerm term, const char *node,
							 const char *detail, double ms);

/*
 * From the worker, when this server becomes a member: what its data directory was copied
 * with is the story of another node.  Never throws.
 */
extern void pgq_history_forget(void);

/* From a backend: call fn for every entry, oldest first.  Lines that make no sense are skipped. */
extern void pgq_history_read(void (*fn) (const PgqHistoryEntry *entry, void *arg), void *arg);

/* ---- log_watch.c -------------------------------------------------------- */

/* The texts are in log_watch.c; each kind has one watcher. */
typedef enum PgqHeard
{
	PGQ_HEARD_SHUTDOWN,			/* postmaster: it has been asked to stop */
	PGQ_HEARD_SMART_STOP,		/* postmaster: it waits for its sessions to end */
	PGQ_HEARD_STOPPING,			/* postmaster: its children have to end, one after the other */
	PGQ_HEARD_CHILD_ENDED,		/* postmaster: one that did not end with status 0 */
	PGQ_HEARD_RELOAD,			/* postmaster: it is about to read its configuration again */
	PGQ_HEARD_NO_COPYING,		/* postmaster: something is missing to copy logical slots */
	PGQ_HEARD_PROMOTION,		/* startup: the number in the message becomes the timeline */
	PGQ_HEARD_REPLAY_STOPPED,	/* startup: a pause, or settings that are too small */
	PGQ_HEARD_NO_ORIGIN,		/* startup: no place is left for another replication origin */
	PGQ_HEARD_HIDDEN_WAL,		/* startup: a segment of a newer timeline hides WAL */
	PGQ_HEARD_STREAM_ENDED,		/* walreceiver: the message says why */
	PGQ_HEARD_NO_RECOVERY,		/* startup: these data never become consistent */
	PGQ_HEARD_CHECKPOINT,		/* checkpointer: it begins a checkpoint or a restartpoint */
	PGQ_HEARD_CHECKPOINT_END,	/* ... and has ended it */
	PGQ_HEARD_KINDS
} PgqHeard;

/* Gets the message as it is logged, maybe translated.  The process that logs it waits. */
typedef void (*PgqLogWatcher) (const char *message);

/* From _PG_init, postmaster only. */
extern void pgq_log_watch(PgqHeard heard, PgqLogWatcher watcher);

/* Whatever is about to be logged. */
extern void pgq_log_watch_tell(const ErrorData *edata);

/* ---- try_catch.c ----------------------------------------------------------- */

/*
 * NULL when the part has come to its end; else what went wrong, until the next call.  Locks that
 * the part has taken are still held then.
 */
extern const ErrorData *pgq_caught(void (*part) (void *argument), void *argument);

/* ---- config_file.c ------------------------------------------------------- */

/* postgresql.conf and what it includes, then postgresql.auto.conf. */
extern ConfigVariable *pgq_configured_read(void);

/* The same as the next start sees it: a setting whose line has gone since has its usual value. */
extern ConfigVariable *pgq_configured_read_next(void);

/* Is postgresql.auto.conf there, but not for this server?  errno says why. */
extern bool pgq_configured_auto_hidden(void);

/* postgresql.auto.conf alone; an error when it cannot be read or understood. */
extern ConfigVariable *pgq_configured_read_auto(void);

/* A line before the others; a value of NULL removes the one that is there. */
extern ConfigVariable *pgq_configured_line(const char *name, const char *value,
										   ConfigVariable *next);

/* The last line for a name counts; NULL = there is none. */
extern const char *pgq_configured_value(const ConfigVariable *settings, const char *name);

/* "1GB" and "1024MB" are the same value. */
extern bool pgq_configured_same(const char *name, const char *one, const char *other);

/*
 * The value of the next start.  settings: all that the files say, or NULL for what is in force;
 * usual: when the files leave it to the server, or have no value of that kind.
 */
extern const char *pgq_configured_next(const ConfigVariable *settings, const char *name,
									   const char *usual);
extern int	pgq_configured_number(const ConfigVariable *settings, const char *name, int usual);
extern bool pgq_configured_switch(const ConfigVariable *settings, const char *name, bool usual);

/* The settings that a restart would change: names, and the values that are in force. */
extern ConfigVariable *pgq_configured_pending(void);

/*
 * Writes postgresql.auto.conf as ALTER SYSTEM does: what it has now, with these changes.  An error
 * when that fails.  The caller has the lock, if there are others.
 */
extern void pgq_configured_change(const ConfigVariable *changes);

/* ---- database_list.c -------------------------------------------------------- */

#define PGQ_DATABASES_MAX	16

typedef struct PgqDatabases
{
	int			count;
	char		names[PGQ_DATABASES_MAX][NAMEDATALEN];
} PgqDatabases;

/*
 * What to try, the likeliest first: the preferred one ("": none), that of the configuration, those
 * that were noted, and the usual ones.
 */
extern void pgq_databases_load(PgqDatabases *databases, const char *preferred);

/*
 * In a process that has shared catalogs: note those of this cluster that let somebody in, for a
 * time when no catalog can be read.
 */
extern void pgq_databases_note(void);

/* ---- peer_info_files.c ----------------------------------------------------- */

/* In the worker, now and then. */
extern void pgq_members_note(const QuorumView *view);

/* ---- notify.c ----------------------------------------------------------- */

/* In the postmaster.  Nothing is said while we stop in order to start again ... */
extern void pgq_notify_mute(void);

/* ... and the next life is told where to speak. */
extern void pgq_notify_unmute(void);

/* Write external_pid_file, earlier than the server does. */
extern void pgq_notify_pid(void);

/*
 * A step that may take longer than a service may take to start; call it often.  The first
 * call names the step for systemctl status, until pgq_notify_done(), and writes that file.
 */
extern void pgq_notify_busy(void);
extern void pgq_notify_done(void);

/* ---- server_log.c ------------------------------------------------------- */

/* Now and then, from a process that may take its time. */
extern void pgq_server_log_trim(void);

/* ---- quick_exit.c ------------------------------------------------------- */

/* For all children of the postmaster; from _PG_init there. */
extern void pgq_quick_exit_init(void);

#endif							/* PGQ_BASE_H */
