#!/bin/bash
# manual.sh
#	  Shell functions of the year test for a cluster with manual failover.
#
# Sourced by hosts.sh.  The file "manual" exists while quorum.automatic_failover is off.

# manual_mode n1: turn automatic failover off
manual_mode() { pg_quorum settings -D "$1" -U dba --yes quorum.automatic_failover=off && touch manual; }

# Print the first running server on which status reports that there is no leader and suggests a failover.
asks_for_failover() {
	local server report
	for server in $(running); do
		report=$(pg_quorum status -D "$server" -U dba 2>&1)
		[ $? = 2 ] && [[ "$report" = *'pg_quorum failover'* ]] && echo "$server" && return
	done
	return 1
}

# Run "pg_quorum failover" if status suggests it, as an operator would. leader() calls this while it waits.
fail_over_if_asked() {
	local server
	[ -e manual ] && server=$(asks_for_failover) || return 0
	echo "the operator runs pg_quorum failover on $server"
	pg_quorum failover -D "$server" -U dba
}

last_withheld_event() { pg_quorum history -D "$(running | head -n 1)" -U dba 2>/dev/null | grep failover_withheld | tail -n 1; }
has_new_withheld_event() { local last; last=$(last_withheld_event) && [ -n "$last" ] && [ "$last" != "$1" ]; }

# withheld crash|stop failover|start: the leader is lost.  No other member may take over, and the history must record that one
# would have (rules E16 and E17).  Then the operator elects a leader, or only starts the old one.
withheld() {
	local was before server
	was=$(leader) && before=$(last_withheld_event)
	"$1" "$was" && soon asks_for_failover >/dev/null && soon has_new_withheld_event "$before" || return
	sleep 2    # two lease durations
	for server in $(running); do
		[ "$(sql "$server" 'SELECT role FROM quorum.status')" != leader ] || { echo "$server leads without an operator"; return 1; }
	done
	[ "$2" != failover ] || pg_quorum failover -D "$(asks_for_failover)" -U dba || return
	start "$was" && leader >/dev/null
}
