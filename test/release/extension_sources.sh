#!/bin/sh
# extension_sources.sh
#	Installs PostGIS, pg_cron, PL/Perl and pgvector for the system's PostgreSQL, and unpacks Debian's source packages
#	for the regression tests that 546_extension_suites.pl runs.  pgvector is built, because Debian has it only since 13.
#
# usage, as root: [PG_CONFIG=program] test/release/extension_sources.sh
set -eu

pg_config=${PG_CONFIG:-$("$(dirname "$0")/../../control/find_pg_config.sh")}
release=$("$pg_config" --version | sed 's/^PostgreSQL \([0-9]*\).*/\1/')
root=/var/cache/pg_quorum-extensions/$release
packages="postgresql-$release-postgis-3 postgresql-$release-postgis-3-scripts postgresql-$release-cron postgresql-plperl-$release postgis"
unset MAKEFLAGS MAKELEVEL

private_apt()
{
	apt-get -qq -o Dir::Etc::SourceList="$root/sources.list" -o Dir::Etc::SourceParts=/nonexistent -o Dir::State::Lists="$root/lists" \
		-o Dir::Cache="$root" -o APT::Sandbox::User=root "$@"
}

# unpack <directory> <source package>
unpack()
{
	rm -rf "${root:?}/$1" "$root"/*.orig.tar.*
	mkdir "$root/$1"
	(cd "$root" && private_apt --download-only --only-source source "$2")
	tar -xf "$(find "$root" -maxdepth 1 -name '*.orig.tar.*' ! -name '*.asc')" --strip-components 1 --no-same-owner -C "$root/$1"
}

source_of() { dpkg-query -W -f '${source:Package}=${source:Version}' "$1"; }

# shellcheck disable=SC2086
DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends $packages >/dev/null
mkdir -p "$root/lists/partial" "$root/archives/partial"
# shellcheck disable=SC2016
{
	apt-get indextargets --format 'deb-src $(REPO_URI) $(RELEASE) main' 'Created-By: Packages' 'Origin: Debian'
	apt-get indextargets --format 'deb-src $(REPO_URI) trixie main' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian'
} | sort -u >"$root/sources.list"
private_apt update
unpack postgis "$(source_of "postgresql-$release-postgis-3")"
mkdir -p "$root/postgis/loader"
ln -sf /usr/bin/shp2pgsql /usr/bin/pgsql2shp "$root/postgis/loader" # run_test.pl requires them
unpack pg_cron "$(source_of "postgresql-$release-cron")"
unpack postgresql "$(source_of "postgresql-plperl-$release")"
unpack pgvector pgvector
make -s -C "$root/pgvector" PG_CONFIG="$pg_config" with_llvm=no install
