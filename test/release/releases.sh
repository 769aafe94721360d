#!/bin/sh
# releases.sh
#	Builds and tests pg_quorum on several PostgreSQL releases.  Each release is installed once, outside the repository,
#	in a Debian root file system or from conda-forge.  The tests can reach only the loopback network.
#
# usage, as root: [RELEASES="17 18 15+18"] [ONLY="sql 010"|all|2/4] [ROOTS=directory] test/release/releases.sh
#	15+18 installs both releases and tests a major upgrade.
#	ONLY=2/4 divides the tests that can depend on the release into four parts, and runs the second.
set -u
cd "$(dirname "$0")/../.." || exit 1

releases=${RELEASES:-15 16 17 18 19}
roots=${ROOTS:-/var/cache/pg_quorum-releases}
# By default, run test/t/internals, and one program each for logical slots, the archive, the deputy, early sending and
# the features of PostgreSQL 19.
only=${ONLY:-sql $(sed -n 's/^\([0-9]*\)_.*/\1/p' test/t/internals | tr '\n' ' ')161 220 240 260 545}
# These programs test the protocol, the HTTP server or the build, which are the same for all releases.  The gate runs
# them on the host's release, so none of them may be in test/t/long.
independent='060 062 064 134 136 139 140 142 171 212 280 284 296 297 301 360 370 380 421 480 481 491'
[ "$only" != all ] || { only=1/1; independent=; }
case $only in */*)
	only=$({ echo sql; find test/t -name '[0-9]*.pl' | sed 's,.*/,,; s,_.*,,' | sort -u; } |
		grep -vxF "$(echo "$independent" | tr ' ' '\n')" | split --number="r/$only") || exit 1
	only=$(echo "$only" | tr '\n' ' ') ;;
esac
# No Debian release has PostgreSQL 16.  It is built from this repository, with assertions.  If the repository is
# unreachable, it comes from conda-forge, without them.
postgres=${POSTGRES:-https://git.postgresql.org/git/postgresql.git}
# shellcheck disable=SC2016
mirror=${MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | head -1)}

# The exit status for a release that cannot be tested here.  It must differ from 2, which make returns on failure.
skipped=77

fail() { echo "releases: $*" >&2; exit 1; }

# Print all details of the failed tests, because the next run overwrites the log.
show_failures() { grep -av '^ok' "$1"; }

suite_of()
{
	case $1 in
		15 | 16) echo bookworm ;;
		17) echo trixie ;;
		18) echo forky ;;
		19) echo sid ;;
	esac
}

# confined <"--net" or ""> <command …>: run a command in new mount and PID namespaces.  Its processes and mounts
# disappear when this script exits or is killed.
confined()
{
	env --default-signal=INT,QUIT setpriv --pdeathsig KILL \
		unshare ${1:+"$1"} --mount --ipc --pid --fork --kill-child --mount-proc --propagation private sh -c '
		shift
		trap : INT TERM
		"$@"
		exit $?' sh "$@" &
	wait $!
}

# in_root <"--net" or ""> <root> <script> [<argument> …]
in_root()
{
	network=$1 root=$2
	shift 2
	confined "$network" sh -c '
		root=$1
		shift
		mount -t proc proc "$root/proc" && mount --rbind /dev "$root/dev" && mount -t tmpfs -o size=75% tmpfs "$root/dev/shm" || exit 1
		ip link set lo up
		exec chroot "$root" env -i HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive \
			${SEED:+SEED="$SEED"} ${ROUNDS:+ROUNDS="$ROUNDS"} ${MINUTES:+MINUTES="$MINUTES"} ${REGRESSION:+REGRESSION=/build/regression} \
			${CHANGES:+CHANGES="$CHANGES"} ${CONFIGURATIONS:+CONFIGURATIONS="$CONFIGURATIONS"} ${CLUSTERS:+CLUSTERS="$CLUSTERS"} \
			${UNUSUAL:+UNUSUAL=1} ${JOBS:+JOBS="$JOBS"} CCACHE_NOHASHDIR=1 \
			PATH=/usr/lib/ccache:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
			sh -euc "$@"' sh "$root" "$1" sh "$@"
}

# ---- a root file system -------------------------------------------------------------------

# Install PostgreSQL and the build tools, without creating a cluster or starting a service.
# shellcheck disable=SC2016
install_packages='
	release=$2 suite=$3 mirror=$4
	printf "#!/bin/sh\nexit 101\n" >/usr/sbin/policy-rc.d
	chmod 755 /usr/sbin/policy-rc.d
	mkdir -p /etc/postgresql-common
	echo "create_main_cluster = off" >/etc/postgresql-common/createcluster.conf
	echo "deb $mirror $suite main" >/etc/apt/sources.list
	from=
	if [ "$suite" = sid ]; then
		echo "deb $mirror experimental main" >>/etc/apt/sources.list
		from="-t experimental"
	fi
	apt-get update
	# libssl-dev comes first: experimental may have a newer OpenSSL than its PostgreSQL is linked with.
	apt-get install -y --no-install-recommends make gcc libc6-dev libssl-dev libzstd-dev perl libipc-run-perl nftables iproute2 procps strace curl git ccache postgresql-common
	case $release in
		16) apt-get install -y --no-install-recommends bison flex pkgconf libreadline-dev zlib1g-dev liblz4-dev ;;
		*) apt-get install -y --no-install-recommends $from "postgresql-$release" "postgresql-server-dev-$release" libpq-dev ;;
	esac
	apt-get clean'

# shellcheck disable=SC2016
build_postgres='
	cd /postgres
	./configure --prefix=/usr/local --with-openssl --with-lz4 --with-zstd --without-icu --enable-tap-tests --enable-cassert CFLAGS=-O1
	make -s -j"$(nproc)" world-bin
	make -s install-world-bin
	cd /
	rm -rf /postgres'

make_root()
{
	release=$1 root=$2 suite=$(suite_of "$1")

	command -v debootstrap >/dev/null || { apt-get update && apt-get install -y --no-install-recommends debootstrap; } || return 1
	rm -rf "$root"
	mkdir -p "$root"
	# debootstrap has no script for suites newer than the host's, but the script for sid works for all suites.
	confined "" debootstrap --variant=minbase "$suite" "$root" "$mirror" /usr/share/debootstrap/scripts/sid || return 1
	cat /etc/resolv.conf >"$root/etc/resolv.conf"
	# Copy the host's apt settings for proxies, retries and validity checks.
	apt-config dump | grep -E '^Acquire::(Check-|http|ftp|Retries|Force)' >"$root/etc/apt/apt.conf.d/90machine"
	in_root "" "$root" "$install_packages" "$release" "$suite" "$mirror" || return 1
	if [ "$release" = 16 ]; then
		confined "" git clone -q --depth 1 --branch "REL_${release}_STABLE" "$postgres" "$root/postgres" &&
			in_root --net "$root" "$build_postgres" || return 1
	fi
	touch "$root/complete"
}

# ---- two releases ----------------------------------------------------------------------------

# Print the root file system that has the given release: a cached one, or "/" if the host has its PGXS.
has_release()
{
	if [ -e "$roots/$1/complete" ]; then
		echo "$roots/$1"
	elif [ -e "/usr/lib/postgresql/$1/lib/pgxs/src/makefiles/pgxs.mk" ]; then
		echo /
	fi
}

# Complete a downgrade by older.sh with the matching headers and client programs.  Newer headers may call functions
# that the older server lacks, and pg_upgrade requires a pg_dump of the same minor release.
older_rest()
{
	version=$(chroot "$2" "/usr/lib/postgresql/$1/bin/postgres" --version | sed -n 's/.*(Debian \(.*\))$/\1/p')
	(cd "$2/older" && apt-get -qq -o APT::Sandbox::User=root download "postgresql-server-dev-$1=$version" "postgresql-client-$1=$version") || return 1
	dpkg-deb --fsys-tarfile "$2/older/postgresql-client-$1"_*.deb | tar -C "$2" -x "./usr/lib/postgresql/$1/bin" || return 1
	for place in "$2/usr/include/postgresql" "$2/usr/include/postgresql-$1"; do
		rm -rf "${place:?}/$1"
		dpkg-deb --fsys-tarfile "$2/older/postgresql-server-dev-$1"_*.deb |
			tar -C "$place" --strip-components=4 -x "./usr/include/postgresql/$1" || return 1
	done
}

# Create a root file system with two major releases.  Minor releases since August 2026 have a column option that
# earlier ones reject.  If only the older major release has it, downgrade that one to an earlier minor release.  If
# the archive has none, skip the pair, which "pg_quorum upgrade" would refuse too.
make_pair()
{
	older=$1 donor=$2 newer=$3 root=$4
	programs=usr/lib/postgresql/$older

	test/release/two-releases.sh "$older" "$donor" "$roots/$newer" "$root" || return 1
	if grep -q pg_attver "$root/$programs/bin/postgres" &&
		! grep -q pg_attver "$root/usr/lib/postgresql/$newer/bin/postgres"; then
		PG_CONFIG="/$programs/bin/pg_config" test/release/older.sh "$root/older" || return 1
		[ -e "$root/older/bin" ] || { rm "$root/complete"; return $skipped; }
		cp -a "$root/older/bin/." "$root/$programs/bin" && cp -a "$root/older/lib/." "$root/$programs/lib" || return 1
		cp -a "$root/older/share/." "$root/usr/share/postgresql/$older" || return 1
		older_rest "$older" "$root" || return 1
	fi
}

# Install pg_quorum for the newer release from a copy of the sources.  Then build and test it with the older release.
# shellcheck disable=SC2016
run_pair='
	cp -a /build /build-newer
	make -s -C /build-newer -j2 PG_CONFIG="/usr/lib/postgresql/$3/bin/pg_config" install
	mount --bind "/usr/include/postgresql-$2" /usr/include/postgresql
	cd /build
	export PG_CONFIG="/usr/lib/postgresql/$2/bin/pg_config"
	"$PG_CONFIG" --version
	make --no-print-directory test-run EXTENDED=1 ONLY="$4"'

# Test one release or a pair from conda-forge.  This needs no root file system, and the minor releases are compatible.
test_conda()
{
	older=${1%+*} newer=${1#*+} root=$roots/$1.conda log=$roots/$1.log

	exec 9>"$root.lock"
	flock -n 9 || fail "somebody else is testing in $root"
	if [ ! -e "$root/complete" ]; then
		echo "PostgreSQL $1: installing it from conda-forge in $root"
		rm -rf "$root"
		mkdir -p "$root"
		confined "" test/release/conda-pair.sh make "$root" "$older" "$newer" >"$log" 2>&1 || { tail -20 "$log"; return 1; }
		touch "$root/complete"
	fi
	copy_sources "$root" && rm -rf "$root/build-newer" &&
		confined --net test/release/conda-pair.sh test "$root" "$older" "$newer" "$2" >"$log" 2>&1
	status=$?
	[ $status = 0 ] || show_failures "$log"
	return $status
}

test_pair()
{
	older=${1%+*} newer=${1#*+} root=$roots/$1 log=$roots/$1.log donor=$(has_release "${1%+*}")

	if [ "$newer" -le 18 ] && command -v micromamba >/dev/null; then
		test_conda "$1" "${ONLY:-340 348}"
		return
	fi
	if [ -z "$donor" ] || [ ! -e "$roots/$newer/complete" ]; then
		echo "skipped - PostgreSQL $1: needs the roots of both: make releases RELEASES=\"$older $newer\" makes them"
		return $skipped
	fi
	exec 9>"$root.lock"
	flock -n 9 || fail "somebody else is testing in $root"
	if [ ! -e "$root/complete" ]; then
		echo "PostgreSQL $1: putting both into $root"
		make_pair "$older" "$donor" "$newer" "$root" >"$log" 2>&1
		case $? in
			0) ;;
			"$skipped")
				echo "skipped - PostgreSQL $1: the archive has minor releases of different months, and $newer refuses columns of $older"
				return $skipped
				;;
			*)
				tail -20 "$log"
				return 1
				;;
		esac
	fi
	copy_sources "$root" && rm -rf "$root/build-newer" &&
		in_root --net "$root" "$run_pair" "$older" "$newer" "${ONLY:-340 347 348}" >"$log" 2>&1 &&
		confined --net sh test/deploy/packages/in_place.sh "$root.hosts" "$root" "$older" "$newer" >>"$log" 2>&1
	status=$?
	[ $status = 0 ] || show_failures "$log"
	return $status
}

# ---- tests --------------------------------------------------------------------------------

# Copy the working tree, including uncommitted changes.  The upgrade tests also need the git history.
copy_sources()
{
	rm -rf "$1/build"
	if git rev-parse --git-dir >/dev/null 2>&1; then
		git clone -q --no-hardlinks . "$1/build" || return 1
		git ls-files -d -z | (cd "$1/build" && xargs -0r rm -f)
		git ls-files -m -o --exclude-standard | while read -r file; do [ ! -e "$file" ] || echo "$file"; done | tar -cT - | tar -x -C "$1/build"
	else
		mkdir "$1/build" && tar -c --exclude build --exclude '*.o' . | tar -x -C "$1/build"
	fi
	[ -z "${REGRESSION:-}" ] || cp -R "$REGRESSION" "$1/build/regression" || return 1
	chown -R 0:0 "$1/build" && chmod 755 "$1/build"
}

# shellcheck disable=SC2016
run_tests='
	PATH=$PATH:/usr/local/bin
	cd /build
	pg_config --version
	make --no-print-directory test EXTENDED=1 ONLY="$2" JOBS="$3"'

# Is the root file system of this release ready?  One of release 16 without assertions is built again.
is_installed()
{
	[ -e "$roots/$1/complete" ] &&
		{ [ "$1" != 16 ] || grep -qs '^#define USE_ASSERT_CHECKING' "$roots/16/usr/local/include/pg_config.h"; }
}

# test_release <release> <tests>
test_release()
{
	release=$1 root=$roots/$1 log=$roots/$1.log

	exec 9>"$root.lock"
	flock -n 9 || fail "somebody else is testing in $root"
	if ! is_installed "$release"; then
		echo "PostgreSQL $release: installing it in $root"
		make_root "$release" "$root" >"$log" 2>&1 || { tail -20 "$log"; return 1; }
	fi
	copy_sources "$root" && in_root --net "$root" "$run_tests" "$2" "${JOBS:-1}" >"$log" 2>&1
	status=$?
	[ $status = 0 ] || show_failures "$log"
	return $status
}

test_16()
{
	if is_installed 16 || ! command -v micromamba >/dev/null || timeout 30 git ls-remote "$postgres" REL_16_STABLE >/dev/null 2>&1; then
		test_release 16 "$only"
	else
		echo "PostgreSQL 16: $postgres is unreachable, so this run has no assertions"
		test_conda 16 "$only"
	fi
}

[ "$(id -u)" = 0 ] || fail "only root can install in a directory of its own; use sudo"
[ -n "$mirror" ] || fail "apt-get names no mirror of Debian; set MIRROR=http://…"
for release in $(echo "$releases" | tr + ' '); do [ -n "$(suite_of "$release")" ] || fail "PostgreSQL $release is not among 15 to 19"; done
mkdir -p "$roots" || exit 1
trap 'exit 130' INT TERM HUP

failed=0
for release in $releases; do
	begin=$(date +%s)
	case $release in
		*+*) test_pair "$release" ;;
		16) test_16 ;;
		*) test_release "$release" "$only" ;;
	esac
	case $? in
		0) word=ok ;;
		"$skipped") continue ;;
		*) word='not ok' failed=1 ;;
	esac
	said=$(grep -E '^[0-9]+ passed, [0-9]+ failed$' "$roots/$release.log" | tail -1)
	version=$(grep '^PostgreSQL [0-9]' "$roots/$release.log" | head -1)
	echo "$word - ${version:-PostgreSQL $release}: ${said:-see $roots/$release.log} ($(($(date +%s) - begin)) s)"
done
exit $failed
