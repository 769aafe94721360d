#!/bin/sh
# version.sh
#	Copies default_version from pg_quorum.control into the files that cannot read it: make version.
#
# usage: version.sh [--check]		--check only prints the files that are out of date
set -eu
cd "$(dirname "$0")/.."

fail() { echo "version: $*" >&2; exit 2; }

mode=$*
[ -z "$mode" ] || [ "$mode" = --check ] || fail 'usage: version.sh [--check]'
version=$(sed -nE "s/^default_version = '([0-9]+\.[0-9]+)'$/\1/p" control/pg_quorum.control)
[ -n "$version" ] || fail 'default_version in control/pg_quorum.control must have the form MAJOR.MINOR'
status=0

# update BEFORE AFTER FILE...: replace each version number that stands between the two regular expressions.
update()
{
	pattern="($1)[0-9]+\.[0-9]+($2)"
	edit="s/$pattern/\1$version\2/g"
	shift 2
	for file; do
		grep -qE "$pattern" "$file" || fail "found no version number in $file"
		if sed -E "$edit" "$file" | cmp -s - "$file"; then
			continue
		elif [ "$mode" = --check ]; then
			echo "$file does not have version $version; run \"make version\""
			status=1
		else
			sed -i -E "$edit" "$file"
		fi
	done
}

update '[^0-9]' '-pg[0-9]' control/container/Dockerfile control/container/compose.yaml control/helm/pg-quorum/values.yaml \
	docs/containers.md docs/kubernetes.md test/deploy/kubernetes.sh test/deploy/lab.sh test/deploy/lab_common.sh
update '^version: |^appVersion: "' '[."]' control/helm/pg-quorum/Chart.yaml
update '^Version: +' '\.' control/rpm/pg_quorum.spec
update '^ ' ' +[|] f$' expected/01_surface.out
exit $status
