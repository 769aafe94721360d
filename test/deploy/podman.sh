#!/bin/sh
# podman.sh
#	Tests the container image and the Compose file with podman: make podman-test.
#
# usage, in the lab (lab.sh): podman.sh [STEP...]
# "first_write" is run first if a step requires the cluster of the Compose file.
set -eu
. /sources/test/deploy/lab_common.sh
state=$LAB/state
project=$state/control/container
all_steps='commands conventions failed_script witness first_write lose_volume recreate lose_two_volumes lose_all_volumes'

# Configures podman to run without systemd, and starts its API service.  The default ulimits would require
# CAP_SYS_RESOURCE, which root may lack in a sandbox.
configure_podman()
{
	cat >/etc/containers/containers.conf <<-END
	[containers]
	default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
	[engine]
	cgroup_manager = "cgroupfs"
	events_logger = "file"
	runtime = "runc"
	END
	podman rm --all --force --time 0
	podman volume rm --all
	podman network prune --force
	setsid podman system service --time 0 unix:///run/podman.sock >"$LAB/logs/podman.log" 2>&1 </dev/null &
	wait_until 60 'podman listens' test -S /run/podman.sock
}

show_state()
{
	podman ps --all
	for container in $(podman ps --all --format '{{.Names}}'); do echo "== $container"; podman logs --tail 15 "$container"; done
}

# Runs the manual's docker commands with podman.  Also triggers the health checks that Compose waits for,
# because podman does not schedule them without systemd.
docker()
{
	[ "$1" = compose ] || { podman "$@"; return; }
	shift
	timeout 600 env DOCKER_HOST=unix:///run/podman.sock docker-compose "$@" &
	client=$!
	while kill -0 $client 2>/dev/null; do
		for name in $(podman ps --quiet); do podman healthcheck run "$name" >/dev/null 2>&1 || :; done
		sleep 1
	done
	wait $client
}

has_logged() { podman logs "$1" 2>&1 | grep -E "$2"; }
has_leader() { podman exec "$1" pg_quorum status -D /var/lib/postgresql/data/pgdata --json | jq -r .leader | grep -vx null; }

# ---- the image ----------------------------------------------------------------------------

# member NAME MEMBERS [OPTION...] IMAGE [ARGUMENT...]: starts a container that may create a cluster.
member()
{
	name=$1 members=$2
	shift 2
	[ -e "$state/cluster-secret" ] || openssl rand -hex 32 >"$state/cluster-secret"
	podman network exists members || podman network create members
	podman run --detach --name "$name" --hostname "$name" --network members --volume "$state/cluster-secret:/secret:ro" \
		--env PG_QUORUM_MEMBERS="$members" --env PG_QUORUM_SECRET_FILE=/secret --env PG_QUORUM_CREATE_BEFORE=2100-01-01 "$@"
}

# refused MESSAGE [OPTION...] IMAGE [ARGUMENT...]: checks that the entry point fails with the message and exit
# code 4.
refused()
{
	message=$1 status=0
	shift
	timeout 60 podman run --rm --network none "$@" >"$state/output" 2>&1 || status=$?
	grep "$message" "$state/output"
	expect "exit code after \"$message\"" $status 4
}

step_commands()
{
	eval "$(/sources/test/deploy/pages/block.sh containers.md 'docker run')" | grep '^psql (PostgreSQL) 15'
	podman run --rm --network none $IMAGE --version | grep '^postgres (PostgreSQL) 15'
	expect 'compilers in the image' "$(podman run --rm --network none $IMAGE find /usr -name 'cc1*' -o -name 'clang*' -o -name make)" ''
	refused 'PG_QUORUM_MEMBERS is not set' $IMAGE
	refused 'cannot both be set' --env POSTGRES_PASSWORD=a --env POSTGRES_PASSWORD_FILE=/etc/hostname $IMAGE
	refused 'only settings' --env PG_QUORUM_MEMBERS=a --env PG_QUORUM_SECRET_FILE=/none $IMAGE postgres -N 10
	refused '/none' --hostname a --env PG_QUORUM_MEMBERS=a --env PG_QUORUM_SECRET_FILE=/none $IMAGE
	refused 'does not use PGPORT' --env PGPORT=5433 $IMAGE
	refused 'config_file cannot be changed' --hostname a --env PG_QUORUM_MEMBERS=a --env PG_QUORUM_SECRET_FILE=/none $IMAGE -c config_file=/a.conf
	mkdir -p "$state/other-image"
	echo 15 >"$state/other-image/PG_VERSION"
	for directory in data 18/docker; do refused 'contains a cluster' --volume "$state/other-image:/var/lib/postgresql/$directory" $IMAGE; done
	echo "figure: size of the image: $(($(podman image inspect --format '{{.Size}}' $IMAGE) / 1000000)) MB"
}

# Tests compatibility with the environment variables and init scripts of the official postgres image.  One
# member runs with an unknown user ID, and the other is started as root.
step_conventions()
{
	rm -rf "$state/owned-by-root"
	mkdir -p "$state/scripts" "$state/owned-by-root"
	echo "CREATE TABLE scripts (position serial, name text); INSERT INTO scripts (name) VALUES ('sql')" >"$state/scripts/1.sql"
	echo "INSERT INTO scripts (name) VALUES ('gz')" | gzip >"$state/scripts/2.sql.gz"
	# shellcheck disable=SC2016
	echo 'psql -U "$POSTGRES_USER" -d "$POSTGRES_DB" -c "INSERT INTO scripts (name) VALUES (\$\$sh\$\$)"' >"$state/scripts/3.sh"
	password="it's \$ecret\\"
	printf '%s\n' "$password" >"$state/password"
	set -- --env POSTGRES_USER=Admin --env POSTGRES_PASSWORD_FILE=/password --env POSTGRES_DB='my shop' \
		--env POSTGRES_INITDB_WALDIR=/var/lib/postgresql/data/wal \
		--env POSTGRES_INITDB_ARGS="--locale='C' --encoding UTF8" --volume "$state/password:/password:ro" \
		--volume "$state/scripts:/docker-entrypoint-initdb.d:ro" $IMAGE -c max_connections=123 --work-mem='5 MB'
	member one one,two --user 12345:0 "$@"
	member two one,two --user root --volume "$state/owned-by-root:/var/lib/postgresql/data" "$@"

	for name in one two; do wait_until 300 "$name is healthy" podman healthcheck run $name; done
	query="SELECT string_agg(name, ' ' ORDER BY position), current_setting('max_connections'), current_setting('work_mem'),
		(SELECT datcollate FROM pg_database WHERE datname = current_database()) FROM scripts"
	for name in one two; do
		expect "scripts and settings on $name" \
			"$(podman exec --env PGPASSWORD="$password" one psql -XAt -h $name -U Admin -d 'my shop' -c "$query")" 'sql gz sh|123|5MB|C'
		expect "the WAL of $name" "$(podman exec $name readlink /var/lib/postgresql/data/pgdata/pg_wal)" /var/lib/postgresql/data/wal
		wait_until 60 "$name reports a leader" has_leader $name
	done
	! podman exec --env PGPASSWORD=wrong one psql -X -h two -U Admin -d postgres -c '' || fail 'a wrong password is accepted'
	expect 'the user ID of the server that root started' "$(podman exec two stat -c %u /proc/1)" 999
	for name in one two; do ! has_logged $name 'ecret\\' || fail "$name has logged the password"; done

	podman stop --time 60 two one
	expect 'exit codes after "podman stop"' "$(podman inspect --format '{{.State.ExitCode}}' one two | paste -s -d' ')" '0 0'
	podman rm --volumes one two
}

# Checks that a failed init script stops the container, and that the next start initializes it from scratch.
step_failed_script()
{
	mkdir -p "$state/failing"
	echo 'CREATE TABLE t (); SELECT 1 / 0' >"$state/failing/1.sql"
	member solo solo --env POSTGRES_PASSWORD=x --volume "$state/failing:/docker-entrypoint-initdb.d:ro" $IMAGE
	expect 'exit code' "$(timeout 300 podman wait solo)" 1
	has_logged solo 'division by zero'
	echo 'CREATE TABLE t (id int)' >"$state/failing/1.sql"
	podman start solo
	wait_until 300 'solo is healthy' podman healthcheck run solo
	podman exec solo psql -Xc 'SELECT id FROM t'
	podman rm --force --volumes solo
}

step_witness()
{
	for name in left right judge; do member $name left,right --env PG_QUORUM_WITNESS=judge --env POSTGRES_PASSWORD=x $IMAGE; done
	for name in left right judge; do wait_until 300 "$name is healthy" podman healthcheck run $name; done
	wait_until 60 'three healthy voters' podman exec right pg_quorum check
	podman exec left psql -Xc "SELECT quorum.switchover('left') WHERE NOT quorum.is_leader()"
	# shellcheck disable=SC2016
	podman exec left sh -c 'kill -9 "$(head -n 1 "$PGDATA/postmaster.pid")"'
	wait_until 60 'a killed leader resigns before its container ends' has_logged right 'lost: it reported that it had failed'
	expect 'exit code after the kill' "$(timeout 60 podman wait left)" 137
	podman rm --force --time 0 --volumes left
	wait_until 60 'the remaining server accepts writes' podman exec right psql -Xc 'CREATE TABLE t ()'
	podman rm --force --volumes right judge
}

# ---- the Compose file ---------------------------------------------------------------------

compose() { DOCKER_HOST=unix:///run/podman.sock docker-compose --project-directory "$project" "$@"; }
container() { echo "pg-quorum-$1-1"; }
sql() { podman exec "$(container "$1")" psql -XAtq -d app -c "$2"; }
status() { podman exec "$(container pg-0)" pg_quorum status --json; }
is_healthy() { status | jq '.status == "healthy" and .voters == 3' | grep -x true; }

# Inserts a row from the host, through the published port of each member, and from a container, through the name "db".
write_rows()
{
	PGPASSWORD=$(cat "$project/secrets/app-password")
	export PGPASSWORD PGCONNECT_TIMEOUT=5
	for port in 6001 6002 6003; do
		psql -XAtq "postgresql://app@127.0.0.1:$port/app" -c 'INSERT INTO written DEFAULT VALUES RETURNING id'
	done >>"$state/compose-rows"
	podman run --rm --network pg-quorum_default --env PGPASSWORD $IMAGE \
		psql -XAtq postgresql://app@db/app -c 'INSERT INTO written DEFAULT VALUES RETURNING id' >>"$state/compose-rows"
}

# Waits until the cluster is healthy, and checks its system identifier and all acknowledged rows.
verify()
{
	wait_until 300 'three healthy members' is_healthy
	for name in pg-0 pg-1 pg-2; do
		wait_until 60 "$name passes its health check" podman healthcheck run "$(container $name)"
		expect "system identifier of $name" "$(sql $name 'SELECT system_identifier FROM pg_control_system()')" "$(cat "$state/compose-identifier")"
	done
	write_rows
	expect rows "$(sql "$(status | jq -r .leader)" 'SELECT id FROM written ORDER BY id')" "$(cat "$state/compose-rows")"
}

step_first_write()
{
	mkdir -p "$project"
	cp /sources/control/container/compose.yaml /sources/control/container/create-secrets.sh "$project"
	since=$(now_ms)
	cd "$state"
	eval "$(/sources/test/deploy/pages/block.sh containers.md 'docker compose up')"
	eval "$(/sources/test/deploy/pages/block.sh containers.md 'CREATE TABLE')"
	echo "figure: from nothing to the first write: $(($(now_ms) - since)) ms"
	PGPASSWORD=$(cat secrets/app-password) psql -X postgresql://app@127.0.0.1:6001/app -c 'CREATE TABLE written (id serial)'
	sql pg-0 'SELECT system_identifier FROM pg_control_system()' >"$state/compose-identifier"
	verify
	eval "$(/sources/test/deploy/pages/block.sh containers.md 'docker compose exec')"
	podman exec "$(container pg-1)" pg_quorum check
}

# Checks that pg-0 rejoins after losing its volume, although it is still allowed to create a new cluster.
step_lose_volume()
{
	[ "$(status | jq -r .leader)" = pg-0 ] || podman exec "$(container pg-0)" pg_quorum switchover --to=pg-0
	podman rm --force --time 0 "$(container pg-0)"
	podman volume rm pg-quorum_pg-0
	compose up --detach
	verify
}

step_recreate()
{
	compose down
	compose up --detach
	verify
}

# Checks that two members that have lost their volumes wait until an operator forces the third to lead.
step_lose_two_volumes()
{
	[ "$(status | jq -r .leader)" = pg-2 ] || podman exec "$(container pg-0)" pg_quorum switchover --to=pg-2
	podman rm --force --time 0 "$(container pg-0)" "$(container pg-1)"
	podman volume rm pg-quorum_pg-0 pg-quorum_pg-1
	compose up --detach
	wait_until 120 'pg-0 waits for a leader' has_logged "$(container pg-0)" 'waiting for the existing cluster'
	wait_until 60 'pg-2 is forced to lead' sh -c "echo pg-2 | podman exec -i $(container pg-2) pg_quorum force pg-2"
	verify
}

# Checks that no empty cluster is created after all volumes are lost.  This step must be the last one.
step_lose_all_volumes()
{
	compose down --volumes
	echo "@$(($(date +%s) - 1))" >"$project/secrets/create-before"
	"$project/create-secrets.sh" | grep 'nothing changed'
	compose up --detach
	wait_until 120 'pg-0 declines to create a cluster' has_logged "$(container pg-0)" 'create-before'
	for name in pg-0 pg-1 pg-2; do
		# shellcheck disable=SC2016
		podman exec "$(container $name)" sh -c 'test ! -e "$PGDATA/PG_VERSION"'
		! podman healthcheck run "$(container $name)" || fail "$name passes its health check"
	done
	podman stop --time 60 "$(container pg-1)"
	expect 'exit code of a waiting member after "podman stop"' "$(podman inspect --format '{{.State.ExitCode}}' "$(container pg-1)")" 130
	compose down --volumes
}

[ -S /run/podman.sock ] || configure_podman >/dev/null
# shellcheck disable=SC2086
[ $# -gt 0 ] || set -- $all_steps
case " $* " in
	*' first_write '*) ;;
	*' lose_'* | *' recreate '*) [ -e "$state/compose-identifier" ] || set -- first_write "$@" ;;
esac
run_steps "$@"
