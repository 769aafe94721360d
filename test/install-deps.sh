#!/bin/sh
# install-deps.sh
#	Installs what the build and the tests need on Debian and its relatives: the
#	distribution's own PostgreSQL, a compiler, a few Perl modules.  Asks nothing, does
#	nothing when everything is there, and never makes or starts a database cluster.
set -eu

pg_config=${PG_CONFIG:-$("$(dirname "$0")/../control/find_pg_config.sh")}
packages=

say() { echo "install-deps: $*"; }
fail() { say "$*" >&2; exit 1; }
need() { case " $packages " in *" $1 "*) ;; *) packages="$packages $1" ;; esac; }

# ---- what is missing ----------------------------------------------------------------------

# The PostgreSQL that pg_config names, or else the distribution's.
version=$("$pg_config" --version 2>/dev/null | sed -n 's/^PostgreSQL \([0-9]*\).*/\1/p') || true
pgxs=$("$pg_config" --pgxs 2>/dev/null) || true
bindir=$("$pg_config" --bindir 2>/dev/null) || true
if [ "${version:-15}" -lt 15 ]; then
	[ "$pg_config" = pg_config ] || fail "PG_CONFIG names PostgreSQL $version, but pg_quorum needs 15 or later"
	say "pg_config belongs to PostgreSQL $version, but pg_quorum needs 15 or later"
	version='' bindir=''
fi

have_tool() { command -v "$1" >/dev/null 2>&1; }
have_perl() { perl "-M$1" -e 1 2>/dev/null; }
have_headers() { echo "#include <$1>" | gcc -E - >/dev/null 2>&1; }

have_tool gcc && have_tool nm || need gcc
have_tool gcc && have_headers stdio.h || need libc6-dev
have_tool gcc && have_headers openssl/ssl.h || need libssl-dev
# A PostgreSQL that is yet to be installed is a package, and those are built with zstd.
if [ -z "$version" ] || [ ! -e "$pgxs" ] || "$pg_config" --libs | grep -q -e -lzstd; then
	have_tool gcc && have_headers zstd.h || need libzstd-dev
fi
have_tool perl && have_tool prove && have_perl TAP::Parser && have_perl FindBin && have_perl JSON::PP || need perl
have_tool perl && have_perl IPC::Run || need libipc-run-perl
[ -n "$version" ] && [ -e "$pgxs" ] && [ -e "$("$pg_config" --includedir-server)/postgres.h" ] || need server-dev
[ -n "$version" ] && [ -e "$("$pg_config" --includedir)/libpq-fe.h" ] || need libpq-dev
for program in postgres initdb pg_ctl pg_basebackup pgbench psql; do
	[ -n "$bindir" ] && [ -x "$bindir/$program" ] || need server
done

# A drill that cuts links makes hosts of network namespaces, which only root can.
have_admin_tool() { have_tool "$1" || [ -x "/usr/sbin/$1" ] || [ -x "/sbin/$1" ]; }
case ${FAULT:-}:$(id -u) in
	partition:0 | all:0)
		have_admin_tool nft || need nftables
		have_admin_tool ip || need iproute2 ;;
esac

# The full test suite traces the system calls of the quorum worker.  That check is skipped without strace.
[ "${FAULT:-}:$(id -u)" != all:0 ] || have_tool strace || need strace

# An example of docs/drill.md, which test 525 runs.
[ "${FAULT:-}:$(id -u)" != all:0 ] || have_tool curl || need curl

# Their tests are skipped where they are missing.  The packages of two have a service, which this
# machine must not get, so that the program has a place of its own.
tools=/usr/local/lib/pg_quorum-tools
if [ -n "${BACKUP_TOOLS:-}" ]; then
	have_tool pgbackrest || need pgbackrest
	have_tool barman || need barman
	have_admin_tool haproxy || need haproxy
	have_admin_tool arping || need iputils-arping
	if grep -q '^ID=debian' /etc/os-release; then
		have_tool check_patroni || need check-patroni
		[ -x "$tools/vip-manager" ] || need vip-manager2
	fi
fi

# Of docs/clients.md; what npm installs has a place of its own.
node_modules=/usr/local/lib/pg_quorum-drivers
if [ -n "${DRIVERS:-}" ]; then
	# the packages are for the distribution's own, which need not be the first of PATH
	have_python() { /usr/bin/python3 -c "import $1" 2>/dev/null; }
	have_python psycopg || need python3-psycopg
	have_python psycopg2 || need python3-psycopg2
	have_python sqlalchemy || need python3-sqlalchemy
	[ -e /usr/share/java/postgresql.jar ] || need libpostgresql-jdbc-java
	have_tool javac || need default-jdk-headless
	have_admin_tool pgbouncer || need pgbouncer
	have_admin_tool haproxy || need haproxy
	have_admin_tool pgpool || need pgpool2
	[ -z "$version" ] || [ -x "$bindir/pg_repack" ] || need "postgresql-$version-repack"
	have_tool npm || need npm
	have_tool php && php -m | grep -q pdo_pgsql || { need php-cli; need php-pgsql; }
	have_tool ruby && ruby -e 'require "pg"' 2>/dev/null || need ruby-pg
	have_tool go || need golang-go
	# Debian 12 has no later pgx.
	[ -e /usr/share/gocode/src/github.com/jackc/pgx/v4 ] || need golang-github-jackc-pgx-v4-dev
	[ -x /usr/bin/cargo ] || need cargo
	ls -d /usr/share/cargo/registry/tokio-postgres-* >/dev/null 2>&1 || need librust-tokio-postgres-dev
	if [ ! -d "$node_modules/node_modules/postgres" ] && have_tool npm; then
		[ "$(id -u)" = 0 ] || fail "missing: node-postgres; run this with sudo once"
		say "installing pg and postgres for node"
		npm install --silent --no-fund --no-audit --prefix "$node_modules" pg postgres >/dev/null || fail "npm could not install pg"
	fi
fi

# The clients that 526 runs in a sandbox.
if [ -n "${FRAMEWORKS:-}" ]; then
	for module in alembic django dj_database_url psycopg2; do
		/usr/bin/python3 -c "import $module" 2>/dev/null || need "python3-$(echo $module | tr _ -)"
	done
	have_tool ruby && ruby -e 'require "pg"; require "active_record"' 2>/dev/null || { need ruby-pg; need ruby-activerecord; }
	have_tool go || need golang-go
	[ -e /usr/share/gocode/src/github.com/jackc/pgx/v4 ] || need golang-github-jackc-pgx-v4-dev
	[ -e /usr/share/gocode/src/github.com/lib/pq ] || need golang-github-lib-pq-dev
	have_tool npm || need npm
	if [ ! -d "$node_modules/node_modules/knex" ] && have_tool npm; then
		[ "$(id -u)" = 0 ] || fail "missing: Knex; run this with sudo once"
		say "installing pg and knex for node"
		npm install --silent --no-fund --no-audit --prefix "$node_modules" pg knex >/dev/null || fail "npm could not install knex"
	fi
fi

# Whose schemas a major upgrade takes along (354): their servers are of no use here, and stay away.
applications=/usr/local/lib/pg_quorum-applications
if [ -n "${APPLICATIONS:-}" ]; then
	have_tool npm || need npm
	have_tool php && [ "$(php -m | grep -cxE 'pgsql|mbstring|xml|intl')" = 4 ] ||
		{ need php-cli; need php-pgsql; need php-mbstring; need php-xml; need php-intl; }
	if [ ! -d "$applications/mediawiki" ]; then
		[ "$(id -u)" = 0 ] || fail "missing: MediaWiki and Zabbix; run this with sudo once"
		say "installing MediaWiki and Zabbix in $applications"
		mkdir -p "$applications/packages"
		(cd "$applications/packages" && apt-get -qq -o APT::Sandbox::User=root download mediawiki mediawiki-classes zabbix-server-pgsql) || fail "apt-get could not download them"
		for package in "$applications"/packages/*.deb; do dpkg-deb -x "$package" "$applications/packages"; done
		mv "$applications/packages/usr/share/zabbix-server-pgsql" "$applications/zabbix"
		mv "$applications/packages/usr/share/mediawiki" "$applications/mediawiki"
		rm -r "$applications/packages"
	fi
	if [ ! -d "$applications/node_modules/unleash-server" ] && have_tool npm; then
		say "installing unleash-server for node"
		npm install --silent --no-fund --no-audit --prefix "$applications" unleash-server >/dev/null || fail "npm could not install unleash-server"
	fi
fi

if [ -n "${EXTENSIONS:-}" ] && [ -n "$version" ]; then
	for name in cron partman pg-qualstats pg-stat-kcache pg-wait-sampling pgaudit pglogical pgq3 repack set-user; do
		dpkg -s "postgresql-$version-$name" >/dev/null 2>&1 || need "postgresql-$version-$name"
	done
fi

if [ -n "${WAYS:-}" ]; then
	have_admin_tool pgbouncer || need pgbouncer
	have_admin_tool haproxy || need haproxy
fi

if [ -n "${PATRONI:-}" ]; then
	patroni --version 2>/dev/null | grep -q '^patroni [4-9]' || need patroni
	/usr/bin/python3 -c 'import etcd' 2>/dev/null || need python3-etcd
	[ -x /usr/bin/etcd ] || [ -x "$tools/etcd" ] || need etcd-server
	have_tool curl || need curl
fi

[ -z "${VALGRIND:-}" ] || have_tool valgrind || need valgrind

if [ -n "${MONITORING_TOOLS:-}" ]; then
	have_admin_tool haproxy || need haproxy
	have_tool prometheus && have_tool promtool || need prometheus
	[ -x "$tools/prometheus-postgres-exporter" ] || need prometheus-postgres-exporter
	have_tool chromium || need chromium
	have_tool chromedriver || need chromium-driver
fi

[ -z "${SHELLS:-}" ] || have_tool zsh || need zsh

if [ -n "${COVERAGE:-}" ]; then
	have_tool clang || need clang
	have_tool llvm-cov && have_tool llvm-profdata || need llvm
	have_tool clang && ls "$(clang -print-resource-dir)"/lib/*/libclang_rt.profile* >/dev/null 2>&1 || need libclang-rt-dev
fi

if [ -n "${LINT:-}" ]; then
	have_tool clang-tidy || need clang-tidy
	have_tool perlcritic || need libperl-critic-perl
	have_tool perltidy || need perltidy
	have_tool shellcheck || need shellcheck
	have_tool git || need git
fi

if [ -n "${MKDOCS:-}" ]; then
	have_tool mkdocs || need mkdocs
	[ -d /usr/share/mkdocs/themes/material ] || /usr/bin/python3 -c 'import material' 2>/dev/null || need mkdocs-material
	/usr/bin/python3 -c 'import pymdownx' 2>/dev/null || need python3-pymdownx
fi

if [ -n "${PACKAGING:-}" ]; then
	have_tool dh && have_tool po2debconf || need debhelper
	[ -e /usr/share/doc/build-essential ] || need build-essential
fi

[ -n "$packages" ] || exit 0
[ -z "${INSTALL_DEPS_AGAIN:-}" ] || fail "still missing after the installation:$packages"

# ---- how to get it ------------------------------------------------------------------------

[ "$pg_config" = pg_config ] || [ -n "$version" ] || fail "PG_CONFIG=$pg_config does not exist"
case $packages in
	*' server'* | *' libpq-dev'*) needs_postgresql=1 ;;
	*) needs_postgresql= ;;
esac
or_pg_config='If PostgreSQL 15 or later is already installed, set PG_CONFIG=/path/to/pg_config.'

# name_for_other_system <package>: its name for dnf, or a description if there is no dnf.
name_for_other_system()
{
	rpm=postgresql${version:-17}
	case $1 in
		libc6-dev) set -- glibc-devel 'the headers of glibc (musl is not supported)' ;;
		libssl-dev) set -- openssl-devel 'the headers of OpenSSL' ;;
		libzstd-dev) set -- libzstd-devel 'the headers of zstd' ;;
		perl) set -- perl-core 'Perl with its core modules' ;;
		libipc-run-perl) set -- perl-IPC-Run 'the Perl module IPC::Run' ;;
		server) set -- "$rpm-server $rpm-contrib" "PostgreSQL ${version:-15 or later}, with pgbench and the contrib modules" ;;
		server-dev) set -- "$rpm-devel krb5-devel redhat-rpm-config" "PostgreSQL's server headers and PGXS" ;;
		libpq-dev) set -- "$rpm-devel" 'the headers of libpq' ;;
		iproute2) set -- iproute iproute2 ;;
	esac
	if have_tool dnf; then echo "$1" | tr ' ' '\n'; else echo "    ${2:-$1}"; fi
}

if ! have_tool apt-get; then
	exec >&2
	names=$(for package in $packages; do name_for_other_system "$package"; done)
	say 'install the missing packages, and then repeat the command:'
	if have_tool dnf; then
		echo "    sudo dnf install -y $(echo "$names" | sort -u | paste -sd ' ')"
		echo 'On RHEL, first enable CodeReady Builder (crb or powertools on its rebuilds).'
		[ -z "$needs_postgresql" ] || echo 'PostgreSQL is in the PGDG repository: https://www.postgresql.org/download/linux/redhat/'
	else
		echo "$names"
	fi
	[ -z "$needs_postgresql" ] || echo "$or_pg_config"
	exit 1
fi
case $needs_postgresql:$bindir in
	:* | 1: | 1:/usr/lib/postgresql/*) ;;
	*) fail "missing:$packages; PG_CONFIG names a PostgreSQL in $bindir that is no package: complete it yourself" ;;
esac

# Set $version to the release that apt-get would install.  Fail if it is too old, as on Ubuntu 22.04.
choose_version()
{
	[ -n "$version" ] && [ -e "/usr/share/doc/postgresql-client-$version" ] ||
		version=$(apt-cache depends postgresql 2>/dev/null | sed -n 's/.*postgresql-\([0-9][0-9]*\)$/\1/p' | head -1)
	[ -z "$needs_postgresql" ] || [ "${version:-15}" -ge 15 ] ||
		fail "this distribution has only PostgreSQL $version. Install a newer release from the PGDG repository, and then repeat the command:
    sudo apt-get install -y postgresql-common ca-certificates gnupg
    sudo /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh
    sudo apt-get install -y postgresql-17 postgresql-server-dev-17
$or_pg_config"
}

[ "$(id -u)" = 0 ] || { choose_version; fail "missing:$packages; run this with sudo once"; }

export DEBIAN_FRONTEND=noninteractive
quietly() { "$@" >"$log" 2>&1 || { cat "$log" >&2; fail "failed: $*"; }; }
log=$(mktemp)
conf=/etc/postgresql-common/createcluster.conf
saved=
fetched=
restore() { [ -z "$saved" ] || { cat "$saved" >"$conf"; rm -f "$saved"; saved=; }; rm -rf "$log" "$fetched"; }
trap restore EXIT
trap 'exit 1' INT TERM HUP

quietly apt-get update
choose_version
[ -n "$version" ] || fail "no package postgresql is known to apt-get"
list=
for package in $packages; do
	case $package in
		server) list="$list postgresql-$version" ;;
		server-dev) list="$list postgresql-server-dev-$version" ;;
		*) list="$list $package" ;;
	esac
done
say "installing$list"

# Debian has these since 13.  They need nothing there that an older one lacks.
download()
{
	if [ -z "$fetched" ]; then
		fetched=$(mktemp -d)
		chmod 755 "$fetched"
		mkdir -p "$fetched/lists/partial" "$fetched/cache/archives/partial"
		# shellcheck disable=SC2016
		mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | head -1)
		echo "deb $mirror trixie main" >"$fetched/sources.list"
		download_step update
	fi
	download_step download "$1"
}
download_step()
{
	(cd "$fetched" && quietly apt-get -o Dir::Etc::SourceList="$fetched/sources.list" -o Dir::Etc::SourceParts=/nonexistent \
		-o Dir::State::Lists="$fetched/lists" -o Dir::Cache="$fetched/cache" "$@")
}

case $list in *" vip-manager2"*)
	list=$(echo "$list" | sed 's/ vip-manager2//')
	download vip-manager2
	mkdir -p "$tools"
	dpkg-deb --fsys-tarfile "$fetched"/vip-manager2_*.deb | tar -xO ./usr/bin/vip-manager >"$fetched/vip-manager"
	install "$fetched/vip-manager" "$tools" ;;
esac
case $list in *" prometheus-postgres-exporter"*)
	list=$(echo "$list" | sed 's/ prometheus-postgres-exporter//')
	download prometheus-postgres-exporter
	mkdir -p "$tools"
	dpkg-deb --fsys-tarfile "$fetched"/prometheus-postgres-exporter_*.deb | tar -xO ./usr/bin/prometheus-postgres-exporter >"$fetched/exporter"
	install "$fetched/exporter" "$tools/prometheus-postgres-exporter" ;;
esac
case $list in *" etcd-server"*)
	list=$(echo "$list" | sed 's/ etcd-server//')
	download etcd-server
	mkdir -p "$tools"
	dpkg-deb --fsys-tarfile "$fetched"/etcd-server_*.deb | tar -xO ./usr/bin/etcd >"$fetched/etcd"
	install "$fetched/etcd" "$tools" ;;
esac
case $list in *" patroni"*)
	if ! apt-cache show patroni 2>/dev/null | grep -q '^Version: [4-9]'; then
		download patroni
		download python3-ydiff
		list="$(echo "$list" | sed 's/ patroni//') $(echo "$fetched"/patroni_*.deb "$fetched"/python3-ydiff_*.deb)"
	fi ;;
esac
case $list in *" check-patroni"*)
	if ! apt-cache show check-patroni >/dev/null 2>&1; then
		list=$(echo "$list" | sed 's/ check-patroni/ python3-attr python3-click python3-nagiosplugin python3-requests/')
		download check-patroni
		list="$list $(echo "$fetched"/check-patroni_*.deb)"
	fi ;;
esac

# A package postgresql-NN makes and starts a cluster "main" unless told not to beforehand.
case $list in *" postgresql-$version"*)
	quietly apt-get -o DPkg::Lock::Timeout=600 install -y --no-install-recommends postgresql-common
	saved=$(mktemp)
	cat "$conf" >"$saved"
	echo 'create_main_cluster = off' >>"$conf" ;;
esac
# shellcheck disable=SC2086
quietly apt-get -o DPkg::Lock::Timeout=600 install -y --no-install-recommends $list
say "done"
restore
[ "$pg_config" != pg_config ] || unset PG_CONFIG
INSTALL_DEPS_AGAIN=1 exec "$0"
