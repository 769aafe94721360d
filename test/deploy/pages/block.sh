#!/bin/sh
# block.sh
#	Prints the command blocks of a page that contain a text, so that a test runs what the manual shows.
#
# usage: block.sh PAGE 'TEXT' [LANGUAGE]	for example: block.sh ansible.md 'ansible-playbook'
# The indentation of a block is removed, and continued lines are joined.  If no block matches, the output is a command
# that fails, because most callers pass it to a shell.
page=docs/$1
[ "$1" != README.md ] || page=$1
awk -v text="$2" -v language="${3:-(sh)?}" '
	/^ *```/ {
		if (fence ~ "```" language "$" && index(lines, text)) { gsub(/\\\n */, "", lines); printf "%s", lines; found = 1 }
		fence = fence == "" ? $0 : ""
		lines = ""
		next
	}
	{ lines = lines substr($0, index(fence, "`")) "\n" }
	END { exit !found }' "$(dirname "$0")/../../../$page" && exit
echo "$page has no block with \"$2\"" >&2
echo 'exit 1'
exit 1
