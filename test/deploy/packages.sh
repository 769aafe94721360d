#!/bin/sh
# packages.sh
#	Builds the packages on bare Debian systems, and does with them there what people do: make packages-test.
#
# usage, as root: [DEBIANS="bookworm trixie"] [ONLY="build walk …"] [ROOTS=directory] test/deploy/packages.sh
# A system is a directory with layers on it: each test begins with what debootstrap has made, and sees no
# network but loopback, unless it installs packages.
set -u
cd "$(dirname "$0")/../.." || exit 1

suites=${DEBIANS:-bookworm trixie}
tests=${ONLY:-newcomer build walk upgrade witness services production}
roots=${ROOTS:-/var/cache/pg_quorum-packages}
# shellcheck disable=SC2016
mirror=${MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | head -1)}

fail() { echo "packages: $*" >&2; exit 1; }

# confined <"--net" or ""> <command …>: with mounts and processes of its own, which end with this script.
confined()
{
	env --default-signal=INT,QUIT setpriv --pdeathsig KILL \
		unshare ${1:+"$1"} --mount --uts --ipc --pid --fork --kill-child --mount-proc --propagation private sh -c '
		shift
		trap : INT TERM
		"$@"
		exit $?' sh "$@" &
	wait $!
}

# in_layer <"--net" or ""> <layer> <script of test/deploy/packages> [<argument> …]: the layer lies on that of
# $below, or on the bare system.
in_layer()
{
	network=$1 layer=$roots/$suite.$2 script=$3
	shift 3
	mkdir -p "$layer/changes" "$layer/work" "$layer/root"
	confined "$network" sh -c '
		root=$1 layers=$2 sources=$3 packages=$4 script=$5
		shift 5
		mount -t overlay overlay -o "lowerdir=$layers,upperdir=${root%/root}/changes,workdir=${root%/root}/work" "$root" || exit 1
		mount -t proc proc "$root/proc" && mount --rbind /dev "$root/dev" && mount -t tmpfs tmpfs "$root/dev/shm" || exit 1
		mkdir -p "$root/sources" "$root/built" && mount --bind "$sources" "$root/sources" && mount --bind "$packages" "$root/built" || exit 1
		ip link set lo up
		exec chroot "$root" env -i HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive CCACHE_DIR=/var/cache/ccache CCACHE_UMASK=000 \
			PATH=/usr/lib/ccache:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
			sh -eu "/sources/test/deploy/packages/$script" "$@"' sh "$layer/root" "${below:+$roots/$suite.$below/changes:}$roots/$suite" "$PWD" "$packages" "$script" "$@"
}

make_system()
{
	command -v debootstrap >/dev/null || { apt-get update && apt-get install -y --no-install-recommends debootstrap; } || return 1
	rm -rf "${roots:?}/$suite"
	mkdir -p "$roots/$suite"
	# Newer suites than this machine's have no script of their own here; that of sid suits all of them.
	confined "" debootstrap --variant=minbase "$suite" "$roots/$suite" "$mirror" /usr/share/debootstrap/scripts/sid || return 1
	touch "$roots/$suite/complete"
}

# What the machine says of its way to the mirror holds there, too.
prepare_system()
{
	cat /etc/resolv.conf >"$roots/$suite/etc/resolv.conf"
	apt-config dump | grep -E '^Acquire::(Check-|http|ftp|Retries|Force)' >"$roots/$suite/etc/apt/apt.conf.d/90machine"
	echo force-unsafe-io >"$roots/$suite/etc/dpkg/dpkg.cfg.d/fast"
	printf '#!/bin/sh\nexit 101\n' >"$roots/$suite/usr/sbin/policy-rc.d"
	chmod 755 "$roots/$suite/usr/sbin/policy-rc.d"
}

new_layer() { rm -rf "${roots:?}/$suite.$1"; below=${2:-}; }

# ---- tests --------------------------------------------------------------------------------

# From the clone to a restored backup, with the README.
test_newcomer()
{
	new_layer newcomer
	in_layer "" newcomer newcomer.sh
}

# A clone of the last commit, and a layer with the compiler, which stays from run to run.
prepare_build()
{
	below=
	rm -rf "$packages/sources.git"
	git clone -q --bare . "$packages/sources.git" && in_layer "" build compiler.sh
}

# From a clone, as a user without rights.
test_build()
{
	rm -rf "${packages:?}"/*
	prepare_build && in_layer --net build build.sh "$@"
}

# The packages alone, for the tests that only need them.
test_deb() { test_build packages; }

# README's two commands, with packages only.
test_walk()
{
	new_layer walk
	in_layer "" walk install.sh && confined --net sh test/deploy/packages/walk.sh "$roots/$suite.hosts" "$roots/$suite.walk/changes:$roots/$suite"
}

test_upgrade()
{
	new_layer upgrade walk
	in_layer --net upgrade upgrade.sh
}

test_witness()
{
	new_layer witness
	in_layer "" witness witness.sh
}

# On hosts that boot; the compiler is there as well.
on_booted_hosts()
{
	new_layer "$1" build
	in_layer "" "$1" machine.sh &&
		confined --net sh "test/deploy/packages/$1.sh" "$roots/$suite.hosts" \
			"$roots/$suite.$1/changes:$roots/$suite.build/changes:$roots/$suite" "$packages"
}

test_services() { on_booted_hosts services; }
test_production() { on_booted_hosts production; }

test_ansible()
{
	below=build
	[ -x "$roots/minio/bin/minio" ] || micromamba create -y -p "$roots/minio" -c conda-forge minio-server || return
	in_layer "" ansible ../ansible_setup.sh &&
		confined --net sh test/deploy/ansible.sh "$roots/$suite.ansible-hosts" \
			"$roots/$suite.ansible/changes:$roots/$suite.build/changes:$roots/$suite" "$packages" "$roots/minio/bin/minio"
}

test_rpm()
{
	prepare_build && below=build && in_layer "" rpm ../rpm_setup.sh && in_layer --net rpm ../rpm.sh
}

# -------------------------------------------------------------------------------------------

[ "$(id -u)" = 0 ] || fail "only root can install in a directory of its own; use sudo"
[ -n "$mirror" ] || fail "apt-get names no mirror of Debian; set MIRROR=http://…"
mkdir -p "$roots" || exit 1
trap 'exit 130' INT TERM HUP
passed=0 failed=0
for suite in $suites; do
	packages=$roots/$suite.packages
	mkdir -p "$packages"
	chmod 777 "$packages"
	if [ ! -e "$roots/$suite/complete" ]; then
		echo "installing $suite in $roots/$suite"
		make_system >"$roots/$suite.log" 2>&1 || { tail -20 "$roots/$suite.log"; fail "$suite cannot be installed"; }
	fi
	prepare_system
	for test in $tests; do
		begin=$(date +%s)
		log=$roots/$suite.$test.log
		if "test_$test" >"$log" 2>&1; then
			word=ok passed=$((passed + 1))
			sed -n 's/^figure: /   /p' "$log"
		else
			word='not ok' failed=$((failed + 1))
			# Print the whole log, because the next run overwrites it.
			cat "$log"
		fi
		echo "$word - $suite: $test ($(($(date +%s) - begin)) s)"
	done
done
echo "$passed passed, $failed failed"
exit $((failed > 0))
