#!/bin/sh
# walk.sh
#	Runs the commands of the section "Three hosts" of docs/quickstart.md verbatim.
#
# usage: walk.sh DIRECTORY LAYERS
set -eu
. test/deploy/packages/hosts.sh

open_network "$1"
number=0
for name in alpha beta gamma; do
	number=$((number + 1))
	add_host $name $number
	start_host $name "$2" "" sleep infinity
done
for name in alpha beta gamma; do
	wait_until 10 "$name runs" on $name true
	on $name install -d -o postgres /srv/pg
done

commands=$(sed -n '/^## Three hosts/,/^## /s/^\([a-z]*\)\$ *\(pg_quorum.*\)$/\1 \2/p' docs/quickstart.md)
[ "$(echo "$commands" | wc -l)" = 4 ] || fail "docs/quickstart.md has other commands"
echo "$commands" | while read -r name command; do
	case $command in *@token*) on alpha cat /var/lib/postgresql/token | on "$name" su - postgres -c 'umask 077; cat >token' ;; esac
	echo "$name\$ $command"
	on "$name" su - postgres -c "export PATH=\$PATH:\$(pg_config --bindir); $command" </dev/null
done
on beta su - postgres -c 'pg_quorum status -D /srv/pg' | grep '^ healthy: .* 3 voters'
