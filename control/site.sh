#!/bin/sh
# site.sh
#	Builds the manual as a static site with mkdocs, in strict mode: a broken link or a missing page fails the build.
#
# README.md becomes the home page.  The navigation is generated from its table of pages and from the list in
# docs/internals/README.md, so a new page is registered in one place only.
#
# usage: site.sh [DIRECTORY]		default: build/site
set -eu
cd "$(dirname "$0")/.."
site=$(realpath -m "${1:-build/site}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp -R docs "$work/docs"
cp control/site.css "$work/docs"
cp LICENSE "$work/docs/LICENSE.txt"
sed -e 's,](docs/,](,g' -e 's,](LICENSE),](LICENSE.txt),' README.md >"$work/docs/index.md"
sed -i 's,](\.\./README\.md,](index.md,g' "$work"/docs/*.md
sed -i 's,](\.\./\.\./README\.md,](../index.md,g' "$work"/docs/internals/*.md

{
	cat control/mkdocs.yml
	printf 'nav:\n  - Home: index.md\n'
	perl -ne '
		next if !(/^## Documentation/ .. eof) || !/^\| ([^|]+) \|.*\]\(/;
		print "  - \"$1\":\n";
		print "      - \"$1\": $2\n" while /\[([^]]+)\]\(docs\/([^)#]+)\)/g' README.md
	printf '  - Internals:\n      - internals/README.md\n'
	grep -oE '\]\([a-z-]+\.md\)' docs/internals/README.md | tr -d ']()' | awk '!seen[$0]++ { print "      - internals/" $0 }'
} >"$work/mkdocs.yml"

mkdocs build --strict --config-file "$work/mkdocs.yml" --site-dir "$site" >"$work/log" 2>&1 || { cat "$work/log"; exit 1; }
# mkdocs 1.4 only mentions a page that the navigation lacks.
! sed -n '/not included in the "nav"/,/^[A-Z]/p' "$work/log" | grep . || exit 1
echo "The manual is in $site/index.html.  Its search needs a web server, for example:"
echo "  python3 -m http.server --bind 127.0.0.1 --directory $site"
