#!/bin/sh
# map.sh
#	Prints the summary from the header comment of each file in src, by folder: "make map [ONLY=src/pg/wal]".
#	A .h file is left out if there is a .c file of the same name.
set -eu
cd "$(dirname "$0")/../.."

folders=${1:-src}
[ -d "$folders" ] || { echo "there is no folder \"$folders\"" >&2; exit 1; }
find "$folders" -name '*.[ch]' | sort | while read -r file; do
	test "${file%.h}" != "$file" && test -e "${file%.h}.c" || echo "$file"
done | xargs awk '
	FNR == 1 { folder = name = FILENAME; sub(/\/[^\/]*$/, "", folder); sub(/.*\//, "", name); head = 1; text = "" }
	FNR == 1 && folder != last { printf "%s%s\n", last == "" ? "" : "\n", folder; last = folder }
	FNR > 2 && head && /^ \*\/?$/ { head = 0; printf "  %-24s%s\n", name, text }
	FNR > 2 && head { sub(/^ \*[ \t]*/, ""); text = text " " $0 }'
