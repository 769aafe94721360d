/*
 * parse_time.c
 *	  A moment as people type it.
 */
#include "parse_time.h"

#include <time.h>

static long
utc_offset_at(double epoch)
{
	time_t		seconds = (time_t) epoch;
	struct tm	local;

	return localtime_r(&seconds, &local) != NULL ? local.tm_gmtoff : 0;
}

/*
 * An interval lies in the past, with or without the word "ago", which makes it negative.
 *
 * PostgreSQL reads the time, in the time zone of this host.  That has another offset in summer, so
 * the first answer tells which one to ask with.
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
		PGresult   *result = query_checked(conn, zone, 0, NULL, timeout_ms);

		if (result == NULL)
			return false;
		PQclear(result);
		result = query_checked(conn, sql, 1, values, timeout_ms);
		if (result == NULL)
			return false;
		*epoch = atof(PQgetvalue(result, 0, 0));
		PQclear(result);
	}
	return true;
}
