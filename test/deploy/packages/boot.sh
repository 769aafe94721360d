#!/bin/sh
# boot.sh
#	Sets up the isolated root file system of a test host, and executes systemd as its PID 1.
#
# usage: boot.sh NAME DIRECTORY LAYERS "directory:mounted …" [CONTROL GROUP], in the namespaces that hosts.sh has made.
set -eu

name=$1 place=$2 layers=$3 volumes=$4 root=$2/root

# Join the host's control group, and enter a cgroup namespace that hides all others.
if [ $# = 5 ]; then
	echo 0 >"$5/cgroup.procs"
	exec unshare --cgroup sh "$0" "$name" "$place" "$layers" "$volumes"
fi

mount -t overlay overlay -o "lowerdir=$layers,upperdir=$place/changes,workdir=$place/work" "$root"
mount -t proc proc "$root/proc"
mount --bind "$root/proc/sys" "$root/proc/sys"
mount -o remount,bind,ro "$root/proc/sys"
mount -t sysfs -o ro sysfs "$root/sys"
mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
for device in null zero full random urandom tty; do cp -a "/dev/$device" "$root/dev"; done
mkdir "$root/dev/pts" "$root/dev/shm"
mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
for volume in $volumes; do
	mkdir -p "$root${volume#*:}"
	mount --bind "${volume%%:*}" "$root${volume#*:}"
done
echo "$name" >"$root/etc/hostname"
cp "$place/hosts" "$root/etc/hosts"
: >"$root/${mark:?}"

cd "$root"
pivot_root . mnt
# Drop the capabilities that would affect the real machine, such as setting the clock.
exec setpriv --bounding-set -sys_module,-sys_time,-sys_rawio,-syslog env -i container=pg_quorum \
	PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin chroot . sh -c 'umount -l /mnt; exec /lib/systemd/systemd'
