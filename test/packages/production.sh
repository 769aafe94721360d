#!/bin/sh
# production.sh
#	Runs the commands of docs/production-cluster.md as root, on three hosts that boot systemd.
#
# usage: production.sh DIRECTORY LAYERS PACKAGES
set -eu
. test/packages/hosts.sh
work=$1

release=$(ls "$3" | sed -n 's/^postgresql-\([0-9]*\)-quorum_.*/\1/p')
is_healthy() { on alpha pg_quorum status | grep '^ healthy: .* 3 voters'; }

trap 'end_hosts alpha beta gamma' EXIT
open_network "$1"
mkdir -m 1777 "$work/archive"
for name in alpha beta gamma; do
	number=$((${number:-0} + 1))
	add_host $name $number
	boot_host $name "$2" "$3:/built $work/archive:/archive"
	on $name sh -euc "dpkg -i /built/pg-quorum_*.deb /built/postgresql-$release-quorum_*.deb"
done

# One line for each command: the host, and the command without line breaks.
sed -e ':join' -e '/\\$/{N; s/\\\n *//; b join' -e '}' docs/production-cluster.md |
	sed -n "s, 15 main, $release main,; s,/15/,/$release/,; s/^\([a-z][a-z]*\)# /\1 /p" >"$work/commands"
[ -s "$work/commands" ] || fail "docs/production-cluster.md has no commands"

while read -r name command; do
	case $command in
		*@token) on alpha cat /root/token | on "$name" sh -c 'umask 077; cat >/root/token' ;;
		*' check' | *' switchover') wait_until 60 'the cluster is healthy' is_healthy </dev/null ;;
	esac
	echo "$name# $command"
	on "$name" env HOME=/root sh -euc "cd; $command" </dev/null
done <"$work/commands"

wait_until 60 'WAL is archived' sh -c 'ls "$1" | grep -x "[0-9A-F]\{24\}"' sh "$work/archive"
on beta bash -c 'exec 3<>/dev/tcp/10.0.0.1/8008; printf "GET /status HTTP/1.0\r\n\r\n" >&3; grep -c gamma <&3'
