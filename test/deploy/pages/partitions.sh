#!/bin/sh
# partitions.sh
#	Checks the hash partitions of scale-out.md, on its hosts.
#
# usage: partitions.sh kill N    on the host that leads cluster N: kill that leader, and write during and after the outage
#        partitions.sh verify    compare the balances with the acknowledged updates
set -eu
export PGCONNECT_TIMEOUT=5
acknowledged=/shared/partitions.acknowledged

fail() { echo "partitions: $*"; exit 1; }
through() { psql -XqAt -h 127.0.0.1 -p "501$1" -U app -d shop -c "$2"; }

# write_everywhere DOWN: update a row of each partition through each leader.  Only the partition DOWN may fail, and must.
write_everywhere()
{
	for leader in 0 1 2; do
		[ $leader != "$1" ] || continue
		for partition in 0 1 2; do
			id=$(through $leader "SELECT min(i) FROM generate_series(1::int8, 30) AS i
				WHERE satisfies_hash_partition('accounts'::regclass, 3, $partition, i)")
			if through $leader "UPDATE accounts SET balance = balance + 1 WHERE id = $id"; then
				echo "$id" >>$acknowledged
				[ $partition != "$1" ] || fail "partition $partition accepts writes without a leader"
			else
				[ $partition = "$1" ] || fail "partition $partition fails through leader $leader"
			fi
		done
	done
}

# Succeeds if every leader can read every partition.
all_leaders_answer()
{
	for leader in 0 1 2; do through $leader 'SELECT count(*) FROM accounts' >/dev/null 2>&1 || return 1; done
}

case $1 in
	kill)
		[ "$(psql -XAt -p "544$2" -c 'SELECT quorum.is_leader()')" = t ] || fail "this host does not lead cluster $2"
		# The pause keeps the cluster without a leader while the other partitions are tested.
		pg_quorum pause -D "/srv/pg/$2"
		kill -9 "$(head -1 "/srv/pg/$2/postmaster.pid")"
		while through "$2" 'SELECT 1' >/dev/null 2>&1; do sleep 0.1; done
		write_everywhere "$2"
		until pg_ctl -D "/srv/pg/$2" -l "/srv/pg/$2/server.log" start; do sleep 0.3; done
		pg_quorum resume -D "/srv/pg/$2"
		until all_leaders_answer; do sleep 0.2; done
		write_everywhere none ;;
	verify)
		expected=$(sort -n $acknowledged | uniq -c | awk '{ print $2 "|" 100 + $1 }')
		for leader in 0 1 2; do
			[ "$(through $leader 'SELECT count(*) FROM accounts')" = 30 ] || fail "rows are missing"
			[ "$(through $leader 'SELECT id, balance FROM accounts WHERE balance <> 100 ORDER BY id')" = "$expected" ] ||
				fail "the balances differ from the acknowledged updates"
		done ;;
esac
