#!/bin/sh
# lint.sh
#	  What clang-tidy, perlcritic and shellcheck find in the files that came after release 1.0.
#
# The files of that release are exempt; test/release-1.0-files lists them.
# .clang-tidy and .perlcriticrc say what is looked for.  Prints TAP: a test for each file.
#
# usage: lint.sh [FILE …]     these files, whatever their age
set -u
cd "$(dirname "$0")/../.." || exit 1
LC_ALL=C
export LC_ALL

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

# clang-tidy sees a file as make has it compiled: with its macros and directories, which are $1.  Without the
# limit its analyzer follows so many ways through each function that half of the processor time goes into the
# last few.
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
			-D?* | -I?* | -std=* | -ffreestanding) set -- "$@" "$word" ;;
			-isystem | -idirafter | -include)
				set -- "$@" "$word" "$1"
				shift
				left=$((left - 1)) ;;
		esac
	done
	eval "clang-tidy --quiet --warnings-as-errors='*' --header-filter=\"\$headers\" $files" -- '"$@"' \
		-Xclang -analyzer-config -Xclang max-nodes=50000
}

# check LANGUAGE "WORDS OF THE COMPILER" FILE …
check()
{
	language=$1
	words=$2
	shift 2
	case $language in
		c) check_c "$words" "$@" ;;
		none) echo "no command of make compiles it"; return 1 ;;
		perl) perlcritic --profile .perlcriticrc --quiet --verbose '%f:%l: %m (%p)\n' "$@" ;;
		shell) shellcheck --severity=warning --format=gcc "$@" ;;
	esac
}

if [ $# -gt 0 ]; then printf '%s\n' "$@" >"$work/new"; else new_files; fi
headers=$(grep '\.h$' "$work/new" | sed 's/\./\\./g' | paste -sd '|' -)
headers="(^|/)(${headers:-none})\$"
while read -r file; do
	[ ! -f "$file" ] || echo "$(language "$file") $file"
done <"$work/new" | grep '^[a-z]' >"$work/files"
if grep -q '^c ' "$work/files"; then
	"${MAKE:-make}" -nB --no-print-directory all core next unit-build sim-build pairs-build cutover-build scenarios-build model-build writer fuzz-build \
		build/drill/lease_check.so build/recipes/recipe.o >"$work/commands" || { echo "Bail out! make does not say how it compiles"; exit 1; }
else
	: >"$work/commands"
fi

# Half of the time for a file goes into the start of its linter, so that one looks at ten: "language|words of the
# compiler|file …".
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

# Where something was found each file is asked for what is its own.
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

# As many at a time as there are cores: each takes the next files that nobody has taken.  What is said
# stays in one piece.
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
