#!/bin/sh
# older.sh
#	  Fetches an older minor release of the PostgreSQL that pg_config names, for the test of an upgrade.
#
# The Debian package is unpacked into DIRECTORY/bin, lib and share, and is not installed.  If Debian's archive has no
# older version, DIRECTORY stays empty.
#
# usage: older.sh DIRECTORY
set -eu

directory=$1
now=$("${PG_CONFIG:-pg_config}" --version | sed -n 's/.*(Debian \(.*\))$/\1/p')
major=$("${PG_CONFIG:-pg_config}" --version | sed 's/^PostgreSQL \([0-9]*\).*/\1/')
package=postgresql-$major

say() { echo "older: $*"; }

mkdir -p "$directory"
[ -z "$(ls "$directory")" ] || exit 0
[ -n "$now" ] && command -v apt-get >/dev/null || { say 'this PostgreSQL is not that of Debian'; exit 0; }
version=
for candidate in $(apt-cache madison "$package" | awk '{ print $3 }' | sort -Vru); do
	! dpkg --compare-versions "$candidate" lt "$now" || { version=$candidate; break; }
done
[ -n "$version" ] || { say "the archive has nothing older than $now"; exit 0; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
(cd "$work" && apt-get -qq -o APT::Sandbox::User=root download "$package=$version") || { say "$package $version cannot be fetched"; exit 0; }
dpkg-deb -x "$work"/*.deb "$work/files"
mv "$work/files/usr/lib/postgresql/$major/bin" "$work/files/usr/lib/postgresql/$major/lib" "$directory"
mv "$work/files/usr/share/postgresql/$major" "$directory/share"
say "$package $version"
