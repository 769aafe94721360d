#!/bin/bash
# apps.sh
#	  Shell functions of the year test for application features: locks, shared values, transaction outcomes and
#	  read-your-writes.
#
# Sourced by hosts.sh.  Some functions take a command, such as a switchover, and run it in the middle of their test.

running() { local server; for server in $(servers); do ! runs "$server" || echo "$server"; done; }

late() { local server; for server in $(running); do [ "$(sql "$server" 'SHOW quorum.replay_delay')" = 0 ] || echo "$server"; done; }

# everywhere SQL ANSWER: wait until the query returns ANSWER on every running member except the delayed standby
everywhere() {
	local server try said
	for server in $(running); do
		[ "$(sql "$server" 'SHOW quorum.replay_delay')" = 0 ] || continue
		for try in {1..100}; do said=$(sql "$server" "$1"); [ "$said" != "$2" ] || break; sleep 0.1; done
		[ "$said" = "$2" ] || { echo "$server says \"$said\" instead of \"$2\", try $try: $1"; return 1; }
	done
}

# held COMMAND…: start the same job under "pg_quorum hold" on two hosts during COMMAND, and check that the two runs do
# not overlap
held() {
	local server pid by pids=() codes=() code=0
	rm -f held
	# The first job finds its server through the data directory, and the second connects over TCP.
	for server in $(running | head -n 2); do
		[ ${#pids[@]} = 0 ] && by=(-D "$server") || by=(-h 127.0.0.1 -p "$(port "$server")" -d postgres)
		pg_quorum hold "${by[@]}" -U dba --ttl=4s --wait=1min job -- flock -n -E 99 held.lock sh -c 'echo begun >>held; sleep 0.4; echo done >>held' &
		pids+=($!)
	done
	"$@" || code=$?
	for pid in "${pids[@]}"; do wait "$pid"; codes+=($?); done
	[[ " ${codes[*]} " != *" 99 "* ]] || { echo 'two hosts run the job at the same time'; return 1; }
	[ "$(grep -c begun held)" = 2 ] || { echo "a host has not got the job for a minute, exit codes ${codes[*]}"; return 1; }
	# A leader change may terminate a job, so both jobs have to finish only if COMMAND does nothing.
	[ "$*" != true ] || [ "$(grep -c 'done' held)" = 2 ] || { echo "the job has not run twice, exit codes ${codes[*]}"; return 1; }
	return $code
}

# leased NAME: acquire an application lock
# kept NAME: check days later that the lock is still held, and that its next holder gets a larger token
leased() { sql "$(leader)" "SELECT quorum.acquire('$1', ttl => '1d')" >"$1.lease" && [ -s "$1.lease" ]; }
kept() {
	local token said next
	token=$(cat "$1.lease") && said=$(sql "$(leader)" "SELECT quorum.renew('$1', $token)" "SELECT quorum.acquire('$1') IS NULL" "SELECT quorum.release('$1', $token)" | tr -d '\n') &&
		next=$(sql "$(leader)" "SELECT quorum.acquire('$1', ttl => '100ms')") || return
	[ "$said" = ttt ] && [ "$next" -gt "$token" ] || { echo "lease $token of $1: renewed, refused to others, released: $said; the next token: $next"; return 1; }
}

# paid: commit one transaction, roll back another, and record their tokens
# known: check that quorum.outcome() reports the right result for the recent tokens on every member
paid() {
	local server
	server=$(leader) && sql "$server" BEGIN 'SELECT quorum.transaction()' COMMIT | sed 's/^/committed /' >>transactions &&
		sql "$server" BEGIN 'SELECT quorum.transaction()' ROLLBACK | sed 's/^/aborted /' >>transactions
}
known() {
	local fate token server said
	while read -r fate token; do
		everywhere "SELECT quorum.outcome('$token')" "$fate" || return
		for server in $(late); do
			said=$(sql "$server" "SELECT quorum.outcome('$token')" 2>&1)
			[ "$said" != 'in progress' ] || { echo "$server is late, and says $said of a transaction that has ended: $fate"; return 1; }
		done
	done < <(tail -n 8 transactions)
}

# read_back n2: insert a row on the leader, and check that quorum.read_after makes it visible on the given member
read_back() {
	local id position found
	id=-$(date +%s%N)
	position=$(sql "$(leader)" "INSERT INTO drill VALUES ($id)" 'SHOW quorum.position') &&
		found=$(sql "$1" "SET quorum.read_after = '$position'" "SELECT count(*) FROM drill WHERE id = $id") || return
	[ "$found" = 1 ] || { echo "$1 has $found rows of id $id, which is at $position"; return 1; }
}

# by_any n2: insert a row through the given member, which forwards the session to the leader
by_any() {
	psql -XAtqw "host=127.0.0.1 port=$(port "$1") dbname=postgres user=app options=-cquorum.connect_to=leader" -c "INSERT INTO drill VALUES (-$(date +%s%N))"
}

# configured VALUE: store a value with quorum.config_set(), and wait until every member shows it
configured() { sql "$(leader)" "SELECT quorum.config_set('pool.size', '$1')" >/dev/null && everywhere "SELECT value FROM quorum.config WHERE key = 'pool.size'" "$1"; }

# watched COMMAND…: check that "pg_quorum watch --leader" reports the right leader after COMMAND
watched() {
	local pid try now code=0
	pg_quorum watch --leader -D "$(running | head -n 1)" -U dba >watched &
	pid=$!
	"$@" || code=$?
	now=$(leader)
	for try in {1..100}; do [[ "$(tail -n 1 watched)" != "$now "* ]] || break; sleep 0.1; done
	kill "$pid"
	wait "$pid" 2>/dev/null
	[[ "$(tail -n 1 watched)" = "$now "* ]] || { echo "$now leads, and watch says, try $try:"; cat watched; return 1; }
	return $code
}

# prepared COMMAND…: run COMMAND between PREPARE TRANSACTION and COMMIT PREPARED, and check that the row survives
prepared() {
	local id code=0
	id=-$(date +%s%N)
	sql "$(leader)" BEGIN "INSERT INTO drill VALUES ($id)" "PREPARE TRANSACTION '$id'" || return
	"$@" || code=$?
	sql "$(leader)" "COMMIT PREPARED '$id'" && everywhere "SELECT count(*) FROM drill WHERE id = $id" 1 && return $code
}

# opened COMMAND…: run COMMAND while every running server has an open transaction
opened() {
	local server pid pids=() code=0
	for server in $(running); do
		# The backend must exit when its client is killed, or its snapshot could block replay on later days.
		sql "$server" 'SET client_connection_check_interval = 100' 'BEGIN ISOLATION LEVEL REPEATABLE READ' 'SELECT count(*) FROM drill' 'SELECT pg_sleep(20)' >/dev/null 2>&1 &
		pids+=($!)
	done
	"$@" || code=$?
	for pid in "${pids[@]}"; do pkill -P "$pid"; done
	wait "${pids[@]}" 2>/dev/null
	return $code
}

# password NEW: change a role's password, and wait until all members except the delayed standby accept only the new one
logs_in() { PGPASSWORD=$2 psql -XAtqw -h 127.0.0.1 -p "$(port "$1")" -U report -d postgres -c 'SELECT 1' >/dev/null 2>&1; }
password() {
	local server try old
	old=$(cat password 2>/dev/null || echo none)
	sql "$(leader)" "ALTER ROLE report PASSWORD '$1'" && echo "$1" >password || return
	for server in $(running); do
		[ "$(sql "$server" 'SHOW quorum.replay_delay')" = 0 ] || continue
		for try in {1..100}; do ! logs_in "$server" "$1" || logs_in "$server" "$old" || continue 2; sleep 0.1; done
		echo "$server does not take the new password, or takes the old one, too, try $try"
		return 1
	done
}

# views n2: check that every view of the extension can be read on that member, and that the --json output is valid
views() {
	local what
	sql "$1" "DO \$\$ DECLARE v regclass; BEGIN FOR v IN SELECT oid FROM pg_class WHERE relnamespace = 'quorum'::regnamespace AND relkind = 'v' LOOP
		EXECUTE 'SELECT count(v::text) FROM ' || v || ' v'; END LOOP; END \$\$" || return
	for what in status history; do
		pg_quorum "$what" --json -D "$1" -U dba >json
		perl -MJSON::PP -0e 'decode_json(<>)' json || { cat json; return 1; }
	done
}

# Check that "pg_quorum check" warns about an unused slot that retains WAL.
forgotten() {
	local server said=''
	server=$(leader) && sql "$server" "SELECT pg_create_physical_replication_slot('forgotten', true)" >/dev/null && quiet && quiet && quiet && said=$(pg_quorum check -D "$server" -U dba)
	sql "$server" "SELECT pg_drop_replication_slot('forgotten')"
	echo "$said" | grep -q '^WARN.*forgotten' || { echo "check does not name the slot \"forgotten\" on $server"; echo "$said"; return 1; }
}
