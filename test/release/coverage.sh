#!/bin/sh
# coverage.sh
#	  Measure which lines of src the server tests run.  This is no gate: a failed test does not fail the script.
#
# usage: coverage.sh [NAME...]    "sql" or numbers of programs in test/t; by default, all that CI runs
#
# The instrumented build and its PostgreSQL are copies in build/coverage.  Tests kill servers with SIGKILL, so we use
# clang's continuous mode, which keeps the counters in mapped files.
set -eu
cd "$(dirname "$0")/../.."
work=$PWD/build/coverage
source=$work/source

# report <directory of the build> <directory of the counters>
report()
{
	llvm-profdata merge -o "$work/counters.profdata" "$2"/*.profraw
	set -- -instr-profile="$work/counters.profdata" "$1/pg_quorum.so" -object "$1/build/bin/pg_quorum" \
		-object "$1/build/bin/pg_quorum_witness" "$1/src"
	llvm-cov show -format=html -output-dir="$work/html" "$@"
	llvm-cov export -format=lcov "$@" >"$work/lcov.info"
	printf '%-28s %7s %7s %9s %18s\n' folder lines run branches 'functions not run'
	awk -F: '
		$1 == "SF" { folder = $2; sub(/.*\/src\//, "", folder); sub(/\/[^\/]*$/, "", folder); folders[folder]; folders["(all)"] }
		$1 ~ /^(L|BR|FN)[FH]$/ { n[folder, $1] += $2; n["(all)", $1] += $2 }
		function percent(f, kind) { return n[f, kind "F"] ? 100 * n[f, kind "H"] / n[f, kind "F"] : 100 }
		END {
			for (f in folders)
				printf "%-28s %7d %6.1f%% %8.1f%% %18d\n", f, n[f, "LF"], percent(f, "L"), percent(f, "BR"), n[f, "FNF"] - n[f, "FNH"]
		}' "$work/lcov.info" | LC_ALL=C sort
	echo "The report is $work/html/index.html"
}

# The servers run as another user, who may be unable to enter the source tree.
counters=$(mktemp -d /tmp/pg_quorum-coverage.XXXXXX)
trap 'rm -rf "$counters"' EXIT
trap 'exit 130' INT TERM HUP
chmod 777 "$counters"
export LLVM_PROFILE_FILE="$counters/%m%c.profraw"

mkdir -p "$source"
control/sources.sh | tar -cT - | tar -x -C "$source"
make --no-print-directory -C "$source" apart CC=clang WERROR= \
	COPT='-O0 -g1 -w -Qunused-arguments -fprofile-instr-generate -fcoverage-mapping -mllvm -runtime-counter-relocation'

# Programs that load the libraries of other releases need the system's installation.
# shellcheck disable=SC2046
[ $# -gt 0 ] || set -- sql $(cd test/t && grep -LE 'QuorumUpgrade|build/(next|released|older)' [0-9]*.pl |
	sed 's/\.pl$//' | grep -vxFf long | sed 's/_.*//')
perl "$source/test/run.pl" --root build/drill/pg "$@" || true
report "$source" "$counters"
