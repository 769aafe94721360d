#!/bin/sh
# in_place.sh
#	Tests an in-place major upgrade of a server that Debian's systemd unit runs.  The upgrade must require
#	root, and only the new server may start after a reboot.
#
# usage: in_place.sh DIRECTORY ROOT OLDER NEWER
# ROOT is a root file system with both PostgreSQL versions, and with pg_quorum for each.
set -eu
. test/deploy/packages/hosts.sh
unset TMPDIR
layers=$2 older=$3 newer=$4
data=/var/lib/postgresql/$older/main
programs=/usr/lib/postgresql/$older/bin

say() { echo "== $1"; }
as_owner() { on alpha su - postgres -c "$*"; }
is_active() { on alpha systemctl is-active "postgresql@$1-main"; }
writes() { as_owner "psql -XAtqc 'INSERT INTO t DEFAULT VALUES RETURNING id'"; }

trap 'end_hosts alpha' EXIT
open_network "$1"
add_host alpha 1
boot_host alpha "$layers" ""
on alpha sh -euc "rm -f /usr/sbin/policy-rc.d; /usr/bin/pg_createcluster $older main; systemctl start postgresql@$older-main"
init="$programs/pg_quorum init -D $data --name=alpha --address=10.0.0.1 --allow=10.0.0.0/24 --token-file=token --restart --yes"
as_owner "$init" || on alpha systemctl restart "postgresql@$older-main"
as_owner "$init"
as_owner "psql -c 'CREATE TABLE t (id serial)'"
upgrade="$programs/pg_quorum upgrade --in-place -D $data --to=$newer --yes"

say 'its owner may not stop it'
! as_owner "$upgrade" || fail "systemd has let him"
[ "$(writes)" = 1 ] || fail "the server does not serve any more"

say 'root may'
on alpha sh -c "$upgrade"
is_active "$newer"
! is_active "$older" || fail "the old server runs as well"
[ "$(writes)" = 2 ] || fail "a row is missing"

say 'the host restarts'
process=$(process_1 alpha)
on alpha systemctl poweroff || true
wait_until 60 'alpha is off' sh -c "! kill -0 $process"
boot_host alpha "$layers" ""
wait_until 30 'the new server accepts writes' writes
is_active "$newer"
! is_active "$older" || fail "the old server runs as well"
