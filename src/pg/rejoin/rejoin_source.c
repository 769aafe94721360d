/*
 * rejoin_source.c
 *	  The leader as client programs reach it: connection string, and whether it leads.
 *
 * Not here: what is fetched from it (rejoin.c), nor who it is (the worker, journal.c).
 *
 * Rules: H70 (never a deposed source), H46.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "common/connect.h"
#include "storage/fd.h"

#include "base/compat.h"
#include "base/conninfo.h"
#include "base/database_list.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/passfile.h"
#include "base/program.h"
#include "base/slot_name.h"
#include "rejoin.h"

#define READY_MS		30000	/* for the leader's first checkpoint */
#define READY_POLL_MS	100
#define SILENT_MAX		3		/* a question that gets no answer is asked again */
#define SILENT_MS		500
#define QUICK_US		UINT64CONST(2000000)	/* later refusals are not those of a database */
#define RECEIVE_US_MAX	(600 * UINT64CONST(1000000))	/* for one segment of WAL */
#define PLACE_TRIES		5		/* for a connection */
#define PLACE_MS		500

/*
 * H46: which timeline pg_rewind finds.  Nobody waits for the first checkpoint of a new leader,
 * which syncs all new files; but before 16 one of release 1.1, without this setting, needs it.
 */
#define REPLAYED \
	"(SELECT greatest(timeline_id, min_recovery_end_timeline) FROM pg_control_recovery())"
#define REWINDS_TO \
	(PGQ_REWIND_KNOWS_REPLAYED_TIMELINE ? REPLAYED : \
	 "CASE WHEN current_setting('quorum.switchover_check', true) IS NULL THEN timeline_id" \
	 " ELSE " REPLAYED " END")

/*
 * What a line tells is its first word: the order is nobody's.  pg_rewind reads files, and what it
 * needs for that is granted in each database of its own.
 */
#define LEADS_SQL \
	"SELECT CASE WHEN pg_is_in_recovery() THEN 'follows' ELSE 'leads ' ||" \
	" pg_walfile_name(pg_current_wal_lsn()) || ' ' || %s END || ' ' ||" \
	" has_function_privilege('pg_read_binary_file(text, bigint, bigint, boolean)', 'execute')::int" \
	" || CASE WHEN pg_is_in_recovery() THEN '' ELSE ' ' || pg_current_wal_insert_lsn()::text END" \
	" FROM pg_control_checkpoint()"
/* What ALTER ROLE ... SET may say to programs that read files, and answers line by line. */
#define ROLE_SETTINGS \
	" -c role=none -c client_min_messages=warning" \
	" -c default_transaction_isolation=read\\ committed"

/*
 * The majority confirms the answer, whether the gate is open or not: it may wait for the member
 * that asks.  Only release 1.2 and older, without the second setting, need an open one.
 */
#define CONFIRMED_SQL \
	" WHERE set_config('quorum.read_consistency', CASE WHEN" \
	" current_setting('quorum.read_max_age', true) IS NULL THEN 'quorum' ELSE 'elected' END, false)" \
	" IS NOT NULL"
#define MORE_SQL		"SELECT NULL WHERE false"
#define TABLESPACES_SQL \
	" UNION ALL SELECT 'tablespace ' || oid || ' ' || pg_tablespace_location(oid)" \
	" FROM pg_tablespace WHERE oid >= 16384"
#define HISTORY_SQL \
	" UNION ALL SELECT 'history ' || replace(convert_from(pg_read_binary_file(name, 0," \
	" (pg_stat_file(name, true)).size, true), 'LATIN1'), E'\\n', E'\\nhistory ')" \
	" FROM concat('pg_wal/', left(pg_walfile_name(pg_current_wal_lsn()), 8), '.history') AS name"

static bool join_service(PgqConninfoSecrets *secrets);
static bool copy_service(const char *path, const char *service, PgqConninfoSecrets *secrets);
static bool answers(const void *source);
static bool streams_on(const void *stream);
static bool ask_through(const PgqSource *source, const char *name, PgqSourceFacts *facts,
						char *why);
static bool run_psql(const PgqSource *source, const char *name, const char *replication,
					 const char *sql, const char *more, PgqProgramLineCallback line, void *arg);
static const char *without_address(const char *line);
static bool ask(const PgqSource *source, const char *sql, char *line);
static void note_line(const char *line, void *arg);
static void note_first_line(const char *line, void *arg);
static void note_answer(const char *line, void *arg);
static void note_tablespace(const char *line, PgqLinks *tablespaces);

/* What psql says: an answer or a complaint. */
typedef struct Answer
{
	PgqSourceFacts *facts;
	char	   *why;
} Answer;

/* A stream of which the end is waited for. */
typedef struct Stream
{
	const PgqSource *source;
	uint64		until;
} Stream;

/* The one that was asked last, and through which a rewind is possible; "" = not known. */
static char database[NAMEDATALEN] = "";

/* Of the leader that was asked last. */
static XLogRecPtr log_end = InvalidXLogRecPtr;

bool
pgq_source_make(PgqSource *source, const char *name, const char *host, uint16 port)
{
	static PgqDatabaseList databases;
	PgqConninfo *made = &source->conninfo;
	char		named[PGQ_CONNINFO_VALUE_SIZE];
	char		number[16];

	strlcpy(source->name, name, sizeof(source->name));
	pgq_database_list_load(&databases, database);
	pgq_conninfo_build_start(made, &source->secrets);
	if (source->secrets.service[0] != '\0')
	{
		if (!join_service(&source->secrets))
			made->error = "The service that it names was not found, or is too long.";
		pgq_conninfo_add(made, "service", PGQ_PROGRAM_SERVICE);

		/* libpq 19 looks there first; older ones refuse the keyword */
		pgq_conninfo_get_value(pgq_conninfo, "servicefile", named, sizeof(named));
		if (named[0] != '\0')
			pgq_conninfo_add(made, "servicefile", PGQ_PROGRAM_SERVICE_FILE);
	}
	pgq_conninfo_add(made, "host", host);
	pgq_conninfo_add(made, "hostaddr", "");
	snprintf(number, sizeof(number), "%u", port);
	pgq_conninfo_add(made, "port", number);
	pgq_conninfo_add(made, "dbname", databases.names[0]);
	pgq_conninfo_add(made, "application_name", PGQ_PROGRAM_NAME);
	pgq_conninfo_add(made, "target_session_attrs", "primary");

	/* paths are compared, and used, as they are */
	pgq_conninfo_add(made, "client_encoding", "SQL_ASCII");

	/*
	 * pg_rewind lists files with a query that looks costly enough to be compiled for a
	 * second.  The gate of a new leader may wait for just this node: it reads files there,
	 * not rows, and is served before the gate opens (W1).
	 */
	if (pgq_conninfo_build_finish(made, ROLE_SETTINGS " -c jit=off -c quorum.read_consistency=local"
						 " -c quorum.read_timeout=5000"))
		return true;
	snprintf(source->why_not, sizeof(source->why_not), "quorum.conninfo cannot be used: %s",
			 made->error);
	return false;
}

/*
 * The service file that secrets are passed in takes the place of the user's own.  So what that
 * says of the service in quorum.conninfo goes along, behind them, as the first of two equal
 * keywords counts there.
 */
static bool
join_service(PgqConninfoSecrets *secrets)
{
	const char *file = getenv("PGSERVICEFILE");
	const char *directory = getenv("PGSYSCONFDIR");
	char		service[PGQ_CONNINFO_VALUE_SIZE];
	char		path[MAXPGPATH];

	pgq_conninfo_get_value(pgq_conninfo, "service", service, sizeof(service));
	if (service[0] == '\0')
		return true;
	pgq_conninfo_get_value(pgq_conninfo, "servicefile", path, sizeof(path));
	if (path[0] != '\0')
		return copy_service(path, service, secrets);
	if (file != NULL)
		strlcpy(path, file, sizeof(path));
	else if (get_home_path(path))
		strlcat(path, "/.pg_service.conf", sizeof(path));
	if (copy_service(path, service, secrets))
		return true;
	snprintf(path, sizeof(path), "%s/pg_service.conf", directory ? directory : "");
	return copy_service(path, service, secrets);
}

/* As libpq looks for it (fe-connect.c, parseServiceFile). */
static bool
copy_service(const char *path, const char *service, PgqConninfoSecrets *secrets)
{
	FILE	   *file = fopen(path, "r");
	size_t		length = strlen(service);
	char		line[1024];
	bool		found = false;
	bool		fits = true;

	while (file != NULL && fits && fgets(line, sizeof(line), file) != NULL)
	{
		const char *text = line + strspn(line, " \t");

		if (text[0] != '[')
			fits = !found || strlcat(secrets->service, line, sizeof(secrets->service)) <
				sizeof(secrets->service);
		else if (found)
			break;
		else
			found = strncmp(text + 1, service, length) == 0 && text[length + 1] == ']';
	}
	if (file != NULL)
		fclose(file);
	return found && fits;
}

bool
pgq_source_run(const PgqSource *source, const char *name, const char *const *arguments,
			   PgqProgramLineCallback line, void *arg)
{
	PgqProgramServer server = {
		.secrets = &source->secrets,
		.is_responsive = answers,
		.arg = source
	};

	return pgq_program_run(name, arguments, &server, line, arg);
}

static bool
answers(const void *source)
{
	PgqSourceFacts facts = {0};
	char		why[QUORUM_REASON_SIZE];

	return pgq_source_ask(source, &facts, why) != PGQ_SOURCE_SILENT;
}

PgqSourceAnswer
pgq_source_ask(const PgqSource *source, PgqSourceFacts *facts, char *why)
{
	static PgqDatabaseList databases;
	const char *other = NULL;	/* it answers, but nobody could rewind through it */
	uint64		begun = pgq_now_mono();
	char		said[QUORUM_REASON_SIZE];
	bool		answered = false;
	bool		closed = false;

	why[0] = '\0';
	pgq_database_list_load(&databases, database);
	for (int i = 0; i < databases.count && pgq_now_mono() - begun < QUICK_US; i++)
	{
		if (ask_through(source, databases.names[i], facts, said))
		{
			answered = facts->may_rewind;
			if (answered)
			{
				strlcpy(database, databases.names[i], sizeof(database));
				break;
			}
			if (other == NULL)
				other = databases.names[i];
			continue;
		}
		closed |= facts->term != 0;

		/* who was let in knows best what is wrong */
		if (i == 0 || facts->term != 0)
			snprintf(why, QUORUM_REASON_SIZE, "%s: %s", source->name, said);

		/* a severity, in any language: else there was no server that could refuse a database */
		if (strstr(said, ":  ") == NULL)
			break;
	}
	if (!answered && other != NULL)
		answered = ask_through(source, other, facts, said);
	if (!answered && MyProcPid == PostmasterPid)
		(void) pgq_passfile_swap_on_auth_error(why);
	if (!answered)
		return closed ? PGQ_SOURCE_CLOSED : PGQ_SOURCE_SILENT;
	if (facts->follows)
	{
		snprintf(why, QUORUM_REASON_SIZE, "%s does not lead", source->name);
		return PGQ_SOURCE_SILENT;
	}
	return facts->checkpoint_term == facts->term ? PGQ_SOURCE_LEADS : PGQ_SOURCE_NOT_READY;
}

/* why: QUORUM_REASON_SIZE bytes. */
static bool
ask_through(const PgqSource *source, const char *name, PgqSourceFacts *facts, char *why)
{
	Answer		answer = {.facts = facts, .why = why};
	char		first[1024];
	char		more[1024];

	snprintf(first, sizeof(first), LEADS_SQL "%s", REWINDS_TO,
			 facts->confirmed ? CONFIRMED_SQL : "");
	snprintf(more, sizeof(more), MORE_SQL "%s%s", facts->tablespaces ? TABLESPACES_SQL : "",
			 facts->history ? HISTORY_SQL : "");
	why[0] = '\0';
	facts->term = 0;
	facts->follows = false;
	facts->may_rewind = false;
	if (facts->history && facts->history->data == NULL)
		initStringInfo(facts->history);
	else if (facts->history)
		resetStringInfo(facts->history);
	if (facts->tablespaces)
		pgq_linked_empty(facts->tablespaces);
	if (run_psql(source, name, "database", first, facts->tablespaces || facts->history ? more : NULL,
				 note_answer, &answer) &&
		(facts->term != 0 || facts->follows))
		return true;
	if (why[0] == '\0')
		strlcpy(why, "no answer", QUORUM_REASON_SIZE);
	return facts->follows;
}

bool
pgq_source_leads(const PgqJournal *journal, StringInfo history, PgqLinks *tablespaces, bool *asked,
				 char *why)
{
	static PgqSource source;
	PgqSourceFacts facts = {.history = history, .tablespaces = tablespaces};
	PgqSourceAnswer answer;
	int			silent = 0;

	if (!pgq_source_make(&source, journal->source_name, journal->source_host,
						 journal->source_port))
	{
		strlcpy(why, source.why_not, QUORUM_REASON_SIZE);
		return false;
	}
	for (int waited = 0; waited < READY_MS; waited += READY_POLL_MS)
	{
		answer = pgq_source_ask(&source, &facts, why);
		if (asked != NULL)
			*asked = answer != PGQ_SOURCE_SILENT;
		if (answer == PGQ_SOURCE_SILENT || answer == PGQ_SOURCE_CLOSED)
		{
			if (++silent == SILENT_MAX)
				return false;
			pgq_program_pause(SILENT_MS);
			continue;
		}
		if (facts.term != journal->term)
			return pgq_because(why, "%s leads term %u now", journal->source_name, facts.term);
		if (answer == PGQ_SOURCE_LEADS)
			return true;
		pgq_program_pause(READY_POLL_MS);
	}
	return pgq_because(why, "%s has made no checkpoint yet", journal->source_name);
}

XLogRecPtr
pgq_source_log_end(void)
{
	return log_end;
}

/*
 * pg_rewind prepares statements, which a walsender does not allow.  After a failover the clients
 * may have taken every other connection.
 */
bool
pgq_source_has_place(const PgqSource *source, char *why)
{
	char		said[QUORUM_REASON_SIZE];

	for (int tried = 0; tried < PLACE_TRIES; tried++)
	{
		if (tried > 0)
			pgq_program_pause(PLACE_MS);
		said[0] = '\0';
		if (run_psql(source, database, "false", "SELECT 1", NULL, note_first_line, said))
			return true;
	}
	return pgq_because(why, "%s: %s", source->name, said);
}

bool
pgq_source_admits(const PgqJournal *journal, char *why)
{
	static PgqSource source;

	return !pgq_source_make(&source, journal->source_name, journal->source_host,
							journal->source_port) || pgq_source_has_place(&source, why);
}

/* pg_receivewal begins with the segment of which there is an empty beginning. */
bool
pgq_source_receive(const PgqSource *source, const char *directory, const char *segment,
				   bool *asked, char *why)
{
	static PgqConninfo made;
	Stream		stream = {source, pgq_now_mono() + RECEIVE_US_MAX};
	PgqProgramServer server = {.secrets = &source->secrets, .is_responsive = streams_on, .arg = &stream};
	char		end[64];
	const char *arguments[] = {"-D", directory, "-d", made.text, end, "-n", "-w", NULL};
	char		path[MAXPGPATH];
	TimeLineID	tli;
	XLogSegNo	segno;
	int			file;

	XLogFromFileName(segment, &tli, &segno, wal_segment_size);

	/* it ends when it has got beyond that */
	snprintf(end, sizeof(end), "--endpos=%X/%X",
			 LSN_FORMAT_ARGS((XLogRecPtr) (segno + 1) * wal_segment_size - 1));
	snprintf(path, sizeof(path), "%s/%s.partial", directory, segment);
	file = BasicOpenFile(path, O_WRONLY | O_CREAT | O_EXCL | PG_BINARY);
	if (file < 0)
		return pgq_file_complain("create file", path);
	close(file);

	made = source->conninfo;
	pgq_conninfo_add(&made, "target_session_attrs", "any");
	why[0] = '\0';
	(void) pgq_program_run("pg_receivewal", arguments, &server, note_first_line, why);
	*asked = pgq_program_find("pg_receivewal", path) &&
		strstr(why, "connection to server") == NULL && strstr(why, "does not answer") == NULL;
	snprintf(path, sizeof(path), "%s/%s", directory, segment);
	return pgq_file_exists(path);
}

static bool
streams_on(const void *stream)
{
	const Stream *waiting = stream;
	PgqSourceFacts facts = {0};
	char		why[QUORUM_REASON_SIZE];

	return pgq_now_mono() < waiting->until &&
		(pgq_source_ask(waiting->source, &facts, why) != PGQ_SOURCE_SILENT || facts.follows);
}

bool
pgq_source_streams(const PgqSource *source, char *why)
{
	static PgqConninfo made;
	const char *arguments[] = {"-XAtqw", "-d", made.text, "-c", "IDENTIFY_SYSTEM", NULL};
	PgqProgramServer server = {.secrets = &source->secrets};
	char		said[QUORUM_REASON_SIZE] = "";

	made = source->conninfo;
	pgq_conninfo_add(&made, "replication", "true");
	pgq_conninfo_add(&made, "target_session_attrs", "any");
	if (pgq_program_run("psql", arguments, &server, note_first_line, said))
		return true;
	return pgq_because(why, "%s: %s", source->name, said);
}

/* No function of ours: the extension may be in another database. */
void
pgq_source_tell(const PgqSource *source, const char *reason)
{
	char		text[QUORUM_REASON_SIZE];
	char		why[QUORUM_REASON_SIZE] = "";
	char		sql[2 * QUORUM_REASON_SIZE + QUORUM_NAME_SIZE];

	strlcpy(text, reason, sizeof(text));
	for (char *c = text; *c != '\0'; c++)
	{
		if (*c == '$' || (unsigned char) *c < ' ')
			*c = ' ';
	}
	snprintf(sql, sizeof(sql), "DO $do$ BEGIN RAISE LOG USING MESSAGE ="
			 " $text$quorum: %s does not follow: %s$text$; END $do$", pgq_node_name, text);
	(void) run_psql(source, database, "database", sql, NULL, note_first_line, why);
}

bool
pgq_source_has_wal(const PgqSource *source, TimeLineID tli, XLogRecPtr lsn)
{
	char		why[QUORUM_REASON_SIZE] = "";
	char		segment[MAXFNAMELEN];
	char		sql[200];
	XLogSegNo	number;

	XLByteToSeg(lsn, number, wal_segment_size);
	XLogFileName(segment, tli, number, wal_segment_size);
	snprintf(sql, sizeof(sql), "SELECT ((pg_stat_file('pg_wal/%s', true)).size IS NOT NULL)::int",
			 segment);
	return ask(source, sql, why) && strcmp(why, "1") == 0;
}

void
pgq_source_renew_slot(const PgqSource *source, QuorumNodeId id)
{
	char		why[QUORUM_REASON_SIZE] = "";
	char		name[NAMEDATALEN];
	char		sql[256];

	pgq_slot_name_for_node(id, name);
	snprintf(sql, sizeof(sql), "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
			 " WHERE slot_name = '%s' AND NOT active AND wal_status = 'lost'", name);
	if (!ask(source, sql, why))
		ereport(LOG,
				(errmsg("quorum: the slot \"%s\" on the leader has lost its WAL and could not be dropped: %s",
						name, why)));
}

/* line: the last one of the answer, QUORUM_REASON_SIZE bytes. */
static bool
ask(const PgqSource *source, const char *sql, char *line)
{
	return run_psql(source, database, "database", sql, NULL, note_line, line);
}

/*
 * Questions use the places of walsenders, which no client can take.  As in PostgreSQL's own
 * programs, no name is looked up where users may write.  more: another statement, or NULL.
 */
static bool
run_psql(const PgqSource *source, const char *name, const char *replication, const char *sql,
		 const char *more, PgqProgramLineCallback line, void *arg)
{
	static PgqConninfo made;
	const char *arguments[] = {"-XAtqw", "-v", "ON_ERROR_STOP=1", "-d", made.text,
	"-c", ALWAYS_SECURE_SEARCH_PATH_SQL, "-c", sql, more ? "-c" : NULL, more, NULL};
	PgqProgramServer server = {.secrets = &source->secrets};

	made = source->conninfo;
	if (name[0] != '\0')
		pgq_conninfo_add(&made, "dbname", name);
	pgq_conninfo_add(&made, "replication", replication);
	pgq_conninfo_add(&made, "target_session_attrs", "any");
	return pgq_program_run("psql", arguments, &server, line, arg);
}

static void
note_line(const char *line, void *arg)
{
	strlcpy(arg, without_address(line), QUORUM_REASON_SIZE);
}

/* Of a complaint: what follows are details. */
static void
note_first_line(const char *line, void *arg)
{
	if (((char *) arg)[0] == '\0')
		note_line(line, arg);
}

/* Of a failed connection: the name of the member says it in less room. */
static const char *
without_address(const char *line)
{
	static const char prefix[] = "psql: error: ";
	const char *failed;

	if (strncmp(line, prefix, strlen(prefix)) != 0)
		return line;
	failed = strstr(line, " failed: ");
	return failed != NULL ? failed + strlen(" failed: ") : line + strlen(prefix);
}

static void
note_answer(const char *line, void *arg)
{
	Answer	   *answer = arg;
	PgqSourceFacts *facts = answer->facts;
	unsigned int current;
	unsigned int checkpoint;
	int			granted;
	uint32		lsn[2];

	if (sscanf(line, "leads %8X%*s %u %d %X/%X", &current, &checkpoint, &granted, &lsn[0],
			   &lsn[1]) == 5)
	{
		log_end = ((uint64) lsn[0] << 32) | lsn[1];
		facts->term = current;
		facts->checkpoint_term = checkpoint;
		facts->may_rewind = granted != 0;
	}
	else if (sscanf(line, "follows %d", &granted) == 1)
	{
		facts->follows = true;
		facts->may_rewind = granted != 0;
	}
	else if (strncmp(line, "tablespace ", 11) == 0 && facts->tablespaces)
		note_tablespace(line + 11, facts->tablespaces);
	else if (strncmp(line, "history ", 8) == 0 && facts->history)
		appendStringInfo(facts->history, "%s\n", line + 8);
	else if (answer->why[0] == '\0')
		strlcpy(answer->why, without_address(line), QUORUM_REASON_SIZE);
}

/* "<number> <path>"; those within the data directory have a relative path. */
static void
note_tablespace(const char *line, PgqLinks *tablespaces)
{
	char		name[32];
	const char *path = strchr(line, ' ');

	if (path != NULL && path[1] == '/' && sscanf(line, "%31[0-9]", name) == 1)
		pgq_linked_add(tablespaces, name, path + 1);
}
