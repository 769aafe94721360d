#!/bin/bash
# hosts.sh
#	  Shell functions that the year test uses to create, operate and crash the servers n1 to n6, in subdirectories of
#	  the current directory.
#
# A reproducer printed by "make year" sources this file.  Run it as a non-root user with PostgreSQL's programs in PATH.
# PORTS lists a PostgreSQL port and a quorum port for each server, followed by the HTTP ports.
# shellcheck source=test/year/beside.sh
. "${BASH_SOURCE[0]%/*}/beside.sh"
# shellcheck source=test/year/apps.sh
. "${BASH_SOURCE[0]%/*}/apps.sh"
# shellcheck source=test/year/tenant.sh
. "${BASH_SOURCE[0]%/*}/tenant.sh"
# shellcheck source=test/year/manual.sh
. "${BASH_SOURCE[0]%/*}/manual.sh"
# The SCRAM secret for PGPASSWORD, with one iteration instead of 4,096, because the test connects very often.
quick_password='SCRAM-SHA-256$1:YSB5ZWFyIG9mIGRheXMhIQ==$jGMCWFlgkYfDapeJ15nCsS2F9n56TMojLQjy1ILn0rA=:R8lAIq4FuIKxwLie6Bip7WhmVMFEPeZHIVAn7RDQw4w='
read -ra ports <<<"${PORTS:-$(echo {23101..23122})}"
export SOCKETS=${SOCKETS:-$PWD} PGPASSWORD='of dba' PGCONNECT_TIMEOUT=10 LC_ALL=C
[ ! -s programs/path ] || PATH=$(cat programs/path):$PATH

# Print the number that selects a server's ports: 1 to 6 for n1 to n6, 7 for the external server or the witness, and 8
# for the pooler.
number() { case $1 in feed | w) echo 7 ;; pool) echo 8 ;; *) echo "${1#n}" ;; esac; }
port() { echo "${ports[$((2 * $(number "$1") - 2))]}"; }
quorum_port() { echo "${ports[$((2 * $(number "$1") - 1))]}"; }
http_port() { echo "${ports[$((15 + ${1#n}))]}"; }

# place n4: print the options of init and join for a new server.  If the server has its own disk, link its data
# directory to that disk.
place() {
	[ ! -d "disks/$1" ] || [ -e "$1" ] || { rm -rf "disks/$1"/* && mkdir -m 700 "disks/$1/data" && ln -s "disks/$1/data" "$1"; }
	echo "-D $1 --name=$1 --address=127.0.0.1:$(quorum_port "$1") --port=$(port "$1") --set=unix_socket_directories=$SOCKETS" \
		"--set=shared_buffers=16MB --set=max_wal_senders=16 --set=max_replication_slots=14" \
		"--set=quorum.lease_duration=1000 --set=quorum.http_address=127.0.0.1:$(http_port "$1")"
}

# sql n1 'SELECT 1' …: run statements on that server as the bootstrap superuser
sql() {
	local server=$1 statement statements=()
	shift
	for statement; do statements+=(-c "$statement"); done
	psql -XAtqw -v ON_ERROR_STOP=1 -h "$SOCKETS" -p "$(port "$server")" -d "${DATABASE:-postgres}" "${statements[@]}"
}

runs() { [ -s "$1/postmaster.pid" ] && kill -0 "$(head -n 1 "$1/postmaster.pid")" 2>/dev/null; }
servers() { local server; for server in n[1-6]; do [ -s "$server/PG_VERSION" ] && echo "$server"; done; }

# Wait for a leader that accepts writes, and print its name.  The previous leader is tried first.
leader() {
	local server try
	for try in {1..300}; do
		for server in $(cat led 2>/dev/null) $(servers); do
			runs "$server" && [ "$(sql "$server" "SELECT role || ' ' || gate FROM quorum.status" 2>/dev/null)" = 'leader open' ] && echo "$server" >led && echo "$server" && return
		done
		[ $((try % 50)) != 0 ] || fail_over_if_asked >&2
		sleep 0.1
	done
	echo 'no server accepts writes' >&2
	return 1
}

start() { runs "$1" || pg_ctl -s -w -D "$1" -l "$1/server.log" start; }
# stop n2 [smart], reboot n2 [immediate]
stop() {
	# A smart shutdown would wait forever for an application session that this member forwards to the leader, so fall
	# back to a fast shutdown if there is one.
	if [ "${2:-}" = smart ]; then
		pg_ctl -s -w -t 5 -m smart -D "$1" stop 2>/dev/null || ! runs "$1" || pg_ctl -s -w -m "$(passes_on "$1" && echo fast || echo smart)" -D "$1" stop || ! runs "$1"
	else
		pg_ctl -s -w -m "${2:-fast}" -D "$1" stop
	fi
}
passes_on() { pgrep -P "$(head -n 1 "$1/postmaster.pid")" -f ' app .* quorum: session on ' >/dev/null; }
reboot() { stop "$@" && start "$1"; }

processes() { local postmaster; postmaster=$(head -n 1 "$1/postmaster.pid") && echo "$postmaster" && pgrep -P "$postmaster"; }

# Kill all processes of a server at the same instant, as a power failure would.
crash() {
	local pids pid
	pids=$(processes "$1") || return
	# shellcheck disable=SC2086
	kill -STOP $pids 2>/dev/null
	# shellcheck disable=SC2086
	kill -KILL $pids 2>/dev/null
	for pid in $pids; do while grep -qs ') [^Z] ' "/proc/$pid/stat"; do sleep 0.02; done; done
	rm -f "$1/postmaster.pid" "$SOCKETS/.s.PGSQL.$(port "$1").lock"
}

# Crash a server, and start it again two seconds later.
outage() { crash "$1" && sleep 2 && start "$1"; }

# Suspend all processes of a server for four seconds, as the migration of a virtual machine might.
freeze() {
	local pids
	pids=$(processes "$1") || return
	# shellcheck disable=SC2086
	kill -STOP $pids
	sleep 4
	# shellcheck disable=SC2086
	kill -CONT $pids
}

everybody() { local server; for server in $(servers); do start "$server"; done; }

# Crash all servers, then start them again.
blackout() { local server; for server in $(servers); do ! runs "$server" || crash "$server"; done; everybody; }
weekend() { local server; for server in $(servers); do stop "$server"; done; for server in $(servers | sort -r); do start "$server"; done; }

# killed n2 checkpointer: kill one process as the OOM killer would, and start the server again if it has exited
killed() {
	local pid
	pid=$(pgrep -P "$(head -n 1 "$1/postmaster.pid")" -f "$2" | head -n 1) && [ -n "$pid" ] || return 0
	kill -KILL "$pid"
	sleep 1
	start "$1"
}

# Run "pg_ctl promote", as an operator might who mistakes it for a switchover.
promoted() { pg_ctl -s -W -D "$1" promote; sleep 1; start "$1"; }

# Replace a server's data directory with a copy, as in a move to another disk, and let the member rejoin.
moved() { local data; data=$(realpath "$1") && stop "$1" && cp -a "$data" moving && rm -rf "$data" && mv moving "$data" && start "$1" && pg_quorum rejoin -D "$1" --yes; }

# quiet [DAYS]: simulate idle days with one WAL switch each (at most eight), followed by a checkpoint on every server
quiet() {
	local server pids=() days=$((${1:-1} < 8 ? ${1:-1} : 8))
	sql "$(leader)" "SELECT pg_logical_emit_message(true, 'year', 'a quiet day'), pg_switch_wal() FROM generate_series(1, $days)" >/dev/null
	for server in $(running); do sql "$server" CHECKPOINT & pids+=($!); done
	wait "${pids[@]}"
}

# Write more WAL than a server retains for its own needs.
busy() { sql "$(leader)" 'DROP TABLE IF EXISTS bulk' 'CREATE TABLE bulk AS SELECT repeat(md5(i::text), 30) AS t FROM generate_series(1, 40000) i' 'DROP TABLE bulk' CHECKPOINT; }

# join_from n4 n1 [OPTION…]: add n4 to the cluster with a token issued by n1
join_from() {
	local server=$1 from=$2
	shift 2
	pg_quorum token -D "$from" --token-file=token >/dev/null || return
	# shellcheck disable=SC2046
	pg_quorum join $(place "$server") "$@" @token
}

# Stop a server that is no longer needed, and delete its data directory.
scrap() { ! runs "$1" || stop "$1"; rm -rf "$1"; }

# again n2 n1 [copy]: remove n2 through n1, and add it again while it is still running.  With "copy", clone it again
# instead, and check that the join preserved the old data directory.
again() {
	local old
	pg_quorum remove "$1" -D "$2" -U dba --yes || return
	if [ -z "${3:-}" ]; then
		sql "$(leader)" "SELECT quorum.add_member('$1', '127.0.0.1:$(quorum_port "$1")')" >/dev/null
	else
		stop "$1" && join_from "$1" "$2" --overwrite && old=$(realpath "$1").before-join && [ -s "$old/PG_VERSION" ] && rm -rf "$old"
	fi
}

# Destroy all servers except the leader, force the leader to continue alone, and re-create the other members.
majority_lost() {
	local last server others=() try
	last=$(leader) || return
	for server in $(servers); do [ "$server" = "$last" ] || { others+=("$server"); crash "$server"; rm -rf "$server"; }; done
	for try in {1..30}; do ! echo "$last" | pg_quorum force "$last" -D "$last" -U dba >force.out 2>&1 || break; sleep 0.5; done
	leader >/dev/null || { echo "try $try"; cat force.out; return 1; }
	for server in "${others[@]}"; do pg_quorum remove "$server" -D "$last" -U dba --yes && join_from "$server" "$last" || return; done
}
is_voter() { [ "$(sql "$(leader)" "SELECT kind FROM quorum.members WHERE name = '$1'")" = voter ]; }

# Succeed if the join has completed.  A failed join must be repeated even if its server has already become a voter.
has_joined() { [ ! -e "$1/pg_quorum.joining" ] && is_voter "$1"; }

is_unheard() { [ "$(sql "$(leader)" "SELECT reachable FROM quorum.members WHERE name = '$1'")" = f ]; }

# soon COMMAND…: retry the command until it succeeds, up to 150 times
soon() { local try; for try in {1..150}; do ! "$@" || return 0; sleep 0.1; done; echo "in vain, try $try: $*"; return 1; }

# together 0.7 COMMAND COMMAND: run two commands concurrently, the second starting 0.7 s later.  A command that fails is
# retried once the cluster is healthy.
together() {
	local pid code=0
	(eval "$2") >first.said 2>&1 &
	pid=$!
	sleep "$1"
	(eval "$3") >second.said 2>&1 || code=$?
	wait "$pid" || typed_again first.said "$2" || return
	[ $code = 0 ] || typed_again second.said "$3"
}
typed_again() { cat "$1" && echo 'typed again:' && soon healthy && eval "$2"; }
healthy() { pg_quorum status -D "$(running | head -n 1)" -U dba >/dev/null; }

# refused COMMAND…: succeed only if the command fails
refused() { if "$@"; then echo "it is not refused: $*"; return 1; fi; }

# mistyped n2 postgresql.conf 'temp_buffers = 12XB' COMMAND…: append an invalid line to the file, and expect "pg_quorum
# check" to report it.  Then run COMMAND, and remove the line.
mistyped() {
	local server=$1 file=$1/$2 name=$2 try said='' code=1
	[ -z "$(tail -c 1 "$file")" ] || echo >>"$file"    # the file may lack a final newline
	echo "$3 # mistyped" >>"$file"
	shift 3
	pg_ctl -s -D "$server" reload
	for try in {1..60}; do
		said=$(pg_quorum check -D "$server" -U dba)
		! echo "$said" | grep -Eq "^(WARN|FAIL).*$name" || { said=; break; }
		sleep 0.1
	done
	[ -n "$said" ] || { "$@"; code=$?; sleep 2; }    # let any imminent restart happen while the line is still there
	sed -i '/ # mistyped$/d' "$file" && pg_ctl -s -D "$server" reload
	[ -z "$said" ] || printf 'check says nothing of the wrong line in %s, try %s\n%s\n' "$file" "$try" "$said"
	return $code
}

# Crash the leader while failover is paused, and check that it is still the leader after its restart.
paused_crash() {
	local was now
	was=$(leader) && pg_quorum pause -D "$was" -U dba --for=10min && crash "$was" && sleep 3 && start "$was" && now=$(leader) || return
	pg_quorum resume -D "$now" -U dba || return
	[ "$was" = "$now" ] || { echo "$now leads, although $was was there and failover was paused"; return 1; }
}

# accustomed 'lock_timeout = 1' COMMAND…: run the command while the role "dba" has this setting
accustomed() {
	local setting=$1 code=0
	sql "$(leader)" "ALTER ROLE dba SET $setting" || return
	shift
	"$@" || code=$?
	sql "$(leader)" "ALTER ROLE dba RESET ${setting%% *}"
	return $code
}

# drilled n2: allow drills on all members, and run "pg_quorum drill" on the given one
drilled() {
	local server
	for server in $(servers); do sql "$server" 'ALTER SYSTEM SET quorum.allow_drills = on' 'SELECT pg_reload_conf()' >/dev/null || return; done
	if [ -e manual ]; then
		refused pg_quorum drill -D "$1" -U dba --yes --fault=kill && pg_quorum drill -D "$1" -U dba --yes --fault=switchover
	else
		pg_quorum drill -D "$1" -U dba --yes --fault=switchover,kill
	fi
}

# rows_of n2: print the row count and a checksum of every user table and sequence, in all databases of that member
rows_of() {
	local database
	for database in $(sql "$1" 'SELECT datname FROM pg_database WHERE datallowconn ORDER BY datname'); do
		echo "$database"
		psql -XAtqw -h "$SOCKETS" -p "$(port "$1")" -d "$database" <<-'END'
			SELECT format('SELECT %L, count(*), sum(hashtextextended(t::text, 0)) FROM ONLY %s AS t', c.oid::regclass, c.oid::regclass) FROM pg_class c
			WHERE relkind IN ('r', 'S') AND relpersistence = 'p' AND relnamespace::regnamespace::text NOT IN ('information_schema', 'pg_catalog')
			ORDER BY c.oid::regclass::text COLLATE "C" \gexec
		END
	done
}

# by_uri n2: test the connection strings that "pg_quorum uri" prints on that member.  A row written through the
# read-write string must soon be visible on every running server in the read-only string.
by_uri() {
	local id named server
	[ ! -s root.crt ] || local -x PGSSLROOTCERT=$PWD/root.crt
	id=-$(date +%s%N)
	psql -XAtq -d "$(pg_quorum uri -D "$1" -U dba --database=postgres --user=app)" -c "INSERT INTO drill VALUES ($id)" &&
		[ "$(psql -XAtq -d "$(pg_quorum uri -D "$1" -U dba --read-only --database=postgres --user=app)" -c 'SELECT count(*) > 0 FROM drill')" = t ] &&
		named=$(pg_quorum uri -D "$1" -U dba --read-only --format=libpq | sed -E 's/.* port=([0-9,]*).*/,\1,/') || return
	for server in $(running); do
		[[ "$named" != *",$(port "$server"),"* ]] || soon has_row "$server" "$id" || return
	done
}
has_row() { [ "$(sql "$1" "SELECT count(*) FROM drill WHERE id = $2")" = 1 ]; }

# cluster [released] [disks]: three voters, and a table for an application.  With "released" the servers have the last release of
# pg_quorum.  With "disks" they use the small file systems $YEAR_DISKS/n1, $YEAR_DISKS/n2 and so on, if that variable is set.
cluster() {
	local options=()
	# With "released", start unencrypted, like a cluster that release 1.3 created.
	[[ " $* " != *' released '* ]] || { options=(--no-encrypt) && programs_of_release; } || return
	[[ " $* " != *' disks '* ]] || [ -z "${YEAR_DISKS:-}" ] || ln -s "$YEAR_DISKS" disks || return
	# shellcheck disable=SC2046
	pg_quorum init --initdb --wal-segsize=1 "${options[@]}" $(place n1) --token-file=token &&
		sql n1 "CREATE ROLE dba SUPERUSER LOGIN PASSWORD '$quick_password'" "CREATE ROLE app LOGIN PASSWORD '$quick_password'" 'CREATE ROLE report LOGIN' \
			'CREATE TABLE drill (id bigint PRIMARY KEY)' 'GRANT SELECT, INSERT ON drill TO app' &&
		pg_quorum hba -D n1 -U dba add 'host all dba,app,report 127.0.0.0/8 scram-sha-256' &&
		join_from n2 n1 && join_from n3 n1
}
