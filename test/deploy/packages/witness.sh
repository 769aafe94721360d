#!/bin/sh
# witness.sh
#	Tests the witness package on a host without PostgreSQL.  Its unit must work, and a purge must keep its
#	state unless the user agrees to delete it.

say() { echo "== $1"; }
directory=/var/lib/pg_quorum

apt-get update
apt-get install -y --no-install-recommends /built/pg-quorum_*.deb /built/pg-quorum-witness_*.deb
dpkg -l | grep -E '^ii +postgresql' && exit 1

say 'it runs as its unit says'
unit=$(dpkg -L pg-quorum-witness | grep '\.service$')
install -d -m 0700 -o postgres -g postgres "$directory"
printf 'name = gamma\naddress = 127.0.0.1:7432\n' >"$directory/witness.conf"
head -c 32 /dev/urandom | od -An -tx1 | tr -d ' \n' >"$directory/pg_quorum.secret"
chmod 600 "$directory/pg_quorum.secret"
chown postgres:postgres "$directory"/*
su postgres -s /bin/sh -c "exec $(sed -n 's/^ExecStart=//p' "$unit")" &
tries=0
until su postgres -s /bin/sh -c "pg_quorum witness -D $directory --status" | grep -q 'running: yes'; do
	tries=$((tries + 1))
	[ $tries -lt 100 ] || exit 1
	sleep 0.1
done
kill "$(cat "$directory/witness.pid")"
wait

say 'systemd stops it before it is removed, and starts it again after an upgrade'
grep 'deb-systemd-invoke stop' /var/lib/dpkg/info/pg-quorum-witness.prerm
grep 'dh_action=restart' /var/lib/dpkg/info/pg-quorum-witness.postinst

say 'a purge that nobody was asked about keeps its directory'
dpkg --purge pg-quorum-witness
test -e "$directory/witness.conf"

say 'with the answer "yes" it is removed'
dpkg -i /built/pg-quorum-witness_*.deb
echo 'pg-quorum-witness pg-quorum-witness/postrm_purge_data boolean true' | debconf-set-selections
dpkg --purge pg-quorum-witness
test ! -e "$directory"
