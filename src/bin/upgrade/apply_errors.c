/*
 * apply_errors.c
 *	  Why a cluster does not get on with what the other one sends: its log says so.
 *
 * Asked through a session, as its leader may be on another host.
 */
#include "prepare.h"

/* The end of it, where it is that of pg_ctl or of the server's own collector. */
static const char question[] =
"SELECT pg_catalog.pg_read_binary_file(f, greatest(s.size - 65536, 0), 65536)"
" FROM (SELECT coalesce(pg_catalog.pg_current_logfile('stderr'), 'server.log')) AS l (f),"
" LATERAL pg_catalog.pg_stat_file(f, true) AS s WHERE s.size IS NOT NULL";

static char *
read_log(PGconn *conn)
{
	char	   *bytes = sql_get_value(conn, question);
	size_t		length;

	return bytes != NULL ? (char *) PQunescapeBytea((unsigned char *) bytes, &length) : NULL;
}

/* What a line says behind the word for an error, in any language that servers speak; or NULL. */
const char *
stuck_error(const char *line, bool fatal)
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

/* The last error, so that nobody has to look there, and the command that led to it. */
void
stuck_show(PGconn *conn)
{
	static const char out_of[] = "WARNING:  out of ";
	char	   *log = read_log(conn);
	const char *error = NULL;
	char	   *command = NULL;

	for (char *line; log != NULL && (line = strsep(&log, "\n")) != NULL;)
	{
		char	   *context = strstr(line, ":  schema command ");
		const char *text = stuck_error(line, false);

		if (context != NULL)
			command = context + strlen(":  schema command ");
		if (text == NULL && command == NULL && strstr(line, out_of) != NULL)
			text = strstr(line, out_of) + strlen("WARNING:  ");
		if (text == NULL)
			continue;
		error = text;
		command = NULL;
	}
	if (error != NULL && command != NULL)
		pg_log_error_detail("It cannot carry out command %s: %s", command, error);
	else if (error != NULL)
		pg_log_error_detail("Its log says: %s", error);
	if (command != NULL)
		pg_log_error_hint("Correct the cause there. Or do the same in another way, with PGOPTIONS='" MAY_WRITE
						  "', and then INSERT INTO " UPGRADE_NAME ".done VALUES (%.*s).",
						  (int) strspn(command, "0123456789"), command);
}
