#!/bin/bash
# tenant.sh
#	  Actions of a careless tenant: a role without superuser rights that owns databases and has CREATEDB.
#
# Sourced by hosts.sh.  A tenant's line has the form "tenant ACTION ARGUMENT...", and calls tenant_ACTION.  WHERE is "leader",
# "standby" or "standbys".  An action fails if it could not be carried out, but not if the server cancels or terminates it.
# YearTenant.pm draws these lines, and checks that they do not disturb the cluster.

# Create the role and its databases.  The tenant works in "home", and changes the properties of "shop".
create_tenant() {
	sql "$(leader)" "CREATE ROLE tenant LOGIN CREATEDB PASSWORD '${quick_password:?}'" 'CREATE DATABASE home OWNER tenant' 'CREATE DATABASE shop OWNER tenant' &&
		pg_quorum hba -D "$(leader)" -U dba add 'host all tenant 127.0.0.0/8 scram-sha-256' &&
		tenant_sql "$(leader)" 'CREATE TABLE items (id int PRIMARY KEY, n int)' 'INSERT INTO items SELECT i, 0 FROM generate_series(1, 1000) i'
}

# Give database "postgres" to the tenant, and remove the pg_hba.conf rule that lets a member test itself without a database.
expose_postgres() {
	local server
	for server in $(running); do sed -i '/^local  *replication/d' "$server/pg_hba.conf" && pg_ctl -s -D "$server" reload || return; done
	sql "$(leader)" 'ALTER DATABASE postgres OWNER TO tenant'
}

# slow_log n2: restart the server with its log going to a pipe that is read at 1 MB a second.  The reader discards the
# tildes with which tenant_log_line fills its long lines.
slow_log() {
	stop "$1" && rm -f "$1.pipe" && mkfifo "$1.pipe" || return
	# shellcheck disable=SC2016
	setsid perl -e '$| = 1; while (my $bytes = sysread STDIN, $_, 65536) { print tr/~//dr; select undef, undef, undef, $bytes / 1e6 }' \
		<"$1.pipe" >>"$1/server.log" 2>&1 &
	pg_ctl -s -w -D "$1" start >"$1.pipe" 2>&1 && rm "$1.pipe"
}

# tenant ACTION ARGUMENT...: run the action while a logical slot on the leader lags behind
tenant() {
	local primary standbys action=$1 segments=1
	shift
	primary=$(leader) && standbys=$(running | grep -vxF "$primary$(late | sed 's/^/\n/')")
	[ "$action" != temp_files ] || segments=40
	[ -n "$primary" ] && lagging_slot "$segments" && "tenant_$action" "$@"
}

# lagging_slot SEGMENTS: create the slot "lagging" with that much lag, and write the server's name to lagging.slot, so
# that YearTenant.pm can drop it.  Do nothing if max_slot_wal_keep_size is set, because PostgreSQL itself may then
# invalidate the slot.
lagging_slot() {
	[ "$(sql "$primary" 'SHOW max_slot_wal_keep_size')" = -1 ] || return 0
	sql "$primary" "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = 'lagging'" \
		"SELECT pg_create_logical_replication_slot('lagging', 'pgoutput')" \
		"SELECT pg_logical_emit_message(true, 'year', 'lag'), pg_switch_wal() FROM generate_series(1, $1)" CHECKPOINT >/dev/null &&
		echo "$primary" >lagging.slot
}

# ---- sessions ---------------------------------------------------------------------------------------------------------

servers_at() { case $1 in leader) echo "$primary" ;; standby) echo "$standbys" | head -n 1 ;; standbys) echo "$standbys" ;; esac; }

# as_tenant n2 PROGRAM ARGUMENT...: run a client.  Its options override cluster-wide settings that would cut an action short.
as_tenant() {
	PGHOST=127.0.0.1 PGPORT=$(port "$1") PGUSER=tenant PGDATABASE=${DATABASE:-home} \
		PGOPTIONS="-c quorum.connect_to=here ${TIMEOUTS--c lock_timeout=0 -c idle_session_timeout=0 -c idle_in_transaction_session_timeout=0}" "${@:2}"
}

# tenant_sql n2 STATEMENT...: stop at the first error, unless ON_ERROR_STOP=0
tenant_sql() {
	local server=$1 statement statements=()
	shift
	for statement; do statements+=(-c "$statement"); done
	as_tenant "$server" psql -XAtqw -v ON_ERROR_STOP="${ON_ERROR_STOP:-1}" "${statements[@]}"
}
tenant_can_connect() { tenant_sql "$1" 'SELECT 1' >/dev/null 2>&1; }

# open_sessions WHERE SECONDS STATEMENT...: run the statements on each server, ignoring errors, and leave the sessions idle for
# SECONDS in the background.  Returns when all statements have ended.  The caller must call "wait".
open_sessions() {
	local where=$1 seconds=$2 server
	shift 2
	for server in $(servers_at "$where"); do
		soon tenant_can_connect "$server" || return
		rm -f "tenant.$server"
		{ ON_ERROR_STOP=0 tenant_sql "$server" "$@" "\\! touch tenant.$server; sleep $seconds" 2>&1 | cut -c 1-200 | sort -u >"tenant.$server.out"; touch "tenant.$server"; } &
	done
	for server in $(servers_at "$where"); do until [ -e "tenant.$server" ]; do sleep 0.1; done; done
}

# sessions_reported WHERE PATTERN: wait for the sessions.  Each must have printed the pattern, or have been stopped by its server.
sessions_reported() {
	local server
	wait
	for server in $(servers_at "$1"); do
		cat "tenant.$server.out"
		grep -Eq "$2|canceling |terminating |server closed" "tenant.$server.out" || { echo "the action had no effect on $server"; return 1; }
	done
}

# ---- actions ----------------------------------------------------------------------------------------------------------

# tenant_alter SECONDS DATABASE STATEMENT UNDO: change the catalogs, and keep trying to use the database on every member.
# A superuser undoes the change, because the tenant may be locked out, and because the leader may have changed.
tenant_alter() {
	local seconds=$1 database=$2 server second
	tenant_sql "$primary" "$3" || return
	for ((second = 0; second < seconds; second += 2)); do
		for server in $primary $standbys; do DATABASE=$database TIMEOUTS='' tenant_sql "$server" 'CREATE TEMP TABLE t (n int)' 2>/dev/null; done
		sleep 2
	done
	soon on_any_server "$4"
}
on_any_server() { local server; for server in $primary $standbys; do ! DATABASE=template1 sql "$server" "$1" 2>/dev/null || return 0; done; return 1; }

# tenant_advisory_locks WHERE SECONDS: fill the lock table, then write WAL whose replay needs locks.  With a full lock table on
# the leader, creating the tables may fail.
tenant_advisory_locks() {
	open_sessions "$1" "$2" 'SELECT count(pg_advisory_lock(i)) FROM generate_series(1, 1000000) i' || return
	tenant_sql "$primary" "DO \$\$ BEGIN FOR i IN 1..20 LOOP EXECUTE format('CREATE TABLE t%s (n int); DROP TABLE t%1\$s', i); END LOOP; END \$\$" ||
		[ "$1" = leader ] || { wait; return 1; }
	sessions_reported "$1" 'ERROR: .*(out of shared memory|lock)'
}

# tenant_temp_files WHERE MB_LEFT MB_PER_SECOND SECONDS: write a temporary file until MB_LEFT are free, and hold it for SECONDS.
# The rate applies to the last 250 MB of the disk.  On a server without a disk of its own, the file has only 100 MB.
tenant_temp_files() {
	local server free=$(($2 + 100))
	server=$(servers_at "$1")
	[ -n "$server" ] || return 0
	[ ! -L "$server" ] || free=$(df -m --output=avail "$server/" | tail -n 1)
	# A scrollable cursor spills its rows to a temporary file.  Rows of 64 kB keep the executor's overhead small.
	open_sessions "$1" "$4" "SET work_mem = '64kB'" BEGIN "DECLARE c SCROLL CURSOR FOR SELECT filler, CASE WHEN i % 64 = 0 AND i / 16 > $free - 250
		THEN pg_sleep(4.0 / $3)::text END FROM (SELECT repeat('x', 65536) AS filler, generate_series(1, 16 * ($free - $2)) AS i) AS s" \
		'MOVE ALL IN c' "SELECT 'written'" && sessions_reported "$1" 'written|No space left|temp_file_limit'
}

# tenant_log_line WHERE MB: write one long line to the server log
tenant_log_line() { open_sessions "$1" 0 "DO \$\$ BEGIN RAISE LOG '%', repeat('~', $2 * 1000000); END \$\$" "SELECT 'logged'" && sessions_reported "$1" logged; }

# tenant_errors WHERE SECONDS SQLSTATE MESSAGE: raise an error that resembles a failure of the server, five times a second
tenant_errors() {
	local statements=() count
	for ((count = 0; count < 5 * $2; count++)); do statements+=("DO \$\$ BEGIN PERFORM pg_sleep(0.2); RAISE '$4' USING ERRCODE = '$3'; END \$\$"); done
	open_sessions "$1" 0 "${statements[@]}" && sessions_reported "$1" "ERROR: +${4%% *}"
}

# tenant_transaction WHERE SECONDS STATEMENT [CONFLICTING...]: stay idle in a transaction, while the leader runs the other statements
tenant_transaction() {
	open_sessions "$1" "$2" 'BEGIN ISOLATION LEVEL REPEATABLE READ' "$3" "SELECT 'open'" || return
	[ $# = 3 ] || tenant_sql "$primary" "${@:4}" || { wait; return 1; }
	sessions_reported "$1" '^open'
}

# tenant_connections WHERE SECONDS: occupy all connection slots that are not reserved
tenant_connections() {
	local server free
	server=$(servers_at "$1")
	[ -n "$server" ] || return 0
	free=$(sql "$server" "SELECT current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int - count(*)
		FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()") || return
	echo "\\sleep $2 s" | as_tenant "$server" pgbench -n -c "$free" -t 1 -f - 2>&1 | grep -E 'actually processed|connection slots|too many clients'
}

# tenant_create_database NAME OPTIONS: create it, and connect to it on every member
tenant_create_database() {
	local server
	tenant_sql "$primary" "CREATE DATABASE \"${1//\"/\"\"}\" $2" || return
	for server in $primary $standbys; do DATABASE=$1 soon tenant_can_connect "$server" || return; done
}

# tenant_drop_database NAME: drop it while the standbys have sessions in it
tenant_drop_database() {
	DATABASE=$1 open_sessions standbys 1 'SELECT 1' && tenant_sql "$primary" "DROP DATABASE \"${1//\"/\"\"}\" WITH (FORCE)"
	local code=$?
	wait
	return $code
}
