#!/bin/sh
# ansible.sh
#	Runs the example playbook over SSH against hosts that boot systemd: make ansible-test.
#
# usage: [STEPS="debian pgdg ..."] ansible.sh DIRECTORY LAYERS PACKAGES MINIO, from test/deploy/packages.sh
# The Red Hat hosts are imitated: Debian's programs with the paths and the unit of PGDG's packages.
set -eu
. test/deploy/packages/hosts.sh
. test/deploy/services.sh
work=$1 minio=$4

layers=$2 volumes="$3:/built $PWD:/sources"
release=$(ls "$3" | sed -n 's/^postgresql-\([0-9]*\)-quorum_.*/\1/p')
hosts='alpha beta gamma'

say() { echo "== $1"; }
in_project() { on control env -i HOME=/root LC_ALL=C.UTF-8 PATH=/usr/bin ANSIBLE_PIPELINING=true sh -euc "cd /root/cluster; $1"; }
main_process() { on "$1" systemctl show --property=MainPID --value "$unit"; }
runs_another_process() { [ "$(main_process "$1")" != "$2" ] && [ "$(main_process "$1")" != 0 ]; }
block() { test/deploy/pages/block.sh ansible.md "$1"; }
follow() { on "$1" sh -euc "cd /; $(block "$2")"; }
leader() { sql alpha 'SELECT leader FROM quorum.status'; }
is_healthy() { on beta pg_quorum status -D "$data" | grep '^ healthy: .* 3 voters'; }
sql() { on "$1" su - postgres -c "psql -XAtc \"$2\""; }
has_row() { [ "$(sql "$1" 'TABLE written')" = 1 ]; }

# play [OPTION...]: runs the playbook, and saves its output in $work/play.
play()
{
	status=0
	playbook=$(test/deploy/pages/block.sh ansible.md 'ansible-playbook' | sed 's,--ask-vault-pass,--vault-password-file=/root/vault,')
	in_project "$playbook -e pg_quorum_postgresql_version=$release $*" </dev/null >"$work/play" 2>&1 || status=$?
	cat "$work/play"
	return $status
}

# changes_only HOSTS [OPTION...]: runs the playbook, and checks that it changes exactly these hosts.
changes_only()
{
	expected=$1
	shift
	play "$@"
	changed=$(sed -n 's/^\([a-z]*\) *: ok=.* changed=[1-9].*/\1/p' "$work/play" | xargs)
	[ "$changed" = "$expected" ] || fail "the run changed \"$changed\", not \"$expected\""
}

# write_secret TIME: generates a cluster secret, also stored in $secret, and allows cluster creation until
# TIME.
write_secret()
{
	in_project "$(test/deploy/pages/block.sh ansible.md 'cat >secret.yml' | sed "s/+1 hour/$1/")"
	secret=$(in_project 'cat secret.yml' | sed -n 's/^pg_quorum_secret: "\(.*\)"/\1/p')
	in_project 'ansible-vault encrypt --vault-password-file=/root/vault secret.yml' </dev/null >"$work/vault" 2>&1
}

# reinstall HOST...: powers the hosts off, and boots them with a fresh system disk.
reinstall()
{
	for host; do
		end_hosts "$host"
		rm -rf "${work:?}/$host"
		boot_host "$host" "$layers" "$volumes"
		# A short boot may finish before the SSH server listens.
		wait_until 30 "$host accepts SSH" on "$host" systemctl is-active ssh
	done
}

# check_cluster: checks that systemd runs the member on each of $servers, and restarts it after a crash.
check_cluster()
{
	wait_until 60 'the cluster is healthy' is_healthy
	for host in $servers; do
		on "$host" pg_quorum check >"$work/check" || cat "$work/check"
		grep "^ok  *systemd unit $unit.service runs the server" "$work/check"
		grep '^ok  *the cluster uses the secret' "$work/check"
	done
	process=$(main_process alpha)
	on alpha systemctl kill --signal=KILL "$unit"
	wait_until 60 'a killed member is restarted' runs_another_process alpha "$process"
	wait_until 120 'the cluster is healthy' is_healthy
}

imitate_pgdg()
{
	on "$1" sh -euc "
		dpkg -i /built/pg-quorum_*.deb /built/postgresql-$release-quorum_*.deb
		ln -s /usr/lib/postgresql/$release /usr/pgsql-$release
		install -d -m 0700 -o postgres -g postgres /var/lib/pgsql ${data%/data} $data
		cat >/usr/lib/systemd/system/$unit.service
		systemctl daemon-reload" <<-END
	[Service]
	Type=notify
	User=postgres
	Group=postgres
	Environment=PGDATA=$data/
	ExecStart=/usr/pgsql-$release/bin/postgres -D \${PGDATA}
	KillMode=mixed
	KillSignal=SIGINT
	TimeoutStartSec=0
	[Install]
	WantedBy=multi-user.target
	END
}

trap 'end_hosts $hosts control' EXIT
open_network "$1"
for name in $hosts control; do
	number=$((${number:-0} + 1))
	add_host "$name" $number
done
start_host control "$layers" "$volumes" sleep infinity
for name in $hosts; do boot_host "$name" "$layers" "$volumes"; done
wait_until 20 'the control node runs' on control true
on control env HOME=/root sh -euc "cd /sources; $(test/deploy/pages/block.sh ansible.md 'cp -R' | sed 's,build/deb/15,/built,')"
in_project 'openssl rand -hex 16 >/root/vault'
servers=$hosts data=/var/lib/postgresql/$release/main unit=postgresql@$release-main

# Creates the cluster that the following steps use, up to "all_lost".
step_create()
{
	write_secret '+1 hour'
	say 'the first run creates a cluster, and does not print the secret'
	changes_only "$hosts" -vvv
	! grep -q "$secret" "$work/play" || fail "the secret is in the output"
	on gamma pg_quorum psql -D "$data" -U quorum_replicator -XAtc 'SELECT 1'
	sql alpha 'CREATE TABLE written AS SELECT 1'
	check_cluster

	say 'a second run changes nothing'
	changes_only ''
}

# set_variables: appends standard input to the Ansible variables of all hosts.
set_variables() { in_project 'mkdir -p group_vars; touch group_vars/all.yml; cat >>group_vars/all.yml'; }
yaml_block() { awk -v text="$1" '/^```/ { if (index(lines, text)) printf "%s", lines; lines = ""; inside = /yaml/; next } inside { lines = lines $0 "\n" }' docs/ansible.md; }

step_mistyped_setting()
{
	say 'every host refuses a mistyped library'
	echo 'pg_quorum_settings: {shared_preload_libraries: pg_stat_statement}' | in_project 'cat >mistyped.yml'
	! play -e @mistyped.yml || fail "the run succeeded"
	[ "$(grep -c '^fatal.*names ..pg_stat_statement.., which is not installed' "$work/play")" = 3 ] || fail "not every host has named the library"
	for host in $servers; do on "$host" systemctl restart "$unit"; done
	wait_until 60 'the cluster is healthy after a restart' is_healthy
}

issue_certificates()
{
	mkdir -p "$work/tls"
	(cd "$work/tls" && issue_certificate alpha IP:10.0.0.1 && issue_certificate beta IP:10.0.0.2 && issue_certificate gamma IP:10.0.0.3)
	tar -C "$work" -c tls | in_project 'tar -x'
}

step_certificates()
{
	say "the user's certificates are installed, and then verified and renewed"
	issue_certificates
	yaml_block pg_quorum_tls_directory | set_variables
	changes_only "$hosts"
	wait_until 30 'beta presents its certificate' presents_certificate 10.0.0.2 "$work/tls/beta.crt"
	! sql beta 'SHOW quorum.conninfo' | grep pg_quorum-tls || fail 'an existing cluster verifies the new certificates at once'
	echo 'pg_quorum_tls_verify: true' | set_variables
	changes_only "$hosts"
	sql beta 'SHOW quorum.conninfo' | grep verify-full
	issue_certificates
	changes_only "$hosts"
	wait_until 30 'beta presents its new certificate' presents_certificate 10.0.0.2 "$work/tls/beta.crt"
	on beta pg_quorum switchover
	wait_until 60 'the cluster is healthy' is_healthy
}

step_access()
{
	say 'a rule, a password and the secret are changed'
	follow gamma 'hba add'
	printf 'new-password\nnew-password\n' | follow "$(leader)" 'password postgres'
	on beta env PGPASSWORD=new-password psql -X -h "$(leader)" -U postgres -c ''
	write_secret '+1 hour'
	changes_only "$hosts"
	follow gamma 'rotate --secret-file'
	on alpha pg_quorum check | grep '^ok  *the cluster uses the secret'
}

step_reinstall()
{
	say 'a reinstalled first host is replaced, although a cluster may still be created'
	reinstall alpha
	changes_only alpha
	wait_until 60 'the cluster is healthy' is_healthy
	wait_until 20 'it has the data' has_row alpha
}

step_move()
{
	say 'the files of a member are moved'
	on gamma sh -euc "systemctl stop $unit; mv $data $data.old; cp -a $data.old $data; rm -r $data.old"
	follow gamma 'pg_quorum rejoin'
	wait_until 60 'the cluster is healthy' is_healthy
}

has_backup() { on alpha runuser -u postgres -- pgbackrest --stanza=main info | grep "$1 backup: "; }
is_later_than() { [ "$(date +%s)" -gt "$1" ]; }

step_backup()
{
	say 'an extension and pgBackRest are installed, and a timer takes a backup'
	mkdir -p "$work/tls"
	(cd "$work/tls" && start_object_store "$minio")
	for host in $servers; do on "$host" sh -c 'cat >/etc/s3.crt' <"$work/tls/ca.crt"; done
	yaml_block pg_quorum_extra_packages | set_variables
	{
		yaml_block pg_quorum_pgbackrest
		echo '  repo1-storage-ca-file: /etc/s3.crt'
		printf 's3_%s: "%s"\n' endpoint $S3_ENDPOINT region $S3_REGION bucket $S3_BUCKET key $S3_KEY secret $S3_SECRET
		echo 'pg_quorum_backup_schedule: {full: "Sun 02:00", incr: "*:*:0/20"}'
	} | set_variables
	changes_only "$hosts" -vvv
	! grep -q $S3_SECRET "$work/play" || fail "the key of the object store is in the output"
	follow alpha 'restart --pending'
	sql "$(leader)" 'CREATE EXTENSION hypopg'
	wait_until 60 'the first backup' follow "$(leader)" 'pg_quorum-backup@full'
	wait_until 120 'a scheduled backup' has_backup incr
	for host in $servers; do on "$host" systemctl stop pg_quorum-backup@incr.timer pg_quorum-backup@incr.service; done
	wait_until 60 'a backup by hand' on "$(leader)" systemctl start pg_quorum-backup@full
	sql "$(leader)" 'SHOW quorum.restore_command' | grep archive-get

	# Choose a recovery target before the second row, for the step "all_lost".  Wait for the next second
	# first, because pgBackRest compares the target with the end of the backup in whole seconds.
	backup_end=$(date +%s)
	wait_until 5 'the second of the backup has passed' is_later_than "$backup_end"
	recovery_target=$(sql alpha 'SELECT now()')
	sql "$(leader)" 'INSERT INTO written VALUES (2)'
	on "$(leader)" runuser -u postgres -- pgbackrest --stanza=main check
}

step_all_lost()
{
	say 'after the creation window, empty hosts do not create a cluster'
	# shellcheck disable=SC2086
	reinstall $hosts
	write_secret '-1 hour'
	! play -e pg_quorum_wait=5 || fail "the run succeeded"
	grep -q -e --create-before "$work/play"
	for name in $hosts; do on "$name" test ! -e "$data/PG_VERSION"; done

	[ -n "${recovery_target:-}" ] || { say 'skipped: the restore needs the step "backup"'; return 0; }
	say 'a backup is restored to a point in time'
	for host in $servers; do on "$host" sh -c 'cat >/etc/s3.crt' <"$work/tls/ca.crt"; done
	on alpha env TARGET="$recovery_target" sh -euc "cd /; $(block 'pg_quorum restore')"
	follow alpha 'rotate --secret-file'
	play
	wait_until 60 'the cluster is healthy' is_healthy
	wait_until 20 'it has exactly the rows up to the target' has_row gamma
}

step_pgdg()
{
	in_project 'rm -rf group_vars'
	servers='alpha beta' data=/var/lib/pgsql/$release/data unit=postgresql-$release

	say 'the layout of PGDG, with a witness'
	# shellcheck disable=SC2086
	reinstall $hosts
	for name in $servers; do imitate_pgdg "$name"; done
	write_secret '+1 hour'
	in_project 'cat >inventory.yml' <<'END'
pg_quorum_servers:
  hosts: {alpha: {ansible_host: 10.0.0.1}, beta: {ansible_host: 10.0.0.2}}
  vars: {pg_quorum_layout: pgdg, pg_quorum_install: false}
pg_quorum_witness:
  hosts: {gamma: {ansible_host: 10.0.0.3}}
END
	changes_only "$hosts"
	check_cluster
	on gamma systemctl is-active pg_quorum-witness
	! on gamma grep -rqs "$secret" /etc /run /var/lib/pg_quorum /root || fail "the witness has the cluster secret"
	changes_only ''
	sed -n '/Write the secret/,/^$/p' "$work/play" | grep '^skipping: \[gamma\]' || fail "the witness has received the cluster secret again"

	say 'join finds a unit that is disabled and not loaded'
	on beta systemctl disable --now "$unit"
	on beta find "$data" -mindepth 1 -delete
	on alpha pg_quorum token -D "$data" | on beta pg_quorum replace beta -D "$data" --address=10.0.0.2 --yes -
	on beta systemctl is-active "$unit"
	on beta pg_quorum check -D "$data" | grep "^WARN $unit.service is not started at boot"
}

step_lint()
{
	say 'ansible-lint finds nothing'
	in_project 'ANSIBLE_VAULT_PASSWORD_FILE=/root/vault ansible-lint --offline --strict --profile=production playbook.yml roles/pg_quorum' </dev/null
}

ip address add 10.0.0.254/24 dev hub
for step in ${STEPS:-create mistyped_setting certificates access reinstall move backup all_lost pgdg lint}; do "step_$step"; done
