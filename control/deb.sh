#!/bin/sh
# deb.sh
#	Builds the Debian source and binary packages in build/deb, for the PostgreSQL that PG_CONFIG names: make deb.
set -eu
cd "$(dirname "$0")/.."

fail() { echo "deb: $*" >&2; exit 1; }

pg_config=${PG_CONFIG:-pg_config}
bindir=$("$pg_config" --bindir) || fail "PG_CONFIG=$pg_config does not run"
release=${bindir#/usr/lib/postgresql/}
release=${release%/bin}
case $release in
	*[!0-9]* | '') fail "PG_CONFIG names a PostgreSQL in $bindir, which is no package of Debian's" ;;
esac

out=$PWD/build/deb/$release
tree=$out/pg-quorum
rm -rf "$out"
mkdir -p "$tree"
control/sources.sh | tar -cT - | tar -x -C "$tree"
version=$(dpkg-parsechangelog -l control/debian/changelog -S Version)
tar -C "$out" -czf "$out/pg-quorum_${version%-*}.orig.tar.gz" pg-quorum
cp -R control/debian "$tree/debian"
find "$tree/debian" -type f -exec sed -i "s/PGVERSION/$release/g" {} +
# Older minor releases can lose acknowledged commits: docs/configuration.md.
case $release in 15) minimum=15.14 ;; 16) minimum=16.10 ;; 17) minimum=17.6 ;; *) minimum=$release~ ;; esac
sed -i "s/MINIMUM/$minimum/; s/MAINTAINER/${DEBFULLNAME:-The pg_quorum developers} <${DEBEMAIL:-pg_quorum@example.org}>/" "$tree/debian/control"
for file in "$tree"/debian/*PGVERSION*; do mv "$file" "$tree/debian/postgresql-$release-${file##*PGVERSION-}"; done

# What this make was told is not for that of the package.
unset MAKEFLAGS MFLAGS MAKELEVEL MAKEOVERRIDES
log=$out/build.log
(cd "$out" && dpkg-source --build pg-quorum && cd "$tree" && dpkg-buildpackage -b -us -uc -Jauto) >"$log" 2>&1 || { tail -40 "$log"; fail "see $log"; }
rm -rf "$tree"
for file in "$out"/*.deb; do echo "${file#"$PWD"/}"; done
