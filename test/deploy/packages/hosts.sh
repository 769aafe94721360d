#!/bin/sh
# hosts.sh
#	Functions that simulate hosts, each with its own file system, name, address and processes.  To be sourced.
#
# The caller runs in private network and PID namespaces, so the hosts reach no other network and end with it.

# A marker file that distinguishes a test host's root file system from that of the real machine.
export mark=etc/pg_quorum-host

fail() { echo "hosts: $*" >&2; exit 1; }

# open_network <directory>: creates the network bridge, and an empty directory for the hosts' files.
open_network()
{
	work=$1
	rm -rf "$work"
	mkdir -p "$work" /run/netns
	mount -t tmpfs tmpfs /run/netns
	ip link set lo up
	ip link add hub type bridge
	ip link set hub up
	echo '127.0.0.1 localhost' >"$work/hosts"
}

# add_host <name> <number> [<alias>]: creates the host's network namespace, with the address 10.0.0.<number>.
add_host()
{
	echo "10.0.0.$2 $1${3:+ $3}" >>"$work/hosts"
	ip netns add "$1"
	ip link add "port$2" type veth peer name eth0 netns "$1"
	ip link set "port$2" master hub up
	ip -n "$1" link set lo up
	ip -n "$1" link set eth0 up
	ip -n "$1" address add "10.0.0.$2/24" dev eth0
}

# start_host <name> <overlay layers> <"directory:mountpoint …" or ""> <command …>: starts a fresh host with
# the command as PID 1.
start_host()
{
	name=$1 place=$work/$1
	shift
	rm -rf "$place"
	mkdir -p "$place/changes" "$place/work" "$place/root"
	cp "$work/hosts" "$place/hosts"
	# shellcheck disable=SC2016
	ip netns exec "$name" unshare --mount --uts --ipc --pid --fork --kill-child --propagation private sh -euc '
		place=$1 name=$2 layers=$3 volumes=$4
		shift 4
		root=$place/root
		mount -t overlay overlay -o "lowerdir=$layers,upperdir=$place/changes,workdir=$place/work" "$root"
		mount -t proc proc "$root/proc"
		mount --rbind /dev "$root/dev"
		mount -t tmpfs tmpfs "$root/dev/shm"
		cp "$place/hosts" "$root/etc/hosts"
		for volume in $volumes; do
			mkdir -p "$root${volume#*:}"
			mount --bind "${volume%%:*}" "$root${volume#*:}"
		done
		echo "$name" >/proc/sys/kernel/hostname
		: >"$root/$mark"
		exec chroot "$root" "$@"' sh "$place" "$name" "$@" >>"$work/$name.log" 2>&1 &
	echo $! >"$work/$name.pid"
}

# remove_group <name>: removes the control group of a stopped host, and sets $group to its path.
remove_group()
{
	mountpoint -q "$work/groups" || { mkdir "$work/groups" && mount -t cgroup2 cgroup2 "$work/groups"; }
	group=$work/groups$(sed -n 's/^0:://p' /proc/self/cgroup)/pg_quorum-${work##*/}-$1
	[ ! -e "$group" ] || find "$group" -depth -type d -exec rmdir {} +
}

# boot_host <name> <overlay layers> <"directory:mountpoint …" or "">: boots a host with systemd as PID 1.  The
# host keeps its files from any earlier boot.
boot_host()
{
	name=$1 place=$work/$1
	mkdir -p "$place/changes" "$place/work" "$place/root"
	cp "$work/hosts" "$place/hosts"
	remove_group "$name"
	mkdir "$group"
	ip netns exec "$name" unshare --mount --uts --ipc --pid --fork --kill-child --propagation private \
		sh test/deploy/packages/boot.sh "$name" "$place" "$2" "$3" "$group" >>"$work/$name.log" 2>&1 &
	echo $! >"$work/$name.pid"
	wait_until 60 "$name has booted" on "$name" systemctl is-active multi-user.target
	# Copy the journal to the host's log.  journalctl is detached, so that the host's PID 1 reaps it at
	# shutdown.
	on "$name" sh -c 'journalctl --boot --follow --lines=all --output=cat &' >>"$work/$name.log" 2>&1
}

# end_hosts <name> …: kills booted hosts, as a power failure would.
end_hosts()
{
	for name; do kill -9 "$(process_1 "$name")" || true; done 2>/dev/null
	for name; do wait "$(cat "$work/$name.pid")" || true; done 2>/dev/null
	for name; do remove_group "$name"; done
}

# process_1 <name>: prints the PID that the host's init process has in the caller's namespace.
process_1()
{
	pid=$(cat "$work/$1.pid")
	children=$(cat "/proc/$pid/task/$pid/children")
	echo "${children%% *}"
}

# on <host> <command …>: runs the command on the host.  Fails if the host has not switched to its own root
# directory yet, because the command would then change the files of the real machine.
on()
{
	target=$(process_1 "$1")
	[ -n "$target" ] && [ -e "/proc/$target/root/$mark" ] || return 1
	shift
	nsenter --target "$target" --mount --uts --ipc --net --pid --cgroup --root --wd "$@"
}

# wait_until <seconds> <description> <command …>: repeats the command until it succeeds, or ends the script.
wait_until()
{
	left=$(($1 * 5)) what=$2
	shift 2
	until "$@" >/dev/null 2>&1; do
		left=$((left - 1))
		[ $left -gt 0 ] || { tail -n 20 "$work"/*.log; fail "waited in vain until $what"; }
		sleep 0.2
	done
	echo "ok: $what"
}
