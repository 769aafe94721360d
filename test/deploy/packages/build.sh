#!/bin/sh
# build.sh
#	Builds the packages and source archives from a clone as an unprivileged user, and then builds from an
#	archive without git.

check() { echo "== $1"; }
run() { su builder -s /bin/sh -c "set -eu; cd; export PATH=$PATH CCACHE_DIR=$CCACHE_DIR CCACHE_UMASK=000 CCACHE_NOHASHDIR=1; $1"; }

rm -rf /home/builder/*
git config --system safe.directory '*'
check 'packages, from a clone'
make_deb=$(/sources/test/deploy/pages/block.sh packages.md 'make deb' | grep -v '^sudo ')
run "git clone -q file:///built/sources.git clone && cd clone && $make_deb"
run 'cd clone && cp build/deb/*/*.deb build/deb/*/*.changes build/deb/*/*.buildinfo /built'
run 'cd clone && test -z "$(git status --porcelain)"'
[ "${1:-}" != packages ] || exit 0

check 'lintian has nothing to say'
run 'lintian --no-cfg --fail-on error,warning --display-info /built/*.changes'

check 'the same commit gives the same archives'
run 'cd clone && make -s dist && git clone -q . ../second && umask 077 && TZ=Asia/Tokyo make -s -C ../second dist'
run 'for file in clone/build/dist/*; do cmp "$file" "second/build/dist/${file##*/}"; done'

check 'the archive builds without git, and with a pg_config whose path has a blank'
run 'tar -xf clone/build/dist/*.tar.gz && cd pg_quorum-* && test -f META.json && test ! -e .git
	mkdir "../my programs" && ln -s "$(pg_config --bindir)/pg_config" "../my programs"
	make -s -j"$(nproc)" all PG_CONFIG="$HOME/my programs/pg_config" && make -s install DESTDIR="$HOME/installed" PG_CONFIG="$HOME/my programs/pg_config"
	test -x "$HOME/installed$(pg_config --bindir)/pg_quorum"'
