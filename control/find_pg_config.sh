#!/bin/sh
# find_pg_config.sh
#	Prints the pg_config to use if PG_CONFIG is not set: that of a PostgreSQL 15 or later with PGXS.
#
# The first one in the PATH is preferred, and then the newest in the directories of the usual packages.  If none is
# suitable, the result is "pg_config", so that the caller reports what that one lacks.

is_suitable()
{
	major=$("$1" --version 2>/dev/null | sed -n 's/^PostgreSQL \([0-9]*\).*/\1/p')
	[ "${major:-0}" -ge 15 ] && [ -e "$("$1" --pgxs)" ]
}

list_candidates()
{
	echo pg_config
	echo "$PATH" | tr : '\n' | sed -n 's,^/.*,&/pg_config,p'
	printf '%s/bin/pg_config\n' /usr/lib/postgresql/* /usr/pgsql-* /usr/lib/postgresql[0-9]* | sort -r
	echo /usr/local/pgsql/bin/pg_config
}

while IFS= read -r candidate; do
	if is_suitable "$candidate"; then
		echo "$candidate"
		exit
	fi
done <<-END
	$(list_candidates)
END
echo pg_config
