#!/bin/sh
# two-releases.sh
#	  Combines two root file systems into one that has both of their PostgreSQL releases.
#
# NEW_ROOT is a copy of NEWER_ROOT, plus the older release and the shared libraries that it needs.  The two source
# directories are not changed.
#
# usage, as root: two-releases.sh OLDER_RELEASE OLDER_ROOT NEWER_ROOT NEW_ROOT
set -eu

release=$1 older=$2 newer=$3 root=$4
libraries=usr/local/lib/pg$release

rm -rf "$root"
mkdir -p "$root"
tar -C "$newer" --one-file-system --exclude=./build --exclude=./complete --exclude=./proc/* --exclude=./dev/* -cf - . | tar -C "$root" -xpf -
tar -C "$older" -cf - "usr/lib/postgresql/$release" "usr/share/postgresql/$release" "usr/include/postgresql/$release" | tar -C "$root" -xpf -
# All releases install libpq's headers at one path.  A build for the older release mounts this copy there.
cp -a "$older/usr/include/postgresql" "$root/usr/include/postgresql-$release"

missing()
{
	# shellcheck disable=SC2016
	chroot "$root" sh -c 'find "$@" -type f \( -name "*.so*" -o -perm -100 \) -exec ldd {} + 2>/dev/null' sh \
		"/usr/lib/postgresql/$release" "/$libraries" | awk '/not found/ { print $1 }' | sort -u
}

# Repeat until no library is missing, because a copied library may depend on others.
mkdir -p "$root/$libraries"
echo "/$libraries" >"$root/etc/ld.so.conf.d/pg$release.conf"
while names=$(missing) && [ -n "$names" ]; do
	for name in $names; do
		file=$(find "$older/usr/lib" "$older/lib/" -name "$name" 2>/dev/null | head -1)
		[ -n "$file" ] || { echo "two-releases: $name is not in $older" >&2; exit 1; }
		cp -L "$file" "$root/$libraries/$name"
	done
	chroot "$root" ldconfig
done
touch "$root/complete"
