#!/bin/sh
# suites.sh
#	Runs PostgreSQL's own test suites with pg_quorum.  The SQL suites run on the leader of three members, and the
#	standbys are then compared with it.  The TAP suites load the library into their own servers.  Our tests of
#	cluster-wide settings, and of the code that changes PostgreSQL's shared state, also run here for the assertions.
#
# PostgreSQL is built once from Debian's source package, with assertions, outside the repository.  The run fails on
# any failure that is not listed below, and if a listed test passes.
#
# usage, as root: [RELEASE=15] [ONLY="regress compare"] [ROOTS=directory] [PORT=25400] test/release/suites.sh
set -u
cd "$(dirname "$0")/../.." || exit 1

# Expected failures: suite, test and reason.  A TAP test is named after its file.
known='
test_decoding  slot         the test wants max_replication_slots = 4, which its own configuration has
test_decoding  stats        likewise
test_decoding  ddl          the test lists every slot, and finds those of the members
test_decoding  permissions  likewise
'
on_leader='regress isolation contrib test_decoding compare'
loaded='recovery subscription pg_rewind pg_basebackup'
ours='settings shared_state'

only=${ONLY:-$on_leader $loaded $ours}
roots=${ROOTS:-/var/cache/pg_quorum-suites}
port=${PORT:-25400}
# The repository for releases that have no Debian source package, such as 16.
postgres=${POSTGRES:-https://git.postgresql.org/git/postgresql.git}
# shellcheck disable=SC2016
mirror=${MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | head -1)}
user=${SUITES_USER:-postgres}
release=${RELEASE:-$("${PG_CONFIG:-pg_config}" --version 2>/dev/null | sed 's/^PostgreSQL \([0-9]*\).*/\1/')}
release=${release:-15}
root=$roots/$release
source=$root/source
bin=$root/install/bin
data=$root/servers
logs=$root/log
passed=0
failed=0
# The caller's variables refer to another PostgreSQL.  With MAKELEVEL set, PostgreSQL's make would not generate its
# headers.
unset PG_CONFIG PG_BINDIR MAKEFLAGS MFLAGS MAKEOVERRIDES MAKELEVEL

fail() { echo "suites: $*" >&2; exit 1; }
as_user() { runuser -u "$user" -- env HOME="$root" LC_ALL=C PATH="$bin:$PATH" PGHOST="$data" PGPORT="$port" PGUSER="$user" PGDATABASE=postgres "$@"; }
wanted() { case " $only " in *" $1 "*) ;; *) return 1 ;; esac; }

# ---- PostgreSQL with assertions, and pg_quorum for it -----------------------------------------

suites_of()
{
	case $1 in
		15) echo bookworm ;;
		17) echo trixie ;;
		18) echo forky sid ;;
		19) echo sid experimental ;;
	esac
}

# Download and unpack Debian's source package, using private package lists.  Try each version, newest first, because
# the mirror may no longer have all of them.
fetch_package()
{
	apt=$root/apt
	keys=$(find /usr/share/keyrings -name 'debian-archive-keyring.*' | head -1)
	mkdir -p "$apt/lists/partial" "$apt/archives/partial" "$apt/parts"
	for suite in $(suites_of "$release"); do echo "deb-src [signed-by=$keys] $mirror $suite main"; done >"$apt/sources.list"
	set -- -o "Dir::Etc::sourcelist=$apt/sources.list" -o "Dir::Etc::sourceparts=$apt/parts" -o "Dir::State::lists=$apt/lists" \
		-o "Dir::Cache=$apt" -o APT::Sandbox::User=root
	apt-get "$@" update || return 1
	for version in $(apt-cache "$@" showsrc "postgresql-$release" | sed -n 's/^Version: //p' | sort -Vru); do
		(cd "$root" && apt-get "$@" --download-only source "postgresql-$release=$version") && break
	done
	mkdir -p "$source" && tar -xf "$root"/*.orig.tar.* --strip-components 1 -C "$source"
}

build_postgres()
{
	mkdir -p "$root"
	[ -e "$source/configure" ] || fetch_package ||
		{ rm -rf "$source" && git clone -q --depth 1 --branch "REL_${release}_STABLE" "$postgres" "$source"; } || return 1
	# From PostgreSQL 17 on, the source archive lacks the generated parsers.
	[ -e "$source/src/backend/parser/gram.c" ] || { command -v bison && command -v flex; } || apt-get install -y --no-install-recommends bison flex || return 1
	(cd "$source" && { [ -e config.status ] || ./configure --prefix="$root/install" --enable-cassert --enable-tap-tests --enable-debug \
		--with-openssl --without-icu CFLAGS='-O1 -g'; } && make -s -j"$(nproc)" world-bin && make -s install-world-bin) &&
		touch "$root/complete"
}

# Build and install pg_quorum from the working tree, including uncommitted changes.
build_quorum()
{
	mkdir -p "$root/pg_quorum"
	find "$root/pg_quorum" -type f ! -name '*.o' ! -path '*/build/*' -delete
	tar -c --exclude build --exclude '*.o' --exclude .git . | tar -x -C "$root/pg_quorum" &&
		make -s -C "$root/pg_quorum" -j"$(nproc)" PG_CONFIG="$bin/pg_config" all install
}

# ---- a leader and two followers ---------------------------------------------------------------

start_members()
{
	stop_members
	rm -rf "$data"
	install -d -o "$user" "$data"
	# Use the settings of test_decoding, except for the number of slots.  The socket in /tmp serves dblink, which connects
	# to this build's default socket directory.
	set -- --set=logical_decoding_work_mem=64kB --set=unix_socket_directories="$data,/tmp" --set=wal_level=logical --set=max_prepared_transactions=10 --set=max_locks_per_transaction=256 \
		--set=max_worker_processes=24 --allow=127.0.0.1/32
	as_user pg_quorum init --initdb --locale=C --encoding=UTF8 -D "$data/n1" --name=n1 -p "$port" --address="127.0.0.1:$((port + 10))" \
		--yes --token-file="$data/token" "$@" || return 1
	for number in 2 3; do
		as_user pg_quorum join -D "$data/n$number" --name="n$number" -p $((port + number - 1)) --address="127.0.0.1:$((port + 9 + number))" \
			"$@" "@$data/token" || return 1
	done
}

stop_members()
{
	for number in 1 2 3; do
		[ ! -e "$data/n$number/postmaster.pid" ] || as_user pg_ctl -D "$data/n$number" -m immediate stop >/dev/null 2>&1
	done
}

# Wait until both standbys have replayed the leader's WAL.  Fails after five minutes, or if n1 is no longer the
# leader.
level()
{
	end=$(as_user psql -XAtc 'SELECT pg_current_wal_lsn()') || return 1
	for number in 2 3; do
		tries=0
		until [ "$(as_user psql -XAt -p $((port + number - 1)) -c "SELECT pg_last_wal_replay_lsn() >= '$end'")" = t ]; do
			tries=$((tries + 1))
			[ $tries -lt 300 ] || return 1
			sleep 1
		done
	done
}

# ---- suites -----------------------------------------------------------------------------------

# Run one suite, and print its output for results().
suite()
{
	case $1 in
		regress) as_user make -C "$source/src/test/regress" installcheck-parallel ;;
		isolation) as_user make -C "$source/src/test/isolation" installcheck ;;
		# Skip the TAP tests of contrib, which start their own servers outside the cluster.
		contrib) as_user make -k -C "$source/contrib" installcheck TAP_TESTS= ;;
		# With -i, the isolation tests run even after an expected failure of the SQL tests.
		test_decoding) as_user make -i -C "$source/contrib/test_decoding" installcheck-force ;;
		compare) compare ;;
		settings) our_tests 1 '331 332 333 405 410' ;;
		shared_state) our_tests 3 "$(sed -n 's/^\([0-9]*\)_.*/\1/p' test/t/shared-state | tr '\n' ' ')" ;;
		recovery | subscription) with_library "src/test/$1" ;;
		*) with_library "src/bin/$1" ;;
	esac
}

# our_tests <jobs> <numbers of programs in test/t>
our_tests() { make -C "$root/pg_quorum" PG_CONFIG="$bin/pg_config" JOBS="$1" test-run ONLY="$2"; }

# Run a TAP suite with pg_quorum preloaded.  The tests mostly wait, so run four at a time.
with_library()
{
	echo "shared_preload_libraries = 'pg_quorum'" >"$root/loaded.conf"
	as_user env -u PGHOST -u PGPORT -u PGUSER -u PGDATABASE TEMP_CONFIG="$root/loaded.conf" make -C "$source/$1" installcheck PROVE_FLAGS=-j4
}

# Compare each standby's dump with the leader's, and run pg_amcheck.  Sequences are left out, because a PostgreSQL
# standby may be 32 values ahead.
compare()
{
	dump() { as_user pg_dumpall -p "$1" --no-unlogged-table-data | grep -vE "^SELECT pg_catalog.setval|^\\\\(un)?restrict "; }

	as_user pg_amcheck --install-missing --all --no-strict-names >"$logs/amcheck.1" 2>&1
	said 'amcheck of the leader' $?
	level
	said 'the followers have everything' $?
	dump "$port" >"$logs/dump.1"
	for number in 2 3; do
		dump $((port + number - 1)) >"$logs/dump.$number"
		cmp "$logs/dump.1" "$logs/dump.$number"
		said "n$number has what the leader has" $?
		as_user pg_amcheck -p $((port + number - 1)) --all >"$logs/amcheck.$number" 2>&1
		said "amcheck of n$number" $?
		rm -f "$logs/dump.$number"
	done
	rm -f "$logs/dump.1"
}

said() { [ "$2" = 0 ] || printf 'not '; echo "ok - $1"; }

# results <log>: print "ok name" or "failed name" for each test.  Reads the output of pg_regress (both formats), prove
# and compare().
results()
{
	sed -nE \
		-e 's/^(test|    ) ([^ ]+) +\.\.\. ok .*/ok \2/p' \
		-e 's/^(test|    ) ([^ ]+) +\.\.\. FAILED.*/failed \2/p' \
		-e 's/^ok [0-9]+ +[-+] ([^ ]+) .* ms$/ok \1/p' \
		-e 's/^not ok [0-9]+ +[-+] ([^ ]+) .* ms$/failed \1/p' \
		-e 's/^t\/([^ ]+)\.pl \.+ (ok|skipped.*)$/ok \1/p' \
		-e 's/^t\/([^ ]+)\.pl .*(Failed|Wstat|Dubious).*/failed \1/p' \
		-e 's/^ok - (.*)/ok \1/p' \
		-e 's/^not ok - (.*)/failed \1/p' "$1" | awk '!($1 == "failed" && seen[$2]++)'
}

run_suite()
{
	begin=$(date +%s)
	suite "$1" >"$logs/$1.log" 2>&1
	results "$logs/$1.log" >"$logs/$1.results"
	good=$(grep -c '^ok ' "$logs/$1.results")
	bad=0
	said=
	while read -r word name; do
		why=$(echo "$known" | awk -v suite="$1" -v name="$name" '$1 == suite && $2 == name { $1 = $2 = ""; print }')
		case $word:$why in
			ok:) ;;
			ok:*) good=$((good - 1)) bad=$((bad + 1)) said="$said
   $name passed, which is known to fail:$why" ;;
			failed:) bad=$((bad + 1)) said="$said
   $name failed" ;;
			failed:*) good=$((good + 1)) ;;
		esac
	done <"$logs/$1.results"
	[ "$good" -gt 0 ] || { bad=$((bad + 1)); said="$said
   no test has run"; }
	if grep -qs 'TRAP: ' "$data"/n?/server.log; then
		bad=$((bad + 1)) said="$said
   $(grep -hs 'TRAP: ' "$data"/n?/server.log | head -1)"
		grep -hs -A 30 'TRAP: ' "$data"/n?/server.log >"$logs/$1.trap"
	fi
	passed=$((passed + good)) failed=$((failed + bad))
	[ $bad = 0 ] || printf 'not '
	echo "ok - $1: $good passed, $bad failed ($(($(date +%s) - begin)) s)$said"
}

# -------------------------------------------------------------------------------------------------

[ "$(id -u)" = 0 ] || fail "only root can become the user $user; use sudo"
for name in $only; do
	case " $on_leader $loaded $ours " in *" $name "*) ;; *) fail "there is no suite $name among: $on_leader $loaded $ours" ;; esac
done
mkdir -p "$logs"
exec 9>"$root/lock"
flock -n 9 || fail "somebody else is testing in $root"
trap 'stop_members 9>&-' EXIT
trap 'exit 130' INT TERM HUP

if [ ! -e "$root/complete" ]; then
	echo "building PostgreSQL $release with assertions in $root"
	build_postgres >"$logs/postgres.log" 2>&1 || { tail -20 "$logs/postgres.log"; fail "PostgreSQL $release was not built"; }
fi
build_quorum >"$logs/pg_quorum.log" 2>&1 || { tail -20 "$logs/pg_quorum.log"; fail "pg_quorum was not built"; }
"$bin/postgres" --version
chown -R "$user" "$source"

for name in $on_leader; do
	wanted "$name" || continue
	[ -e "$data/n1/postmaster.pid" ] || start_members >"$logs/members.log" 2>&1 9>&- || { tail "$logs/members.log"; fail "the members did not start"; }
	run_suite "$name" 9>&-
done
stop_members
for name in $loaded $ours; do
	wanted "$name" && run_suite "$name" 9>&-
done
echo
echo "$passed passed, $failed failed"
[ $failed = 0 ]
