#!/bin/sh
# production.sh
#	Runs the commands of docs/production.md as root, on hosts that boot systemd.  Then restores
#	that cluster and replaces a member as in docs/pitr.md and docs/members.md, adapted as production.md describes.
#
# usage: production.sh DIRECTORY LAYERS PACKAGES
set -eu
. test/deploy/packages/hosts.sh
work=$1

release=$(ls "$3" | sed -n 's/^postgresql-\([0-9]*\)-quorum_.*/\1/p')
set_version=$(test/deploy/pages/block.sh production.md 'version=')
is_healthy() { on alpha pg_quorum status | grep '^ healthy: .* 3 voters'; }

trap 'end_hosts alpha beta gamma delta' EXIT
open_network "$1"
mkdir -m 1777 "$work/archive"
for name in alpha beta gamma delta; do
	number=$((${number:-0} + 1))
	add_host $name $number
	boot_host $name "$2" "$3:/built $work/archive:/archive"
	on $name sh -euc "dpkg -i /built/pg-quorum_*.deb /built/postgresql-$release-quorum_*.deb"
done

# run_blocks BLOCKS: runs each line of the form "host# command" as root on that host.
run_blocks()
{
	# Adapt the recovery target, and write one "host command" line per command.
	printf '%s\n' "$1" |
		sed -n "s/--until='[^']*'/--until='${moment:-}' --yes/
			s/^\([a-z][a-z]*\)# /\1 /p" >"$work/commands"
	[ -s "$work/commands" ] || fail "the page has no commands"

	while read -r name command; do
		case $command in
			*@token) on alpha cat /root/token | on "$name" sh -c 'umask 077; cat >/root/token' ;;
			*' check' | *' switchover') wait_until 60 'the cluster is healthy' is_healthy </dev/null ;;
			'systemctl stop '*) wait_until 60 'all WAL is archived' is_archived </dev/null ;;
		esac
		echo "$name# $command"
		on "$name" env HOME=/root sh -euc "cd; $set_version; $command" </dev/null
	done <"$work/commands"
}

# as_root PAGE TEXT: prints a block of the manual, rewritten for root's prompt and Debian's data directory.
as_root() { test/deploy/pages/block.sh "$1" "$2" | sed "s/^\([a-z]*\)[$] */\1# /; s,/srv/pg,$data,"; }
as_postgres() { on alpha su - postgres -c "$1"; }
has_lost_gamma() { on alpha pg_quorum status | grep 'gamma.* unreachable'; }
is_archived() { listing=$(as_postgres "ls $data/pg_wal/archive_status") && ! echo "$listing" | grep ready; }
data=/var/lib/postgresql/$release/main

run_blocks "$(test/deploy/pages/block.sh production.md '# ')"
wait_until 60 'WAL is archived' sh -c 'ls "$1" | grep -x "[0-9A-F]\{24\}"' sh "$work/archive"
on alpha bash -c 'exec 3<>/dev/tcp/10.0.0.2/8008; printf "GET /status HTTP/1.0\r\n\r\n" >&3; grep -c gamma <&3'

wait_until 60 'the cluster is healthy' is_healthy
# Run one iteration of the manual's loop for watching a failover.
on beta env HOME=/root sh -euc "$(test/deploy/pages/block.sh production.md 'while sleep' | sed 's/^done$/break; done/')" | grep '|10\.0\.0\.'
is_healthy | grep 'leader alpha' || on alpha pg_quorum switchover --to=alpha
on alpha install -d -o postgres /backup
as_postgres 'pg_basebackup -D /backup/monday -c fast -X none'
moment=$(as_postgres "psql -qAt shop -c 'INSERT INTO first_write DEFAULT VALUES' -c 'SELECT now()' -c 'DROP TABLE first_write'")
run_blocks "alpha# pg_quorum psql -D $data -Atc 'SELECT pg_walfile_name(pg_switch_wal())'
gamma# systemctl stop postgresql@$release-main
beta# systemctl stop postgresql@$release-main
alpha# systemctl stop postgresql@$release-main
alpha# mv $data $data.old
alpha# cp -a /backup/monday $data
$(as_root pitr.md 'pg_quorum restore')
$(as_root pitr.md 'pg_quorum join')
alpha# pg_quorum check"
as_postgres "psql -At shop -c 'SELECT count(*) FROM first_write'" | grep -x 2

end_hosts gamma
wait_until 60 'gamma is lost' has_lost_gamma
run_blocks "$(as_root members.md 'token --token-file')
delta# pg_createcluster $release main
$(as_root members.md 'pg_quorum replace' | sed 's,@token,--overwrite --allow=10.0.0.0/24 &,')
delta# pg_quorum check
delta# rm -r token $data.before-join"
