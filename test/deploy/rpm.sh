#!/bin/sh
# rpm.sh
#	Builds the RPMs from the archive of "make dist", runs rpmlint, and installs and removes them: make rpm-test.
#
# test/deploy/packages.sh runs it on Debian, against Debian's PostgreSQL.  It therefore checks the build, the file lists
# and the scriptlets, but neither the dependencies nor SELinux.

say() { echo "== $1"; }
as_builder() { su builder -s /bin/sh -c "set -eu; cd; export PATH=$PATH CCACHE_DIR=$CCACHE_DIR CCACHE_UMASK=000 CCACHE_NOHASHDIR=1; $1"; }
bindir=$(pg_config --bindir)
release=$(basename "${bindir%/bin}")
rpms=/home/builder/rpmbuild/RPMS

say 'the packages build from the archive'
git config --system safe.directory '*'
rm -rf /home/builder/* /srv/pg
as_builder "git clone -q file:///built/sources.git clone && make -s -C clone dist
	rpmbuild -tb --nodeps --define 'pgmajorversion $release' --define 'pg_config $bindir/pg_config' clone/build/dist/*.tar.gz"

say 'rpmlint finds nothing'
rpmlint --strict --rpmlintrc /sources/test/deploy/rpm.rpmlintrc /home/builder/clone/control/rpm/pg_quorum.spec "$rpms"/*/*.rpm

say 'the installed command finds the programs of PostgreSQL, and the extension loads'
rpm --install --replacepkgs --replacefiles --nodeps --force-debian "$rpms"/*/*.rpm
install -d -o postgres /srv/pg
/usr/bin/pg_quorum init --initdb -D /srv/pg --name=alpha --address=127.0.0.1 --token-file=/root/token
/usr/bin/pg_quorum psql -D /srv/pg -XAtc 'SELECT role FROM quorum.status' | grep -x leader
su postgres -c "$bindir/pg_ctl -D /srv/pg stop"

say 'the unit of the witness names its program'
eval "$(sed -n 's/^ExecStart=\(.*\) -D .*/\1/p' /usr/lib/systemd/system/pg_quorum-witness.service) --help"

say 'nothing remains after removal'
rpm --erase --nodeps --force-debian pg_quorum-common "pg_quorum_$release" pg_quorum-witness
! find /usr /etc -name '*pg_quorum*' | grep . || exit 1
