/*
 * disk_space_check.c
 *	  Has this host room for a second server with a second copy of the data?
 */
#include "upgrade_checks.h"

#include <sys/statvfs.h>
#include <unistd.h>

#include "bin/base/connect.h"

static const char question[] =
"SELECT (SELECT pg_catalog.sum(pg_catalog.pg_database_size(oid)) FROM pg_catalog.pg_database)"
"  AS data,"
" pg_catalog.pg_size_bytes(pg_catalog.current_setting('shared_buffers')) AS buffers";

static char *
size_text(double bytes)
{
	return bytes < 1e9 ? psprintf("%.0f MB", bytes / 1e6) : psprintf("%.1f GB", bytes / 1e9);
}

void
major_check_host(Major *major)
{
	PGresult   *row = query_ok(major->leader, question, 0, NULL, major->timeout_ms);
	double		memory = (double) sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
	char	   *beside = pg_strdup(major->target != NULL ? major->target : major->server.directory);
	struct statvfs disk;

	get_parent_directory(beside);
	if (row == NULL || statvfs(beside, &disk) != 0)
		WARN(&major->report, "the room that a second copy needs could not be compared");
	else
	{
		double		data = atof(field(row, 0, "data"));
		double		room = (double) disk.f_bavail * disk.f_frsize;
		double		buffers = 2 * atof(field(row, 0, "buffers"));

		if (room < data)
			WARN(&major->report, "a second copy needs %s in \"%s\", where %s are free - name "
				 "another disk for it with --new-pgdata", size_text(data), beside, size_text(room));
		else
			OK("a second copy needs %s, and %s are free", size_text(data), size_text(room));
		if (buffers > memory / 2)
			WARN(&major->report, "two servers need %s of shared_buffers, and this host has %s of "
				 "memory - give the new one less until it leads", size_text(buffers), size_text(memory));
	}
	PQclear(row);
	free(beside);
}
