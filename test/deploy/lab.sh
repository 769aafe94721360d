#!/bin/sh
# lab.sh
#	Manages the "lab", an isolated Debian system with podman and Kubernetes, in which the container image and
#	the Helm chart are tested.
#
# usage, as root: [LAB=directory] lab.sh ACTION
#   test SCRIPT [STEP...]   install, image, start, run the script of this directory, stop; KEEP=1 leaves the lab running
#   install                 installs what is missing below $LAB, from the machine's Debian mirror and conda-forge
#   image                   builds control/container/Dockerfile, with a cache of its layers and of the compiler
#   variants                builds the images of docs/kubernetes.md and of the previous release, and extracts its chart
#   start, stop             stop ends every process of the lab, and removes its control groups and volumes
#   run COMMAND...          runs a command in the started lab, such as kubectl or podman
#
# Only the first four use the network, and no container registry is needed.  The started lab has its own mount,
# network, PID and cgroup namespaces, and no route to the machine.  /sys and /proc/sys are read-only, except for the
# settings of its own network.  In the lab, $LAB is /lab and the sources are /sources.
set -eu
sources=$(cd "$(dirname "$0")/../.." && pwd)
. "$sources/test/deploy/lab_common.sh"
root=$LAB/tools
previous_release=d827491f # 2.0

packages='buildah catatonit ccache conntrack containerd containernetworking-plugins aardvark-dns iproute2 iptables jq netavark
	openssl podman postgresql-client procps runc'
# 1.34 is the latest Kubernetes server that we could get from conda-forge.  From 1.35, kubelet needs "failCgroupV1: false" here.
conda_packages='coredns docker-compose etcd kubernetes-client=1.34 kubernetes-helm kubernetes-node=1.34 kubernetes-server=1.34
	minio-server'

in_clean_environment()
{
	exec env -i HOME=/root LAB=/lab LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive KUBECONFIG=/lab/state/admin.conf \
		TIMING="${TIMING:-}" DNS_TTL="${DNS_TTL:-30}" PATH=/usr/sbin:/usr/bin:/sbin:/bin:/lab/kubernetes/bin "$@"
}

# Mounts the lab's file systems, and makes it the root directory.  Requires new mount and PID namespaces.
enter_root()
{
	mkdir -p "$root/lab" "$root/sources"
	mount --bind "$root" "$root"
	mount -t proc proc "$root/proc"
	protect_sysctls "$root"
	mount -t sysfs -o ro sysfs "$root/sys"
	mount -t tmpfs -o mode=755 tmpfs "$root/run"
	mount -t tmpfs -o mode=755 tmpfs "$root/dev"
	for device in null zero full random urandom tty; do cp -a "/dev/$device" "$root/dev"; done
	mkdir "$root/dev/pts" "$root/dev/shm"
	mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
	mount -t tmpfs tmpfs "$root/dev/shm"
	ln -s pts/ptmx "$root/dev/ptmx"
	ln -s /proc/self/fd "$root/dev/fd"
	ln -s fd/0 "$root/dev/stdin"
	ln -s fd/1 "$root/dev/stdout"
	ln -s fd/2 "$root/dev/stderr"
	mount --bind "$LAB" "$root/lab"
	mount --bind -o ro "$sources" "$root/sources"
	cd "$root"
	pivot_root . mnt
	umount -l /mnt
}

# Runs a command in the lab's file system, with the network of the machine.
online() { unshare --mount --uts --ipc --pid --fork --kill-child --propagation private "$0" _online "$@"; }

# install_base SUITE: runs debootstrap to create a substitute for the image debian:SUITE-slim.
install_base()
{
	suite=$1
	[ ! -d "$LAB/$suite" ] || return 0
	command -v debootstrap >/dev/null || { apt-get update && apt-get install -y --no-install-recommends debootstrap; }
	# shellcheck disable=SC2016
	mirror=${MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | head -1)}
	new=$LAB/base.new
	rm -rf "$new"
	unshare --mount --pid --fork --mount-proc --propagation private \
		debootstrap --variant=minbase "$suite" "$new" "$mirror" /usr/share/debootstrap/scripts/sid
	apt-config dump | grep -E '^Acquire::(Check-|http|ftp|Retries|Force)' >"$new/etc/apt/apt.conf.d/90machine" || :
	# pg_quorum requires a recent minor release of PostgreSQL, which may be in the security suite only.
	# shellcheck disable=SC2016
	apt-get indextargets --format "deb \$(REPO_URI) $suite-security main" 'Created-By: Packages' 'Label: Debian-Security' |
		head -1 >>"$new/etc/apt/sources.list"
	echo force-unsafe-io >"$new/etc/dpkg/dpkg.cfg.d/fast"
	printf '#!/bin/sh\nexit 101\n' >"$new/usr/sbin/policy-rc.d"
	chmod 755 "$new/usr/sbin/policy-rc.d"
	rm -f "$new"/var/cache/apt/archives/*.deb
	mv "$new" "$LAB/$suite"
}

install_missing()
{
	install_base bookworm
	[ -d "$root" ] || { rm -rf "$root.new" && cp -a "$LAB/bookworm" "$root.new" && mv "$root.new" "$root"; }
	if [ "$(cat "$root/installed" 2>/dev/null)" != "$packages" ]; then
		# shellcheck disable=SC2086
		online sh -ec 'apt-get update; apt-get install -y --no-install-recommends "$@"; apt-get clean' sh $packages
		echo "$packages" >"$root/installed"
	fi
	if [ ! -x "$LAB/kubernetes/bin/minio" ]; then
		command -v micromamba >/dev/null || fail "micromamba is required, to install Kubernetes from conda-forge"
		# shellcheck disable=SC2086
		micromamba create -y -p "$LAB/kubernetes" -c conda-forge $conda_packages
	fi
}

# Emulates the manual's "docker build" and "docker push" with buildah.  podman shares buildah's image store,
# and a push writes an archive that the Kubernetes nodes import.
docker()
{
	if [ "$1" = build ]; then
		shift
		buildah build --layers --pull-never --network=host --volume /lab/ccache:/usr/local/sbin "$@"
		return
	fi
	archive=/lab/images/${2##*:}
	id=$(buildah images --quiet --no-trunc "$2")
	[ "$(cat "$archive.id" 2>/dev/null)" != "$id" ] || return 0
	rm -f "$archive.tar"
	buildah push "$2" "docker-archive:$archive.tar:$2"
	echo "$id" >"$archive.id"
}

# build_image SUITE TEXT [SOURCES]: runs the block of docs/kubernetes.md that contains the text.
build_image()
{
	export BUILDAH_ISOLATION=chroot BUILDAH_FORMAT=docker REGISTRY="${IMAGE%/*}"
	mkdir -p /lab/images /lab/ccache
	cp /usr/bin/ccache /usr/lib/*/libhiredis.so.* /lab/ccache
	# shellcheck disable=SC2016
	printf '#!/bin/sh\nCCACHE_DIR=${0%%/*}/cache LD_LIBRARY_PATH=${0%%/*} exec ccache /usr/bin/gcc "$@"\n' >/lab/ccache/gcc
	chmod 755 /lab/ccache/gcc
	if ! buildah images "$REGISTRY/debian:$1-slim"; then
		container=$(buildah from scratch)
		buildah add "$container" "/lab/$1" /
		buildah commit --rm "$container" "$REGISTRY/debian:$1-slim"
	fi
	if ! buildah images localhost/pause:1; then
		container=$(buildah from scratch)
		buildah add "$container" /usr/bin/catatonit /pause
		buildah config --entrypoint '["/pause", "-P"]' "$container"
		buildah commit --rm "$container" localhost/pause:1
	fi
	docker push localhost/pause:1
	cd "${3:-/sources}"
	eval "$(test/deploy/pages/block.sh kubernetes.md "$2")"
}

build_variants()
{
	install_base trixie
	rm -rf "$LAB/previous"
	git -C "$sources" archive --prefix=previous/ $previous_release | tar -x -C "$LAB"
	online /sources/test/deploy/lab.sh _build bookworm 'pg15" .' /lab/previous
	online /sources/test/deploy/lab.sh _build bookworm '2.1-pg15-2"'
	online /sources/test/deploy/lab.sh _build trixie 'PG_MAJOR='
}

process_1() { pid=$(child_of "$LAB/lab.pid" 2>/dev/null) && [ -e "/proc/$pid/root/run/lab-is-ready" ] && echo "$pid"; }

start()
{
	! process_1 >/dev/null || fail "the lab is running already"
	grep -q '^[1-9][0-9]*:memory:' /proc/self/cgroup || fail "the lab requires cgroup v1 controllers"
	stop
	mkdir "$LAB/state"
	make_cgroups pg_quorum-lab >"$LAB/cgroups"
	# On a busy machine, the whole lab would get the CPU time of one process.  Give it that of four.
	while read -r group; do [ ! -e "$group/cpu.shares" ] || echo 4096 >"$group/cpu.shares"; done <"$LAB/cgroups"
	setsid "$0" _unshare >"$LAB/logs/lab.log" 2>&1 </dev/null &
	wait_until 30 'the lab starts' process_1
}

# Runs as PID 1 of the lab: sets up its file systems and network, and then reaps orphaned processes.
init()
{
	enter_root
	mount_cgroups ''
	echo 'nameserver 10.0.0.254' >/run/resolv.conf
	mount --bind /run/resolv.conf /etc/resolv.conf
	hostname lab
	ip link set lo up
	ip link add hub type bridge
	ip link set hub address 02:00:00:00:00:fe up
	ip address add 10.0.0.254/24 dev hub
	mount --make-rshared /
	: >/run/lab-is-ready
	exec env -i /usr/bin/catatonit -P
}

stop()
{
	if target=$(process_1); then
		kill -9 "$target"
		wait_until 60 'the lab ends' test ! -e "/proc/$target"
	fi
	[ ! -e "$LAB/cgroups" ] || while read -r group; do
		[ ! -e "$group" ] || wait_until 30 "$group is removed" find "$group" -depth -type d -exec rmdir {} +
	done <"$LAB/cgroups"
	rm -rf "$LAB/cgroups" "$LAB/lab.pid" "$LAB/state"
}

# logged ACTION: runs an action of this script, and shows its output only if it fails.
logged()
{
	echo "# $1: see $LAB/logs/$1.log"
	"$0" "$1" >"$LAB/logs/$1.log" 2>&1 || { tail -n 30 "$LAB/logs/$1.log"; fail "\"$1\" failed"; }
}

run_test()
{
	script=$1
	shift
	! process_1 >/dev/null || fail "the lab is running; end it with \"$0 stop\""
	logged install
	logged image
	[ "$script" != kubernetes.sh ] || logged variants
	[ -n "${KEEP:-}" ] || trap stop EXIT
	trap 'exit 130' INT TERM HUP
	start
	"$0" run "/sources/test/deploy/$script" "$@"
}

[ "$(id -u)" = 0 ] || fail "only root can create the lab; use sudo"
mkdir -p "$LAB/logs"
action=${1:-}
[ $# = 0 ] || shift
case $action in
	test) run_test "$@" ;;
	install) install_missing ;;
	image) online /sources/test/deploy/lab.sh _build bookworm '2.1-pg15" .' ;;
	variants) build_variants ;;
	start) start ;;
	stop) stop ;;
	run)
		target=$(process_1) || fail "the lab is not running"
		join_cgroups "$LAB/cgroups"
		in_clean_environment nsenter --target "$target" --mount --net --uts --ipc --pid --cgroup --root --wd "$@"
		;;
	# The script calls itself with the following actions, in other namespaces.
	_online)
		enter_root
		in_clean_environment "$@"
		;;
	_build) build_image "$@" ;;
	_unshare)
		join_cgroups "$LAB/cgroups"
		echo $$ >"$LAB/lab.pid"
		exec unshare --cgroup --mount --net --uts --ipc --pid --fork --kill-child --propagation private "$0" _init
		;;
	_init) init ;;
	*) fail "usage: lab.sh test SCRIPT [STEP...] | install | image | variants | start | run COMMAND... | stop" ;;
esac
