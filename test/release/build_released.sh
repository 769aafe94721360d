#!/bin/sh
# build_released.sh
#	  Builds one file of an earlier release from the git history, into build/released/COMMIT: make released.
#
# A release never changes, so root keeps the result outside the checkout, for each compiler and PostgreSQL installation.
#
# usage: MAKE=make CC=gcc PG_CONFIG=pg_config build_released.sh COMMIT pg_quorum.so|build/bin/PROGRAM
set -eu
cd "$(dirname "$0")/../.."

commit=$1 target=$2
tree=build/release/$commit
result=build/released/$commit
key=$({ echo "$CC"; $CC --version; "$PG_CONFIG"; cat test/release/build_released.sh test/release/released.h; } | sha256sum)
cached=/var/cache/pg_quorum-released/${key%% *}/$commit/${target##*/}

# The server headers take half of the compile time, so they are precompiled.  The releases before 2.0 are not C23.
build()
{
	mkdir "$tree/compiled"
	echo '#include_next "postgres.h"' >"$tree/compiled/postgres.h"
	cp test/release/released.h "$tree/released.c"
	$MAKE -s -C "$tree" COPT="-std=gnu17 -O0 -g0 -x c-header" WERROR= released.o
	mv "$tree/released.o" "$tree/compiled/postgres.h.gch"
	$MAKE -s -C "$tree" COPT="-std=gnu17 -O0 -g0 -Icompiled" WERROR= "$target"
}

# The rename keeps a concurrent run from reading a partial file.
store()
{
	mkdir -p "${cached%/*}" && cp "$tree/$target" "$cached.$$" && mv "$cached.$$" "$cached"
}

rm -rf "$tree"
mkdir -p "$tree" "$result"
git cat-file -e "$commit^{commit}" 2>/dev/null || { echo "the history does not have $commit"; exit 0; }
git archive "$commit" Makefile control docs/command.md src test/fuzz/rules.mk | tar -x -C "$tree"
cp "$tree"/control/pg_quorum* "$result"
if [ -d "$tree/control/update" ]; then
	$MAKE -s -C "$tree" sql-scripts
	cp "$tree"/build/*.sql "$result"
fi
if [ -e "$cached" ]; then
	cp "$cached" "$result"
else
	build
	cp "$tree/$target" "$result"
	store 2>/dev/null || true
fi
