/*
 * parse_timestamp_argument.c
 *	  Parse a point in time given on the command line.
 *
 * Used by "pg_quorum history" and "pg_quorum undo".  The parsing itself is done by a server.
 */
#include "parse_timestamp_argument.h"

#include <time.h>

/* Return this host's offset from UTC, in seconds, at the given Unix time. */
static long
utc_offset_at(double epoch)
{
	time_t		seconds = (time_t) epoch;
	struct tm	local;

	return localtime_r(&seconds, &local) != NULL ? local.tm_gmtoff : 0;
}

/*
 * Convert a time such as "10:42", "8 hours", "yesterday" or "2026-12-21 22:00" to Unix time in
 * *epoch.  Logs an error and returns false if the text is invalid.
 *
 * An interval always means that long ago, with or without the word "ago".  We let the server that
 * "conn" is connected to parse the text, after setting the session's TimeZone to this host's UTC
 * offset.  With daylight saving time, that offset depends on the time being parsed.  We therefore
 * parse twice: first with the current offset, then with the offset in effect at the first result.
 */
bool
parse_time_argument(PGconn *conn, const char *text, int timeout_ms, double *epoch)
{
	bool		is_interval = text[0] >= '0' && text[0] <= '9' &&
		text[strspn(text, "0123456789. ")] >= 'a' && text[strspn(text, "0123456789. ")] <= 'z';
	const char *sql = is_interval ?
		"SELECT extract(epoch FROM pg_catalog.now() - greatest($1::pg_catalog.interval,"
		" - $1::pg_catalog.interval))" :
		"SELECT extract(epoch FROM $1::pg_catalog.timestamptz)";
	const char *values[] = {text[strspn(text, "0123456789")] == ':' ? psprintf("today %s", text) : text};

	*epoch = (double) time(NULL);
	for (int round = 0; round < 2; round++)
	{
		long		offset = utc_offset_at(*epoch);
		const char *zone = psprintf("SET TIME ZONE INTERVAL '%c%02ld:%02ld' HOUR TO MINUTE",
									offset < 0 ? '-' : '+', labs(offset) / 3600,
									labs(offset) / 60 % 60);
		PGresult   *result;

		if (!query_command(conn, zone, 0, NULL, timeout_ms) ||
			(result = query_checked(conn, sql, 1, values, timeout_ms)) == NULL)
			return false;
		*epoch = atof(PQgetvalue(result, 0, 0));
		PQclear(result);
	}
	return true;
}
