#!/bin/sh
# lint.sh
#	  Runs clang-tidy, perlcritic, perltidy and shellcheck on the files that were added after release 1.0.
#
# test/release-1.0-files lists the exempt files.  .clang-tidy, .perlcriticrc and .perltidyrc select the checks.
# Prints TAP, with one test for each file.
#
# usage: lint.sh [FILE …]     checks only these files, even if they are exempt
set -u
cd "$(dirname "$0")/../.." || exit 1
LC_ALL=C
export LC_ALL

# The static analyzer is faster if its heap stays allocated and uses huge pages.
malloc_options=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864

perltidy_version=20220613

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' INT TERM HUP

no_list() { echo "1..0 # SKIP $*"; exit 0; }

# Lists every file of the worktree, committed or not, except those of release 1.0.
new_files()
{
	git rev-parse --git-dir >/dev/null 2>&1 || no_list "this is no clone that git can read, so new files are not known"
	git ls-files --cached --others --exclude-standard | grep -vxFf test/release-1.0-files >"$work/new"
}

# The language of a file, by its name or by its first line.
language()
{
	case ${1##*/} in
		*.c) echo c ;;
		*.pl | *.pm) echo perl ;;
		*.sh | *.bash) echo shell ;;
		*.*[a-z]) ;;
		*) case $(head -c 100 "$1" | tr -d '\0' | head -1) in
				'#!'*perl*) echo perl ;;
				'#!'*sh | '#!'*sh' '*) echo shell ;;
			esac ;;
	esac
}

# Run clang-tidy with the macros and include paths from the compiler arguments in $1.  max-nodes limits the paths that
# the analyzer explores in each function, which halves its CPU time.
check_c()
{
	words=$1
	shift
	files=$(printf "'%s' " "$@")
	eval "set -- $words"
	left=$#
	while [ "$left" -gt 0 ]; do
		word=$1
		shift
		left=$((left - 1))
		case $word in
			-D_FORTIFY_SOURCE*) ;;
			-std=*23) set -- "$@" "${word%23}2x" ;; # the name that every clang-tidy knows
			-D?* | -I?* | -std=* | -ffreestanding) set -- "$@" "$word" ;;
			-isystem | -idirafter | -include)
				set -- "$@" "$word" "$1"
				shift
				left=$((left - 1)) ;;
		esac
	done
	eval "GLIBC_TUNABLES=$malloc_options clang-tidy --quiet --warnings-as-errors='*' --header-filter=\"\$headers\" $files" -- '"$@"' \
		-Xclang -analyzer-config -Xclang max-nodes=50000
}

# List the files whose format is not checked.  perltidy is slow, so these are the files that have not changed since the
# last commit in .git-blame-ignore-revs, which formatted all of them.  Each version of perltidy formats differently, so
# with another version it is all files.
list_unchecked_formats()
{
	commit=$(grep -s '^[0-9a-f]' .git-blame-ignore-revs | tail -1)
	if ! perltidy --version | grep -q "v$perltidy_version"; then
		echo "# the format of Perl files is not checked: that needs perltidy $perltidy_version" >&2
		cat "$work/new"
	elif git diff --quiet "${commit:-none}" -- .perltidyrc 2>/dev/null; then
		git diff --name-only "$commit" >"$work/changed"
		git ls-tree -r --name-only "$commit" | grep -vxFf "$work/changed"
	fi
}

check_perl()
{
	perlcritic --profile .perlcriticrc --quiet --verbose '%f:%l: %m (%p)\n' "$@" || return 1
	for source; do
		grep -qxF "$source" "$work/unchecked" || perltidy --profile=.perltidyrc -st "$source" | cmp -s - "$source" ||
			{ echo "$source: not formatted; run perltidy -b -bext=/ --converge $source"; return 1; }
	done
}

# check LANGUAGE "COMPILER ARGUMENTS" FILE …
check()
{
	language=$1
	words=$2
	shift 2
	case $language in
		c) check_c "$words" "$@" ;;
		none) echo "no command of make compiles it"; return 1 ;;
		perl) check_perl "$@" ;;
		shell) shellcheck --severity=warning --format=gcc "$@" ;;
	esac
}

if [ $# -gt 0 ]; then printf '%s\n' "$@" >"$work/new"; else new_files; fi
headers=$(grep '\.h$' "$work/new" | sed 's/\./\\./g' | paste -sd '|' -)
headers="(^|/)(${headers:-none})\$"
while read -r file; do
	[ ! -f "$file" ] || echo "$(language "$file") $file"
done <"$work/new" | grep '^[a-z]' >"$work/files"
list_unchecked_formats >"$work/unchecked"
if grep -q '^c ' "$work/files"; then
	"${MAKE:-make}" -nB --no-print-directory all core next unit-build sim-build pairs-build scenarios-build model-build writer fuzz-build \
		build/drill/lease_check.so build/recipes/recipe.o >"$work/commands" || { echo "Bail out! make does not say how it compiles"; exit 1; }
else
	: >"$work/commands"
fi

# Starting a linter is slow, so group the files into batches of ten.  Each output line has the form "language|compiler
# arguments|file …".
awk '
	FILENAME ~ /files$/ { file[++count] = $2; language[$2] = $1; next }
	{
		words = ""; found = 0; split("", named)
		for (i = 2; i <= NF; i++)
			if ($i == "-o") { found = 1; i++ }
			else if ($i in language) named[$i] = 1
			else if ($i !~ /\.[cdo]$/) words = words " " $i
		if (found) for (name in named) if (!(name in compiled)) compiled[name] = words
	}
	END {
		for (i = 1; i <= count; i++) {
			name = file[i]
			key = language[name] == "c" && !(name in compiled) ? "none|" : language[name] "|" compiled[name]
			if (size[key]++ % 10 == 0) { batch[key] = ++batches; line[batches] = key "|" }
			line[batch[key]] = line[batch[key]] " " name
		}
		for (i = 1; i <= batches; i++) print line[i]
	}' "$work/files" "$work/commands" >"$work/batches"

# Check a batch.  If it has findings, check each file alone to attribute them.
check_each()
{
	language=$1
	words=$2
	shift 2
	if check "$language" "$words" "$@" >"$said" 2>&1; then
		printf 'ok - %s\n' "$@"
	elif [ $# = 1 ]; then
		echo "not ok - $1"
		sed 's/^/#   /' "$said"
	else
		for file; do check_each "$language" "$words" "$file"; done
	fi
}

# One worker runs on each core, and claims the next batch with mkdir.  Each batch has its own result file, so that the
# output is not interleaved.
check_rest()
{
	number=0
	while IFS='|' read -r language words files; do
		number=$((number + 1))
		mkdir "$work/taken.$number" 2>/dev/null || continue
		said=$work/said.$number
		# shellcheck disable=SC2086
		check_each "$language" "$words" $files </dev/null >"$work/result.$number"
	done <"$work/batches"
}

for _ in $(seq "$(nproc)"); do check_rest & done
wait
count=$(wc -l <"$work/files")
[ "$count" -gt 0 ] || no_list "no file is newer than release 1.0"
for number in $(seq "$(wc -l <"$work/batches")"); do cat "$work/result.$number"; done >"$work/results"

# The findings come last, where they are seen.
grep '^ok' "$work/results"
grep -v '^ok' "$work/results"
echo "1..$count"
! grep -q '^not ok' "$work/results"
