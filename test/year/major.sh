#!/bin/bash
# major.sh
#	  Shell functions of the year test for a major upgrade of PostgreSQL: create the upgraded copy, cut over to it, and
#	  switch back.
#
# Sourced by hosts.sh.  The upgraded copy uses the ports of n6.

# Find a newer PostgreSQL installation that has pg_quorum, and record it in next.bin and next.release.  If there is
# none, wrap the current programs so that they report the next major version; pg_upgrade accepts them.
next_release() {
	local bin next place
	bin=$(pg_config --bindir)
	next=$(pg_config --version | sed -E 's/[^0-9]*([0-9]+).*/\1/')
	for place in /usr/lib/postgresql/*/bin; do
		[ -x "$place/pg_upgrade" ] && [ -x "$place/pg_quorum" ] && [ "$(basename "$(dirname "$place")")" -gt "$next" ] && echo "$place" >next.bin
	done
	if [ -s next.bin ]; then basename "$(dirname "$(cat next.bin)")" >next.release; return; fi
	echo $((next + 1)) >next.release
	mkdir -p next && ln -sf "$bin"/* next && rm -f next/postgres next/initdb && echo "$PWD/next" >next.bin
	printf '%s\n' '#!/bin/sh' "[ \"\$1\" != --version ] || { echo 'postgres (PostgreSQL) $((next + 1)).1'; exit; }" "exec $bin/postgres \"\$@\"" >next/postgres
	printf '%s\n' '#!/bin/sh' "exec $bin/initdb \"\$@\" $(sql "$(leader)" "SELECT format('--encoding=%s --locale=%s', pg_encoding_to_char(encoding), datcollate) FROM pg_database WHERE datname = 'template0'")" >next/initdb
	chmod +x next/postgres next/initdb
}

# ready n1: choose the target version, and set wal_level as the upgrade requires
ready() {
	next_release && pg_quorum settings -D "$1" -U dba --yes wal_level=logical
}

# upgrade n2 [--yes | --back --yes | …]: run "pg_quorum upgrade" on that member
upgrade() {
	local server=$1
	shift
	pg_quorum upgrade -D "$server" -U dba --to="$(cat next.release)" --new-port="$(port n6)" --address="127.0.0.1:$(quorum_port n6)" --new-bindir="$(cat next.bin)" "$@"
}

# Cut over to the upgraded copy, insert a row there, switch back, and check that the old cluster has the row.
there_and_back() {
	local id
	id=-$(date +%s%N)
	upgrade "$1" --yes && psql -XAtqw -h 127.0.0.1 -p "$(port n6)" -U app -d postgres -c "INSERT INTO drill VALUES ($id)" &&
		upgrade "$1" --back --yes && everywhere "SELECT count(*) FROM drill WHERE id = $id" 1
}
