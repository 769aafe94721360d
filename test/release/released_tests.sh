#!/bin/sh
# released_tests.sh
#	  Runs the server tests of an earlier release, unchanged, against the installed build: make released-tests.
#
# The programs and their harness come from that release.  The files of the product that they read are today's.
#
# usage, as root: released_tests.sh COMMIT [NUMBER ...]
set -eu
cd "$(dirname "$0")/../.."

tree=build/released-tests
rm -rf $tree
mkdir -p $tree
git archive "$1" test sql expected | tar -x -C $tree
tar -c --exclude='*.[od]' --ignore-failed-read Makefile control docs src build/drill/writer build/next/pg_quorum.so \
	"build/released/$1" build/older | tar -x -C $tree
shift

# shellcheck disable=SC2046
[ $# -gt 0 ] || set -- $(printf '%s\n' $tree/test/t/*.pl | sed 's|.*/||; s|_.*||')

# Everything has been built and installed already.
MAKE=true perl $tree/test/run.pl "$@"
