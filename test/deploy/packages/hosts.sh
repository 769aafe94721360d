#!/bin/sh
# hosts.sh
#	Hosts of a test: each has a system, a name, an address and processes of its own.  For sourcing.
#
# Where that happens no other network is in reach, and everything ends with the first process.

# A file that only the system of a host has.
export mark=etc/pg_quorum-host

fail() { echo "hosts: $*" >&2; exit 1; }

# open_network <directory for the systems>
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

# add_host <name> <number> [<other name>]: 10.0.0.<number>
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

# start_host <name> <layers of its system> <"directory:mounted …" or ""> <command …>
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

# remove_group <name>: the control group of a host that has ended; sets $group, where it was.
remove_group()
{
	mountpoint -q "$work/groups" || { mkdir "$work/groups" && mount -t cgroup2 cgroup2 "$work/groups"; }
	group=$work/groups$(sed -n 's/^0:://p' /proc/self/cgroup)/pg_quorum-${work##*/}-$1
	[ ! -e "$group" ] || find "$group" -depth -type d -exec rmdir {} +
}

# boot_host <name> <layers of its system> <"directory:mounted …" or "">: systemd is its process 1.  A host
# that was switched off has what it had.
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
	# A child of process 1, which collects it when the host is switched off.
	on "$name" sh -c 'journalctl --boot --follow --lines=all --output=cat &' >>"$work/$name.log" 2>&1
}

# end_hosts <name> …: those that have booted, as when the power goes.
end_hosts()
{
	for name; do kill -9 "$(process_1 "$name")" || true; done 2>/dev/null
	for name; do wait "$(cat "$work/$name.pid")" || true; done 2>/dev/null
	for name; do remove_group "$name"; done
}

# Process 1 of a host, as it is seen from here.
process_1()
{
	pid=$(cat "$work/$1.pid")
	children=$(cat "/proc/$pid/task/$pid/children")
	echo "${children%% *}"
}

# on <host> <command …>: as somebody who is logged in there.  Until a host has its own root, the command
# would change the files of this machine.
on()
{
	target=$(process_1 "$1")
	[ -n "$target" ] && [ -e "/proc/$target/root/$mark" ] || return 1
	shift
	nsenter --target "$target" --mount --uts --ipc --net --pid --cgroup --root --wd "$@"
}

# wait_until <seconds> <what> <command …>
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
