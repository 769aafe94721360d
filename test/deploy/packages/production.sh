#!/bin/sh
# production.sh
#	Runs the commands of docs/production.md as root, on hosts that boot systemd: the successor of the
#	killed leader must take the scheduled backup.  Finally restores that backup and replaces a member, as in
#	docs/pitr.md and docs/members.md, adapted as production.md describes.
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
mkdir -m 1777 "$work/repo"
for name in alpha beta gamma delta; do
	number=$((${number:-0} + 1))
	add_host $name $number
	boot_host $name "$2" "$3:/built $work/repo:/repo"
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
			*' check' | *' switchover'*) wait_until 60 'the cluster is healthy' is_healthy </dev/null ;;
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
leader() { on alpha su - postgres -c "psql -XAtc 'SELECT leader FROM quorum.status'"; }
is_archived() { listing=$(on "$(leader)" ls "$data/pg_wal/archive_status") && ! echo "$listing" | grep ready; }
backups() { find "$work/repo/backup/main" -mindepth 1 -maxdepth 1 -name '*F'; }
has_only_a_new_backup() { [ "$(backups | wc -l)" = 1 ] && [ "$(backups)" != "$first_backup" ]; }
has_another_leader() { is_healthy && [ "$(leader)" != "$killed" ]; }
block() { test/deploy/pages/block.sh production.md "$1"; }
install_backups() { on "$1" env DEBIAN_FRONTEND=noninteractive sh -euc "$set_version; $(block 'apt-get install')" </dev/null; }
data=/var/lib/postgresql/$release/main

# Run steps 1 to 6.
commands=$(block '# ')
run_blocks "$(printf '%s\n' "$commands" | sed '/stanza-create/,$d')"
for name in alpha beta gamma; do install_backups $name; done
run_blocks "$(printf '%s\n' "$commands" | sed -n '/ \/restore$/q; /stanza-create/,$p')"
first_backup=$(backups)
on alpha bash -c 'exec 3<>/dev/tcp/10.0.0.2/8008; printf "GET /status HTTP/1.0\r\n\r\n" >&3; grep -c gamma <&3'

# Kill the leader as the page says, and run one iteration of its loop.
wait_until 60 'the cluster is healthy' is_healthy
killed=$(leader)
on "$killed" sh -euc "$set_version; $(sed -n 's/.*`\(kill -9 [^`]*\)`.*/\1/p' docs/production.md)"
wait_until 120 'another member leads' has_another_leader
on beta env HOME=/root sh -euc "$(block 'while sleep' | sed 's/^done$/break; done/')" >"$work/inserted"

# Step 8 begins on the host whose address the loop has printed.
printed=$(awk -v address="$(cut -d'|' -f2 "$work/inserted")" '$1 == address { print $2 }' "$work/hosts")
on "$printed" sh -euc "$(block 'stanza=main check')" </dev/null
run_blocks "$(block '--no-archive')" | tee "$work/restored"
on gamma test ! -e /restore
grep -x ' *1' "$work/restored" || fail 'the restored backup lacks the row'
run_blocks 'gamma# pg_quorum check'

# Let cron run the job every minute, and let its first backup expire the earlier one.
for name in alpha beta gamma; do
	on $name sed -i 's/^repo1-retention-full=.*/repo1-retention-full=1/' /etc/pgbackrest.conf
	on $name sed -i 's/^0 1 /* * /' /etc/cron.d/pgbackrest
done
wait_until 300 'a scheduled backup has replaced the first one' has_only_a_new_backup
for name in alpha beta gamma; do on $name rm /etc/cron.d/pgbackrest; done
wait_until 120 'no backup is running' sh -c '! grep -lx pgbackrest /proc/[0-9]*/comm | grep .'

# The access rules in /etc/postgresql are newer than the target.  The commands of pitr.md are written for alpha.
run_blocks 'alpha# pg_quorum switchover --to=alpha'
moment=$(as_postgres "psql -qAt shop -c 'INSERT INTO first_write DEFAULT VALUES' -c 'SELECT now()'")
on alpha pg_quorum hba add 'host shop mistaken 10.0.0.0/24 trust'
as_postgres "psql -q shop -c 'DROP TABLE first_write'"
run_blocks "alpha# pg_quorum psql -D $data -Atc 'SELECT pg_walfile_name(pg_switch_wal())'
gamma# systemctl stop postgresql@$release-main
beta# systemctl stop postgresql@$release-main
alpha# systemctl stop postgresql@$release-main
alpha# mv $data $data.old
$(as_root pitr.md 'pg_quorum restore' | sed "s/--from='[^']*'/--command='pgbackrest --stanza=main restore'/")
$(as_root pitr.md 'pg_quorum join')
alpha# runuser -u postgres -- pgbackrest --stanza=main --type=full backup
alpha# pg_quorum check"
as_postgres "psql -At shop -c 'SELECT count(*) FROM first_write'" | grep -x 2
for name in alpha beta; do
	on $name su - postgres -c "psql -XAtc 'SELECT user_name FROM pg_hba_file_rules'" >"$work/rules"
	grep -x '{app}' "$work/rules"
	! grep mistaken "$work/rules" || fail "$name has a rule from after the target"
done

end_hosts gamma
wait_until 60 'gamma is lost' has_lost_gamma
install_backups delta
run_blocks "$(as_root members.md 'token --token-file')
delta# pg_createcluster $release main
$(as_root members.md 'pg_quorum replace' | sed 's,@token,--overwrite --allow=10.0.0.0/24 &,')
delta# pg_quorum check
delta# rm -r token $data.before-join"
