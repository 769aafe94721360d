#!/bin/bash
# beside.sh
#	  Shell functions of the year test for optional components: witness, archive, delayed standby, TLS, pooler and
#	  external servers.
#
# Sourced by hosts.sh.

# Start the witness "w", a member that votes but has no data.
witness() {
	[ -s w/pg_quorum.secret ] || pg_quorum token -D "$(leader)" --token-file=token >/dev/null || return
	mkdir -p -m 700 w
	setsid pg_quorum witness -D w --name=w --address="127.0.0.1:$(quorum_port w)" --token=@token --lease-duration=1s >>w.log 2>&1 &
	echo $! >w.pid
	sleep 0.3
}
witness_away() { kill "$(cat w.pid)" && quiet && witness; }

# ---- backups ------------------------------------------------------------------------------------------------------

# archive n1: configure all members to archive WAL to a shared directory, and to restore from it
archive() {
	local server
	mkdir -p archive
	for server in $(servers); do
		sql "$server" "ALTER SYSTEM SET quorum.restore_command = 'cp $PWD/archive/%f %p'" 'SELECT pg_reload_conf()' >/dev/null
	done
	pg_quorum settings -D "$1" -U dba --yes archive_mode=on \
		"archive_command=test ! -f $PWD/archive/%f && cp %p $PWD/archive/%f.tmp && mv $PWD/archive/%f.tmp $PWD/archive/%f || cmp -s %p $PWD/archive/%f"
}

# backrest n1 ARGUMENT…: run pgBackRest for that server.  Unlike in production, all members share one configuration.
backrest() {
	local server=$1 port=()
	shift
	[ "$1" = restore ] || port=(--pg1-port="$(port "$server")")
	pgbackrest --config="$PWD/pgbackrest.conf" --stanza=main --pg1-path="$PWD/$server" "${port[@]}" "$@"
}
repository() {
	printf '%s\n' '[global]' "repo1-path=$PWD/repo" start-fast=y "log-path=$PWD" "lock-path=$PWD/lock" log-level-file=off log-level-console=warn \
		'[main]' "pg1-path=$PWD/$1" "pg1-socket-path=$SOCKETS" >pgbackrest.conf
	pg_quorum settings -D "$1" -U dba --yes archive_mode=on "archive_command=pgbackrest --config=$PWD/pgbackrest.conf --stanza=main --pg1-path=\"\$PWD\" archive-push %p" &&
		backrest "$(leader)" stanza-create && backrest "$(leader)" check
}

# backup n2: take a base backup from that member, or from the leader if pgBackRest is used
backup() {
	touch backed.up
	[ ! -s pgbackrest.conf ] || { backrest "$(leader)" backup; return; }
	rm -rf backup
	pg_basebackup -D backup -c fast -X none -d "host=127.0.0.1 port=$(port "$1") user=dba dbname=postgres"
}

# in_archive FILE: wait up to a minute for a WAL file to be archived
in_archive() {
	local try
	for try in {1..600}; do
		[ ! -s "archive/$1" ] && ! compgen -G "repo/archive/main/*/*/$1-*" >/dev/null || return 0
		sleep 0.1
	done
	echo "$1 does not reach the archive, try $try"
	return 1
}

# Succeed if fewer than 40 files were archived since the last backup.  Restoring an older backup is slow, because
# restore_command runs once for each segment.
is_recent() { [ "$(find archive repo/archive -type f -newer backed.up 2>/dev/null | wc -l)" -lt 40 ]; }

# restored [moment]: restore the backup as n6, after a dry run, and check its rows.  With "moment", recover to a point
# in time, and check that a row written after it is absent.
restored() {
	local before after now wal command found='' beside='' wals=() until=()
	is_recent || backup "$(leader)" || return
	before=$(sql "$(leader)" 'SELECT max(id) FROM drill') && now=$(sql "$(leader)" 'SELECT clock_timestamp()') &&
		after=$(sql "$(leader)" "INSERT INTO drill VALUES (-$(date +%s%N)) RETURNING id") &&
		wal=$(sql "$(leader)" "SELECT pg_walfile_name(pg_switch_wal()) FROM pg_logical_emit_message(true, 'year', 'backup')") && in_archive "$wal" || return
	[ -s pgbackrest.conf ] || wals=(--from="cp $PWD/archive/%f %p")
	command="cp -a $PWD/backup $PWD/n6"
	[ ! -s pgbackrest.conf ] || command="pgbackrest --config=$PWD/pgbackrest.conf --stanza=main --pg1-path=$PWD/n6 restore"
	[ -z "${1:-}" ] || until=(--until="$now")
	rm -rf n6
	# shellcheck disable=SC2046
	pg_quorum restore -D n6 --dry-run --command="$command" "${wals[@]}" "${until[@]}" &&
		pg_quorum restore $(place n6) "${wals[@]}" "${until[@]}" --no-archive --yes --allow=127.0.0.1/32 --token-file=token6 &&
		found=$(sql n6 "SELECT string_agg(id::text, ' ' ORDER BY id DESC) FROM drill WHERE id IN ($before, $after)") &&
		beside=$(sql n6 "SELECT concat(current_setting('quorum.pgbouncer'), string_agg(' ' || subname, '')) FROM pg_subscription WHERE subenabled")
	scrap n6
	[ -z "$beside" ] || { echo "what is restored beside the cluster uses its pgbouncer, or its subscriptions: $beside"; return 1; }
	[ "$found" != "$before$([ -n "${1:-}" ] || echo " $after")" ] || return 0
	echo "row $before was written before $now, row $after after it; the restore has: $found"
	return 1
}

# reachable repo: move the archive back into place.  pgBackRest may have re-created the directory for a file that it was
# writing when the archive was moved away, so merge the two.
reachable() { { [ ! -d "$1" ] || { cp -a "$1/." "$1.away" && rm -r "$1"; }; } && mv -T "$1.away" "$1"; }

# begun n4 n1 [ZONE]: restore the backup as n4 and join it through n1.  Even a backup of the delayed standby must yield
# a member without a delay.  If the join asks for a zone, set ZONE and repeat it.
begun() {
	local said join=(join_from "$1" "$2" --restored)
	if [ -s pgbackrest.conf ]; then
		backrest "$1" restore || return
	else
		cp -a backup "$1" || return
		join+=("--set=quorum.restore_command=cp $PWD/archive/%f %p")
	fi
	if ! said=$("${join[@]}" 2>&1); then
		echo "$said"
		[[ $# = 3 && $said = *'has no zone'* ]] && pg_quorum set "$1" --zone="$3" -D "$2" -U dba && "${join[@]}" || return
	fi
	# The new member started with the settings of the backup, so it may need a restart (docs/members.md).
	pg_quorum restart -D "$2" -U dba --yes --pending && [ "$(sql "$1" 'SHOW quorum.replay_delay')" = 0 ]
}

# undone_by_backup TABLE: drop a table, and recover it with "pg_quorum undo" from a backup instead of a delayed standby
undone_by_backup() {
	local wal number list undo=(pg_quorum undo -h 127.0.0.1 -p "$(port "$(leader)")" -U dba -d postgres --restored="$PWD/restored")
	rm -rf restored
	backup "$(leader)" && cp -a backup restored && accident "$1" 'DROP TABLE' &&
		wal=$(sql "$(leader)" "SELECT pg_walfile_name(pg_switch_wal()) FROM pg_logical_emit_message(true, 'year', 'dropped')") && in_archive "$wal" || return
	list=$("${undo[@]}" --list --from="cp $PWD/archive/%f %p") && number=$(echo "$list" | sed -nE "s/^ [^ ]+ [^ ]+ +([0-9]+) .*\\.$1\$/\\1/p") && [ -n "$number" ] || { echo "$list"; return 1; }
	"${undo[@]}" --table="public.$1" --before="$number" --as="$1_back" && [ "$(sql "$(leader)" "SELECT count(*) FROM $1_back" "DROP TABLE $1_back")" = 3000 ]
	number=$?
	rm -rf restored
	return $number
}

# accident TABLE STATEMENT: create a table, and destroy its data with DROP TABLE, TRUNCATE or DELETE FROM
accident() { sql "$(leader)" "CREATE TABLE $1 AS SELECT i AS id, md5(i::text) AS t FROM generate_series(1, 3000) i" "$2 $1"; }
# undone n1 TABLE [query]: recover the table from the delayed standby, with --table or --query, and count its rows
undone() {
	local list number what=--table="public.$2"
	[ -z "${3:-}" ] || what="--query=SELECT * FROM public.$2"
	list=$(pg_quorum undo --list -D "$1" -U dba) || { echo "$list"; return 1; }
	number=$(echo "$list" | sed -nE "s/^ [^ ]+ [^ ]+ +([0-9]+) .*\\.$2\$/\\1/p")
	[ -n "$number" ] || { printf 'not in the list: %s\n%s\n' "$2" "$list"; return 1; }
	pg_quorum undo "$what" --before="$number" --as="public.$2_back" -D "$1" -U dba &&
		[ "$(sql "$(leader)" "SELECT count(*) FROM $2_back" "DROP TABLE $2_back")" = 3000 ]
}

# ---- PostgreSQL's standard tools --------------------------------------------------------------------------------------

# Prepare the cluster for pg_receivewal, a logical consumer and incremental backups, which play.pl starts afterwards.
tools() {
	local settings=(wal_level=logical quorum.keep_slots=receiver)
	[ "$(sql "$(leader)" 'SHOW server_version_num')" -lt 170000 ] || settings+=(summarize_wal=on)
	pg_quorum settings -D "$(leader)" -U dba --yes "${settings[@]}"
}

# discarded_commit n4: this learner replays a commit that no voter gets, and a query there sets hint bits for it.  Then the leader
# is lost, and the learner is rewound.  test/fault/tools/attach.pl defines the procedures, and checks the rows.
discarded_commit() {
	local primary senders session
	primary=$(leader) &&
		senders=$(sql "$primary" "SELECT string_agg(active_pid::text, ' ') FROM pg_replication_slots JOIN quorum.members ON slot_name = 'quorum_' || node_id WHERE kind = 'voter'") || return
	sql "$primary" 'SET idle_in_transaction_session_timeout = 0' 'CALL tools.create_batch(1)' BEGIN 'CALL tools.begin_delete(1)' CHECKPOINT \
		'SELECT pg_sleep(0.5)' "\\! kill -STOP $senders" 'CALL tools.end_delete(1)' COMMIT >/dev/null 2>&1 &
	session=$!
	soon has_deleted "$1" && sql "$1" 'SELECT tools.wrong_batches()' && crash "$primary" || return
	wait "$session"
	leader >/dev/null && start "$primary"
}
has_deleted() { [ "$(sql "$1" 'SELECT rows FROM tools.batches')" = 40 ]; }

# ---- encryption -----------------------------------------------------------------------------------------------------

# certificates n1 n2 …: issue a new server certificate from a test CA, and reload the given servers
certificates() {
	local server
	[ -s root.crt ] || openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=authority -keyout authority.key -out root.crt 2>/dev/null || return
	openssl req -newkey rsa:2048 -nodes -subj /CN=127.0.0.1 -keyout server.key -out server.csr 2>/dev/null &&
		openssl x509 -req -in server.csr -CA root.crt -CAkey authority.key -CAcreateserial -days 365 -out server.crt \
			-extfile <(echo subjectAltName=IP:127.0.0.1) 2>/dev/null || return
	for server; do
		! runs "$server" || pg_ctl -s -D "$server" reload
	done
}

# Switch to certificates of the operator's authority, as docs/security.md describes, and require TLS between the members.
encrypted() {
	local server try passfile
	# shellcheck disable=SC2046
	certificates $(servers) || return
	for server in $(servers); do
		sql "$server" 'ALTER SYSTEM SET ssl = on' "ALTER SYSTEM SET ssl_cert_file = '$PWD/server.crt'" "ALTER SYSTEM SET ssl_key_file = '$PWD/server.key'" \
			'SELECT pg_reload_conf()' >/dev/null || return
	done
	passfile=$(sql n1 'SHOW quorum.conninfo' | grep -o 'passfile=[^ ]*') || return
	for server in $(servers); do
		sql "$server" "ALTER SYSTEM SET quorum.conninfo = 'user=quorum_replicator $passfile sslmode=verify-full sslrootcert=$PWD/root.crt gssencmode=disable'" \
			'SELECT pg_reload_conf()' >/dev/null || return
	done
	for try in {1..100}; do pg_quorum check -D "$server" -U dba >check.out; grep -q '^FAIL' check.out || break; sleep 0.1; done
	! grep '^FAIL' check.out || { echo "try $try"; return 1; }
	for server in $(servers); do sed -i -E 's/^host( .*quorum_replicator)/hostssl\1/' "$server/pg_hba.conf" && pg_ctl -s -D "$server" reload; done
	pg_quorum switchover -D n1 -U dba
}

# ---- connection pooler ---------------------------------------------------------------------------

# pool n1: start PgBouncer in front of HAProxy, which routes to the leader.  Call it again after a membership change to
# reconfigure HAProxy.
pool() {
	local PATH=$PATH:/usr/sbin before=()
	pg_quorum uri -D "$1" -U dba --format=haproxy | sed "s/:5000/:$(quorum_port pool)/" >haproxy.cfg
	[ ! -s haproxy.pid ] || before=(-sf "$(cat haproxy.pid)")
	haproxy -D -f haproxy.cfg -p haproxy.pid "${before[@]}" >>pool.log 2>&1 || { cat haproxy.cfg pool.log; return 1; }
	[ ! -s pgbouncer.ini ] || return 0
	printf '"%s" "%s"\n' app "$PGPASSWORD" haproxy '' >users
	{
		pg_quorum uri -D "$1" -U dba --format=pgbouncer --database=postgres | sed "s/port=5000/port=$(quorum_port pool)/"
		printf '%s\n' 'listen_addr = 127.0.0.1' "listen_port = $(port pool)" 'unix_socket_dir =' 'auth_type = trust' "auth_file = $PWD/users" 'admin_users = haproxy' \
			'pool_mode = transaction' "logfile = $PWD/pool.log" "pidfile = $PWD/pgbouncer.pid"
	} >pgbouncer.ini
	pgbouncer -q -d pgbouncer.ini && pg_quorum settings -D "$1" -U dba --yes "quorum.pgbouncer=host=127.0.0.1 port=$(port pool) user=haproxy"
}

# ---- logical replication with an external server -------------------------------------------------

# Create the external server "feed", and subscribe the cluster to its table "orders".
feed() {
	initdb -D feed -N -A trust >/dev/null && printf '%s\n' "port = $(port feed)" "unix_socket_directories = '$SOCKETS'" "listen_addresses = '127.0.0.1'" \
		'wal_level = logical' 'shared_buffers = 16MB' 'fsync = off' >>feed/postgresql.conf && start feed &&
		sql feed 'CREATE TABLE orders (id bigserial PRIMARY KEY, t text)' 'CREATE PUBLICATION orders FOR TABLE orders' &&
		sql "$(leader)" 'CREATE TABLE orders (id bigint PRIMARY KEY, t text)' \
			"CREATE SUBSCRIPTION orders CONNECTION 'host=127.0.0.1 port=$(port feed) user=$(id -un) dbname=postgres' PUBLICATION orders"
}

# same TABLE FROM TO: wait until the table has the same contents on both servers; "leader" means the current leader
same() {
	local try wanted has sum="SELECT count(*) || ' rows, sum ' || coalesce(sum(hashtext(t::text)), 0) FROM $1 t"
	for try in {1..300}; do
		wanted=$(sql "${2/#leader/$(leader)}" "$sum") && has=$(sql "${3/#leader/$(leader)}" "$sum") && [ "$wanted" = "$has" ] && return
		sleep 0.1
	done
	echo "table $1: $2 has $wanted, $3 has $has, try $try"
	return 1
}
orders() { sql feed "INSERT INTO orders (t) SELECT md5(i::text) FROM generate_series(1, $1) i" "UPDATE orders SET t = t || 'x' WHERE id % 7 = 0"; }

# prices COUNT: insert rows on the leader, and wait until the external subscriber has them.  Before PostgreSQL 17,
# re-create the subscription if its slot is not active on the current leader (docs/logical.md).
prices() {
	sql "$(leader)" 'CREATE TABLE IF NOT EXISTS prices (id bigserial PRIMARY KEY, t text)' "INSERT INTO prices (t) SELECT md5(i::text) FROM generate_series(1, $1) i" || return
	if [ "$(sql feed "SELECT count(*) FROM pg_subscription")" = 0 ]; then
		sql "$(leader)" 'CREATE PUBLICATION prices FOR TABLE prices' && sql feed 'CREATE TABLE prices (id bigint PRIMARY KEY, t text)' && subscribe
	elif [ "$(sql feed 'SHOW server_version_num')" -lt 170000 ] && [ "$(sql "$(leader)" "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'prices' AND active")" = 0 ]; then
		sql feed 'ALTER SUBSCRIPTION prices DISABLE' 'ALTER SUBSCRIPTION prices SET (slot_name = NONE)' 'DROP SUBSCRIPTION prices' 'TRUNCATE prices' &&
			slots_left | while read -r server; do sql "$server" "SELECT pg_drop_replication_slot('prices')" >/dev/null; done && subscribe
	fi && same prices leader feed
}
slots_left() { local server; for server in $(servers); do ! runs "$server" || [ "$(sql "$server" "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'prices'")" = 0 ] || echo "$server"; done; }
subscribe() {
	local server hosts='' numbers=''
	for server in $(servers); do hosts+=,127.0.0.1 numbers+=,$(port "$server"); done
	sql feed "CREATE SUBSCRIPTION prices CONNECTION 'host=${hosts#,} port=${numbers#,} user=dba password=''$PGPASSWORD'' dbname=postgres target_session_attrs=read-write' PUBLICATION prices"
}

# ---- packages -----------------------------------------------------------------------------------------------------------

# Create a private PostgreSQL installation with the previous release of pg_quorum. packages() updates it later.
programs_of_release() {
	local part released
	released=$(ls -d "$(dirname "${BASH_SOURCE[0]}")"/../../{build/,}released/d827491f 2>/dev/null) || [ -n "$released" ] || { echo 'the last release was not built: make released'; return 1; }
	for part in --bindir --pkglibdir --sharedir; do
		part=$(pg_config $part) && echo "$part" >>parts && mkdir -p "programs$part" && cp -RL "$part/." "programs$part" || return
	done
	packages "$released" "$released" || return
	echo "$PWD/programs$(head -n 1 parts)" >programs/path
	PATH=$(cat programs/path):$PATH
}

# Install pg_quorum in the private installation.  Like a package manager, rename the new library over the old one.
packages() {
	local bin lib share
	{ read -r bin; read -r lib; read -r share; } <parts
	cp "${1:-$lib}/pg_quorum.so" "programs$lib/new" && mv "programs$lib/new" "programs$lib/pg_quorum.so" &&
		rm -f "programs$share"/extension/pg_quorum* && cp "${2:-$share/extension}"/pg_quorum[.-]* "programs$share/extension" && [ -d "programs$bin" ]
}

# Check that the loaded library and the extension have the installed version on every member.
one_release() {
	local server wanted has
	wanted=$(sed -n "s/^default_version = '\(.*\)'/\1/p" "programs$(tail -n 1 parts)/extension/pg_quorum.control")
	for server in $(servers); do
		has=$(sql "$server" "SELECT split_part(quorum.library_version(), ' ', 1) || ' ' || extversion FROM pg_extension WHERE extname = 'pg_quorum'")
		[ "$has" = "$wanted $wanted" ] || { echo "$server has $has instead of $wanted"; return 1; }
	done
}
