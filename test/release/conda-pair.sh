#!/bin/sh
# conda-pair.sh
#	Installs one or two releases of PostgreSQL from conda-forge, and tests with them.
#
# The releases are mounted at Debian's paths, in a mount namespace that only this script and its tests share.
#
# usage, as root, in a private mount namespace: conda-pair.sh make|test DIRECTORY OLDER NEWER ["TESTS"]
#	DIRECTORY has the sources in "build", and keeps the releases.  OLDER and NEWER may be the same.
set -eu

task=$1 directory=$2 older=$3 newer=$4
places=/usr/lib/postgresql
test_modules=$(dirname "$("${PG_CONFIG:-pg_config}" --pgxs)")/../test/perl

# Install a release, and add the Perl test modules, which conda-forge omits.  Its build also refers to a header and a
# warning option that the host's compiler lacks.
install_release()
{
	micromamba create -y -q -p "$1" -c conda-forge "postgresql=$2"
	cp -a "$directory/perl" "$1/lib/pgxs/src/test/"
	echo '#include <locale.h>' >"$1/include/xlocale.h"
	sed -i 's/ -Wmissing-variable-declarations//' "$1/lib/pgxs/src/Makefile.global"
}

releases=$older
[ "$newer" = "$older" ] || releases="$older $newer"
mkdir -p "$places" "$directory/$older" "$directory/$newer"
[ "$task" = test ] || cp -a "$test_modules" "$directory/perl"
mount -t tmpfs -o mode=755 tmpfs "$places"
for release in $releases; do
	mkdir "$places/$release"
	mount --bind "$directory/$release" "$places/$release"
	[ "$task" = test ] || install_release "$places/$release" "$release"
done
[ "$task" = test ] || exit 0

ip link set lo up
# pgBackRest rejects releases that are newer than itself.  Hide the host's, so that its tests are skipped.
if pgbackrest=$(command -v pgbackrest); then mount --bind /dev/null "$pgbackrest"; fi
PATH=/usr/lib/ccache:$PATH
unset MAKEFLAGS
# Install pg_quorum for the newer release from a copy of the sources.  The tests build it for the older release.
if [ "$newer" != "$older" ]; then
	cp -a "$directory/build" "$directory/build-newer"
	make -s -C "$directory/build-newer" -j2 CC=gcc WERROR=1 PG_CONFIG="$places/$newer/bin/pg_config" install
fi
cd "$directory/build"
export PG_CONFIG="$places/$older/bin/pg_config"
"$PG_CONFIG" --version
make --no-print-directory test-run EXTENDED=1 CC=gcc ONLY="$5"
