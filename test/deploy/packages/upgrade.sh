#!/bin/sh
# upgrade.sh
#	Upgrades, removes and reinstalls the packages while a server runs.  The server, its data and PostgreSQL
#	must survive.

say() { echo "== $1"; }
as_owner() { su - postgres -c "$1"; }
# Accept exit code 1, because a cluster with a single member is always reported as degraded.
status() { as_owner 'pg_quorum status -D /srv/pg' || [ $? = 1 ]; }
lead()
{
	for _ in $(seq 300); do
		! status | grep -q ': leader alpha' || return 0
		sleep 0.2
	done
	echo 'alpha has not become the leader'
	return 1
}
release=$(ls /built | sed -n 's/^postgresql-\([0-9]*\)-quorum_.*/\1/p')

say 'a member runs'
install -d -o postgres /srv/pg
as_owner 'pg_quorum init --initdb -D /srv/pg --name=alpha --address=127.0.0.1 --token-file=token'
lead

say 'the next release is installed'
mkdir /next
for package in /built/pg-quorum_*.deb /built/"postgresql-$release"-quorum_*.deb; do
	dpkg-deb -R "$package" /next/tree
	sed -i 's/^Version: .*/Version: 99.0-1/' /next/tree/DEBIAN/control
	dpkg-deb --root-owner-group -b /next/tree "/next/${package##*/}"
	rm -r /next/tree
done
dpkg -i /next/*.deb
lead
as_owner "/usr/lib/postgresql/$release/bin/pg_ctl -D /srv/pg -m fast restart"
lead

say 'the packages are removed: who does that is told of the server'
dpkg --remove "postgresql-$release-quorum" pg-quorum 2>&1 | tee /next/said
grep 'does not start again' /next/said
as_owner "psql -XAtc 'CREATE TABLE written AS SELECT 1'"
dpkg --purge "postgresql-$release-quorum" pg-quorum

say 'nothing is left of them'
left=$(find / -xdev \( -path /built -o -path /sources -o -path /next -o -path /proc -o -path /srv \) -prune -o \
	\( -name '*pg_quorum*' -o -name '*pg-quorum*' -o -name "postgresql-$release-quorum*" \) -print)
[ -z "$left" ] || { echo "$left"; exit 1; }
dpkg -s "postgresql-$release" | grep '^Status: install ok installed'
as_owner "/usr/lib/postgresql/$release/bin/pg_ctl -D /srv/pg -m fast stop"

say 'installed again, the member goes on'
dpkg -i /built/pg-quorum_*.deb /built/"postgresql-$release"-quorum_*.deb
as_owner "/usr/lib/postgresql/$release/bin/pg_ctl -D /srv/pg -l /srv/pg/server.log start"
lead
as_owner "/usr/lib/postgresql/$release/bin/pg_ctl -D /srv/pg -m fast stop"
