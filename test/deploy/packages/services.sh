#!/bin/sh
# services.sh
#	Tests two servers and a witness under systemd, set up as the manual describes.
#
# usage: services.sh DIRECTORY LAYERS PACKAGES
set -eu
. test/deploy/packages/hosts.sh
work=$1

layers=$2 volumes=$3:/built
release=$(ls "$3" | sed -n 's/^postgresql-\([0-9]*\)-quorum_.*/\1/p')
data=/var/lib/postgresql/$release/main
server=postgresql@$release-main.service
witness=pg_quorum-witness.service

say() { echo "== $1"; }
as_owner() { host=$1; shift; on "$host" su - postgres -c "$*"; }
is_active() { on "$1" systemctl is-active "$2"; }
main_process() { on "$1" systemctl show --property=MainPID --value "$2"; }
is_another() { is_active "$1" "$2" && [ "$(main_process "$1" "$2")" != "$3" ]; }
is_healthy() { as_owner alpha pg_quorum status | grep '^ healthy: .* 3 voters'; }
leads() { as_owner "$1" pg_quorum status | grep ": leader $1,"; }

# Helpers for the hint in $work/said that tells root to run a command.  obey runs that command on a host.
is_told() { grep -q ' root.*: ' "$work/said"; }
is_not_told() { ! is_told || { cat "$work/said"; fail "root has to type something"; }; }
obey()
{
	is_told || { cat "$work/said"; fail "root is told nothing"; }
	words=$(sed -n 's/.* root.*: //p' "$work/said" | tail -n 1)
	echo "$1# $words"
	on "$1" sh -euc "$words"
}

switch_off()
{
	process=$(process_1 "$1")
	on "$1" systemctl poweroff || true
	wait_until 60 "$1 is off" sh -c "! kill -0 $process"
}

trap 'end_hosts alpha beta gamma' EXIT
open_network "$1"
for name in alpha beta gamma; do
	number=$((${number:-0} + 1))
	add_host $name $number
	boot_host $name "$layers" "$volumes"
done

# ---- servers that pg_createcluster made -------------------------------------------------------

say 'a server becomes the first member'
for name in alpha beta; do
	on $name sh -euc "dpkg -i /built/pg-quorum_*.deb /built/postgresql-$release-quorum_*.deb; pg_createcluster $release main"
done
on alpha systemctl start "$server"
on alpha systemctl show --property=OOMPolicy "$server" | grep -x OOMPolicy=continue
init="pg_quorum init -D $data --name=alpha --address=10.0.0.1 --allow=10.0.0.0/24 --token-file=token --restart --yes"
for bus in stop start; do
	# Only root gets an answer from systemd when there is no message bus.
	on alpha systemctl $bus dbus.socket dbus.service
	process=$(main_process alpha "$server")
	! as_owner alpha "$init" >"$work/said" 2>&1 || fail "the owner may restart the server"
	is_told
	[ "$(main_process alpha "$server")" = "$process" ] || fail "systemd has lost the server"
done
obey alpha
as_owner alpha "$init"
is_active alpha "$server"

say 'another one joins'
on alpha cat /var/lib/postgresql/token | as_owner beta 'umask 077; cat >token'
as_owner beta "pg_quorum join -D $data --overwrite --name=beta --address=10.0.0.2 --allow=10.0.0.0/24 @token" >"$work/said" 2>&1
obey beta
is_active beta "$server"

# ---- the witness ------------------------------------------------------------------------------

# check_witness: checks the witness unit's sandboxing, its restart after a crash, and a clean stop.
check_witness()
{
	wait_until 10 'the witness runs' is_active gamma "$witness"
	process=$(main_process gamma "$witness")
	on gamma nsenter --target "$process" --mount sh -euc '
		touch /var/lib/pg_quorum/file
		rm /var/lib/pg_quorum/file
		for directory in /etc /usr /var/lib; do ! touch $directory/file || exit 1; done
		[ -z "$(find /home /root /tmp -mindepth 1)" ]'
	on gamma grep -E '^(NoNewPrivs:.1|Seccomp:.2)$' "/proc/$process/status" | wc -l | grep -x 2
	on gamma journalctl --unit="$witness" | grep "\[$process\].* is listening on 10.0.0.3"

	on gamma sh -c "kill -9 $process"
	wait_until 10 'it is started again after kill -9' is_another gamma "$witness" "$process"
	process=$(main_process gamma "$witness")
	on gamma systemctl reload "$witness"
	on gamma timeout 5 systemctl stop "$witness"
	on gamma systemctl show --property=Result "$witness" | grep -x Result=success
	on gamma journalctl --unit="$witness" | grep "\[$process\].* stops"
	on gamma systemctl start "$witness"
}

# Prints the setup commands of witness.md.  With the package, the caller omits the one that copies the unit
# file.
commands() { echo 'cd /root'; test/deploy/pages/block.sh witness.md 'systemctl enable' | sed 's/^# //'; }
[ "$(commands | wc -l)" = 6 ] || fail "witness.md has other commands"

say 'the witness of the package'
on alpha pg_quorum token -D "$data" --witness | on gamma sh -c 'cat >/root/secret'
on gamma sh -euc 'dpkg -i /built/pg-quorum_*.deb /built/pg-quorum-witness_*.deb'
commands | grep -v ^cp | on gamma sh -eux
as_owner alpha "psql -d postgres -c \"SELECT quorum.add_member('gamma', '10.0.0.3:7432', kind => 'witness')\""
check_witness
wait_until 20 'the cluster is healthy' is_healthy
switch_off gamma
boot_host gamma "$layers" "$volumes"
is_active gamma "$witness"
wait_until 20 'the witness is back after a restart of its host' is_healthy

# ---- Restarts, crashes and reboots of members --------------------------------------------------

say 'systemd does not notice a restart in place'
processes="$(main_process alpha "$server") $(main_process beta "$server")"
as_owner alpha pg_quorum switchover -D "$data"
wait_until 20 'beta leads' leads beta
wait_until 60 'the cluster is healthy' is_healthy
[ "$(main_process alpha "$server") $(main_process beta "$server")" = "$processes" ] || fail "it did"
is_active alpha "$server"

say 'a drill kills a server, which only root may start'
for name in alpha beta; do
	as_owner $name "psql -d postgres -c 'ALTER SYSTEM SET quorum.allow_drills = on' -c 'SELECT pg_reload_conf()'"
done
as_owner beta "psql -d postgres -c 'GRANT EXECUTE ON FUNCTION quorum.drill TO quorum_replicator' -c 'GRANT CREATE ON DATABASE postgres TO quorum_replicator'"
drill="pg_quorum drill -D $data --fault=kill --yes"
: >"$work/said"
as_owner beta "$drill" >>"$work/said" 2>&1 &
drilling=$!
wait_until 30 'it says so' is_told
obey beta
wait $drilling || { cat "$work/said"; fail "the drill failed"; }
is_active beta "$server"

say 'root starts it at once'
on alpha sh -c "$drill" >"$work/said" 2>&1 || { cat "$work/said"; fail "the drill failed"; }
is_not_told
wait_until 20 'the unit runs it' is_active alpha "$server"

say 'after init as root, systemd starts it'
as_owner alpha pg_quorum check -D "$data" | grep "^WARN $server does not restart"
wait_until 60 'the cluster is healthy' is_healthy
leads beta || as_owner alpha pg_quorum switchover -D "$data"
on beta pg_quorum init -D "$data" --token-file=/root/token --yes
wait_until 60 'the cluster is healthy' is_healthy
as_owner beta "$drill" >"$work/said" 2>&1 || { cat "$work/said"; fail "the drill failed"; }
is_not_told
wait_until 20 'the unit runs it' is_active beta "$server"

say 'it stays down if its owner stops it'
wait_until 60 'the cluster is healthy' is_healthy
as_owner beta "pg_ctlcluster $release main stop"
is_stopped() { [ "$(on beta systemctl show --property=SubState --value "$server")" = dead ]; }
wait_until 20 'the unit has stopped' is_stopped
on beta systemctl start "$server"

say 'root runs the subcommands that need a superuser, with its own files'
wait_until 60 'the cluster is healthy' is_healthy
on beta sh -euc "cd /root; umask 077
	echo 'work_mem = 8MB' >settings
	echo 'host all app 10.0.0.0/24 scram-sha-256' >rules
	pg_quorum settings --file=settings --yes
	pg_quorum hba add --file=rules -D $data
	pg_quorum token --token-file=token
	pg_quorum status --token=@token
	pg_quorum restart --all --yes -D $data"

say 'a host is switched off, and comes back'
wait_until 60 'the cluster is healthy' is_healthy
switch_off alpha
wait_until 20 'beta leads' leads beta
boot_host alpha "$layers" "$volumes"
wait_until 60 'the cluster is healthy' is_healthy
is_active alpha "$server"

say 'init finds the unit of production.md'
on beta install -d -o postgres /srv/pg
sed -n '/^   \[Unit\]/,/^   WantedBy/s/^   //p' docs/production.md | sed "s,/usr/local/pgsql,/usr/lib/postgresql/$release," |
	on beta sh -c 'cat >/etc/systemd/system/own.service'
on beta pg_quorum init --initdb -D /srv/pg --port=5433 --name=own --address=10.0.0.2:7433 --token-file=/root/own
is_active beta own
process=$(main_process beta own)
on beta sh -c "kill -9 $process"
wait_until 20 'it is started again after kill -9' is_another beta own "$process"
wait_until 20 'it leads' as_owner beta "pg_quorum status -D /srv/pg | grep ': leader own,'"

# ---- make install -----------------------------------------------------------------------------

say 'the unit of make install'
on gamma sh -euc '
	dpkg --remove pg-quorum-witness pg-quorum
	cd /home/builder/pg_quorum-*
	make -s install "PG_CONFIG=/home/builder/my programs/pg_config"'
commands | on gamma sh -eux
check_witness
wait_until 20 'the cluster is healthy' is_healthy

say 'likewise with a PostgreSQL whose path has a blank; the sources are gone'
on gamma sh -euc '
	systemctl disable --now pg_quorum-witness
	mkdir -p "/opt/my postgres/lib" "/opt/my postgres/share"
	cp -R /usr/lib/postgresql "/opt/my postgres/lib"
	cp -R /usr/share/postgresql "/opt/my postgres/share"
	ln -s /usr/include "/opt/my postgres/include"
	ln -s "$(pg_config --libdir)" "/opt/my postgres/lib"
	cd /home/builder/pg_quorum-*
	make -s uninstall "PG_CONFIG=/home/builder/my programs/pg_config"
	make -s install-bin "PG_CONFIG=$(echo "/opt/my postgres/lib/postgresql"/*/bin/pg_config)"
	cd /
	rm -r /home/builder/pg_quorum-*'
{
	echo 'PATH=$(echo "/opt/my postgres/lib/postgresql"/*/bin):$PATH'
	commands
	echo 'systemctl daemon-reload'
} | on gamma sh -eux
check_witness
on gamma systemctl show --property=ExecStart "$witness" | grep '/opt/my postgres/'
wait_until 20 'the cluster is healthy' is_healthy
