/*
 * report_apply_errors.c
 *	  Report why logical replication is stuck, from the subscriber's server log.
 *
 * "pg_quorum upgrade" uses this when a cluster fails to catch up.  The log is read through SQL,
 * because the subscriber's leader may be on another host.
 */
#include "upgrade.h"

#include <fnmatch.h>

/*
 * Query for the last 64 kB of the server log: the logging collector's current file, or else
 * server.log in the data directory, where pg_ctl redirects the output.
 */
static const char log_tail_sql[] =
"SELECT pg_catalog.pg_read_binary_file(f, greatest(s.size - 65536, 0), 65536)"
" FROM (SELECT coalesce(pg_catalog.pg_current_logfile('stderr'), 'server.log')) AS l (f),"
" LATERAL pg_catalog.pg_stat_file(f, true) AS s WHERE s.size IS NOT NULL";

static char *
read_server_log_tail(PGconn *conn)
{
	char	   *bytes = sql_get_value(conn, log_tail_sql);
	size_t		length;

	return bytes != NULL ? (char *) PQunescapeBytea((unsigned char *) bytes, &length) : NULL;
}

/*
 * Return the message of a server log line with severity ERROR (or FATAL, if "fatal" is true), or
 * NULL for any other line.  Translated severity labels are recognized too.  The result points into
 * "line".
 */
const char *
log_line_error_message(const char *line, bool fatal)
{
	static const char *const errors[] = {"ERROR", "FEHLER", "ERREUR", "ERRORE", "FEL", "ОШИБКА",
	"ПОМИЛКА", "오류", "错误", "錯誤", "შეცდომა"};
	static const char *const ends[] = {"FATAL", "FATALE", "FATALT", "ВАЖНО", "ФАТАЛЬНО", "치명적오류",
	"致命错误", "致命錯誤", "ფატალური"};
	const char *const *words = fatal ? ends : errors;

	for (size_t i = 0; i < (fatal ? lengthof(ends) : lengthof(errors)); i++)
	{
		const char *text = strstr(line, psprintf("%s:  ", words[i]));

		if (text != NULL)
			return text + strlen(words[i]) + strlen(":  ");
	}
	return NULL;
}

/*
 * Return true if the line is the hint of a warning about a lack of worker slots.  In any language
 * it names the setting and ends a sentence, which a primary message does not.
 */
static bool
is_worker_slot_hint(const char *line)
{
	return (strstr(line, "max_logical_replication_workers") != NULL ||
			strstr(line, "max_worker_processes") != NULL) &&
		(fnmatch("*.", line, 0) == 0 || fnmatch("*。", line, 0) == 0);
}

/*
 * Print the last error in the subscriber's server log as the detail of an error that the caller has
 * just reported.  If a replicated DDL command failed, also print that command and a hint on how to
 * skip it.  Prints no detail if the log is unavailable.
 */
void
report_last_apply_error(PGconn *conn)
{
	char	   *log = read_server_log_tail(conn);
	const char *error = NULL;
	char	   *command = NULL;
	const char *previous = NULL;	/* the previous line, from the end of its severity */

	for (char *line; log != NULL && (line = strsep(&log, "\n")) != NULL;)
	{
		char	   *context = strstr(line, ":  schema command ");
		const char *text = log_line_error_message(line, false);

		if (context != NULL)
			command = context + strlen(":  schema command ");
		if (text == NULL && command == NULL && previous != NULL && is_worker_slot_hint(line))
			text = previous + strlen(":  ");
		previous = strstr(line, ":  ");
		if (text == NULL)
			continue;
		error = text;
		command = NULL;
	}
	if (error != NULL && command != NULL)
		pg_log_error_detail("The subscriber could not apply the replicated schema change %s: %s", command, error);
	else if (error != NULL)
		pg_log_error_detail("The subscriber's server log reports: %s", error);
	if (command != NULL)
		pg_log_error_hint("Correct the cause on the subscriber. Alternatively, make the schema "
						  "change there manually in a session with PGOPTIONS='" WRITE_IN_STANDBY_OPTION
						  "', and then mark it as applied with INSERT INTO " UPGRADE_NAME ".done VALUES (%.*s).",
						  (int) strspn(command, "0123456789"), command);
}
